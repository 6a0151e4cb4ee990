/** When a deploy changes a target's lane, its waiting jobs move too, stay in order, and never run in both lanes. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { Job, JobLane } from '../../../src/jobs/jobs.types.js';
import { LaneChange } from '../../../src/jobs/admission/move_jobs_between_lanes.js';
import { OwnershipCheck } from '../../../src/jobs/observability/jobs_without_worker.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { holdCommit } from '../../support/delay_commit.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { waitFor } from '../../support/wait_for.js';

const T = 'mail:send';
const db = new TestDatabase();
let clock: FakeClock;
/** The payloads of the jobs that ran, in start order. */
let ran: unknown[];

const target = (lane: JobLane, options: Partial<JobTargetOptions> = {}): JobTargetOptions => ({
  name: T,
  lane,
  handler: async ({ payload }) => void ran.push(payload),
  ...options,
});
const startPod = (lane: JobLane, options: Partial<JobTargetOptions> = {}, at = clock): Promise<TestPod> =>
  db.pod({ partitions: 2 }, [target(lane, options)], at);
const moveJobs = (pod: TestPod): Promise<void> => pod.module.get(LaneChange).moveMisplacedJobs();
const enqueue = async (pod: TestPod, ...payloads: number[]): Promise<void> => {
  for (const payload of payloads) await pod.sideEffect.enqueue(T, payload, { key: 'k', version: payload });
};
const lanesOf = async (pod: TestPod): Promise<string[]> =>
  (await pod.jobs.find({}, { sort: { version: 1 } }).toArray()).map(({ lane, status }) => `${lane} ${status}`);

beforeEach(() => {
  clock = new FakeClock();
  ran = [];
});
afterEach(() => db.reset());
afterAll(() => db.drop());

/** A handler that blocks until the test resolves or rejects it. */
class Gate {
  readonly ends: { resolve(): void; reject(error: unknown): void }[] = [];
  private arrived = (): void => undefined;
  readonly inside = new Promise<void>((resolve) => (this.arrived = resolve));

  readonly handler = ({ payload }: Job): Promise<void> => {
    ran.push(payload);
    this.arrived();
    return new Promise((resolve, reject) => this.ends.push({ resolve, reject }));
  };
}

describe.each([
  ['long', 'fast'],
  ['fast', 'long'],
] as const)('a target that moves from the %s to the %s lane', (from, to) => {
  it('moves its waiting jobs at boot and keeps their order', async () => {
    const before = await startPod(from);
    await enqueue(before, 1, 2, 3);
    await before.close();
    const pod = await startPod(to);
    expect(await lanesOf(pod)).toEqual(Array.from({ length: 3 }, () => `${to} PENDING`));
    await enqueue(pod, 4);
    await pod.leases.heartbeat();
    await pod.drain();
    expect(ran).toEqual([1, 2, 3, 4]);
  });

  it('moves no jobs while old pods are alive, and an old pod that boots late moves none back', async () => {
    const old = await startPod(from);
    await old.leases.heartbeat();
    await enqueue(old, 1);
    const pod = await startPod(to);
    await pod.leases.heartbeat();
    await enqueue(pod, 2);
    const late = await startPod(from);
    for (const each of [old, pod, late]) await moveJobs(each);
    expect(await lanesOf(pod)).toEqual([`${from} PENDING`, `${to} PENDING`]);
    await late.close();
    await old.close();
    await moveJobs(pod);
    expect(pod.eventsOf('lane_changed')).toEqual([{ type: 'lane_changed', target: T, left: from, rows: 1 }]);
    expect(await lanesOf(pod)).toEqual([`${to} PENDING`, `${to} PENDING`]);
    await pod.leases.heartbeat();
    await pod.drain();
    expect(ran).toEqual([1, 2]);
  });

  it('starts no job until all have moved, even after an error midway', async () => {
    const pod = await startPod(to, { delivery_mode: 'at_least_once' }); // this mode runs the jobs in batches
    await pod.leases.heartbeat();
    const other = await startPod(from);
    const payloads = Array.from({ length: 600 }, (_, at) => at);
    await other.sideEffect.enqueueMany(payloads.map((payload) => ({ target: T, payload, key: 'k', version: payload })));
    await other.close();
    await enqueue(pod, 600);
    // The engine moves jobs to the long lane in a transaction. Transactions use the application's client (`pod.host`).
    const { jobs } = to === 'long' ? pod.host : pod;
    const updateMany = jobs.updateMany.bind(jobs);
    let slices = 0;
    jobs.updateMany = async (...args) => {
      if (++slices === 2) throw new Error('half way');
      return updateMany(...args);
    };
    await expect(moveJobs(pod)).rejects.toThrow('half way');
    expect(await pod.jobs.countDocuments({ lane: from })).toBe(100);
    await pod.drain();
    expect(ran).toEqual([]);
    jobs.updateMany = updateMany;
    await moveJobs(pod);
    expect(await pod.jobs.countDocuments({ lane: from })).toBe(0);
    await pod.drain(200);
    expect(ran).toHaveLength(601);
    if (to === 'fast') expect(ran).toEqual([...payloads, 600]);
  });
});

it('moves jobs that appear in the old lane later, after the health check finds them', async () => {
  const pod = await startPod('fast');
  const lane = pod.module.get(LaneChange);
  lane.start();
  await enqueue(pod, 1);
  // Simulate a job from a pod of the previous deploy. That pod runs no workers, and still enqueues to the long lane.
  await pod.jobs.updateOne({}, { $set: { lane: 'long' } });
  await pod.module.get(OwnershipCheck).check();
  await waitFor('the job to move', async () => (await lanesOf(pod))[0] === 'fast PENDING');
  await lane.stop();
});

