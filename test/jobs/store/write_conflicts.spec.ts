/**
 * Tests the writes whose purpose is to cause a write conflict with a concurrent transaction. An update that changes
 * nothing causes no conflict in MongoDB. So each of these writes must change its document, even if it is repeated
 * within the same millisecond.
 */
import { afterAll, afterEach, expect, it } from '@jest/globals';
import type { ClientSession } from 'mongoose';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { lockWaiting } from '../../../src/jobs/store/block_jobs_being_updated.store.js';
import { bumpCounter } from '../../../src/jobs/store/enqueue.store.js';
import { deferBehind } from '../../../src/jobs/store/ordering_key_blocking.store.js';
import type { HostCollections } from '../../../src/jobs/store/collections.js';
import { TestDatabase } from '../../support/test_pod.js';

const database = new TestDatabase();
afterEach(() => database.reset());
afterAll(() => database.drop());

type Write = (collections: HostCollections, session: ClientSession) => Promise<unknown>;

it.each<[string, keyof HostCollections & ('jobs' | 'counters'), Write]>([
  [
    'postponing the jobs behind a delayed job',
    'jobs',
    async (collections) => deferBehind(collections, await collections.jobs.find({}).toArray(), new Date(0)),
  ],
  [
    'locking a job for a cancel',
    'jobs',
    async (collections, session) => lockWaiting(session, collections, (await collections.jobs.findOne())!),
  ],
  ['incrementing a counter', 'counters', (collections, session) => bumpCounter(collections, 'orders', session)],
])('%s changes the document every time', async (_, name, write) => {
  const pod = await database.pod({ partitions: 1 }, [{ name: 'test:send', lane: 'fast', handler: async () => {} }]);
  await pod.sideEffect.enqueue('test:send', 1, { delay_ms: 60_000 });
  const seen = new Set<string>();
  for (let time = 1; time <= 3; time++) {
    await inTransaction(pod.connection, ({ session }) => write(pod.host, session));
    seen.add(JSON.stringify(await pod.collections[name].findOne({})));
    expect(seen.size).toBe(time);
  }
});
