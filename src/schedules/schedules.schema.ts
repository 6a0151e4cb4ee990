/** The `schedules` collection: its fields and its indexes. */
import type { Types } from 'mongoose';
import type { IndexSpec } from '../common/mongo/indexes.js';
import type { JsonValue } from '../jobs/jobs.types.js';
import type { MissedSlotPolicy, SkipReason } from './schedule_rules.js';

export type SlotResult = 'success' | 'failure';

/** One slot, or one run that an admin asked for, and how it ended. */
export interface SlotRunDoc {
  /** The time that the handler was told. */
  slot: Date;
  /** `skipped`: it got no run. */
  result: SlotResult | 'skipped';
  /** An admin asked for this run: it stands for no slot. */
  run_now?: true;
  started_at?: Date;
  /** Of the last run. */
  ms?: number;
  /** Runs so far. */
  attempts?: number;
  error?: string;
  skip_reason?: SkipReason;
}

export interface ScheduleDoc {
  _id: Types.ObjectId;
  /** A schedule from data has its target and its name here: `notify:send/customer 17`. */
  code: string;
  /** Whose jobs its slots are. A declared schedule has one of its own, `schedule:<code>`. */
  target: string;
  /** `cron` to `retry_count` are taken from the code at every boot, or from the last `set`. */
  cron: string;
  timezone: string;
  missed_slot_policy: MissedSlotPolicy;
  /** Of a declared schedule: runs per slot, retries included. */
  retry_count?: number;
  /** From here to `last_job`: of schedules from data. */
  name?: string;
  payload?: JsonValue;
  key?: string;
  /** Grows with each `set`: a tick that read the row before must not enqueue what was replaced. */
  rev?: number;
  /** `dedupe_key` of the newest slot's job. */
  last_job?: string;
  /** `enabled` and `cron_override` are set by admins. */
  enabled: boolean;
  cron_override?: string;
  /** The schedule's zone when `cron_override` was set: what the code says later does not move what an admin chose. */
  override_timezone?: string;
  /** The next slot; due from that time on. */
  next_run_at?: Date;
  /** The newest slot that a tick has dealt with: no slot up to it comes again, whatever a pod's clock says. */
  last_slot_at?: Date;
  /** Newest slot that ran. */
  last_run_at?: Date;
  /** The run that ended last, also an admin's "run now". */
  last_run?: { started_at: Date; ms: number; result: SlotResult };
  /** When the last run that succeeded began. */
  last_success_at?: Date;
  /** The last ones, the newest last. */
  runs?: SlotRunDoc[];
  /** Newest slot that got no run, and why. */
  last_skipped_at?: Date;
  last_skip_reason?: SkipReason;
  /** Who switched it off, and why. */
  disabled?: { at: Date; actor: string; reason?: string };
  created_at: Date;
  updated_at: Date;
}

/** What of a row a `set` replaces. */
export type SetFields = Pick<ScheduleDoc, 'code' | 'target' | 'cron' | 'timezone' | 'missed_slot_policy'> &
  Required<Pick<ScheduleDoc, 'name' | 'payload'>> &
  Pick<ScheduleDoc, 'key'>;

export const SCHEDULE_INDEXES: readonly IndexSpec[] = [
  { name: 'code', key: { code: 1 }, unique: true },
  // `target` comes first: a tick never reads rows of a target that its pod does not know, however many there are.
  { name: 'next_slots', key: { target: 1, enabled: 1, next_run_at: 1 } },
];