it('keeps a running job in the long lane, and moves it when it needs a retry', async () => {
  const gate = new Gate();
  const old = await startPod('long', { handler: gate.handler });
  await enqueue(old, 1);
  await old.longLane.startOnce();
  await gate.inside;
  await enqueue(old, 2);
  const pod = await startPod('fast');
  expect(await lanesOf(pod)).toEqual(['long RUNNING', 'fast PENDING']);
  gate.ends[0]!.reject(new Error('no'));
  await old.longLane.idle();
  await moveJobs(pod);
  expect(await lanesOf(pod)).toEqual(['fast PENDING', 'fast PENDING']);
  expect(await pod.jobs.findOne({ version: 1 })).toMatchObject({ attempts: 1 });
});

it('recovers the running job of a dead pod after its target has left the long lane', async () => {
  const gate = new Gate();
  const old = await startPod('long', { handler: gate.handler, exclusive: true });
  await enqueue(old, 1);
  await old.longLane.startOnce();
  await old.crash();
  const pod = await startPod('fast', { delivery_mode: 'at_least_once' });
  clock.advance(5 * 60_000);
  expect(await pod.sweeper.sweep()).toBe(1);
  await moveJobs(pod);
  expect(await lanesOf(pod)).toEqual(['fast PENDING']);
});

it('keeps an in-flight job in the fast lane, and its stalled pod sends no moved job', async () => {
  const gate = new Gate();
  const stalled = await startPod('fast', { handler: gate.handler });
  await stalled.leases.heartbeat();
  await enqueue(stalled, 1, 2, 3);
  const round = stalled.lane.runOnce();
  await gate.inside;
  const later = new FakeClock();
  later.advance(31_000); // to other pods, the stalled pod now looks dead
  const pod = await startPod('long', {}, later);
  expect(await lanesOf(pod)).toEqual(['fast PENDING', 'long PENDING', 'long PENDING']);
  gate.ends[0]!.resolve(); // the stalled pod resumes with the next jobs already in memory
  await round;
  await pod.drain();
  expect(ran).toEqual([1, 2, 3]);
  expect(await pod.jobs.countDocuments()).toBe(0);
});

describe('moving jobs to the long lane while a stalled pod owns their partition', () => {
  async function stalled(handler?: Gate['handler']) {
    const owner = await startPod('fast', handler && { handler });
    await owner.leases.heartbeat();
    const later = new FakeClock();
    later.advance(31_000);
    return { owner, pod: await startPod('long', {}, later) };
  }

  it('leaves a job that the owner starts during the move', async () => {
    const gate = new Gate();
    const { owner, pod } = await stalled(gate.handler);
    await enqueue(owner, 1, 2, 3);
    const { jobs } = pod.host;
    const updateMany = jobs.updateMany.bind(jobs);
    let round: Promise<unknown> | undefined;
    jobs.updateMany = async (...args) => {
      round ??= owner.lane.runOnce();
      await gate.inside;
      return updateMany(...args);
    };
    await moveJobs(pod);
    expect(await lanesOf(pod)).toEqual(['fast PENDING', 'long PENDING', 'long PENDING']);
    gate.ends[0]!.resolve();
    await round;
    await pod.drain();
    expect(ran).toEqual([1, 2, 3]);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('keeps the owner from starting jobs of any key during the move', async () => {
    const { owner, pod } = await stalled();
    for (const key of ['a', 'b', 'c']) await owner.sideEffect.enqueue(T, key, { key });
    const held = holdCommit(pod);
    const moving = moveJobs(pod);
    await held.written;
    await owner.lane.runOnce();
    await owner.leases.heartbeat();
    await owner.lane.runOnce();
    expect(ran).toEqual([]);
    held.commit();
    await moving;
    await owner.drain();
    expect(ran).toEqual([]);
    await pod.drain();
    expect(new Set(ran)).toEqual(new Set(['a', 'b', 'c']));
    expect(ran).toHaveLength(3);
  });

  it('lets the owner continue if the moving pod crashes', async () => {
    const { owner, pod } = await stalled();
    await enqueue(owner, 1);
    const held = holdCommit(pod);
    void moveJobs(pod).catch(() => undefined);
    await held.written;
    await pod.crash();
    await owner.leases.heartbeat();
    await db.abortIdleTransactions(); // MongoDB would abort the abandoned transaction after a minute
    await waitFor('the job to run', async () => (await owner.lane.runOnce(), ran.length > 0));
    expect((await owner.collections.partitions.findOne({ changes: { $ne: [] } }))?.changes).toBeUndefined();
  });
});

it('recovers the in-flight job of a dead pod before moving it', async () => {
  const gate = new Gate();
  const dying = await startPod('fast', { handler: gate.handler, delivery_mode: 'at_least_once', max_in_flight: 1 });
  await dying.leases.heartbeat();
  await enqueue(dying, 1, 2);
  void dying.lane.runOnce();
  await gate.inside;
  await dying.crash();
  clock.advance(31_000);
  const pod = await startPod('long');
  expect(await lanesOf(pod)).toEqual(['fast PENDING', 'long PENDING']);
  await pod.leases.heartbeat();
  await moveJobs(pod);
  expect(await lanesOf(pod)).toEqual(['long PENDING', 'long PENDING']);
  expect(await pod.jobs.findOne({ version: 1 })).toMatchObject({ crashes: 1 });
});
