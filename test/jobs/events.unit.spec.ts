import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { Signal } from '../../src/common/async/signal.js';
import { JobsEvents, type JobsEvent } from '../../src/jobs/jobs.events.js';

const EVENT: JobsEvent = { type: 'hint_ignored' };

describe('a listener of events', () => {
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
  ] as const)('that %s is logged, and the others hear the event', async (_, listener) => {
    // prettier-ignore
    const events = new JobsEvents();
    const heard: string[] = [];
    events.on(listener);
    events.on(({ type }) => heard.push(type));
    events.emit(EVENT);
    await new Promise((resolve) => setImmediate(resolve)); // an unhandled rejection would end the process here
    expect(heard).toEqual(['hint_ignored']);
    expect(error).toHaveBeenCalledWith('a listener of hint_ignored failed: no disk');
  });

  it('that throws harms nobody even where the logger throws, too', () => {
    error.mockImplementation(() => { throw new Error('no logger'); }); // prettier-ignore
    const events = new JobsEvents();
    events.on(() => { throw new Error('no disk'); }); // prettier-ignore
    expect(() => events.emit(EVENT)).not.toThrow();
  });
});

describe('a signal', () => {
  it('reaches every receiver; what one throws is told to its owner, not to who sent it', () => {
    const faults: unknown[] = [];
    const heard: number[] = [];
    const signal = new Signal<number>((fault) => faults.push(fault));
    signal.on(() => { throw new Error('broken'); }); // prettier-ignore
    const off = signal.on((value) => heard.push(value));
    signal.send(1);
    off();
    signal.send(2);
    expect(heard).toEqual([1]);
    expect(faults).toHaveLength(2);
  });
});
