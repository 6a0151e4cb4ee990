/**
 * Defines the documents and indexes of the engine's collections. Do not simply rename a field or an index: existing
 * databases contain these names, and queries use the index names as hints.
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
   * The job's `key`, or its `dedupe_key` if it has no key. This value determines the job's partition. The fast lane
   * also sorts jobs by it when reading them.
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
  /** Number of runs during which the pod lost the job: its partition (fast lane) or its claim (long lane). */
  crashes: number;
  /** Number of pods that started the `on_end` hook while recovering this job from a crash, and never finished it. */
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
   * Fast lane: the token of the last batch in which this job got a result. "Not sent" also counts as a result. If the
   * partition's `inflight` list has the job in a batch with a different token, the job may be running.
   *
   * Long lane: if the job became DEAD because its claim expired, the token of that claim.
   */
  outcome_token?: string;
  /** A dummy counter. Incrementing it locks the job, and conflicts with any transaction that is cancelling the job. */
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
   * Set while the job is RUNNING, if its target has `max_running`. Names the concurrency slot that the job holds: the
   * job type (`code`) or key, plus a slot number. A unique index on this field enforces the limit across all pods.
   */
  running_code?: string;
  /** Set only for targets with `running_per: 'key'`: the job's key, or `''` if it has none. */
  turn_key?: string;
  progress?: JobProgress;
  /** Set when a running job is cancelled. The handler's signal aborts, and the job never runs again. */
  cancel_requested?: CancelRequest;
  /** When the job was last retried from DEAD. If this is set, a schedule's job is never skipped for being late. */
  retried_at?: Date;
  /**
   * Long lane: the last time that a run was interrupted without counting as an attempt. If this is set, a schedule's
   * job is never skipped for being late. It is also set if the pod crashed after claiming the job but before starting
   * it, because crash recovery cannot tell the two cases apart.
   */
  interrupted_at?: Date;
  /**
   * When the rate limit last allowed this job to start. It is stored only together with the run's outcome. So after a
   * crash, the job must pass the rate limit again.
   */
  ticket_at?: Date;
  /** When the job became DEAD or DONE. */
  closed_at?: Date;
  /** While DEAD: the failure class, the normalized error, and the id that groups similar dead jobs. */
  death?: Death;
  /**
   * Set on a dead job if its target has `after_dead: 'block'`. Later jobs with the same key wait until the dead job is
   * retried or skipped.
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

/**
 * Lists the jobs of a fast-lane batch. A pod stores this record before it runs the batch. If the pod crashes, the
 * partition's next owner knows which jobs may have been sent.
 */
export interface InflightMarker {
  target: string;
  /** Decides how the jobs are recovered after a crash. Missing in records that were migrated from the legacy engine. */
  mode?: DeliveryMode;
  /** Identifies the batch. When a job's result is recorded, this token is copied to the job's `outcome_token`. */
  token: string;
  ids: Types.ObjectId[];
  at: Date;
}

/**
 * Notifies the pod that owns a partition that an open transaction is cancelling, rescheduling or retrying a job. See
 * admission/block_jobs_being_updated.ts.
 */
export interface PendingJobChange {
  token: string;
  _id: Types.ObjectId;
  target: string;
  order_key: string;
  version: number;
  /**
   * The job's due time before the transaction changed the job. Later jobs of the same ordering key may have been
   * postponed to this time. Missing if the job blocked no other jobs.
   */
  next_run_at?: Date;
  /** Set while the jobs of `target` move to the long lane. The partition's owner must not start any of them. */
  leaves?: true;
  /** Set if the job must move to the fast lane, but a transaction has locked it. It moves when the lock is released. */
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
   * The latest batch of each target. Its jobs may be running, or may already have finished. An older batch stays in the
   * list while a lock prevents writing the outcome of one of its jobs.
   */
  inflight: InflightMarker[];
  /**
   * The jobs that transactions may still be changing. Each entry stops the jobs of one ordering key from starting. An
   * entry with `leaves: true` stops all jobs of its target.
   */
  changes?: PendingJobChange[];
  /**
   * The partition's revision number. It is incremented whenever entries are added to `changes`. A pod cannot start a
   * batch that it read at an older revision, because the batch may include a cancelled job or lack a retried job.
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
  /** The pod's `DATA_FORMAT`. Releases with a `DATA_FORMAT` below 3 do not write this field. */
  format?: number;
}

