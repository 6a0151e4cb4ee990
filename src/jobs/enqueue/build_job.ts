/**
 * Validates the input of an enqueue and builds the job document. This code runs for every job inside the caller's
 * transaction, so it must be fast.
 */
import { hash } from 'node:crypto';
import mongoose, { type Types } from 'mongoose';
import { InvalidInputError } from '../../common/errors.js';
import { JobLane, JobStatus, type JobPriority } from '../jobs.types.js';
import { toJsonValue } from '../policy/payload_to_json.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { parsePayload } from '../targets/payload_schema.js';

/**
 * Debounces enqueues. While a job with this key is waiting, a new enqueue replaces that job's payload and options
 * instead of inserting a second job. The job also takes the start time of the new enqueue, but `max_wait_ms` limits the
 * total delay. If the job is already running, it is not changed, and the enqueue inserts a new job.
 */
export interface Debounce {
  /** Enqueues with the same target and key are merged. */
  key: string;
  /** Enqueues are merged only while the job is waiting. This is the only supported value. */
  while: 'waiting';
  /** Maximum delay since the first enqueue, in ms. Default: no limit, so each enqueue can delay the job again. */
  max_wait_ms?: number;
}

/** Options for one enqueued job. */
export interface EnqueueOptions {
  /** The job type, for targets that handle several kinds of job. Default: the target's name. */
  code?: string;
  /**
   * Ordering key. In the fast lane, jobs with the same target and key run in `version` order. Also used as the Kafka
   * message key. Default: none, so the job is unordered.
   */
  key?: string;
  /**
   * Sequence number within the key. Default: 0. Jobs with the same version run in enqueue order, which across pods is
   * only accurate to a few milliseconds. Use `nextVersion` for an exact order.
   */
  version?: number;
  /** Idempotency key. The enqueue is ignored while the target has a job with this key. Default: a new unique key. */
  dedupe_key?: string;
  /** Long lane only: merges repeated enqueues into one waiting job. Cannot be combined with `dedupe_key`. */
  dedupe?: Debounce;
  /** Passed to the handler as `job.headers`. Kafka targets send them as message headers. */
  headers?: Record<string, string>;
  /** Earliest start time. Default: now. Cannot be combined with `delay_ms`. */
  run_at?: Date;
  /** Delay before the job may start, in ms. Default: 0. Cannot be combined with `run_at`. */
  delay_ms?: number;
  /**
   * Start deadline, for jobs that are useless when late, such as sending a one-time password. From this time on no
   * attempt starts: the job is deleted, and `on_end` is called with `too_late`. Default: no deadline.
   */
  start_before?: Date;
  /** Long lane only: 1 (low), 2 (normal) or 3 (high). Default: 2. */
  priority?: JobPriority;
}

/** Values shared by all jobs of one enqueue call. */
export interface EnqueueCallContext {
  readonly now: Date;
  readonly partitions: number;
  readonly max_payload_bytes: number;
  readonly trace_id: string;
  readonly traceparent?: string | undefined;
  readonly actor?: Record<string, unknown> | undefined;
  /** Generates a job's `_id`. Jobs with the same key and version run in `_id` order. */
  jobId(at: Date): Types.ObjectId;
  /** Generates the `dedupe_key` if the caller passed none. */
  sortable(): string;
}

/**
 * Validates one enqueue item and builds its job document. `field` is the item's path for error messages, such as
 * `items[2]`. The input is copied, because the caller may change its objects before the job is written or sent to
 * Redis.
 */
