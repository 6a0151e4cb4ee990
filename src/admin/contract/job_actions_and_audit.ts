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
  /** `deleted` if the job was waiting. `cancel_requested` if it is running: the run is then aborted and not retried. */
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
  /**
   * True if `remaining` is a lower bound, because counting reached the option `admin.count_limit` or ran out of time.
   */
  remaining_at_least: boolean;
  /** The id of the audit entry. Absent if no job was changed. */
  action_id?: string;
  /** The cursor for the next request. If it is absent, the next request starts from the beginning. */
  next_cursor?: string;
  dry_run: boolean;
}

/** The result of a bulk retry or bulk skip. Only a retry sets the fields below. */
export interface DeadJobsBulkResult<Time = string> extends BulkResultBase {
  /**
   * Jobs that were not retried because they may already have been delivered. To retry them anyway, select them with
   * `class` or `ids` in the filter.
   */
  left_out?: Count;
  /** Jobs that were not retried because their start deadline (`start_before`) has passed. */
  too_late?: Count;
  /**
   * Jobs that were not retried because they would miss their start deadline at the requested retry rate (`rate_per_s`).
   */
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

/** The result of any bulk action. With this type, a client can handle retry, skip and cancel in one function. */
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
  /** What the action changed: a job id, target, schedule or pod. For a bulk action, the action's filter as JSON. */
  subject: string;
  count: number;
  /** The new value that the action set, such as the cron expression of a schedule override. */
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
  /** Jobs that no longer exist and whose outcome cannot be determined. They may have succeeded. */
  gone: number;
  /**
   * True if the counts are lower bounds. Only the jobs that are listed in the action's audit entry are counted, and a
   * large action does not list all of its jobs.
   */
  at_least: boolean;
}
