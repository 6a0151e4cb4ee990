/** Business code finds, cancels, moves and brings back its jobs, in a transaction of its own that may stay open. */
import { afterAll, afterEach, describe, expect, it, jest } from '@jest/globals';
import mongoose, { type ClientSession } from 'mongoose';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { JobControl } from '../../../src/jobs/control/job_control.service.js';
import { Heartbeat } from '../../../src/jobs/fast_lane/heartbeat.js';
import { RowChanges } from '../../../src/jobs/gates/row_changes.js';
import type { Job, JobEnd, JobLane } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { RowLockedError } from '../../../src/common/errors.js';
import { JobRejected } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/pod.js';
import { waitFor } from '../../support/wait_for.js';

const T = 'orders:remind';
const LANES = ['fast', 'long'] as const;
const db = new TestDatabase();
afterEach(() => db.reset());
afterAll(() => db.drop());

/** One pod that remembers what ran, and in which order. */
async function start(lane: JobLane, more: Partial<JobTargetOptions> = {}) {
  const ran: unknown[] = [];
  const clock = new FakeClock();
  const target = { name: T, lane, handler: async ({ payload }: Job) => void ran.push(payload), ...more };
  const pod = await db.pod({ partitions: 1 }, [target as JobTargetOptions], clock);
  await pod.leases.heartbeat();
  return { pod, ran, clock, jobs: pod.module.get(JobControl) };
}

it('jobs of several targets are found and counted together', async () => {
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
  const jobs = pod.module.get(JobControl);
  const two = ['a:a', 'b:b'];
  expect([...(await jobs.find(two, ['a:a', 'b:b', 'c:c'])).keys()].sort()).toEqual(two);
  expect(await jobs.count(two, 'waiting')).toEqual({ count: 2, at_least: false, oldest_due_ms: 2_000 });
  await expect(jobs.count([...two, 'd:d'], 'waiting')).rejects.toMatchObject({ code: 'unknown_target' });
});

