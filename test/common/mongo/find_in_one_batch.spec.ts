import { afterAll, describe, expect, it } from '@jest/globals';
import { readDue } from '../../../src/jobs/store/long_lane.store.js';
import { findCellsWithWork, findDueKeys, readOrdered } from '../../../src/jobs/store/fast_lane.store.js';
import { TestDatabase } from '../../support/test_pod.js';

/**
 * By default, the first batch of a MongoDB cursor has 101 documents. A query with a higher limit must not stop after
 * that batch.
 */
describe('a read with a limit above the default batch size', () => {
  const db = new TestDatabase();
  afterAll(() => db.drop());

  it('returns documents up to its limit', async () => {
    const handler = async (): Promise<void> => undefined;
    const targets = [
      { name: 'a:fast', lane: 'fast', handler },
      { name: 'a:long', lane: 'long', handler },
    ] as const;
    const pod = await db.pod({ partitions: 1 }, [...targets]);
    const indexes = Array.from({ length: 300 }, (_, index) => index);
    await pod.sideEffect.enqueueMany(indexes.map((index) => ({ target: 'a:fast', payload: index, key: `k${index}` })));
    await pod.sideEffect.enqueueMany(indexes.map((index) => ({ target: 'a:long', payload: index })));
    const now = pod.now();
    const cell = { target: 'a:fast', partition: 0 };
    const group = { targets: ['a:fast'], partitions: [0] };
    expect(await findCellsWithWork(pod.collections, group, now, 250)).toEqual({ found: [cell], full: true });
    expect(await findCellsWithWork(pod.collections, group, now, 301)).toEqual({ found: [cell], full: false });
    expect((await findDueKeys(pod.collections, cell, now, 250)).keys).toHaveLength(250);
    expect(await readOrdered(pod.collections, cell, { after: '' }, 250)).toHaveLength(250);
    expect(await readDue(pod.collections, { target: 'a:long', busy: [], now, limit: 250 })).toHaveLength(250);
  });
});
