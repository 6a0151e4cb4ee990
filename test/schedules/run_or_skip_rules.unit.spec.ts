/** Tests the rules for enqueueing a schedule's due occurrences (slots) and for skipping late ones. */
import { describe, expect, it } from '@jest/globals';
import { parseCron } from '../../src/schedules/cron.js';
import { nextSlot, slotsOf } from '../../src/schedules/next_run_time.js';
import { checkDeclaration } from '../../src/schedules/validate_declared_schedule.js';
import {
  defaultPolicy,
  isLate,
  planTick,
  skipLateSlot,
  tickDelayMs,
  skipDueSlots,
  type LateSlot,
  type MissedSlotPolicy,
} from '../../src/schedules/run_or_skip_rules.js';

const MINUTE = 60_000;
const at = (time: string): Date => new Date(`2030-01-01T${time}Z`);

describe('the default missed slot policy', () => {
  it.each([
    [1, 'skip'],
    [5 * MINUTE, 'skip'],
    [5 * MINUTE + 1, 'run_once'],
    [24 * 60 * MINUTE, 'run_once'],
  ])('with slots %d ms apart is %s', (interval, policy) => {
    expect(defaultPolicy(interval)).toBe(policy);
  });
});

describe('a tick', () => {
  const slots = parseCron('*/10 * * * *', 'UTC');
  const plan = (stored: string, now: string, policy: MissedSlotPolicy) =>
    planTick({ stored: at(stored), now: at(now), policy, slots });

  it.each(['run_once', 'skip'] as const)('enqueues an on-time slot and advances to the next (%s)', (policy) => {
    expect(plan('00:10:00', '00:10:05', policy)).toEqual({
      newest: at('00:10:00'),
      enqueue: true,
      next: at('00:20:00'),
    });
  });

  it('run_once: enqueues the newest due slot, however late', () => {
    expect(plan('00:10:00', '03:47:00', 'run_once')).toEqual({
      newest: at('03:40:00'),
      enqueue: true,
      skipped: { first: at('00:10:00'), last: at('03:30:00'), reason: 'missed' },
      next: at('03:50:00'),
    });
  });

  it('skip: skips all slots if the newest is more than 60 s late', () => {
    expect(plan('00:10:00', '00:31:01', 'skip')).toEqual({
      newest: at('00:30:00'),
      enqueue: false,
      skipped: { first: at('00:10:00'), last: at('00:30:00'), reason: 'late' },
      next: at('00:40:00'),
    });
  });

  it('skip: enqueues the newest due slot if it is at most 60 s late', () => {
    expect(plan('00:10:00', '00:31:00', 'skip')).toMatchObject({
      newest: at('00:30:00'),
      enqueue: true,
      skipped: { first: at('00:10:00'), last: at('00:20:00'), reason: 'missed' },
    });
  });

  it.each(['run_once', 'skip'] as const)('skips all due slots after a week without a tick (%s)', (policy) => {
    const after = (ms: number) =>
      planTick({ stored: at('00:10:00'), now: new Date(at('00:10:00').getTime() + ms), policy, slots });
    const week = 7 * 24 * 60 * MINUTE;
    expect(after(week)).toMatchObject({ enqueue: true, skipped: { reason: 'missed' } });
    expect(after(week + 1)).toEqual({
      newest: new Date('2030-01-08T00:10:00Z'),
      enqueue: false,
      skipped: { first: at('00:10:00'), last: new Date('2030-01-08T00:10:00Z'), reason: 'abandoned' },
      next: new Date('2030-01-08T00:20:00Z'),
    });
  });

  it('enqueues the stored slot even if the expression no longer matches it', () => {
    expect(plan('00:07:00', '00:08:00', 'run_once')).toEqual({
      newest: at('00:07:00'),
      enqueue: true,
      next: at('00:10:00'),
    });
  });

  it('adds the newest slot to the skipped range if it is not enqueued', () => {
    expect(skipDueSlots(plan('00:10:00', '00:30:00', 'run_once'), 'target_paused')).toEqual({
      newest: at('00:30:00'),
      enqueue: false,
      skipped: { first: at('00:10:00'), last: at('00:30:00'), reason: 'target_paused' },
      next: at('00:40:00'),
    });
  });

  it('does not repeat a slot in an hour that DST repeats', () => {
    const berlin = parseCron('30 2 * * *', 'Europe/Berlin');
    const stored = new Date('2030-10-27T00:30:00Z');
    const done = planTick({ stored, now: new Date('2030-10-27T00:30:01Z'), policy: 'run_once', slots: berlin });
    expect(done).toMatchObject({ newest: stored, next: new Date('2030-10-28T01:30:00Z') });
    // The plan must be the same on a pod that starts later, after 02:30 local time has occurred for the second time.
    const late = planTick({ stored, now: new Date('2030-10-27T01:40:00Z'), policy: 'run_once', slots: berlin });
    expect(late).toEqual(done);
  });

  it.each([
    [[], 15_000],
    [['00:00:20'], 15_000],
    [['00:00:09', '00:00:04'], 4_000],
    [['00:00:00'], 1],
  ])('with the next slots at %j sleeps %d ms', (next, ms) => {
    expect(tickDelayMs(at('00:00:00'), next.map(at))).toBe(ms);
  });
});