export function buildJob(
  target: RegisteredTarget,
  item: EnqueueOptions & { readonly payload: unknown },
  call: EnqueueCallContext,
  field: string,
): JobDoc {
  checkEnqueueOptions(item, field, call.now);
  if (target.lossy) checkLossyOptions(item, field);
  if (item.dedupe !== undefined) checkDebounce(target, item, field);
  const json = toJsonValue(item.payload, `${field}.payload`);
  const payload = target.schema ? parsePayload(target.name, target.schema, json, `${field}.payload`) : json;
  const { now } = call;
  const dedupe_key = item.dedupe_key ?? call.sortable();
  const order_key = item.key ?? dedupe_key;
  const run_at = new Date(item.run_at ?? now.getTime() + (item.delay_ms ?? 0));
  const job: JobDoc = {
    _id: call.jobId(now),
    code: item.code ?? target.name,
    target: target.name,
    lane: target.lane,
    order_key,
    partition: partitionOf(order_key, call.partitions),
    version: item.version ?? 0,
    payload,
    dedupe_key,
    status: JobStatus.pending,
    attempts: 0,
    crashes: 0,
    priority: item.priority ?? 2,
    run_at,
    next_run_at: run_at > now ? run_at : now,
    trace_id: call.trace_id,
    bytes: 0,
    created_at: now,
    updated_at: now,
  };
  if (item.key !== undefined) job.key = item.key;
  if (item.dedupe_key === undefined) job.generated_key = true;
  if (item.dedupe !== undefined) job.waiting_key = waitingKeyOf(target.name, item.dedupe.key);
  if (target.running_per === 'key') job.turn_key = item.key ?? '';
  if (item.start_before !== undefined) job.start_before = new Date(item.start_before);
  if (call.traceparent) job.traceparent = call.traceparent;
  if (call.actor) job.actor = call.actor;
  if (item.headers) job.headers = { ...item.headers };
  job.bytes = measureSize(job, call.max_payload_bytes, field);
  return job;
}

/** Joins a target name and a debounce key. The result is unambiguous, because target names contain no whitespace. */
export const waitingKeyOf = (target: string, key: string): string => `${target} ${key}`;

/**
 * Computes `md5(order_key) mod count` over all 128 bits. This function must never change. Otherwise existing and new
 * jobs with the same key would be in different partitions and run out of order.
 */
export function partitionOf(orderKey: string, count: number): number {
  const digits = hash('md5', orderKey, 'hex');
  let rest = 0;
  // Process eight hex digits at a time. This stays within safe integers for any count below 2 ** 21.
  for (let at = 0; at < digits.length; at += 8) {
    rest = (rest * 2 ** 32 + parseInt(digits.slice(at, at + 8), 16)) % count;
  }
  return rest;
}

const { calculateObjectSize } = mongoose.mongo.BSON;

/** Estimated size of a job document without its payload, headers and actor. */
const BASE_BYTES = 1_500;

/**
 * Estimates a job's BSON size in bytes, and throws if it exceeds `limit`. Only the fields that can be large are
 * measured, because measuring a whole document costs as much as writing it. If the estimate exceeds the limit, the
 * exact size is used.
 */
function measureSize(job: JobDoc, limit: number, field: string): number {
  const { payload, headers, actor } = job;
  let bytes = BASE_BYTES + calculateObjectSize({ payload, headers, actor });
  if (bytes > limit) bytes = calculateObjectSize(job);
  if (bytes <= limit) return bytes;
  const message = `${field}.payload: the job has ${bytes} bytes, at most ${limit} are allowed (max_payload_bytes)`;
  throw new InvalidInputError('payload_too_large', message, `${field}.payload`);
}

const OPTIONS = [
  'code',
  'key',
  'version',
  'dedupe_key',
  'dedupe',
  'headers',
  'run_at',
  'delay_ms',
  'start_before',
  'priority',
];
const KNOWN_FIELDS = new Set([...OPTIONS, 'target', 'payload']);
/** `code`, `key` and `dedupe_key` are indexed, and longer values would bloat the indexes. */
const MAX_KEY_CHARS = 500;
const MAX_DELAY_MS = 10 * 365 * 24 * 3600 * 1000;

/**
 * Throws `invalid_options` for an invalid or unknown option. `target` and `payload` are also accepted, because an
 * `enqueueMany` item has them next to its options.
 */
export function checkEnqueueOptions(options: EnqueueOptions, field: string, now: Date): void {
  for (const name of Object.keys(options))
    if (!KNOWN_FIELDS.has(name)) throw invalidOption(field, name, 'unknown option');
  for (const name of ['code', 'key', 'dedupe_key'] as const) {
    const value: unknown = options[name];
    if (value !== undefined && !isKey(value))
      throw invalidOption(field, name, `expected a string of 1 to ${MAX_KEY_CHARS} characters without NUL`);
  }
  const { version, run_at, delay_ms, start_before, priority, headers } = options;
  if (version !== undefined && !Number.isSafeInteger(version))
    throw invalidOption(field, 'version', 'expected a whole number');
  for (const [name, time] of Object.entries({ run_at, start_before }))
    if (time !== undefined) checkTime(time, field, name, now);
  if (delay_ms !== undefined && !(Number.isSafeInteger(delay_ms) && delay_ms >= 0 && delay_ms <= MAX_DELAY_MS))
    throw invalidOption(field, 'delay_ms', `expected a whole number from 0 to ${MAX_DELAY_MS}`);
  if (run_at !== undefined && delay_ms !== undefined)
    throw invalidOption(field, 'delay_ms', 'expected either run_at or delay_ms');
  // Reject a delayed job whose deadline is before its start time. An immediate job with a past deadline is accepted,
  // because the caller may just have been slow.
  const earliest = run_at?.getTime() ?? now.getTime() + (delay_ms ?? 0);
  if (start_before !== undefined && earliest > now.getTime() && start_before.getTime() <= earliest)
    throw invalidOption(field, 'start_before', 'expected a time after run_at');
  if (priority !== undefined && ![1, 2, 3].includes(priority))
    throw invalidOption(field, 'priority', 'expected 1, 2 or 3');
  if (headers !== undefined) checkHeaders(headers, field);
}

