/**
 * Tests how a handler delays its job. Throwing `JobPostponed` does not count as an attempt, but throwing an error with
 * `retry_after_ms` does.
 */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { Job } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { JobPostponed, SharedFailure } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:work';
const LANES = ['fast', 'long'] as const;
const HOUR = 3_600_000;

describe('a job delayed by its handler', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  const clock = new FakeClock();
  const ran: string[] = [];
  afterEach(() => void ran.splice(0));

  async function startPod(options: Partial<JobTargetOptions>): Promise<TestPod> {
    const pod = await db.pod({ partitions: 1 }, [{ name: T, ...options }], clock);
    await pod.leases.heartbeat();
    return pod;
  }

  /** Builds a handler that throws `error` on the first run of job 'a'. */
  const failOnce =
    (error: unknown) =>
    async ({ payload }: Job): Promise<void> => {
      ran.push(payload as string);
      if (payload === 'a' && ran.filter((one) => one === 'a').length === 1) throw error;
    };

  /** Advances the clock, renews the partition leases and runs all due jobs. */
  async function advanceAndDrain(pod: TestPod, ms: number): Promise<void> {
    clock.advance(ms);
    await pod.leases.heartbeat();
    await pod.drain();
  }

  describe.each(LANES)('on the %s lane', (lane) => {
    it.each(['at_most_once', 'at_least_once'] as const)(
      '%s: runs again after exactly the delay, any number of times, without using an attempt',
      async (delivery_mode) => {
        const handler = async (): Promise<void> => {
          if (ran.push('a') <= 10) throw new JobPostponed({ delay_ms: 5_000 });
        };
        const pod = await startPod({ lane, delivery_mode, handler, max_attempts: 1 });
        await pod.sideEffect.enqueue(T, 'a');
        await pod.drain();
        for (let run = 1; run <= 10; run++) {
          expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'PENDING', attempts: 0, crashes: 0 }]);
          await advanceAndDrain(pod, 4_999);
          expect(ran).toHaveLength(run);
          await advanceAndDrain(pod, 1);
          expect(ran).toHaveLength(run + 1);
        }
        expect(await pod.jobs.countDocuments()).toBe(0);
        expect(pod.eventsOf('run_ended').map(({ result }) => result)).toEqual([
          ...Array.from({ length: 10 }, () => 'postponed'),
          'success',
        ]);
      },
    );

    it('is retried after retry_after_ms, which uses an attempt', async () => {
      const error = Object.assign(new Error('429'), { retry_after_ms: HOUR });
      const pod = await startPod({ lane, handler: failOnce(error), retry: { delays_ms: [1], jitter: 0 } });
      await pod.sideEffect.enqueue(T, 'a');
      await pod.drain();
      const [job] = await pod.jobs.find().toArray();
      expect(job).toMatchObject({ attempts: 1, last_error: '429' });
      const waits = job!.next_run_at.getTime() - clock.now().getTime();
      expect(waits).toBeGreaterThanOrEqual(HOUR);
      expect(waits).toBeLessThanOrEqual(1.1 * HOUR);
      await advanceAndDrain(pod, waits);
      expect(ran).toEqual(['a', 'a']);
    });
  });

  it('blocks only the later jobs of its key', async () => {
    const pod = await startPod({ handler: failOnce(new JobPostponed({ delay_ms: HOUR })) });
    for (const payload of ['a', 'a2', 'a3']) await pod.sideEffect.enqueue(T, payload, { key: 'a' });
    await pod.sideEffect.enqueue(T, 'b', { key: 'b' });
    await pod.drain();
    expect(ran.toSorted((a, b) => a.localeCompare(b))).toEqual(['a', 'b']);
    await advanceAndDrain(pod, HOUR - 1);
    expect(ran).toHaveLength(2);
    await advanceAndDrain(pod, 1);
    expect(ran.slice(2)).toEqual(['a', 'a2', 'a3']);
  });

  it('can be postponed alone or with its whole batch', async () => {
    let respond = (jobs: readonly Job[]): (Error | undefined)[] =>
      jobs.map(({ payload }) => (payload === 'a' ? new JobPostponed({ delay_ms: HOUR }) : undefined));
    const batch_handler = async (jobs: readonly Job[]): Promise<(Error | undefined)[]> => {
      ran.push(jobs.map(({ payload }) => payload as string).join(''));
      return respond(jobs);
    };
    const pod = await startPod({ batch_handler, max_in_flight: 10 });
    for (const payload of 'abc') await pod.sideEffect.enqueue(T, payload, { key: payload });
    await pod.drain();
    respond = () => {
      throw new JobPostponed({ delay_ms: HOUR });
    };
    await pod.sideEffect.enqueue(T, 'd', { key: 'd', delay_ms: HOUR });
    await advanceAndDrain(pod, HOUR);
    expect(ran).toEqual(['abc', 'ad']);
    expect(await pod.jobs.find().toArray()).toMatchObject([{ attempts: 0 }, { attempts: 0 }]);
    respond = () => [];
    await advanceAndDrain(pod, HOUR);
    expect(ran).toEqual(['abc', 'ad', 'ad']);
  });

  it('is recorded as started in the long lane, so that a late schedule slot is not skipped', async () => {
    const pod = await startPod({ lane: 'long', handler: failOnce(new JobPostponed({ delay_ms: HOUR })) });
    await pod.sideEffect.enqueue(T, 'a');
    await pod.drain();
    const [job] = await pod.jobs.find().toArray();
    expect(job).toMatchObject({ status: 'PENDING', interrupted_at: clock.now() });
    expect(job).not.toHaveProperty('claim_token');
  });

  const INVALID_DELAYS = [Number.NaN, Infinity, -1, 0, 1.5, '60000', null, 1e300, {}];

  it('uses an attempt if the delay is invalid', async () => {
    const seen = INVALID_DELAYS.map((delay_ms) => {
      try {
        throw new JobPostponed({ delay_ms } as { delay_ms: number });
      } catch (error) {
        return (error as { code?: unknown; field?: unknown }).field;
      }
    });
    expect(seen).toEqual(INVALID_DELAYS.map(() => 'delay_ms'));
    const forged = Object.assign(new Error('later'), { name: 'JobPostponed', delay_ms: Number.NaN });
    const pod = await startPod({ lane: 'long', handler: () => Promise.reject(forged) });
    await pod.sideEffect.enqueue(T, 'a');
    await pod.drain();
    expect(await pod.jobs.find().toArray()).toMatchObject([{ attempts: 1, last_error: 'later' }]);
  });

  it('ignores an invalid retry_after_ms and caps a large one at a day', async () => {
    const unreadable = Object.defineProperty(new Error('no'), 'retry_after_ms', {
      get: () => {
        throw new Error('no field for you');
      },
    });
    const errors = [
      ...INVALID_DELAYS.map((retry_after_ms) => Object.assign(new Error('no'), { retry_after_ms })),
      unreadable,
    ];
    const handler = ({ payload }: Job): Promise<never> => Promise.reject(errors[payload as number]);
    const pod = await startPod({ lane: 'long', handler, retry: { delays_ms: [7_000], jitter: 0 } });
    await pod.sideEffect.enqueueMany(errors.map((_, payload) => ({ target: T, payload })));
    await pod.drain();
    const jobs = await pod.jobs.find().sort({ payload: 1 }).toArray();
    const waits = jobs.map(({ next_run_at }) => next_run_at.getTime() - clock.now().getTime());
    const day = expect.closeTo(1.05 * 24 * HOUR, -7) as unknown;
    expect(waits).toEqual([7_000, day, 7_000, 7_000, 2, 7_000, 7_000, day, 7_000, 7_000]);
  });

  it('uses the retry_after_ms of a SharedFailure once it has run alone', async () => {
    const refusal = new SharedFailure(Object.assign(new Error('429'), { retry_after_ms: HOUR }));
    const pod = await startPod({ batch_handler: async () => [refusal] });
    await pod.sideEffect.enqueue(T, 'a');
    await pod.drain();
    const [job] = await pod.jobs.find().toArray();
    expect(job!.next_run_at.getTime()).toBeGreaterThanOrEqual(clock.now().getTime() + HOUR);
  });
});
