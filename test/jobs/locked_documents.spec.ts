/**
 * Tests the engine while an open transaction locks some of the engine's documents. Only the work that needs a locked
 * document may stall.
 *
 * In production, such a transaction belongs to a slow application or to a killed client. MongoDB keeps the locks of a
 * killed client for a minute.
 */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { fieldOf } from '../../src/common/errors.js';
import { LockedJobs } from '../../src/jobs/fast_lane/jobs_locked_by_transactions.js';
import { LaneChange } from '../../src/jobs/admission/move_jobs_between_lanes.js';
import type { Job, JobLane } from '../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import { FakeClock } from '../support/fake_clock.js';
import { holdCommit } from '../support/delay_commit.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';
import { schedulePod, SlotRecorder } from '../support/in_process_schedule_pod.js';
import { StuckTransactions } from '../support/stuck_transaction.js';
import { waitFor } from '../support/wait_for.js';

const T = 'pay:send';
const db = new TestDatabase();
const locks = new StuckTransactions(db);

afterEach(async () => {
  await locks.end();
  await db.reset();
});
afterAll(() => db.drop());

class Sent {
  readonly payloads: unknown[] = [];

  target(overrides: Partial<JobTargetOptions> = {}): JobTargetOptions {
    const handler = async ({ payload }: Job): Promise<void> => void this.payloads.push(payload);
    return { name: T, lane: 'fast', handler, ...overrides } as JobTargetOptions;
  }
}

const enqueue = async (pod: TestPod, ...keys: string[]): Promise<void> => {
  for (const key of keys) await pod.sideEffect.enqueue(T, key, { key: key[0]! });
};

/** Returns a function that reports how many ms the pod has spent in writes that timed out on a lock. */
function waitedForLocks(pod: TestPod): () => number {
  let ms = 0;
  const jobs = pod.jobs as unknown as Record<string, (...args: unknown[]) => Promise<unknown>>;
  for (const method of ['updateMany', 'deleteMany', 'bulkWrite']) {
    const real = jobs[method]!.bind(pod.jobs);
    jobs[method] = async (...args) => {
      try {
        return await real(...args);
      } catch (error) {
        if (fieldOf(error, 'code') === 50) ms += (args.at(-1) as { maxTimeMS: number }).maxTimeMS;
        throw error;
      }
    };
  }
  return () => ms;
}

