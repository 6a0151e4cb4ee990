/**
 * Tests schedules that are declared in code, on a real database. The tests cover how schedules are stored at startup,
 * how each scheduled time (slot) gets one job, what happens to missed slots, and how the jobs run. The fake clock
 * starts on 2030-01-01 at 00:00 UTC.
 */
import { afterAll, afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable, Scope } from '@nestjs/common';
import { SCHEDULE_INDEXES } from '../../src/schedules/schedules.schema.js';
import { retryDeadBatch } from '../../src/admin/store/bulk_actions.store.js';
import { retryDeadJob } from '../../src/jobs/store/admin_job_actions.store.js';
import type { JobDoc } from '../../src/jobs/store/jobs.schema.js';
import { JobsEvents } from '../../src/jobs/jobs.events.js';
import { ABORT_TIMEOUT_MS } from '../../src/jobs/pod/shutdown_timeouts.js';
import {
  JobPostponed,
  JobRejected,
  TargetOutcomeUnknown,
  TargetUnreachable,
} from '../../src/jobs/targets/target_errors.js';
import { DueSlots } from '../../src/schedules/enqueue_due_schedules.js';
import { Schedule } from '../../src/schedules/schedule.decorator.js';
import type { SlotRun } from '../../src/schedules/validate_declared_schedule.js';
import { SchedulesModule } from '../../src/schedules/schedules.module.js';
import {
  advance,
  changeSchedule,
  recordRun,
  recordSkip,
  findSchedulesDueBy,
  updateDeclared,
} from '../../src/schedules/schedules.store.js';
import { systemTime } from '../../src/common/ports/clock.js';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';
import { schedulePod, SlotRecorder, type SchedulePod } from '../support/in_process_schedule_pod.js';
import { StuckTransactions } from '../support/stuck_transaction.js';

const SECOND = 1_000;
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const at = (time: string): Date => new Date(`2030-01-01T${time}Z`);

