import { expect, it } from '@jest/globals';
import { setImmediate as turn } from 'node:timers/promises';
import { mapLimit } from '../../../src/common/async/map_limit.js';

it('returns results in input order and runs at most four items concurrently', async () => {
  let running = 0;
  let maxRunning = 0;
  const items = Array.from({ length: 20 }, (_, index) => index);
  const results = await mapLimit(items, async (item) => {
    maxRunning = Math.max(maxRunning, ++running);
    for (let turns = item % 3; turns >= 0; turns--) await turn();
    running--;
    return 2 * item;
  });
  expect(results).toEqual(items.map((item) => 2 * item));
  expect(maxRunning).toBe(4);
});

it('rejects with the first error, and starts no more items after all running items have failed', async () => {
  const started: number[] = [];
  const work = async (item: number): Promise<void> => {
    started.push(item);
    await turn();
    throw new Error(`no ${item}`);
  };
  await expect(mapLimit([1, 2, 3, 4, 5, 6], work)).rejects.toThrow('no 1');
  await turn();
  expect(started).toEqual([1, 2, 3, 4]);
});