describe.each(LANES)('a job of the %s lane', (lane) => {
  it('that was cancelled never starts; one that is gone, or never was, is told so', async () => {
    const { pod, ran, jobs } = await start(lane);
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    expect(await jobs.cancel(T, 'a')).toBe('cancelled');
    expect(pod.eventsOf('cancelled')).toMatchObject([{ row: { dedupe_key: 'a' }, actor: 'the application' }]);
    expect(await jobs.cancel(T, 'a')).toBe('gone');
    await pod.sideEffect.enqueue(T, 2, { dedupe_key: 'b' });
    await pod.drain();
    expect(await jobs.cancel(T, 'b')).toBe('gone');
    expect(ran).toEqual([2]);
    expect(pod.eventsOf('on_end_failed')).toEqual([]);
  });

  it('is cancelled if and only if the transaction commits', async () => {
    const { pod, ran, jobs } = await start(lane);
    await pod.sideEffect.enqueueMany(['kept', 'lost'].map((key) => ({ target: T, payload: key, dedupe_key: key })));
    const aborted = inTransaction(pod.connection, async () => {
      expect(await jobs.cancel(T, 'kept')).toBe('cancelled');
      throw new Error('the business changed its mind');
    });
    await expect(aborted).rejects.toThrow('changed its mind');
    await inTransaction(pod.connection, () => jobs.cancel(T, 'lost'));
    await waitFor('the row is free', async () => (await pod.drain(), ran.length > 0));
    expect(ran).toEqual(['kept']);
    expect((await pod.collections.partitions.findOne())?.changes ?? []).toEqual([]);
  });

  it('that runs goes on, and the caller is told', async () => {
    const answers: string[] = [];
    const { pod, jobs } = await start(lane, {
      handler: async () => void answers.push(await jobs.cancel(T, 'a'), (await jobs.find(T, ['a'])).get('a')!.state),
    });
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    await pod.drain();
    expect(answers).toEqual(['running', 'running']);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('comes due at another time, earlier or later', async () => {
    const { pod, ran, clock, jobs } = await start(lane);
    await pod.sideEffect.enqueue(T, 'later', { dedupe_key: 'later' });
    await pod.sideEffect.enqueue(T, 'sooner', { dedupe_key: 'sooner', delay_ms: 60_000 });
    expect(await jobs.reschedule(T, 'later', { delay_ms: 10_000 })).toBe('rescheduled');
    expect(await jobs.reschedule(T, 'sooner', {})).toBe('rescheduled');
    await pod.drain();
    expect(ran).toEqual(['sooner']);
    clock.advance(10_000);
    await pod.leases.heartbeat();
    await pod.drain();
    expect(ran).toEqual(['sooner', 'later']);
    await expect(jobs.reschedule(T, 'x', { delay_ms: -1 })).resolves.toBe('gone');
  });

  it('is not moved to a time at which it may not start any more', async () => {
    const { pod, ran, clock, jobs } = await start(lane);
    const start_before = new Date(clock.now().getTime() + 60_000);
    await pod.sideEffect.enqueue(T, 'code', { dedupe_key: 'a', start_before });
    expect(await jobs.reschedule(T, 'a', { delay_ms: 60_000 })).toBe('too_late');
    expect(await jobs.reschedule(T, 'a', { delay_ms: 59_999 })).toBe('rescheduled');
    expect(await jobs.reschedule(T, 'a', {})).toBe('rescheduled');
    await pod.drain();
    expect(ran).toEqual(['code']);
  });

  it('runs with the next drain where the transaction that cancelled it was aborted, however late that is seen', async () => {
    const { pod, ran, jobs } = await start(lane);
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    const changes = pod.module.get(RowChanges);
    const settle = changes.settle.bind(changes);
    let tries = 0;
    jest.spyOn(changes, 'settle').mockImplementation(async (...given) => {
      for (let turn = 0; turn < 50; turn++) await pod.connection.db!.command({ ping: 1 });
      // The pod's own, and that of the drain: somebody holds the row a little longer.
      if (++tries <= 2) throw new RowLockedError('the row');
      await settle(...given);
    });
    const aborted = inTransaction(pod.connection, async () => {
      expect(await jobs.cancel(T, 'a')).toBe('cancelled');
      throw new Error('the business changed its mind');
    });
    await expect(aborted).rejects.toThrow('changed its mind');
    await pod.drain();
    expect(ran).toEqual([1]);
  });

  it('that is dead runs again with all its attempts, and nothing else can be done with it', async () => {
    let fails = true;
    const told: JobEnd[] = [];
    const { pod, jobs } = await start(lane, {
      handler: () => (fails ? Promise.reject(new JobRejected('never')) : Promise.resolve()),
      on_end: async (_, end) => void told.push(end),
    });
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    expect(await jobs.retry(T, 'a')).toBe('waiting');
    await pod.drain();
    expect(await jobs.cancel(T, 'a')).toBe('dead');
    expect(await jobs.reschedule(T, 'a', {})).toBe('dead');
    fails = false;
    const aborted = inTransaction(pod.connection, async () => {
      expect(await jobs.retry(T, 'a')).toBe('retried');
      throw new Error('the business changed its mind');
    });
    await expect(aborted).rejects.toThrow('changed its mind');
    expect(pod.eventsOf('retried')).toEqual([]);
    told.pop();
    expect(await jobs.retry(T, 'a')).toBe('retried');
    expect(pod.eventsOf('retried')).toMatchObject([
      { rows: [{ target: T, dedupe_key: 'a', attempts: 0 }], actor: 'the application' },
    ]);
    await pod.drain();
    expect(await jobs.retry(T, 'a')).toBe('gone');
    expect(told).toMatchObject([{ state: 'dead' }, { state: 'waiting', why: 'retried', attempts: 1, error: 'never' }]);
  });

  it('is listed page by page, counted, and its age is known', async () => {
    const { pod, clock, jobs } = await start(lane);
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
      const page = await jobs.list(T, { state: 'waiting', limit: 3, ...(after !== undefined && { after }) });
      seen.push(...page.jobs.map(({ dedupe_key }) => dedupe_key));
      after = page.next;
    } while (after !== undefined);
    expect(seen).toHaveLength(8);
    expect(new Set(seen).size).toBe(8);
    expect(await jobs.count(T, 'waiting')).toEqual({ count: 8, at_least: false, oldest_due_ms: 5_000 });
    expect(await jobs.count(T, 'running')).toEqual({ count: 0, at_least: false, oldest_due_ms: 0 });
    const found = await jobs.find(T, ['k1', 'k7', 'nobody']);
    expect([...found.keys()].sort()).toEqual(['k1', 'k7']);
    expect(found.get('k1')).toMatchObject({ state: 'waiting', attempts: 0, key: '1' });
  });

  it('that runs is listed and counted as such', async () => {
    const { pod, jobs } = await start(lane, {
      handler: async () => {
        expect((await jobs.list(T, { state: 'running' })).jobs).toMatchObject([{ dedupe_key: 'a', state: 'running' }]);
        expect(await jobs.count(T, 'running')).toMatchObject({ count: 1 });
        expect(await jobs.count(T, 'waiting')).toMatchObject({ count: 0 });
      },
    });
    await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'a' });
    await pod.drain();
    expect(pod.eventsOf('run_ended')).toMatchObject([{ result: 'success' }]);
  });

  it('tells its hook within the transaction that cancels it, which fails with the hook', async () => {
    const seen: (ClientSession | undefined)[] = [];
    const { pod, jobs } = await start(lane, {
      on_end: async ({ payload }, { why }, tx) => {
        seen.push(tx.session);
        expect(why).toBe('cancelled');
        await pod.sideEffect.enqueue(T, 'sorry', { delay_ms: 60_000 }); // joins it without being told
        if (payload === 'bad') throw new Error('the hook is broken');
      },
    });
    await pod.sideEffect.enqueueMany(['good', 'bad'].map((key) => ({ target: T, payload: key, dedupe_key: key })));
    const session = await pod.connection.startSession();
    session.startTransaction();
    expect(await jobs.cancel(T, 'good', { session })).toBe('cancelled');
    await session.commitTransaction();
    await session.endSession();
    expect(seen).toEqual([session]);
    const failing = inTransaction(pod.connection, () => jobs.cancel(T, 'bad').catch(() => undefined));
    await expect(failing).rejects.toThrow('the hook is broken');
    expect(await pod.jobs.distinct('payload')).toEqual(['bad', 'sorry']);
    expect(await pod.jobs.countDocuments()).toBe(2);
  });
});

