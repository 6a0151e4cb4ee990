/**
 * Tests what the `on_end` hook receives for each way a job can end without success. Also tests that the hook runs in
 * the same transaction that changes or removes the job.
 */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { JobEnd, JobLane } from '../../../src/jobs/jobs.types.js';
import { JobRejected, TargetOutcomeUnknown } from '../../../src/jobs/targets/target_errors.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { AdminApp } from '../../support/admin_app.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'orders:ship';
const db = new TestDatabase();
afterEach(() => db.reset());
afterAll(() => db.drop());

interface HookCall extends JobEnd {
  payload: unknown;
  /** The job's status as seen inside the hook's transaction. */
  row: string;
}

/** Builds a target whose `on_end` hook records each call in the `hook_calls` collection, in the hook's transaction. */
function targetWithHook(pod: () => TestPod, rest: Partial<JobTargetOptions> = {}): JobTargetOptions {
  return {
    name: T,
    lane: 'fast',
    handler: () => Promise.reject(new Error('no')),
    on_end: async ({ id, payload }, end, { session }) => {
      const job = (await pod().host.jobs.findOne({ dedupe_key: 'a' }, { session }))?.status ?? 'gone';
      await pod()
        .connection.collection('hook_calls')
        .insertOne({ id, payload, ...end, row: job }, { session });
    },
    ...rest,
  };
}

async function readHookCalls({ connection }: TestPod): Promise<unknown[]> {
  return connection
    .collection('hook_calls')
    .find({}, { projection: { _id: 0, id: 0 }, sort: { _id: 1 } })
    .toArray();
}

describe('on_end is called for a job that', () => {
  it.each<[string, JobLane, Partial<JobTargetOptions>, Partial<HookCall>]>([
    ['used its last attempt', 'fast', { max_attempts: 1 }, { why: 'attempts_used_up', error: 'no', attempts: 1 }],
    ['used its last attempt', 'long', { max_attempts: 1 }, { why: 'attempts_used_up', error: 'no', attempts: 1 }],
    [
      'was rejected',
      'long',
      { handler: () => Promise.reject(new JobRejected('never')) },
      { why: 'rejected', error: 'never', attempts: 1 },
    ],
    [
      'may have arrived',
      'fast',
      { handler: () => Promise.reject(new TargetOutcomeUnknown('silence', { target_up: true })) },
      { why: 'may_have_arrived', error: 'silence', attempts: 0 },
    ],
  ])('%s (%s lane)', async (_, lane, target, end) => {
    const pod: TestPod = await db.pod({ partitions: 1 }, [targetWithHook(() => pod, { lane, ...target })]);
    await pod.connection.createCollection('hook_calls').catch(() => undefined);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    await pod.drain();
    expect(await readHookCalls(pod)).toEqual([{ payload: 1, state: 'dead', crashes: 0, row: 'DEAD', ...end }]);
  });

  it('was running when its pod crashed', async () => {
    const hang = (): Promise<never> => new Promise(() => undefined);
    const target = targetWithHook(() => survivor, { lane: 'long', delivery_mode: 'at_most_once', handler: hang });
    const crashing = await db.pod({}, [target]);
    await crashing.connection.createCollection('hook_calls').catch(() => undefined);
    await crashing.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    await crashing.longLane.startOnce();
    await crashing.crash();
    const survivor: TestPod = await db.pod({}, [target]);
    await survivor.jobs.updateOne({}, { $set: { lease_until: new Date(0) } });
    await survivor.sweeper.sweep();
    expect(await readHookCalls(survivor)).toMatchObject([
      { state: 'dead', why: 'pod_died', attempts: 0, crashes: 1, row: 'DEAD' },
    ]);
  });
});

describe('on_end after an admin action', () => {
  async function start(target: Partial<JobTargetOptions> = {}): Promise<AdminApp> {
    const admin: AdminApp = await AdminApp.start(db, { targets: [targetWithHook(() => admin.pod, target)] });
    await admin.pod.connection.createCollection('hook_calls').catch(() => undefined);
    return admin;
  }
  const dead = { status: 'DEAD', last_error: 'no', payload: 1, dedupe_key: 'a' } as const;

  it.each([
    [
      'cancels',
      { payload: 1, dedupe_key: 'a' },
      'cancel',
      { state: 'removed', why: 'cancelled', attempts: 0, row: 'gone' },
    ],
    ['skips', dead, 'skip', { state: 'removed', why: 'skipped', attempts: 6, error: 'no', row: 'gone' }],
    ['retries', dead, 'retry', { state: 'waiting', why: 'retried', attempts: 6, error: 'no', row: 'PENDING' }],
  ] as const)('is called when an admin %s a job', async (_, job, action, end) => {
    const admin = await start();
    const { _id } = await admin.insert(job);
    await admin.post(`/jobs/${_id.toHexString()}/${action}`, {}).expect(200);
    expect(await readHookCalls(admin.pod)).toEqual([{ payload: 1, crashes: 0, ...end }]);
    await admin.close();
  });

  it.each(['skip', 'retry'] as const)('is called for each job of a bulk %s', async (action) => {
    const admin = await start();
    await admin.insertMany([1, 2, 3].map((payload) => ({ status: 'DEAD', payload })));
    await admin.insert({ status: 'DEAD', target: 'orders:unheard' });
    await admin.post(`/jobs/bulk/${action}`, { filter: { code: 'ship' } }).expect(200);
    const why = action === 'skip' ? 'skipped' : 'retried';
    expect(await readHookCalls(admin.pod)).toMatchObject([1, 2, 3].map((payload) => ({ payload, why })));
    await admin.close();
  });

  it.each(['fails', 'succeeds'] as const)(
    'is called for a cancelled running job only if it does not succeed (the job %s)',
    async (how) => {
      const handler = async (): Promise<void> => {
        const job = await admin.pod.jobs.findOne();
        await admin.post(`/jobs/${job!._id.toHexString()}/cancel`, {}).expect(202);
        if (how === 'fails') throw new Error('called off');
      };
      const admin: AdminApp = await start({ lane: 'long', handler });
      await admin.pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
      await admin.pod.drain();
      const end = { payload: 1, state: 'removed', why: 'cancelled', attempts: 0, crashes: 0, row: 'gone' };
      expect(await readHookCalls(admin.pod)).toEqual(how === 'fails' ? [end] : []);
      expect(await admin.pod.jobs.countDocuments()).toBe(0);
      await admin.close();
    },
  );

  it('emits on_end_failed and still deletes the job if the hook fails', async () => {
    const admin = await start({ on_end: () => Promise.reject(new Error('the hook is broken')) });
    const jobs = await admin.insertMany([{}, { status: 'DEAD' }]);
    const [waiting, deadId] = jobs.map(({ _id }) => _id.toHexString());
    await admin.post(`/jobs/${waiting}/cancel`, {}).expect(200);
    await admin.post(`/jobs/${deadId}/skip`, {}).expect(200);
    expect(await admin.pod.jobs.countDocuments()).toBe(0);
    expect(admin.pod.eventsOf('on_end_failed')).toMatchObject([waiting, deadId].map((id) => ({ row: { id } })));
    await admin.close();
  });
});