describe('the fast lane', () => {
  async function startOwner(overrides: Partial<JobTargetOptions> = {}, partitions = 1, clock = new FakeClock()) {
    const sent = new Sent();
    const pod = await db.pod({ partitions }, [sent.target(overrides)], clock);
    await pod.leases.heartbeat();
    return { pod, sent, clock };
  }

  /**
   * Makes the pod retry storing job results, until only the result of the locked job is missing. On a busy machine,
   * writes to unlocked jobs can time out too.
   */
  async function waitForOneLockedJob(pod: TestPod): Promise<void> {
    const held = pod.module.get(LockedJobs);
    await waitFor('the other jobs are finalized', () => (void held.retryAll(), held.jobs.size === 1));
  }

  it('continues with other keys while a sent job is locked and cannot be deleted', async () => {
    const { pod, sent } = await startOwner();
    await enqueue(pod, 'a1', 'b1', 'c1');
    await locks.hold('jobs', { payload: 'b1' });
    await pod.lane.runOnce();
    await waitForOneLockedJob(pod);
    await enqueue(pod, 'a2', 'b2', 'c2');
    await pod.drain();
    expect(sent.payloads).toEqual(['a1', 'b1', 'c1', 'a2', 'c2']);

    await locks.end();
    await waitFor('b1 is finalized', async () => (await pod.lane.runOnce(), (await pod.jobs.countDocuments()) === 0));
    expect(sent.payloads).toEqual(['a1', 'b1', 'c1', 'a2', 'c2', 'b2']);
    expect(pod.eventsOf('outcome_lost')).toEqual([]);
  });

  it('waits only about a second for a locked job, when writing its outcome or deferring later jobs of its key', async () => {
    let down = true;
    const handler = async ({ payload }: Job): Promise<void> => {
      if (payload === 'a1' && down) throw new Error('no');
    };
    const { pod } = await startOwner({ handler });
    await enqueue(pod, 'a1');
    await pod.lane.runOnce();
    down = false;
    await enqueue(pod, 'a2', 'b1');
    await locks.hold('jobs', { payload: 'a1' });
    const waited = waitedForLocks(pod);
    await pod.lane.runOnce();
    expect(waited()).toBeGreaterThan(0);
    expect(waited()).toBeLessThan(1_500);

    await enqueue(pod, 'c1');
    await locks.hold('jobs', { payload: 'c1' });
    const before = waited();
    await pod.lane.runOnce();
    expect(waited() - before).toBeGreaterThan(0);
    expect(waited() - before).toBeLessThan(1_500);
  });

  it('finds a due key between many delayed jobs and many jobs that a locked job blocks', async () => {
    const { pod, sent } = await startOwner({ delivery_mode: 'at_least_once', max_in_flight: 100 });
    const job = (key: string, payload: string) => ({ target: T, key, payload });
    const later = Array.from({ length: 250 }, (_, n) => job(`a${String(n).padStart(3, '0')}`, 'later'));
    await pod.sideEffect.enqueueMany(later.map((each) => ({ ...each, delay_ms: 86_400_000 })));
    await pod.sideEffect.enqueueMany(Array.from({ length: 300 }, (_, n) => job('z', `z${n}`)));
    await pod.sideEffect.enqueue(T, 'among', { key: 'm' });
    await locks.hold('jobs', { payload: 'z0' });
    await waitFor('m', async () => (await pod.lane.runOnce(), sent.payloads.includes('among')));
    expect(sent.payloads).not.toContain('z299');
  });

  it('lets the next owner recover a job whose outcome was never written, even after later batches', async () => {
    const { pod, clock } = await startOwner({ delivery_mode: 'at_most_once' });
    await enqueue(pod, 'a1', 'b1');
    await locks.hold('jobs', { payload: 'b1' });
    await pod.lane.runOnce();
    await waitForOneLockedJob(pod);
    await enqueue(pod, 'a2');
    await pod.drain();
    await pod.crash();
    await locks.killBlockedOperations();
    await locks.end();

    clock.advance(30_001);
    const { pod: next, sent } = await startOwner({ delivery_mode: 'at_most_once' }, 1, clock);
    await next.drain();
    expect(sent.payloads).toEqual([]);
    expect(await next.jobs.findOne()).toMatchObject({ payload: 'b1', status: 'DEAD' });
  });

  it('does not resend a job after two takeovers if the first recovery was incomplete', async () => {
    const { pod, sent, clock } = await startOwner({ max_in_flight: 2 });
    await enqueue(pod, 'a1', 'b1');
    const longer = new StuckTransactions(db);
    await locks.hold('jobs', { payload: 'a1' });
    await longer.hold('jobs', { payload: 'b1' });
    await pod.lane.runOnce();
    await enqueue(pod, 'c1');
    await pod.drain(); // the pod now records each of the two locked jobs in a separate `inflight` entry
    await pod.crash();
    await locks.killBlockedOperations();
    await locks.end();
    clock.advance(30_001);
    const next = (await startOwner({ max_in_flight: 2 }, 1, clock)).pod;
    await next.crash();
    await longer.killBlockedOperations();
    await longer.end();
    clock.advance(30_001);
    const last = await startOwner({ max_in_flight: 2 }, 1, clock);
    await last.pod.drain();
    expect([...sent.payloads, ...last.sent.payloads]).toEqual(['a1', 'b1', 'c1']);
  });

  it('continues with other keys while a job in backoff is locked, and later runs its key in order', async () => {
    let down = true;
    const order: unknown[] = [];
    const handler = async ({ payload }: Job): Promise<void> => {
      if (payload === 'a1' && down) throw new Error('no');
      order.push(payload);
    };
    const { pod, clock } = await startOwner({ handler });
    await enqueue(pod, 'a1');
    await pod.lane.runOnce();
    down = false;
    await enqueue(pod, 'a2', 'b1');
    await locks.hold('jobs', { payload: 'a1' });
    await pod.lane.runOnce();
    await enqueue(pod, 'b2');
    await pod.drain();
    expect(order).toEqual(['b1', 'b2']);

    await locks.end();
    clock.advance(60_001);
    await pod.leases.heartbeat();
    await waitFor('a1 and a2', async () => (await pod.lane.runOnce(), order.length === 4));
    expect(order).toEqual(['b1', 'b2', 'a1', 'a2']);
  });

  it('renews and serves its other partitions while one partition is locked', async () => {
    const { pod, sent, clock } = await startOwner({}, 4);
    await locks.hold('job_partitions', { partition: 0 });
    for (let beat = 0; beat < 4; beat++) {
      clock.advance(10_000);
      await pod.leases.heartbeat();
    }
    expect(pod.leases.readable().map(({ partition }) => partition)).toEqual([1, 2, 3]);
    const keys = Array.from({ length: 20 }, (_, index) => `${index}`);
    await pod.sideEffect.enqueueMany(keys.map((key) => ({ target: T, payload: key, key })));
    const served = await pod.jobs.countDocuments({ partition: { $ne: 0 } });
    await waitFor('the other partitions', async () => (await pod.lane.runOnce(), sent.payloads.length === served));
  });

  it("keeps its leases while a stuck drain request locks the pod's document", async () => {
    const { pod, sent, clock } = await startOwner();
    await locks.hold('job_workers', {});
    for (let beat = 0; beat < 4; beat++) {
      clock.advance(10_000);
      await pod.leases.heartbeat();
    }
    await enqueue(pod, 'a1');
    await pod.lane.runOnce();
    expect(sent.payloads).toEqual(['a1']);
  });

  it('writes in-flight markers for other partitions while one partition is locked', async () => {
    const { pod, sent, clock } = await startOwner({ concurrency: 4 }, 4);
    const keys = Array.from({ length: 20 }, (_, index) => `${index}`);
    await pod.sideEffect.enqueueMany(keys.map((key) => ({ target: T, payload: key, key })));
    const served = await pod.jobs.countDocuments({ partition: { $ne: 0 } });
    await locks.hold('job_partitions', { partition: 0 });
    pod.lane.start();
    // Advance the clock, so that the pod tries again to record jobs as in flight. The test waits for at most 10 s, so
    // no lease expires.
    await waitFor('the other partitions', () => (clock.advance(10), sent.payloads.length === served), 10_000);
  });

  it('acquires the other free partitions while one partition is locked', async () => {
    const clock = new FakeClock();
    const { pod } = await startOwner({}, 4, clock);
    await pod.crash();
    clock.advance(30_001);
    await locks.hold('job_partitions', { partition: 2 });
    const { pod: next } = await startOwner({}, 4, clock);
    expect(new Set(next.leases.readable().map(({ partition }) => partition))).toEqual(new Set([0, 1, 3]));
  });

  /** Sets up a pod that crashed with these jobs in flight. Its lease has expired, and one of the jobs is locked. */
  async function leftInFlight(delivery_mode: 'at_most_once' | 'at_least_once', payloads: string[], held: string) {
    const clock = new FakeClock();
    let signalStarted: () => void;
    const started = new Promise<void>((resolve) => (signalStarted = resolve));
    const handler = (): Promise<void> => (signalStarted(), new Promise(() => undefined));
    const { pod } = await startOwner({ handler, delivery_mode, max_in_flight: payloads.length }, 1, clock);
    await enqueue(pod, ...payloads);
    pod.lane.start();
    await started;
    await locks.hold('jobs', { payload: held });
    await pod.crash();
    clock.advance(30_001);
    return clock;
  }

  it("recovers a crashed pod's in-flight jobs and runs other keys while one job is locked", async () => {
    const clock = await leftInFlight('at_most_once', ['a1', 'b1'], 'b1');
    const { pod: next, sent } = await startOwner({ delivery_mode: 'at_most_once' }, 1, clock);
    await enqueue(next, 'c1', 'b2');
    await next.drain();
    expect(sent.payloads).toEqual(['c1']);
    await locks.end();
    await waitFor('b2', async () => (await next.lane.runOnce(), sent.payloads.length === 2));
    expect(sent.payloads).toEqual(['c1', 'b2']);
    expect(await next.jobs.countDocuments({ status: 'DEAD' })).toBe(2);
  });

  it('emits one `dead` event per job in a takeover, even if a lock interrupts the bulk write', async () => {
    const clock = await leftInFlight('at_most_once', ['a1', 'b1', 'c1'], 'b1');
    const next = await db.pod({ partitions: 1 }, [new Sent().target()], clock);
    const bulkWrite = next.jobs.bulkWrite.bind(next.jobs);
    next.jobs.bulkWrite = (...sent) => bulkWrite(...sent).finally(() => clock.advance(1));
    await next.leases.heartbeat();
    expect(next.eventsOf('dead')).toHaveLength(2);
    await locks.end();
    await next.module.get(LockedJobs).retryAll();
    expect(new Set(next.eventsOf('dead').map(({ row: doc }) => doc.id)).size).toBe(3);
    expect(next.eventsOf('taken_over')).toMatchObject([{ dead: 1 }, { dead: 1 }, { dead: 1 }]);
  });

  it("does not mistake a crashed pod's marker for its own after it loses and reacquires the partition", async () => {
    const clock = await leftInFlight('at_most_once', ['a1'], 'a1');
    const { pod: next, sent } = await startOwner({ delivery_mode: 'at_most_once' }, 1, clock);
    await next.drain();
    clock.advance(30_001);
    // The first heartbeat detects that the lease has expired. The second heartbeat acquires the partition again.
    for (let beat = 0; beat < 2; beat++) await next.leases.heartbeat();
    const { module, leases } = next;
    await module.get(LockedJobs).retryAll();
    await leases.heartbeat();
    await locks.end();
    await module.get(LockedJobs).retryAll();
    await next.drain();
    expect(sent.payloads).toEqual([]);
    expect(await next.jobs.findOne()).toMatchObject({ status: 'DEAD', death: { class: 'taken_over' } });
  });

  it('drops the pending recovery of a locked job after another pod has taken the partition and run the job', async () => {
    const clock = await leftInFlight('at_least_once', ['a1'], 'a1');
    const { pod: stalled } = await startOwner({ delivery_mode: 'at_least_once' }, 1, clock);
    await locks.end();

    clock.advance(30_001);
    const failing = (): Promise<void> => Promise.reject(new Error('no'));
    const { pod: next } = await startOwner({ handler: failing, delivery_mode: 'at_least_once' }, 1, clock);
    await next.drain();
    const doc = await next.jobs.findOne();
    expect(doc).toMatchObject({ status: 'PENDING', attempts: 1, crashes: 1 });
    const locked = stalled.module.get(LockedJobs);
    expect(locked.jobs.size).toBe(1);
    await locked.retryAll();
    expect(locked.jobs.size).toBe(0);
    expect(await next.jobs.findOne()).toEqual(doc);
  });
});

