import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { EventEmitter } from 'node:events';
import { PrimaryWatch } from '../../../src/common/mongo/primary_change_detector.js';

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

const topology = (address?: string) => ({
  type: address ? 'ReplicaSetWithPrimary' : 'ReplicaSetNoPrimary',
  servers: new Map(address ? [[address, { address, isWritable: true }]] : []),
});

/**
 * Makes each entry of `primaries` the primary in turn, and starts one command after each change. No command gets a
 * reply. Then advances the clock by `after_ms`, and returns the indexes of the commands that were abandoned.
 */
function abandoned(primaries: readonly (string | undefined)[], after_ms: number): number[] {
  const client = new EventEmitter();
  const watch = PrimaryWatch.of(client as never);
  const commands: number[] = [];
  primaries.forEach((primary, index) => {
    client.emit('topologyDescriptionChanged', {
      previousDescription: topology(primaries[index - 1]),
      newDescription: topology(primary),
    });
    watch.onReplaced.add(() => void commands.push(index));
  });
  jest.advanceTimersByTime(after_ms);
  return commands;
}

it.each([
  ['abandons a command of a frozen primary', ['a', 'b'], 600, [0]],
  ['gives the driver time to retry after a crash', ['a', undefined, 'b'], 2_000, []],
  [
    'abandons a command that the driver lost in a crash, but none that waited for the election',
    ['a', undefined, 'b'],
    4_000,
    [0],
  ],
  ['abandons nothing if the same primary returns', ['a', undefined, 'a'], 4_000, []],
] as const)('%s', (_, primaries, after_ms, expected) => expect(abandoned(primaries, after_ms)).toEqual(expected));
