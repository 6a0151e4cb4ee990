/** Triggers each problem that the health check must detect, using a fake clock. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { RunLoop } from '../../../src/common/async/run_loop.js';
import type { JobsModuleOptions } from '../../../src/jobs/jobs.options.js';
import type { JobLane } from '../../../src/jobs/jobs.types.js';
import { EngineHealth } from '../../../src/jobs/observability/health_monitor.js';
import { EngineLoops } from '../../../src/jobs/pod/background_loop_registry.js';
import { OwnershipCheck } from '../../../src/jobs/observability/jobs_without_worker.js';
import * as store from '../../../src/jobs/store/health.store.js';
import { findWaitingTargetNames } from '../../../src/jobs/store/target_names.store.js';
import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { stubCursor } from '../../support/driver_stubs.js';

const db = new TestDatabase();
let clock: FakeClock;

const FAST = { name: 'mail:send', lane: 'fast', handler: () => Promise.resolve() } as const;
const LONG = { name: 'report:make', lane: 'long', handler: () => Promise.resolve() } as const;
const TWO_MINUTES = 120_000;
const TICK = 10_000;

const healthOf = (pod: TestPod): EngineHealth => pod.module.get(EngineHealth);
const problemsOf = (pod: TestPod): string[] => Object.keys(healthOf(pod).check().details.problems);

const startPod = (options: JobsModuleOptions = {}, targets: (typeof FAST | typeof LONG)[] = [FAST, LONG]) =>
  db.pod(options, targets, clock);

/**
 * Advances the clock in 10 s steps. After each step, every pod in the `alive` list sends a heartbeat, and the `watcher`
 * pod runs its health check.
 */
async function advanceTime(watcher: TestPod, ms: number, alive: TestPod[] = []): Promise<void> {
  for (let elapsed = 0; elapsed < ms; elapsed += TICK) {
    clock.advance(TICK);
    for (const pod of alive) await pod.leases.heartbeat();
    await healthOf(watcher).runOnce();
  }
}

function makeJob(target: string, lane: JobLane, overrides: Partial<JobDoc> = {}): JobDoc {
  const _id = new mongoose.Types.ObjectId();
  const id = _id.toHexString();
  return {
    _id,
    code: target,
    target,
    lane,
    order_key: id,
    partition: 0,
    version: 0,
    payload: null,
    dedupe_key: id,
    status: 'PENDING',
    attempts: 0,
    crashes: 0,
    priority: 2,
    run_at: clock.now(),
    next_run_at: clock.now(),
    bytes: 100,
    created_at: clock.now(),
    updated_at: clock.now(),
    ...overrides,
  };
}

beforeEach(() => {
  clock = new FakeClock();
});
afterEach(() => db.reset());
afterAll(() => db.drop());

describe('a healthy engine', () => {
  it('is up and sends at most one database command per minute when idle', async () => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    const commands = await pod.commandsOf(() => advanceTime(pod, 10 * 60_000));
    expect(commands.length).toBeLessThanOrEqual(10);
    expect(healthOf(pod).check()).toMatchObject({ status: 'up', details: { problems: {} } });
    expect(pod.eventsOf('health_changed')).toEqual([]);
  });

  it('is up with a backlog of registered targets and checks it with two commands', async () => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    await pod.jobs.insertMany(
      Array.from({ length: 500 }, (_, at) => makeJob(FAST.name, 'fast', { partition: at % 4 })),
    );
    await pod.jobs.insertMany(Array.from({ length: 500 }, () => makeJob(LONG.name, 'long')));
    clock.advance(TICK);
    const commands = await pod.commandsOf(() => healthOf(pod).runOnce());
    expect(commands).toEqual(['aggregate', 'find']);
    await advanceTime(pod, TWO_MINUTES, [pod]);
    expect(problemsOf(pod)).toEqual([]);
  });

  it('sends no database command from check()', async () => {
    const pod = await startPod();
    expect(await pod.commandsOf(async () => void healthOf(pod).check())).toEqual([]);
  });
});