describe('the long lane', () => {
  async function startWorker(overrides: Partial<JobTargetOptions> = {}, clock = new FakeClock()) {
    const sent = new Sent();
    const pod = await db.pod({}, [sent.target({ lane: 'long', ...overrides })], clock);
    return { pod, sent, clock };
  }

  it('claims the other jobs while one is locked, and claims the locked job later', async () => {
    const { pod, sent, clock } = await startWorker({ concurrency: 1 });
    await enqueue(pod, 'a1', 'b1', 'c1');
    await locks.hold('jobs', { payload: 'a1' });
    await waitFor('b1 and c1', async () => (await pod.longLane.runOnce(), sent.payloads.length === 2));
    expect(sent.payloads).toEqual(['b1', 'c1']);
    await locks.end();
    clock.advance(10_000);
    await waitFor('a1', async () => (await pod.longLane.runOnce(), sent.payloads.length === 3));
  });

  /**
   * Returns a function that reports how many of the pod's writes are in progress. Also raises the timeout of
   * single-document writes, so that they keep waiting until the lock is released.
   */
  function countPendingWrites(pod: TestPod): () => number {
    let open = 0;
    const jobs = pod.jobs as unknown as Record<string, (...args: unknown[]) => Promise<unknown>>;
    for (const method of ['updateMany', 'findOneAndUpdate']) {
      const real = jobs[method]!.bind(pod.jobs);
      jobs[method] = (...args) => {
        const options = args.at(-1) as { maxTimeMS?: number };
        if (options.maxTimeMS === 2_000) args[args.length - 1] = { ...options, maxTimeMS: 60_000 };
        return (open++, real(...args).finally(() => open--));
      };
    }
    return () => open;
  }

  it.each([
    ['job', {}],
    ['job of an exclusive code', { max_running: 1 }],
  ])('does not block the round on a locked %s, and runs it after the lock is released', async (_, overrides) => {
    const { pod, sent, clock } = await startWorker(overrides);
    await pod.sideEffect.enqueue(T, 'a1', { code: 'a' });
    await locks.hold('jobs', { payload: 'a1' });
    const open = countPendingWrites(pod);
    let ended = false;
    void pod.longLane.startOnce().then(() => (ended = true));
    await waitFor('the end of the round', () => (clock.advance(50), ended));
    expect(open()).toBe(1);

    await locks.end();
    await waitFor('the claim', () => open() === 0);
    clock.advance(1_000);
    await pod.longLane.runOnce();
    expect(sent.payloads).toEqual(['a1']);
  });

  it('releases a job whose claim succeeds only during shutdown', async () => {
    const { pod, sent, clock } = await startWorker();
    await enqueue(pod, 'a1');
    await locks.hold('jobs', { payload: 'a1' });
    const open = countPendingWrites(pod);
    let ended = false;
    void pod.longLane.startOnce().then(() => (ended = true));
    await waitFor('the end of the round', () => (clock.advance(50), ended));
    expect(open()).toBe(1);

    const stopped = pod.longLane.stop(60_000);
    await locks.end();
    expect(await stopped).toBe(true);
    expect(await pod.jobs.findOne()).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
    expect(sent.payloads).toEqual([]);
  });

  it('starts a job with a delayed claim as soon as a concurrency slot is free, and not earlier', async () => {
    const running = new Set<unknown>();
    const ends: (() => void)[] = [];
    const handler = ({ payload }: Job): Promise<void> =>
      new Promise((resolve) => {
        running.add(payload);
        ends.push(() => (running.delete(payload), resolve()));
      });
    const { pod, clock } = await startWorker({ handler, concurrency: 1 });
    await enqueue(pod, 'a1');
    await locks.hold('jobs', { payload: 'a1' });
    const open = countPendingWrites(pod);
    let ended = false;
    void pod.longLane.startOnce().then(() => (ended = true));
    await waitFor('the end of the round', () => (clock.advance(50), ended));
    await enqueue(pod, 'b1');
    await pod.longLane.startOnce();
    await locks.end();
    await waitFor('the claim', () => open() === 0);
    clock.advance(1_000);
    await pod.longLane.startOnce();
    expect([...running]).toEqual(['b1']);

    ends.pop()!();
    await pod.longLane.idle();
    await pod.longLane.startOnce();
    expect([...running]).toEqual(['a1']);
    ends.pop()!();
    await pod.longLane.idle();
  });

  it('claims other codes while a job of an exclusive code is locked', async () => {
    const { pod, sent } = await startWorker({ max_running: 1 });
    for (const code of ['a', 'b']) await pod.sideEffect.enqueue(T, code, { code });
    await locks.hold('jobs', { payload: 'a' });
    await waitFor('b', async () => (await pod.longLane.runOnce(), sent.payloads.length === 1));
    expect(sent.payloads).toEqual(['b']);
  });

  it('renews and finalizes the other jobs while a running job is locked', async () => {
    const finish = new Map<unknown, () => void>();
    const handler = ({ payload }: Job): Promise<void> => new Promise((resolve) => void finish.set(payload, resolve));
    const { pod, clock } = await startWorker({ handler });
    await enqueue(pod, 'a1', 'b1', 'c1');
    await pod.longLane.startOnce();
    await locks.hold('jobs', { payload: 'a1' });
    const before = (await pod.jobs.findOne({ payload: 'b1' }))!.lease_until!;
    clock.advance(60_000);
    await pod.claimRenewal.poll();
    expect((await pod.jobs.findOne({ payload: 'b1' }))!.lease_until!.getTime()).toBe(before.getTime() + 60_000);

    for (const end of finish.values()) end();
    await waitFor('b1 and c1 are finalized', async () => (await pod.jobs.countDocuments()) === 1);
    await locks.end();
    clock.advance(1_000);
    await waitFor('a1 is finalized', async () => (clock.advance(1_000), (await pod.jobs.countDocuments()) === 0));
    await pod.longLane.idle();
  });

  it('recovers the other jobs of a crashed pod while one is locked', async () => {
    const clock = new FakeClock();
    const { pod } = await startWorker({ handler: () => new Promise(() => undefined) }, clock);
    await enqueue(pod, 'a1', 'b1', 'c1');
    await pod.longLane.startOnce();
    await pod.crash();
    await locks.hold('jobs', { payload: 'a1' });
    clock.advance(300_001);
    const { pod: next } = await startWorker({}, clock);
    expect(await next.sweeper.sweep()).toBe(2);
  });
});

