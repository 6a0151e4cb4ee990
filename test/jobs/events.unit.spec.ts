import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Signal } from '../../src/common/async/in_process_notification.js';
import { JobsEvents, type JobsEvent } from '../../src/jobs/jobs.events.js';

const EVENT: JobsEvent = { type: 'hint_ignored' };

describe('an event listener', () => {
  const error = jest.spyOn(Logger.prototype, 'error').mockImplementation(() => undefined);
  afterEach(() => void error.mockReset());

  it.each([
    [
      'throws',
      () => {
        throw new Error('no disk');
      },
    ],
    ['rejects', () => Promise.reject(new Error('no disk'))],
  ] as const)('that %s is logged, and other listeners still receive the event', async (_, listener) => {
    // prettier-ignore
    const events = new JobsEvents();
    const received: string[] = [];
    events.on(listener);
    events.on(({ type }) => received.push(type));
    events.emit(EVENT);
    await new Promise((resolve) => setImmediate(resolve)); // an unhandled rejection would crash the process here
    expect(received).toEqual(['hint_ignored']);
    expect(error).toHaveBeenCalledWith('a listener of hint_ignored failed: no disk');
  });

  it('that throws does not fail emit(), even if the logger also throws', () => {
    error.mockImplementation(() => { throw new Error('no logger'); }); // prettier-ignore
    const events = new JobsEvents();
    events.on(() => { throw new Error('no disk'); }); // prettier-ignore
    expect(() => events.emit(EVENT)).not.toThrow();
  });
});

describe('a signal', () => {
  it('calls every receiver and passes their errors to onError, not to the sender', () => {
    const errors: unknown[] = [];
    const received: number[] = [];
    const signal = new Signal<number>((thrown) => errors.push(thrown));
    signal.on(() => { throw new Error('broken'); }); // prettier-ignore
    const off = signal.on((value) => received.push(value));
    signal.send(1);
    off();
    signal.send(2);
    expect(received).toEqual([1]);
    expect(errors).toHaveLength(2);
  });
});
