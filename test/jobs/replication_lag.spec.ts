/**
 * Tests the engine with a lagging secondary. The engine gives its writes a short timeout, so that they do not wait long
 * for locks. Here, majority acknowledgement takes longer than that timeout. The engine may slow down, but must not
 * stall.
 */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { RowLockedError, UnacknowledgedWriteError } from '../../src/common/errors.js';
import { engineDatabase } from '../../src/common/mongo/engine_database.js';
import type { WriteOptions, WritePolicy } from '../../src/common/mongo/write_with_lock_timeout.js';
import type { Job } from '../../src/jobs/jobs.types.js';
import { LaggingReplicaSet } from '../support/lagging_replica_set.js';
import { TestDatabase } from '../support/test_pod.js';

const LAG_S = 2;

let servers: LaggingReplicaSet;
let db: TestDatabase;
beforeAll(async () => {
  servers = await LaggingReplicaSet.start();
  db = new TestDatabase(servers.uri);
});
afterAll(async () => {
  await servers?.setLag(0);
  await db?.drop();
  await servers?.stop();
});

it.each(['fast', 'long'] as const)('runs and completes jobs with and without a rate limit (%s lane)', async (lane) => {
  const seen: unknown[] = [];
  const target = { lane, handler: async ({ payload }: Job) => void seen.push(payload) };
  const rate_limit = { key: () => 'k', limit: 9, window_ms: 60_000 };
  const pod = await db.pod({ partitions: 1 }, [
    { ...target, name: 'test:free' },
    { ...target, name: 'test:limited', rate_limit },
  ]);
  await pod.leases.heartbeat();
  const payloads = ['a', 'b'];
  const jobs = payloads.map((payload, n) => ({ target: n % 2 ? 'test:free' : 'test:limited', key: payload, payload }));
  await pod.sideEffect.enqueueMany(jobs);
  await servers.setLag(LAG_S);
  await pod.leases.heartbeat();
  await pod.drain();
  await servers.setLag(0);
  expect(new Set(seen)).toEqual(new Set(payloads));
  expect(seen).toHaveLength(payloads.length);
  expect(await pod.jobs.countDocuments()).toBe(0);
  for (const type of ['round_failed', 'loop_failed', 'outcome_kept'] as const) expect(pod.eventsOf(type)).toEqual([]);
  await db.reset();
});

const mark = { $set: { marked: true } };

async function setUpLaggingCollection() {
  const { connection } = await db.pod();
  const open = () => engineDatabase(connection, 60_000);
  const docs = (await open()).collection<{ _id: number; marked?: boolean }>('late_rows');
  await docs.insertMany([{ _id: 1 }, { _id: 2 }]);
  await servers.setLag(LAG_S);
  /** Sends a write through a new writer, which has not yet seen the replication lag. */
  const write = async <T>(send: (options: WriteOptions) => Promise<T>, policy?: WritePolicy) =>
    (await open()).writer.write(send, policy).catch((error: unknown) => error);
  return { connection, docs, write };
}

it('distinguishes lag from a lock for every kind of write, and returns only acknowledged results', async () => {
  const { connection, docs, write } = await setUpLaggingCollection();
  const session = connection.getClient().startSession();
  session.startTransaction();
  await docs.updateOne({ _id: 2 }, mark, { session });
  const writeAll = (_id: number, policy?: WritePolicy) =>
    Promise.all([
      write((options) => docs.updateMany({ _id: { $lte: _id } }, mark, options), policy),
      write((options) => docs.bulkWrite([{ updateOne: { filter: { _id }, update: mark } }], options), policy),
      write((options) => docs.findOneAndUpdate({ _id }, mark, { ...options, returnDocument: 'after' }), policy),
    ]);
  const [repeated, once, locked] = await Promise.all([writeAll(1), writeAll(1, { once: true }), writeAll(2)]);
  expect(repeated).toMatchObject([{ matchedCount: 1 }, { matchedCount: 1 }, { marked: true }]);
  expect(once).toEqual(Array(3).fill(expect.any(UnacknowledgedWriteError)));
  expect(locked).toEqual(Array(3).fill(expect.any(RowLockedError)));
  await session.abortTransaction();
  await session.endSession();
  await servers.setLag(0);
  await db.reset();
});
