/**
 * A bulk action reads a batch of jobs first, and then changes them in a transaction. It must ignore jobs that something
 * else changed between these two steps.
 */
import { afterAll, afterEach, expect, it } from '@jest/globals';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { readDeadBatch, removeDeadBatch, retryDeadBatch } from '../../../src/admin/store/bulk_actions.store.js';
import { TestDatabase } from '../../support/test_pod.js';

const database = new TestDatabase();
afterAll(() => database.drop());

afterEach(() => database.reset());

it.each(['retry', 'skip'])('%s ignores jobs that are no longer DEAD or became DEAD again', async (action) => {
  const pod = await database.pod({}, [{ name: 'a:a', lane: 'fast', handler: async () => undefined }]);
  for (let job = 0; job < 4; job++) await pod.sideEffect.enqueue('a:a', {});
  await pod.jobs.updateMany({}, { $set: { status: 'DEAD', attempts: 6, closed_at: pod.now() } });
  const to = new Date(pod.now().getTime() + 1);
  const { docs } = await readDeadBatch(pod.collections, { target: 'a:a', to }, { limit: 10, scan_limit: 10 });
  const ids = docs.map((job) => job._id);
  expect(ids).toHaveLength(4);

  await pod.jobs.updateOne({ _id: ids[0]! }, { $set: { status: 'PENDING', attempts: 2 } });
  await pod.jobs.updateOne({ _id: ids[1]! }, { $set: { status: 'RUNNING', attempts: 2 } });
  // Simulate a job that was retried and became DEAD again, this time with an unknown outcome.
  const again = { closed_at: new Date(to.getTime() + 1_000), 'death.class': 'unknown' };
  await pod.jobs.updateOne({ _id: ids[2]! }, { $set: { ...again, attempts: 1 } });
  const changed = await inTransaction(pod.connection, ({ session }) =>
    action === 'skip' ? removeDeadBatch(session, pod.host, docs) : retryDeadBatch(session, pod.host, docs, pod.now()),
  );
  expect(changed.map((job) => job._id)).toEqual([ids[3]]);
  const remaining = await pod.jobs.find({ _id: { $in: ids.slice(0, 3) } }, { sort: { _id: 1 } }).toArray();
  expect(remaining).toMatchObject([
    { status: 'PENDING', attempts: 2 },
    { status: 'RUNNING', attempts: 2 },
    { status: 'DEAD', attempts: 1 },
  ]);
});
