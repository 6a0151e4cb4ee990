/**
 * Documents and indexes of the engine's collections. Field and index names are stored data, and queries refer to
 * indexes by name in hints.
 */
import type { Types } from 'mongoose';
import type { IndexSpec } from '../../common/mongo/indexes.js';
import type { DeliveryMode, JobLane, JobPriority, JobStatus, JsonValue } from '../jobs.types.js';
import type { Death } from '../policy/dead_job_causes.js';

/** The format of stored data that this release writes. docs/upgrading.md lists the formats. */
export const DATA_FORMAT = 3;

/** One failed run of a job. */
export interface HistoryEntry {
  at: Date;
  pod: string;
  /** Duration of the run. */
  ms: number;
  /** The failure class, such as `answered` (a definite failure) or `unknown` (the job may have been delivered). */
  class: string;
  error?: string;
}

export interface JobProgress {
  percent: number;
  note?: string;
  at: Date;
}

export interface CancelRequest {
  at: Date;
  actor: string;
  reason: string;
}

/** `jobs`: one document per job. */
export interface JobDoc {
  _id: Types.ObjectId;
  /** The job type within its target. */
  code: string;
  /** Name of the queue whose handler runs the job. */
  target: string;
  lane: JobLane;
  key?: string;
  /**
   * The ordering key: the job's `key`, or its `dedupe_key` if it has no key. The ordering key determines the job's
   * partition and the order in which jobs are read.
   */
  order_key: string;
  partition: number;
  /** The sequence number. The fast lane runs the jobs of a key in ascending `version`, then `_id`. */
  version: number;
  payload: JsonValue;
  dedupe_key: string;
  /** Set if the engine generated `dedupe_key` because the caller gave none. The `dedupe` index excludes these jobs. */
  generated_key?: true;
  /**
   * Debounced jobs only: the target name and the debounce key. While the job is PENDING, an enqueue with the same
   * target and debounce key updates this job.
   */
  waiting_key?: string;
  /** A fast-lane job stays PENDING while it runs. Only its partition's `inflight` list shows that it is running. */
  status: JobStatus;
  /** Number of failed runs that count towards `max_attempts`. */
  attempts: number;
  /** How often the job's pod lost its partition (fast lane) or let its claim expire (long lane) during a run. */
  crashes: number;
  /** How many pods called `on_end` for this job during crash recovery and never finished the call. */
  on_end_tries?: number;
  priority: JobPriority;
  /** The start time that the caller requested. `next_run_at` is never earlier. */
  run_at: Date;
  /**
   * When the job is due. This time moves later during a retry backoff, under a rate limit, or while an earlier job of
   * the same ordering key is waiting.
   */
  next_run_at: Date;
  /** The start deadline. From this time on, the job is deleted instead of being run. */
  start_before?: Date;
  last_error?: string;
  /**
   * Fast lane: the token of the last in-flight marker for which this job's result was recorded ("not sent" is also a
   * result). If a marker with a different token lists the job, the job may be running.
   *
   * Long lane: the token of the expired claim that made the job DEAD.
   */
  outcome_token?: string;
  /** Incremented to lock the job or to force a write conflict with a concurrent cancel. The value has no meaning. */
  deferrals?: number;
  /** Long lane, while RUNNING: the id of the pod that claimed the job. */
  claimed_by?: string;
  /** The fencing token of the claim. */
  claim_token?: string;
  /** When the claim expires unless it is renewed. */
  lease_until?: Date;
  /**
   * When the current run started. Missing while a claimed job is still waiting for the rate limit to allow its start.
   */
  started_at?: Date;
  /**
   * While RUNNING with `max_running`: the name of the job's concurrency slot. It consists of the job type (`code`) or
   * ordering key, and a slot number. The unique index `running` enforces the limit across all pods.
   */
  running_code?: string;
  /** Set only for targets with `running_per: 'key'`: the job's key, or `''` if it has none. */
  turn_key?: string;
  progress?: JobProgress;
  /** Set when a running job is cancelled. The handler's signal aborts, and the job never runs again. */
  cancel_requested?: CancelRequest;
  /** When the job was last retried from DEAD. A retried scheduled job runs no matter how late it is. */
  retried_at?: Date;
  /**
   * Long lane: when a run was last interrupted without using an attempt. A scheduled job then runs again no matter how
   * late it is. Also set if the pod crashed between the claim and the start, because recovery cannot distinguish that
   * from an interrupted run.
   */
  interrupted_at?: Date;
  /**
   * When the job took the rate-limit ticket for its last run. Written with that run's outcome, so after a crash the job
   * needs a new ticket.
   */
  ticket_at?: Date;
  /** When the job became DEAD or DONE. */
  closed_at?: Date;
  /** While DEAD: the failure class, the normalized error, and the id that groups similar dead jobs. */
  death?: Death;
  /**
   * Set on a dead job if its target has `after_dead: 'block'`. Later jobs of its key wait until it is retried or
   * skipped.
   */
  holds_key?: true;
  /** When the TTL index deletes the job. Set only if the target has `keep_done_ms` or `keep_dead_ms`. */
  expire_at?: Date;
  trace_id?: string;
  traceparent?: string;
  /** Who enqueued the job, taken from the request context. */
  actor?: Record<string, unknown>;
  headers?: Record<string, string>;
  /** The most recent failed runs. */
  history?: HistoryEntry[];
  /**
   * The first failed run. It is kept separately from `history`, because later errors may only be consequences of it.
   */
  first_failure?: HistoryEntry;
  /** BSON size of the job at enqueue. Used to limit the size of a batch. */
  bytes: number;
  created_at: Date;
  updated_at: Date;
}

