/**
 * Decides what the end of a run means for its row and for its target. Pure: `store/outcome_update.ts` translates the
 * decision, `runs/outcome.service.ts` applies it.
 */
import { isDatabaseFailure } from '../../common/error_origin.js';
import { fieldOf } from '../../common/errors.js';
import { DeliveryMode } from '../jobs.types.js';
import { isDelay, retryAfter, retryDelayMs, type RetryPolicy } from './retry.js';

export type RunResult =
  | { readonly kind: 'success' }
  /** The target said no. `speaks_for_many`: to several rows at once, so nobody knows which of them it refused. */
  | { readonly kind: 'answered'; readonly error: unknown; readonly speaks_for_many?: boolean }
  | { readonly kind: 'rejected'; readonly error: unknown }
  /** `until`: its target answers others, so this job waits alone. */
  | { readonly kind: 'unreachable'; readonly error: unknown; readonly until?: Date }
  /** `broken_off`: by whom, the job's own receiver or the target of them all, the next run will show. */
  | { readonly kind: 'unknown'; readonly error: unknown; readonly target_up: boolean; readonly broken_off?: boolean }
  /** Long lane: the handler did not come back within `timeout_ms`. This says nothing about its target. */
  | { readonly kind: 'timed_out'; readonly error: unknown }
  /** The handler ended the row itself (`ctx.complete`): nothing is left to write. */
  | { readonly kind: 'completed' }
  /** The row did not start, and must not: its caller's `start_before` is over. */
  | { readonly kind: 'too_late' }
  /** Of a schedule's slot: nobody needs its run any more. */
  | { readonly kind: 'skipped' }
  /** The handler asked to be called again later, or a database failure (`error`) interrupted it. */
  | { readonly kind: 'postponed'; readonly delay_ms: number; readonly error?: unknown }
  /**
   * The row did not start: a row before it failed, or there was no time left. `until`: when it comes due, because its rate
   * limit is used up, or another suspect runs. `called`: its handler was called all the same, and that counts for nothing.
   */
  | { readonly kind: 'not_started'; readonly until?: Date; readonly called?: true };

export const wasCalled = (result: RunResult): boolean =>
  result.kind === 'not_started' ? result.called === true : result.kind !== 'too_late';

export type RowDecision =
  | { readonly do: 'complete' }
  | { readonly do: 'retry'; readonly attempts: number; readonly next_run_at: Date; readonly error: unknown }
  | { readonly do: 'dead'; readonly attempts: number; readonly error: unknown }
  /** The row stays as it is: the fast lane stamps it, the long lane gives its claim back. */
  | { readonly do: 'stamp' }
  /** The row comes due later and spends no attempt. The long lane gives its claim back. `error`: why, if a run failed. */
  | { readonly do: 'postpone'; readonly next_run_at: Date; readonly run_at?: Date; readonly error?: unknown }
  /** The row goes unrun: nobody needs it any more. */
  | { readonly do: 'remove' }
  /** The row is gone already. */
  | { readonly do: 'nothing' };

export type TargetVerdict = 'up' | 'down' | 'silent';

export interface OutcomeRules {
  readonly delivery_mode: DeliveryMode;
  readonly max_attempts: number;
  readonly retry: RetryPolicy;
}

/** What differs from the target's rules for jobs of one code. */
export interface CodeRules {
  max_attempts?: number;
  retry?: RetryPolicy;
}

interface TargetRules extends OutcomeRules {
  readonly codes: Readonly<Record<string, CodeRules>>;
}

/** The code's own rules, and the target's for the rest. */
export function rulesFor(target: TargetRules, code: string): OutcomeRules {
  const own = Object.hasOwn(target.codes, code) ? target.codes[code] : undefined;
  return {
    delivery_mode: target.delivery_mode,
    max_attempts: own?.max_attempts ?? attemptsOf(own?.retry) ?? target.max_attempts,
    retry: own?.retry ?? target.retry,
  };
}

/** A code's delays also set its number of attempts: otherwise a list of ten would end at the target's limit of six. */
function attemptsOf(retry: RetryPolicy | undefined): number | undefined {
  return retry && 'delays_ms' in retry ? retry.delays_ms.length + 1 : undefined;
}

/**
 * What a handler's error means. Every error that is not named here is an answered failure. At most once, a connection that
 * broke while it was open is no answer: the request may have arrived.
 */
export function classifyError(error: unknown, mode: DeliveryMode): RunResult {
  const name = fieldOf(error, 'name');
  if (name === 'TargetUnreachable') return { kind: 'unreachable', error };
  if (name === 'TargetOutcomeUnknown')
    return { kind: 'unknown', error, target_up: fieldOf(error, 'target_up') === true };
  if (name === 'SlotSkipped') return { kind: 'skipped' };
  if (fieldOf(error, 'dead_now') === true) return { kind: 'rejected', error };
  const delay_ms = name === 'JobPostponed' ? fieldOf(error, 'delay_ms') : undefined;
  if (isDelay(delay_ms)) return { kind: 'postponed', delay_ms };
  if (isDatabaseFailure(error)) return afterDatabaseFailure(error, mode);
  if (mode === DeliveryMode.atMostOnce && isBrokenOff(error))
    return { kind: 'unknown', error, target_up: false, broken_off: true };
  return { kind: 'answered', error };
}

const DATABASE_RETRY_MS = 1_000;

/**
 * A call of the handler to the engine failed, such as an enqueue. That uses no attempt and does not pause the target. The
 * handler may already have sent its request, so an at-most-once job must not run again.
 */
