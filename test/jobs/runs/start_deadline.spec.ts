/** Tests that a job never starts after its `start_before` deadline, and that the removal of such a job is reported. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import type { Job, JobEnd } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'otp:send';
const MINUTE = 60_000;

describe('a job with a `start_before`', () => {
  const db = new TestDatabase();
  let clock: FakeClock;
  const ran: unknown[] = [];
  const ends: [unknown, JobEnd][] = [];
  beforeEach(() => void (clock = new FakeClock()));
  afterEach(async () => {
    for (const list of [ran, ends]) list.splice(0);
    await db.reset();
  });
  afterAll(() => db.drop());

  const recordRun = async ({ payload }: Job): Promise<void> => void ran.push(payload);
  const fromNow = (ms: number): Date => new Date(clock.now().getTime() + ms);

  async function startPod(options: Partial<JobTargetOptions>): Promise<TestPod> {
    const on_end: JobTargetOptions['on_end'] = async ({ payload }, end) => void ends.push([payload, end]);
    const handler = options.batch_handler ? {} : { handler: recordRun };
    const pod = await db.pod({ partitions: 1 }, [{ name: T, on_end, ...handler, ...options }], clock);
    await pod.leases.heartbeat();
    return pod;
  }

  async function advanceAndDrain(pod: TestPod, ms: number): Promise<void> {
    clock.advance(ms);
    await pod.leases.heartbeat();
    await pod.leases.heartbeat();
    await pod.drain();
  }

  describe.each(['fast', 'long'] as const)('on the %s lane', (lane) => {
    it('runs before the deadline, and is deleted and reported to on_end after it', async () => {
      const pod = await startPod({ lane });
      await pod.sideEffect.enqueue(T, 'in time', { start_before: fromNow(MINUTE) });
      await pod.drain();
      await pod.sideEffect.enqueue(T, 'late', { start_before: fromNow(MINUTE) });
      await pod.sideEffect.enqueue(T, 'whenever');
      await advanceAndDrain(pod, MINUTE);
      expect(ran).toEqual(['in time', 'whenever']);
      expect(ends).toEqual([['late', { state: 'removed', why: 'too_late', attempts: 0, crashes: 0 }]]);
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(pod.eventsOf('too_late')).toMatchObject([{ row: { target: T } }]);
      expect(pod.eventsOf('run_ended')).toHaveLength(2);
    });

    it('is not retried after the deadline', async () => {
      const handler = async (job: Job): Promise<void> => {
        await recordRun(job);
        throw new Error('no');
      };
      const pod = await startPod({ lane, handler, retry: { delays_ms: [2 * MINUTE], jitter: 0 } });
      await pod.sideEffect.enqueue(T, 'a', { start_before: fromNow(MINUTE) });
      await pod.drain();
      await advanceAndDrain(pod, 2 * MINUTE);
      expect(ran).toEqual(['a']);
      expect(ends).toMatchObject([['a', { why: 'too_late', attempts: 1, error: 'no' }]]);
    });

    it('is also deleted if the target has no hook', async () => {
      const pod = await startPod({ lane, on_end: undefined as never });
      await pod.sideEffect.enqueue(T, 'a', { start_before: fromNow(0) });
      await pod.drain();
      expect([ran, await pod.jobs.countDocuments()]).toEqual([[], 0]);
    });
  });

  it('does not block the later jobs of its key after the deadline', async () => {
    const pod = await startPod({});
    await pod.sideEffect.enqueue(T, 'late', { key: 'K', start_before: fromNow(MINUTE) });
    await pod.sideEffect.enqueue(T, 'next', { key: 'K' });
    await advanceAndDrain(pod, MINUTE);
    expect(ran).toEqual(['next']);
  });

  it('is excluded from its batch after the deadline', async () => {
    const batches: unknown[][] = [];
    const batch_handler: JobTargetOptions['batch_handler'] = async (jobs) =>
      void batches.push(jobs.map(({ payload }) => payload));
    const pod = await startPod({ batch_handler, max_in_flight: 10 });
    for (const payload of ['a', 'late', 'b'])
      await pod.sideEffect.enqueue(T, payload, payload === 'late' ? { start_before: fromNow(MINUTE) } : {});
    await advanceAndDrain(pod, MINUTE);
    expect(batches).toEqual([['a', 'b']]);
    expect(ends).toMatchObject([['late', { why: 'too_late' }]]);
  });

  it.each([
    ['an invalid date', { start_before: new Date(Number.NaN) }],
    ['a number', { start_before: 5 }],
    ['a time in the wrong unit', { start_before: new Date(4e15) }],
    ['not after run_at', { start_before: new Date(2e12), run_at: new Date(2e12) }],
    ['before the end of delay_ms', { start_before: new Date(0), delay_ms: 1 }],
  ])('is rejected if the deadline is %s', async (_, options) => {
    const pod = await startPod({});
    const enqueued = pod.sideEffect.enqueue(T, 'a', options as object);
    await expect(enqueued).rejects.toMatchObject({ field: 'items[0].start_before' });
  });
});
