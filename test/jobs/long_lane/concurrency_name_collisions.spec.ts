/**
 * To enforce `max_running`, the engine labels each running job with its job type (`code`) and a number. These tests
 * check that the second job of type `a` is not confused with a job of type `a#2`.
 */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { Job } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:work';

describe('concurrency slots of codes that end in # and a number', () => {
  const db = new TestDatabase();
  let seen: string[] = [];
  let open: () => void;
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  async function startPod(options: Partial<JobTargetOptions>): Promise<TestPod> {
    seen = [];
    const opened = new Promise<void>((resolve) => (open = resolve));
    const handler = async (job: Job): Promise<void> => {
      seen.push(job.code);
      await opened;
    };
    return db.pod({}, [{ name: T, lane: 'long', handler, ...options }]);
  }

  const buildJobs = (count: number, code: string): { target: string; payload: number; code: string }[] =>
    Array.from({ length: count }, (_, payload) => ({ target: T, payload, code }));

  async function end(pod: TestPod): Promise<void> {
    open();
    await pod.longLane.idle();
  }

  it('finds a job of another code behind 5,000 waiting jobs of a busy code', async () => {
    const pod = await startPod({ exclusive: true });
    await pod.sideEffect.enqueueMany(buildJobs(1, 'busy#1'));
    await pod.longLane.startOnce();
    await pod.sideEffect.enqueueMany(buildJobs(5000, 'busy#1'));
    await pod.sideEffect.enqueue(T, 'other', { code: 'other', priority: 1 });
    expect(await pod.longLane.startOnce()).toBe(1);
    expect(seen).toEqual(['busy#1', 'other']);
    await end(pod);
  });

  it('does not block code busy while busy#1 is running', async () => {
    const pod = await startPod({ exclusive: true });
    await pod.sideEffect.enqueueMany(buildJobs(1, 'busy#1'));
    await pod.longLane.startOnce();
    await pod.sideEffect.enqueueMany(buildJobs(1, 'busy'));
    expect(await pod.longLane.startOnce()).toBe(1);
    await end(pod);
  });

  it('keeps the second slot of code a separate from code a#2', async () => {
    const pod = await startPod({ max_running: 2 });
    await pod.sideEffect.enqueueMany([...buildJobs(3, 'a'), ...buildJobs(3, 'a#2')]);
    await pod.longLane.startOnce();
    await pod.longLane.startOnce();
    expect([...seen].sort()).toEqual(['a', 'a', 'a#2', 'a#2']);
    await end(pod);
  });
});
