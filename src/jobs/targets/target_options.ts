/** What a target may declare, and what the engine makes of it. */
import type { Tx } from '../../common/transactions/transaction.js';
import type { BatchJobHandler, DeliveryMode, Job, JobEnd, JobHandler, JobLane, JsonValue } from '../jobs.types.js';
import type { RateLimit } from '../policy/rate_limit.js';
import type { RetryPolicy } from '../policy/retry.js';
import type { CodeRules } from '../policy/outcome.js';
import type { PayloadSchema } from './payload_schema.js';

/** `Payload`: as handlers get it. */
export interface JobTargetOptions<Payload = JsonValue> {
  /** `<area>:<thing>`, such as `orders:announce`: 1 to 200 characters without blanks or "$". */
  name: string;
  /** Default `fast`. */
  lane?: JobLane;
  /** Runs one job. Give either this or `batch_handler`. On the fast lane, jobs of one key run one after the other. */
  handler?: JobHandler<Payload>;
  /** Fast lane: runs a whole batch, with the jobs of each key in order. Answers per job, or throws for all. */
  batch_handler?: BatchJobHandler<Payload>;
  /** Default `at_most_once` on the fast lane, `at_least_once` on the long lane. */
  delivery_mode?: DeliveryMode;
  /**
   * Fast lane: most rows that are sent at once. If the pod dies meanwhile, nobody knows which of them arrived. Default:
   * 1 for `at_most_once`, else `fast_lane.batch_size`.
   */
  max_in_flight?: number;
  /** Partitions (fast lane) or rows (long lane) of this target that a pod runs side by side. Default: the lane's. */
  concurrency?: number;
  /** Fast lane: bytes of one batch. Default `fast_lane.batch_bytes`. */
  batch_bytes?: number;
  /** Longest run, in ms. Default: the lane's `timeout_ms`. At most that on the fast lane, 30 days on the long lane. */
  timeout_ms?: number;
  /** Answered failures that make a row DEAD. Default: one more than there are retry delays. */
  max_attempts?: number;
  /** Crashes that make a row DEAD: takeovers and expired leases that found it running. Default: the option `max_crashes`. */
  max_crashes?: number;
  /** Waits after answered failures. Default: the option `retry`. */
  retry?: RetryPolicy;
  /** Other attempts and waits for jobs of some codes. */
  codes?: Readonly<Record<string, CodeRules>>;
  /**
   * Jobs may be lost: they get no row, are handed to Redis after the commit, and are tried once, in no order. Needs the
   * option `redis.url`. Rows that were enqueued before the target became lossy still run in their lane.
   */
  lossy?: boolean;
  /** Long lane: at most one RUNNING row per code, over all pods. The same as `max_running: 1`. */
  exclusive?: boolean;
  /**
   * Long lane: at most this many RUNNING rows per code, over all pods; 1 to 10,000. A handler holds its place until it has
   * ended, also beyond `timeout_ms`.
   */
  max_running?: number;
  /**
   * What `max_running` counts by: the jobs' code (the default), or their `key`, such as a tenant. Then keys take turns: the
   * one of which the fewest jobs run comes first, however many others wait.
   */
  running_per?: 'code' | 'key';
  /** Limits the starts per rate key, over all pods. Jobs beyond the limit wait and spend no attempt. */
  rate_limit?: RateLimit<Payload>;
  /**
   * Keeps finished rows as DONE for this long (in ms, up to 10 years), so that their `dedupe_key` goes on rejecting
   * replays. Default: they are deleted.
   */
  keep_done_ms?: number;
  /** Deletes DEAD rows after this long (in ms, up to 10 years). Default: they stay for ever. */
  keep_dead_ms?: number;
  /**
   * Told how a job ended without a success, in the transaction that ends it: what it writes or enqueues with `tx` exists if
   * and only if the job has ended so. Also called when an admin or your code cancels, skips or retries the job. It may be
   * called again, when the transaction runs again.
   *
   * Nothing keeps a job alive: if this throws, needs more than 20 calls or 10 s for one job, or has ended the process of
   * three pods, the error is logged and the job ends without it. Only where your own transaction ends the job
   * (`JobControl`), that one fails.
   */
  on_end?(job: Job<Payload>, end: JobEnd, tx: Tx): Promise<unknown>;
  /** @deprecated Use `on_end`, and check that `end.state` is `'dead'`. */
  on_dead?(job: Job<Payload>, tx: Tx): Promise<unknown>;
  /**
   * Fast lane: what a job that failed for good means for the later ones of its key. `continue` (the default): they run.
   * `block`: they wait until a person has it retried or skipped.
   */
  after_dead?: 'continue' | 'block';
  /** Paths of the payload that the admin API masks: `card.number`, `items.*.secret`. */
  redact?: readonly string[];
  /** Names of the headers that the admin API masks; `*`: all. */
  redact_headers?: readonly string[];
  /**
   * Checks every payload at enqueue, before anything is written. What it makes of the payload is stored, as JSON, with its
   * defaults. Must be synchronous.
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

/** A target as the engine uses it: defaults filled in, `exclusive` turned into `max_running: 1`. */
export type RegisteredTarget = Readonly<
  Omit<JobTargetOptions, WithDefaults | 'exclusive'> & Required<Pick<JobTargetOptions, WithDefaults>>
>;