function checkTime(time: unknown, field: string, name: string, now: Date): void {
  // The `bson` library stores an invalid Date as 1 January 1970, so the job would run immediately.
  if (!(time instanceof Date && Number.isFinite(time.getTime())))
    throw invalidOption(field, name, 'expected a valid Date');
  // A time this far in the future probably comes from a timestamp in the wrong unit. The job would wait forever.
  if (time.getTime() > now.getTime() + MAX_DELAY_MS)
    throw invalidOption(field, name, `expected a time within ten years from now, got ${time.toISOString()}`);
}

function checkDebounce(target: RegisteredTarget, { dedupe, dedupe_key }: EnqueueOptions, field: string): void {
  if (typeof dedupe !== 'object' || dedupe === null) throw invalidOption(field, 'dedupe', 'expected {key, while}');
  const { key, while: until, max_wait_ms, ...rest } = dedupe;
  const unknown = Object.keys(rest)[0];
  if (unknown !== undefined) throw invalidOption(field, `dedupe.${unknown}`, 'unknown option');
  if (!isKey(key))
    throw invalidOption(field, 'dedupe.key', `expected a string of 1 to ${MAX_KEY_CHARS} characters without NUL`);
  if (until !== 'waiting') throw invalidOption(field, 'dedupe.while', 'expected waiting');
  if (
    max_wait_ms !== undefined &&
    !(Number.isSafeInteger(max_wait_ms) && max_wait_ms >= 0 && max_wait_ms <= MAX_DELAY_MS)
  )
    throw invalidOption(field, 'dedupe.max_wait_ms', `expected a whole number from 0 to ${MAX_DELAY_MS}`);
  if (dedupe_key !== undefined) throw invalidOption(field, 'dedupe', 'expected either dedupe or dedupe_key');
  // The fast lane cannot debounce, because its job documents do not show whether a job is running. A new payload that
  // is written to an already running job would be lost.
  if (target.lossy || target.lane !== JobLane.long)
    throw invalidOption(field, 'dedupe', 'only long-lane targets that are not lossy support debouncing');
}

/** Rejects timing and priority options, because lossy (best-effort) jobs run immediately and in any order. */
function checkLossyOptions(options: EnqueueOptions, field: string): void {
  for (const name of ['run_at', 'delay_ms', 'start_before', 'priority'] as const) {
    if (options[name] !== undefined)
      throw invalidOption(
        field,
        name,
        'not supported for lossy targets, which run their jobs immediately and in any order',
      );
  }
}

function checkHeaders(headers: unknown, field: string): void {
  if (typeof headers !== 'object' || headers === null || Array.isArray(headers))
    throw invalidOption(field, 'headers', 'expected an object of strings');
  for (const [name, value] of Object.entries(headers)) {
    if (['', '__proto__', '_bsontype'].includes(name) || name.includes('\0') || !name.isWellFormed())
      throw invalidOption(field, 'headers', `the name ${JSON.stringify(name)} cannot be stored`);
    if (typeof value !== 'string' || !value.isWellFormed())
      throw invalidOption(field, `headers.${name}`, 'expected a string');
  }
}

function isKey(value: unknown): boolean {
  return (
    typeof value === 'string' &&
    value.length > 0 &&
    value.length <= MAX_KEY_CHARS &&
    !value.includes('\0') &&
    value.isWellFormed()
  );
}

function invalidOption(field: string, name: string, reason: string): InvalidInputError {
  return new InvalidInputError('invalid_options', `${field}.${name}: ${reason}`, `${field}.${name}`);
}
