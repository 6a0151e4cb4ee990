/** What the admin API answers, as far as the console reads it (docs/operations.md, OpenAPI of the host). Times are ISO texts. */

/** Counts stop somewhere; `at_least`: there may be more. */
export interface Count {
  count: number;
  at_least: boolean;
}

export interface List<T> {
  data: T[];
  next_cursor?: string;
  total: number;
  total_at_least: boolean;
}

/** Each may do what those before it may. */
export const ROLES = ['view', 'operate', 'admin'] as const;
export type Role = (typeof ROLES)[number];

export interface Me {
  actor: string;
  role: Role;
  at: string;
}

export const STATUSES = ['DEAD', 'PENDING', 'RUNNING', 'DONE'] as const;
export type Status = (typeof STATUSES)[number];
export type WaitReason =
  | 'due'
  | 'retry'
  | 'scheduled'
  | 'rate_limited'
  | 'target_paused'
  | 'behind_key'
  | 'behind_dead'
  | 'max_running'
  | 'no_owner';
export type DeathClass = 'answered' | 'rejected' | 'unknown' | 'timed_out' | 'taken_over' | 'lease_expired';

export interface Progress {
  percent: number;
  note?: string;
  at?: string;
}

export interface Job {
  _id: string;
  code: string;
  target: string;
  lane: 'fast' | 'long';
  key?: string;
  partition: number;
  version: number;
  dedupe_key: string;
  generated_key?: boolean;
  status: Status;
  attempts: number;
  crashes: number;
  run_at: string;
  next_run_at: string;
  last_error?: string;
  claimed_by?: string;
  started_at?: string;
  progress?: Progress;
  cancel_requested?: { at: string; actor: string; reason?: string };
  retried_at?: string;
  closed_at?: string;
  death?: { class: DeathClass; error: string };
  /** While it is dead, later jobs of its key wait. */
  holds_key?: boolean;
  expire_at?: string;
  trace_id?: string;
  actor?: Record<string, unknown>;
  bytes: number;
  created_at: string;
  updated_at: string;
  wait_reason?: WaitReason;
}

/** One run that ended; `at` is its end. */
export interface Run {
  at: string;
  pod: string;
  ms: number;
  class: string;
  error?: string;
}

export interface JobDetail extends Job {
  payload: unknown;
  headers?: Record<string, string>;
  history?: Run[];
  first_failure?: Run;
  max_attempts?: number;
  delivery_mode?: string;
  timeout_ms?: number;
}

export interface Found {
  data: (Job & { found_by: string })[];
  more: boolean;
  /** More jobs wait than were looked at: so many, the newest. */
  only_newest?: number;
}

export interface Stats {
  at: string;
  statuses: Record<Status, Count>;
  targets: { name: string; known: boolean; counts: Record<Status, Count> }[];
}

export interface WaitReasons {
  at: string;
  reasons: Partial<Record<WaitReason, Count>>;
}

/** Dead jobs that died of the same; its four names filter lists and bulk actions. */
export interface DeadGroup {
  target: string;
  code: string;
  class: DeathClass;
  /** Numbers and ids are `#`. */
  error: string;
  /** As it was for the last of them. */
  last_error?: string;
  count: Count;
  first: string;
  last: string;
}

export interface BlockedKey {
  target: string;
  key: string;
  head: { _id: string; code: string; version: number; attempts: number };
  /** Missing: until somebody has decided about the dead job that it waits for. */
  until?: string;
  reason: WaitReason;
  last_error?: string;
  followers: Count;
}

export interface RunningJob {
  _id: string;
  target: string;
  code: string;
  key?: string;
  version: number;
  lane: 'fast' | 'long';
  /** Null: its pod has gone, and another takes over. */
  pod: string | null;
  since: string;
  /** Runs that failed before this one. */
  attempts: number;
  progress?: Progress;
  cancel_requested?: { at: string; actor: string };
}

export interface Target {
  name: string;
  known: boolean;
  lane?: string;
  delivery_mode?: string;
  state: 'open' | 'paused';
  paused_by?: 'engine' | 'admin';
  actor?: string;
  reason?: string;
  since?: string;
  next_probe_at?: string;
  oldest_due_at?: string;
  counts: Record<Status, Count>;
  last_hour: { enqueued: number; succeeded: number; failed: number; dead: number };
}

export interface TargetDetail extends Target {
  pods: string[];
  settings?: {
    max_attempts: number;
    retry_delays_ms: number[];
    timeout_ms: number;
    max_in_flight?: number;
    max_running?: number;
    rate_limit?: { limit: number; window_ms: number };
    keep_done_ms?: number;
    keep_dead_ms?: number;
  };
  wait_reasons: Partial<Record<WaitReason, Count>>;
}

