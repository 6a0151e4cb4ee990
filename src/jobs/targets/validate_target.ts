/** Validates a target's options and applies the defaults. */
import { BootError, InvalidInputError } from '../../common/errors.js';
import { didYouMean } from '../../common/setup/did_you_mean.js';
import { withOnDead } from '../../compat/on_dead_hook.js';
import type { JobsConfig } from '../jobs.options.js';
import { DeliveryMode, JobLane } from '../jobs.types.js';
import { validateRateLimit } from '../policy/rate_limit.js';
import { validateRetryPolicy } from '../policy/retry_backoff.js';
import type { CodeRules } from '../policy/job_outcome.js';
import { findPayloadSchemaError } from './payload_schema.js';
import type { JobTargetOptions, RegisteredTarget } from './target_options.js';

const DAY_MS = 24 * 3600 * 1000;

/**
 * Maximum values of the numeric target options. Huge durations would produce invalid dates, which BSON stores as 1970.
 * `max_running` is limited because the engine builds a list of that length.
 */
const MAX_VALUES: Readonly<Partial<Record<keyof RegisteredTarget, number>>> = {
  timeout_ms: 30 * DAY_MS,
  max_running: 10_000,
  max_crashes: 100,
  keep_done_ms: 3650 * DAY_MS,
  keep_dead_ms: 3650 * DAY_MS,
};