/**
 * `job_meta`: settings that all pods share. Do not add other documents to this collection. Older releases
 * (`DATA_FORMAT` 2) refuse to boot if any document in it has no `partitions` field.
 */
export interface MetaDoc {
  _id: string;
  partitions: number;
  /**
   * The format version of the stored data. A pod with a lower `DATA_FORMAT` refuses to boot. Versions below 3 do not
   * have this field.
   */
  format?: number;
  /** The ids of the completed migration steps. */
  migrations?: string[];
}

/**
 * `job_targets`: the pause state of a target, whose name is the `_id`. A target that was never paused has no document.
 */
export interface TargetDoc {
  _id: string;
  /** `open` means that jobs may run. A tripped circuit breaker is stored as `paused`, with `by: 'engine'`. */
  state: 'open' | 'paused';
  /** When the current state began. */
  since: Date;
  reason: string;
  /** Who last changed `state`. The engine ends its own pause if a trial job succeeds, but never an admin's pause. */
  by: 'engine' | 'admin';
  /** The admin who paused or resumed the target. */
  actor?: string;
  /**
   * When the last admin pause ended. Alerts measure a job's waiting time from this time at the earliest. A new pause
   * does not clear this field.
   */
  resumed_at?: Date;
  /**
   * A fencing token for an automatic pause. It changes on each failure. The circuit breaker's trial run (probe) may end
   * the pause only if the token has not changed since that run started.
   */
  token?: string;
  /**
   * Id of the job whose failure caused the automatic pause. That job itself may be the problem, so the circuit breaker
   * prefers another job for its trial run.
   */
  cause?: string;
  /** During an automatic pause, the earliest time of the circuit breaker's next trial run. */
  probe_at?: Date;
  /** The pod that holds the permit to run the circuit-breaker probe. The permit expires at `probe_until`. */
  probe_by?: string;
  probe_until?: Date;
}

/**
 * `job_audit`: one document per admin action, written in the action's transaction. A document is also written if an
 * admin retried a dead job and the application then cancels that job. The admin can then see why the job is gone.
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
  /** The value that the action set, if any. For example, the new cron expression for `schedule.override`. */
  detail?: string;
  /**
   * The affected jobs as they were before the action. For a deleted job, this is the only remaining record. For a bulk
   * action, the list has at most `MAX_AUDITED_JOBS` jobs.
   */
  jobs?: AuditedJob[];
}

export type AuditedJob = Pick<
  JobDoc,
  '_id' | 'target' | 'code' | 'key' | 'dedupe_key' | 'version' | 'status' | 'start_before' | 'last_error'
>;

/**
 * `job_rate_limits`: the job starts that were allowed for one rate-limit key in the current time window. `_id` is
 * `<target or scope> <key>`.
 */
export interface RateLimitDoc {
  _id: string;
  /** Each entry records how many jobs were allowed to start (`n`), and when (`at`). */
  tickets: { at: Date; n: number }[];
  expire_at: Date;
}

export type HistoryStep = 'minute' | 'hour';

/** `job_history`: one target's statistics for one minute or one hour. The field `at` is the start of that period. */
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
    // Enforces `max_running: n`. There are n values of `running_code` per limit, and no two jobs can share one.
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
 * The indexes of `jobs` when it is sharded. MongoDB requires a unique index of a sharded collection to begin with the
 * shard key, `target`. So each unique index becomes two indexes: a unique one that begins with `target`, and a
 * non-unique one with the original fields. The second serves queries that do not filter on `target`.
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