/** Lists the jobs of a fast-lane batch. Written before the send, so a takeover knows what may have been sent. */
export interface InflightMarker {
  target: string;
  /** The delivery mode, which decides how a takeover recovers the jobs. Missing if migrated from the legacy engine. */
  mode?: DeliveryMode;
  /** Identifies the in-flight marker. It is copied to a job's `outcome_token` when that job's result is recorded. */
  token: string;
  ids: Types.ObjectId[];
  at: Date;
}

/**
 * Announces that an open transaction is cancelling, rescheduling or retrying a job
 * (admission/block_jobs_being_updated.ts).
 */
export interface PendingJobChange {
  token: string;
  _id: Types.ObjectId;
  target: string;
  order_key: string;
  version: number;
  /**
   * The job's due time before the change. Later jobs of the same ordering key may have been postponed to this time.
   * Missing if the job blocked no other jobs.
   */
  next_run_at?: Date;
  /** The target's jobs are moving to the long lane. None of them may start in this partition. */
  leaves?: true;
  /** The job is still in the long lane, and moves to the fast lane as soon as it is unlocked. */
  comes?: true;
}

/** `job_partitions`: the lease and the in-flight jobs of one fast-lane partition. */
export interface PartitionDoc {
  partition: number;
  owner: string | null;
  /** The fencing token. It changes each time a pod acquires the partition. */
  lease_token?: string;
  lease_until: Date | null;
  /**
   * The latest in-flight marker of each target, plus older markers of jobs whose outcome could not be written because
   * of a lock. The jobs that a marker lists may already have finished.
   */
  inflight: InflightMarker[];
  /**
   * Job changes whose transaction may still be open. Each entry stops the jobs of one ordering key from starting, or
   * all jobs of the target if `leaves` is set.
   */
  changes?: PendingJobChange[];
  /**
   * The partition's revision number, incremented whenever entries are added to `changes`. Jobs that were read at an
   * older revision cannot be marked in flight, because that read may include a cancelled job or miss a retried one.
   */
  rev: number;
}

/** `job_workers`: one document per pod, updated by its heartbeat. */
export interface WorkerDoc {
  pod_id: string;
  heartbeat_at: Date;
  started_at: Date;
  host: string;
  version: string;
  /** The lanes in which the pod accepts new work. Empty during shutdown. */
  lanes: JobLane[];
  /** Set while an admin is draining the pod, which then takes no new work. */
  quiet?: { at: Date; actor: string; reason?: string };
  /** Names of the pod's registered targets. Missing if there are too many to store. */
  targets?: string[];
  /** The subset of `targets` that the pod runs in the long lane. */
  long_targets?: string[];
  /** The pod's `DATA_FORMAT`. Missing before format 3. */
  format?: number;
}

/**
 * `job_meta`: settings that all pods share. This must remain the collection's only document, because pods of data
 * format 2 refuse to boot if any document there lacks `partitions`.
 */
export interface MetaDoc {
  _id: string;
  partitions: number;
  /** The format of the stored data. A pod whose `DATA_FORMAT` is lower refuses to boot. Missing before format 3. */
  format?: number;
  /** The ids of the completed migration steps. */
  migrations?: string[];
}

/**
 * `job_targets`: the pause state of a target, whose name is the `_id`. A target that was never paused has no document.
 */