describe('a backlog whose partition has no live owner', () => {
  it('is reported within two minutes of the owner crashing, until another pod takes over', async () => {
    const owner = await startPod();
    const other = await startPod({ workers: 'off' });
    await owner.leases.heartbeat();
    await other.sideEffect.enqueue(FAST.name, 1);
    await advanceTime(other, 60_000, [owner]);
    expect(problemsOf(other)).toEqual([]);
    await owner.crash();
    await advanceTime(other, TWO_MINUTES);
    const report = healthOf(other).check();
    expect(report.status).toBe('degraded');
    expect(report.details.problems.no_owner).toMatchObject({ count: 1 });
    expect(other.eventsOf('health_changed').filter((event) => event.problem === 'no_owner')).toMatchObject([
      { state: 'began' },
    ]);
    const next = await startPod();
    await advanceTime(other, 90_000, [next]);
    expect(problemsOf(other)).toEqual([]);
    expect(other.eventsOf('health_changed').at(-1)).toMatchObject({ state: 'ended' });
  });

  it('is counted per partition, regardless of the backlog size in the first one', async () => {
    const pod = await startPod({ workers: 'off' });
    const others = ['a:a', 'z:z'].map((target) => makeJob(target, 'fast', { partition: 2 }));
    const first = Array.from({ length: 300 }, () => makeJob(FAST.name, 'fast'));
    await pod.jobs.insertMany([...first, makeJob(FAST.name, 'fast', { partition: 1 }), ...others]);
    await advanceTime(pod, TWO_MINUTES);
    const { no_owner } = healthOf(pod).check().details.problems;
    expect(no_owner).toMatchObject({ count: 3, detail: expect.stringMatching(/: 0, 1, 2$/) });
  });

  it('is not reported if no job is due', async () => {
    const pod = await startPod({ workers: 'off' });
    await pod.sideEffect.enqueue(FAST.name, 1, { delay_ms: 3_600_000 });
    await advanceTime(pod, TWO_MINUTES);
    expect(problemsOf(pod)).not.toContain('no_owner');
  });

  it('an enqueue-only pod still syncs its clock with the database', async () => {
    const pod = await startPod({ workers: 'off' });
    const before = clock.syncs;
    await advanceTime(pod, TWO_MINUTES);
    expect(clock.syncs).toBeGreaterThan(before);
  });

  it('is not reported until a second check confirms it', async () => {
    const pod = await startPod({ workers: 'off' });
    await pod.sideEffect.enqueue(FAST.name, 1);
    clock.advance(20_000);
    expect((await pod.commandsOf(() => healthOf(pod).runOnce())).length).toBeGreaterThan(0);
    expect(problemsOf(pod)).toEqual([]);
    await advanceTime(pod, 20_000);
    expect(problemsOf(pod)).toContain('no_owner');
  });
});

