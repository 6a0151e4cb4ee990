import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { setImmediate as turn } from 'node:timers/promises';
import { TIMED_OUT, withTimeout } from '../../../src/common/async/timeout.js';
import { FakeClock } from '../../support/fake_clock.js';

describe('withTimeout', () => {
  const unhandled: unknown[] = [];
  const record = (error: unknown): void => void unhandled.push(error);
  beforeAll(() => void process.on('unhandledRejection', record));
  afterAll(() => void process.off('unhandledRejection', record));

  it('settles like the work and clears its timer', async () => {
    const clock = new FakeClock();
    let running = 0;
    const after: FakeClock['after'] = (ms, callback) => {
      running++;
      const timer = clock.after(ms, callback);
      return { cancel: () => (running--, timer.cancel()) };
    };
    await expect(withTimeout({ after }, 10, Promise.resolve('done'))).resolves.toBe('done');
    await expect(withTimeout({ after }, 10, Promise.reject(new Error('no')))).rejects.toThrow('no');
    expect(running).toBe(0);
  });

  it('resolves to TIMED_OUT after the timeout and ignores a later rejection', async () => {
    const clock = new FakeClock();
    let fail!: (error: Error) => void;
    const result = withTimeout(clock, 10, new Promise((_, reject) => (fail = reject)));
    clock.advance(9);
    await turn();
    clock.advance(1);
    await expect(result).resolves.toBe(TIMED_OUT);
    fail(new Error('later'));
    await turn();
    expect(unhandled).toEqual([]);
  });
});
