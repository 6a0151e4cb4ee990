import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { BatchAnswer, Job } from '../../../src/jobs/jobs.types.js';
import { JobHeldBack, JobRejected, SharedFailure } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:send';

type Responder = (jobs: readonly Job[]) => BatchAnswer;

describe('batch handler results', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  async function startPod(respond: Responder, runs: unknown[][] = []): Promise<TestPod> {
    const batch_handler = async (jobs: readonly Job[]): Promise<BatchAnswer> => {
      runs.push(jobs.map(({ payload }) => payload));
      return respond(jobs);
    };
    const target = { name: T, lane: 'fast', delivery_mode: 'at_most_once', max_in_flight: 20, batch_handler } as const;
    const pod = await db.pod({ partitions: 1 }, [target], new FakeClock());
    await pod.leases.heartbeat();
    return pod;
  }

  const enqueue = (pod: TestPod, payload: string, key: string, version = 0): Promise<unknown> =>
    pod.sideEffect.enqueue(T, payload, { key, version });

  const remainingJobs = (pod: TestPod) =>
    pod.collections.jobs
      .find({}, { projection: { _id: 0, payload: 1, attempts: 1, status: 1 } })
      .sort({ payload: 1 })
      .toArray();

  /** A batch result in which the bad job `b` makes `a`, `b` and `c` fail together. Jobs `d` and `e` succeed. */
  const failThreeTogether: Responder = (jobs) => {
    const affected = jobs.filter(({ payload }) => ['a', 'b', 'c'].includes(payload as string));
    const refused = affected.some(({ payload }) => payload === 'b');
    return jobs.map((job) =>
      refused && affected.includes(job) ? new SharedFailure(new Error('one is bad')) : undefined,
    );
  };

  it('retries jobs alone after a SharedFailure, and counts an attempt only for the bad one', async () => {
    const runs: unknown[][] = [];
    const pod = await startPod(failThreeTogether, runs);
    for (const payload of 'abcde') await enqueue(pod, payload, payload);
    await pod.drain();
    expect(await remainingJobs(pod)).toEqual([{ payload: 'b', attempts: 1, status: 'PENDING' }]);
    expect(runs).toEqual([['a', 'b', 'c', 'd', 'e'], ['a'], ['b'], ['c']]);
    const [job] = await pod.collections.jobs.find().toArray();
    expect(job?.last_error).toBe('one is bad');
  });

  it('marks only the bad job DEAD when the handler throws JobRejected', async () => {
    const pod = await startPod((jobs) => {
      if (jobs.some(({ payload }) => payload === 'b')) throw new JobRejected('no such customer');
      return [];
    });
    for (const payload of 'abc') await enqueue(pod, payload, payload);
    await pod.drain();
    expect(await remainingJobs(pod)).toEqual([{ payload: 'b', attempts: 1, status: 'DEAD' }]);
  });

  it('counts an attempt for a SharedFailure if the job ran alone', async () => {
    const pod = await startPod(() => [new SharedFailure(new Error('bad'))]);
    await enqueue(pod, 'a', 'a');
    await pod.drain();
    expect(await remainingJobs(pod)).toEqual([{ payload: 'a', attempts: 1, status: 'PENDING' }]);
  });

  it('runs a JobHeldBack job after its predecessor without using an attempt', async () => {
    const runs: unknown[][] = [];
    const pod = await startPod(
      (jobs) => jobs.map((_, index) => (index > 0 ? new JobHeldBack('wait') : undefined)),
      runs,
    );
    for (const version of [0, 1, 2]) await enqueue(pod, `a${version}`, 'a', version);
    await pod.drain();
    expect(await remainingJobs(pod)).toEqual([]);
    expect(runs).toEqual([['a0', 'a1', 'a2'], ['a1', 'a2'], ['a2']]);
  });

  it('keeps a JobHeldBack job waiting behind a failed job without using an attempt', async () => {
    const pod = await startPod(() => [new Error('no'), new JobHeldBack('wait')]);
    for (const version of [0, 1]) await enqueue(pod, `a${version}`, 'a', version);
    await pod.drain();
    expect(await remainingJobs(pod)).toEqual([
      { payload: 'a0', attempts: 1, status: 'PENDING' },
      { payload: 'a1', attempts: 0, status: 'PENDING' },
    ]);
  });

  it('counts an attempt for JobHeldBack on the first job of a key', async () => {
    const pod = await startPod((jobs) => jobs.map(() => new JobHeldBack('wait')));
    for (const key of 'ab') await enqueue(pod, key, key);
    await pod.drain();
    expect(await remainingJobs(pod)).toMatchObject([{ attempts: 1 }, { attempts: 1 }]);
  });
});
