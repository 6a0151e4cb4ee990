/**
 * Decides what a run's result means for the job and for its target. `store/outcome_update.ts` turns the decision into a
 * database write, and `runs/outcome.service.ts` sends it.
 */
import { isDatabaseFailure } from '../../common/mark_database_errors.js';
import { fieldOf } from '../../common/errors.js';
import { DeliveryMode } from '../jobs.types.js';
import { isDelay, retryAfter, retryDelayMs, type RetryPolicy } from './retry_backoff.js';

export type RunResult =
  | { readonly kind: 'success' }
  /** A definite failure. `speaks_for_many` means that a whole batch failed and it is unknown which job caused it. */
  | { readonly kind: 'answered'; readonly error: unknown; readonly speaks_for_many?: boolean }
  | { readonly kind: 'rejected'; readonly error: unknown }
  /**
   * Nothing was sent. If other jobs still reach the target, only this job is delayed, and `until` is its new due time.
   */
  | { readonly kind: 'unreachable'; readonly error: unknown; readonly until?: Date }
  /**
   * The request may or may not have arrived. `broken_off` is true if the connection was interrupted. This result alone
   * does not show whether the problem affects only this job or the whole target.
   */
  | { readonly kind: 'unknown'; readonly error: unknown; readonly target_up: boolean; readonly broken_off?: boolean }
  /** Long lane: the handler did not finish within `timeout_ms`. This does not pause the target. */
  | { readonly kind: 'timed_out'; readonly error: unknown }
  /** The handler finalized the job with `ctx.complete`, so there is nothing left to write. */
  | { readonly kind: 'completed' }
  /** The job did not start because its `start_before` deadline has passed. */
  | { readonly kind: 'too_late' }
  /** The job is an occurrence of a schedule, and that occurrence no longer needs to run. */
  | { readonly kind: 'skipped' }
  /** The handler asked to be called again later, or a database failure (`error`) interrupted it. */
  | { readonly kind: 'postponed'; readonly delay_ms: number; readonly error?: unknown }
  /**
   * The job counts as not started, for example because an earlier job failed or the lease was about to expire.
   * - `until`: the new due time. Set if the job must wait for a rate limit, or because it is a suspected poison job.
   * - `called`: true if the handler was in fact called, but the call does not count as an attempt.
   */
  | { readonly kind: 'not_started'; readonly until?: Date; readonly called?: true };

export const wasCalled = (result: RunResult): boolean =>
  result.kind === 'not_started' ? result.called === true : result.kind !== 'too_late';

export type JobDecision =
  | { readonly do: 'complete' }
  | { readonly do: 'retry'; readonly attempts: number; readonly next_run_at: Date; readonly error: unknown }
  | { readonly do: 'dead'; readonly attempts: number; readonly error: unknown }
  /**
   * Requeue the job with its attempt count and due time unchanged. The fast lane records the job as not sent. The long
   * lane releases the job's claim.
   */
  | { readonly do: 'stamp' }
  /**
   * Delay the job without using an attempt. The long lane releases the job's claim. `error` is set if a failure caused
   * the delay.
   */
  | { readonly do: 'postpone'; readonly next_run_at: Date; readonly run_at?: Date; readonly error?: unknown }
  /** Delete the job without running it. */
  | { readonly do: 'remove' }
  /** The job is already finalized. */
  | { readonly do: 'nothing' };

export type TargetVerdict = 'up' | 'down' | 'silent';

export interface OutcomeRules {
  readonly delivery_mode: DeliveryMode;
  readonly max_attempts: number;
  readonly retry: RetryPolicy;
}

/** Overrides the target's retry settings for one job type (`code`). */
export interface CodeRules {
  /**
   * Number of failed attempts after which the job becomes DEAD. If this job type sets its own `retry.delays_ms`, the
   * default is the number of delays plus one. Otherwise the default is the target's `max_attempts`.
   */
  max_attempts?: number;
  /** The backoff between attempts. Default: the target's `retry`. */
  retry?: RetryPolicy;
}

interface TargetRules extends OutcomeRules {
  readonly codes: Readonly<Record<string, CodeRules>>;
}

/** Returns the target's rules with the overrides for this job type (`code`) applied. */
export function rulesFor(target: TargetRules, code: string): OutcomeRules {
  const overrides = Object.hasOwn(target.codes, code) ? target.codes[code] : undefined;
  return {
    delivery_mode: target.delivery_mode,
    max_attempts: overrides?.max_attempts ?? attemptsOf(overrides?.retry) ?? target.max_attempts,
    retry: overrides?.retry ?? target.retry,
  };
}

/**
 * Returns the number of attempts that a job needs to use every delay in `retry.delays_ms`. The target's `max_attempts`
 * may be too low for that.
 */
function attemptsOf(retry: RetryPolicy | undefined): number | undefined {
  return retry && 'delays_ms' in retry ? retry.delays_ms.length + 1 : undefined;
}

