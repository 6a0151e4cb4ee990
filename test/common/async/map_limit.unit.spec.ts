/** Who asks for much leaves connections to others. */
import { expect, it } from '@jest/globals';
import { setImmediate as turn } from 'node:timers/promises';
import { mapLimit } from '../../../src/common/async/map_limit.js';

it('answers in the order of what it was given, with four under way at most', async () => {
  let open = 0;
  let most = 0;
  const items = Array.from({ length: 20 }, (_, index) => index);
  const answers = await mapLimit(items, async (item) => {
    most = Math.max(most, ++open);
    for (let turns = item % 3; turns >= 0; turns--) await turn();
    open--;
    return 2 * item;
  });
  expect(answers).toEqual(items.map((item) => 2 * item));
  expect(most).toBe(4);
});

it('fails with the first that fails, and begins no more than those under way', async () => {
  const begun: number[] = [];
  const work = async (item: number): Promise<void> => {
    begun.push(item);
    await turn();
    throw new Error(`no ${item}`);
  };
  await expect(mapLimit([1, 2, 3, 4, 5, 6], work)).rejects.toThrow('no 1');
  await turn();
  expect(begun).toEqual([1, 2, 3, 4]);
});