/** The valid option names. Other names are rejected, so that a typo in untyped code is not silently ignored. */
const KNOWN_OPTIONS: Readonly<Record<keyof JobTargetOptions, true>> = {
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

/** Returns the target with defaults applied. Throws `invalid_target` with the name of the invalid option. */
export function validateTarget(options: JobTargetOptions, config: JobsConfig): RegisteredTarget {
  const { name } = options;
  if (typeof name !== 'string' || !/^[^\s$\0]{1,200}$/.test(name)) {
    throw new InvalidInputError(
      'invalid_target',
      `target name ${JSON.stringify(name)}: expected 1 to 200 characters without whitespace or "$"`,
      'name',
    );
  }
  for (const option of Object.keys(options)) {
    if (!Object.hasOwn(KNOWN_OPTIONS, option))
      throw invalid(name, option, `unknown option${didYouMean(option, Object.keys(KNOWN_OPTIONS))}`);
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
  const isFast = lane === JobLane.fast;
  const mode = options.delivery_mode ?? (isFast ? DeliveryMode.atMostOnce : DeliveryMode.atLeastOnce);
  const retryPolicy = options.retry ?? retry;
  return {
    ...options,
    lane,
    delivery_mode: mode,
    max_in_flight: options.max_in_flight ?? (mode === DeliveryMode.atMostOnce ? 1 : fast_lane.batch_size),
    concurrency: options.concurrency ?? (isFast ? fast_lane.concurrency : long_lane.concurrency),
    batch_bytes: options.batch_bytes ?? fast_lane.batch_bytes,
    timeout_ms: options.timeout_ms ?? (isFast ? fast_lane : long_lane).timeout_ms,
    max_attempts: options.max_attempts ?? ('delays_ms' in retryPolicy ? retryPolicy : retry).delays_ms.length + 1,
    max_crashes: options.max_crashes ?? config.max_crashes,
    retry: retryPolicy,
    codes: options.codes ?? {},
    redact: options.redact ?? [],
    redact_headers: options.redact_headers ?? [],
    ...(exclusive && { max_running: 1 }),
  };
}

/** A lossy job gets one attempt and is not stored in MongoDB, so retry, limit and retention options are rejected. */
function checkLossy(options: JobTargetOptions, { redis }: JobsConfig): void {
  if (options.delivery_mode === DeliveryMode.atLeastOnce)
    throw invalid(options.name, 'delivery_mode', 'expected at_most_once, because a lossy job gets only one attempt');
  for (const field of NOT_FOR_LOSSY) {
    if (options[field] !== undefined && options[field] !== false)
      throw invalid(
        options.name,
        field,
        'not supported for lossy targets, whose jobs get one attempt and are not stored in MongoDB',
      );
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
    const max = MAX_VALUES[field];
    if (value !== undefined && (!Number.isSafeInteger(value) || value < 1 || value > (max ?? value))) {
      throw invalid(name, field, `expected a whole number from 1${max ? ` to ${max}` : ''}, got ${value}`);
    }
  }
  const { after_dead } = target;
  if (after_dead !== undefined && after_dead !== 'continue' && after_dead !== 'block')
    throw invalid(name, 'after_dead', `expected continue or block, got ${String(after_dead)}`);
  if (after_dead === 'block' && target.keep_dead_ms !== undefined)
    throw invalid(
      name,
      'keep_dead_ms',
      "cannot be combined with after_dead: 'block', because an expiring dead job would unblock its key",
    );
  const retryError = validateRetryPolicy(target.retry);
  if (retryError) throw invalid(name, 'retry', retryError);
  const limitError = target.rate_limit !== undefined && validateRateLimit(target.rate_limit);
  if (limitError) throw invalid(name, 'rate_limit', limitError);
  const schemaError = target.schema !== undefined && findPayloadSchemaError(target.schema);
  if (schemaError) throw invalid(name, 'schema', schemaError);
  for (const [code, rules] of Object.entries(target.codes)) checkCode(name, code, rules);
}

function checkCode(target: string, code: string, { max_attempts, retry, ...rest }: CodeRules): void {
  const unknown = Object.keys(rest)[0];
  if (unknown !== undefined) throw invalid(target, `codes.${code}.${unknown}`, 'unknown option');
  if (max_attempts !== undefined && (!Number.isSafeInteger(max_attempts) || max_attempts < 1)) {
    throw invalid(target, `codes.${code}.max_attempts`, `expected a whole number from 1, got ${max_attempts}`);
  }
  const retryError = retry && validateRetryPolicy(retry);
  if (retryError) throw invalid(target, `codes.${code}.retry`, retryError);
}

function checkFast(target: RegisteredTarget, { exclusive }: JobTargetOptions, { fast_lane }: JobsConfig): void {
  const { name, timeout_ms } = target;
  // A job starts only if the partition's lease will outlast the job's timeout (invariant 5). The lease duration is
  // based on `fast_lane.timeout_ms`, so a job with a longer timeout might never start.
  const max = fast_lane.timeout_ms;
  if (timeout_ms > max)
    throw invalid(name, 'timeout_ms', `expected at most fast_lane.timeout_ms (${max}), got ${timeout_ms}`);
  if (target.max_running !== undefined || target.running_per !== undefined) {
    throw invalid(
      name,
      exclusive ? 'exclusive' : target.max_running !== undefined ? 'max_running' : 'running_per',
      "only supported in the long lane; set lane: 'long', or use a key to run fast-lane jobs one at a time",
    );
  }
}

function checkLong(
  { name, batch_handler, after_dead, running_per }: RegisteredTarget,
  { exclusive, max_running }: JobTargetOptions,
): void {
  if (batch_handler)
    throw invalid(name, 'batch_handler', 'only supported in the fast lane; the long lane runs each job separately');
  if (after_dead === 'block')
    throw invalid(name, 'after_dead', "'block' is only supported in the fast lane; long-lane jobs are not ordered");
  if (running_per !== undefined && running_per !== 'code' && running_per !== 'key')
    throw invalid(name, 'running_per', `expected code or key, got ${String(running_per)}`);
  if (running_per !== undefined && !exclusive && max_running === undefined)
    throw invalid(name, 'running_per', 'requires max_running or exclusive');
  if (exclusive && max_running !== undefined && max_running !== 1)
    throw invalid(name, 'max_running', 'expected either exclusive or max_running');
}

/** Targets that share a rate-limit scope must have the same `limit` and `window_ms`. */
export function checkScope({ name, rate_limit }: RegisteredTarget, others: Iterable<RegisteredTarget>): void {
  if (rate_limit?.scope === undefined) return;
  const { scope, limit, window_ms } = rate_limit;
  for (const other of others) {
    const known = other.rate_limit;
    if (known?.scope !== scope || (known.limit === limit && known.window_ms === window_ms)) continue;
    const expected = `${known.limit} in ${known.window_ms} ms`;
    throw invalid(name, 'rate_limit', `scope ${scope}: expected ${expected}, the same as target ${other.name}`);
  }
}

function invalid(target: string, field: string, reason: string): InvalidInputError {
  return new InvalidInputError('invalid_target', `target ${target}: ${field}: ${reason}`, field);
}