export interface TargetDoc {
  _id: string;
  /** `open` means that jobs may run. An open circuit breaker is stored as `paused` with `by: 'engine'`. */
  state: 'open' | 'paused';
  /** When the current state began. */
  since: Date;
  reason: string;
  /** Who last changed `state`. A successful probe ends an automatic pause. Only an admin ends an admin pause. */
  by: 'engine' | 'admin';
  /** The admin who paused or resumed the target. */
  actor?: string;
  /**
   * When the last admin pause ended. For jobs that the pause delayed, lateness is measured from this time. A new pause
   * does not clear it.
   */
  resumed_at?: Date;
  /**
   * Automatic pause: a fencing token that changes on each failure. A circuit-breaker probe may end the pause only if
   * the token has not changed since the probe started.
   */
  token?: string;
  /**
   * Automatic pause: id of the job that failed. That job itself may be the problem, so another job is preferred as the
   * circuit-breaker probe.
   */
  cause?: string;
  /** Automatic pause: the earliest time of the next circuit-breaker probe. */
  probe_at?: Date;
  /** The pod that holds the permit to run the circuit-breaker probe. The permit expires at `probe_until`. */
  probe_by?: string;
  probe_until?: Date;
}

/**
 * `job_audit`: one document per admin action, written in the action's transaction. Also written when the application
 * cancels a job that was retried from DEAD, so that the admin who retried it can see what happened.
 */
export interface AuditDoc {
  _id: Types.ObjectId;
  at: Date;
  /** Name of the admin, or `the application`. */
  actor: string;
  /** `job.retry`, `jobs.skip`, `target.pause`, `schedule.override`, … */
  action: string;
  /** What the action applied to: a job id, a target name or a schedule name. For a bulk action, the filter as JSON. */
  subject: string;
  count: number;
  reason?: string;
  /** The new value, if `action` does not imply it. For example, the cron expression of an override. */
  detail?: string;
  /**
   * The affected jobs as they were before the action. For a deleted job, this is the only remaining record. A bulk
   * action stores only its first jobs.
   */
  jobs?: AuditedJob[];
}

export type AuditedJob = Pick<
  JobDoc,
  '_id' | 'target' | 'code' | 'key' | 'dedupe_key' | 'version' | 'status' | 'start_before' | 'last_error'
>;

/**
 * `job_rate_limits`: the tickets (permits to start a job) taken for one rate-limit key in the current window. `_id` is
 * `<target or scope> <key>`.
 */
export interface RateLimitDoc {
  _id: string;
  /** Each entry records that `n` rate-limit tickets were granted at the time `at`. */
  tickets: { at: Date; n: number }[];
  expire_at: Date;
}

export type HistoryStep = 'minute' | 'hour';

/** `job_history`: one target's statistics for the minute or hour (`step`) that starts at `at`. */
export interface HistoryDoc {
  _id: string;
  target: string;
  step: HistoryStep;
  at: Date;
  expire_at: Date;
  enqueued?: number;
  succeeded?: number;
  dead?: number;
  /** Number of failed runs, by failure class. */
  failed?: Record<string, number>;
  /** Histogram of run durations: counts by bucket index. */
  run_ms?: Record<string, number>;
  /** Histogram of queue wait times: counts by bucket index. */
  wait_ms?: Record<string, number>;
}

/**
 * `job_debounces`: a lock document that serializes concurrent enqueues of a debounce key. `_id` is the `waiting_key`.
 */
export interface DebounceDoc {
  _id: string;
  /** Incremented so that every enqueue changes the document and therefore locks it. */
  enqueues: number;
  expire_at: Date;
}

/** `job_counters`: the last sequence number (`seq`) issued for the counter named `_id`. */
export interface CounterDoc {
  _id: string;
  seq: number;
}

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

const PENDING_LONG = { status: 'PENDING', lane: 'long' } as const;

/** Matches DEAD and DONE jobs. */
const ENDED = { closed_at: { $exists: true } } as const;