describe('unknown targets', () => {
  it.each<JobLane>(['fast', 'long'])(
    'reports the unregistered target of a %s-lane job by name within two minutes',
    async (lane) => {
      const pod = await startPod();
      await pod.leases.heartbeat();
      await pod.jobs.insertOne(makeJob('gone:target', lane));
      await advanceTime(pod, TWO_MINUTES, [pod]);
      expect(healthOf(pod).check().details.problems.unknown_target).toMatchObject({ count: 1 });
      expect(healthOf(pod).check().details.problems.unknown_target?.detail).toContain('gone:target');
    },
  );

  it.each([
    [FAST, 'long'],
    [LONG, 'fast'],
  ] as const)('reports jobs of %j that are still in the %s lane', async (target, lane) => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    await pod.jobs.insertOne(makeJob(target.name, lane));
    await advanceTime(pod, TWO_MINUTES, [pod]);
    const detail = `${target.name} (in the ${lane} lane)`;
    expect(healthOf(pod).check().details.problems.unknown_target?.detail).toContain(detail);
    const old = await startPod({}, [{ ...target, lane } as never]);
    await advanceTime(pod, TWO_MINUTES, [pod, old]);
    expect(problemsOf(pod)).toEqual([]);
  });

  it('reports the target of a RUNNING job whose lease expired long ago', async () => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    const abandoned = { status: 'RUNNING', lease_until: clock.now(), claim_token: 'x', claimed_by: 'x' } as const;
    await pod.jobs.insertOne(makeJob('gone:target', 'long', abandoned));
    await advanceTime(pod, 2 * TWO_MINUTES, [pod]);
    expect(problemsOf(pod)).toEqual(['unknown_target']);
  });

  it('reports a target only after the last pod that registered it is gone', async () => {
    const pod = await startPod({}, [FAST]);
    const podWithTarget = await startPod({}, [LONG]);
    await pod.jobs.insertOne(makeJob(LONG.name, 'long'));
    await advanceTime(pod, TWO_MINUTES, [pod, podWithTarget]);
    expect(problemsOf(pod)).toEqual([]);
    await podWithTarget.crash();
    await advanceTime(pod, TWO_MINUTES, [pod]);
    expect(problemsOf(pod)).toEqual(['unknown_target']);
  });

  it('reports nothing while a live pod has too many targets to list', async () => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    const podInfo = { host: 'h', version: 'v', started_at: clock.now(), lanes: ['fast' as const] };
    await pod.collections.workers.insertOne({
      pod_id: 'old',
      heartbeat_at: new Date(clock.now().getTime() + 1e6),
      ...podInfo,
    });
    await pod.jobs.insertOne(makeJob('gone:target', 'fast'));
    await advanceTime(pod, TWO_MINUTES, [pod]);
    expect(problemsOf(pod)).not.toContain('unknown_target');
  });

  it('ignores registrations on an enqueue-only pod', async () => {
    const pod = await startPod({ workers: 'off' });
    await pod.sideEffect.enqueue(LONG.name, 1);
    await advanceTime(pod, TWO_MINUTES);
    expect(problemsOf(pod)).toContain('unknown_target');
  });

  it('reports targets from other sources, such as enabled schedules', async () => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    pod.module.get(OwnershipCheck).addSource(() => Promise.resolve(['schedule:gone', LONG.name]));
    await advanceTime(pod, TWO_MINUTES, [pod]);
    expect(healthOf(pod).check().details.problems.unknown_target).toMatchObject({ count: 1 });
  });

  it('pods publish their target names with each heartbeat', async () => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    expect(await pod.collections.workers.findOne({})).toMatchObject({ targets: [FAST.name, LONG.name] });
  });
});

describe('a stalled loop', () => {
  const makeLoop = (step: () => Promise<number>) =>
    new RunLoop({ name: 'probed', clock, step, errorDelayMs: 1_000, onError: () => undefined });

  it.each<[string, () => Promise<number>]>([
    ['hangs', () => new Promise(() => undefined)],
    ['fails every time', () => Promise.reject(new Error('no'))],
  ])('is reported within two minutes if its step %s', async (_, step) => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    const loop = makeLoop(step);
    pod.module.get(EngineLoops).add(loop);
    loop.start();
    await advanceTime(pod, TWO_MINUTES, [pod]);
    expect(healthOf(pod).check().details.problems.loop_stalled).toMatchObject({ count: 1 });
    expect(healthOf(pod).check().details.problems.loop_stalled?.detail).toContain('probed');
    void loop.stop();
    expect(problemsOf(pod)).toEqual([]);
  });

  it('is not reported while the loop waits for the delay that its step returned', async () => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    const loop = makeLoop(() => Promise.resolve(600_000));
    pod.module.get(EngineLoops).add(loop);
    loop.start();
    await advanceTime(pod, 5 * 60_000, [pod]);
    expect(problemsOf(pod)).toEqual([]);
    await loop.stop();
  });
});