describe('schedules', () => {
  const db = new TestDatabase();
  const stuck = new StuckTransactions(db);
  let clock: FakeClock;
  let slots: SlotRecorder;
  beforeEach(() => {
    clock = new FakeClock();
    slots = new SlotRecorder();
  });
  afterEach(async () => {
    await stuck.end();
    await db.reset();
  });
  afterAll(() => db.drop());

  const boot = (...declare: ReturnType<SlotRecorder['declaration']>[]): Promise<SchedulePod> =>
    schedulePod(db, { clock, declare });
  const slotJobs = (pod: TestPod) => pod.jobs.find().sort({ dedupe_key: 1 }).toArray();
  const slotKeys = async (pod: TestPod): Promise<string[]> => (await slotJobs(pod)).map((job) => job.dedupe_key);
  const failed = (pod: TestPod) => pod.eventsOf('loop_failed');

  describe('runNow', () => {
    it('enqueues one extra run in the transaction of its caller', async () => {
      const { pod, service } = await boot(slots.declaration('daily', '0 9 * * *'));
      const run = (): Promise<object> => inTransaction(pod.connection, () => service.runNow('daily'));
      const aborted = inTransaction(pod.connection, async () => {
        await service.runNow('daily');
        throw new Error('no');
      });
      await expect(aborted).rejects.toThrow('no');
      expect(await slotJobs(pod)).toEqual([]);
      const { dedupe_key } = (await run()) as { dedupe_key: string };
      expect(await slotKeys(pod)).toEqual([dedupe_key]);
      await pod.drain();
      expect(slots.runs.map(({ slot }) => slot)).toEqual([clock.now()]);
    });

    it('passes the given slot to the handler, however old it is', async () => {
      const { pod, service } = await boot(slots.declaration('daily', '0 9 * * *'));
      const slot = new Date('2020-02-29T09:00:00Z');
      await service.runNow('daily', slot);
      await expect(service.runNow('daily', new Date('soon'))).rejects.toMatchObject({ field: 'slot' });
      await pod.drain();
      expect(slots.runs.map((run) => run.slot)).toEqual([slot]);
    });

    it('rejects an unknown schedule and lists the declared ones', async () => {
      const { pod, service } = await boot(slots.declaration('daily_report', '0 9 * * *'));
      await expect(service.runNow('daily-report')).rejects.toMatchObject({
        code: 'unknown_schedule',
        field: 'code',
        message: 'schedule "daily-report" is not declared on this pod; available: daily_report',
      });
      expect(await slotJobs(pod)).toEqual([]);
    });
  });

  describe('at boot', () => {
    it('stores a declared schedule as enabled, with its next slot and time zone', async () => {
      const { findSchedule: row } = await boot({ ...slots.declaration('daily', '0 9 * * *'), timezone: '+07:00' });
      expect(await row('daily')).toMatchObject({
        code: 'daily',
        cron: '0 9 * * *',
        timezone: '+07:00',
        enabled: true,
        missed_slot_policy: 'run_once',
        retry_count: 3,
        next_run_at: at('02:00:00'),
      });
    });

    it("uses the module's time zone by default, and warns if none is configured", async () => {
      const declaration = slots.declaration('daily', '0 9 * * *');
      delete declaration.timezone;
      const warnings: object[] = [];
      const listen = (events: JobsEvents): object =>
        events.on((event) => void (event.type === 'zone_assumed' && warnings.push(event)));
      const providers = [{ provide: 'listener', useFactory: listen, inject: [JobsEvents] }];
      const declare = [declaration, { ...slots.declaration('hourly', '0 * * * *'), timezone: 'UTC' }];
      const first = await schedulePod(db, { clock, declare, providers });
      expect(await first.findSchedule('daily')).toMatchObject({ timezone: '+07:00', next_run_at: at('02:00:00') });
      expect(warnings).toEqual([{ type: 'zone_assumed', timezone: '+07:00', codes: ['daily'] }]);
      await first.pod.close();
      const schedules = { timezone: 'Asia/Tokyo' };
      const second = await schedulePod(db, { clock, declare: [declaration], schedules, providers });
      expect(await second.findSchedule('daily')).toMatchObject({
        timezone: 'Asia/Tokyo',
        next_run_at: new Date('2030-01-02T00:00:00Z'),
      });
      expect(warnings).toHaveLength(1);
    });

    it.each([
      ['*/5 * * * *', 'skip'],
      ['*/6 * * * *', 'run_once'],
      ['*/30 * * * * *', 'skip'],
    ])('gives %s the default missed slot policy %s', async (cron, policy) => {
      const { findSchedule: row } = await boot(
        slots.declaration('a', cron),
        slots.declaration('b', cron, { missed_slot_policy: 'run_once' }),
      );
      expect((await row('a')).missed_slot_policy).toBe(policy);
      expect((await row('b')).missed_slot_policy).toBe('run_once');
    });

    it('keeps the due slot and admin changes, and applies the new declaration', async () => {
      const first = await boot(slots.declaration('hourly', '0 * * * *'));
      await first.collections.schedules.updateOne(
        { code: 'hourly' },
        { $set: { enabled: false, cron_override: '30 * * * *' } },
      );
      await first.pod.close();
      clock.advance(5 * HOUR);
      const second = await boot(slots.declaration('hourly', '0 * * * *', { retry_count: 7 }));
      expect(await second.findSchedule('hourly')).toMatchObject({
        enabled: false,
        cron_override: '30 * * * *',
        retry_count: 7,
        next_run_at: at('01:00:00'),
      });
    });

    it('recomputes the next slot for a changed expression, unless it is overridden', async () => {
      const first = await boot(slots.declaration('a', '0 * * * *'), slots.declaration('b', '0 * * * *'));
      await first.admin.override('b', '10 * * * *', 'test');
      await first.pod.close();
      clock.advance(30 * MINUTE);
      const second = await boot(slots.declaration('a', '45 * * * *'), slots.declaration('b', '45 * * * *'));
      expect(await second.findSchedule('a')).toMatchObject({ cron: '45 * * * *', next_run_at: at('00:45:00') });
      expect(await second.findSchedule('b')).toMatchObject({ cron: '45 * * * *', next_run_at: at('00:10:00') });
    });

    it.each([
      ['another expression', { cron: '0 5 * * 1-5' }, at('05:00:00')],
      ['another name for the same time zone', { timezone: '+00:00' }, at('02:00:00')],
    ])('runs a slot that became due during a deployment, even if the new version has %s', async (_, change, next) => {
      const first = await boot(slots.declaration('settle', '0 * * * *'));
      await first.pod.close();
      clock.advance(HOUR + 3 * MINUTE);
      const second = await boot({ ...slots.declaration('settle', '0 * * * *'), ...change });
      await second.tick.tickOnce();
      await second.pod.drain();
      expect(slots.times).toEqual(['01:00:00']);
      expect(await second.findSchedule('settle')).toMatchObject({ ...change, next_run_at: next });
    });

    it('records a slot that became due during a deployment and is skipped', async () => {
      const first = await boot(slots.declaration('five', '*/5 * * * *'));
      await first.pod.close();
      clock.advance(8 * MINUTE);
      const second = await boot(slots.declaration('five', '*/20 * * * *', { missed_slot_policy: 'skip' }));
      await second.tick.tickOnce();
      expect(await second.findSchedule('five')).toMatchObject({
        last_skipped_at: at('00:05:00'),
        last_skip_reason: 'late',
      });
      expect((await second.findSchedule('five')).next_run_at).toEqual(at('00:20:00'));
    });

    it('does not run a leftover slot when a schedule changes from every minute to nightly', async () => {
      const first = await boot(slots.declaration('settle', '* * * * *'));
      await first.pod.close();
      clock.advance(MINUTE + 20 * SECOND);
      const second = await boot(slots.declaration('settle', '0 2 * * *'));
      await second.tick.tickOnce();
      await second.pod.drain();
      expect(slots.times).toEqual([]);
      expect((await second.findSchedule('settle')).next_run_at).toEqual(at('02:00:00'));
    });

    it('keeps the original time zone of an override', async () => {
      const first = await boot(slots.declaration('daily', '0 9 * * *'));
      await first.admin.override('daily', '0 12 * * *', 'test');
      await first.pod.close();
      const second = await boot(slots.declaration('daily', '0 9 * * *', { timezone: '+07:00' }));
      expect(await second.findSchedule('daily')).toMatchObject({ timezone: '+07:00', next_run_at: at('12:00:00') });
      clock.advance(12 * HOUR);
      await second.tick.tickOnce();
      expect((await second.findSchedule('daily')).next_run_at).toEqual(new Date('2030-01-02T12:00:00Z'));
      await second.admin.clearOverride('daily', 'test');
      const stored = await second.findSchedule('daily');
      expect(stored.next_run_at).toEqual(new Date('2030-01-02T02:00:00Z'));
      expect(stored).not.toHaveProperty('override_timezone');
    });

    it.each(['0 0 5 * *', '0 2 * * *'])(
      'waits for the next slot if a schedule is declared again after more than a week: %s',
      async (cron) => {
        const first = await boot(slots.declaration('back', cron));
        await first.pod.close();
        clock.advance(15 * 24 * HOUR + 12 * HOUR);
        const { pod, tick, findSchedule: row } = await boot(slots.declaration('back', cron));
        await tick.tickOnce();
        expect(await pod.jobs.countDocuments()).toBe(0);
        expect(await row('back')).toMatchObject({ last_skip_reason: 'abandoned' });
        expect((await row('back')).next_run_at!.getTime()).toBeGreaterThan(clock.now().getTime());
      },
    );

    it('stores a schedule once if two pods boot concurrently', async () => {
      const declaration = slots.declaration('hourly', '0 * * * *');
      const [one] = await Promise.all([boot(declaration), boot(declaration)]);
      expect(await one.collections.schedules.countDocuments()).toBe(1);
    });

    it('creates the indexes', async () => {
      const { collections } = await boot();
      const names = (await collections.schedules.listIndexes().toArray()).map(({ name }) => name as string);
      expect(names).toEqual(expect.arrayContaining(SCHEDULE_INDEXES.map(({ name }) => name)));
    });

    it('syncs the schedules but does not tick if workers are off', async () => {
      const declare = [slots.declaration('hourly', '0 * * * *')];
      const { pod, findSchedule: row } = await schedulePod(db, { clock, declare, jobs: { workers: 'off' } });
      expect(await row('hourly')).toMatchObject({ next_run_at: at('01:00:00') });
      expect(await pod.commandsOf(async () => clock.advance(2 * HOUR))).toEqual([]);
    });

    it('starts the tick automatically if workers are on', async () => {
      const declare = [slots.declaration('hourly', '0 * * * *')];
      const { pod, tick } = await schedulePod(db, { clock, declare, jobs: { workers: 'on' } });
      // The scheduler began its first check for due schedules when the application started, and `stop` waits for that
      // check.
      await tick.stop();
      expect(tick.lastRoundAt).toBeDefined();
      await pod.close();
    });

    it('lists a schedule of another version as orphaned, and neither deletes nor enqueues it', async () => {
      const [fresh, old] = [await boot(slots.declaration('new_one', '0 * * * *')), await boot()];
      clock.advance(2 * HOUR);
      await old.tick.tickOnce();
      expect(await old.pod.jobs.countDocuments()).toBe(0);
      expect(await old.admin.list()).toMatchObject([{ code: 'new_one', orphaned: true, next_run_at: at('01:00:00') }]);
      expect(await fresh.admin.list()).toMatchObject([{ code: 'new_one', orphaned: false }]);
      await fresh.tick.tickOnce();
      expect(await slotKeys(fresh.pod)).toEqual(['new_one:2030-01-01T02:00:00.000Z']);
      // The old pod does not run the schedule's job either.
      await old.pod.drain();
      expect(await old.pod.jobs.countDocuments()).toBe(1);
    });

    it('reports an invalid stored override and still loads the other schedules', async () => {
      const declare = [slots.declaration('bad', '0 * * * *'), slots.declaration('good', '0 * * * *')];
      const first = await boot(...declare);
      await first.collections.schedules.updateOne({ code: 'bad' }, { $set: { cron_override: 'whenever' } });
      await first.pod.close();
      const second = await boot(...declare);
      expect((await second.admin.list()).map(({ code, error }) => [code, error?.includes('whenever')])).toEqual([
        ['bad', true],
        ['good', undefined],
      ]);
    });
  });

  describe('in a rolling deployment', () => {
    const version = (cron: string): Promise<SchedulePod> => boot(slots.declaration('nightly', cron));
    const live = async (minutes: number, ...pods: SchedulePod[]): Promise<void> => {
      for (let minute = 0; minute < minutes; minute++) {
        clock.advance(MINUTE);
        for (const { pod, tick } of pods) {
          await pod.leases.heartbeat();
          await tick.tickOnce();
        }
      }
    };

    it('uses the declaration of the most recently started live pod', async () => {
      const old = await version('0 2 * * *');
      await live(1, old);
      const fresh = await version('0 3 * * *');
      await live(4, old, fresh);
      expect(await fresh.findSchedule('nightly')).toMatchObject({ cron: '0 3 * * *', next_run_at: at('03:00:00') });
      const restarted = await version('0 2 * * *');
      await live(4, old, fresh, restarted);
      expect(await fresh.findSchedule('nightly')).toMatchObject({ cron: '0 2 * * *', next_run_at: at('02:00:00') });
      await restarted.pod.crash();
      await live(4, old, fresh);
      expect(await fresh.findSchedule('nightly')).toMatchObject({ cron: '0 3 * * *', next_run_at: at('03:00:00') });
    });

    it('does not overwrite the declaration of a new pod before its first heartbeat', async () => {
      const old = await version('0 2 * * *');
      await live(1, old);
      const fresh = await version('0 3 * * *');
      await live(1, old);
      expect(await fresh.findSchedule('nightly')).toMatchObject({ cron: '0 3 * * *' });
    });
  });

  describe('a declaration', () => {
    it.each([
      [{ code: '' }, 'invalid_schedule', 'code'],
      [{ code: 'two words' }, 'invalid_schedule', 'code'],
      [{ code: '$where' }, 'invalid_schedule', 'code'],
      [{ cron: '' }, 'invalid_cron', 'cron'],
      [{ cron: '61 * * * *' }, 'invalid_cron', 'cron'],
      [{ timezone: 'Mars/Olympus' }, 'invalid_timezone', 'timezone'],
      [{ retry_count: 0 }, 'invalid_schedule', 'retry_count'],
      [{ retry_count: 1.5 }, 'invalid_schedule', 'retry_count'],
      [{ missed_slot_policy: 'later' as 'skip' }, 'invalid_schedule', 'missed_slot_policy'],
      [{ handler: undefined as never }, 'invalid_schedule', 'handler'],
      [{ every: '5m' } as object, 'invalid_schedule', 'every'],
      [{ timeout_ms: 0 }, 'invalid_target', 'timeout_ms'],
      [{ keep_dead_ms: '1 day' as never }, 'invalid_target', 'keep_dead_ms'],
    ])('with %j is rejected with the field name', async (invalid, code, field) => {
      await expect(boot({ ...slots.declaration('ok', '0 * * * *'), ...invalid })).rejects.toMatchObject({
        code,
        field,
      });
    });

    it('is rejected if the code is already declared', async () => {
      const declaration = slots.declaration('twice', '0 * * * *');
      await expect(boot(declaration, declaration)).rejects.toMatchObject({ code: 'duplicate_schedule' });
    });

    it('is rejected after the application has started', async () => {
      const { service } = await boot();
      expect(() => service.declare(slots.declaration('late', '0 * * * *'))).toThrow(
        expect.objectContaining({ code: 'declared_too_late' }),
      );
    });

    it('fails if the module is imported twice', async () => {
      const pod = db.pod({}, [], clock, {
        imports: [SchedulesModule.forRoot({}), SchedulesModule.forRoot({ timezone: 'UTC' })],
      });
      await expect(pod).rejects.toMatchObject({ code: 'two_engines' });
    });

    it('fails with the option name if a module option is invalid', async () => {
      const withOptions = (schedules: object) => schedulePod(db, { clock, schedules });
      await expect(withOptions({ timezone: 'Nowhere' })).rejects.toMatchObject({ field: 'schedules.timezone' });
      await expect(withOptions({ timezon: 'UTC' })).rejects.toMatchObject({ field: 'schedules.timezon' });
    });
  });

  describe('@Schedule', () => {
    const withProviders = (...providers: never[] | [unknown, ...unknown[]]): Promise<SchedulePod> =>
      schedulePod(db, { clock, providers: providers as never[] });

    it('calls the method on its instance with slot, job and ctx', async () => {
      @Injectable()
      class Reports {
        readonly seen: SlotRun[] = [];
        @Schedule({ code: 'report', cron: '0 * * * *', timezone: 'UTC' })
        async hourly(run: SlotRun): Promise<void> {
          this.seen.push(run);
        }
      }
      const { pod, tick } = await withProviders(Reports);
      clock.advance(HOUR);
      await tick.tickOnce();
      await pod.drain();
      expect(pod.module.get(Reports).seen).toMatchObject([
        { slot: at('01:00:00'), job: { code: 'report', target: 'schedule:report' }, ctx: { attempt: 1 } },
      ]);
    });

    it('fails the boot if SchedulesModule is not imported', async () => {
      @Injectable()
      class Forgotten {
        @Schedule({ code: 'forgotten', cron: '0 * * * *' })
        async run(): Promise<void> {}
      }
      await expect(db.pod({}, [], clock, { providers: [Forgotten] })).rejects.toMatchObject({
        code: 'module_missing',
        field: 'SchedulesModule',
        message: expect.stringMatching(/@Schedule on Forgotten\.run: .*import SchedulesModule\.forRoot\(\)/),
      });
    });

    it('fails the boot on a request-scoped provider, naming the class and method', async () => {
      @Injectable({ scope: Scope.REQUEST })
      class Scoped {
        @Schedule({ code: 'scoped', cron: '0 * * * *' })
        async run(): Promise<void> {}
      }
      await expect(withProviders(Scoped)).rejects.toThrow(/@Schedule on Scoped\.run: .*request-scoped/);
    });

    it('fails the boot for an invalid expression, naming the class, method and field', async () => {
      @Injectable()
      class Bad {
        @Schedule({ code: 'bad', cron: '99 * * * *' })
        async run(): Promise<void> {}
      }
      await expect(withProviders(Bad)).rejects.toThrow(/@Schedule on Bad\.run: cron: /);
    });

    it('fails the boot for a duplicate code, naming the class and method', async () => {
      @Injectable()
      class Twice {
        @Schedule({ code: 'twice', cron: '0 * * * *' })
        async one(): Promise<void> {}
        @Schedule({ code: 'twice', cron: '0 * * * *' })
        async two(): Promise<void> {}
      }
      await expect(withProviders(Twice)).rejects.toThrow(/@Schedule on Twice\.two: .*declared twice/);
    });

    it('declares an inherited method once, even if the provider has an alias', async () => {
      class Base {
        @Schedule({ code: 'inherited', cron: '0 * * * *' })
        async run(): Promise<void> {}
      }
      @Injectable()
      class Child extends Base {}
      const { service } = await withProviders(Child, { provide: 'alias', useExisting: Child });
      expect(service.codes()).toEqual(['inherited']);
    });

    it('ignores providers that are not class instances', async () => {
      const odd = { provide: 'odd', useValue: Object.create(null) as object };
      const throwing = {
        provide: 'throwing',
        useValue: {
          get boom(): never {
            throw new Error('read');
          },
        },
      };
      const nothing = { provide: 'nothing', useValue: null };
      const { service } = await withProviders(odd, throwing, nothing);
      expect(service.codes()).toEqual([]);
    });
  });

  describe('a tick', () => {
    it('enqueues one long-lane job for a due slot and advances the schedule', async () => {
      const { pod, tick, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *'));
      clock.advance(HOUR);
      await tick.tickOnce();
      expect(await slotJobs(pod)).toMatchObject([
        {
          code: 'hourly',
          target: 'schedule:hourly',
          lane: 'long',
          status: 'PENDING',
          dedupe_key: 'hourly:2030-01-01T01:00:00.000Z',
          payload: { slot: '2030-01-01T01:00:00.000Z' },
          next_run_at: at('01:00:00'),
        },
      ]);
      expect((await row('hourly')).next_run_at).toEqual(at('02:00:00'));
      expect(pod.eventsOf('slot_enqueued')).toEqual([
        { type: 'slot_enqueued', target: 'schedule:hourly', code: 'hourly', slot: at('01:00:00') },
      ]);
      await tick.tickOnce();
      expect(await pod.jobs.countDocuments()).toBe(1);
    });

    it('sleeps until the next known slot, for at most 15 s', async () => {
      const { tick } = await boot(slots.declaration('minutely', '* * * * *'), slots.declaration('daily', '0 0 * * *'));
      expect(await tick.tickOnce()).toBe(15 * SECOND);
      clock.advance(48 * SECOND);
      expect(await tick.tickOnce()).toBe(12 * SECOND);
      clock.advance(12 * SECOND);
      expect(await tick.tickOnce()).toBe(15 * SECOND);
    });

    it('sleeps only until the next slot of the schedule that it just enqueued', async () => {
      const { tick } = await boot(slots.declaration('often', '*/5 * * * * *'));
      clock.advance(5 * SECOND + 300);
      expect(await tick.tickOnce()).toBe(4_700);
    });

    it('makes one query if nothing is due, and none if there are no schedules', async () => {
      const many = Array.from({ length: 20 }, (_, index) => slots.declaration(`s${index}`, '0 * * * *'));
      const { pod, tick } = await boot(...many);
      expect(await pod.commandsOf(() => tick.tickOnce())).toEqual(['find']);
      const idle = await boot();
      expect(await idle.pod.commandsOf(() => idle.tick.tickOnce())).toEqual([]);
    });

    it('makes four queries per idle minute', async () => {
      const declare = [slots.declaration('daily', '0 0 * * *')];
      const { pod, tick } = await schedulePod(db, { clock, declare });
      const commands = await pod.commandsOf(async () => {
        let left = MINUTE;
        while (left > 0) {
          const delay = await tick.tickOnce();
          clock.advance(delay);
          left -= delay;
        }
      });
      expect(commands).toEqual(['find', 'find', 'find', 'find']);
    });

    it('enqueues one job per slot, without errors, when several pods tick concurrently', async () => {
      const declaration = slots.declaration('minutely', '* * * * *', { missed_slot_policy: 'run_once' });
      const pods = [await boot(declaration), await boot(declaration), await boot(declaration)];
      // Freeze the monotonic clock. The scheduler retries write conflicts for only 500 ms, which a slow machine could
      // exceed.
      const time = jest.spyOn(systemTime, 'monotonic').mockReturnValue(systemTime.monotonic());
      for (let minute = 0; minute < 5; minute++) {
        clock.advance(MINUTE);
        await Promise.all(pods.map(({ tick }) => tick.tickOnce()));
      }
      time.mockRestore();
      expect(await slotKeys(pods[0]!.pod)).toEqual(
        ['01', '02', '03', '04', '05'].map((minute) => `minutely:2030-01-01T00:${minute}:00.000Z`),
      );
      expect(pods.flatMap(({ pod }) => pod.eventsOf('slot_enqueued'))).toHaveLength(5);
      expect(pods.flatMap(({ pod }) => [...failed(pod), ...pod.eventsOf('slot_skipped')])).toEqual([]);
    });

    it('does not enqueue a finished slot again after stalling between read and write', async () => {
      const declaration = slots.declaration('hourly', '0 * * * *');
      const [stalled, live] = [await boot(declaration), await boot(declaration)];
      clock.advance(HOUR);
      const [seen] = await findSchedulesDueBy(stalled.collections, ['schedule:hourly'], clock.now(), 10);
      await live.tick.tickOnce();
      await live.pod.drain();
      expect(await live.pod.jobs.countDocuments()).toBe(0); // the job is deleted, so its dedupe key no longer applies
      await stalled.pod.module.get(DueSlots).enqueueDue([seen!], []);
      expect(await stalled.pod.jobs.countDocuments()).toBe(0);
      expect(slots.times).toEqual(['01:00:00']);
    });

    it.each([
      ['disabled', { enabled: false }],
      ['overridden', { cron_override: '30 * * * *' }],
      ['given another expression by a newer version', { cron: '30 * * * *' }],
      ['given another zone by a newer version', { timezone: 'Europe/Berlin' }],
    ])('writes nothing for a schedule that was %s after it was read', async (_, change) => {
      const { pod, collections } = await boot(slots.declaration('hourly', '0 * * * *'));
      clock.advance(HOUR);
      const [seen] = await findSchedulesDueBy(collections, ['schedule:hourly'], clock.now(), 10);
      await collections.schedules.updateOne({ code: 'hourly' }, { $set: change });
      await pod.module.get(DueSlots).enqueueDue([seen!], []);
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('changes nothing if its transaction aborts, so another pod enqueues the slot', async () => {
      const declaration = slots.declaration('hourly', '0 * * * *');
      const [dying, live] = [await boot(declaration), await boot(declaration)];
      clock.advance(HOUR);
      const enqueue = dying.pod.sideEffect.enqueueMany.bind(dying.pod.sideEffect);
      dying.pod.sideEffect.enqueueMany = async (...args) => {
        await enqueue(...args);
        throw new Error('the pod is gone');
      };
      await expect(dying.tick.tickOnce()).rejects.toThrow('the pod is gone');
      expect(await live.pod.jobs.countDocuments()).toBe(0);
      expect((await live.findSchedule('hourly')).next_run_at).toEqual(at('01:00:00'));
      await live.tick.tickOnce();
      expect(await slotKeys(live.pod)).toEqual(['hourly:2030-01-01T01:00:00.000Z']);
      expect(dying.pod.eventsOf('slot_enqueued')).toEqual([]);
    });

    it('continues with the other schedules if one fails', async () => {
      const { pod, tick } = await boot(
        slots.declaration('first', '0 * * * *'),
        slots.declaration('second', '0 * * * *'),
      );
      clock.advance(HOUR);
      const enqueue = pod.sideEffect.enqueueMany.bind(pod.sideEffect);
      pod.sideEffect.enqueueMany = (items, tx) =>
        items[0]!.target === 'schedule:first' ? Promise.reject(new Error('no')) : enqueue(items, tx);
      await expect(tick.tickOnce()).rejects.toThrow('no');
      expect(await slotKeys(pod)).toEqual(['second:2030-01-01T01:00:00.000Z']);
    });

    it("never repeats a slot if a pod's clock is slightly behind", async () => {
      const { pod, tick, admin } = await boot(slots.declaration('hourly', '0 * * * *'));
      clock.advance(HOUR);
      await tick.tickOnce();
      await pod.drain();
      const behind = await schedulePod(db, {
        clock: new FakeClock(at('00:59:59').getTime()),
        declare: [slots.declaration('hourly', '0 * * * *')],
      });
      await admin.disable('hourly', 'test');
      await behind.admin.enable('hourly', 'test');
      expect((await behind.findSchedule('hourly')).next_run_at).toEqual(at('02:00:00'));
    });
  });

  describe('missed slots', () => {
    it('run_once: runs the newest slot and records the others as missed', async () => {
      const { pod, tick, findSchedule: row } = await boot(slots.declaration('ten', '*/10 * * * *'));
      clock.advance(HOUR + 5 * MINUTE);
      await tick.tickOnce();
      expect(await slotKeys(pod)).toEqual(['ten:2030-01-01T01:00:00.000Z']);
      expect(await row('ten')).toMatchObject({
        next_run_at: at('01:10:00'),
        last_skipped_at: at('00:50:00'),
        last_skip_reason: 'missed',
      });
      expect(pod.eventsOf('slot_skipped')).toEqual([
        {
          type: 'slot_skipped',
          target: 'schedule:ten',
          code: 'ten',
          first: at('00:10:00'),
          slot: at('00:50:00'),
          at: 'tick',
          reason: 'missed',
        },
      ]);
    });

    it('run_once: runs a single late slot', async () => {
      const { pod, tick, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *'));
      clock.advance(HOUR + 40 * MINUTE);
      await tick.tickOnce();
      await pod.drain();
      expect(slots.times).toEqual(['01:00:00']);
      expect((await row('hourly')).last_skipped_at).toBeUndefined();
    });

    it('skip: skips and records a slot that is more than 60 s late', async () => {
      const { pod, tick, findSchedule: row } = await boot(slots.declaration('five', '*/5 * * * *'));
      clock.advance(16 * MINUTE + 1);
      await tick.tickOnce();
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(await row('five')).toMatchObject({
        next_run_at: at('00:20:00'),
        last_skipped_at: at('00:15:00'),
        last_skip_reason: 'late',
      });
      expect(pod.eventsOf('slot_skipped')).toMatchObject([{ first: at('00:05:00'), slot: at('00:15:00'), at: 'tick' }]);
    });

    it('skip: runs the newest slot if it is at most 60 s late', async () => {
      const { pod, tick, findSchedule: row } = await boot(slots.declaration('five', '*/5 * * * *'));
      clock.advance(16 * MINUTE);
      await tick.tickOnce();
      expect(await slotKeys(pod)).toEqual(['five:2030-01-01T00:15:00.000Z']);
      expect(await row('five')).toMatchObject({ last_skipped_at: at('00:10:00'), last_skip_reason: 'missed' });
    });

    it('still run if an admin overrides the expression first', async () => {
      const { pod, tick, admin, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *'));
      clock.advance(HOUR + 2 * MINUTE);
      await admin.override('hourly', '0 5 * * *', 'test');
      await tick.tickOnce();
      await pod.drain();
      expect(slots.times).toEqual(['01:00:00']);
      expect((await row('hourly')).next_run_at).toEqual(at('05:00:00'));
    });

    it('are not caught up after a schedule is re-enabled, but an already enqueued slot runs', async () => {
      const { pod, tick, admin, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *'));
      clock.advance(HOUR);
      await tick.tickOnce();
      await admin.disable('hourly', 'test');
      clock.advance(3 * HOUR);
      await tick.tickOnce();
      await pod.drain();
      expect(slots.times).toEqual(['01:00:00']);
      await admin.enable('hourly', 'test');
      expect((await row('hourly')).next_run_at).toEqual(at('05:00:00'));
      await tick.tickOnce();
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('leave only one waiting job while the target is paused', async () => {
      const { pod, tick, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *'));
      const targets = pod.collections.targets;
      const paused = { state: 'paused', since: at('00:00:00'), reason: 'works', by: 'admin' } as const;
      await targets.insertOne({ _id: 'schedule:hourly', ...paused });
      for (let hour = 0; hour < 4; hour++) {
        clock.advance(HOUR);
        await tick.tickOnce();
      }
      expect(await slotKeys(pod)).toEqual(['hourly:2030-01-01T01:00:00.000Z']);
      expect(await row('hourly')).toMatchObject({
        next_run_at: at('05:00:00'),
        last_skipped_at: at('04:00:00'),
        last_skip_reason: 'target_paused',
      });
      expect(pod.eventsOf('slot_skipped').map(({ reason }) => reason)).toEqual(Array(3).fill('target_paused'));
      await targets.updateOne({ _id: 'schedule:hourly' }, { $set: { state: 'open' } });
      clock.advance(HOUR);
      await tick.tickOnce();
      expect(await slotKeys(pod)).toHaveLength(2);
    });

    it('are enqueued for a paused target if only a "Run now" job is waiting', async () => {
      const { pod, tick, admin } = await boot(slots.declaration('hourly', '0 * * * *'));
      const paused = { state: 'paused', since: at('00:00:00'), reason: 'works', by: 'admin' } as const;
      await pod.collections.targets.insertOne({ _id: 'schedule:hourly', ...paused });
      await admin.runNow('hourly', 'test');
      clock.advance(HOUR);
      await tick.tickOnce();
      expect(await slotKeys(pod)).toEqual(['hourly:2030-01-01T01:00:00.000Z', expect.stringMatching(/^hourly:now:/)]);
    });

    it('run after an invalid override is cleared, which is reported once and blocks no other schedule', async () => {
      const {
        pod,
        tick,
        admin,
        collections,
        findSchedule: row,
      } = await boot(slots.declaration('bad', '0 * * * *'), slots.declaration('good', '0 * * * *'));
      await collections.schedules.updateOne({ code: 'bad' }, { $set: { cron_override: '99 * * * *' } });
      clock.advance(HOUR);
      await tick.tickOnce();
      await tick.tickOnce();
      expect(await slotKeys(pod)).toEqual(['good:2030-01-01T01:00:00.000Z']);
      expect(pod.eventsOf('schedule_broken')).toMatchObject([{ code: 'bad', error: { code: 'invalid_cron' } }]);
      expect(failed(pod)).toEqual([]);
      await admin.clearOverride('bad', 'test');
      await tick.tickOnce();
      expect(await slotKeys(pod)).toContain('bad:2030-01-01T01:00:00.000Z');
      expect((await row('bad')).next_run_at).toEqual(at('02:00:00'));
    });

    it('are reported as schedule_broken if the stored time zone is invalid', async () => {
      const { pod, tick, collections } = await boot(slots.declaration('bad', '0 * * * *'));
      await collections.schedules.updateOne({ code: 'bad' }, { $set: { timezone: 'Mars/Olympus' } });
      clock.advance(HOUR);
      await tick.tickOnce();
      expect(pod.eventsOf('schedule_broken')).toMatchObject([{ error: { code: 'invalid_timezone' } }]);
      expect(failed(pod)).toEqual([]);
    });
  });

  describe('a run', () => {
    it('is recovered by another pod after a crash', async () => {
      const dying = await boot(slots.declaration('hourly', '0 * * * *'));
      let started = (): void => undefined;
      const running = new Promise<void>((resolve) => (started = resolve));
      slots.work = () => {
        started();
        return new Promise(() => undefined);
      };
      clock.advance(HOUR);
      await dying.tick.tickOnce();
      await dying.pod.longLane.startOnce();
      await running;
      await dying.pod.crash();
      slots.work = () => undefined;
      const live = await boot(slots.declaration('hourly', '0 * * * *'));
      clock.advance(5 * MINUTE);
      expect(await live.pod.sweeper.sweep()).toBe(1);
      await live.pod.drain();
      expect(slots.times).toEqual(['01:00:00', '01:00:00']);
      expect(await slotJobs(live.pod)).toEqual([]);
    });

    const advanceAndTick = async ({ tick }: SchedulePod, ms = HOUR): Promise<void> => {
      clock.advance(ms);
      await tick.tickOnce();
    };

    describe.each(['skip', 'run_once'] as const)('that has started is never skipped as late: %s', (policy) => {
      const declare = () => slots.declaration('ten', '*/10 * * * *', { missed_slot_policy: policy });

      /** Boots a pod whose schedule handler calls the given function. Resolves when that handler has started. */
      const running = async (work: (run: SlotRun) => unknown): Promise<SchedulePod> => {
        const app = await boot(declare());
        const called = new Promise<void>((resolve) => {
          slots.work = (run) => {
            resolve();
            return work(run);
          };
        });
        await advanceAndTick(app, 10 * MINUTE);
        await app.pod.longLane.startOnce();
        await called;
        return app;
      };

      /**
       * Advances the clock to the next scheduled time (00:20), and only then recovers the interrupted job of 00:10.
       * Expects both jobs to run.
       */
      const expectFinished = async (live: SchedulePod): Promise<void> => {
        slots.work = () => undefined;
        await advanceAndTick(live, at('00:20:00').getTime() - clock.now().getTime());
        await live.pod.sweeper.sweep();
        await live.pod.drain();
        expect(slots.times.slice(1).sort()).toEqual(['00:10:00', '00:20:00']);
        expect(live.pod.eventsOf('slot_skipped')).toEqual([]);
        expect(await live.pod.jobs.countDocuments()).toBe(0);
      };

      it('runs again after its pod was killed', async () => {
        const dying = await running(() => new Promise(() => undefined));
        await dying.pod.crash();
        await expectFinished(await boot(declare()));
      });

      it.each([
        [
          'aborted',
          ({ ctx }: SlotRun) => new Promise((_, reject) => ctx.signal.addEventListener('abort', reject)),
          [],
          'PENDING',
        ],
        // If the handler ignores the abort signal, its job stays RUNNING until the process exits.
        ['ignored the signal', () => new Promise(() => undefined), [ABORT_TIMEOUT_MS], 'RUNNING'],
      ])('runs again after a shutdown in which the handler %s', async (_, work, more, status) => {
        const old = await running(work);
        const stopped = old.pod.longLane.stop(25 * SECOND);
        for (const wait of [25 * SECOND, ...more]) {
          await Promise.race([clock.waitForTimer(wait), stopped]);
          clock.advance(wait);
        }
        await stopped;
        expect(await slotJobs(old.pod)).toMatchObject([{ status, attempts: 0, crashes: 0 }]);
        await old.pod.crash();
        await expectFinished(await boot(declare()));
      });

      it('runs again after its target was unreachable', async () => {
        const app = await running(() => {
          throw new TargetUnreachable('refused');
        });
        await app.pod.longLane.idle();
        expect(await slotJobs(app.pod)).toMatchObject([{ status: 'PENDING', attempts: 0 }]);
        slots.work = () => undefined;
        clock.advance(5 * MINUTE);
        await app.pod.drain();
        expect(slots.times).toEqual(['00:10:00', '00:10:00']);
        expect(app.pod.eventsOf('slot_skipped')).toEqual([]);
      });
    });

    it('receives its slot as a Date and is recorded on the schedule', async () => {
      const app = await boot(slots.declaration('hourly', '0 * * * *'));
      slots.work = () => clock.advance(1_500);
      await advanceAndTick(app);
      await app.pod.drain();
      expect(slots.runs).toMatchObject([
        { slot: at('01:00:00'), job: { payload: { slot: '2030-01-01T01:00:00.000Z' } } },
      ]);
      expect(await app.findSchedule('hourly')).toMatchObject({
        last_run_at: at('01:00:00'),
        last_run: { started_at: at('01:00:00'), ms: 1_500, result: 'success' },
        last_success_at: at('01:00:00'),
        runs: [{ slot: at('01:00:00'), result: 'success', started_at: at('01:00:00'), ms: 1_500, attempts: 1 }],
      });
      expect(await app.pod.jobs.countDocuments()).toBe(0);
    });

    it('stays in last_run if the write for the previous run is applied late', async () => {
      const { collections, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *'));
      const record = (time: string, ms: number): Promise<void> =>
        recordRun(collections, 'hourly', { slot: at(time), started_at: at(time), ms, result: 'success', attempts: 1 });
      await record('02:00:00', 2);
      await record('01:00:00', 1);
      expect(await row('hourly')).toMatchObject({ last_run_at: at('02:00:00'), last_run: { ms: 2 } });
      await record('03:00:00', 3);
      expect(await row('hourly')).toMatchObject({ last_run_at: at('03:00:00'), last_run: { ms: 3 } });
    });

    it('stays recorded as a success if a stalled pod fails the same slot later', async () => {
      const { collections, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *'));
      const record = (started: string, result: 'success' | 'failure'): Promise<void> =>
        recordRun(collections, 'hourly', { slot: at('02:00:00'), started_at: at(started), ms: 1, result, attempts: 1 });
      await record('02:06:00', 'success');
      await record('02:00:00', 'failure');
      expect((await row('hourly')).runs).toMatchObject([{ started_at: at('02:06:00'), result: 'success' }]);
      await record('02:09:00', 'failure');
      expect((await row('hourly')).runs).toMatchObject([{ started_at: at('02:09:00'), result: 'failure' }]);
    });

    it('becomes DEAD after retry_count attempts and does not block the next slot', async () => {
      const app = await boot(slots.declaration('hourly', '0 * * * *', { retry_count: 3 }));
      slots.work = () => {
        throw new Error('no');
      };
      await advanceAndTick(app);
      for (const wait of [0, MINUTE, 2 * MINUTE, 4 * MINUTE]) {
        clock.advance(wait);
        await app.pod.drain();
      }
      expect(slots.runs.map(({ ctx }) => ctx.attempt)).toEqual([1, 2, 3]);
      expect(await slotJobs(app.pod)).toMatchObject([{ status: 'DEAD', attempts: 3 }]);
      const failed = { last_run: { result: 'failure' }, last_run_at: at('01:00:00') };
      expect(await app.findSchedule('hourly')).toMatchObject({
        ...failed,
        runs: [{ slot: at('01:00:00'), result: 'failure', attempts: 3, error: 'no' }],
      });
      slots.work = () => undefined;
      await advanceAndTick(app);
      await app.pod.drain();
      expect(slots.times.at(-1)).toBe('02:00:00');
    });

    it.each([
      ['was postponed', new JobPostponed({ delay_ms: SECOND })],
      ['found its target unreachable', new TargetUnreachable('refused')],
      ['had an unknown outcome', new TargetOutcomeUnknown('silence')],
    ])('that %s uses no attempt and is not recorded as a failure', async (_, error) => {
      const app = await boot(slots.declaration('hourly', '0 * * * *', { retry_count: 1 }));
      slots.work = () => {
        throw error;
      };
      await advanceAndTick(app);
      await app.pod.drain();
      expect(await slotJobs(app.pod)).toMatchObject([{ status: 'PENDING', attempts: 0 }]);
      expect(await app.findSchedule('hourly')).not.toHaveProperty('runs');
      expect(await app.findSchedule('hourly')).not.toHaveProperty('last_run');
    });

    it('is not recorded as a failure if shutdown interrupts it, unless it throws JobRejected', async () => {
      const codes = ['aborted', 'rejected'];
      const app = await boot(...codes.map((code) => slots.declaration(code, '0 * * * *', { retry_count: 1 })));
      const running = new Promise<void>((bothRun) => {
        slots.work = ({ job, ctx: { signal } }) => {
          if (slots.runs.length === codes.length) bothRun();
          const error = (): Error => (job.code === 'aborted' ? (signal.reason as Error) : new JobRejected('never'));
          return new Promise((_, reject) => signal.addEventListener('abort', () => reject(error())));
        };
      });
      await advanceAndTick(app);
      await app.pod.longLane.startOnce();
      await running;
      const stopped = app.pod.longLane.stop(25 * SECOND);
      await clock.waitForTimer(25 * SECOND);
      clock.advance(25 * SECOND);
      clock.release(); // let timers run, because a failed write is retried after a delay
      await stopped;
      expect(await app.findSchedule('aborted')).not.toHaveProperty('runs');
      expect(await app.findSchedule('rejected')).toMatchObject({ runs: [{ result: 'failure', error: 'never' }] });
    });

    it('that fails every time leaves only the ten newest dead jobs', async () => {
      const app = await boot(slots.declaration('hourly', '0 * * * *', { retry_count: 1 }));
      slots.work = () => {
        throw new Error('no');
      };
      for (let slot = 1; slot <= 13; slot++) {
        await advanceAndTick(app);
        await app.pod.drain();
      }
      const dead = await app.pod.jobs.find({ status: 'DEAD' }, { sort: { _id: 1 } }).toArray();
      const times = dead.map(({ payload }) => (payload as { slot: string }).slot.slice(11, 13));
      // Eleven dead jobs remain instead of ten, because the last job became DEAD after the scheduler's last cleanup.
      expect(times).toEqual(['03', '04', '05', '06', '07', '08', '09', '10', '11', '12', '13']);
      expect(app.pod.eventsOf('expired')).toEqual([
        { type: 'expired', rows: 1 },
        { type: 'expired', rows: 1 },
      ]);
    });

    it('does not block other schedules if its dead job is locked', async () => {
      const declare = ['a', 'b'].map((code) => slots.declaration(code, '0 * * * *', { retry_count: 1 }));
      const app = await boot(...declare);
      slots.work = () => {
        throw new Error('no');
      };
      for (let slot = 1; slot <= 11; slot++) {
        await advanceAndTick(app);
        await app.pod.drain();
      }
      await stuck.hold('jobs', { code: 'a', status: 'DEAD' });
      await advanceAndTick(app);
      expect(await app.pod.jobs.distinct('code', { status: 'PENDING' })).toEqual(['a', 'b']);
      await stuck.end();
      await app.pod.drain();
      await advanceAndTick(app);
      expect(await app.pod.jobs.countDocuments({ code: 'a', status: 'DEAD' })).toBe(10);
    });

    it('that exceeds its timeout runs only once, and the next slot waits for it', async () => {
      const app = await boot(slots.declaration('hourly', '0 * * * *'));
      let end = (): void => undefined;
      slots.work = () => new Promise<void>((resolve) => (end = resolve));
      await advanceAndTick(app);
      await app.pod.longLane.startOnce();
      for (let minute = 0; minute < 150; minute++) {
        clock.advance(MINUTE);
        await app.pod.claimRenewal.poll();
        if (minute % 30 === 0) await app.tick.tickOnce();
      }
      await app.pod.longLane.startOnce();
      expect(slots.times).toEqual(['01:00:00']);
      slots.work = () => undefined;
      end();
      await app.pod.longLane.idle();
      await app.pod.drain();
      expect(slots.times).toEqual(['01:00:00', '03:00:00']);
      expect(await app.pod.jobs.countDocuments()).toBe(0);
    });

    it('uses the timeout_ms and keep_dead_ms of its schedule', async () => {
      const rules = { timeout_ms: 5 * HOUR, keep_dead_ms: 7 * 24 * HOUR, retry_count: 1 };
      const app = await boot(slots.declaration('hourly', '0 * * * *', rules));
      expect(await app.findSchedule('hourly')).not.toHaveProperty('timeout_ms');
      let signal: AbortSignal | undefined;
      slots.work = (run) => {
        signal = run.ctx.signal;
        return new Promise((_, reject) => signal!.addEventListener('abort', () => reject(signal!.reason as Error)));
      };
      await advanceAndTick(app);
      await app.pod.longLane.startOnce();
      for (let minute = 0; minute < 300; minute++) {
        expect(signal!.aborted).toBe(false);
        clock.advance(MINUTE);
        await app.pod.claimRenewal.poll();
      }
      await app.pod.longLane.idle();
      const expire_at = new Date(clock.now().getTime() + rules.keep_dead_ms);
      expect(await slotJobs(app.pod)).toMatchObject([{ status: 'DEAD', attempts: 1, expire_at }]);
      expect(await app.findSchedule('hourly')).toMatchObject({ runs: [{ result: 'failure', attempts: 1 }] });
    });

    it('skip: is skipped as late if it starts more than 60 s late', async () => {
      const app = await boot(slots.declaration('five', '*/5 * * * *'));
      await advanceAndTick(app, 5 * MINUTE);
      clock.advance(MINUTE + 1);
      await app.pod.drain();
      expect(slots.runs).toEqual([]);
      expect(await app.pod.jobs.countDocuments()).toBe(0);
      expect(await app.findSchedule('five')).toMatchObject({
        last_skipped_at: at('00:05:00'),
        last_skip_reason: 'late',
      });
      expect(app.pod.eventsOf('slot_skipped')).toEqual([
        {
          type: 'slot_skipped',
          target: 'schedule:five',
          code: 'five',
          slot: at('00:05:00'),
          at: 'run',
          reason: 'late',
        },
      ]);
      // A skipped run must not be reported as a success, because alerts rely on this result.
      expect(app.pod.eventsOf('run_ended')).toMatchObject([{ result: 'skipped' }]);
    });

    it('is postponed by a second without using an attempt if it is late and the schedule cannot be read', async () => {
      const app = await boot(slots.declaration('hourly', '0 * * * *', { retry_count: 1 }));
      await advanceAndTick(app);
      clock.advance(MINUTE + 1);
      const { schedules } = app.collections;
      Object.defineProperty(schedules, 'findOne', { value: () => Promise.reject(new Error('away')) });
      await app.pod.drain();
      expect(slots.runs).toEqual([]);
      expect(await slotJobs(app.pod)).toMatchObject([{ status: 'PENDING', attempts: 0 }]);
      expect(failed(app.pod)).toMatchObject([{ loop: 'notes of schedule hourly' }]);
      clock.advance(SECOND);
      await app.pod.drain();
      expect(slots.times).toEqual(['01:00:00']);
      expect(await app.pod.jobs.countDocuments()).toBe(0);
    });

    it('skip: runs if it starts exactly 60 s late', async () => {
      const app = await boot(slots.declaration('five', '*/5 * * * *'));
      await advanceAndTick(app, 5 * MINUTE);
      clock.advance(MINUTE);
      await app.pod.drain();
      expect(slots.times).toEqual(['00:05:00']);
    });

    it('skip: is skipped as previous_slot_running if the previous run delayed it', async () => {
      const app = await boot(slots.declaration('five', '*/5 * * * *'));
      slots.work = async () => {
        clock.advance(7 * MINUTE); // this job runs from 00:05 to 00:12, past the next scheduled time (00:10)
        slots.work = () => undefined;
        clock.advance(-2 * MINUTE);
        await app.tick.tickOnce();
        clock.advance(2 * MINUTE);
      };
      await advanceAndTick(app, 5 * MINUTE);
      await app.pod.drain();
      expect(slots.times).toEqual(['00:05:00']);
      expect(await app.findSchedule('five')).toMatchObject({
        last_skipped_at: at('00:10:00'),
        last_skip_reason: 'previous_slot_running',
      });
    });

    it('run_once: runs late only if no newer slot is waiting', async () => {
      const app = await boot(slots.declaration('ten', '*/10 * * * *'));
      await advanceAndTick(app, 10 * MINUTE);
      await advanceAndTick(app, 10 * MINUTE);
      await advanceAndTick(app, 10 * MINUTE);
      expect(await slotKeys(app.pod)).toHaveLength(3);
      await app.pod.drain();
      expect(slots.times).toEqual(['00:30:00']);
      expect(await app.findSchedule('ten')).toMatchObject({
        last_skipped_at: at('00:20:00'),
        last_skip_reason: 'newer_slot_waiting',
      });
      clock.advance(3 * MINUTE);
      await advanceAndTick(app, 7 * MINUTE);
      clock.advance(9 * MINUTE);
      await app.pod.drain();
      expect(slots.times).toEqual(['00:30:00', '00:40:00']);
    });

    it('is not skipped as late on a retry', async () => {
      const app = await boot(slots.declaration('five', '*/5 * * * *'));
      slots.work = ({ ctx }) => {
        if (ctx.attempt === 1) throw new Error('not yet');
      };
      await advanceAndTick(app, 5 * MINUTE);
      await app.pod.drain();
      clock.advance(4 * MINUTE);
      await app.pod.drain();
      expect(slots.times).toEqual(['00:05:00', '00:05:00']);
      expect((await app.findSchedule('five')).last_skipped_at).toBeUndefined();
    });

    const retryOne = ({ pod }: SchedulePod, job: JobDoc) =>
      inTransaction(pod.connection, ({ session }) => retryDeadJob(session, pod.host, job, clock.now()));
    const retryMany = ({ pod }: SchedulePod, job: JobDoc) =>
      inTransaction(pod.connection, ({ session }) => retryDeadBatch(session, pod.host, [job], clock.now()));

    it.each([
      ['skip, single retry', 'skip', retryOne],
      ['skip, bulk retry', 'skip', retryMany],
      ['run_once with a newer slot waiting, single retry', 'run_once', retryOne],
      ['run_once with a newer slot waiting, bulk retry', 'run_once', retryMany],
    ] as const)('is not skipped as late when an admin retries its dead job: %s', async (_, policy, retry) => {
      const app = await boot(slots.declaration('five', '*/5 * * * *', { retry_count: 1, missed_slot_policy: policy }));
      slots.work = () => {
        throw new Error('no');
      };
      await advanceAndTick(app, 5 * MINUTE);
      await app.pod.drain();
      const [dead] = await slotJobs(app.pod);
      expect(dead).toMatchObject({ status: 'DEAD' });
      slots.work = () => undefined;
      clock.advance(2 * MINUTE);
      await retry(app, dead!);
      if (policy === 'run_once') await advanceAndTick(app, 3 * MINUTE);
      await app.pod.drain();
      expect(slots.times.filter((time) => time === '00:05:00')).toHaveLength(2);
      expect(slots.runs.find(({ job }) => job.retried_at)).toMatchObject({ ctx: { attempt: 1 } });
      expect(await app.findSchedule('five')).not.toHaveProperty('last_skip_reason');
      expect(await app.pod.jobs.countDocuments()).toBe(0);
    });

    it('from "Run now" is never late and does not count as a slot', async () => {
      const app = await boot(slots.declaration('five', '*/5 * * * *'));
      await app.admin.runNow('five', 'test');
      clock.advance(3 * MINUTE);
      await app.pod.drain();
      expect(slots.runs).toMatchObject([{ slot: at('00:00:00'), job: { payload: { run_now: true } } }]);
      const stored = await app.findSchedule('five');
      expect(stored.last_run).toMatchObject({ result: 'success' });
      expect(stored.last_run_at).toBeUndefined();
      expect(stored.next_run_at).toEqual(at('00:05:00'));
    });

    it('keeps its outcome if the run history cannot be written', async () => {
      const app = await boot(slots.declaration('hourly', '0 * * * *'));
      const { schedules } = app.collections;
      await advanceAndTick(app);
      Object.defineProperty(schedules, 'updateOne', { value: () => Promise.reject(new Error('away')) });
      await app.pod.drain();
      expect(await app.pod.jobs.countDocuments()).toBe(0);
      expect(failed(app.pod)).toMatchObject([{ loop: 'notes of schedule hourly' }]);
    });

    it('never overlaps a run of the same schedule on any pod, while other schedules run', async () => {
      let release = (): void => undefined;
      const held = new Promise<void>((resolve) => (release = resolve));
      let started = (): void => undefined;
      const running = new Promise<void>((resolve) => (started = resolve));
      slots.work = ({ job }) => {
        if (job.code !== 'slow') return undefined;
        started();
        return held;
      };
      const declare = [slots.declaration('slow', '*/10 * * * *'), slots.declaration('quick', '*/10 * * * *')];
      const [one, two] = [await boot(...declare), await boot(...declare)];
      await advanceAndTick(one, 10 * MINUTE);
      const first = one.pod.longLane.runOnce();
      await running;
      await advanceAndTick(two, 10 * MINUTE);
      for (let round = 0; round < 3; round++) await two.pod.longLane.runOnce();
      expect(slots.runs.filter(({ job }) => job.code === 'slow')).toHaveLength(1);
      expect(slots.runs.filter(({ job }) => job.code === 'quick').length).toBeGreaterThanOrEqual(2);
      release();
      await first;
      await two.pod.drain();
      expect(slots.runs.filter(({ job }) => job.code === 'slow').map(({ slot }) => slot)).toEqual([
        at('00:10:00'),
        at('00:20:00'),
      ]);
    });
  });

  describe('an admin change that races with a tick', () => {
    /** Blocks the next admin write until `release` is called. `held` resolves when the write is blocked. */
    const holdChange = ({ collections }: SchedulePod): { held: Promise<void>; release(): void } => {
      const { schedules } = collections;
      const write = schedules.findOneAndUpdate.bind(schedules) as (...args: unknown[]) => Promise<unknown>;
      let release = (): void => undefined;
      let arrived = (): void => undefined;
      const open = new Promise<void>((resolve) => (release = resolve));
      const held = new Promise<void>((resolve) => (arrived = resolve));
      schedules.findOneAndUpdate = (async (...args: unknown[]) => {
        schedules.findOneAndUpdate = write as never;
        arrived();
        await open;
        return write(...args);
      }) as never;
      return { held, release: () => release() };
    };

    it.each([
      ['setting an override', '0 */1 * * *', (pod: SchedulePod) => pod.admin.override('hourly', '0 */1 * * *', 'test')],
      ['clearing an override', undefined, (pod: SchedulePod) => pod.admin.clearOverride('hourly', 'test')],
    ])('%s does not repeat the slot that ran', async (_, cron_override, change) => {
      const declaration = slots.declaration('hourly', '0 * * * *');
      const [stalled, live] = [await boot(declaration), await boot(declaration)];
      if (!cron_override) await live.admin.override('hourly', '0 */1 * * *', 'test');
      clock.advance(HOUR - SECOND);
      const { held, release } = holdChange(stalled);
      const changing = change(stalled);
      await held;
      clock.advance(SECOND);
      await live.tick.tickOnce();
      await live.pod.drain();
      release();
      await changing;
      await live.tick.tickOnce();
      await live.pod.drain();
      expect(slots.times).toEqual(['01:00:00']);
      const stored = await live.findSchedule('hourly');
      expect(stored.next_run_at).toEqual(at('02:00:00'));
      expect(stored.cron_override).toBe(cron_override);
    });
  });

  describe('the store', () => {
    it.each([
      ['its expression', { cron: '30 * * * *' }],
      ['its time zone', { timezone: 'Europe/Berlin' }],
      ['its override', { cron_override: '30 * * * *' }],
      ['its enabled flag', { enabled: false }],
      ['its last_slot_at', { last_slot_at: at('01:00:00') }],
    ])('does not update a schedule if %s changed since it was read', async (_, change) => {
      const { pod, collections, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *'));
      const seen = await row('hourly');
      await collections.schedules.updateOne({ code: 'hourly' }, { $set: change });
      const before = await row('hourly');
      const update = { enabled: true, next_run_at: at('00:59:00') };
      const byAdmin = await inTransaction(pod.connection, ({ session }) =>
        changeSchedule(collections, seen, update, clock.now(), session),
      );
      const { code, target, cron, timezone, missed_slot_policy } = seen;
      const declared = { code, target, cron, timezone, missed_slot_policy, retry_count: 9 };
      const byBoot = await updateDeclared(collections, seen, declared, at('00:59:00'), clock.now());
      expect([byAdmin, byBoot]).toEqual([null, false]);
      expect(await row('hourly')).toEqual(before);
    });

    it('updates a schedule whose override is null, so that pods can boot', async () => {
      const first = await boot(slots.declaration('hourly', '0 * * * *'));
      await first.collections.schedules.updateOne({ code: 'hourly' }, { $set: { cron_override: null as never } });
      await first.pod.close();
      const { admin, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *', { retry_count: 7 }));
      expect(await row('hourly')).toMatchObject({ retry_count: 7 });
      await admin.clearOverride('hourly', 'test');
      expect(await row('hourly')).not.toHaveProperty('cron_override');
    });

    it('does not overwrite a newer skip with an older one', async () => {
      const { collections, findSchedule: row } = await boot(slots.declaration('hourly', '0 * * * *'));
      await recordSkip(collections, 'hourly', at('02:00:00'), 'late');
      await recordSkip(collections, 'hourly', at('01:00:00'), 'previous_slot_running');
      expect(await row('hourly')).toMatchObject({ last_skipped_at: at('02:00:00'), last_skip_reason: 'late' });
    });

    it('applies only one of twenty concurrent advances based on the same read', async () => {
      const { pod, collections } = await boot(slots.declaration('hourly', '0 * * * *'));
      const [seen] = await findSchedulesDueBy(collections, ['schedule:hourly'], at('01:00:00'), 10);
      const step = { schedule: seen!, newest: at('01:00:00'), next: at('02:00:00') };
      const won = await Promise.all(
        Array.from({ length: 20 }, () =>
          inTransaction(pod.connection, ({ session }) => advance(collections, [step], clock.now(), session)),
        ),
      );
      expect(won.filter(Boolean)).toHaveLength(1);
    });
  });
});
