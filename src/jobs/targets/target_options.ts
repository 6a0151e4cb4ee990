import type { Tx } from '../../common/transactions/transaction.js';
import type { BatchJobHandler, DeliveryMode, Job, JobEnd, JobHandler, JobLane, JsonValue } from '../jobs.types.js';
import type { RateLimit } from '../policy/rate_limit.js';
import type { RetryPolicy } from '../policy/retry_backoff.js';
import type { CodeRules } from '../policy/job_outcome.js';
import type { PayloadSchema } from './payload_schema.js';

/** The options of a target, which is a named queue with a handler. `Payload` is the type that the handler receives. */
export interface JobTargetOptions<Payload = JsonValue> {
  /**
   * Unique name, by convention `<area>:<action>`, such as `orders:announce`. 1 to 200 characters, no whitespace or "$".
   */
  name: string;
  /**
   * `fast` is for short jobs, and runs jobs with the same ordering key in order. `long` is for slow, independent jobs.
   * Default: `fast`.
   */
  lane?: JobLane;
  /** Runs one job. Set either this or `batch_handler`. In the fast lane, jobs with the same key run sequentially. */
  handler?: JobHandler<Payload>;
  /**
   * Fast lane only: runs a batch of jobs. Jobs with the same ordering key are in order. Returns a result per job, or
   * throws to fail all jobs.
   */
  batch_handler?: BatchJobHandler<Payload>;
  /**
   * Whether a job with an unknown outcome becomes DEAD (`at_most_once`) or runs again (`at_least_once`). Default:
   * `at_most_once` in the fast lane, `at_least_once` in the long lane.
   */
  delivery_mode?: DeliveryMode;
  /**
   * Fast lane only: maximum number of jobs in flight per partition. If the pod crashes, all of them have an unknown
   * outcome. Default: 1 for `at_most_once`, otherwise `fast_lane.batch_size`.
   */
  max_in_flight?: number;
  /**
   * Number of partitions (fast lane) or jobs (long lane) of this target that one pod processes concurrently. Default:
   * the lane's `concurrency`.
   */
  concurrency?: number;
  /** Fast lane only: maximum size of a batch in bytes. Default: `fast_lane.batch_bytes`. */
  batch_bytes?: number;
  /**
   * Handler timeout in ms. Default: the lane's `timeout_ms`. Maximum: `fast_lane.timeout_ms` in the fast lane, 30 days
   * in the long lane.
   */
  timeout_ms?: number;
  /** A job becomes DEAD after this many failed attempts. Default: the number of retry delays plus one. */
  max_attempts?: number;
  /**
   * A job becomes DEAD after this many of its runs were interrupted by a pod crash or a lost lease. Default: the
   * module's `max_crashes`.
   */
  max_crashes?: number;
  /** Backoff after failed attempts. Default: the module's `retry`. */
  retry?: RetryPolicy;
  /** Overrides `max_attempts` and `retry` per job type (`code`). */
  codes?: Readonly<Record<string, CodeRules>>;
  /**
   * Makes the jobs best-effort. They are not stored in MongoDB: they are sent to Redis after the commit, get one
   * attempt, run in any order, and may be lost. Requires `redis.url`. Jobs that were enqueued before the target became
   * lossy still run in their lane. Default: false.
   */
  lossy?: boolean;
  /**
   * Long lane only: allows at most one running job per job type (`code`) across all pods, like `max_running: 1`.
   * Default: false.
   */
  exclusive?: boolean;
  /**
   * Long lane only: maximum number of running jobs per job type (`code`) across all pods, from 1 to 10,000. A job
   * counts as running until its handler returns, even after `timeout_ms`. Default: no limit.
   */
  max_running?: number;
  /**
   * Whether `max_running` applies per job type (`'code'`) or per job key (`'key'`), such as a tenant id. If it applies
   * per key, the key with the fewest running jobs goes first. The number of waiting jobs does not matter. Default:
   * `'code'`.
   */
  running_per?: 'code' | 'key';
  /**
   * Limits how many jobs may start per time window and rate-limit key, across all pods. Jobs over the limit wait, which
   * does not count as an attempt. Default: no limit.
   */
  rate_limit?: RateLimit<Payload>;
  /**
   * Keeps successful jobs as DONE for this long (in ms, up to 10 years), so that their `dedupe_key` still rejects
   * duplicates. Default: they are deleted immediately.
   */
  keep_done_ms?: number;
  /** Deletes dead jobs after this long (in ms, up to 10 years). Default: they are kept forever. */
  keep_dead_ms?: number;
  /**
   * Called when a job becomes DEAD, misses `start_before`, or is cancelled, skipped or retried. The hook runs in the
   * same transaction as that state change, so your writes and enqueues with `tx` commit together with the change. The
   * hook is called again if the transaction is retried.
   *
   * The hook cannot prevent the change. Sidelane logs an error and makes the change without the hook if the hook:
   * - throws,
   * - has crashed three pods, or
   * - needs more than 20 calls or 10 s (30 s on a sharded cluster) for one job.
   *
   * This does not apply if you make the change with `JobControl` in your own transaction. If the hook fails there, your
   * transaction fails.
   */
  on_end?(job: Job<Payload>, end: JobEnd, tx: Tx): Promise<unknown>;
  /** @deprecated Use `on_end`, and check that `end.state` is `'dead'`. */
  on_dead?(job: Job<Payload>, tx: Tx): Promise<unknown>;
  /**
   * Fast lane only: what happens to later jobs with the same key when a job becomes DEAD. With `continue` they run.
   * With `block` they wait until the dead job is retried or skipped. Default: `continue`.
   */
  after_dead?: 'continue' | 'block';
  /** Payload paths that the admin API masks, such as `card.number` or `items.*.secret`. Default: none. */
  redact?: readonly string[];
  /** Header names that the admin API masks, or `*` for all headers. Default: none. */
  redact_headers?: readonly string[];
  /**
   * Validates each payload at enqueue, before anything is written. The schema's output, including its defaults, is
   * stored as JSON. The schema must be synchronous.
   */
  schema?: PayloadSchema;
}

type WithDefaults =
  | 'lane'
  | 'delivery_mode'
  | 'max_in_flight'
  | 'concurrency'
  | 'batch_bytes'
  | 'timeout_ms'
  | 'max_attempts'
  | 'max_crashes'
  | 'retry'
  | 'codes'
  | 'redact'
  | 'redact_headers';

/** A validated target, with defaults applied and `exclusive` converted to `max_running: 1`. */
export type RegisteredTarget = Readonly<
  Omit<JobTargetOptions, WithDefaults | 'exclusive'> & Required<Pick<JobTargetOptions, WithDefaults>>
>;
