/** Tests finding, cancelling, rescheduling and retrying jobs with `JobControl`, including inside open transactions. */
import { afterAll, afterEach, describe, expect, it, jest } from '@jest/globals';
import mongoose, { type ClientSession } from 'mongoose';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { JobControl } from '../../../src/jobs/control/job_control.service.js';
import { Heartbeat } from '../../../src/jobs/fast_lane/lease_heartbeat.js';
import { JobChangeCoordinator } from '../../../src/jobs/admission/block_jobs_being_updated.js';
import type { Job, JobEnd, JobLane } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { RowLockedError } from '../../../src/common/errors.js';
import { JobRejected } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { waitFor } from '../../support/wait_for.js';

const T = 'orders:remind';
const LANES = ['fast', 'long'] as const;
const db = new TestDatabase();
afterEach(() => db.reset());
afterAll(() => db.drop());

/** Starts a pod that records the payloads of its jobs in the order they ran. */
async function start(lane: JobLane, more: Partial<JobTargetOptions> = {}) {
  const ran: unknown[] = [];
  const clock = new FakeClock();
  const target = { name: T, lane, handler: async ({ payload }: Job) => void ran.push(payload), ...more };
  const pod = await db.pod({ partitions: 1 }, [target as JobTargetOptions], clock);
  await pod.leases.heartbeat();
  return { pod, ran, clock, jobs: pod.module.get(JobControl) };
}

it('finds and counts the jobs of several targets together', async () => {
  const target = (name: string, lane: JobLane): JobTargetOptions => ({ name, lane, handler: async () => undefined });
  const clock = new FakeClock();
  const pod = await db.pod(
    { partitions: 1 },
    [target('a:a', 'fast'), target('b:b', 'long'), target('c:c', 'long')],
    clock,
  );
  for (const name of ['c:c', 'a:a', 'b:b']) {
    await pod.sideEffect.enqueue(name, {}, { dedupe_key: name });
    clock.advance(1_000);
  }
  const control = pod.module.get(JobControl);
  const two = ['a:a', 'b:b'];
  expect([...(await control.find(two, ['a:a', 'b:b', 'c:c'])).keys()].sort()).toEqual(two);
  expect(await control.count(two, 'waiting')).toEqual({ count: 2, at_least: false, oldest_due_ms: 2_000 });
  await expect(control.count([...two, 'd:d'], 'waiting')).rejects.toMatchObject({ code: 'unknown_target' });
});

