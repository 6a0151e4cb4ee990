import type { Tx } from '../common/transactions/transaction.js';

/** The words that rows, handlers and callers share. */

/** `DONE` exists only where a target keeps finished rows (`keep_done_ms`). */
export const JobStatus = { pending: 'PENDING', running: 'RUNNING', dead: 'DEAD', done: 'DONE' } as const;
export type JobStatus = (typeof JobStatus)[keyof typeof JobStatus];

/** fast: short sends, in key order, through partitions. long: minutes of work, through row claims. */
export const JobLane = { fast: 'fast', long: 'long' } as const;
export type JobLane = (typeof JobLane)[keyof typeof JobLane];

/** Whether a row runs again if nobody knows how its last run ended. */
export const DeliveryMode = { atMostOnce: 'at_most_once', atLeastOnce: 'at_least_once' } as const;
export type DeliveryMode = (typeof DeliveryMode)[keyof typeof DeliveryMode];

/** 1 low, 2 normal, 3 high; orders the long lane. */
export type JobPriority = 1 | 2 | 3;

export type JsonValue = string | number | boolean | null | JsonValue[] | { [key: string]: JsonValue };

/** What JSON makes of a value, as handlers get it: a Date is a text, methods are gone. */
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

/** The job as its handler sees it. */
export interface Job<Payload = JsonValue> {
  /** Hex form of the row's id; the same for every run of the row. */
  readonly id: string;
  readonly target: string;
  readonly code: string;
  /** Ordering key; rows of one key run in `version` order. */
  readonly key?: string;
  readonly version: number;
  readonly payload: Payload;
  readonly dedupe_key: string;
  readonly headers: Readonly<Record<string, string>>;
  /** Answered failures so far. */
  readonly attempts: number;
  /** Pods that died, or stalled, while it ran. */
  readonly crashes: number;
  /** When an admin last brought the job back from DEAD; missing if none did. */
  readonly retried_at?: Date;
  /**
   * Long lane: when a run of this job last broke off and cost no attempt, because its pod died or stopped, or its target
   * could not be reached. Missing if none did.
   */
  readonly interrupted_at?: Date;
  readonly trace_id?: string;
  readonly traceparent?: string;
  readonly actor?: Readonly<Record<string, unknown>>;
  readonly created_at: Date;
}

/**
 * How a job ended without a success, as `on_end` is told. A success is not told: its row goes in one command with many
 * others, and `ctx.complete` is there for what belongs to it.
 */
export interface JobEnd {
  /**
   * What is left of the job. `dead`: it does not run any more, and is kept for a person to decide. `removed`: nothing.
   * `waiting`: it was dead, and was brought back: it runs again, with all its attempts.
   */
  readonly state: 'dead' | 'removed' | 'waiting';
  readonly why: WhyEnded;
  /** The text of its last failure; missing if it never failed. */
  readonly error?: string;
  /** Answered failures until then. */
  readonly attempts: number;
  /** Pods that died, or stalled, while it ran. */
  readonly crashes: number;
}

export type WhyEnded =
  /** `dead`: its last attempt failed as well. */
  | 'attempts_used_up'
  /** `dead`: its handler threw `JobRejected`. */
  | 'rejected'
  /** `dead`: it was sent at most once, and nobody knows whether it arrived. */
  | 'may_have_arrived'
  /** `dead`: its last run took too long, and may have had its effect. */
  | 'timed_out'
  /** `dead`: its pod died, or stalled, while it ran. It may have had its effect. */
  | 'pod_died'
  /** `removed`: an admin or your code cancelled it before it had succeeded. */
  | 'cancelled'
  /** `removed`: it did not start before its `start_before`. */
  | 'too_late'
  /** `removed`: it was dead, and an admin gave it up. */
  | 'skipped'
  /** `waiting`: an admin or your code wants it to run after all. */
  | 'retried';

/** What a handler may use beside its job. */
export interface JobContext {
  /**
   * Aborts when the handler has to stop: its time is up, an admin cancelled the job, the pod stops, or another pod may
   * run the job by now. `signal.reason` says which.
   */
  readonly signal: AbortSignal;
  /** 1 for the first run, and one more after each answered failure. */
  readonly attempt: number;
  readonly trace_id?: string;
  readonly traceparent?: string;
  /**
   * Tells admins how far the run is: 0 to 100, and a few words. Long lane only. Written every few seconds, so calling
   * it often costs nothing. Throws `invalid_progress` for anything but a number from 0 to 100.
   */
  progress(percent: number, note?: string): void;
  /**
   * Runs `work` in the transaction that removes this row: both happen, or neither. A next step that `work` enqueues is
   * thus enqueued exactly once. Throws `claim_lost`, and keeps nothing of `work`, if the row is no longer this run's.
   * While the database is away it is tried again until the run's time is up, so `work` may be called several times.
   * Once it has resolved, the job has succeeded, whatever its handler still does: of an exclusive code the next job may start.
   * Not for batch handlers.
   */
  complete(work: (tx: Tx) => Promise<unknown>): Promise<void>;
}

/**
 * A batch handler's answer: for each job, in order, `undefined` for success or an error. Nothing: all succeeded.
 * `SharedFailure` and `JobHeldBack` are errors for this answer only.
 */
export type BatchAnswer = readonly (Error | undefined)[] | void;

export type JobHandler<Payload = JsonValue> = (job: Job<Payload>, context: JobContext) => Promise<unknown>;
export type BatchJobHandler<Payload = JsonValue> = (
  jobs: readonly Job<Payload>[],
  context: JobContext,
) => Promise<BatchAnswer>;
