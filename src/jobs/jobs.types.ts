import type { Tx } from '../common/transactions/transaction.js';

/** Public types shared by stored jobs, handlers and the enqueue API. */

/** The stored status of a job. `DEAD` means dead-lettered. `DONE` occurs only for targets with `keep_done_ms`. */
export const JobStatus = { pending: 'PENDING', running: 'RUNNING', dead: 'DEAD', done: 'DONE' } as const;
export type JobStatus = (typeof JobStatus)[keyof typeof JobStatus];

/**
 * How a target's jobs are executed. `fast` is for short jobs, and runs jobs with the same ordering key in order. `long`
 * is for slow jobs, which pods claim individually.
 */
export const JobLane = { fast: 'fast', long: 'long' } as const;
export type JobLane = (typeof JobLane)[keyof typeof JobLane];

/**
 * What happens if a run's outcome is unknown, such as after a crash. With `at_most_once` the job becomes DEAD. With
 * `at_least_once` it runs again, so the handler must be idempotent.
 */
export const DeliveryMode = { atMostOnce: 'at_most_once', atLeastOnce: 'at_least_once' } as const;
export type DeliveryMode = (typeof DeliveryMode)[keyof typeof DeliveryMode];

/** Priority of a long-lane job: 1 (low), 2 (normal) or 3 (high). */
export type JobPriority = 1 | 2 | 3;

/** Any value that JSON can represent. */
export type JsonValue = string | number | boolean | null | JsonValue[] | { [key: string]: JsonValue };

/**
 * The type of a value after JSON serialization, as handlers receive it: dates become strings, and methods are dropped.
 */
export type AsJson<T> = unknown extends T
  ? JsonValue
  : T extends string | number | boolean | null | undefined
    ? T
    : T extends { toJSON(...key: never[]): infer Json }
      ? AsJson<Json>
      : T extends bigint | symbol | Method
        ? never
        : { [Key in keyof T as T[Key] extends Method ? never : Key]: AsJson<T[Key]> };
type Method = (...parameters: never[]) => unknown;

/** The job that a handler receives. */
export interface Job<Payload = JsonValue> {
  /** The job's ObjectId as a hex string. It is the same for every attempt. */
  readonly id: string;
  /** The name of the job's target. */
  readonly target: string;
  /** The job type. Defaults to the target's name. */
  readonly code: string;
  /** Ordering key. In the fast lane, jobs with the same key run in `version` order. */
  readonly key?: string;
  /** Sequence number among the jobs with the same ordering key. */
  readonly version: number;
  /** The enqueued payload after JSON serialization. */
  readonly payload: Payload;
  /** Idempotency key, unique within the target. Generated if the enqueue did not set one. */
  readonly dedupe_key: string;
  /** The headers passed to the enqueue. */
  readonly headers: Readonly<Record<string, string>>;
  /** Number of failed attempts so far. Crashes and an unreachable target do not count. */
  readonly attempts: number;
  /** Number of times that a pod crashed or stalled while running the job. */
  readonly crashes: number;
  /** When the job was last retried after being DEAD, if ever. */
  readonly retried_at?: Date;
  /**
   * Long lane only: the last time that a run was interrupted without counting as an attempt, if ever. This happens if
   * the pod crashes or shuts down, the target is unreachable, or the handler postpones the job.
   */
  readonly interrupted_at?: Date;
  /** The id of the trace in which the job was enqueued. */
  readonly trace_id?: string;
  /** The W3C `traceparent` of the enqueue. */
  readonly traceparent?: string;
  /** The user or service that enqueued the job, from the `RequestContext`. */
  readonly actor?: Readonly<Record<string, unknown>>;
  /** When the job was enqueued. */
  readonly created_at: Date;
}

/**
 * The argument of the `on_end` hook. It says why a job became DEAD, was removed or was retried. The hook is not called
 * for successful jobs, because the engine deletes those in bulk. To write data in the same transaction as a job's
 * success, use `ctx.complete`.
 */
export interface JobEnd {
  /**
   * The job's new state.
   * - `dead`: the job no longer runs, and is kept so that an admin can retry or skip it.
   * - `removed`: the job was deleted.
   * - `waiting`: the dead job was retried, and runs again with its attempt count reset.
   */
  readonly state: 'dead' | 'removed' | 'waiting';
  /** The reason for the new state. */
  readonly why: WhyEnded;
  /** The last error message. Missing if the job never failed. */
  readonly error?: string;
  /** Number of failed attempts before this state change. */
  readonly attempts: number;
  /** Number of times that a pod crashed or stalled while running the job. */
  readonly crashes: number;
}

/** The reason for an `on_end` call. */
export type WhyEnded =
  /** The job is dead because its last allowed attempt failed. */
  | 'attempts_used_up'
  /** The job is dead because its handler threw `JobRejected`. */
  | 'rejected'
  /** The at-most-once job is dead because it may or may not have been delivered. */
  | 'may_have_arrived'
  /** The job is dead because its last run timed out. That run may have taken effect. */
  | 'timed_out'
  /** The job is dead because its pod crashed or stalled during the run. That run may have taken effect. */
  | 'pod_died'
  /** The job was removed because an admin or your code cancelled it. */
  | 'cancelled'
  /** The job was removed because it missed its `start_before` deadline. */
  | 'too_late'
  /** The dead job was removed because an admin skipped it. */
  | 'skipped'
  /** The dead job is waiting again because an admin or your code retried it. */
  | 'retried';

/** The second argument of a handler: the context of the current run. */
export interface JobContext {
  /**
   * Aborted when the handler must stop: the run timed out, an admin cancelled the job, the pod is shutting down, or the
   * pod lost its lease. `signal.reason` gives the cause.
   */
  readonly signal: AbortSignal;
  /** The attempt number. Starts at 1 and increases after each failed attempt. */
  readonly attempt: number;
  /** The trace id of this run. */
  readonly trace_id?: string;
  /** The W3C `traceparent` to pass on to other services. */
  readonly traceparent?: string;
  /**
   * Long lane only: reports progress to the admin API and console, with an optional short note. Frequent calls are
   * cheap, because progress is written only every few seconds. Throws `invalid_progress` unless `percent` is from 0 to
   * 100.
   */
  progress(percent: number, note?: string): void;
  /**
   * Runs the callback and completes the job in one transaction. So if the callback enqueues a follow-up job, that job
   * is enqueued exactly once. If this run no longer owns the job, the transaction is rolled back and the call throws
   * `ClaimLostError`.
   *
   * The callback may run several times. While the database is unavailable, the transaction is retried until the run
   * times out.
   *
   * Once the returned promise resolves, the job has succeeded, whatever the handler does next. The next job of an
   * `exclusive` target may then start. Not available in batch handlers.
   */
  complete(work: (tx: Tx) => Promise<unknown>): Promise<void>;
}

/**
 * The result of a batch handler: one entry per job, in order, with `undefined` for success or an error for failure.
 * Return nothing if all jobs succeeded. To use `SharedFailure` or `JobHeldBack`, return it as an entry. If a handler
 * throws one of them, it counts as an ordinary error.
 */
export type BatchAnswer = readonly (Error | undefined)[] | void;

/** Runs one job. The job succeeds if the promise resolves. An ordinary error counts as a failed attempt. */
export type JobHandler<Payload = JsonValue> = (job: Job<Payload>, context: JobContext) => Promise<unknown>;
/** Runs a batch of fast-lane jobs. Returns a result per job, or throws to fail the whole batch. */
export type BatchJobHandler<Payload = JsonValue> = (
  jobs: readonly Job<Payload>[],
  context: JobContext,
) => Promise<BatchAnswer>;
