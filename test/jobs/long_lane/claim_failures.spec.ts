/** Tests that every claimed long-lane job is either run or released when database commands fail. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { NoAnswerError } from '../../../src/common/errors.js';
import type { JobsModuleOptions } from '../../../src/jobs/jobs.options.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { stubCursor, withoutSession } from '../../support/driver_stubs.js';

const T = 'test:work';
const EXCLUSIVE = 'test:alone';

describe('long-lane claims during database failures', () => {
  const db = new TestDatabase();
  let seen: string[];
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  async function startPod(clock = new FakeClock(), options: JobsModuleOptions = {}): Promise<TestPod> {
    seen = [];
    const handler = async (job: Job): Promise<void> => void seen.push(job.payload as string);
    const targets: JobTargetOptions[] = [
      { name: T, lane: 'long', delivery_mode: 'at_most_once', handler },
      { name: EXCLUSIVE, lane: 'long', exclusive: true, handler },
    ];
    return db.pod(options, targets, clock);
  }

  /**
   * Makes the `nth` call of a collection method fail. If `isApplied`, the command runs and only its response is lost.
   */
  function failAt(
    pod: TestPod,
    method: 'updateMany' | 'findOneAndUpdate' | 'find',
    nth: number,
    isApplied = true,
  ): void {
    const jobs = pod.jobs as unknown as Record<string, (...args: unknown[]) => unknown>;
    const real = jobs[method]!.bind(pod.jobs);
    let calls = 0;
    jobs[method] = (...args) => {
      if (++calls !== nth) return real(...args);
      jobs[method] = real;
      if (!isApplied) throw new Error('lost');
      return Promise.resolve(real(...args)).then(() => Promise.reject(new Error('lost')));
    };
  }

  it.each([
    ['a batch', 'an exclusive claim of the same round', 1, ['one of a batch', 'alone']],
    ['an exclusive claim', 'the next exclusive claim', 2, ['x', 'y']],
  ])('runs the jobs of %s after %s fails', async (_, __, failing, payloads) => {
    const pod = await startPod();
    const alone = (payload: string) => ({ target: EXCLUSIVE, payload, code: payload });
    await pod.sideEffect.enqueueMany(
      payloads.map((payload) => (payload === 'one of a batch' ? { target: T, payload } : alone(payload))),
    );
    failAt(pod, 'findOneAndUpdate', failing);
    await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
    await pod.longLane.runOnce();
    expect(seen).toHaveLength(2);
    expect(new Set(seen)).toEqual(new Set(payloads));
  });

  it('runs the claimed jobs even if the first attempt to read them back fails', async () => {
    const pod = await startPod();
    await pod.sideEffect.enqueueMany([
      { target: T, payload: 'one of a batch' },
      { target: EXCLUSIVE, payload: 'alone', code: 'x' },
    ]);
    failAt(pod, 'findOneAndUpdate', 1);
    await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
    failAt(pod, 'find', 2, false);
    await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
    await pod.longLane.runOnce();
    expect(seen).toHaveLength(2);
    expect(new Set(seen)).toEqual(new Set(['alone', 'one of a batch']));
  });

  /**
   * Makes the next claim fail without reaching the database. Returns a function that sends the claim later, to simulate
   * a delayed write.
   */
  function delayNextClaim(pod: TestPod): () => Promise<unknown> {
    const updateMany = pod.jobs.updateMany.bind(pod.jobs);
    let applyClaim = (): Promise<unknown> => Promise.resolve();
    pod.jobs.updateMany = (...args) => {
      pod.jobs.updateMany = updateMany;
      applyClaim = () => updateMany(...withoutSession(args));
      return Promise.reject(new Error('lost'));
    };
    return () => applyClaim();
  }

  /** Calls `action` after the next `find` has read its results, but before it returns them. */
  function afterNextFind(pod: TestPod, action: () => Promise<unknown>): void {
    const find = pod.jobs.find.bind(pod.jobs);
    pod.jobs.find = ((...args: Parameters<typeof find>) => {
      pod.jobs.find = find;
      const cursor = find(...args);
      const toArray = cursor.toArray.bind(cursor);
      cursor.toArray = async () => {
        const jobs = await toArray();
        await action();
        return jobs;
      };
      return cursor;
    }) as typeof find;
  }

  it('runs the jobs of a claim that is applied after the first check', async () => {
    const clock = new FakeClock();
    const pod = await startPod(clock);
    await pod.sideEffect.enqueue(T, 'late');
    const applyClaim = delayNextClaim(pod);
    await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
    afterNextFind(pod, applyClaim);
    expect(await pod.longLane.runOnce()).toBe(0);
    clock.advance(1_000);
    expect(await pod.longLane.runOnce()).toBe(1);
    expect(seen).toEqual(['late']);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('checks unconfirmed claims with one query per second for 30 s', async () => {
    const clock = new FakeClock();
    const pod = await startPod(clock);
    await pod.sideEffect.enqueueMany([1, 2, 3].map((payload) => ({ target: T, payload })));
    delayNextClaim(pod);
    await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
    delayNextClaim(pod);
    await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
    expect(await pod.longLane.runOnce()).toBe(3);
    const finds = async (): Promise<number> => {
      const before = await pod.commandsOf(() => pod.longLane.runOnce());
      return before.filter((name) => name === 'find').length;
    };
    // Baseline: it is not yet time to check whether the failed claims were applied, so the lane only polls for due
    // jobs.
    const idle = await finds();
    clock.advance(1_000);
    expect(await finds()).toBe(idle + 1);
    expect(await finds()).toBe(idle);
    clock.advance(29_000);
    // After 30 s, the pod checks one last time whether the database applied the failed claims. That check is one read.
    // Four more reads come first, to wait until a majority of the replica set has all earlier writes.
    expect(await finds()).toBe(idle + 5);
    clock.advance(1_000);
    expect(await finds()).toBe(idle);
  });

  it('runs claimed jobs that were not visible in the first read', async () => {
    const clock = new FakeClock();
    const pod = await startPod(clock);
    await pod.sideEffect.enqueueMany([1, 2].map((payload) => ({ target: T, payload: String(payload) })));
    const find = pod.jobs.find.bind(pod.jobs);
    pod.jobs.find = ((...[filter, options]: Parameters<typeof find>) => {
      if (!('claim_token' in filter)) return find(filter, options);
      pod.jobs.find = find;
      return find(filter, { ...options, limit: 1 });
    }) as typeof find;
    expect(await pod.longLane.runOnce()).toBe(1);
    expect(await pod.longLane.runOnce()).toBe(1);
    expect(new Set(seen)).toEqual(new Set(['1', '2']));
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('starts each job once when two claims list the same jobs', async () => {
    const clock = new FakeClock();
    const started: unknown[] = [];
    let end = (): void => undefined;
    const over = new Promise<void>((resolve) => (end = resolve));
    const handler = ({ payload }: Job): Promise<void> => (started.push(payload), over);
    const pod = await db.pod({}, [{ name: T, lane: 'long', handler }], clock);
    await pod.sideEffect.enqueueMany([1, 2].map((payload) => ({ target: T, payload })));
    delayNextClaim(pod); // the write fails with "lost" and never reaches MongoDB
    await expect(pod.longLane.startOnce()).rejects.toThrow('lost');
    const find = pod.jobs.find.bind(pod.jobs);
    let finds = 0;
    pod.jobs.find = ((...[filter, options]: Parameters<typeof find>) => {
      // Two queries filter by `claim_token`. The first belongs to the failed claim. Make the second return only one
      // job.
      const second = 'claim_token' in filter && ++finds === 2;
      return find(filter, second ? { ...options, limit: 1 } : options);
    }) as typeof find;
    await pod.longLane.startOnce();
    expect(started).toHaveLength(1);
    clock.advance(1_000);
    await pod.longLane.startOnce();
    end();
    await pod.longLane.idle();
    expect(started).toHaveLength(2);
    expect(new Set(started)).toEqual(new Set([1, 2]));
  });

  it('releases the jobs of a claim with a lost response on shutdown', async () => {
    const pod = await startPod();
    await pod.sideEffect.enqueue(T, 1);
    failAt(pod, 'updateMany', 1);
    await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
    expect(await pod.jobs.findOne()).toMatchObject({ status: 'RUNNING' });
    expect(await pod.longLane.stop(1_000)).toBe(true);
    expect(seen).toEqual([]);
    expect(await pod.jobs.findOne()).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
  });

  it('releases the jobs of a claim that is applied between a check and the shutdown', async () => {
    const pod = await startPod();
    await pod.sideEffect.enqueue(T, 1);
    const applyClaim = delayNextClaim(pod);
    await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
    afterNextFind(pod, applyClaim);
    expect(await pod.longLane.runOnce()).toBe(0);
    expect(await pod.jobs.findOne()).toMatchObject({ status: 'RUNNING' });
    expect(await pod.longLane.stop(1_000)).toBe(true);
    expect(seen).toEqual([]);
    expect(await pod.jobs.findOne()).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
  });

  it('shuts down even if unconfirmed claims cannot be checked', async () => {
    const pod = await startPod();
    await pod.sideEffect.enqueue(T, 1);
    failAt(pod, 'updateMany', 1);
    await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
    failAt(pod, 'find', 1, false);
    expect(await pod.longLane.stop(1_000)).toBe(true);
  });

  it.each([
    ['updateMany', T],
    ['findOneAndUpdate', EXCLUSIVE],
    ['find', T],
  ] as const)('times out a hanging %s, then finds and runs the claimed job', async (method, target) => {
    const pod = await startPod(new FakeClock(), { command_timeout_ms: 3_000 });
    await pod.sideEffect.enqueue(target, 'hung');
    const jobs = pod.jobs as unknown as Record<string, (...args: unknown[]) => unknown>;
    const real = jobs[method]!.bind(pod.jobs);
    const called = new Promise<void>((resolve) => {
      jobs[method] = (...args) => {
        if (method === 'find' && !('claim_token' in (args[0] as object))) return real(...args);
        jobs[method] = real;
        if (method === 'find') {
          resolve();
          return stubCursor(() => new Promise(() => undefined));
        }
        return Promise.resolve(real(...args)).then(() => {
          resolve();
          return new Promise(() => undefined);
        });
      };
    });
    const round = pod.longLane.runOnce();
    await called;
    await expect(round).rejects.toThrow(NoAnswerError);
    await pod.longLane.runOnce();
    expect(seen).toEqual(['hung']);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });
});
