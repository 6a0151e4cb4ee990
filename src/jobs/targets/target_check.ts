/** Checks what a target declares, and fills in the defaults. */
import { BootError, InvalidInputError } from '../../common/errors.js';
import { didYouMean } from '../../common/setup/did_you_mean.js';
import { withOnDead } from '../../compat/on_dead.js';
import type { JobsConfig } from '../jobs.options.js';
import { DeliveryMode, JobLane } from '../jobs.types.js';
import { rateLimitFault } from '../policy/rate_limit.js';
import { retryPolicyFault } from '../policy/retry.js';
import type { CodeRules } from '../policy/outcome.js';
import { payloadSchemaFault } from './payload_schema.js';
import type { JobTargetOptions, RegisteredTarget } from './target_options.js';

const DAY_MS = 24 * 3600 * 1000;

/** Beyond these a row's dates would be invalid, which BSON stores as 1970, or the list of a code's places too long. */
const MOST: Readonly<Partial<Record<keyof RegisteredTarget, number>>> = {
  timeout_ms: 30 * DAY_MS,
  max_running: 10_000,
  max_crashes: 100,
  keep_done_ms: 3650 * DAY_MS,
  keep_dead_ms: 3650 * DAY_MS,
};

/** A misspelt option would silently have no effect where no compiler checks it. */
const KNOWN: Readonly<Record<keyof JobTargetOptions, true>> = {
  name: true,
  lane: true,
  handler: true,
  batch_handler: true,
  delivery_mode: true,
  max_in_flight: true,
  concurrency: true,
  batch_bytes: true,
  timeout_ms: true,
  max_attempts: true,
  max_crashes: true,
  retry: true,
  codes: true,
  lossy: true,
  exclusive: true,
  max_running: true,
  running_per: true,
  rate_limit: true,
  keep_done_ms: true,
  keep_dead_ms: true,
  on_end: true,
  on_dead: true,
  after_dead: true,
  redact: true,
  redact_headers: true,
  schema: true,
};

const WHOLE_NUMBERS = [
  'max_in_flight',
  'concurrency',
  'batch_bytes',
  'timeout_ms',
  'max_attempts',
  'max_crashes',
  'max_running',
  'keep_done_ms',
  'keep_dead_ms',
] as const;

const NOT_FOR_LOSSY = [
  'batch_handler',
  'exclusive',
  'max_running',
  'running_per',
  'max_attempts',
  'max_crashes',
  'retry',
  'codes',
  'keep_done_ms',
  'keep_dead_ms',
  'on_end',
  'on_dead',
  'after_dead',
  'rate_limit',
] as const;

/** Throws `invalid_target` with the field at fault. */
export function checkedTarget(options: JobTargetOptions, config: JobsConfig): RegisteredTarget {
  const { name } = options;
  if (typeof name !== 'string' || !/^[^\s$\0]{1,200}$/.test(name)) {
    throw new InvalidInputError(
      'invalid_target',
      `target name ${JSON.stringify(name)}: expected 1 to 200 characters without blanks or "$"`,
      'name',
    );
  }
  for (const option of Object.keys(options)) {
    if (!Object.hasOwn(KNOWN, option))
      throw invalid(name, option, `unknown option${didYouMean(option, Object.keys(KNOWN))}`);
  }
  if (!options.handler === !options.batch_handler) {
    throw invalid(name, 'handler', 'expected exactly one of handler and batch_handler');
  }
  if (options.lossy) checkLossy(options, config);
  const target = withDefaults(withOnDead(options), config);
  checkRules(target);
  if (target.lane === JobLane.fast) checkFast(target, options, config);
  else checkLong(target, options);
  return target;
}

function withDefaults({ exclusive, ...options }: JobTargetOptions, config: JobsConfig): RegisteredTarget {
  const { fast_lane, long_lane, retry } = config;
  const lane = options.lane ?? JobLane.fast;
  const fast = lane === JobLane.fast;
  const mode = options.delivery_mode ?? (fast ? DeliveryMode.atMostOnce : DeliveryMode.atLeastOnce);
  const own = options.retry ?? retry;
  return {
    ...options,
    lane,
    delivery_mode: mode,
    max_in_flight: options.max_in_flight ?? (mode === DeliveryMode.atMostOnce ? 1 : fast_lane.batch_size),
    concurrency: options.concurrency ?? (fast ? fast_lane.concurrency : long_lane.concurrency),
    batch_bytes: options.batch_bytes ?? fast_lane.batch_bytes,
    timeout_ms: options.timeout_ms ?? (fast ? fast_lane : long_lane).timeout_ms,
    max_attempts: options.max_attempts ?? ('delays_ms' in own ? own : retry).delays_ms.length + 1,
    max_crashes: options.max_crashes ?? config.max_crashes,
    retry: own,
    codes: options.codes ?? {},
    redact: options.redact ?? [],
    redact_headers: options.redact_headers ?? [],
    ...(exclusive && { max_running: 1 }),
  };
}

