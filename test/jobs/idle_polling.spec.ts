import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { Job } from '../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import { SchedulesModule, SchedulesService } from '../../src/entries/schedules.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase } from '../support/test_pod.js';
import { CommandTracker } from '../support/mongo_command_tracker.js';

const MINUTE = 60_000;

/** Declares 20 yearly schedules, so that none becomes due during the test. */
class YearlySchedules {
  constructor(schedules: SchedulesService) {
    for (let index = 0; index < 20; index++) {
      schedules.declare({ code: `quiet_${index}`, cron: '0 0 1 6 *', handler: async () => undefined });
    }
  }
}

describe('an idle pod with its loops running, 10 targets and 20 schedules', () => {
  const db = new TestDatabase();
  afterAll(() => db.drop());

  it('sends less than one database command per second in total', async () => {
    const clock = new FakeClock();
    const targets = Array.from({ length: 10 }, (_, index): JobTargetOptions => {
      return { name: `idle:${index}`, lane: index % 2 ? 'long' : 'fast', handler: async () => undefined };
    });
    const pod = await db.pod({ workers: 'on', partitions: 64 }, targets, clock, {
      imports: [SchedulesModule.forRoot({})],
      providers: [
        {
          provide: YearlySchedules,
          useFactory: (schedules: SchedulesService) => new YearlySchedules(schedules),
          inject: [SchedulesService],
        },
      ],
    });
    const traffic = new CommandTracker(pod);
    await traffic.advance(clock, MINUTE); // let the pod acquire its partitions and reach its longest poll interval
    expect(pod.leases.readable()).toHaveLength(64);
    traffic.names.length = 0;
    const syncs = clock.syncs;
    await traffic.advance(clock, 2 * MINUTE);
    expect(traffic.names.length).toBeGreaterThan(60); // proves that the loops were running
    expect(traffic.names.length + clock.syncs - syncs).toBeLessThan(120);
  }, 60_000);
});

describe('a lane that was idle', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  const TOLERANCE_MS = 100;

  it.each([
    ['fast', 8_500],
    ['fast', 300],
    ['long', 8_500],
    ['long', 3_300],
  ] as const)('starts a delayed job and its retry on time (%s lane, delay %i ms)', async (lane, delay_ms) => {
    const clock = new FakeClock();
    const starts: number[] = [];
    const handler = async (): Promise<void> => {
      starts.push(clock.monotonic());
      if (starts.length === 1) throw new Error('once more');
    };
    const pod = await db.pod(
      { workers: 'on', retry: { delays_ms: [4_300], jitter: 0 } },
      [{ name: 'test:late', lane, handler }],
      clock,
    );
    const traffic = new CommandTracker(pod);
    await traffic.advance(clock, MINUTE); // let the lane reach its longest poll interval
    const enqueued = clock.monotonic();
    await pod.sideEffect.enqueue('test:late', 1, { delay_ms });
    await traffic.settled();
    await traffic.advance(clock, 2 * delay_ms + 10_000, TOLERANCE_MS);
    expect(starts).toHaveLength(2);
    expect(starts[0]! - enqueued - delay_ms).toBeLessThanOrEqual(TOLERANCE_MS);
    expect(starts[1]! - starts[0]! - 4_300).toBeLessThanOrEqual(TOLERANCE_MS);
  });

  it.each([1_500, 3_400])(
    'starts a job on time while another target is at its concurrency limit (delay %i ms)',
    async (delay_ms) => {
      const clock = new FakeClock();
      let end = (): void => undefined;
      const ended = new Promise<void>((resolve) => (end = resolve));
      let started = Infinity;
      const full: JobTargetOptions = { name: 'test:full', lane: 'long', concurrency: 1, handler: () => ended };
      const quick: JobTargetOptions = {
        name: 'test:quick',
        lane: 'long',
        handler: async () => void (started = clock.monotonic()),
      };
      const pod = await db.pod({ workers: 'on' }, [full, quick], clock);
      const traffic = new CommandTracker(pod);
      await pod.sideEffect.enqueueMany([1, 2, 3].map((payload) => ({ target: full.name, payload })));
      await traffic.advance(clock, 500, TOLERANCE_MS);
      const enqueued = clock.monotonic();
      await pod.sideEffect.enqueue(quick.name, 1, { delay_ms });
      await traffic.settled();
      await traffic.advance(clock, 10_000, TOLERANCE_MS);
      end();
      // Another target has a backlog, so the lane polls once per second. The job may therefore start up to 1 s late.
      expect(started - enqueued - delay_ms).toBeLessThanOrEqual(1_000);
    },
  );

  it.each(['fast', 'long'] as const)('finds due jobs among many jobs that are due soon (%s lane)', async (lane) => {
    const clock = new FakeClock();
    const seen: unknown[] = [];
    const handler = async ({ payload }: Job): Promise<void> => void seen.push(payload);
    const targets = ['a:soon', 'b:due'].map((name): JobTargetOptions => ({ name, lane, handler }));
    const pod = await db.pod({ partitions: 1, hints: 'off' }, targets, clock);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueueMany([
      ...Array.from({ length: 300 }, () => ({
        target: 'a:soon',
        payload: 'soon',
        delay_ms: 3_000,
        priority: 3 as const,
      })),
      { target: 'a:soon', payload: 'low', priority: 1 },
      { target: 'b:due', payload: 'due' },
    ]);
    await (lane === 'fast' ? pod.lane : pod.longLane).runOnce();
    expect(new Set(seen)).toEqual(new Set(['due', 'low']));
  });

  it.each(['fast', 'long'] as const)('wakes up for the earliest job among many later jobs (%s lane)', async (lane) => {
    const clock = new FakeClock();
    let started = Infinity;
    const later: JobTargetOptions = { name: 'a:later', lane, handler: async () => undefined };
    const sooner = { ...later, name: 'b:sooner', handler: async () => void (started = clock.monotonic()) };
    const pod = await db.pod({ workers: 'on', partitions: 1, hints: 'off' }, [later, sooner], clock);
    const traffic = new CommandTracker(pod);
    await traffic.advance(clock, MINUTE); // let the lane reach its longest poll interval
    const enqueued = clock.monotonic();
    await pod.sideEffect.enqueueMany([
      ...Array.from({ length: 300 }, () => ({ target: later.name, payload: 1, delay_ms: 4_900 })),
      { target: sooner.name, payload: 1, delay_ms: 2_500 },
    ]);
    (lane === 'fast' ? pod.lane : pod.longLane).loop.wake();
    await traffic.advance(clock, 4_000, TOLERANCE_MS);
    expect(started - enqueued - 2_500).toBeLessThanOrEqual(1_000);
  });
});
