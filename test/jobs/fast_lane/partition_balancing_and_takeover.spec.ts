import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { stubCursor } from '../../support/driver_stubs.js';

const T = 'test:send';

/** Blocks a handler or a command until the test calls `release`. */
class Gate {
  starts: string[] = [];
  private open = (): void => undefined;
  private entered = (): void => undefined;
  readonly inside = new Promise<void>((resolve) => void (this.entered = resolve));
  private readonly released = new Promise<void>((resolve) => void (this.open = resolve));

  target(options: Partial<JobTargetOptions> = {}): JobTargetOptions {
    return {
      name: T,
      lane: 'fast',
      handler: async (job) => {
        this.starts.push(JSON.stringify(job.payload));
        await this.pass();
      },
      ...options,
    };
  }

  async pass(): Promise<void> {
    this.entered();
    await this.released;
  }

  release(): void {
    this.open();
  }
}

function recordingTarget(starts: unknown[], options: Partial<JobTargetOptions> = {}): JobTargetOptions {
  return { name: T, lane: 'fast', handler: async (job) => void starts.push(job.payload), ...options };
}

/**
 * Makes the next call of the method `name` fail. If `sent` is true, the database applies the command and only the
 * response is lost.
 */
function failNext<K extends string>(of: Record<K, unknown>, name: K, sent: boolean): void {
  const command = (of[name] as (...args: unknown[]) => Promise<unknown>).bind(of);
  of[name] = async (...args: unknown[]) => {
    of[name] = command;
    if (sent) await command(...args);
    throw new Error('the connection is gone');
  };
}