export const JOB_INDEXES: readonly IndexSpec[] = [
  {
    // Finds due fast-lane jobs.
    name: 'due_fast',
    key: { target: 1, partition: 1, next_run_at: 1, _id: 1, order_key: 1 },
    partialFilterExpression: PENDING_FAST,
  },
  {
    // Reads the waiting fast-lane jobs of a key in execution order.
    name: 'in_order',
    key: { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 },
    partialFilterExpression: PENDING_FAST,
  },
  {
    // Finds due long-lane jobs. `target` is the first field, so that the query never scans the jobs of a paused or
    // unregistered target.
    name: 'due_long',
    key: { target: 1, priority: -1, next_run_at: 1, _id: 1, code: 1 },
    partialFilterExpression: PENDING_LONG,
  },
  {
    // Only for targets with `running_per: 'key'`. Lets the query for due jobs skip all jobs of one key, however large
    // that key's backlog is.
    name: 'in_turn',
    key: { target: 1, turn_key: 1, priority: -1, next_run_at: 1, _id: 1 },
    partialFilterExpression: { ...PENDING_LONG, turn_key: { $exists: true } },
  },
  {
    // Finds the job that a debounced enqueue updates.
    name: 'waiting',
    key: { waiting_key: 1, status: 1 },
    partialFilterExpression: { waiting_key: { $exists: true } },
  },
  // Finds expired long-lane claims.
  { name: 'leases', key: { lease_until: 1 }, partialFilterExpression: { status: 'RUNNING' } },
  {
    // Enforces `max_running`: each concurrency slot can be held by one job only.
    name: 'running',
    key: { running_code: 1 },
    unique: true,
    partialFilterExpression: { status: 'RUNNING', running_code: { $exists: true } },
  },
  // `generated_key: null` matches a missing field, so the index holds only jobs whose caller gave a `dedupe_key`.
  { name: 'dedupe', key: { dedupe_key: 1, target: 1 }, unique: true, partialFilterExpression: { generated_key: null } },
  // Lists and counts jobs by status.
  { name: 'admin', key: { status: 1, _id: -1 } },
  // The `dead_by_*` indexes hold only dead jobs, so they do not slow down enqueues. They include `status` so that a
  // count needs only the index.
  {
    name: 'dead_by_target',
    key: { status: 1, target: 1, closed_at: -1, _id: -1 },
    partialFilterExpression: { status: 'DEAD' },
  },
  { name: 'dead_by_time', key: { status: 1, closed_at: -1, _id: -1 }, partialFilterExpression: { status: 'DEAD' } },
  {
    name: 'dead_by_group',
    key: { status: 1, 'death.group': 1, closed_at: -1, _id: -1 },
    partialFilterExpression: { status: 'DEAD' },
  },
  // For searching DEAD and DONE jobs by key or trace id. A search for waiting jobs by key uses the `in_order` index.
  { name: 'ended_by_key', key: { key: 1, status: 1, closed_at: -1, _id: -1 }, partialFilterExpression: ENDED },
  { name: 'ended_by_trace', key: { trace_id: 1, status: 1, closed_at: -1, _id: -1 }, partialFilterExpression: ENDED },
  {
    // Finds the dead jobs that block the later jobs of their ordering key.
    name: 'dead_heads',
    key: { target: 1, partition: 1, order_key: 1, version: 1 },
    partialFilterExpression: { holds_key: true },
  },
  {
    name: 'expiry',
    key: { expire_at: 1 },
    expireAfterSeconds: 0,
    partialFilterExpression: { expire_at: { $exists: true } },
  },
];

export const SHARD_KEY = { target: 1 } as const;

/**
 * The indexes of `jobs` when it is sharded. A unique index of a sharded collection must begin with the shard key, so
 * each unique index gets a copy that begins with `target`. The original stays, without `unique`, for queries that do
 * not filter on `target`.
 */
export const SHARDED_JOB_INDEXES: readonly IndexSpec[] = [
  { name: 'target_1', key: SHARD_KEY },
  ...JOB_INDEXES.flatMap(({ unique, ...index }): IndexSpec[] => {
    const key = { ...SHARD_KEY, ...(index.key as Record<string, 1 | -1>) };
    return unique ? [index, { ...index, name: `${index.name}_by_target`, key, unique }] : [index];
  }),
];

export const PARTITION_INDEXES: readonly IndexSpec[] = [{ name: 'partition', key: { partition: 1 }, unique: true }];
const EXPIRY: IndexSpec = { name: 'expiry', key: { expire_at: 1 }, expireAfterSeconds: 0 };
/** The TTL index deletes the documents of rate-limit keys that are no longer in use. */
export const RATE_LIMIT_INDEXES: readonly IndexSpec[] = [EXPIRY];
export const HISTORY_INDEXES: readonly IndexSpec[] = [EXPIRY];
export const DEBOUNCE_INDEXES: readonly IndexSpec[] = [EXPIRY];
/** Admin actions are rare, so these indexes are cheap to maintain. */
export const AUDIT_INDEXES: readonly IndexSpec[] = [
  { name: 'subject', key: { subject: 1, _id: -1 } },
  { name: 'actor', key: { actor: 1, _id: -1 } },
  { name: 'action', key: { action: 1, _id: -1 } },
];
export const WORKER_INDEXES: readonly IndexSpec[] = [{ name: 'pod_id', key: { pod_id: 1 }, unique: true }];
