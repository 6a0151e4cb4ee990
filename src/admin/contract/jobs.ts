/** Response types of the admin routes that list, show and search jobs. */
import type { Attribution, Count, List } from './common.js';

export const STATUSES = ['DEAD', 'PENDING', 'RUNNING', 'DONE'] as const;
export type Status = (typeof STATUSES)[number];

export type Lane = 'fast' | 'long';

export type DeathClass = 'answered' | 'rejected' | 'unknown' | 'timed_out' | 'taken_over' | 'lease_expired';

export const WAIT_REASONS = [
  /** Nothing blocks the job. It starts as soon as a pod picks it up. */
  'due',
  /** The job waits for a retry after a failure or a pod crash. */
  'retry',
  /** The job was enqueued with a later start time. */
  'scheduled',
  'rate_limited',
  'target_paused',
  /** An earlier job with the same ordering key must run first. */
  'behind_key',
  /** A dead job with the same ordering key blocks this job, because the target has the option `after_dead: 'block'`. */
  'behind_dead',
  /** The target limits concurrent runs per job type (`code`) or per ordering key, and that limit is reached. */
  'max_running',
  /** No live pod has registered the job's target, or no live pod owns the job's partition. */
  'no_owner',
] as const;
export type WaitReason = (typeof WAIT_REASONS)[number];

export type WaitReasonCounts = Record<WaitReason, Count>;

export interface WaitReasons<Time = string> {
  at: Time;
  reasons: WaitReasonCounts;
}

export interface Progress<Time = string> {
  percent: number;
  note?: string;
  at: Time;
}

export interface Death {
  class: DeathClass;
  /** The error message with numbers and ids replaced by `#`. */
  error: string;
}

export interface Job<Time = string, Id = string> {
  _id: Id;
  code: string;
  target: string;
  lane: Lane;
  key?: string;
  order_key: string;
  partition: number;
  version: number;
  dedupe_key: string;
  generated_key?: boolean;
  status: Status;
  wait_reason?: WaitReason;
  attempts: number;
  crashes: number;
  priority: number;
  run_at: Time;
  next_run_at: Time;
  last_error?: string;
  claimed_by?: string;
  lease_until?: Time;
  started_at?: Time;
  progress?: Progress<Time>;
  cancel_requested?: Attribution<Time>;
  retried_at?: Time;
  interrupted_at?: Time;
  closed_at?: Time;
  death?: Death;
  /** True if this dead job blocks later jobs with the same ordering key. */
  holds_key?: boolean;
  expire_at?: Time;
  trace_id?: string;
  traceparent?: string;
  actor?: Record<string, unknown>;
  bytes: number;
  created_at: Time;
  updated_at: Time;
}

export interface JobPage<Time = string, Id = string> extends List<Job<Time, Id>> {
  page: number;
  limit: number;
}

/** A failed run of a job. `at` is the time when the run ended. */
export interface Run<Time = string> {
  at: Time;
  pod: string;
  ms: number;
  class: string;
  error?: string;
}

export interface JobDetail<Time = string, Id = string> extends Job<Time, Id> {
  payload: unknown;
  headers?: Record<string, string>;
  history?: Run<Time>[];
  first_failure?: Run<Time>;
  max_attempts?: number;
  delivery_mode?: string;
  timeout_ms?: number;
}

export const FOUND_BY = ['id', 'key', 'dedupe_key', 'trace_id', 'code'] as const;

export interface FoundJob<Time = string, Id = string> extends Job<Time, Id> {
  found_by: (typeof FOUND_BY)[number];
}

export interface SearchResult<Time = string, Id = string> {
  data: FoundJob<Time, Id>[];
  more: boolean;
  /**
   * Present if the search stopped early. The value is the number of running or waiting jobs at which a scan stops.
   * Older jobs were not scanned.
   */
  only_newest?: number;
}

/** Dead jobs with the same `target`, `code`, `class` and `error`. Lists and bulk actions can filter by these fields. */
export interface DeadGroup<Time = string> extends Death {
  target: string;
  code: string;
  /** The error message of the group's most recent dead job. Unlike `error`, it still contains its numbers and ids. */
  last_error?: string;
  count: Count;
  first: Time;
  last: Time;
}

/** The first job of a blocked ordering key. The later jobs of that key wait for this job. */
export type BlockedHead<Id = string> = Pick<Job<string, Id>, '_id' | 'code' | 'version' | 'attempts' | 'crashes'>;

export interface BlockedKey<Time = string, Id = string> {
  target: string;
  key: string;
  partition: number;
  head: BlockedHead<Id>;
  /**
   * No job with this ordering key starts before this time. Absent if the first job (`head`) is DEAD: the key then stays
   * blocked until that job is retried or skipped.
   */
  until?: Time;
  reason: WaitReason;
  last_error?: string;
  followers: Count;
}

export interface RunningJob<Time = string, Id = string> extends Pick<
  Job<Time, Id>,
  '_id' | 'target' | 'code' | 'key' | 'version' | 'lane' | 'attempts' | 'progress' | 'cancel_requested'
> {
  /** The pod that runs the job. Null if that pod is gone and no other pod has taken over yet. */
  pod: string | null;
  since: Time;
  timeout_ms?: number;
}
