/** Tests that a `dead` event is emitted only if the job really became DEAD, even if the job is changed concurrently. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { CLOCK } from '../../../src/common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../src/jobs/jobs.options.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { JobRejected } from '../../../src/jobs/targets/target_errors.js';
import type { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:work';
const HOOKS = [
  ['without a hook', {}],
  ['with a hook', { on_end: async () => undefined }],
] as const;

describe.each(HOOKS)('dead events of a target %s', (_, hook) => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  /** Starts a pod whose handler calls `beforeReject` and then rejects the job. */
  async function startRejectingPod(
    options: Partial<JobTargetOptions>,
    beforeReject: (pod: TestPod, job: Job) => Promise<unknown>,
  ): Promise<TestPod> {
    const handler = async (job: Job): Promise<never> => {
      await beforeReject(pod, job);
      throw new JobRejected(`never ${job.payload as string}`);
    };
    const target: JobTargetOptions = { name: T, lane: 'long', handler, ...hook, ...options };
    const pod: TestPod = await db.pod({ partitions: 1 }, [target]);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueueMany(['a', 'b', 'c'].map((payload) => ({ target: T, payload, key: payload })));
    return pod;
  }

  const deadReasons = (pod: TestPod): string[] => pod.eventsOf('dead').map(({ reason }) => reason);
  const change = (pod: TestPod, { payload }: Job, update: object): Promise<unknown> =>
    payload === 'b' ? pod.jobs.updateOne({ payload: 'b' }, update) : Promise.resolve();

  it.each(['fast', 'long'] as const)('emits one event per dead job in the %s lane', async (lane) => {
    const pod = await startRejectingPod({ lane }, () => Promise.resolve());
    await pod.drain();
    expect(deadReasons(pod).sort()).toEqual(['never a', 'never b', 'never c']);
    expect(pod.eventsOf('cancelled')).toEqual([]);
  });

  it('emits cancelled instead if an admin cancelled the job during the run', async () => {
    const cancel_requested = { at: new Date(), by: 'ada', reason: 'wrong file' };
    const pod = await startRejectingPod({}, (at, job) => change(at, job, { $set: { cancel_requested } }));
    await pod.drain();
    expect(await pod.jobs.distinct('payload')).toEqual(['a', 'c']);
    expect(deadReasons(pod).sort()).toEqual(['never a', 'never c']);
    expect(pod.eventsOf('cancelled')).toHaveLength(1);
    expect(pod.eventsOf('claim_lost')).toEqual([]);
  });

  it('emits claim_lost instead if another pod claimed the job during the run', async () => {
    const pod = await startRejectingPod({}, (at, job) => change(at, job, { $set: { claim_token: 'another' } }));
    await pod.drain();
    expect(await pod.jobs.findOne({ payload: 'b' })).toMatchObject({ status: 'RUNNING' });
    expect(deadReasons(pod).sort()).toEqual(['never a', 'never c']);
    expect(pod.eventsOf('claim_lost')).toMatchObject([{ count: 1 }]);
    expect(pod.eventsOf('cancelled')).toEqual([]);
  });

  it('emits outcome_lost instead if a takeover recovered the job during the run', async () => {
    const pod = await startRejectingPod({ lane: 'fast' }, (at, job) =>
      change(at, job, { $set: { outcome_token: 'judged' } }),
    );
    await pod.lane.runOnce();
    expect(deadReasons(pod).sort()).toEqual(['never a', 'never c']);
    expect(pod.eventsOf('outcome_lost')).toMatchObject([{ count: 1 }]);
  });

  it.each(['fast', 'long'] as const)(
    'emits each event once in the %s lane if the response to the write is lost',
    async (lane) => {
      const pod = await startRejectingPod({ lane }, () => Promise.resolve());
      const clock = pod.module.get<FakeClock>(CLOCK);
      const { error_poll_ms } = pod.module.get<JobsConfig>(JOBS_CONFIG).long_lane;
      const bulkWrite = pod.jobs.bulkWrite.bind(pod.jobs);
      let writes = 0;
      pod.jobs.bulkWrite = async (operations, options) => {
        const result = await bulkWrite(operations, options);
        if (++writes === 1) throw new Error('the reply is lost');
        return result;
      };
      if (lane === 'fast') await pod.lane.runOnce().catch(() => undefined);
      const drained = pod.drain();
      if (lane === 'long' && !('on_end' in hook)) {
        await clock.waitForTimer(error_poll_ms);
        clock.advance(error_poll_ms);
      }
      await drained;
      expect(await pod.jobs.countDocuments({ status: 'DEAD' })).toBe(3);
      expect(deadReasons(pod).sort()).toEqual(['never a', 'never b', 'never c']);
    },
  );
});
