/** The `schedules` collection: its fields and its indexes. */
import type { Types } from 'mongoose';
import type { IndexSpec } from '../common/mongo/indexes.js';
import type { JsonValue } from '../jobs/jobs.types.js';
import type { MissedSlotPolicy, SkipReason } from './schedule_rules.js';

export type SlotResult = 'success' | 'failure';

/** An entry in a schedule's run history: the outcome of one slot or one "Run now" request. */
export interface SlotRunDoc {
  /** The scheduled time, which the handler receives as `slot`. */
  slot: Date;
  /** `skipped` means that the handler was not called. */
  result: SlotResult | 'skipped';
  /** Set if the run came from "Run now" instead of the cron expression. */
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
  /** The fields from `cron` to `retry_count` are copied from the declaration at every boot, or from the last `set`. */
  cron: string;
  timezone: string;
  missed_slot_policy: MissedSlotPolicy;
  /** Declared schedules only: total attempts per slot. */
  retry_count?: number;
  /** Only dynamic schedules have the fields from `name` to `last_job`. */
  name?: string;
  payload?: JsonValue;
  key?: string;
  /** Incremented when `set` changes the schedule, so that a tick with a stale read cannot enqueue the old payload. */
  rev?: number;
  /** `dedupe_key` of the newest slot's job. */
  last_job?: string;
  /** `enabled` and `cron_override` are set by admins. */
  enabled: boolean;
  cron_override?: string;
  /** The time zone when `cron_override` was set, so that a later change of `timezone` does not shift the override. */
  override_timezone?: string;
  /** The time of the next slot. */
  next_run_at?: Date;
  /**
   * The newest slot that was enqueued or skipped. No slot up to this time runs again, even if a pod's clock is wrong.
   */
  last_slot_at?: Date;
  /** The scheduled time of the newest slot that ran. */
  last_run_at?: Date;
  /** The most recent finished run, including "Run now". */
  last_run?: { started_at: Date; ms: number; result: SlotResult };
  /** The start time of the last successful run. */
  last_success_at?: Date;
  /** The recent run history, oldest first. */
  runs?: SlotRunDoc[];
  /** The scheduled time of the newest skipped slot. */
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
  // `target` comes first, so that a tick never scans the schedules of targets that its pod does not declare.
  { name: 'next_slots', key: { target: 1, enabled: 1, next_run_at: 1 } },
];
