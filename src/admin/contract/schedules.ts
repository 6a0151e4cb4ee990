/** Response types of `/schedules`. A slot is one scheduled occurrence. */
import type { Attribution } from './common.js';

export type SkipReason =
  | 'late'
  | 'missed'
  | 'newer_slot_waiting'
  | 'previous_slot_running'
  | 'target_paused'
  | 'previous_slot_waiting'
  | 'refused'
  | 'abandoned';

export interface SlotRun<Time = string> {
  slot: Time;
  result: 'success' | 'failure' | 'skipped';
  /** Set if the run was started manually ("run now") and not by the cron expression. */
  run_now?: true;
  started_at?: Time;
  ms?: number;
  attempts?: number;
  error?: string;
  skip_reason?: SkipReason;
}

export interface LastRun<Time = string> {
  started_at: Time;
  ms: number;
  result: 'success' | 'failure';
}

export interface Schedule<Time = string, Id = string> {
  _id: Id;
  code: string;
  /** The target that runs the schedule's jobs. */
  target: string;
  /** Set only on dynamic schedules, which are created at runtime. The name is unique within the target. */
  name?: string;
  cron: string;
  timezone: string;
  cron_override?: string;
  override_timezone?: string;
  enabled: boolean;
  missed_slot_policy: string;
  retry_count?: number;
  next_run_at?: Time;
  last_run_at?: Time;
  last_run?: LastRun<Time>;
  last_skipped_at?: Time;
  last_skip_reason?: SkipReason;
  last_success_at?: Time;
  /** The results of the most recent scheduled occurrences (slots), oldest first. */
  runs: SlotRun<Time>[];
  /** The next run times: up to 24, all within the next 24 hours. Empty while the schedule is disabled. */
  next_slots: Time[];
  running_since?: Time;
  disabled?: Attribution<Time>;
  created_at: Time;
  updated_at: Time;
  /** True if no live pod declares the schedule, so it cannot run. */
  orphaned: boolean;
  /** The error message, if the schedule's next run times cannot be computed. */
  error?: string;
}

export interface ScheduleRuns<Time = string> extends Pick<Schedule<Time>, 'code' | 'last_success_at' | 'disabled'> {
  /** The results of the most recent scheduled occurrences (slots), newest first. */
  data: SlotRun<Time>[];
}

export interface ManualRun<Time = string> {
  code: string;
  slot: Time;
  dedupe_key: string;
}

export interface SchedulePreview<Time = string> {
  code: string;
  /** The cron expression in effect: the admin's override if there is one, otherwise the schedule's own expression. */
  cron: string;
  timezone: string;
  slots: Time[];
  /** A warning, if the cron expression is easy to misread. */
  note?: string;
}
