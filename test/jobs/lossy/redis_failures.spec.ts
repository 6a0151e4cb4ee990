import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import type { LossyDropReason } from '../../../src/jobs/jobs.events.js';
import type { JobsModuleOptions } from '../../../src/jobs/jobs.options.js';
import { LossyConnections } from '../../../src/jobs/lossy/bull_redis_connections.js';
import { LossyModule } from '../../../src/entries/lossy.js';
import { LossyProcessor } from '../../../src/jobs/lossy/lossy.processor.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { findAddedJobId } from '../../faults/harness/parse_bull_job_id.js';
import { TcpProxy } from '../../faults/harness/tcp_fault_proxy.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { realClock } from '../../support/real_clock.js';
import { BlackHole, TestRedis } from '../../support/redis_server.js';
import { waitFor } from '../../support/wait_for.js';

const T = 'metrics:seen';
const LOSSY = { imports: [LossyModule] };
const target: JobTargetOptions = { name: T, lane: 'fast', lossy: true, handler: async () => undefined };
const durable: JobTargetOptions = { name: 'test:send', lane: 'fast', handler: async () => undefined };
/**
 * How long a commit or shutdown waits for an unresponsive Redis. The tests count these timeouts. They recognize the
 * timer by its duration, which no other timer has.
 */
const SHORT_TIMEOUT = { handover_timeout_ms: 210 };

