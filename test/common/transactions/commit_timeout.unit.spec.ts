/** Tests the timeout for commits and aborts, and which driver errors become `CommitUnknownError`. */
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import mongoose from 'mongoose';
import { CommitUnknownError, TransactionEndedError } from '../../../src/common/errors.js';
import { COMMIT_TIMEOUT_MS, CommitTimeout } from '../../../src/common/transactions/commit_timeout.js';

const socketError = (): Error => Object.assign(new Error('write EPIPE'), { code: 'EPIPE', syscall: 'write' });
/** An error from another copy of the driver, for which `instanceof` does not work. */
const driverError = (): Error => Object.assign(new Error('no primary'), { hasErrorLabel: () => false });

describe('the commit timeout', () => {
  afterEach(() => void jest.useRealTimers());

  it.each(['commits', 'fails'])('leaves no timer behind when the driver %s', async (how) => {
    jest.useFakeTimers();
    const end = new CommitTimeout(COMMIT_TIMEOUT_MS);
    end.begin();
    end.workDone();
    expect(jest.getTimerCount()).toBe(1);
    await end.wait(how === 'commits' ? Promise.resolve() : Promise.reject(driverError())).catch(() => undefined);
    expect(jest.getTimerCount()).toBe(0);
    end.workFailed(new Error('late')); // a late failure of an abandoned attempt must not start a timer
    expect(jest.getTimerCount()).toBe(0);
  });

  it('does not keep the process alive', () => {
    const timers = (): number => process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length;
    const before = timers();
    const end = new CommitTimeout(COMMIT_TIMEOUT_MS);
    end.begin();
    end.workDone();
    expect(timers()).toBe(before);
    end.begin();
  });

  it("defaults to at least the driver's commit retry time plus its server selection timeout", () => {
    expect(COMMIT_TIMEOUT_MS).toBeGreaterThanOrEqual(120_000 + 30_000);
  });

  it('restarts with each attempt, even if it expired in the same event loop iteration', async () => {
    jest.useFakeTimers();
    const end = new CommitTimeout(100);
    let commit!: (value: string) => void;
    const call = end.wait(new Promise<string>((resolve) => (commit = resolve)));
    end.begin();
    end.workFailed(new Error('conflict'));
    // The commit timeout has now expired, but it takes effect only in the next iteration of the event loop.
    jest.advanceTimersToNextTimer();
    end.begin();
    jest.runAllTimers();
    commit('done');
    await expect(call).resolves.toBe('done');
  });

  it('rejects a new attempt after the transaction has settled', async () => {
    const end = new CommitTimeout(100);
    await end.wait(Promise.resolve());
    expect(() => end.begin()).toThrow(TransactionEndedError);
  });

  describe('error classification', () => {
    const thrownAfter = async (settle: (end: CommitTimeout) => void, error: unknown): Promise<unknown> => {
      const end = new CommitTimeout(COMMIT_TIMEOUT_MS);
      end.begin();
      settle(end);
      return end.wait(Promise.reject(error as Error)).catch((thrown: unknown) => thrown);
    };
    const done = (end: CommitTimeout): void => end.workDone();
    const failed = (end: CommitTimeout): void => end.workFailed(new Error('work'));

    it.each([
      socketError(),
      new TypeError('commitError.hasErrorLabel is not a function'),
      undefined,
      // The driver throws this if the commit's reply was lost and it finds no server for the retry.
      Object.assign(new Error('no primary'), { name: 'MongoServerSelectionError', hasErrorLabel: () => false }),
      Object.assign(new Error('too long'), { hasErrorLabel: (label: string) => label.startsWith('Unknown') }),
    ])('wraps %p during the commit in CommitUnknownError', async (error) => {
      const thrown = await thrownAfter(done, error);
      expect(thrown).toBeInstanceOf(CommitUnknownError);
      expect((thrown as Error).cause).toBe(error);
    });

    it.each([new mongoose.mongo.MongoServerError({ message: 'no' }), driverError()])(
      'rethrows the driver error %p during the commit unchanged',
      async (error) => expect(await thrownAfter(done, error)).toBe(error),
    );

    it.each([socketError(), new TypeError('of the work'), new TransactionEndedError()])(
      'rethrows %p unchanged after the callback failed',
      async (error) => expect(await thrownAfter(failed, error)).toBe(error),
    );
  });
});
