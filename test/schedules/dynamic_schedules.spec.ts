/** Tests dynamic schedules. The fake clock starts on Tuesday, 2030-01-01, at 00:00 UTC. */
import { afterAll, afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { z } from 'zod';
import { plansOf } from '../../scripts/bench/capture_query_plans.js';
import { systemTime } from '../../src/common/ports/clock.js';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import type { Job } from '../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import type { DataSchedule } from '../../src/schedules/dynamic_schedules.js';
import { DueSlots } from '../../src/schedules/enqueue_due_schedules.js';
import { findSchedulesDueBy } from '../../src/schedules/schedules.store.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase } from '../support/test_pod.js';
import { schedulePod, type SchedulePod } from '../support/in_process_schedule_pod.js';
import { StuckTransactions } from '../support/stuck_transaction.js';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;
const T = 'reminders:send';
const LANES = ['fast', 'long'] as const;

describe('dynamic schedules', () => {
  const db = new TestDatabase();
  const stuck = new StuckTransactions(db);
  let clock: FakeClock;
  const ran: Job[] = [];
  beforeEach(() => void (clock = new FakeClock()));
  afterEach(async () => {
    ran.splice(0);
    await stuck.end();
    await db.reset();
  });
  afterAll(() => db.drop());

  const target = (more: Partial<JobTargetOptions> = {}): JobTargetOptions => ({
    name: T,
    lane: 'long',
    handler: async (job) => void ran.push(job),
    ...more,
  });
  const boot = (more?: Partial<JobTargetOptions>): Promise<SchedulePod> =>
    schedulePod(db, { clock, targets: [target(more)], schedules: { timezone: 'UTC' } });
  const monday = (name: string, more: Partial<DataSchedule> = {}): DataSchedule => ({
    target: T,
    name,
    cron: '0 8 * * MON',
    timezone: 'UTC',
    payload: { customer: name },
    ...more,
  });
  /** Advances the clock to the given time, lets the scheduler enqueue jobs for the due schedules, and runs the jobs. */
  async function runUntil(time: string, { pod, tick }: SchedulePod): Promise<void> {
    clock.advance(new Date(time).getTime() - clock.now().getTime());
    await pod.leases.heartbeat();
    await pod.leases.heartbeat(); // the first heartbeat only detects that the leases expired
    await tick.tickOnce();
    await pod.drain();
  }
  const slotsRun = (): unknown[] => ran.map(({ payload, headers }) => [payload, headers['slot']]);

  describe.each(LANES)('in the %s lane', (lane) => {
    it('run at their slots with their payloads, until they are removed', async () => {
      const app = await boot({ lane });
      const next = new Date('2030-01-07T08:00:00Z');
      expect(await app.service.set(monday('17'))).toEqual({ next });
      await runUntil('2030-01-07T07:59:59Z', app);
      expect(ran).toEqual([]);
      await runUntil('2030-01-07T08:00:00Z', app);
      await runUntil('2030-01-14T08:00:00Z', app);
      expect(await app.service.remove({ target: T, name: '17' })).toBe(true);
      expect(await app.service.remove({ target: T, name: '17' })).toBe(false);
      await runUntil('2030-01-21T08:00:00Z', app);
      expect(slotsRun()).toEqual([
        [{ customer: '17' }, '2030-01-07T08:00:00.000Z'],
        [{ customer: '17' }, '2030-01-14T08:00:00.000Z'],
      ]);
      expect(ran[0]).toMatchObject({ code: T, headers: { schedule: '17' } });
    });
  });

  describe('in a transaction', () => {
    it('are set or removed only if the transaction commits', async () => {
      const { pod, service, collections } = await boot();
      const aborted = inTransaction(pod.connection, async (tx) => {
        await service.set(monday('17'), tx);
        throw new Error('no');
      });
      await expect(aborted).rejects.toThrow('no');
      expect(await collections.schedules.countDocuments()).toBe(0);
      await inTransaction(pod.connection, () => service.set(monday('17')));
      expect(await collections.schedules.countDocuments()).toBe(1);
      const kept = inTransaction(pod.connection, async () => {
        await service.remove({ target: T, name: '17' });
        throw new Error('no');
      });
      await expect(kept).rejects.toThrow('no');
      expect(await collections.schedules.countDocuments()).toBe(1);
      const outside = inTransaction(pod.connection, async () => {
        await service.set(monday('18'), null);
        throw new Error('no');
      });
      await expect(outside).rejects.toThrow('no');
      expect(await collections.schedules.countDocuments()).toBe(2);
    });

    it('are stored once if five callers set them concurrently', async () => {
      const { service, collections } = await boot();
      await Promise.all(Array.from({ length: 5 }, (_, i) => service.set(monday('17', { payload: i }))));
      expect(await collections.schedules.find().toArray()).toMatchObject([{ code: `${T}/17`, enabled: true }]);
    });

    it('do not block other schedules while the transaction stays open', async () => {
      const app = await boot();
      for (const name of ['17', '18', '19']) await app.service.set(monday(name));
      await stuck.hold('schedules', { name: '18' });
      clock.advance(6 * DAY + 8 * HOUR);
      await expect(app.tick.tickOnce()).rejects.toMatchObject({ code: 'row_locked' });
      await app.pod.drain();
      expect(ran.map(({ payload }) => payload)).toEqual([{ customer: '17' }, { customer: '19' }]);
      await stuck.end();
      await app.tick.tickOnce();
      await app.pod.drain();
      expect(ran).toHaveLength(3);
    });
  });

  describe('when set again', () => {
    it('write nothing and keep the due slot if unchanged', async () => {
      const { pod, service, findSchedule: row } = await boot();
      await service.set(monday('17'));
      const before = await row(`${T}/17`);
      clock.advance(6 * DAY + 8 * HOUR);
      const commands = await pod.commandsOf(() => service.set(monday('17')));
      expect(commands.filter((name) => name !== 'commitTransaction')).toEqual(['find']);
      expect(await row(`${T}/17`)).toEqual(before);
    });

    it('use the new time and payload', async () => {
      const app = await boot();
      await app.service.set(monday('17', { key: 'K' }));
      expect(await app.service.set(monday('17', { cron: '0 9 * * MON', payload: { $set: 1, 'a.b': [2] } }))).toEqual({
        next: new Date('2030-01-07T09:00:00Z'),
      });
      await runUntil('2030-01-07T08:00:00Z', app);
      expect(ran).toEqual([]);
      await runUntil('2030-01-07T09:00:00Z', app);
      expect(ran).toMatchObject([{ payload: { $set: 1, 'a.b': [2] } }]);
      expect(ran[0]).not.toHaveProperty('key');
    });

    it('keep the due slot if the time changes', async () => {
      const app = await boot();
      await app.service.set(monday('17'));
      clock.advance(6 * DAY + 8 * HOUR);
      const due = clock.now();
      expect(await app.service.set(monday('17', { cron: '0 9 * * TUE' }))).toEqual({ next: due });
      await app.tick.tickOnce();
      await app.pod.drain();
      expect(slotsRun()).toEqual([[{ customer: '17' }, due.toISOString()]]);
      expect(await app.findSchedule(`${T}/17`)).toMatchObject({ next_run_at: new Date('2030-01-08T09:00:00Z') });
    });

    it('never enqueue the old payload from a concurrent tick', async () => {
      const { pod, service, collections, tick } = await boot();
      await service.set(monday('17'));
      clock.advance(6 * DAY + 8 * HOUR);
      const seen = await findSchedulesDueBy(collections, [T], clock.now(), 10);
      await service.set(monday('17', { payload: 'new' }));
      await pod.module.get(DueSlots).enqueueDue(seen, []);
      expect(await pod.jobs.countDocuments()).toBe(0);
      await tick.tickOnce();
      expect(await pod.jobs.find().toArray()).toMatchObject([{ payload: 'new' }]);
    });
  });

  it('never enqueue the old payload if removed and set again during a tick', async () => {
    const { pod, service, collections, tick } = await boot();
    await service.set(monday('17'));
    clock.advance(6 * DAY + 8 * HOUR - 5_000);
    const seen = await findSchedulesDueBy(collections, [T], new Date('2030-01-07T08:00:00Z'), 10);
    await service.remove({ target: T, name: '17' });
    await service.set(monday('17', { payload: 'new' }));
    clock.advance(5_000);
    await pod.module.get(DueSlots).enqueueDue(seen, []);
    expect(await pod.jobs.countDocuments()).toBe(0);
    await tick.tickOnce();
    expect(await pod.jobs.find().toArray()).toMatchObject([{ payload: 'new' }]);
  });

  it('do not replace or remove a schedule of another target that has the same code', async () => {
    const targets = [target(), target({ name: `${T}/eu` })];
    const { service, collections } = await schedulePod(db, { clock, targets });
    const first = monday('eu/17');
    await service.set(first);
    const second = monday('17', { target: `${T}/eu` });
    await expect(service.set(second)).rejects.toMatchObject({ code: 'invalid_schedule', field: 'name' });
    expect(await service.remove(second)).toBe(false);
    expect(await collections.schedules.find().toArray()).toMatchObject([first]);
  });

  describe('like declared schedules', () => {
    it('get one job per slot across all pods, even if many are due at once', async () => {
      const pods = [await boot(), await boot(), await boot()];
      const names = Array.from({ length: 120 }, (_, i) => `${i}`);
      await inTransaction(pods[0]!.pod.connection, async () => {
        for (const name of names) await pods[0]!.service.set(monday(name));
      });
      // Freeze the monotonic clock. The scheduler retries write conflicts for only 500 ms, which a slow machine could
      // exceed.
      const time = jest.spyOn(systemTime, 'monotonic').mockReturnValue(systemTime.monotonic());
      for (let week = 0; week < 2; week++) {
        clock.advance(week === 0 ? 6 * DAY + 8 * HOUR : 7 * DAY);
        await Promise.all(
          pods.map(async ({ tick }) => {
            while ((await tick.tickOnce()) === 0);
          }),
        );
        await pods[0]!.pod.drain(1_000);
      }
      time.mockRestore();
      expect(ran).toHaveLength(2 * names.length);
      expect(new Set(ran.map(({ dedupe_key }) => dedupe_key)).size).toBe(2 * names.length);
      expect(pods.flatMap(({ pod }) => pod.eventsOf('slot_skipped'))).toEqual([]);
    }, 120_000);

    it.each([
      ['run_once', [[{ customer: '17' }, '2030-01-01T03:00:00.000Z']], 'missed'],
      ['skip', [], 'late'],
    ] as const)('apply the missed slot policy %s', async (missed_slot_policy, runs, reason) => {
      const app = await boot();
      await app.service.set(monday('17', { cron: '0 * * * *', missed_slot_policy }));
      await runUntil('2030-01-01T03:30:00Z', app);
      expect(slotsRun()).toEqual(runs);
      expect(app.pod.eventsOf('slot_skipped')).toMatchObject([{ target: T, code: `${T}/17`, reason }]);
    });

    it('keep only one waiting job while the target is paused', async () => {
      const app = await boot();
      app.pod.pause.blockLocally([T]);
      await app.service.set(monday('17', { cron: '0 * * * *' }));
      for (let hour = 0; hour < 5; hour++) {
        clock.advance(HOUR);
        await app.tick.tickOnce();
      }
      expect(await app.pod.jobs.countDocuments()).toBe(1);
      expect(await app.findSchedule(`${T}/17`)).toMatchObject({ last_skip_reason: 'previous_slot_waiting' });
      app.pod.pause.unblockLocally(T);
      await app.pod.drain();
      clock.advance(HOUR);
      await app.tick.tickOnce();
      await app.pod.drain();
      expect(ran).toHaveLength(2);
    });

    it('keep running while the job of an earlier slot is in backoff', async () => {
      const handler = async (job: Job): Promise<void> => {
        if (ran.push(job) === 1) throw new Error('no');
      };
      const app = await boot({ handler, retry: { delays_ms: [5 * HOUR], jitter: 0 } });
      await app.service.set(monday('17', { cron: '0 * * * *' }));
      for (const hour of [1, 2, 3]) await runUntil(`2030-01-01T0${hour}:00:00Z`, app);
      expect(ran.map(({ headers }) => headers['slot']!.slice(11, 13))).toEqual(['01', '02', '03']);
      expect(app.pod.eventsOf('slot_skipped')).toEqual([]);
    });

    it('can be disabled and run by an admin, using their code', async () => {
      const app = await boot();
      await app.service.set(monday('17'));
      const code = `${T}/17`;
      expect(await app.admin.disable(code, 'ada')).not.toHaveProperty('payload');
      await runUntil('2030-01-07T08:00:00Z', app);
      expect(ran).toEqual([]);
      await app.admin.runNow(code, 'ada');
      await app.pod.drain();
      expect(ran).toMatchObject([{ payload: { customer: '17' } }]);
      expect(await app.admin.list()).toEqual([]);
    });
  });

  const only18 = z.object({ customer: z.literal('18') });
  const brokenFor17 = {
    safeParse: (payload: unknown) => {
      if (only18.safeParse(payload).success) return { success: true, data: payload };
      throw new Error('the schema is broken');
    },
  };

  it.each([
    ['rejects', only18],
    ['throws on', brokenFor17],
  ])("skip and report only the affected slot if the target's schema now %s the payload", async (_, schema) => {
    const old = await boot();
    for (const name of ['17', '18']) await old.service.set(monday(name));
    await old.pod.close();
    const app = await boot({ schema } as Partial<JobTargetOptions>);
    await runUntil('2030-01-07T08:06:00Z', app);
    expect(ran.map(({ payload }) => payload)).toEqual([{ customer: '18' }]);
    expect(await app.findSchedule(`${T}/17`)).toMatchObject({
      last_skip_reason: 'refused',
      next_run_at: new Date('2030-01-14T08:00:00Z'),
    });
    expect(app.pod.eventsOf('schedule_broken')).toMatchObject([{ target: T, code: `${T}/17` }]);
  });

  it('wait for a newer pod if only its schema accepts the payload', async () => {
    const old = await boot({ schema: z.object({ customer: z.literal('18') }) });
    const fresh = await boot();
    await fresh.service.set(monday('17'));
    await runUntil('2030-01-07T08:01:00Z', old);
    expect(ran).toEqual([]);
    await runUntil('2030-01-07T08:02:00Z', fresh);
    expect(ran.map(({ payload }) => payload)).toEqual([{ customer: '17' }]);
  });

  it.each([
    ['an unknown target', { target: 'reminders:sent' }, 'target'],
    ['no target', { target: null }, 'target'],
    ['a declared schedule', { target: 'schedule:daily' }, 'target'],
    ['no name', { name: '' }, 'name'],
    ['a name with NUL', { name: 'a\0b' }, 'name'],
    ['a name that is too long', { name: 'x'.repeat(201) }, 'name'],
    ['a bad expression', { cron: 'mondays' }, 'cron'],
    ['a bad zone', { timezone: 'Mars' }, 'timezone'],
    ['a bad policy', { missed_slot_policy: 'later' }, 'missed_slot_policy'],
    ['a payload that fails the schema', { payload: { customer: 17 } }, 'schedule.payload.customer'],
    ['a payload that cannot be stored', { payload: { customer: 1n } }, 'payload.customer'],
    ['a bad key', { key: '' }, 'schedule.key'],
    ['an unknown option', { crom: '* * * * *' }, 'crom'],
  ])('with %s are rejected before anything is written', async (_, change, field) => {
    const { service, collections } = await schedulePod(db, {
      clock,
      targets: [target({ schema: z.object({ customer: z.string() }) })],
      declare: [{ code: 'daily', cron: '0 0 * * *', handler: async () => undefined }],
    });
    const wrong = { ...monday('17'), ...change } as DataSchedule;
    await expect(service.set(wrong)).rejects.toMatchObject({ field });
    expect(await collections.schedules.countDocuments()).toBe(1);
  });

  it('are read by a tick only when due, even if there are ten thousand', async () => {
    const { pod, service, collections, tick } = await boot();
    await service.set(monday('due', { cron: '0 1 * * *' }));
    const template = (await collections.schedules.findOne({}, { projection: { _id: 0 } }))!;
    const later = Array.from({ length: 5_000 }, (_, i) => ({
      ...template,
      code: `l${i}`,
      next_run_at: new Date(4e12),
    }));
    const foreign = later.map((doc, i) => ({ ...doc, code: `f${i}`, target: 'gone:away', next_run_at: new Date(0) }));
    await collections.schedules.insertMany([...later, ...foreign] as never);
    clock.advance(HOUR);
    const [query, ...others] = await plansOf(pod.connection, () => tick.tickOnce());
    expect(query).toMatchObject({ indexes: ['next_slots'], sorts: false });
    expect(query!.documents).toBeLessThanOrEqual(1);
    expect(others.every(({ documents }) => documents <= 1)).toBe(true);
    expect(await pod.jobs.countDocuments()).toBe(1);
  }, 60_000);
});
