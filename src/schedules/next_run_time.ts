/**
 * Computes the slots (scheduled times) of a stored schedule. An admin's `cron_override` takes precedence over `cron`,
 * and uses the time zone that the schedule had when the override was set.
 */
import { parseCron, type CronSlots } from './cron.js';
import type { ScheduleDoc } from './schedules.schema.js';

type Expression = Pick<ScheduleDoc, 'cron' | 'timezone'>;
type SlotFields = Expression & Pick<ScheduleDoc, 'cron_override' | 'override_timezone' | 'last_slot_at'>;

/** Returns the cron expression and time zone that are in effect. */
export function expressionOf({ cron, timezone, cron_override, override_timezone }: SlotFields): Expression {
  if (cron_override === undefined) return { cron, timezone };
  return { cron: cron_override, timezone: override_timezone ?? timezone };
}

/** Parses the schedule's effective cron expression and time zone. Throws `invalid_cron` or `invalid_timezone`. */
export function slotsOf(schedule: SlotFields): CronSlots {
  const { cron, timezone } = expressionOf(schedule);
  return parseCron(cron, timezone, {
    cron: schedule.cron_override === undefined ? 'cron' : 'cron_override',
    timezone: 'timezone',
  });
}

/**
 * Returns the `next_run_at` of a schedule after a change by a deployment, an admin or `SchedulesService.set()`. Keeps
 * the stored time in two cases:
 * 1. The cron expression and time zone are unchanged. The polling loop needs the stored time to detect missed runs.
 * 2. The stored time is already due. Replacing it would drop that occurrence without reporting a skip.
 *
 * Case 2 does not apply if `missed_slot_policy` changes from `skip` to `run_once`. For example, a schedule changes at
 * noon from every minute to nightly. Its overdue occurrence must not start the nightly work at noon.
 *
 * Throws `invalid_cron` or `invalid_timezone`, even if the invalid value is a stored `cron_override`.
 */
export function nextAfterChange(
  schedule: ScheduleDoc,
  changed: SlotFields & Pick<ScheduleDoc, 'missed_slot_policy'>,
  now: Date,
): Date {
  const [before, after] = [expressionOf(schedule), expressionOf(changed)];
  const next = nextSlot(changed, now);
  const { next_run_at: stored = next, enabled } = schedule;
  const same = before.cron === after.cron && before.timezone === after.timezone;
  const policies = [schedule.missed_slot_policy, changed.missed_slot_policy].join();
  return same || (enabled && stored <= now && policies !== 'skip,run_once') ? stored : next;
}

/**
 * Returns the first scheduled time that is later than both `now` and `last_slot_at`. `last_slot_at` is the last
 * occurrence that was enqueued or skipped. Without that check, a pod whose clock is behind could repeat an occurrence.
 */
export function nextSlot(schedule: SlotFields, now: Date): Date {
  const { last_slot_at } = schedule;
  return slotsOf(schedule).next(last_slot_at && last_slot_at > now ? last_slot_at : now);
}