describe('a job that was debounced', () => {
  const trigger = (pod: TestPod, payload: string) =>
    pod.sideEffect.enqueue(T, payload, { dedupe: { key: 'a', while: 'waiting' }, delay_ms: 60_000 });

  it('is found, moved and cancelled by that key while it waits', async () => {
    const { pod, ran, jobs } = await start('long');
    await trigger(pod, 'first');
    await trigger(pod, 'second');
    expect((await jobs.find(T, ['a', 'b'])).get('a')).toMatchObject({ state: 'waiting' });
    expect(await jobs.reschedule(T, 'a', {})).toBe('rescheduled');
    await pod.drain();
    expect(ran).toEqual(['second']);
    expect(await jobs.cancel(T, 'a')).toBe('gone');
    await trigger(pod, 'third');
    expect(await jobs.cancel(T, 'a')).toBe('cancelled');
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('and runs is told so, unless another one waits', async () => {
    const answers: unknown[] = [];
    const { pod, jobs } = await start('long', {
      handler: async () => {
        answers.push(await jobs.cancel(T, 'a'), (await jobs.find(T, ['a'])).get('a')!.state);
        await trigger(pod, 'next');
        answers.push((await jobs.find(T, ['a'])).get('a')!.state, await jobs.cancel(T, 'a'));
      },
    });
    await trigger(pod, 'first');
    await jobs.reschedule(T, 'a', {});
    await pod.drain();
    expect(answers).toEqual(['running', 'running', 'waiting', 'cancelled']);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('is cancelled whole where two of its key wait', async () => {
    const { pod, jobs } = await start('long');
    await trigger(pod, 'first');
    const { _id, ...row } = (await pod.jobs.findOne())!;
    await pod.jobs.insertOne({ ...row, _id: new mongoose.Types.ObjectId(), dedupe_key: 'x' }); // as after a retry
    expect(await jobs.cancel(T, 'a')).toBe('cancelled');
    expect(await pod.jobs.countDocuments()).toBe(0);
  });
});

it('followers that waited for a cancelled job do not wait for it any more, whatever comes before it', async () => {
  const { pod, ran, jobs, clock } = await start('fast');
  const enqueue = (version: number, delay_ms?: number): Promise<unknown> =>
    pod.sideEffect.enqueue(T, version, { key: 'k', version, dedupe_key: `${version}`, ...(delay_ms && { delay_ms }) });
  await enqueue(5, 86_400_000);
  await enqueue(6);
  await pod.drain();
  await enqueue(4, 60_000);
  expect(await jobs.cancel(T, '5')).toBe('cancelled');
  await pod.drain();
  clock.advance(60_000);
  await pod.leases.heartbeat();
  await pod.leases.heartbeat();
  await pod.drain();
  expect(ran).toEqual([4, 6]);
});

it('a long job that is cancelled while it waits for its ticket does not start', async () => {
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

it('followers are not put off behind a job that comes due meanwhile', async () => {
  const { pod, ran, jobs } = await start('fast');
  const first = { key: 'k', version: 1, dedupe_key: '1', delay_ms: 86_400_000 };
  await pod.sideEffect.enqueue(T, 1, first);
  await pod.sideEffect.enqueue(T, 2, { key: 'k', version: 2 });
  const { bulkWrite } = pod.jobs;
  pod.jobs.bulkWrite = async (...args) => {
    pod.jobs.bulkWrite = bulkWrite;
    await jobs.reschedule(T, '1', { delay_ms: 0 });
    return bulkWrite.apply(pod.jobs, args);
  };
  await pod.drain();
  await pod.drain();
  expect(ran).toEqual([1, 2]);
});

it('a job that a stopping pod still sends is not cancelled, though no other pod knows its target', async () => {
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
  await waitFor('it takes no new work', async () => {
    const [worker] = await pod.collections.workers.find().toArray();
    return !worker || worker.lanes.length === 0;
  });
  expect(await api.module.get(JobControl).cancel(T, 'a')).toBe('running');
  sent();
  await stopped;
  expect(await pod.jobs.countDocuments()).toBe(0);
  expect(await pod.collections.workers.countDocuments()).toBe(0);
});

describe('while the transaction of a cancel is open', () => {
  it('its key waits, and nothing else of its partition; a pod that takes the partition over knows it, too', async () => {
    const { pod, ran, jobs, clock } = await start('fast');
    const enqueue = (...payloads: string[]): Promise<unknown> =>
      pod.sideEffect.enqueueMany(payloads.map((p) => ({ target: T, payload: p, key: p[0]!, dedupe_key: p })));
    await enqueue('a1', 'a2', 'b1');
    await inTransaction(pod.connection, async () => {
      expect(await jobs.cancel(T, 'a1')).toBe('cancelled');
      await pod.drain();
      expect(ran).toEqual(['b1']);
      const heir = await db.pod({ partitions: 1 }, [{ name: T, lane: 'fast', handler: async () => {} }], clock);
      await pod.leases.leave();
      await heir.leases.heartbeat();
      expect(heir.leases.readable()).toHaveLength(1);
      await heir.drain();
      expect(await pod.jobs.distinct('payload')).toEqual(['a1', 'a2']);
      await heir.close();
    });
    expect(await pod.jobs.distinct('payload')).toEqual(['a2']);
  });

  it('and its pod dies after the commit, the followers of the cancelled head come due all the same', async () => {
    const { pod, ran, jobs } = await start('fast');
    await pod.sideEffect.enqueue(T, 'head', { key: 'a', version: 1, dedupe_key: 'head', delay_ms: 3_600_000 });
    await pod.sideEffect.enqueue(T, 'follower', { key: 'a', version: 2 });
    await pod.drain();
    const changes = pod.module.get(RowChanges);
    const settle = changes.settle.bind(changes);
    changes.settle = () => Promise.resolve(); // what was to happen after the commit does not
    expect(await jobs.cancel(T, 'head')).toBe('cancelled');
    changes.settle = settle;
    await pod.drain();
    expect(ran).toEqual([]);
    await pod.leases.heartbeat();
    await waitFor('the follower runs', async () => (await pod.drain(), ran.length > 0));
    expect((await pod.collections.partitions.findOne())!.changes).toEqual([]);
  });
});

describe('bad input is refused before anything is written:', () => {
  it.each<[string, (jobs: JobControl) => Promise<unknown>, object]>([
    ['an unknown target', (jobs) => jobs.cancel('orders:unheard', 'a'), { code: 'unknown_target', field: 'target' }],
    ['an empty key', (jobs) => jobs.cancel(T, ''), { code: 'invalid_key', field: 'dedupe_key' }],
    ['an operator', (jobs) => jobs.cancel(T, { $gt: '' } as never), { code: 'invalid_key' }],
    ['too many keys', (jobs) => jobs.find(T, Array(1_001).fill('a')), { code: 'invalid_keys', field: 'keys' }],
    ['another state', (jobs) => jobs.count(T, 'dead' as never), { code: 'invalid_state', field: 'state' }],
    ['a limit of 0', (jobs) => jobs.list(T, { state: 'waiting', limit: 0 }), { code: 'invalid_limit', field: 'limit' }],
    ['a made-up cursor', (jobs) => jobs.list(T, { state: 'waiting', after: 'x' }), { code: 'invalid_cursor' }],
  ])('%s', async (_, call, error) => {
    const { jobs } = await start('fast');
    await expect(call(jobs)).rejects.toMatchObject(error);
  });
});