describe('a blocked event loop', () => {
  it('is reported by the next check and clears after the measurement window', async () => {
    const pod = await startPod({ workers: 'off', health: { blocked_ms: 300 } });
    await runEventLoop(100); // The event loop monitor needs a first sample as a baseline.
    const until = performance.now() + 600;
    while (performance.now() < until); // Simulates a CPU-bound handler.
    await runEventLoop(100);
    expect(healthOf(pod).check().details.event_loop_blocked_ms).toBeGreaterThan(300);
    expect(problemsOf(pod)).toEqual(['event_loop_blocked']);
    // Wait up to five measurement windows for the problem to clear, because a busy machine may block the event loop
    // again.
    for (let windows = 0; windows < 5 && problemsOf(pod).length > 0; windows++) await advanceTime(pod, TWO_MINUTES);
    expect(problemsOf(pod)).toEqual([]);
  });
});

/** Lets timers run for `ms`, so that the event loop monitor can take samples. */
async function runEventLoop(ms: number): Promise<void> {
  const until = performance.now() + ms;
  while (performance.now() < until) await new Promise((resolve) => setTimeout(resolve, 1));
}

describe('an unavailable database', () => {
  it('is reported within two minutes, again after five minutes, and cleared when it responds', async () => {
    const pod = await startPod();
    await pod.leases.heartbeat();
    await advanceTime(pod, 60_000, [pod]);
    const { jobs } = pod.collections;
    const { aggregate } = jobs;
    jobs.aggregate = () => {
      throw new Error('mongodb://me:hunter2@db is gone');
    };
    await advanceTime(pod, TWO_MINUTES);
    expect(problemsOf(pod)).toContain('database_unreachable');
    await advanceTime(pod, TWO_MINUTES);
    const reportedStates = (): string[] =>
      pod.eventsOf('health_changed').flatMap(({ problem, state }) => (problem === 'database_unreachable' ? state : []));
    expect(reportedStates()).toEqual(['began']);
    expect(JSON.stringify(healthOf(pod).check())).not.toContain('hunter2');
    await advanceTime(pod, TWO_MINUTES);
    expect(reportedStates()).toEqual(['began', 'lasts']);
    jobs.aggregate = aggregate;
    await advanceTime(pod, TWO_MINUTES, [pod]);
    expect(reportedStates()).toEqual(['began', 'lasts', 'ended']);
    expect(problemsOf(pod)).toEqual([]);
  });

  it('is detected by a timeout and does not delay the shutdown', async () => {
    const pod = await startPod();
    pod.collections.jobs.aggregate = (() => stubCursor(() => new Promise(() => undefined))) as never;
    const round = healthOf(pod).runOnce();
    await clock.waitForTimer(TICK);
    clock.advance(TICK);
    await round;
    expect(problemsOf(pod)).toEqual(['database_unreachable']);
    clock.advance(60_000);
    const hanging = healthOf(pod).runOnce();
    await clock.waitForTimer(TICK);
    await healthOf(pod).stop();
    await hanging;
  });
});

