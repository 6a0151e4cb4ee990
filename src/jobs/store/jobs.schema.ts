/** Documents and indexes of the engine's collections. Queries name their index in a hint: rename both together. */
import type { Types } from 'mongoose';
import type { IndexSpec } from '../../common/mongo/indexes.js';
import type { DeliveryMode, JobLane, JobPriority, JobStatus, JsonValue } from '../jobs.types.js';
import type { Death } from '../policy/deaths.js';

/** The format of stored data that this release writes. docs/upgrading.md lists the formats. */
export const DATA_FORMAT = 3;

export interface HistoryEntry {
  at: Date;
  pod: string;
  ms: number;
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

export interface JobDoc {
  _id: Types.ObjectId;
  code: string;
  target: string;
  lane: JobLane;
  key?: string;
  /** `key`, or `dedupe_key` where there is none. Decides the partition, and in which order a cell reads its rows. */
  order_key: string;
  partition: number;
  version: number;
  payload: JsonValue;
  dedupe_key: string;
  /** The caller gave no `dedupe_key`, the engine made one up. The unique index `dedupe` leaves such rows out. */
  generated_key?: true;
  /** Target and key of a row that takes over the next enqueue of this key while it is PENDING. */
  waiting_key?: string;
  status: JobStatus;
  attempts: number;
  /** Takeovers that found the row in flight (fast lane), leases that expired while it ran (long lane). */
  crashes: number;
  /** How many pods began to call `on_end` for this row after a crash and did not come to its end. */
  on_end_tries?: number;
  priority: JobPriority;
  /** The earliest time the caller asked for; `next_run_at` never goes below it. */
  run_at: Date;
  next_run_at: Date;
  /** No run starts from this time on: the row is removed instead. */
  start_before?: Date;
  last_error?: string;
  /** Fast lane: token of the last mark under which this row got its outcome or a stamp. */
  outcome_token?: string;
  /** Fast lane: how often followers were deferred behind this row. Grows so that an admin's cancel conflicts with it. */
  deferrals?: number;
  /** The claim (long lane, while RUNNING). */
  claimed_by?: string;
  claim_token?: string;
  lease_until?: Date;
  /** Missing while its rate key is asked for, and it waits for a ticket: it did not run. */
  started_at?: Date;
  /** While RUNNING, where a target has `max_running`: which place of its code, or key, the row holds (`placeOf`). */
  running_code?: string;
  /** The key, or an empty text, where the target counts its running rows by it. Otherwise missing. */
  turn_key?: string;
  progress?: JobProgress;
  /** An admin cancelled this RUNNING row: its handler's signal aborts, and the row never runs again. */
  cancel_requested?: CancelRequest;
  /** When an admin last brought the row back from DEAD. The row of a schedule then runs however late it is. */
  retried_at?: Date;
  /**
   * Long lane: when a run last broke off without costing an attempt. The row of a schedule then runs again however late
   * it is. Also set if the pod died between the claim and the start: nobody can tell.
   */
  interrupted_at?: Date;
  /**
   * When it took the ticket of its rate limit that it last ran with. Written with the end of that run: a row whose pod died
   * asks again.
   */
  ticket_at?: Date;
  /** When the row went DEAD or DONE. */
  closed_at?: Date;
  /** While DEAD. */
  death?: Death;
  /** While DEAD, where its target has `after_dead: 'block'`: later rows of its key wait for a person. */
  holds_key?: true;
  /** When the TTL index deletes the row. Set only where its target has `keep_done_ms` or `keep_dead_ms`. */
  expire_at?: Date;
  trace_id?: string;
  traceparent?: string;
  actor?: Record<string, unknown>;
  headers?: Record<string, string>;
  /** The last failed runs. */
  history?: HistoryEntry[];
  /** The first one of all: after many retries the last errors may only be what it led to. */
  first_failure?: HistoryEntry;
  /** Size of the row in bytes of BSON, measured at enqueue: batches are cut by it. */
  bytes: number;
  created_at: Date;
  updated_at: Date;
}

export interface InflightMark {
  target: string;
  /** Missing where `npx sidelane adopt` found the mark: the system before Sidelane left the mode to its code. */
  mode?: DeliveryMode;
  token: string;
  ids: Types.ObjectId[];
  at: Date;
}

/** A row that an open transaction is about to cancel, move or bring back (gates/row_changes.ts). */
export interface RowChange {
  token: string;
  _id: Types.ObjectId;
  target: string;
  order_key: string;
  version: number;
  /** When the row was due: its followers may be waiting for this time. Missing where none are. */
  next_run_at?: Date;
  /** The row leaves the lane together with others of its target: none of them may start. */
  leaves?: true;
  /** The row is still in the long lane, and comes into this one as soon as it can be written. */
  comes?: true;
}

export interface PartitionDoc {
  partition: number;
  owner: string | null;
  /** New for every term. */
  lease_token?: string;
  lease_until: Date | null;
  inflight: InflightMark[];
  /** Nothing of these rows' keys may start; where rows `leaves` the lane, nothing of their target. */
  changes?: RowChange[];
  /**
   * Grows with each new entry of `changes`. Pages that were read earlier can then not be marked: they may hold a cancelled
   * row, or miss one that came back.
   */
  rev: number;
}

export interface WorkerDoc {
  pod_id: string;
  heartbeat_at: Date;
  started_at: Date;
  host: string;
  version: string;
  lanes: JobLane[];
  /** An admin has asked the pod to take no new work. */
  quiet?: { at: Date; actor: string; reason?: string };
  /** Names of the targets that the pod knows. Missing where they are too many to write down. */
  targets?: string[];
  /** Those of `targets` that it runs in the long lane. */
  long_targets?: string[];
  /** The pod's `DATA_FORMAT`. Missing before format 3. */
  format?: number;
}

/** Keep this the only document of its collection: pods of format 2 refuse to boot on one without `partitions`. */
export interface MetaDoc {
  _id: string;
  partitions: number;
  /** A pod whose `DATA_FORMAT` is lower refuses to boot. Missing before format 3. */
  format?: number;
  /** The ids of the completed migration steps. */
  migrations?: string[];
}

/** One row per target that is or was paused. A target without a row is open. */
export interface TargetDoc {
  _id: string;
  state: 'open' | 'paused';
  since: Date;
  reason: string;
  /** Who changed `state` last. The engine's pause ends by a successful probe, an admin's only by an admin. */
  by: 'engine' | 'admin';
  /** The admin who paused or resumed the target. */
  actor?: string;
  /** When the last pause of an admin ended. What that pause held up is late only from then on, whoever pauses next. */
  resumed_at?: Date;
  /** Engine pauses: new whenever a run finds the target down. Only a probe that began under it may open the target. */
  token?: string;
  /** Engine pauses: the row whose run found the target down. It alone may be the trouble: another row is the probe. */
  cause?: string;
  /** Engine pauses: no probe before this time. */
  probe_at?: Date;
  /** The pod that holds the permit, and until when. */
  probe_by?: string;
  probe_until?: Date;
}

/**
 * One row per change an admin made, written in the change's own transaction. Also where business code cancels a job that was
 * brought back: whoever did that asks what became of it.
 */
export interface AuditDoc {
  _id: Types.ObjectId;
  at: Date;
  /** Name of the admin, or `the application`. */
  actor: string;
  /** `job.retry`, `jobs.skip`, `target.pause`, `schedule.override`, … */
  action: string;
  /** Job id, target name or schedule code; for bulk actions the filter as JSON. */
  subject: string;
  count: number;
  reason?: string;
  /** The new value, where `action` does not tell it: the expression of an override. */
  detail?: string;
  /** The jobs as they were before the change: a removed one stands nowhere else. Of a bulk action the first ones. */
  jobs?: AuditedJob[];
}

export type AuditedJob = Pick<
  JobDoc,
  '_id' | 'target' | 'code' | 'key' | 'dedupe_key' | 'version' | 'status' | 'start_before' | 'last_error'
>;

/** The tickets of one rate key that still count. `_id`: `<target> <key>`. */
export interface RateLimitDoc {
  _id: string;
  tickets: { at: Date; n: number }[];
  expire_at: Date;
}

export type HistoryStep = 'minute' | 'hour';

/** Histograms by the number of their bucket. */
export interface HistoryDoc {
  _id: string;
  target: string;
  step: HistoryStep;
  at: Date;
  expire_at: Date;
  enqueued?: number;
  succeeded?: number;
  dead?: number;
  failed?: Record<string, number>;
  run_ms?: Record<string, number>;
  wait_ms?: Record<string, number>;
}

/** What two callers that debounce the same key both write, so that one of them waits for the other. `_id`: `waiting_key`. */
export interface DebounceDoc {
  _id: string;
  enqueues: number;
  expire_at: Date;
}

export interface CounterDoc {
  _id: string;
  seq: number;
}

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

const PENDING_LONG = { status: 'PENDING', lane: 'long' } as const;

/** DEAD or DONE. */
const ENDED = { closed_at: { $exists: true } } as const;

export const JOB_INDEXES: readonly IndexSpec[] = [
  {
    name: 'due_fast',
    key: { target: 1, partition: 1, next_run_at: 1, _id: 1, order_key: 1 },
    partialFilterExpression: PENDING_FAST,
  },
  {
    name: 'in_order',
    key: { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 },
    partialFilterExpression: PENDING_FAST,
  },
  {
    // `target` comes first: a claim never reads rows of a paused or unknown target, however many there are.
    name: 'due_long',
    key: { target: 1, priority: -1, next_run_at: 1, _id: 1, code: 1 },
    partialFilterExpression: PENDING_LONG,
  },
  {
    // Holds only rows of targets that count by key: how a claim gets past a key with a hundred thousand of them.
    name: 'in_turn',
    key: { target: 1, turn_key: 1, priority: -1, next_run_at: 1, _id: 1 },
    partialFilterExpression: { ...PENDING_LONG, turn_key: { $exists: true } },
  },
  {
    name: 'waiting',
    key: { waiting_key: 1, status: 1 },
    partialFilterExpression: { waiting_key: { $exists: true } },
  },
  { name: 'leases', key: { lease_until: 1 }, partialFilterExpression: { status: 'RUNNING' } },
  {
    name: 'running',
    key: { running_code: 1 },
    unique: true,
    partialFilterExpression: { status: 'RUNNING', running_code: { $exists: true } },
  },
  // `null` matches rows without the field: those whose caller gave the `dedupe_key`.
  { name: 'dedupe', key: { dedupe_key: 1, target: 1 }, unique: true, partialFilterExpression: { generated_key: null } },
  { name: 'admin', key: { status: 1, _id: -1 } },
  // These hold DEAD rows only, so they cost no enqueue. `status` is in the key so that a count needs no document.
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
  // Where is order X? Of rows that wait, `in_order` knows.
  { name: 'ended_by_key', key: { key: 1, status: 1, closed_at: -1, _id: -1 }, partialFilterExpression: ENDED },
  { name: 'ended_by_trace', key: { trace_id: 1, status: 1, closed_at: -1, _id: -1 }, partialFilterExpression: ENDED },
  {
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
 * A unique index of a sharded collection must begin with the shard key. So each unique index gets a copy that does, and the
 * original stays, without `unique`, for the queries that name no target.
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
/** Deletes rate keys that took no ticket lately. */
export const RATE_LIMIT_INDEXES: readonly IndexSpec[] = [EXPIRY];
export const HISTORY_INDEXES: readonly IndexSpec[] = [EXPIRY];
export const DEBOUNCE_INDEXES: readonly IndexSpec[] = [EXPIRY];
/** Admins change little: these cost nobody anything. */
export const AUDIT_INDEXES: readonly IndexSpec[] = [
  { name: 'subject', key: { subject: 1, _id: -1 } },
  { name: 'actor', key: { actor: 1, _id: -1 } },
  { name: 'action', key: { action: 1, _id: -1 } },
];
export const WORKER_INDEXES: readonly IndexSpec[] = [{ name: 'pod_id', key: { pod_id: 1 }, unique: true }];
