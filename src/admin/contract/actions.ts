/** Types of the admin routes that change jobs, and of the audit log. */
import type { Attribution, Count } from './common.js';
import type { Job } from './jobs.js';

export interface Skipped<Id = string> {
  _id: Id;
  skipped: true;
}

export interface Cancelled<Id = string> {
  _id: Id;
  cancelled: true;
  /** `deleted` for a waiting job. `cancel_requested` for a running job, which is aborted and does not run again. */
  state: 'deleted' | 'cancel_requested';
}

/** Selects the jobs of a bulk request. */
export interface BulkFilter<Time = string> {
  target?: string;
  code?: string;
  key?: string;
  class?: string;
  error?: string;
  ids?: string[];
  from?: Time;
  to?: Time;
}

interface BulkResultBase {
  changed: number;
  /** The number of jobs that still match the filter. */
  remaining: number;
  /** True if counting stopped at `admin.count_limit` or at its time limit. */
  remaining_at_least: boolean;
  /** The id of the audit entry. Absent if no job was changed. */
  action_id?: string;
  /** The cursor for the next request. If it is absent, the next request starts from the beginning. */
  next_cursor?: string;
  dry_run: boolean;
}

/** The result of a bulk retry or bulk skip. Only a retry sets the fields below. */
export interface DeadJobsBulkResult<Time = string> extends BulkResultBase {
  /** Jobs that were excluded because they may have been delivered. Filter by `class` or `ids` to retry them. */
  left_out?: Count;
  /** Jobs that were excluded because their `start_before` has passed. */
  too_late?: Count;
  /** Jobs that were excluded because, at the requested `rate_per_s`, they would miss their `start_before`. */
  too_slow?: Count;
  /** When the last retried job becomes due. Set only if the request has `rate_per_s`. */
  until?: Time;
}

export interface BulkCancelResult extends BulkResultBase {
  /** The number of jobs that were not cancelled because they were in flight or locked by another transaction. */
  in_flight: number;
  /** The ids of the first 100 jobs counted in `in_flight`. */
  in_flight_ids?: string[];
}

/** The result of any bulk action, for clients that handle retry, skip and cancel with the same code. */
export type BulkResult = DeadJobsBulkResult & Partial<BulkCancelResult>;

export interface AuditedJob<Time = string, Id = string> extends Pick<
  Job<Time, Id>,
  '_id' | 'target' | 'code' | 'key' | 'dedupe_key' | 'version' | 'status' | 'last_error'
> {
  start_before?: Time;
}

export interface AuditEntry<Time = string, Id = string> extends Attribution<Time> {
  _id: Id;
  action: string;
  /** The job id, target, schedule or pod. For a bulk action, its filter as JSON. */
  subject: string;
  count: number;
  /** The new value, such as the cron expression of an override. */
  detail?: string;
  jobs?: AuditedJob<Time, Id>[];
}

/** The jobs that an admin action affected, counted by their current state. */
export interface ActionOutcome {
  waiting: number;
  running: number;
  dead: number;
  done: number;
  /** Jobs that an admin or the application cancelled or skipped. */
  removed: number;
  /** Jobs that were deleted for an unknown reason. They may have succeeded. */
  gone: number;
  /** True if the action affected more jobs than its audit entry lists. */
  at_least: boolean;
}
