/** The one deadline on which the others stand. */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { setImmediate as turn } from 'node:timers/promises';
import { TIMED_OUT, withTimeout } from '../../../src/common/async/timeout.js';
import { FakeClock } from '../../support/fake_clock.js';

describe('work with a deadline', () => {
  const unhandled: unknown[] = [];
  const note = (error: unknown): void => void unhandled.push(error);
  beforeAll(() => void process.on('unhandledRejection', note));
  afterAll(() => void process.off('unhandledRejection', note));

  it('settles as the work does, and leaves no timer behind', async () => {
    const clock = new FakeClock();
    let running = 0;
    const after: FakeClock['after'] = (ms, late) => {
      running++;
      const timer = clock.after(ms, late);
      return { cancel: () => (running--, timer.cancel()) };
    };
    await expect(withTimeout({ after }, 10, Promise.resolve('done'))).resolves.toBe('done');
    await expect(withTimeout({ after }, 10, Promise.reject(new Error('no')))).rejects.toThrow('no');
    expect(running).toBe(0);
  });

  it('is late after it, whatever the work throws later', async () => {
    const clock = new FakeClock();
    let fail!: (error: Error) => void;
    const answer = withTimeout(clock, 10, new Promise((_, reject) => (fail = reject)));
    clock.advance(9);
    await turn();
    clock.advance(1);
    await expect(answer).resolves.toBe(TIMED_OUT);
    fail(new Error('later'));
    await turn();
    expect(unhandled).toEqual([]);
  });
});
