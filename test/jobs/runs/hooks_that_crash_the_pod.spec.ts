/** Tests `on_end` and `rate_limit.key` functions that crash the process. Only a limited number of pods may crash. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { RowLockedError } from '../../../src/common/errors.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:work';

const db = new TestDatabase();
afterEach(() => db.reset());
afterAll(() => db.drop());

/** Starts a new pod each time the previous pod crashes, until a pod runs all jobs without crashing. */
class PodSequence {
  readonly clock = new FakeClock();
  readonly handled: unknown[] = [];
  last!: TestPod;
  deaths = 0;
  private died!: () => void;

  /** Call from a hook to simulate a crash. No further write of the current pod reaches the database. */
  readonly kill = (): Promise<never> => {
    const { jobs, partitions, rateLimits } = this.last.collections;
    const never = (): Promise<never> => new Promise(() => undefined);
    for (const collection of [jobs, partitions, rateLimits]) {
      for (const write of ['bulkWrite', 'updateOne', 'updateMany', 'deleteMany', 'findOneAndUpdate'] as const) {
        Object.assign(collection, { [write]: never });
      }
    }
    void this.last.crash().then(this.died);
    return never();
  };

  /** Starts pods until one survives, and returns how many crashed. The optional callback runs only on the first pod. */
  async runUntilOneSurvives(
    target: Partial<JobTargetOptions>,
    first?: (pod: TestPod) => Promise<unknown>,
  ): Promise<number> {
    const handler = async ({ payload }: Job): Promise<void> => void this.handled.push(payload);
    for (; this.deaths < 20; this.deaths++) {
      this.last = await db.pod({ partitions: 1 }, [{ name: T, lane: 'fast', handler, ...target }], this.clock);
      const dead = new Promise<'died'>((resolve) => (this.died = () => resolve('died')));
      const lives = this.work(this.deaths === 0 ? first : undefined);
      lives.catch(() => undefined);
      if ((await Promise.race([lives, dead])) === 'lives') return this.deaths;
      this.clock.advance(6 * 60_000); // let all leases expire
    }
    throw new Error('the pods keep crashing');
  }

  private async work(first?: (pod: TestPod) => Promise<unknown>): Promise<'lives'> {
    const pod = this.last;
    await pod.leases.heartbeat();
    await first?.(pod);
    await pod.sweeper.sweep();
    await pod.drain();
    // Suspected poison jobs run one at a time, so drain repeatedly until no job is waiting.
    while ((await pod.jobs.countDocuments({ status: 'PENDING' })) > 0) {
      this.clock.advance(10_000);
      await pod.leases.heartbeat();
      await pod.drain();
    }
    return 'lives';
  }
}

const enqueue = (pod: TestPod): Promise<unknown> =>
  pod.sideEffect.enqueueMany(['good', 'bad', 'better'].map((payload) => ({ target: T, payload, key: payload })));

/** Crashes a pod while it runs an at-most-once job, and returns the pod that will take over. */
async function crashDuringJob(): Promise<{ nextOwner: TestPod; hookCalls: string[]; starts: string[] }> {
  const clock = new FakeClock();
  const hookCalls: string[] = [];
  const starts: string[] = [];
  let start!: () => void;
  const started = new Promise<void>((resolve) => (start = resolve));
  const handler = ({ id }: Job): Promise<never> => {
    starts.push(id);
    start();
    return new Promise(() => undefined);
  };
  const on_end = async ({ id }: Job): Promise<void> => void hookCalls.push(id);
  const target: JobTargetOptions = { name: T, lane: 'fast', delivery_mode: 'at_most_once', handler, on_end };
  const crashing = await db.pod({ partitions: 1 }, [target], clock);
  await crashing.leases.heartbeat();
  await crashing.sideEffect.enqueue(T, 1);
  void crashing.lane.runOnce();
  await started;
  await crashing.crash();
  clock.advance(31_000);
  return { nextOwner: await db.pod({ partitions: 1 }, [target], clock), hookCalls, starts };
}