function afterDatabaseFailure(error: unknown, mode: DeliveryMode): RunResult {
  return mode === DeliveryMode.atMostOnce
    ? { kind: 'unknown', error, target_up: true }
    : { kind: 'postponed', delay_ms: DATABASE_RETRY_MS, error };
}

/** Of sockets and of what stands on them: fetch (undici), axios, streams. */
const BROKEN_OFF = new Set([
  'ECONNRESET',
  'ECONNABORTED',
  'EHOSTUNREACH',
  'ENETRESET',
  'ENETUNREACH',
  'EPIPE',
  'ETIMEDOUT',
  'ERR_CANCELED',
  'ERR_STREAM_PREMATURE_CLOSE',
  'UND_ERR_ABORTED',
  'UND_ERR_BODY_TIMEOUT',
  'UND_ERR_HEADERS_TIMEOUT',
  'UND_ERR_SOCKET',
]);
/** What an `AbortSignal` makes calls end with. */
const GIVEN_UP = new Set(['AbortError', 'TimeoutError']);
const MOST_CAUSES = 5;

/**
 * Did the call to another service end without its answer, though it may have got the request? Not if it never connected, nor
 * if it was MongoDB's driver that failed: handlers read there before they send.
 */
function isBrokenOff(error: unknown): boolean {
  const chain: unknown[] = [];
  let at = error;
  for (let depth = 0; depth <= MOST_CAUSES && typeof at === 'object' && at !== null; depth++) {
    chain.push(at);
    at = fieldOf(at, 'cause') ?? fieldOf(fieldOf(at, 'errors'), '0'); // a host of several addresses fails once for each
  }
  const isNone = (link: unknown): boolean => {
    const name = fieldOf(link, 'name');
    return fieldOf(link, 'syscall') === 'connect' || (typeof name === 'string' && name.startsWith('Mongo'));
  };
  const isOne = (link: unknown): boolean =>
    BROKEN_OFF.has(fieldOf(link, 'code') as string) || GIVEN_UP.has(fieldOf(link, 'name') as string);
  return !chain.some(isNone) && chain.some(isOne);
}

/**
 * What an error in a batch handler's answer means for its row. The first row of a key cannot have been held back by
 * another: there `JobHeldBack` is an answered failure.
 */
export function classifyInBatch(
  error: Error,
  row: { alone: boolean; first_of_key: boolean; mode: DeliveryMode },
): RunResult {
  const name = fieldOf(error, 'name');
  if (name === 'JobHeldBack' && !row.first_of_key) return { kind: 'not_started', called: true };
  // A row that ran alone is charged: nobody else can be at fault, and without a charge it would run again for ever.
  if (name === 'SharedFailure') {
    return { kind: 'answered', error: fieldOf(error, 'cause'), speaks_for_many: !row.alone };
  }
  return classifyError(error, row.mode);
}

export function decideRow(
  row: { readonly attempts: number },
  result: RunResult,
  rules: OutcomeRules,
  now: Date,
  /** A random number from 0 up to, not including, 1. */
  random: () => number,
): RowDecision {
  switch (result.kind) {
    case 'success':
    case 'skipped':
      return { do: 'complete' };
    case 'completed':
      return { do: 'nothing' };
    case 'too_late':
      return { do: 'remove' };
    case 'timed_out':
      // The handler may still be running: at most once, the row must not start again.
      if (rules.delivery_mode === DeliveryMode.atMostOnce) {
        return { do: 'dead', attempts: row.attempts, error: result.error };
      }
      return charge(row.attempts + 1, result.error, rules, now, random);
    case 'answered':
      if (result.speaks_for_many) return { do: 'stamp' };
      return charge(row.attempts + 1, result.error, rules, now, random);
    case 'rejected':
      return { do: 'dead', attempts: row.attempts + 1, error: result.error };
    case 'unknown':
      // The send may have arrived: at most once, the row must not be sent again.
      if (rules.delivery_mode === DeliveryMode.atMostOnce) {
        return { do: 'dead', attempts: row.attempts, error: result.error };
      }
      return { do: 'stamp' };
    case 'postponed':
      return {
        ...postponedTo(new Date(now.getTime() + result.delay_ms)),
        ...('error' in result && { error: result.error }),
      };
    case 'not_started':
      return result.until ? { do: 'postpone', next_run_at: result.until } : { do: 'stamp' };
    case 'unreachable':
      return result.until ? { do: 'postpone', next_run_at: result.until, error: result.error } : { do: 'stamp' };
  }
}

function charge(attempts: number, error: unknown, rules: OutcomeRules, now: Date, random: () => number): RowDecision {
  if (attempts >= rules.max_attempts) return { do: 'dead', attempts, error };
  const policy = retryAfter(error) ?? rules.retry;
  const next_run_at = new Date(now.getTime() + retryDelayMs(attempts, policy, random()));
  return { do: 'retry', attempts, next_run_at, error };
}

/** As if its caller had asked for that time: nothing brings the row back earlier. */
const postponedTo = (run_at: Date): RowDecision => ({ do: 'postpone', next_run_at: run_at, run_at });

/** What a run says about its target. `rejected` and `postponed` say nothing: the job may not even have been sent. */
export function targetVerdict(result: RunResult, mode: DeliveryMode): TargetVerdict {
  switch (result.kind) {
    case 'success':
    case 'completed':
    case 'answered':
      return 'up';
    case 'unreachable':
      return 'down';
    case 'unknown':
      return result.target_up && mode === DeliveryMode.atMostOnce ? 'up' : 'down';
    case 'rejected':
    case 'timed_out':
    case 'too_late':
    case 'skipped':
    case 'postponed':
    case 'not_started':
      return 'silent';
  }
}