describe.each(LANES)('JobControl in the %s lane', (lane) => {
  it('never starts a cancelled job, and returns gone for a missing job', async () => {
    const { pod, ran, jobs: control } = await start(lane);
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    expect(await control.cancel(T, 'a')).toBe('cancelled');
    expect(pod.eventsOf('cancelled')).toMatchObject([{ row: { dedupe_key: 'a' }, actor: 'the application' }]);
    expect(await control.cancel(T, 'a')).toBe('gone');
    await pod.sideEffect.enqueue(T, 2, { dedupe_key: 'b' });
    await pod.drain();
    expect(await control.cancel(T, 'b')).toBe('gone');
    expect(ran).toEqual([2]);
    expect(pod.eventsOf('on_end_failed')).toEqual([]);
  });

  it('cancels a job if and only if the transaction commits', async () => {
    const { pod, ran, jobs: control } = await start(lane);
    await pod.sideEffect.enqueueMany(['kept', 'lost'].map((key) => ({ target: T, payload: key, dedupe_key: key })));
    const aborted = inTransaction(pod.connection, async () => {
      expect(await control.cancel(T, 'kept')).toBe('cancelled');
      throw new Error('the business changed its mind');
    });
    await expect(aborted).rejects.toThrow('changed its mind');
    await inTransaction(pod.connection, () => control.cancel(T, 'lost'));
    await waitFor('the job is unlocked and runs', async () => (await pod.drain(), ran.length > 0));
    expect(ran).toEqual(['kept']);
    expect((await pod.collections.partitions.findOne())?.changes ?? []).toEqual([]);
  });

  it('returns running and lets the job finish if it has already started', async () => {
    const results: string[] = [];
    const { pod, jobs: control } = await start(lane, {
      handler: async () =>
        void results.push(await control.cancel(T, 'a'), (await control.find(T, ['a'])).get('a')!.state),
    });
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    await pod.drain();
    expect(results).toEqual(['running', 'running']);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('reschedules a job to an earlier or later time', async () => {
    const { pod, ran, clock, jobs: control } = await start(lane);
    await pod.sideEffect.enqueue(T, 'later', { dedupe_key: 'later' });
    await pod.sideEffect.enqueue(T, 'sooner', { dedupe_key: 'sooner', delay_ms: 60_000 });
    expect(await control.reschedule(T, 'later', { delay_ms: 10_000 })).toBe('rescheduled');
    expect(await control.reschedule(T, 'sooner', {})).toBe('rescheduled');
    await pod.drain();
    expect(ran).toEqual(['sooner']);
    clock.advance(10_000);
    await pod.leases.heartbeat();
    await pod.drain();
    expect(ran).toEqual(['sooner', 'later']);
    await expect(control.reschedule(T, 'x', { delay_ms: -1 })).resolves.toBe('gone');
  });

  it('does not reschedule a job past its start_before', async () => {
    const { pod, ran, clock, jobs: control } = await start(lane);
    const start_before = new Date(clock.now().getTime() + 60_000);
    await pod.sideEffect.enqueue(T, 'code', { dedupe_key: 'a', start_before });
    expect(await control.reschedule(T, 'a', { delay_ms: 60_000 })).toBe('too_late');
    expect(await control.reschedule(T, 'a', { delay_ms: 59_999 })).toBe('rescheduled');
    expect(await control.reschedule(T, 'a', {})).toBe('rescheduled');
    await pod.drain();
    expect(ran).toEqual(['code']);
  });

  it('runs the job in the next drain after a cancel is rolled back, even if the cleanup is slow', async () => {
    const { pod, ran, jobs: control } = await start(lane);
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    const changes = pod.module.get(JobChangeCoordinator);
    const settle = changes.settle.bind(changes);
    let tries = 0;
    jest.spyOn(changes, 'settle').mockImplementation(async (...args) => {
      for (let turn = 0; turn < 50; turn++) await pod.connection.db!.command({ ping: 1 });
      // `settle` cleans up after a transaction that cancelled a job. Make its first two calls fail as if the job were
      // locked. The pod makes one of these calls by itself, and `drain` makes the other.
      if (++tries <= 2) throw new RowLockedError('the row');
      await settle(...args);
    });
    const aborted = inTransaction(pod.connection, async () => {
      expect(await control.cancel(T, 'a')).toBe('cancelled');
      throw new Error('the business changed its mind');
    });
    await expect(aborted).rejects.toThrow('changed its mind');
    await pod.drain();
    expect(ran).toEqual([1]);
  });

  it('retries a dead job with its attempts reset, but does not cancel or reschedule it', async () => {
    let fails = true;
    const hookCalls: JobEnd[] = [];
    const { pod, jobs: control } = await start(lane, {
      handler: () => (fails ? Promise.reject(new JobRejected('never')) : Promise.resolve()),
      on_end: async (_, end) => void hookCalls.push(end),
    });
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    expect(await control.retry(T, 'a')).toBe('waiting');
    await pod.drain();
    expect(await control.cancel(T, 'a')).toBe('dead');
    expect(await control.reschedule(T, 'a', {})).toBe('dead');
    fails = false;
    const aborted = inTransaction(pod.connection, async () => {
      expect(await control.retry(T, 'a')).toBe('retried');
      throw new Error('the business changed its mind');
    });
    await expect(aborted).rejects.toThrow('changed its mind');
    expect(pod.eventsOf('retried')).toEqual([]);
    hookCalls.pop();
    expect(await control.retry(T, 'a')).toBe('retried');
    expect(pod.eventsOf('retried')).toMatchObject([
      { rows: [{ target: T, dedupe_key: 'a', attempts: 0 }], actor: 'the application' },
    ]);
    await pod.drain();
    expect(await control.retry(T, 'a')).toBe('gone');
    expect(hookCalls).toMatchObject([
      { state: 'dead' },
      { state: 'waiting', why: 'retried', attempts: 1, error: 'never' },
    ]);
  });

  it('paginates and counts waiting jobs, and reports the age of the oldest', async () => {
    const { pod, clock, jobs: control } = await start(lane);
    const items = Array.from({ length: 7 }, (_, n) => ({
      target: T,
      payload: n,
      dedupe_key: `k${n}`,
      key: `${n % 3}`,
    }));
    await pod.sideEffect.enqueueMany(items);
    await pod.sideEffect.enqueue(T, 7, { dedupe_key: 'k7', delay_ms: 60_000, priority: 3 });
    clock.advance(5_000);
    const seen: string[] = [];
    let after: string | undefined;
    do {
      const page = await control.list(T, { state: 'waiting', limit: 3, ...(after !== undefined && { after }) });
      seen.push(...page.jobs.map(({ dedupe_key }) => dedupe_key));
      after = page.next;
    } while (after !== undefined);
    expect(seen).toHaveLength(8);
    expect(new Set(seen).size).toBe(8);
    expect(await control.count(T, 'waiting')).toEqual({ count: 8, at_least: false, oldest_due_ms: 5_000 });
    expect(await control.count(T, 'running')).toEqual({ count: 0, at_least: false, oldest_due_ms: 0 });
    const found = await control.find(T, ['k1', 'k7', 'nobody']);
    expect([...found.keys()].sort()).toEqual(['k1', 'k7']);
    expect(found.get('k1')).toMatchObject({ state: 'waiting', attempts: 0, key: '1' });
  });

  it('lists and counts a running job as running', async () => {
    const { pod, jobs: control } = await start(lane, {
      handler: async () => {
        expect((await control.list(T, { state: 'running' })).jobs).toMatchObject([
          { dedupe_key: 'a', state: 'running' },
        ]);
        expect(await control.count(T, 'running')).toMatchObject({ count: 1 });
        expect(await control.count(T, 'waiting')).toMatchObject({ count: 0 });
      },
    });
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    await pod.drain();
    expect(pod.eventsOf('run_ended')).toMatchObject([{ result: 'success' }]);
  });

  it('calls on_end in the cancelling transaction, and fails the transaction if the hook fails', async () => {
    const seen: (ClientSession | undefined)[] = [];
    const { pod, jobs: control } = await start(lane, {
      on_end: async ({ payload }, { why }, tx) => {
        seen.push(tx.session);
        expect(why).toBe('cancelled');
        await pod.sideEffect.enqueue(T, 'sorry', { delay_ms: 60_000 }); // implicitly joins the hook's transaction
        if (payload === 'bad') throw new Error('the hook is broken');
      },
    });
    await pod.sideEffect.enqueueMany(['good', 'bad'].map((key) => ({ target: T, payload: key, dedupe_key: key })));
    const session = await pod.connection.startSession();
    session.startTransaction();
    expect(await control.cancel(T, 'good', { session })).toBe('cancelled');
    await session.commitTransaction();
    await session.endSession();
    expect(seen).toEqual([session]);
    const failing = inTransaction(pod.connection, () => control.cancel(T, 'bad').catch(() => undefined));
    await expect(failing).rejects.toThrow('the hook is broken');
    expect(await pod.jobs.distinct('payload')).toEqual(['bad', 'sorry']);
    expect(await pod.jobs.countDocuments()).toBe(2);
  });
});

describe('a debounced job', () => {
  const trigger = (pod: TestPod, payload: string) =>
    pod.sideEffect.enqueue(T, payload, { dedupe: { key: 'a', while: 'waiting' }, delay_ms: 60_000 });

  it('can be found, rescheduled and cancelled by its debounce key while it waits', async () => {
    const { pod, ran, jobs: control } = await start('long');
    await trigger(pod, 'first');
    await trigger(pod, 'second');
    expect((await control.find(T, ['a', 'b'])).get('a')).toMatchObject({ state: 'waiting' });
    expect(await control.reschedule(T, 'a', {})).toBe('rescheduled');
    await pod.drain();
    expect(ran).toEqual(['second']);
    expect(await control.cancel(T, 'a')).toBe('gone');
    await trigger(pod, 'third');
    expect(await control.cancel(T, 'a')).toBe('cancelled');
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('is reported as running, unless another job with its key is waiting', async () => {
    const results: unknown[] = [];
    const { pod, jobs: control } = await start('long', {
      handler: async () => {
        results.push(await control.cancel(T, 'a'), (await control.find(T, ['a'])).get('a')!.state);
        await trigger(pod, 'next');
        results.push((await control.find(T, ['a'])).get('a')!.state, await control.cancel(T, 'a'));
      },
    });
    await trigger(pod, 'first');
    await control.reschedule(T, 'a', {});
    await pod.drain();
    expect(results).toEqual(['running', 'running', 'waiting', 'cancelled']);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('is cancelled together with a second waiting job that has the same key', async () => {
    const { pod, jobs: control } = await start('long');
    await trigger(pod, 'first');
    const { _id, ...job } = (await pod.jobs.findOne())!;
    // Add a second waiting job with the same debounce key, as can happen after a retry.
    await pod.jobs.insertOne({ ...job, _id: new mongoose.Types.ObjectId(), dedupe_key: 'x' });
    expect(await control.cancel(T, 'a')).toBe('cancelled');
    expect(await pod.jobs.countDocuments()).toBe(0);
  });
});

it('releases the jobs blocked by a cancelled job, even if the key has an earlier job', async () => {
  const { pod, ran, jobs: control, clock } = await start('fast');
  const enqueue = (version: number, delay_ms?: number): Promise<unknown> =>
    pod.sideEffect.enqueue(T, version, { key: 'k', version, dedupe_key: `${version}`, ...(delay_ms && { delay_ms }) });
  await enqueue(5, 86_400_000);
  await enqueue(6);
  await pod.drain();
  await enqueue(4, 60_000);
  expect(await control.cancel(T, '5')).toBe('cancelled');
  await pod.drain();
  clock.advance(60_000);
  await pod.leases.heartbeat();
  await pod.leases.heartbeat();
  await pod.drain();
  expect(ran).toEqual([4, 6]);
});

it('does not start a long-lane job that is cancelled while it waits for a rate-limit ticket', async () => {
  const rate_limit = { key: () => 'all', limit: 10, window_ms: 60_000 };
  const { pod, ran } = await start('long', { rate_limit });
  await pod.sideEffect.enqueue(T, 1);
  const { updateMany } = pod.jobs;
  pod.jobs.updateMany = async (...args) => {
    const starts = 'started_at' in ((args[1] as mongoose.mongo.UpdateFilter<mongoose.mongo.Document>).$set ?? {});
    const cancel_requested = { at: pod.now(), actor: 'ann', reason: '' };
    if (starts) await pod.jobs.updateOne({ status: 'RUNNING' }, { $set: { cancel_requested } });
    return updateMany.apply(pod.jobs, args);
  };
  await pod.drain();
  expect(ran).toEqual([]);
  expect(await pod.jobs.countDocuments()).toBe(0);
});

it('does not delay later jobs of a key if the first job is concurrently rescheduled to now', async () => {
  const { pod, ran, jobs: control } = await start('fast');
  const first = { key: 'k', version: 1, dedupe_key: '1', delay_ms: 86_400_000 };
  await pod.sideEffect.enqueue(T, 1, first);
  await pod.sideEffect.enqueue(T, 2, { key: 'k', version: 2 });
  const { bulkWrite } = pod.jobs;
  pod.jobs.bulkWrite = async (...args) => {
    pod.jobs.bulkWrite = bulkWrite;
    await control.reschedule(T, '1', { delay_ms: 0 });
    return bulkWrite.apply(pod.jobs, args);
  };
  await pod.drain();
  await pod.drain();
  expect(ran).toEqual([1, 2]);
});

it('does not cancel a job that a stopping pod is running, even if no other worker has its target', async () => {
  let sent!: () => void;
  let started!: () => void;
  const sending = new Promise<void>((resolve) => (started = resolve));
  const handler = (): Promise<void> => {
    started();
    return new Promise((resolve) => (sent = resolve));
  };
  const { pod, clock } = await start('fast', { handler });
  const target: JobTargetOptions = { name: T, lane: 'fast', handler };
  const api = await db.pod({ partitions: 1, workers: 'off' }, [target], clock);
  await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
  const round = pod.lane.runOnce();
  await sending;
  const stopped = pod.module.get(Heartbeat).stop(round);
  await waitFor('the pod takes no new work', async () => {
    const [worker] = await pod.collections.workers.find().toArray();
    return !worker || worker.lanes.length === 0;
  });
  expect(await api.module.get(JobControl).cancel(T, 'a')).toBe('running');
  sent();
  await stopped;
  expect(await pod.jobs.countDocuments()).toBe(0);
  expect(await pod.collections.workers.countDocuments()).toBe(0);
});

describe('a cancel inside a transaction', () => {
  it('blocks only the key of the job until the commit, even after a partition takeover', async () => {
    const { pod, ran, jobs: control, clock } = await start('fast');
    const enqueue = (...payloads: string[]): Promise<unknown> =>
      pod.sideEffect.enqueueMany(payloads.map((p) => ({ target: T, payload: p, key: p[0]!, dedupe_key: p })));
    await enqueue('a1', 'a2', 'b1');
    await inTransaction(pod.connection, async () => {
      expect(await control.cancel(T, 'a1')).toBe('cancelled');
      await pod.drain();
      expect(ran).toEqual(['b1']);
      const nextOwner = await db.pod({ partitions: 1 }, [{ name: T, lane: 'fast', handler: async () => {} }], clock);
      await pod.leases.leave();
      await nextOwner.leases.heartbeat();
      expect(nextOwner.leases.readable()).toHaveLength(1);
      await nextOwner.drain();
      expect(await pod.jobs.distinct('payload')).toEqual(['a1', 'a2']);
      await nextOwner.close();
    });
    expect(await pod.jobs.distinct('payload')).toEqual(['a2']);
  });

  it('releases the later jobs of the key even if the pod crashes after the commit', async () => {
    const { pod, ran, jobs: control } = await start('fast');
    await pod.sideEffect.enqueue(T, 'head', { key: 'a', version: 1, dedupe_key: 'head', delay_ms: 3_600_000 });
    await pod.sideEffect.enqueue(T, 'follower', { key: 'a', version: 2 });
    await pod.drain();
    const changes = pod.module.get(JobChangeCoordinator);
    const settle = changes.settle.bind(changes);
    // Simulate a crash right after the commit: skip the cleanup that would unblock the later jobs of the same key.
    changes.settle = () => Promise.resolve();
    expect(await control.cancel(T, 'head')).toBe('cancelled');
    changes.settle = settle;
    await pod.drain();
    expect(ran).toEqual([]);
    await pod.leases.heartbeat();
    await waitFor('the follower runs', async () => (await pod.drain(), ran.length > 0));
    expect((await pod.collections.partitions.findOne())!.changes).toEqual([]);
  });
});

describe('input validation', () => {
  it.each<[string, (control: JobControl) => Promise<unknown>, object]>([
    [
      'an unknown target',
      (control) => control.cancel('orders:unheard', 'a'),
      { code: 'unknown_target', field: 'target' },
    ],
    ['an empty key', (control) => control.cancel(T, ''), { code: 'invalid_key', field: 'dedupe_key' }],
    ['a query operator as the key', (control) => control.cancel(T, { $gt: '' } as never), { code: 'invalid_key' }],
    ['too many keys', (control) => control.find(T, Array(1_001).fill('a')), { code: 'invalid_keys', field: 'keys' }],
    ['an unsupported state', (control) => control.count(T, 'dead' as never), { code: 'invalid_state', field: 'state' }],
    [
      'a limit of 0',
      (control) => control.list(T, { state: 'waiting', limit: 0 }),
      { code: 'invalid_limit', field: 'limit' },
    ],
    ['an invalid cursor', (control) => control.list(T, { state: 'waiting', after: 'x' }), { code: 'invalid_cursor' }],
  ])('rejects %s', async (_, call, error) => {
    const { jobs: control } = await start('fast');
    await expect(call(control)).rejects.toMatchObject(error);
  });
});