describe('partition ownership', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  const owned = (pod: TestPod): number => pod.leases.readable().length;

  it('shares partitions evenly, and takes over from a dead pod after its leases expire', async () => {
    const clock = new FakeClock();
    const a = await db.pod({ partitions: 64 }, [], clock);
    const b = await db.pod({ partitions: 64 }, [], clock);
    await a.leases.heartbeat();
    expect(owned(a)).toBe(64);
    await b.leases.heartbeat();
    await a.leases.heartbeat();
    await b.leases.heartbeat();
    expect([owned(a), owned(b)]).toEqual([32, 32]);
    await a.crash();
    clock.advance(10_000);
    await b.leases.heartbeat();
    expect(owned(b)).toBe(32);
    clock.advance(20_001);
    await b.leases.heartbeat();
    expect(owned(b)).toBe(64);
  });

  it('gives each partition one owner when 8 pods boot concurrently on an empty database', async () => {
    const clock = new FakeClock();
    const pods = await Promise.all(Array.from({ length: 8 }, () => db.pod({ partitions: 16 }, [], clock)));
    for (let round = 0; round < 50 && pods.some((pod) => owned(pod) !== 2); round++)
      await Promise.all(pods.map((pod) => pod.leases.heartbeat()));
    const all = pods.flatMap((pod) => pod.leases.readable().map((each) => each.partition));
    expect(all.sort((x, y) => x - y)).toEqual(Array.from({ length: 16 }, (_, index) => index));
    expect(pods.map(owned)).toEqual(Array(8).fill(2));
  });

  it('refuses to start a pod with a different partition count', async () => {
    await db.pod({ partitions: 4 });
    await expect(db.pod({ partitions: 8 })).rejects.toMatchObject({ code: 'partition_count' });
  });

  it('makes an in-flight at-most-once job DEAD on takeover and never starts it again', async () => {
    const clock = new FakeClock();
    const gate = new Gate();
    // This pod's clock never advances, which simulates a stall.
    const a = await db.pod({ partitions: 1 }, [gate.target()], new FakeClock());
    await a.leases.heartbeat();
    for (const version of [1, 2]) await a.sideEffect.enqueue(T, version, { key: 'k', version });
    const round = a.lane.runOnce();
    await gate.inside;
    const starts: unknown[] = [];
    const b = await db.pod({ partitions: 1 }, [recordingTarget(starts)], clock);
    clock.advance(30_001);
    await b.leases.heartbeat();
    await b.drain();
    expect(starts).toEqual([2]);
    const dead = await b.jobs.findOne({});
    expect(dead).toMatchObject({
      status: 'DEAD',
      payload: 1,
      last_error: 'in flight when its partition was taken over',
      death: { class: 'taken_over', error: 'in flight when its partition was taken over' },
    });
    gate.release();
    await round; // the old owner resumes and writes the real outcome
    expect(await b.jobs.countDocuments()).toBe(0);
    expect(a.eventsOf('delivered_after_all')).toHaveLength(1);
  });

  it('counts a crash for in-flight at-least-once jobs on takeover and reruns each alone', async () => {
    const clock = new FakeClock();
    const gate = new Gate();
    const a = await db.pod({ partitions: 1 }, [gate.target({ delivery_mode: 'at_least_once' })], clock);
    await a.leases.heartbeat();
    await a.sideEffect.enqueueMany([1, 2, 3].map((payload) => ({ target: T, payload, key: `k${payload}` })));
    void a.lane.runOnce();
    await gate.inside;
    await a.crash();
    const batches: unknown[][] = [];
    const batch: JobTargetOptions = {
      name: T,
      lane: 'fast',
      delivery_mode: 'at_least_once',
      batch_handler: async (jobs) => void batches.push(jobs.map((job) => job.payload)),
    };
    const b = await db.pod({ partitions: 1 }, [batch], clock);
    clock.advance(30_001);
    await b.leases.heartbeat();
    expect((await b.jobs.find({}).toArray()).map((job) => job.crashes)).toEqual([1, 1, 1]);
    await b.drain();
    expect(batches.map((each) => each.length)).toEqual([1, 1, 1]);
    expect(await b.jobs.countDocuments()).toBe(0);
    gate.release();
  });

  it('leaves the in-flight jobs of an unregistered target to a later owner that registers it', async () => {
    const clock = new FakeClock();
    const gate = new Gate();
    const a = await db.pod({ partitions: 1 }, [gate.target()], clock);
    await a.leases.heartbeat();
    await a.sideEffect.enqueue(T, 1);
    void a.lane.runOnce();
    await gate.inside;
    await a.crash();
    gate.release();
    const old = await db.pod({ partitions: 1 }, [], clock);
    const before = {
      job: await old.jobs.findOne({}),
      markers: (await old.collections.partitions.findOne({}))!.inflight,
    };
    expect(before.markers).toHaveLength(1);
    clock.advance(30_001);
    await old.leases.heartbeat();
    expect(owned(old)).toBe(1);
    const expectUntouched = async (): Promise<void> => {
      expect(await old.jobs.findOne({})).toEqual(before.job);
      expect((await old.collections.partitions.findOne({}))!.inflight).toEqual(before.markers);
    };
    await expectUntouched();
    await old.leases.leave();
    await expectUntouched();
    const dead: unknown[] = [];
    const c = await db.pod(
      { partitions: 1 },
      [recordingTarget([], { on_end: async (job) => dead.push(job.payload) })],
      clock,
    );
    await c.leases.heartbeat();
    expect(dead).toEqual([1]);
    expect(await c.jobs.findOne({})).toMatchObject({ status: 'DEAD' });
    expect((await c.collections.partitions.findOne({}))!.inflight).toEqual([]);
  });

  it('makes a poison job DEAD after max_crashes takeovers', async () => {
    const clock = new FakeClock();
    for (let crash = 1; crash <= 3; crash++) {
      const gate = new Gate();
      const pod = await db.pod(
        { partitions: 1, max_crashes: 3 },
        [gate.target({ delivery_mode: 'at_least_once' })],
        clock,
      );
      if (crash === 1) await pod.sideEffect.enqueue(T, 'poison');
      await pod.leases.heartbeat();
      void pod.lane.runOnce();
      await gate.inside;
      await pod.crash();
      gate.release();
      clock.advance(30_001);
    }
    const last = await db.pod({ partitions: 1, max_crashes: 3 }, [recordingTarget([])], clock);
    await last.leases.heartbeat();
    expect(await last.jobs.findOne({})).toMatchObject({ status: 'DEAD', crashes: 3 });
  });

  it('lets a target override max_crashes', async () => {
    const clock = new FakeClock();
    const gate = new Gate();
    const strict = (target: JobTargetOptions): JobTargetOptions => ({ ...target, max_crashes: 1 });
    const pod = await db.pod({ partitions: 1 }, [strict(gate.target({ delivery_mode: 'at_least_once' }))], clock);
    await pod.sideEffect.enqueue(T, 'poison');
    await pod.leases.heartbeat();
    void pod.lane.runOnce();
    await gate.inside;
    await pod.crash();
    gate.release();
    clock.advance(30_001);
    const last = await db.pod(
      { partitions: 1 },
      [strict({ ...recordingTarget([]), delivery_mode: 'at_least_once' })],
      clock,
    );
    await last.leases.heartbeat();
    expect(await last.jobs.findOne({})).toMatchObject({ status: 'DEAD', crashes: 1 });
  });

  it('does not recover a marked job whose outcome was already written', async () => {
    const clock = new FakeClock();
    const failing = (): JobTargetOptions => ({ name: T, lane: 'fast', handler: () => Promise.reject(new Error('no')) });
    const a = await db.pod({ partitions: 1 }, [failing()], clock);
    await a.leases.heartbeat();
    await a.sideEffect.enqueue(T, 1);
    await a.drain();
    await a.crash();
    const b = await db.pod({ partitions: 1 }, [failing()], clock);
    clock.advance(30_001);
    await b.leases.heartbeat();
    expect(await b.jobs.findOne({})).toMatchObject({ status: 'PENDING', attempts: 1, crashes: 0 });
  });

  it('emits no dead event for a job that the old owner completes during the takeover', async () => {
    const clock = new FakeClock();
    const gate = new Gate();
    const a = await db.pod({ partitions: 1 }, [gate.target({ max_in_flight: 2 })], clock);
    await a.leases.heartbeat();
    await a.sideEffect.enqueueMany([1, 2].map((payload) => ({ target: T, payload, key: `k${payload}` })));
    void a.lane.runOnce();
    await gate.inside;
    await a.crash();
    gate.release();
    const on_end: JobTargetOptions['on_end'] = async ({ payload }) =>
      void (await b.jobs.deleteOne({ payload: { $ne: payload } }));
    const b: TestPod = await db.pod({ partitions: 1 }, [recordingTarget([], { on_end })], clock);
    clock.advance(30_001);
    await b.leases.heartbeat();
    expect(await b.jobs.find({}).toArray()).toMatchObject([{ status: 'DEAD' }]);
    expect(b.eventsOf('dead')).toHaveLength(1);
    expect(b.eventsOf('taken_over')).toMatchObject([{ dead: 1, counted: 0 }]);
  });

  it.each(['another pod', 'the same pod'])(
    'does not touch jobs that a later owner has run, after stalling while recovering a marker of %s',
    async (markerOwner) => {
      const clock = new FakeClock();
      const handler = (): Promise<void> => Promise.reject(new Error('no'));
      const startPod = (): Promise<TestPod> => db.pod({ partitions: 1 }, [{ name: T, lane: 'fast', handler }], clock);
      const first = await startPod();
      await first.leases.heartbeat();
      await first.sideEffect.enqueue(T, 1);
      await first.drain();
      const stalled = markerOwner === 'another pod' ? await startPod() : first;
      if (stalled !== first) await first.crash();
      else first.leases.lose(first.leases.get(0)!);
      const stall = new Gate();
      const find = stalled.jobs.find.bind(stalled.jobs);
      const late = (...sent: Parameters<typeof find>): object => {
        Object.assign(stalled.jobs, { find });
        return stubCursor(() => stall.pass().then(() => find(...sent).toArray()));
      };
      Object.assign(stalled.jobs, { find: late });
      clock.advance(30_001);
      const beat = stalled.leases.heartbeat();
      await stall.inside;
      await clock.waitForTimer(1_000);
      clock.advance(1_000);
      await beat;

      const next = await startPod();
      clock.advance(30_001);
      await next.leases.heartbeat();
      await next.drain();
      const job = await next.jobs.findOne({});
      expect(job).toMatchObject({ status: 'PENDING', attempts: 2 });
      stall.release();
      await stalled.leases.recoverAcquired();
      expect(await next.jobs.findOne({})).toEqual(job);
      expect(stalled.eventsOf('taken_over')).toEqual([]);
    },
  );

  it('starts no job if the remaining lease is shorter than the handler timeout', async () => {
    const clock = new FakeClock();
    const starts: unknown[] = [];
    const pod = await db.pod({ partitions: 1 }, [recordingTarget(starts)], clock);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueue(T, 1);
    // The rest of the 30 s lease is now shorter than the 15 s handler timeout plus the 1 s safety margin.
    clock.advance(14_001);
    await pod.lane.runOnce();
    expect(starts).toEqual([]);
    await pod.leases.heartbeat();
    await pod.drain();
    expect(starts).toEqual([1]);
  });

  it('sends no more jobs after stalling past the lease', async () => {
    const clock = new FakeClock();
    const gate = new Gate();
    const a = await db.pod({ partitions: 1 }, [gate.target()], clock);
    await a.leases.heartbeat();
    await a.sideEffect.enqueueMany([1, 2, 3].map((version) => ({ target: T, payload: version, key: 'k', version })));
    const round = a.lane.runOnce();
    await gate.inside;
    clock.advance(31_000);
    gate.release();
    await round;
    await a.lane.runOnce();
    expect(gate.starts).toEqual(['1']);
  });

  it('rejects the in-flight marker of a former owner, which then sends nothing', async () => {
    const slow = new FakeClock();
    const fast = new FakeClock();
    const starts: unknown[] = [];
    const a = await db.pod({ partitions: 1 }, [recordingTarget(starts)], slow);
    await a.leases.heartbeat();
    await a.sideEffect.enqueue(T, 1);
    const b = await db.pod({ partitions: 1 }, [], fast);
    fast.advance(30_001);
    await b.leases.heartbeat(); // the clock of pod `a` has not advanced, so it still trusts its lease
    await a.lane.runOnce();
    expect(starts).toEqual([]);
    expect(a.eventsOf('partitions_lost')).toHaveLength(1);
  });

  it('retries a failed outcome write before running the next job', async () => {
    const clock = new FakeClock();
    const starts: unknown[] = [];
    const pod = await db.pod({ partitions: 1 }, [recordingTarget(starts)], clock);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueueMany([1, 2].map((version) => ({ target: T, payload: version, key: 'k', version })));
    const deleteMany = pod.jobs.deleteMany.bind(pod.jobs);
    let failures = 0;
    pod.jobs.deleteMany = async (...args) => {
      if (failures++ < 2) throw new Error('the database is gone');
      return deleteMany(...args);
    };
    await pod.lane.runOnce();
    await pod.lane.runOnce();
    expect(starts).toEqual([1]);
    expect(pod.eventsOf('outcome_kept')).toHaveLength(1);
    await pod.drain();
    expect(starts).toEqual([1, 2]);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('keeps an expired lease that no other pod has taken', async () => {
    const clock = new FakeClock();
    const pod = await db.pod({ partitions: 1 }, [recordingTarget([])], clock);
    await pod.leases.heartbeat();
    const term = pod.leases.get(0)!;
    clock.advance(110_000);
    expect(pod.leases.mayStart(term, 1)).toBe(false);
    await pod.leases.heartbeat();
    expect(pod.leases.mayStart(term, 15_000)).toBe(true);
    expect(pod.eventsOf('partitions_lost')).toEqual([]);
  });

  describe('a pod that reacquires a partition it has lost', () => {
    const endTerm = ({ leases }: TestPod): void => leases.lose(leases.get(0)!);

    it('writes its pending outcome before running recovery', async () => {
      const clock = new FakeClock();
      const starts: unknown[] = [];
      const pod = await db.pod({ partitions: 1 }, [recordingTarget(starts)], clock);
      await pod.leases.heartbeat();
      await pod.sideEffect.enqueue(T, 'delivered');
      failNext(pod.jobs, 'deleteMany', false);
      await pod.lane.runOnce();
      clock.advance(30_001);
      endTerm(pod);
      await pod.leases.heartbeat();
      expect(await pod.jobs.find({}).toArray()).toMatchObject([{ status: 'PENDING' }]);
      await pod.sideEffect.enqueue(T, 'next');
      // As soon as the pod has stored the first job's result, it starts the next job. It does not wait for a heartbeat.
      await pod.drain();
      expect(starts).toEqual(['delivered', 'next']);
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(pod.eventsOf('dead')).toEqual([]);
      expect(pod.eventsOf('outcome_lost')).toEqual([]);
    });

    it('waits for a job that is still running', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pod = await db.pod({ partitions: 1 }, [gate.target({ timeout_ms: 15_000 })], clock);
      await pod.leases.heartbeat();
      await pod.sideEffect.enqueue(T, 1);
      const round = pod.lane.runOnce();
      await gate.inside;
      // Simulate a frozen process: its timers have not fired, but its lease has expired.
      await pod.collections.partitions.updateMany({}, { $set: { lease_until: new Date(clock.now().getTime() - 1) } });
      endTerm(pod);
      await pod.leases.heartbeat();
      await pod.leases.heartbeat();
      expect(owned(pod)).toBe(0);
      expect(await pod.jobs.find({}).toArray()).toMatchObject([{ status: 'PENDING' }]);
      gate.release();
      await round;
      await pod.leases.heartbeat();
      expect(owned(pod)).toBe(1);
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(pod.eventsOf('dead')).toEqual([]);
    });

    it('sends the jobs that it never started because the marker response was lost', async () => {
      const clock = new FakeClock();
      const starts: unknown[] = [];
      const pod = await db.pod({ partitions: 1 }, [recordingTarget(starts)], clock);
      await pod.leases.heartbeat();
      await pod.sideEffect.enqueue(T, 1);
      failNext(pod.collections.partitions, 'updateOne', true);
      await pod.lane.runOnce();
      expect(starts).toEqual([]);
      clock.advance(30_001);
      endTerm(pod);
      await pod.leases.heartbeat();
      await pod.drain();
      await pod.leases.heartbeat();
      await pod.drain();
      expect(starts).toEqual([1]);
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('releases the partition on shutdown only after writing the outcome', async () => {
      const clock = new FakeClock();
      const pod = await db.pod({ partitions: 1 }, [recordingTarget([])], clock);
      await pod.leases.heartbeat();
      await pod.sideEffect.enqueue(T, 1);
      failNext(pod.jobs, 'deleteMany', false);
      await pod.lane.runOnce();
      clock.advance(30_001);
      endTerm(pod);
      await pod.leases.heartbeat();
      await pod.leases.leave(); // the first step of a shutdown releases only idle partitions
      expect(await pod.collections.partitions.countDocuments({ owner: null })).toBe(0);
      await pod.close();
      expect(pod.eventsOf('dead')).toEqual([]);
      const next = await db.pod({ partitions: 1 }, [recordingTarget([])], clock);
      await next.leases.heartbeat();
      expect(owned(next)).toBe(1);
      expect(await next.jobs.countDocuments()).toBe(0);
    });
  });

  describe('a success that is written after another pod took over', () => {
    /** Pod `a` sends a job, but stores the success only after pod `b` has taken over and made the job DEAD. */
    async function succeedAfterTakeover(
      options: Partial<JobTargetOptions> = {},
    ): Promise<{ a: TestPod; left: JobDoc | null }> {
      const clock = new FakeClock();
      const startPod = async (): Promise<TestPod> => db.pod({ partitions: 1 }, [recordingTarget([], options)], clock);
      const [a, b] = [await startPod(), await startPod()];
      await a.leases.heartbeat();
      await a.sideEffect.enqueue(T, 'delivered');
      const write = options.keep_done_ms === undefined ? 'deleteMany' : 'bulkWrite';
      const real = a.jobs[write].bind(a.jobs) as (...args: unknown[]) => Promise<never>;
      const writeGate = new Gate();
      a.jobs[write] = async (...args: unknown[]) => {
        await writeGate.pass();
        return real(...args);
      };
      const round = a.lane.runOnce();
      await writeGate.inside;
      clock.advance(30_001);
      await b.leases.heartbeat();
      expect(await b.jobs.find({}).toArray()).toMatchObject([{ status: 'DEAD' }]);
      writeGate.release();
      await round;
      return { a, left: await b.jobs.findOne({}) };
    }

    it('deletes the dead job and emits delivered_after_all', async () => {
      const { a, left } = await succeedAfterTakeover();
      expect(left).toBeNull();
      expect(a.eventsOf('delivered_after_all')).toMatchObject([{ row: { target: T } }]);
    });

    it('deletes the dead job when a failed outcome write is retried', async () => {
      const clock = new FakeClock();
      const a = await db.pod({ partitions: 1 }, [recordingTarget([])], clock);
      const b = await db.pod({ partitions: 1 }, [recordingTarget([])], clock);
      await a.leases.heartbeat();
      await a.sideEffect.enqueue(T, 'delivered');
      failNext(a.jobs, 'deleteMany', false);
      await a.lane.runOnce();
      clock.advance(30_001);
      await b.leases.heartbeat();
      await a.leases.heartbeat();
      await a.lane.runOnce();
      expect(await b.jobs.countDocuments()).toBe(0);
    });

    it('sets the job to DONE if the target has keep_done_ms', async () => {
      const { left } = await succeedAfterTakeover({ keep_done_ms: 3_600_000 });
      expect(left).toMatchObject({ status: 'DONE' });
      expect(left).not.toHaveProperty('death');
    });

    it('leaves the job DEAD if on_end was already called', async () => {
      const { left } = await succeedAfterTakeover({ on_end: () => Promise.resolve() });
      expect(left).toMatchObject({ status: 'DEAD' });
    });
  });

  it('writes outcomes, releases partitions and deregisters the pod on graceful shutdown', async () => {
    const clock = new FakeClock();
    const gate = new Gate();
    const a = await db.pod({ partitions: 4 }, [gate.target()], clock);
    await a.leases.heartbeat();
    await a.sideEffect.enqueue(T, 1);
    const round = a.lane.runOnce();
    await gate.inside;
    const closing = a.close();
    gate.release();
    await Promise.all([closing, round]);
    const b = await db.pod({ partitions: 4 }, [], clock);
    await b.leases.heartbeat();
    expect(b.leases.readable()).toHaveLength(4);
    expect(await b.jobs.countDocuments()).toBe(0);
  });

  it('syncs the clock on every third heartbeat and after a failed heartbeat', async () => {
    const clock = new FakeClock();
    const pod = await db.pod({ partitions: 1 }, [], clock);
    const countSyncs = async (beats: number): Promise<number> => {
      const before = clock.syncs;
      for (let beat = 0; beat < beats; beat++) await pod.leases.heartbeat().catch(() => undefined);
      return clock.syncs - before;
    };
    expect(await countSyncs(1)).toBe(1);
    expect(await countSyncs(2)).toBe(0);
    expect(await countSyncs(1)).toBe(1);
    const updateMany = pod.collections.partitions.updateMany.bind(pod.collections.partitions);
    pod.collections.partitions.updateMany = () => Promise.reject(new Error('the database is gone'));
    await countSyncs(1);
    pod.collections.partitions.updateMany = updateMany;
    expect(await countSyncs(1)).toBe(1);
  });
});
