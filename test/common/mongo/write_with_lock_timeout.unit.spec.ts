/**
 * Tests how `StoreWriter` handles timeouts, with a fake server. test/jobs/replication_lag.spec.ts uses a real server.
 */
import { describe, expect, it } from '@jest/globals';
import { mongo } from 'mongoose';
import { RowLockedError, UnacknowledgedWriteError } from '../../../src/common/errors.js';
import { StoreWriter, type WriteOptions } from '../../../src/common/mongo/write_with_lock_timeout.js';

const timeout = (): Error => new mongo.MongoServerError({ message: 'operation exceeded time limit', code: 50 });
const majorityTimeout = (): Error =>
  new mongo.MongoWriteConcernError({ ok: 1, n: 1, writeConcernError: { code: 50, errmsg: 'time limit' } });

/**
 * A fake MongoDB server with `lag_ms` of replication lag. If `router` is true, it acts like `mongos`: a lock timeout
 * and a replication timeout produce the same error.
 */
function server(router: boolean, lag_ms: number) {
  const state = { now: 0, lag_ms, locked: false, timeouts: [] as number[] };
  let caughtUpAt = 0;
  const waitForMajority = async () => void (state.now = Math.max(state.now, caughtUpAt));
  const writer = new StoreWriter({ isBehindRouter: () => router, waitForMajority }, () => state.now);
  const send = async ({ maxTimeMS }: WriteOptions): Promise<string> => {
    state.timeouts.push(maxTimeMS);
    caughtUpAt = state.now + state.lag_ms;
    const needed = state.locked ? Infinity : state.lag_ms;
    state.now += Math.min(needed, maxTimeMS);
    if (needed > maxTimeMS) throw router || state.locked ? timeout() : majorityTimeout();
    return `result of attempt ${state.timeouts.length}`;
  };
  return { state, writer, send };
}

describe.each([
  ['a replica set', false],
  ['mongos', true],
])('a write to %s', (_, router) => {
  it('returns the result of the acknowledged attempt, and allows for the lag while it lasts', async () => {
    const { state, writer, send } = server(router, 2_500);
    expect(await writer.write(send)).toBe('result of attempt 2');
    for (let writes = 0; writes < 20; writes++) await writer.write(send);
    expect(state.timeouts).toEqual([1_000, ...Array<number>(21).fill(6_000)]);
    Object.assign(state, { lag_ms: 0, now: state.now + 30_000 });
    await writer.write(send);
    expect(state.timeouts.at(-1)).toBe(1_000);
  });

  it.each([
    ['it may be sent only once', 2_500, true],
    ['the majority took minutes', 110_000, false],
  ])('has an unknown outcome if %s', async (_why, lag_ms, once) => {
    const { state, writer, send } = server(router, lag_ms);
    await expect(writer.write(send, { once })).rejects.toThrow(UnacknowledgedWriteError);
    expect(state.timeouts).toHaveLength(1);
  });

  it.each([0, 2_500])('throws RowLockedError for a locked document at %d ms of lag', async (lag_ms) => {
    const { state, writer, send } = server(router, lag_ms);
    await writer.write(send);
    state.locked = true;
    await expect(writer.write(send)).rejects.toThrow(RowLockedError);
  });
});

describe('a batch', () => {
  async function write(items: number[], errorFor: (items: readonly number[], options: WriteOptions) => Error | false) {
    const sent: (readonly number[])[] = [];
    const result = await server(false, 0).writer.writeBatch(items, (batch, options) => {
      sent.push(batch);
      const error = errorFor(batch, options);
      return error ? Promise.reject(error) : Promise.resolve(batch.length);
    });
    return { ...result, sent };
  }

  it('takes one command if nothing is locked', async () => {
    expect(await write([1, 2, 3], () => false)).toEqual({ matched: 3, locked: [], sent: [[1, 2, 3]] });
  });

  it('falls back to single writes, and reports the locked item', async () => {
    const result = await write([1, 2, 3], (batch) => batch.includes(2) && timeout());
    expect(result).toEqual({ matched: 2, locked: [2], sent: [[1, 2, 3], [1], [2], [3]] });
  });

  it('gives single writes more time, because a large document can be slow', async () => {
    const result = await write([1], (_, { maxTimeMS }) => maxTimeMS < 1_500 && timeout());
    expect(result).toMatchObject({ matched: 1, locked: [] });
  });

  it('throws every other error', async () => {
    await expect(write([1, 2], () => new Error('no primary'))).rejects.toThrow('no primary');
  });
});