/**
 * Converts a handler's error into a run result. Unrecognized errors are definite failures (`answered`). For an
 * at-most-once job, an interrupted connection is an unknown outcome, because the request may have arrived.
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
  if (mode === DeliveryMode.atMostOnce && isInterruptedRequest(error))
    return { kind: 'unknown', error, target_up: false, broken_off: true };
  return { kind: 'answered', error };
}

const DATABASE_RETRY_MS = 1_000;

/**
 * Returns the result for a handler that called the engine, for example to enqueue a job, and got a database error. The
 * failure does not count as an attempt and does not pause the target. An at-most-once job must not run again, because
 * the handler may already have sent its request.
 */
function afterDatabaseFailure(error: unknown, mode: DeliveryMode): RunResult {
  return mode === DeliveryMode.atMostOnce
    ? { kind: 'unknown', error, target_up: true }
    : { kind: 'postponed', delay_ms: DATABASE_RETRY_MS, error };
}

/** Error codes for an interrupted connection, from sockets, fetch (undici), axios and streams. */
const INTERRUPTION_CODES = new Set([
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
/** Names of the errors that a call throws when its `AbortSignal` fires. */
const ABORT_ERROR_NAMES = new Set(['AbortError', 'TimeoutError']);
const MAX_CAUSE_DEPTH = 5;

/**
 * Returns true if a request to another service may have been sent but got no complete response. Failures to connect do
 * not count. Neither do MongoDB driver errors, because handlers typically read from MongoDB before they send.
 */
function isInterruptedRequest(error: unknown): boolean {
  const chain: unknown[] = [];
  let current = error;
  for (let depth = 0; depth <= MAX_CAUSE_DEPTH && typeof current === 'object' && current !== null; depth++) {
    chain.push(current);
    // A host with several addresses fails with an AggregateError that has one error per address.
    current = fieldOf(current, 'cause') ?? fieldOf(fieldOf(current, 'errors'), '0');
  }
  const isBeforeSend = (link: unknown): boolean => {
    const name = fieldOf(link, 'name');
    return fieldOf(link, 'syscall') === 'connect' || (typeof name === 'string' && name.startsWith('Mongo'));
  };
  const isInterruption = (link: unknown): boolean =>
    INTERRUPTION_CODES.has(fieldOf(link, 'code') as string) || ABORT_ERROR_NAMES.has(fieldOf(link, 'name') as string);
  return !chain.some(isBeforeSend) && chain.some(isInterruption);
}

/**
 * Classifies an error that a batch handler returned for one job. `JobHeldBack` means that an earlier job with the same
 * ordering key blocked this job. If the batch has no such earlier job, `JobHeldBack` counts as a normal failure.
 */
export function classifyInBatch(
  error: Error,
  job: { alone: boolean; first_of_key: boolean; mode: DeliveryMode },
): RunResult {
  const name = fieldOf(error, 'name');
  if (name === 'JobHeldBack' && !job.first_of_key) return { kind: 'not_started', called: true };
  // `SharedFailure` means that the whole batch failed, which normally does not count as an attempt. It does count if
  // the job was alone in its batch. Otherwise that job would be retried forever.
  if (name === 'SharedFailure') {
    return { kind: 'answered', error: fieldOf(error, 'cause'), speaks_for_many: !job.alone };
  }
  return classifyError(error, job.mode);
}

export function decideOutcome(
  job: { readonly attempts: number },
  result: RunResult,
  rules: OutcomeRules,
  now: Date,
  /** Returns a random number in [0, 1). */
  random: () => number,
): JobDecision {
  switch (result.kind) {
    case 'success':
    case 'skipped':
      return { do: 'complete' };
    case 'completed':
      return { do: 'nothing' };
    case 'too_late':
      return { do: 'remove' };
    case 'timed_out':
      // The handler may still be running, so an at-most-once job must not start again.
      if (rules.delivery_mode === DeliveryMode.atMostOnce) {
        return { do: 'dead', attempts: job.attempts, error: result.error };
      }
      return retryOrMarkDead(job.attempts + 1, result.error, rules, now, random);
    case 'answered':
      if (result.speaks_for_many) return { do: 'stamp' };
      return retryOrMarkDead(job.attempts + 1, result.error, rules, now, random);
    case 'rejected':
      return { do: 'dead', attempts: job.attempts + 1, error: result.error };
    case 'unknown':
      // The request may have arrived, so an at-most-once job must not be sent again.
      if (rules.delivery_mode === DeliveryMode.atMostOnce) {
        return { do: 'dead', attempts: job.attempts, error: result.error };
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

function retryOrMarkDead(
  attempts: number,
  error: unknown,
  rules: OutcomeRules,
  now: Date,
  random: () => number,
): JobDecision {
  if (attempts >= rules.max_attempts) return { do: 'dead', attempts, error };
  const policy = retryAfter(error) ?? rules.retry;
  const next_run_at = new Date(now.getTime() + retryDelayMs(attempts, policy, random()));
  return { do: 'retry', attempts, next_run_at, error };
}

/**
 * Postpones a job. Sets `run_at` as well as `next_run_at`, because the engine may move `next_run_at` to an earlier
 * time, but never to a time before `run_at`.
 */
const postponedTo = (run_at: Date): JobDecision => ({ do: 'postpone', next_run_at: run_at, run_at });

/**
 * Returns whether a result shows that the target is up or down, or `silent` if it shows neither. For example, a
 * rejected or postponed job may never have contacted the target.
 */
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