describe('a target that changes its lane', () => {
  const U = 'mail:send';

  /** Sets up jobs that wait in `lane`, and a pod that declares their target in the other lane. */
  async function setUpLaneChange(lane: JobLane, ...payloads: string[]) {
    const clock = new FakeClock();
    const sent = new Sent();
    const otherTarget: JobTargetOptions = { ...sent.target(), name: U };
    const pod = await db.pod(
      { partitions: 1 },
      [sent.target({ lane: lane === 'fast' ? 'long' : 'fast' }), otherTarget],
      clock,
    );
    await pod.leases.heartbeat();
    const old = await db.pod({ partitions: 1 }, [sent.target({ lane })], clock);
    await enqueue(old, ...payloads);
    await old.close();
    return { pod, sent, clock, change: pod.module.get(LaneChange) };
  }

  it('does not block other targets while its jobs are being moved', async () => {
    const { pod, sent, change } = await setUpLaneChange('fast', 'a1');
    const held = holdCommit(pod);
    const following = change.moveMisplacedJobs();
    await held.written;
    await pod.sideEffect.enqueue(U, 'm1', { key: 'm' });
    await pod.drain().catch(() => undefined);
    expect(sent.payloads).toEqual(['m1']);
    held.commit();
    await following;
    await pod.drain();
    expect(sent.payloads).toEqual(['m1', 'a1']);
  });

  it("moves the unlocked jobs out of the long lane, and keeps the order of a locked job's key", async () => {
    const { pod, sent, change } = await setUpLaneChange(
      'long',
      'a1',
      'b1',
      'c1',
      'd1',
      'e1',
      'f1',
      'g1',
      'h1',
      'i1',
      'j1',
    );
    await locks.hold('jobs', { payload: 'b1' });
    await change.moveMisplacedJobs();
    await enqueue(pod, 'b2', 'c2');
    await pod.drain();
    expect(new Set(sent.payloads)).toEqual(new Set(['a1', 'c1', 'd1', 'e1', 'f1', 'g1', 'h1', 'i1', 'j1', 'c2']));
    await locks.end();
    await waitFor('b1 and b2', async () => (await pod.drain(), sent.payloads.length === 12));
    expect(sent.payloads.slice(10)).toEqual(['b1', 'b2']);
    expect((await pod.collections.partitions.findOne())!.changes).toEqual([]);
  });

  it('moves the unlocked jobs out of the fast lane, and moves a locked job later', async () => {
    const { pod, sent, change } = await setUpLaneChange('fast', 'a1', 'b1', 'c1');
    await locks.hold('jobs', { payload: 'b1' });
    const follow = async (): Promise<number> => {
      await change.moveMisplacedJobs();
      await pod.drain();
      return sent.payloads.length;
    };
    // Repeat the move to the new lane, because on a busy machine writes to unlocked jobs can time out too.
    await waitFor('the unlocked jobs have run', async () => (await follow()) === 2);
    expect(new Set(sent.payloads)).toEqual(new Set(['a1', 'c1']));
    await locks.end();
    await waitFor('the locked job has run', async () => (await follow()) === 3);
    expect(sent.payloads.slice(2)).toEqual(['b1']);
  });
});

describe('schedules', () => {
  it('tick and sync at startup while another schedule is locked', async () => {
    const clock = new FakeClock();
    const slots = new SlotRecorder();
    const declare = (cron: string) => ['a', 'b'].map((code) => slots.declaration(code, cron));
    const { pod, tick } = await schedulePod(db, { clock, declare: declare('* * * * *') });
    await locks.hold('schedules', { code: 'a' });
    clock.advance(60_000);
    await expect(tick.tickOnce()).rejects.toThrow(/locked by another transaction/);
    expect(await pod.jobs.find().toArray()).toMatchObject([{ code: 'b' }]);

    const { findSchedule: doc } = await schedulePod(db, { clock, declare: declare('0 * * * *') });
    expect((await doc('b')).cron).toBe('0 * * * *');
  });
});
