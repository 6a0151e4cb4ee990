/**
 * Computes the slots of a stored schedule. An admin's `cron_override` takes precedence over `cron`, and uses the time
 * zone that the schedule had when the override was set.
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

/** Throws `invalid_cron` or `invalid_timezone` if the stored values are invalid. */
export function slotsOf(schedule: SlotFields): CronSlots {
  const { cron, timezone } = expressionOf(schedule);
  return parseCron(cron, timezone, {
    cron: schedule.cron_override === undefined ? 'cron' : 'cron_override',
    timezone: 'timezone',
  });
}

/**
 * Returns `next_run_at` for a schedule that a deployment, `set` or an admin has changed. Keeps the stored value if:
 * - the expression and time zone are unchanged, because the tick uses the value to detect missed slots; or
 * - it is already due, because that slot would otherwise be neither run nor reported as skipped.
 *
 * The second rule does not apply if the policy changes from `skip` to `run_once`. Otherwise a schedule that changes
 * from every minute to nightly could start its nightly work at noon.
 *
 * Throws the same errors as `slotsOf`, including for an override that is no longer valid.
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

/** The first slot after both `now` and `last_slot_at`, so that a pod with a slow clock does not repeat a slot. */
export function nextSlot(schedule: SlotFields, now: Date): Date {
  const { last_slot_at } = schedule;
  return slotsOf(schedule).next(last_slot_at && last_slot_at > now ? last_slot_at : now);
}