/** A lossy job gets one try and leaves no row: options about retries, counts and kept rows cannot work. */
function checkLossy(options: JobTargetOptions, { redis }: JobsConfig): void {
  if (options.delivery_mode === DeliveryMode.atLeastOnce)
    throw invalid(options.name, 'delivery_mode', 'a lossy target has one try');
  for (const field of NOT_FOR_LOSSY) {
    if (options[field] !== undefined && options[field] !== false)
      throw invalid(options.name, field, 'a lossy target cannot have it: its jobs get one try and leave no row');
  }
  if (!redis.url) {
    throw new BootError(
      'lossy_without_redis',
      `target ${options.name}: a lossy target needs Redis: set the option redis.url (or QUEUE_REDIS_URL)`,
      'jobs.redis.url',
    );
  }
}

function checkRules(target: RegisteredTarget): void {
  const { name, lane, delivery_mode } = target;
  if (lane !== JobLane.fast && lane !== JobLane.long)
    throw invalid(name, 'lane', `expected fast or long, got ${String(lane)}`);
  const modes = Object.values(DeliveryMode);
  if (!modes.includes(delivery_mode))
    throw invalid(name, 'delivery_mode', `expected ${modes.join(' or ')}, got ${String(delivery_mode)}`);
  for (const field of WHOLE_NUMBERS) {
    const value = target[field];
    const most = MOST[field];
    if (value !== undefined && (!Number.isSafeInteger(value) || value < 1 || value > (most ?? value))) {
      throw invalid(name, field, `expected a whole number from 1${most ? ` to ${most}` : ''}, got ${value}`);
    }
  }
  const { after_dead } = target;
  if (after_dead !== undefined && after_dead !== 'continue' && after_dead !== 'block')
    throw invalid(name, 'after_dead', `expected continue or block, got ${String(after_dead)}`);
  if (after_dead === 'block' && target.keep_dead_ms !== undefined)
    throw invalid(name, 'keep_dead_ms', 'a dead job that expires would let those go that wait behind it');
  const fault = retryPolicyFault(target.retry);
  if (fault) throw invalid(name, 'retry', fault);
  const limitFault = target.rate_limit !== undefined && rateLimitFault(target.rate_limit);
  if (limitFault) throw invalid(name, 'rate_limit', limitFault);
  const schemaFault = target.schema !== undefined && payloadSchemaFault(target.schema);
  if (schemaFault) throw invalid(name, 'schema', schemaFault);
  for (const [code, rules] of Object.entries(target.codes)) checkCode(name, code, rules);
}

function checkCode(target: string, code: string, { max_attempts, retry, ...rest }: CodeRules): void {
  const unknown = Object.keys(rest)[0];
  if (unknown !== undefined) throw invalid(target, `codes.${code}.${unknown}`, 'unknown option');
  if (max_attempts !== undefined && (!Number.isSafeInteger(max_attempts) || max_attempts < 1)) {
    throw invalid(target, `codes.${code}.max_attempts`, `expected a whole number from 1, got ${max_attempts}`);
  }
  const fault = retry && retryPolicyFault(retry);
  if (fault) throw invalid(target, `codes.${code}.retry`, fault);
}

function checkFast(target: RegisteredTarget, { exclusive }: JobTargetOptions, { fast_lane }: JobsConfig): void {
  const { name, timeout_ms } = target;
  // A send starts only while its lease lasts longer than `timeout_ms` (invariant 5): with more it could never start.
  const most = fast_lane.timeout_ms;
  if (timeout_ms > most)
    throw invalid(name, 'timeout_ms', `expected at most fast_lane.timeout_ms (${most}), got ${timeout_ms}`);
  if (target.max_running !== undefined || target.running_per !== undefined) {
    throw invalid(
      name,
      exclusive ? 'exclusive' : target.max_running !== undefined ? 'max_running' : 'running_per',
      'only the long lane counts running rows; the fast lane has keys',
    );
  }
}

function checkLong(
  { name, batch_handler, after_dead, running_per }: RegisteredTarget,
  { exclusive, max_running }: JobTargetOptions,
): void {
  if (batch_handler) throw invalid(name, 'batch_handler', 'the long lane runs row by row');
  if (after_dead === 'block') throw invalid(name, 'after_dead', 'the long lane knows no order');
  if (running_per !== undefined && running_per !== 'code' && running_per !== 'key')
    throw invalid(name, 'running_per', `expected code or key, got ${String(running_per)}`);
  if (running_per !== undefined && !exclusive && max_running === undefined)
    throw invalid(name, 'running_per', 'expected max_running or exclusive beside it');
  if (exclusive && max_running !== undefined && max_running !== 1)
    throw invalid(name, 'max_running', 'expected either exclusive or max_running');
}

/** Tickets that are shared can only be counted in one way. */
export function checkScope({ name, rate_limit }: RegisteredTarget, others: Iterable<RegisteredTarget>): void {
  if (rate_limit?.scope === undefined) return;
  const { scope, limit, window_ms } = rate_limit;
  for (const other of others) {
    const known = other.rate_limit;
    if (known?.scope !== scope || (known.limit === limit && known.window_ms === window_ms)) continue;
    const has = `${known.limit} in ${known.window_ms} ms`;
    throw invalid(name, 'rate_limit', `scope ${scope}: expected ${has}, as target ${other.name} has it`);
  }
}

function invalid(target: string, field: string, reason: string): InvalidInputError {
  return new InvalidInputError('invalid_target', `target ${target}: ${field}: ${reason}`, field);
}