describe('a hook that crashes its process', () => {
  it.each([
    ['fast', 'at_most_once'],
    ['fast', 'at_least_once'],
    ['long', 'at_most_once'],
    ['long', 'at_least_once'],
  ] as const)(
    'on_end, %s lane, %s: marks the job DEAD without the hook and runs the other jobs',
    async (lane, delivery_mode) => {
      const pods = new PodSequence();
      const handler = async ({ payload }: Job): Promise<void> => {
        if (payload === 'bad') await pods.kill();
        pods.handled.push(payload);
      };
      const target: Partial<JobTargetOptions> = { lane, delivery_mode, concurrency: 1, handler, on_end: pods.kill };
      const deaths = await pods.runUntilOneSurvives(target, enqueue);
      const inHandler = delivery_mode === 'at_most_once' ? 1 : 5;
      expect(deaths).toBe(inHandler + 3);
      const [job, ...others] = await pods.last.jobs.find().toArray();
      expect(others).toEqual([]);
      expect(job).toMatchObject({ payload: 'bad', status: 'DEAD', crashes: deaths });
      expect(job).not.toHaveProperty('on_end_tries');
      expect(new Set(pods.handled)).toEqual(new Set(['good', 'better']));
      expect(pods.last.eventsOf('on_end_failed')).toMatchObject([
        { error: { message: 'skipped on_end for this job because 3 pods crashed while calling it' } },
      ]);
    },
  );

  it('deletes a cancelled job without on_end after the hook has crashed three pods', async () => {
    const pods = new PodSequence();
    const handler = async ({ payload }: Job): Promise<void> => {
      if (payload === 'bad') await pods.kill();
      pods.handled.push(payload);
    };
    const target: Partial<JobTargetOptions> = { lane: 'long', concurrency: 1, handler, on_end: pods.kill };
    const cancelOnceDead = async (pod: TestPod): Promise<void> => {
      await enqueue(pod);
      const { crash: die } = pod;
      pod.crash = async () => {
        const request = { cancel_requested: { at: pod.now(), actor: 'ann' } };
        await pod.connection.collection('jobs').updateOne({ status: 'RUNNING' }, { $set: request });
        await die.call(pod);
      };
    };
    expect(await pods.runUntilOneSurvives(target, cancelOnceDead)).toBe(1 + 3);
    expect(await pods.last.jobs.find().toArray()).toEqual([]);
    expect(pods.last.eventsOf('cancelled')).toHaveLength(1);
  });

  it('retries on_end after recovery hits a lock, without running the job again', async () => {
    const { nextOwner, hookCalls, starts } = await crashDuringJob();
    const { inTransaction } = nextOwner.host;
    let locked = true;
    Object.assign(nextOwner.host, {
      inTransaction: ((work) => {
        if (!locked) return inTransaction(work);
        locked = false;
        return Promise.reject(new RowLockedError('a document of the hook'));
      }) as typeof inTransaction,
    });
    await nextOwner.leases.heartbeat();
    await nextOwner.drain();
    expect(hookCalls).toHaveLength(1);
    expect(await nextOwner.jobs.find().toArray()).toMatchObject([{ status: 'DEAD' }]);
    expect(starts).toHaveLength(1);
  });

  it('does not count database failures as on_end crashes', async () => {
    const { nextOwner, hookCalls } = await crashDuringJob();
    const { inTransaction } = nextOwner.host;
    let failures = 5;
    Object.assign(nextOwner.host, {
      inTransaction: ((work) =>
        failures-- > 0 ? Promise.reject(new Error('no primary')) : inTransaction(work)) as typeof inTransaction,
    });
    for (let beat = 0; beat < 5; beat++) await expect(nextOwner.leases.heartbeat()).rejects.toThrow('no primary');
    await nextOwner.leases.heartbeat();
    expect(hookCalls).toHaveLength(1);
    expect(await nextOwner.jobs.find().toArray()).toMatchObject([{ status: 'DEAD' }]);
    expect(nextOwner.eventsOf('on_end_failed')).toEqual([]);
  });

  it('still calls on_end if the pod could undo only some of its recorded attempts', async () => {
    const { nextOwner, hookCalls } = await crashDuringJob();
    const { inTransaction } = nextOwner.host;
    const bulkWrite = nextOwner.jobs.bulkWrite.bind(nextOwner.jobs);
    let beat = 0;
    const failUnavailable = (): Promise<never> => Promise.reject(new Error('no primary'));
    Object.assign(nextOwner.host, {
      inTransaction: ((work) => (beat < 8 ? failUnavailable() : inTransaction(work))) as typeof inTransaction,
    });
    Object.assign(nextOwner.jobs, {
      bulkWrite: ((...args) =>
        beat % 2 === 0 && beat < 8 ? failUnavailable() : bulkWrite(...args)) as typeof bulkWrite,
    });
    for (; beat < 8; beat++) await expect(nextOwner.leases.heartbeat()).rejects.toThrow('no primary');
    await nextOwner.leases.heartbeat();
    expect(hookCalls).toHaveLength(1);
    expect(nextOwner.eventsOf('on_end_failed')).toEqual([]);
  });

  it('calls on_end once the majority acknowledges the recorded attempt', async () => {
    const { nextOwner, hookCalls } = await crashDuringJob();
    const findOneAndUpdate = nextOwner.jobs.findOneAndUpdate.bind(nextOwner.jobs);
    let slow = 4;
    const unconfirmed = async (...args: Parameters<typeof findOneAndUpdate>) => {
      const found = await findOneAndUpdate(...args);
      if (slow-- <= 0) return found;
      throw new mongoose.mongo.MongoWriteConcernError({ ok: 1, writeConcernError: { code: 64, errmsg: 'slow' } });
    };
    Object.assign(nextOwner.jobs, { findOneAndUpdate: unconfirmed });
    for (let beat = 0; beat < 4; beat++) await expect(nextOwner.leases.heartbeat()).rejects.toThrow('slow');
    await nextOwner.leases.heartbeat();
    expect(hookCalls).toHaveLength(1);
    expect(nextOwner.eventsOf('on_end_failed')).toEqual([]);
  });

  it.each([
    ['fast', 'at_most_once'],
    ['fast', 'at_least_once'],
    ['long', 'at_most_once'],
    ['long', 'at_least_once'],
  ] as const)(
    'rate_limit.key, %s lane, %s: counts the crashes, marks the job DEAD and runs the other jobs',
    async (lane, delivery_mode) => {
      const pods = new PodSequence();
      const key = ({ payload }: Job): string => {
        if (payload === 'bad') void pods.kill();
        return 'all';
      };
      const deaths = await pods.runUntilOneSurvives(
        { lane, delivery_mode, rate_limit: { key, limit: 100, window_ms: 1_000 } },
        enqueue,
      );
      expect(deaths).toBe(5);
      expect(await pods.last.jobs.find().toArray()).toMatchObject([{ payload: 'bad', status: 'DEAD', crashes: 5 }]);
      expect(new Set(pods.handled)).toEqual(new Set(['good', 'better']));
    },
  );
});
