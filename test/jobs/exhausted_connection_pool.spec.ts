/** Tests that a pod still renews leases and stores job results while the application's connection pool is exhausted. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type ClientSession, type Connection } from 'mongoose';
import type { Job } from '../../src/jobs/jobs.types.js';
import { JobRejected } from '../../src/jobs/targets/target_errors.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';
import { waitFor } from '../support/wait_for.js';

/** The pool size that `TestDatabase` uses. */
const POOL_SIZE = 20;
const db = new TestDatabase();
const hot = { _id: 'hot' as never };
let otherConnection: Connection;
let lock: ClientSession;
let waiting: Promise<unknown>[];

beforeEach(async () => {
  otherConnection = await mongoose.createConnection(db.uri, { dbName: db.name }).asPromise();
  await otherConnection.collection('accounts').insertOne({ ...hot, n: 0 });
  lock = await otherConnection.startSession();
});
afterEach(async () => {
  await freePool();
  await otherConnection.close();
  await db.reset();
});
afterAll(() => db.drop());

async function fillPool({ connection }: TestPod): Promise<void> {
  let taken = 0;
  connection.getClient().on('connectionCheckedOut', () => taken++);
  connection.getClient().on('connectionCheckedIn', () => taken--);
  lock.startTransaction();
  await otherConnection.collection('accounts').updateOne(hot, { $inc: { n: 1 } }, { session: lock });
  const accounts = connection.collection('accounts');
  const update = async (): Promise<void> => {
    // Retry, because on a slow machine some updates fail before the pool has opened all its connections.
    while (lock.inTransaction()) await accounts.updateOne(hot, { $inc: { n: 1 } }).catch(() => undefined);
  };
  waiting = Array.from({ length: POOL_SIZE + 5 }, update);
  await waitFor('a full pool', () => taken === POOL_SIZE);
  // Set the pool's wait timeout only after the pool is full. The timeout also applies to opening a connection, which
  // can be slow on a busy machine.
  Object.assign(connection.getClient().options, { waitQueueTimeoutMS: 500 });
}

async function freePool(): Promise<void> {
  if (lock.inTransaction()) await lock.abortTransaction();
  await Promise.all(waiting);
}

it('both lanes run jobs, write outcomes and keep their leases while the pool is exhausted', async () => {
  const clock = new FakeClock();
  const ran: string[] = [];
  const handler = async ({ target }: Job): Promise<void> => void ran.push(target);
  const pod = await db.pod(
    {},
    [
      { name: 'pay:once', lane: 'fast', handler },
      { name: 'pay:report', lane: 'long', handler },
    ],
    clock,
  );
  await pod.leases.heartbeat();
  for (const target of ['pay:once', 'pay:report']) await pod.sideEffect.enqueue(target, {});
  await fillPool(pod);
  for (let beat = 0; beat < 4; beat++) {
    clock.advance(10_000);
    await pod.leases.heartbeat();
  }
  expect(pod.eventsOf('partitions_lost')).toEqual([]);
  await pod.drain();
  expect(ran.sort()).toEqual(['pay:once', 'pay:report']);
  expect(await otherConnection.collection('jobs').countDocuments()).toBe(0);
}, 30_000);

describe.each(['fast', 'long'] as const)('with a wait queue timeout, in the %s lane', (lane) => {
  it('retries ctx.complete until a connection is free, without running the handler again', async () => {
    const clock = new FakeClock();
    let calls = 0;
    const handler: JobTargetOptions['handler'] = async (_, ctx) => {
      calls++;
      await fillPool(pod);
      await ctx.complete(() => Promise.resolve());
    };
    const pod: TestPod = await db.pod({}, [{ name: 'pay:card', lane, handler, max_attempts: 1 }], clock);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueue('pay:card', {});
    const drained = pod.drain();
    await Promise.race([drained, clock.waitForTimer(1_000)]);
    await freePool();
    clock.advance(1_000);
    await drained;
    expect(calls).toBe(1);
    expect(pod.eventsOf('dead')).toEqual([]);
    expect(await otherConnection.collection('jobs').countDocuments()).toBe(0);
  });

  it('retries an on_end hook whose write gets no connection', async () => {
    let calls = 0;
    const on_end: JobTargetOptions['on_end'] = async ({ id }, _, { session }) => {
      if (++calls === 1) await fillPool(pod);
      try {
        await pod.connection.collection('hook_writes').insertOne({ id }, { session });
      } finally {
        await freePool();
      }
    };
    const handler = (): Promise<never> => Promise.reject(new JobRejected('never'));
    const pod: TestPod = await db.pod({}, [{ name: 'pay:card', lane, handler, on_end }]);
    await pod.connection.createCollection('hook_writes');
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueue('pay:card', {});
    await pod.drain();
    expect(calls).toBe(2);
    expect(pod.eventsOf('on_end_failed')).toEqual([]);
    expect(await otherConnection.collection('hook_writes').countDocuments()).toBe(1);
  });
});

it('the sweep defers a job whose on_end hook needs a connection, and requeues the other jobs', async () => {
  const clock = new FakeClock();
  const ended: string[] = [];
  const targets: JobTargetOptions[] = [
    {
      name: 'pay:card',
      lane: 'long',
      delivery_mode: 'at_most_once',
      handler: () => new Promise(() => undefined),
      on_end: async ({ target }) => void ended.push(target),
    },
    { name: 'pay:report', lane: 'long', handler: () => new Promise(() => undefined) },
  ];
  const dying = await db.pod({}, targets, clock);
  for (const { name } of targets) {
    await dying.sideEffect.enqueue(name, {});
    await dying.longLane.startOnce();
    clock.advance(1_000);
  }
  expect(await otherConnection.collection('jobs').countDocuments({ status: 'RUNNING' })).toBe(2);
  await dying.crash();
  const pod = await db.pod({}, targets, clock);
  clock.advance(5 * 60_000);
  await fillPool(pod);
  // Sweep repeatedly, because the write that requeues the job can time out on the busy server.
  await waitFor('a job is requeued', async () => (await pod.sweeper.sweep()) === 1);
  expect(await otherConnection.collection('jobs').findOne({ target: 'pay:report' })).toMatchObject({
    status: 'PENDING',
  });
  await freePool();
  clock.advance(5 * 60_000);
  await waitFor('the job is finalized', async () => (await pod.sweeper.sweep()) === 1);
  expect(ended).toEqual(['pay:card']);
});

it('does not treat a hook that gets no connection on several pods as a hook that crashes pods', async () => {
  const clock = new FakeClock();
  const ended: string[] = [];
  const card: JobTargetOptions = {
    name: 'pay:card',
    lane: 'long',
    delivery_mode: 'at_most_once',
    handler: () => new Promise(() => undefined),
    on_end: async ({ target }) => void ended.push(target),
  };
  const dying = await db.pod({}, [card], clock);
  await dying.sideEffect.enqueue(card.name, {});
  await dying.longLane.startOnce();
  await dying.crash();
  for (let sweeps = 0; sweeps < 4; sweeps++) {
    const pod = await db.pod({}, [card], clock);
    clock.advance(5 * 60_000);
    await fillPool(pod);
    await pod.sweeper.sweep().catch(() => undefined);
    await freePool();
  }
  expect(ended).toEqual([]);
  const free = await db.pod({}, [card], clock);
  clock.advance(5 * 60_000);
  await waitFor('the job is finalized', async () => (await free.sweeper.sweep()) === 1);
  expect(ended).toEqual(['pay:card']);
});
