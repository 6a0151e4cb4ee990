/** Tests the `on_end` hook of a dead job when the hook throws, hangs or loses its connection. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { mongo } from 'mongoose';
import { CLOCK } from '../../../src/common/ports/clock.js';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import type { JobLane } from '../../../src/jobs/jobs.types.js';
import { JobFinalizer } from '../../../src/jobs/runs/end_job_with_hook.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { JobRejected } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { waitFor } from '../../support/wait_for.js';

/**
 * Builds the error that the MongoDB driver throws if a connection breaks while an operation is waiting for a free
 * connection. The error has no label that marks it as retryable.
 */
const poolCleared = (): Error =>
  Object.assign(new Error('Connection pool was cleared because another operation failed'), {
    name: 'MongoPoolClearedError',
  });

/** The driver's error for an operation that is still in progress when the pod shuts down. */
const clientClosed = (): Error =>
  Object.assign(new Error('Operation interrupted because client was closed'), { name: 'MongoClientClosedError' });

describe('on_end failures', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  /**
   * Runs a job that becomes DEAD. The `on_end` hook inserts a document, then throws the next error from `failures`, if
   * any.
   */
  async function runDeadJob(lane: JobLane, failures: Error[]): Promise<TestPod> {
    const target: JobTargetOptions = {
      name: 'test:work',
      lane,
      handler: () => Promise.reject(new JobRejected('never')),
      on_end: async (job, _, tx) => {
        const { session } = tx;
        await pod.connection.collection('hook_calls').insertOne({ job: job.id }, { session });
        const failure = failures.shift();
        if (failure) throw failure;
      },
    };
    const pod: TestPod = await db.pod({ partitions: 1 }, [target]);
    await pod.connection.createCollection('hook_calls').catch(() => undefined);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueue('test:work', 1);
    await pod.drain();
    return pod;
  }

  const countHookWrites = (pod: TestPod): Promise<number> => pod.connection.collection('hook_calls').countDocuments();

  it.each([
    ['fast', 'throws a pool-cleared error', poolCleared()],
    ['long', 'throws a pool-cleared error', poolCleared()],
    ['fast', 'throws a client-closed error', clientClosed()],
    ['long', 'wraps a pool-cleared error', new Error('hook failed', { cause: poolCleared() })],
  ] as const)('in the %s lane, retries a hook that %s and commits it with the dead job', async (lane, _, failure) => {
    const pod = await runDeadJob(lane, [failure, failure]);
    expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'DEAD' }]);
    expect(await countHookWrites(pod)).toBe(1);
    expect(pod.eventsOf('on_end_failed')).toEqual([]);
  });

  it('marks the job DEAD without the hook if its connection keeps failing', async () => {
    const pod = await runDeadJob('long', Array.from({ length: 1_000 }, poolCleared));
    expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'DEAD' }]);
    expect(await countHookWrites(pod)).toBe(0);
    expect(pod.eventsOf('on_end_failed')).toHaveLength(1);
  });

  describe('bugs in the hook', () => {
    const LANES = ['fast', 'long'] as const;
    const T = 'test:work';

    const clockOf = (pod: TestPod): FakeClock => pod.module.get<FakeClock>(CLOCK);

    /** Starts a pod with this hook and enqueues two jobs: one that becomes DEAD, then one that succeeds. */
    async function startWithHook(
      lane: JobLane,
      on_end: (pod: TestPod) => JobTargetOptions['on_end'],
    ): Promise<TestPod> {
      const target: JobTargetOptions = {
        name: T,
        lane,
        handler: ({ payload }) => (payload === 'good' ? Promise.resolve() : Promise.reject(new JobRejected('never'))),
        on_end: (job, end, tx) => on_end(pod)!(job, end, tx),
      };
      const pod: TestPod = await db.pod({ partitions: 1 }, [target]);
      await pod.connection.createCollection('hook_calls').catch(() => undefined);
      await pod.leases.heartbeat();
      await pod.sideEffect.enqueueMany(['bad', 'good'].map((payload, i) => ({ target: T, payload, key: `${i}` })));
      return pod;
    }

    async function expectDead(pod: TestPod, error: unknown): Promise<void> {
      expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'DEAD', payload: 'bad', last_error: 'never' }]);
      expect(pod.eventsOf('on_end_failed')).toMatchObject([{ error }]);
      expect(pod.eventsOf('dead')).toHaveLength(1);
      expect(pod.eventsOf('outcome_kept')).toEqual([]);
    }

    it.each(LANES)(
      'in the %s lane, stops retrying a hook that swallows a duplicate key error',
      async (lane) => {
        let calls = 0;
        const pod = await startWithHook(lane, ({ connection }) => async ({ id }, _, { session }) => {
          calls++;
          const _id = id as unknown as mongo.ObjectId;
          await connection
            .collection('hook_calls')
            .insertOne({ _id }, { session })
            .catch(() => undefined);
        });
        for (const { _id } of await pod.jobs.find().toArray()) {
          await pod.connection
            .collection('hook_calls')
            .insertOne({ _id: _id.toHexString() as unknown as mongo.ObjectId });
        }
        await pod.drain();
        await expectDead(pod, { message: expect.stringContaining('was aborted') });
        expect(calls).toBe(20);
      },
      30_000,
    );

    it.each(LANES)('in the %s lane, times out a hanging hook after 10 s', async (lane) => {
      let called!: () => void;
      const hanging = new Promise<void>((resolve) => (called = resolve));
      const pod = await startWithHook(lane, () => () => {
        called();
        return new Promise(() => undefined);
      });
      const drained = pod.drain();
      await hanging;
      clockOf(pod).advance(10_000);
      await drained;
      await expectDead(pod, { message: expect.stringContaining('within 10000 ms') });
    });

    it('writes other outcomes while a hook hangs', async () => {
      let called!: () => void;
      const hanging = new Promise<void>((resolve) => (called = resolve));
      const pod = await startWithHook('long', () => () => {
        called();
        return new Promise(() => undefined);
      });
      const drained = pod.drain();
      await hanging;
      await waitFor('the successful job is deleted', async () => (await pod.jobs.countDocuments()) === 1);
      clockOf(pod).advance(10_000);
      await drained;
    });

    it.each<[string, (pod: TestPod) => JobTargetOptions['on_end'], object]>([
      ['rejects with undefined', () => () => Promise.reject(undefined as unknown as Error), {}],
      [
        'swallows an error that aborted its transaction',
        ({ connection }) =>
          async () => {
            const work = (): Promise<never> => Promise.reject(new Error('doomed'));
            await inTransaction(connection, work).catch(() => undefined);
          },
        { message: 'doomed' },
      ],
      [
        'aborts its transaction',
        () =>
          (_job, _end, { session }) =>
            session.abortTransaction(),
        { code: 'transaction_ended' },
      ],
    ])('marks the job DEAD if the hook %s', async (_, on_end, error) => {
      const pod = await startWithHook('long', on_end);
      await pod.drain();
      expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'DEAD' }]);
      const [failed] = pod.eventsOf('on_end_failed');
      if (Object.keys(error).length > 0) expect(failed!.error).toMatchObject(error);
      else expect(failed!.error).toBeUndefined();
    });

    it('continues a sweep after the write for one expired job fails', async () => {
      const clock = new FakeClock();
      const hang = (): Promise<void> => new Promise(() => undefined);
      const target: JobTargetOptions = { name: T, lane: 'long', handler: hang };
      const crashing = await db.pod({}, [target], clock);
      await crashing.sideEffect.enqueueMany([1, 2, 3].map((payload) => ({ target: T, payload })));
      await crashing.longLane.startOnce();
      await crashing.crash();
      const pod = await db.pod({}, [target], clock);
      const first = await pod.jobs.findOne({ payload: 1 });
      const finalizer = pod.module.get(JobFinalizer);
      const writeVerdicts = finalizer.writeVerdicts.bind(finalizer);
      finalizer.writeVerdicts = (recovered) =>
        recovered[0]!.job._id.equals(first!._id)
          ? Promise.reject(new Error('cannot be written'))
          : writeVerdicts(recovered);
      clock.advance(5 * 60_000);
      expect(await pod.sweeper.sweep()).toBe(2);
      expect(await pod.jobs.countDocuments({ status: 'PENDING' })).toBe(2);
      expect(pod.eventsOf('loop_failed')).toMatchObject([{ loop: 'sweep', error: { message: 'cannot be written' } }]);
    });
  });
});
