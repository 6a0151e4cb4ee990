import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { CircuitBreakerWatcher } from './harness/circuit_breaker_watcher.js';

const LONG_WAIT_MS = 5_000;
/** For waits that are expected to time out. The watcher polls the database only once or twice in this time. */
const SHORT_WAIT_MS = 60;

describe('CircuitBreakerWatcher', () => {
  let connection: Connection;

  beforeAll(async () => {
    const dbName = `rests_${randomUUID().slice(0, 8)}`;
    connection = await mongoose.createConnection(process.env['MONGO_URI']!, { dbName }).asPromise();
  });
  afterAll(async () => {
    await connection.dropDatabase();
    await connection.close(true);
  });
  beforeEach(() => connection.collection('job_targets').deleteMany({}));

  async function pauseTarget(target: string, token: string, by = 'engine'): Promise<void> {
    const doc = { state: 'paused', by, token };
    await connection
      .collection<{ _id: string }>('job_targets')
      .updateOne({ _id: target }, { $set: doc }, { upsert: true });
  }

  it('counts each new pause once, and ignores pauses from before it was created', async () => {
    await pauseTarget('a', 'old');
    const breakers = await CircuitBreakerWatcher.of({ connection }, ['a']);
    expect(await breakers.waitForPauses(1, SHORT_WAIT_MS)).toBe(false);
    await pauseTarget('a', 'first');
    expect(await breakers.waitForPauses(1, LONG_WAIT_MS)).toBe(true);
    expect(await breakers.waitForPauses(1, SHORT_WAIT_MS)).toBe(false);
    await pauseTarget('a', 'second');
    expect(await breakers.waitForPauses(2, SHORT_WAIT_MS)).toBe(false);
  });

  it('waits for all of its targets, and ignores admin pauses', async () => {
    const breakers = await CircuitBreakerWatcher.of({ connection }, ['a', 'b']);
    await pauseTarget('a', '1');
    await pauseTarget('b', '2', 'admin');
    await pauseTarget('c', '3');
    expect(await breakers.waitForPauses(1, SHORT_WAIT_MS)).toBe(false);
    await pauseTarget('a', '4');
    await pauseTarget('b', '5');
    expect(await breakers.waitForPauses(1, LONG_WAIT_MS)).toBe(true);
  });

  it('reports whether all of its targets have resumed', async () => {
    await pauseTarget('a', '1');
    await pauseTarget('b', '2');
    expect(await (await CircuitBreakerWatcher.of({ connection }, ['a'])).waitForResume(SHORT_WAIT_MS)).toBe(false);
    expect(await (await CircuitBreakerWatcher.of({ connection }, ['c'])).waitForResume(LONG_WAIT_MS)).toBe(true);
  });
});