describe('health queries', () => {
  it('finding target names takes one command per name plus one, regardless of the job count', async () => {
    const pod = await startPod();
    const names = ['a:1', 'b:2', 'c:3'];
    await pod.jobs.insertMany(names.flatMap((name) => Array.from({ length: 200 }, () => makeJob(name, 'fast'))));
    const found = await findWaitingTargetNames(pod.collections, { maxUnexpected: 10, likely: [] });
    expect(found).toEqual({ fast: names, long: [], abandoned: [], complete: true });
    const commands = await pod.commandsOf(() =>
      findWaitingTargetNames(pod.collections, { maxUnexpected: 10, likely: [] }),
    );
    expect(commands).toHaveLength(names.length + 1);
  });

  it('finding target names takes one command for all expected names, plus one per unexpected name', async () => {
    const pod = await startPod();
    const jobs = [makeJob('b', 'fast'), makeJob('c', 'fast'), makeJob('l', 'long'), makeJob('c', 'long')];
    await pod.jobs.insertMany(jobs);
    const countCommands = async (likely: { name: string; lane?: 'fast' | 'long' }[]): Promise<number> => {
      const commands = await pod.commandsOf(async () => {
        const found = await findWaitingTargetNames(pod.collections, { maxUnexpected: 10, likely });
        expect(found).toEqual({ fast: ['b', 'c'], long: ['c', 'l'], abandoned: [], complete: true });
      });
      return commands.length;
    };
    const [b, c, l] = [{ name: 'b', lane: 'fast' }, { name: 'c' }, { name: 'l', lane: 'long' }] as const;
    expect(await countCommands([b, c, l, { name: 'idle', lane: 'fast' }])).toBe(1);
    expect(await countCommands([b, c])).toBe(2);
  });

  it('finding target names marks the result as incomplete above the limit', async () => {
    const pod = await startPod();
    await pod.jobs.insertMany(['a', 'b', 'c', 'd'].map((name) => makeJob(name, 'long')));
    const found = await findWaitingTargetNames(pod.collections, { maxUnexpected: 2, likely: [] });
    expect(found.complete).toBe(false);
    expect(found.long).toEqual(['a', 'b', 'c']);
  });

  it('finding target names ignores dead and finished jobs', async () => {
    const pod = await startPod();
    await pod.jobs.insertMany([makeJob('x', 'fast', { status: 'DEAD' }), makeJob('y', 'long', { status: 'DONE' })]);
    expect(await findWaitingTargetNames(pod.collections, { maxUnexpected: 5, likely: [] })).toMatchObject({
      fast: [],
      long: [],
    });
  });

  it('finding the oldest due job considers only due jobs in the given partitions', async () => {
    const pod = await startPod();
    const at = (seconds: number) => new Date(clock.now().getTime() - seconds * 1_000);
    await pod.jobs.insertMany([
      makeJob(FAST.name, 'fast', { partition: 0, next_run_at: at(10) }),
      makeJob(FAST.name, 'fast', { partition: 1, next_run_at: at(30) }),
      makeJob(FAST.name, 'fast', { partition: 3, next_run_at: at(90) }),
      makeJob(FAST.name, 'fast', { partition: 2, next_run_at: at(-50) }),
      makeJob(LONG.name, 'long', { priority: 3, next_run_at: at(5) }),
      makeJob(LONG.name, 'long', { priority: 1, next_run_at: at(70) }),
    ]);
    const findOldest = async (partitions: number[]) => {
      const targets = { fast: [FAST.name, 'none'], long: [LONG.name, 'none'] };
      return Object.fromEntries(await store.oldestDue(pod.collections, targets, { partitions, now: clock.now() }));
    };
    expect(await findOldest([0, 1, 2])).toEqual({ [FAST.name]: at(30), [LONG.name]: at(70) });
    expect(await findOldest([2])).toEqual({ [LONG.name]: at(70) });
  });

  it('finding the oldest due job in 64 partitions takes fewer than 10 commands', async () => {
    const pod = await startPod();
    const partitions = Array.from({ length: 64 }, (_, partition) => partition);
    const at = (partition: number) => new Date(clock.now().getTime() - 1_000 * ((partition * 37) % 64));
    await pod.jobs.insertMany(
      partitions.flatMap((partition) => [
        makeJob(FAST.name, 'fast', { partition, next_run_at: at(partition) }),
        makeJob(FAST.name, 'fast', { partition, next_run_at: clock.now() }),
      ]),
    );
    const commands = await pod.commandsOf(async () => {
      const targets = { fast: [FAST.name] };
      const oldest = await store.oldestDue(pod.collections, targets, { partitions, now: clock.now() });
      expect(oldest.get(FAST.name)).toEqual(new Date(clock.now().getTime() - 63_000));
    });
    expect(commands.length).toBeLessThan(10);
  });

  it('counts per state stop at their limit', async () => {
    const pod = await startPod();
    await pod.jobs.insertMany(Array.from({ length: 30 }, () => makeJob(FAST.name, 'fast')));
    await pod.jobs.insertMany(Array.from({ length: 3 }, () => makeJob(FAST.name, 'fast', { status: 'DEAD' })));
    const counts = await store.countStates(pod.collections, ['PENDING', 'RUNNING', 'DEAD'], 20);
    expect([...counts]).toEqual([
      ['PENDING', 20],
      ['RUNNING', 0],
      ['DEAD', 3],
    ]);
  });
});
