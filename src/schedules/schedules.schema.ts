/** The `schedules` collection: its fields and its indexes. */
import type { Types } from 'mongoose';
import type { IndexSpec } from '../common/mongo/indexes.js';
import type { JsonValue } from '../jobs/jobs.types.js';
import type { MissedSlotPolicy, SkipReason } from './run_or_skip_rules.js';

export type SlotResult = 'success' | 'failure';

/** An entry in a schedule's run history: the outcome of one scheduled occurrence (slot) or one manual run. */
export interface SlotRunDoc {
  /** The scheduled time, which the handler receives as `slot`. */
  slot: Date;
  /** `skipped` means that the handler was not called. */
  result: SlotResult | 'skipped';
  /** Set if the run was started manually ("Run now") instead of by the cron expression. */
  run_now?: true;
  started_at?: Date;
  /** Duration of the last attempt. */
  ms?: number;
  /** The number of attempts so far. */
  attempts?: number;
  error?: string;
  skip_reason?: SkipReason;
}

export interface ScheduleDoc {
  _id: Types.ObjectId;
  /** The unique name. For a dynamic schedule it is `<target>/<name>`, such as `notify:send/customer 17`. */
  code: string;
  /** The target that receives the jobs. A declared schedule has its own target, `schedule:<code>`. */
  target: string;
  /**
   * `cron`, `timezone`, `missed_slot_policy` and `retry_count` are copied from the `@Schedule` options at every
   * startup. For a dynamic schedule, the values come from the last `SchedulesService.set()` call.
   */
  cron: string;
  timezone: string;
  missed_slot_policy: MissedSlotPolicy;
  /** Total attempts per scheduled occurrence. Dynamic schedules do not have this field. */
  retry_count?: number;
  /** Only dynamic schedules (created at runtime) have `name`, `payload`, `key`, `rev` and `last_job`. */
  name?: string;
  payload?: JsonValue;
  key?: string;
  /**
   * Revision number. `SchedulesService.set()` increments it on every change. A pod enqueues a job only if the number is
   * unchanged since its read, so it cannot enqueue an outdated payload.
   */
  rev?: number;
  /** The `dedupe_key` of the job that was last enqueued for this schedule. */
  last_job?: string;
  /** `enabled` and `cron_override` are set by admins. */
  enabled: boolean;
  cron_override?: string;
  /**
   * A copy of `timezone`, made when `cron_override` was set. A later change of `timezone` does not affect the override.
   */
  override_timezone?: string;
  /** The next scheduled time. */
  next_run_at?: Date;
  /**
   * The newest scheduled time that was enqueued or skipped. No occurrence up to this time is enqueued again, even if a
   * pod's clock is wrong.
   */
  last_slot_at?: Date;
  /** The scheduled time of the newest occurrence that ran. Manual runs do not count. */
  last_run_at?: Date;
  /** The most recent finished run, including manual runs ("Run now"). */
  last_run?: { started_at: Date; ms: number; result: SlotResult };
  /** The start time of the last successful run. */
  last_success_at?: Date;
  /** The recent run history, oldest first. */
  runs?: SlotRunDoc[];
  /** The scheduled time of the newest skipped occurrence. */
  last_skipped_at?: Date;
  last_skip_reason?: SkipReason;
  /** Who disabled the schedule, when and why. */
  disabled?: { at: Date; actor: string; reason?: string };
  created_at: Date;
  updated_at: Date;
}

/** The fields that `SchedulesService.set()` replaces. */
export type DynamicScheduleFields = Pick<ScheduleDoc, 'code' | 'target' | 'cron' | 'timezone' | 'missed_slot_policy'> &
  Required<Pick<ScheduleDoc, 'name' | 'payload'>> &
  Pick<ScheduleDoc, 'key'>;

export const SCHEDULE_INDEXES: readonly IndexSpec[] = [
  { name: 'code', key: { code: 1 }, unique: true },
  // `target` comes first, so that a pod that polls for due schedules scans only the targets that it has registered.
  { name: 'next_slots', key: { target: 1, enabled: 1, next_run_at: 1 } },
];