describe('lossy targets during Redis failures', () => {
  const db = new TestDatabase();
  const servers: TestRedis[] = [];
  const unhandled: unknown[] = [];
  const onUnhandled = (error: unknown): void => void unhandled.push(error);
  /** How many times a pod hit `handover_timeout_ms` while waiting for Redis. */
  let timeouts = 0;

  beforeAll(() => {
    process.on('unhandledRejection', onUnhandled);
    process.on('uncaughtException', onUnhandled);
  });
  afterEach(async () => {
    await db.reset();
    for (const server of servers.splice(0)) await server.dispose();
    // Node reports unhandled rejections only after the microtask queue is empty.
    await new Promise((resolve) => setImmediate(resolve));
    expect(unhandled.splice(0)).toEqual([]);
  });
  afterAll(async () => {
    process.off('unhandledRejection', onUnhandled);
    process.off('uncaughtException', onUnhandled);
    await db.drop();
  });

  const redis = async (...args: string[]): Promise<TestRedis> => {
    const server = await TestRedis.start(...args);
    servers.push(server);
    return server;
  };
  const pod = async (
    url: string,
    options: JobsModuleOptions = {},
    targets: JobTargetOptions[] = [target, durable],
  ): Promise<TestPod> => {
    // Use a long Redis timeout by default, so that no lossy job is dropped on a busy machine.
    const lossy = { handover_timeout_ms: 10_000, ...options.lossy };
    const clock = await realClock();
    const after = clock.after.bind(clock);
    clock.after = (ms, callback) =>
      after(ms, () => {
        if (ms === lossy.handover_timeout_ms) timeouts++;
        callback();
      });
    return db.pod({ redis: { url }, workers: 'on', ...options, lossy }, targets, clock, LOSSY);
  };

  /** Returns the state changes of the Redis connection that sends lossy jobs. */
  const states = (a: TestPod): string[] =>
    a
      .eventsOf('redis_state')
      .filter(({ use }) => use === 'lossy')
      .map(({ state }) => state);

  const drops = (a: TestPod): { count: number; reasons: LossyDropReason[] } => {
    const events = a.eventsOf('lossy_dropped');
    return {
      count: events.reduce((sum, event) => sum + event.count, 0),
      reasons: [...new Set(events.map((event) => event.reason))],
    };
  };

  /** In one transaction, inserts an order, enqueues the given number of lossy jobs, and enqueues one durable job. */
  const runTransaction = (a: TestPod, calls = 1): Promise<void> =>
    inTransaction(a.connection, async (tx) => {
      await a.connection.collection('orders').insertOne({ no: 1 }, { session: tx.session });
      for (let n = 0; n < calls; n++) await a.sideEffect.enqueue(T, n);
      await a.sideEffect.enqueue('test:send', 1, { delay_ms: 60_000 });
    });

  /**
   * Runs `work` and returns how often it hit the Redis timeout. Also expects `work` to take less than 4 s, to detect a
   * wait that has no timeout. Such a wait would end only after 5 s, when the engine closes an unresponsive connection.
   */
  async function countTimeouts(work: () => Promise<unknown>): Promise<number> {
    const before = timeouts;
    const startedAt = performance.now();
    await work();
    expect(performance.now() - startedAt).toBeLessThan(4_000);
    return timeouts - before;
  }

  it('blocks neither startup nor commits if Redis is down, counts every drop and logs one total per second', async () => {
    const server = await TestRedis.createStopped();
    servers.push(server);
    const startedAt = performance.now();
    const a = await pod(server.url, { lossy: SHORT_TIMEOUT });
    expect(performance.now() - startedAt).toBeLessThan(60_000);
    await waitFor('the first attempt ended', () => states(a).length > 0);
    for (let n = 0; n < 20; n++) expect(await countTimeouts(() => runTransaction(a, 5))).toBe(0);
    expect(drops(a)).toEqual({ count: 100, reasons: ['unreachable'] });
    expect(await a.connection.collection('orders').countDocuments({ no: 1 })).toBe(20);
    const seconds = (performance.now() - startedAt) / 1000;
    expect(a.eventsOf('lossy_drops_summed').length).toBeLessThanOrEqual(Math.ceil(seconds) + 1);
    expect(states(a)).toEqual(['down']);
  });

  it('recovers when Redis comes back and never sends a dropped job late', async () => {
    const server = await TestRedis.createStopped();
    servers.push(server);
    const ran: unknown[] = [];
    const a = await pod(server.url, {}, [{ ...target, handler: async (job) => void ran.push(job.payload) }]);
    await a.sideEffect.enqueue(T, 'dropped');
    await server.start();
    await waitFor('Redis is up', () => states(a).at(-1) === 'up');
    await a.sideEffect.enqueue(T, 'kept');
    await waitFor('the job ran', () => ran.length > 0);
    expect(ran).toEqual(['kept']);
    await server.stop();
    await waitFor('Redis is down', () => states(a).at(-1) === 'down');
    await a.sideEffect.enqueue(T, 'dropped');
    await server.start();
    await waitFor('Redis is up again', () => states(a).at(-1) === 'up');
    await a.sideEffect.enqueue(T, 'kept again');
    await waitFor('it ran', () => ran.length > 1);
    expect(ran).toEqual(['kept', 'kept again']);
    expect(drops(a)).toEqual({ count: 2, reasons: ['unreachable'] });
  });

  it('makes only the first commit wait for the timeout if Redis is frozen, then recovers', async () => {
    const server = await redis();
    const a = await pod(server.url, { workers: 'manual', lossy: SHORT_TIMEOUT });
    const isAccepted = async (): Promise<boolean> => {
      const before = drops(a).count;
      await a.sideEffect.enqueue(T, 'well');
      return drops(a).count === before;
    };
    await waitFor('a job is taken', isAccepted);
    a.events.length = 0;
    server.freeze();
    expect(await countTimeouts(() => runTransaction(a, 10))).toBe(1);
    for (let n = 0; n < 5; n++) expect(await countTimeouts(() => runTransaction(a))).toBe(0);
    const enqueueWithoutTransaction = async (): Promise<void> => {
      for (let n = 0; n < 200; n++) await a.sideEffect.enqueue(T, n);
    };
    expect(await countTimeouts(enqueueWithoutTransaction)).toBe(0);
    expect(drops(a)).toEqual({ count: 215, reasons: ['timeout'] });
    server.resume();
    await waitFor('a job is taken again', isAccepted);
  });

  it('does not send timed-out jobs later if Redis was frozen while the pod connected', async () => {
    const server = await redis();
    server.freeze();
    const a = await pod(server.url, { workers: 'manual', lossy: SHORT_TIMEOUT });
    await a.sideEffect.enqueueMany([
      { target: T, payload: 1 },
      { target: T, payload: 2 },
    ]);
    expect(drops(a)).toEqual({ count: 2, reasons: ['timeout'] });
    server.resume();
    await waitFor('it is connected', () => states(a).length > 0);
    await a.sideEffect.enqueue(T, 3);
    const client = new Redis(server.url);
    const waiting = (): Promise<number> => client.llen('bull:side_effect_lossy:wait');
    await waitFor('the next one arrived', async () => (await waiting()) > 0);
    expect(await waiting()).toBe(1);
    client.disconnect();
  });

  it('does not hang at startup, commit or shutdown if the server never responds', async () => {
    const hole = await BlackHole.open();
    const a = await pod(hole.url, { lossy: SHORT_TIMEOUT });
    expect(await countTimeouts(() => runTransaction(a, 10))).toBe(1);
    for (let n = 0; n < 5; n++) expect(await countTimeouts(() => runTransaction(a))).toBe(0);
    expect(drops(a)).toEqual({ count: 15, reasons: ['timeout'] });
    expect(await countTimeouts(() => a.close())).toBe(0);
    await waitFor('no socket is left', () => hole.connections === 0);
    await hole.close();
  });

  it('counts a job as dropped if the reply is lost, and does not resend it after reconnecting', async () => {
    const server = await redis();
    const proxy = await TcpProxy.open(server.port);
    const ran: unknown[] = [];
    const handler = async (job: { payload: unknown }): Promise<void> => void ran.push(job.payload);
    await pod(server.url, {}, [{ ...target, handler }]);
    const a = await pod(`redis://127.0.0.1:${proxy.port}`, { workers: 'manual' });
    await waitFor('it is connected', () => states(a).length === 1);
    proxy.loseReply(findAddedJobId);
    await a.sideEffect.enqueue(T, 'untold');
    expect(proxy.lost).toHaveLength(1);
    expect(drops(a)).toEqual({ count: 1, reasons: ['unreachable'] });
    await waitFor('it ran', () => ran.length > 0);
    await waitFor('the connection is back', () => states(a).length === 3);
    await a.sideEffect.enqueue(T, 'next');
    await waitFor('the next one ran', () => ran.includes('next'));
    expect(ran).toEqual(['untold', 'next']);
    expect(drops(a).count).toBe(1);
    await a.close();
    await proxy.close();
  });

  it('does not apply the socket timeout of a closed blocking connection to the next one', async () => {
    const server = await redis();
    const a = await pod(server.url, { workers: 'manual' });
    const client = a.module.get(LossyConnections).open('bclient');
    client.options.socketTimeout = 2_000;
    await waitFor('it is connected', () => client.status === 'ready');
    server.freeze();
    const resent = client.ping();
    await server.stop();
    await server.start();
    await resent;
    server.freeze();
    const startedAt = performance.now();
    const unanswered = client.ping();
    await new Promise((resolve) => client.once('close', resolve));
    expect(performance.now() - startedAt).toBeGreaterThan(1_990);
    server.resume();
    await unanswered;
  });

  it('drops jobs immediately if the password is wrong, and keeps the password out of events', async () => {
    const server = await redis('--requirepass', 'right');
    const a = await pod(server.url.replace('//', '//:wrong-secret@'), { lossy: SHORT_TIMEOUT });
    await waitFor('the login was refused', () => states(a).length > 0);
    expect(await countTimeouts(() => runTransaction(a, 3))).toBe(0);
    expect(drops(a)).toEqual({ count: 3, reasons: ['login'] });
    const emitted = a.events.map((event) => JSON.stringify(event) + ('error' in event ? String(event.error) : ''));
    expect(emitted.join()).not.toContain('wrong-secret');
  });

  it('drops and counts jobs if Redis is out of memory, and still commits', async () => {
    const server = await redis('--maxmemory', '1mb');
    const client = new Redis(server.url);
    const filled = (n: number): Promise<boolean> =>
      client.set(`filler:${n}`, 'x'.repeat(1_000)).then(
        () => false,
        () => true,
      );
    for (let n = 0; !(await filled(n)); n++);
    const a = await pod(server.url, { workers: 'manual' });
    expect(await countTimeouts(() => runTransaction(a, 3))).toBe(0);
    expect(drops(a)).toEqual({ count: 3, reasons: ['full'] });
    expect(await client.exists('bull:side_effect_lossy:wait')).toBe(0);
    client.disconnect();
  });

  it('runs queued jobs if Redis is out of memory at startup, and reports the condition once', async () => {
    const server = await redis();
    const client = new Redis(server.url);
    const waiting = (): Promise<number> => client.llen('bull:side_effect_lossy:wait');
    const producer = await pod(server.url, { workers: 'off' });
    for (let n = 0; n < 50; n++) await producer.sideEffect.enqueue(T, n);
    await client.config('SET', 'maxmemory', '1');
    await producer.sideEffect.enqueue(T, 'refused');
    await producer.sideEffect.enqueue(T, 'refused');
    expect(drops(producer)).toEqual({ count: 2, reasons: ['full'] });
    expect(producer.eventsOf('redis_full')).toEqual([{ type: 'redis_full', state: 'began' }]);

    const ran: unknown[] = [];
    const handler: JobTargetOptions['handler'] = async (job) => void ran.push(job.payload);
    const consumer = await pod(server.url, {}, [{ ...target, handler }]);
    await waitFor('all ran', () => ran.length === 50);
    expect(new Set(ran).size).toBe(50);
    expect(await waiting()).toBe(0);
    expect(drops(consumer).count).toBe(0);
    expect(consumer.eventsOf('redis_full')).toEqual([{ type: 'redis_full', state: 'began' }]);

    await client.config('SET', 'maxmemory', '0');
    await producer.sideEffect.enqueue(T, 'taken');
    await waitFor('it ran', () => ran.includes('taken'), 15_000);
    client.disconnect();
  });

  it.each([
    ['allkeys-lru', '100mb', 1],
    ['allkeys-lru', '0', 0],
    ['noeviction', '100mb', 0],
  ])('with eviction policy %s and maxmemory %s, warns %i times', async (policy, memory, times) => {
    const server = await redis('--maxmemory', memory, '--maxmemory-policy', policy);
    const a = await pod(server.url);
    await a.sideEffect.enqueue(T, 1);
    await waitFor('it ran', () => a.eventsOf('run_ended').length === 1);
    expect(a.eventsOf('setup_warned').map(({ code }) => code)).toEqual(Array(times).fill('redis_evicts'));
  });

  it('counts and cleans up a job whose data Redis has evicted', async () => {
    const server = await redis();
    const client = new Redis(server.url);
    const producer = await pod(server.url, { workers: 'off' });
    await producer.sideEffect.enqueue(T, 1);
    const [id] = await client.lrange('bull:side_effect_lossy:wait', 0, -1);
    await client.del(`bull:side_effect_lossy:${id}`);
    const consumer = await pod(server.url);
    await waitFor('it is counted', () => drops(consumer).count === 1);
    expect(drops(consumer).reasons).toEqual(['evicted']);
    await waitFor('it is gone', async () => (await client.keys(`*${id}*`)).length === 0);
    expect(await client.exists('bull:side_effect_lossy:failed')).toBe(0);
    client.disconnect();
  });

  it('immediately drops jobs above max_in_flight', async () => {
    const server = await redis();
    const a = await pod(server.url, { workers: 'manual', lossy: { max_in_flight: 10 } });
    await waitFor('it is connected', () => states(a).length > 0);
    await a.sideEffect.enqueueMany(Array.from({ length: 25 }, (_, n) => ({ target: T, payload: n })));
    expect(drops(a)).toEqual({ count: 15, reasons: ['busy'] });
    const client = new Redis(server.url);
    expect(await client.llen('bull:side_effect_lossy:wait')).toBe(10);
    await a.sideEffect.enqueue(T, 'next');
    expect(await client.llen('bull:side_effect_lossy:wait')).toBe(11);
    client.disconnect();
  });

  it('limits the total size of in-flight jobs', async () => {
    const server = await redis();
    const a = await pod(server.url, { workers: 'manual', lossy: SHORT_TIMEOUT });
    await waitFor('it is connected', () => states(a).length > 0);
    server.freeze();
    const payload = 'x'.repeat(1_000_000);
    await a.sideEffect.enqueueMany(Array.from({ length: 50 }, () => ({ target: T, payload })));
    expect(drops(a)).toEqual({ count: 50, reasons: ['busy', 'timeout'] });
    expect(a.eventsOf('lossy_dropped').filter((event) => event.reason === 'busy').length).toBeGreaterThan(15);
  });

  it('shuts down an active processor and closes all sockets while Redis is frozen', async () => {
    const server = await redis();
    const a = await pod(server.url, { lossy: SHORT_TIMEOUT });
    await waitFor('it is connected', () => states(a).length > 0);
    await a.sideEffect.enqueue(T, 1);
    await waitFor('it ran', () => a.eventsOf('run_ended').length === 1);
    server.freeze();
    expect(await countTimeouts(() => a.close())).toBe(1);
    server.resume();
    const client = new Redis(server.url);
    await waitFor(
      'no connection is left',
      async () =>
        String(await client.client('LIST'))
          .trim()
          .split('\n').length === 1,
    );
    client.disconnect();
  });

  it('leaves no unhandled rejection if it shuts down while the processor is connecting', async () => {
    const server = await redis();
    const a = await pod(server.url, { workers: 'manual', lossy: SHORT_TIMEOUT });
    await waitFor('it is connected', () => states(a).length > 0);
    server.freeze();
    a.module.get(LossyProcessor).start();
    expect(await countTimeouts(() => a.close())).toBe(1);
  });

  it('does not rerun a job whose pod was killed during the run', async () => {
    const server = await redis();
    const client = new Redis(server.url);
    const prefix = 'bull:side_effect_lossy';
    const id = 'a'.repeat(24);
    // Recreate what a killed pod leaves behind: an active job with no lock, already in Bull's `stalled` set.
    await client.hset(`${prefix}:${id}`, {
      name: '__default__',
      data: JSON.stringify({ target: T, code: T, payload: 1 }),
      opts: '{"attempts":1,"removeOnFail":true,"removeOnComplete":true}',
      timestamp: 1,
      delay: 0,
      priority: 0,
    });
    await client.lpush(`${prefix}:active`, id);
    await client.sadd(`${prefix}:stalled`, id);
    const a = await pod(server.url);
    await waitFor('it is gone', async () => (await client.llen(`${prefix}:active`)) === 0);
    await waitFor('it is counted', () => drops(a).count === 1);
    expect(drops(a).reasons).toEqual(['stalled']);
    expect(a.eventsOf('run_ended')).toEqual([]);
    expect(await client.exists(`${prefix}:${id}`)).toBe(0);
    client.disconnect();
  });
});