describe('a run that starts late', () => {
  const decide = (more: Partial<LateSlot>) =>
    skipLateSlot({ slot: at('00:10:00'), now: at('00:25:00'), policy: 'skip', newerWaits: false, ...more });
  const run = (from: string, minutes: number) => ({ started_at: at(from), ms: minutes * MINUTE });

  it('counts as late after more than 60 s', () => {
    expect(isLate(at('00:10:00'), at('00:11:00'))).toBe(false);
    expect(isLate(at('00:10:00'), new Date(at('00:11:00').getTime() + 1))).toBe(true);
  });

  it('skip: is skipped as late', () => expect(decide({})).toBe('late'));
  it('run_once: runs when no newer slot waits', () => expect(decide({ policy: 'run_once' })).toBeUndefined());
  it('run_once: runs when no newer slot waits, regardless of the previous run', () =>
    expect(decide({ policy: 'run_once', lastRun: run('00:00:00', 24) })).toBeUndefined());
  it('run_once: is skipped if a newer slot is waiting', () =>
    expect(decide({ policy: 'run_once', newerWaits: true })).toBe('newer_slot_waiting'));

  it.each([
    ['ended a moment ago', run('00:00:00', 24.5), 'previous_slot_running'],
    ['ended two minutes after the slot was due', run('00:00:00', 12), 'previous_slot_running'],
    ['ended before the slot was due', run('00:00:00', 9), 'late'],
    ['ended long ago, within the grace period', run('00:00:00', 10.5), 'late'],
    ["has only just started according to another pod's clock", run('00:25:00', 1), 'late'],
  ])('if the previous run %s (%j), is skipped as %s', (_, lastRun, reason) => {
    expect(decide({ lastRun })).toBe(reason);
  });
});

describe('the next slot of a schedule', () => {
  const schedule = { cron: '0 * * * *', timezone: 'UTC' };

  it('follows the override', () => {
    expect(nextSlot({ ...schedule, cron_override: '30 * * * *' }, at('00:00:00'))).toEqual(at('00:30:00'));
  });

  it('uses the time zone of the override, even if the declared zone has changed', () => {
    const overridden = { ...schedule, timezone: '+07:00', cron_override: '0 12 * * *', override_timezone: 'UTC' };
    expect(nextSlot(overridden, at('00:00:00'))).toEqual(at('12:00:00'));
    const { cron_override: _, ...rest } = overridden;
    expect(nextSlot({ ...rest, cron: '0 12 * * *' }, at('00:00:00'))).toEqual(at('05:00:00'));
  });

  it('is after last_slot_at, even if the clock is behind', () => {
    expect(nextSlot({ ...schedule, last_slot_at: at('03:00:00') }, at('02:59:59'))).toEqual(at('04:00:00'));
    expect(nextSlot({ ...schedule, last_slot_at: at('03:00:00') }, at('07:30:00'))).toEqual(at('08:00:00'));
  });

  it.each([
    [{ cron: 'x' }, 'invalid_cron', 'cron'],
    [{ cron_override: '' }, 'invalid_cron', 'cron_override'],
    [{ timezone: 'x' }, 'invalid_timezone', 'timezone'],
  ])('throws an error that names the field for %j', (invalid, code, field) => {
    expect(() => slotsOf({ ...schedule, ...invalid })).toThrow(expect.objectContaining({ code, field }));
  });
});

describe('a declaration', () => {
  it("defaults to the module's time zone, 3 attempts, and the policy for its interval", () => {
    const handler = async (): Promise<void> => undefined;
    expect(checkDeclaration({ code: 'a', cron: '* * * * *', handler }, '+07:00')).toEqual({
      code: 'a',
      target: 'schedule:a',
      cron: '* * * * *',
      timezone: '+07:00',
      missed_slot_policy: 'skip',
      retry_count: 3,
    });
  });
});
