/**
 * Tests unexpected values that the handler, the application or the engine throws. The run must still get an outcome,
 * and the pod must survive.
 */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { setImmediate as turn } from 'node:timers/promises';
import { requestContext, type ContextStore } from '../../../src/common/request_context.js';
import { JobOutcome } from '../../../src/jobs/runs/outcome.service.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:work';
const LANES = ['fast', 'long'] as const;

describe('unusual errors', () => {
  const db = new TestDatabase();
  const unhandled: unknown[] = [];
  const recordUnhandled = (error: unknown): void => void unhandled.push(error);
  beforeEach(() => void process.on('unhandledRejection', recordUnhandled));
  afterEach(async () => {
    await db.reset();
    process.off('unhandledRejection', recordUnhandled);
    expect(unhandled.splice(0)).toEqual([]);
  });
  afterAll(() => db.drop());

  let calls = 0;
  beforeEach(() => void (calls = 0));

  async function startPod(
    options: Partial<JobTargetOptions>,
    context: ContextStore = requestContext,
  ): Promise<TestPod> {
    const clock = new FakeClock();
    const handler: JobTargetOptions['handler'] = async () => void calls++;
    const pod = await db.pod({ partitions: 1, context }, [{ name: T, lane: 'fast', handler, ...options }], clock);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueue(T, 1);
    return pod;
  }

  /** Runs one iteration of each lane. Ignores errors, because the pod's background loops also continue after one. */
  async function runRound(pod: TestPod): Promise<void> {
    await pod.lane.runOnce().catch(() => undefined);
    await pod.longLane.runOnce().catch(() => undefined);
    await turn();
  }

  describe.each(LANES)('on the %s lane', (lane) => {
    it.each(['at_most_once', 'at_least_once'] as const)(
      '%s: counts one attempt for an error whose message is an array',
      async (delivery_mode) => {
        const handler = async (): Promise<never> => {
          calls++;
          throw Object.assign(new Error(), { message: ['order not found'] });
        };
        const pod = await startPod({ lane, delivery_mode, handler });
        await runRound(pod);
        await runRound(pod);
        expect(calls).toBe(1);
        expect(await pod.jobs.find().toArray()).toMatchObject([
          { status: 'PENDING', attempts: 1, last_error: 'order not found' },
        ]);
      },
    );

    it('counts one attempt if the context store throws before calling the handler', async () => {
      const run = (): never => {
        throw new Error('no tenant');
      };
      const pod = await startPod({ lane }, { ...requestContext, run });
      await runRound(pod);
      await runRound(pod);
      expect(calls).toBe(0);
      expect(await pod.jobs.find().toArray()).toMatchObject([{ attempts: 1, last_error: 'no tenant' }]);
    });

    it('does not run the job again if the context store throws after calling the handler', async () => {
      const run = (context: object, work: () => unknown): never => {
        void requestContext.run(context, work);
        throw new Error('the context could not be left');
      };
      const pod = await startPod({ lane }, { ...requestContext, run });
      await runRound(pod);
      await runRound(pod);
      expect(calls).toBe(1);
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it.each(['at_most_once', 'at_least_once'] as const)(
      '%s: stores the outcome if the engine throws after the run',
      async (delivery_mode) => {
        const pod = await startPod({ lane, delivery_mode });
        pod.pause.reportUp = () => {
          throw new Error('a fault of the engine');
        };
        await runRound(pod);
        await runRound(pod);
        expect(calls).toBe(1);
        expect(await pod.jobs.countDocuments()).toBe(0);
        expect(pod.eventsOf('run_ended')).toMatchObject([{ result: 'success' }]);
      },
    );

    it.each(['at_most_once', 'at_least_once'] as const)(
      '%s: counts one attempt if the random source for the backoff throws',
      async (delivery_mode) => {
        const handler = async (): Promise<never> => {
          calls++;
          throw new Error('no');
        };
        const pod = await startPod({ lane, delivery_mode, handler });
        const random = (): never => {
          throw new Error('no chance');
        };
        Object.assign(pod.module.get(JobOutcome), { random });
        await runRound(pod);
        await runRound(pod);
        expect(calls).toBe(1);
        expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'PENDING', attempts: 1 }]);
      },
    );
  });

  describe.each(LANES)('a failing job in the %s lane', (lane) => {
    it('keeps its first and latest failures, with their causes and without passwords', async () => {
      const clock = new FakeClock();
      const handler = (): Promise<never> => {
        const cause = new Error(`run ${++calls}: mongodb://me:hunter2@db/x refused`);
        return Promise.reject(new TypeError('fetch failed', { cause }));
      };
      const retry = { delays_ms: [1, 1, 1, 1], jitter: 0 };
      const pod = await db.pod({ partitions: 1, history_size: 2 }, [{ name: T, lane, handler, retry }], clock);
      await pod.leases.heartbeat();
      await pod.sideEffect.enqueue(T, 1);
      for (let run = 0; run < 5; run++, clock.advance(10)) await runRound(pod);
      const text = (run: number): string => `fetch failed; caused by: run ${run}: mongodb://***@db/x refused`;
      expect(await pod.jobs.find().toArray()).toMatchObject([
        {
          status: 'DEAD',
          last_error: text(5),
          history: [{ error: text(4) }, { error: text(5) }],
          first_failure: { class: 'answered', error: text(1) },
        },
      ]);
      expect(pod.eventsOf('run_ended').map(({ error }) => (error as Error).message)).toEqual(
        Array.from({ length: 5 }, () => 'fetch failed'),
      );
    });

    it('becomes DEAD even if its hook throws an unreadable error', async () => {
      const unreadable = new Proxy(new Error('x'), {
        get: () => {
          throw new Error('no field for you');
        },
      });
      const on_end = (): Promise<never> => Promise.reject(unreadable);
      const pod = await startPod({ lane, max_attempts: 1, on_end, handler: () => Promise.reject(unreadable) });
      await runRound(pod);
      expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'DEAD' }]);
      expect(pod.eventsOf('on_end_failed')).toHaveLength(1);
    });
  });

  it('keeps the outcomes of concurrent jobs when the context store throws for one of them', async () => {
    let runs = 0;
    const run: ContextStore['run'] = (context, work) => {
      if (++runs === 1) throw new Error('no tenant');
      return requestContext.run(context, work);
    };
    const pod = await startPod({ concurrency: 10, delivery_mode: 'at_most_once' }, { ...requestContext, run });
    await pod.sideEffect.enqueueMany([2, 3].map((payload) => ({ target: T, payload })));
    await runRound(pod);
    await runRound(pod);
    expect(calls).toBe(2);
    expect(await pod.jobs.find().toArray()).toMatchObject([{ attempts: 1, last_error: 'no tenant' }]);
  });
});