export interface SlotRun {
  slot: string;
  result: 'success' | 'failure' | 'skipped';
  /** Somebody asked for it: it stands for no slot. */
  run_now?: true;
  started_at?: string;
  ms?: number;
  error?: string;
  skip_reason?: SkipReason;
}

export type SkipReason =
  | 'late'
  | 'missed'
  | 'newer_slot_waiting'
  | 'previous_slot_running'
  | 'target_paused'
  | 'previous_slot_waiting'
  | 'refused'
  | 'abandoned';

export interface Schedule {
  code: string;
  /** Whose jobs its slots are. */
  target: string;
  /** Of a schedule from data: its name among those of its target. */
  name?: string;
  cron: string;
  timezone: string;
  cron_override?: string;
  override_timezone?: string;
  enabled: boolean;
  next_run_at?: string;
  /** Newest last. */
  runs: SlotRun[];
  /** Of the next 24 hours. */
  next_slots: string[];
  running_since?: string;
  last_success_at?: string;
  disabled?: { at: string; actor: string; reason?: string };
  orphaned: boolean;
  error?: string;
}

export interface Pod {
  pod: string;
  live: boolean;
  heartbeat_at: string;
  partitions: number;
  running: number;
  quiet: boolean;
}

export interface Overview {
  at: string;
  /** Most urgent first. */
  needs: Matter[];
  handled: Matter[];
  targets: {
    name: string;
    state: 'open' | 'paused';
    waiting: Count;
    running: Count;
    dead: Count;
    oldest_due_at?: string;
  }[];
  pods: Pod[];
  partitions: { partition: number; pod: string | null; sending: number }[];
  last_hour: { succeeded: number; failed: number; dead: number };
}

/** One thing to know. */
export type Matter =
  | {
      kind: 'dead_jobs';
      target: string;
      since: string;
      count: Count;
      may_have_arrived: Count;
      error: string;
      error_count: Count;
    }
  | {
      kind: 'schedule_failed';
      code: string;
      slot: string;
      since: string;
      error?: string;
      runs: number;
      next_run_at?: string;
    }
  | { kind: 'schedule_orphaned'; code: string }
  | { kind: 'target_paused'; target: string; since: string; actor?: string; reason: string; waiting: Count }
  | { kind: 'target_down'; target: string; since: string; reason: string; waiting: Count; next_probe_at?: string }
  | { kind: 'unserved'; partitions: number[] }
  | { kind: 'unknown_target'; target: string; waiting: Count }
  | { kind: 'no_pods' }
  | { kind: 'backlog'; target: string; oldest_due_at: string; waiting: Count }
  | { kind: 'pod_lost'; pod: string; since: string }
  | { kind: 'retries'; waiting: Count }
  | { kind: 'rate_limited'; target: string; waiting: Count };

export interface HistoryBin {
  at: string;
  enqueued: number;
  succeeded: number;
  failed: Record<string, number>;
  dead: number;
}

export interface History {
  step: 'minute' | 'hour';
  from: string;
  to: string;
  /** Only times in which something happened. */
  data: HistoryBin[];
}

export interface AuditRow {
  _id: string;
  at: string;
  actor: string;
  action: string;
  /** Id, target, schedule or pod; of a bulk action its filter as JSON. */
  subject: string;
  count: number;
  reason?: string;
  /** The new value. */
  detail?: string;
  jobs?: { _id: string; target: string; key?: string }[];
}

export interface BulkFilter {
  target?: string;
  code?: string;
  key?: string;
  class?: string;
  error?: string;
  ids?: string[];
  from?: string;
  to?: string;
}

export interface BulkAnswer {
  changed: number;
  remaining: number;
  remaining_at_least: boolean;
  /** Jobs that may have arrived: a retry takes them only when `class` or `ids` name them. */
  left_out?: Count;
  /** Whose `start_before` is over. */
  too_late?: Count;
  /** Of a retry at a pace: whose `start_before` would be over when their turn comes. */
  too_slow?: Count;
  /** Of a cancel: were being sent, and left alone. */
  in_flight?: number;
  /** The first of them. */
  in_flight_ids?: string[];
  /** Where the next call goes on. */
  next_cursor?: string;
  /** Of a retry at a pace: when the last of them comes due. */
  until?: string;
  dry_run: boolean;
  /** For `/audit/:id/outcome`. */
  action_id?: string;
}

export interface Pulse {
  at: string;
  jobs?: string;
  dead?: string;
  changes?: string;
}
