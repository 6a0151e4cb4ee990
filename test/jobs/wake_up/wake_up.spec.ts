import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import type { JobsModuleOptions } from '../../../src/jobs/jobs.options.js';
import { partitionOf } from '../../../src/jobs/enqueue/build_job.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { realClock } from '../../support/real_clock.js';
import { TestRedis } from '../../support/redis_server.js';
import { waitFor } from '../../support/wait_for.js';

const FAST = 'test:fast';
const LONG = 'test:long';
const MINUTE = 60_000;
/**
 * How long to wait for a job to start after its pod was notified. This is much longer than a notification takes, and
 * much shorter than the one-minute poll interval of these tests.
 */
const WAKE_TIMEOUT_MS = 20_000;

describe('wake-ups between pods', () => {
  const db = new TestDatabase();
  let server: TestRedis;
  let redis: Redis;
  let starts: string[] = [];

  beforeAll(async () => {
    server = await TestRedis.start();
    redis = new Redis(server.url, { retryStrategy: () => 50 });
    redis.on('error', () => undefined);
  });
  afterEach(async () => {
    starts = [];
    await db.reset();
  });
  afterAll(async () => {
    await db.drop();
    redis.disconnect();
    await server.dispose();
  });

  const targets = (name: string): JobTargetOptions[] =>
    [FAST, LONG].map((target) => ({
      name: target,
      lane: target === FAST ? 'fast' : 'long',
      handler: async (job) => void starts.push(`${name} ${target} ${JSON.stringify(job.payload)}`),
    }));

  /**
   * Returns options for a pod that rarely polls, so a job starts quickly only if the pod is notified. Heartbeats are
   * frequent, so that two pods divide the partitions quickly.
   */
  const slowPolling = (idle = MINUTE): JobsModuleOptions => ({
    workers: 'on',
    partitions: 2,
    redis: { url: server.url },
    fast_lane: { idle_poll_ms: [idle], timeout_ms: 1_000 },
    long_lane: { idle_poll_ms: [idle], sweep_ms: MINUTE },
    lease: { ttl_ms: 6_000, heartbeat_ms: 100, margin_ms: 100, worker_ttl_ms: 2_000 },
  });
  const pod = async (name: string, options: JobsModuleOptions): Promise<TestPod> =>
    db.pod(options, targets(name), await realClock());

  const isUp = (each: TestPod): boolean => each.eventsOf('redis_state').at(-1)?.state === 'up';
  const countSubscribers = async (): Promise<number> =>
    Number((await redis.pubsub('NUMSUB', `sidelane:${db.name}:wake`))[1]);

  /** Starts two idle pods that each own one partition and are subscribed to wake-up hints. */
  async function startTwoPods(options = slowPolling()): Promise<{ a: TestPod; b: TestPod; keyOfB: string }> {
    const a = await pod('a', options);
    const b = await pod('b', options);
    let takenAt = Infinity;
    b.leases.taken.on(() => void (takenAt = performance.now()));
    const ownsOnePartition = ({ leases }: TestPod): boolean => leases.readable().length === 1;
    await waitFor('each owns one partition', () => ownsOnePartition(a) && ownsOnePartition(b));
    await waitFor('b has polled its partition', () => b.lane.loop.lastRoundAt! >= takenAt);
    if (options.hints !== 'off')
      await waitFor(
        'both are connected and subscribed',
        async () => isUp(a) && isUp(b) && (await countSubscribers()) === 2,
      );
    const partitionOfB = b.leases.readable()[0]!.partition;
    const keyOfB = Array.from({ length: 100 }, (_, n) => `k${n}`).find((key) => partitionOf(key, 2) === partitionOfB)!;
    return { a, b, keyOfB };
  }

  it('starts a job on the pod that owns its partition without waiting for a poll', async () => {
    const { a, b, keyOfB } = await startTwoPods();
    await a.sideEffect.enqueue(FAST, 1, { key: keyOfB });
    await waitFor('it ran', () => starts.length === 1, WAKE_TIMEOUT_MS);
    expect(starts).toEqual(['b test:fast 1']);
    expect(b.eventsOf('hinted')).toHaveLength(1);
  });

  it('leaves the job until the next poll if hints are off', async () => {
    const { a, b, keyOfB } = await startTwoPods({ ...slowPolling(), hints: 'off' });
    await a.sideEffect.enqueue(FAST, 1, { key: keyOfB });
    await expect(waitFor('it ran', () => starts.length === 1, 1_000)).rejects.toThrow(
      'timed out after 1000 ms waiting for',
    );
    expect([...a.eventsOf('hinted'), ...b.eventsOf('hinted')]).toEqual([]);
    expect(String(await redis.client('LIST'))).not.toMatch(/name=sidelane/);
  });

  it('an enqueue-only pod wakes both lanes of other pods and does not subscribe', async () => {
    const b = await pod('b', slowPolling());
    const a = await pod('a', { ...slowPolling(), workers: 'off' });
    await waitFor('a is connected', () => isUp(a));
    await waitFor(
      'only b is subscribed',
      async () => (await countSubscribers()) === 1 && b.leases.readable().length === 2,
    );
    await a.sideEffect.enqueue(LONG, 1);
    await waitFor('the long-lane job ran', () => starts.length === 1, WAKE_TIMEOUT_MS);
    await a.sideEffect.enqueue(FAST, 2);
    await waitFor('the fast-lane job ran', () => starts.length === 2, WAKE_TIMEOUT_MS);
    expect(starts).toEqual(['b test:long 1', 'b test:fast 2']);
  });

  it('publishes one message per commit and does not forward received hints', async () => {
    const { a, b, keyOfB } = await startTwoPods();
    const messages: string[] = [];
    const listener = new Redis(server.url);
    listener.on('message', (_channel, text) => void messages.push(text));
    await listener.subscribe(`sidelane:${db.name}:wake`);
    await inTransaction(a.connection, async () => {
      for (let n = 0; n < 5; n++) await a.sideEffect.enqueue(FAST, n, { key: keyOfB });
      await a.sideEffect.enqueueMany([{ target: LONG, payload: 5 }]);
    });
    await waitFor('all ran', () => starts.length === 6, WAKE_TIMEOUT_MS);
    await a.sideEffect.enqueue(FAST, 'last', { key: keyOfB });
    await waitFor('the last ran', () => starts.length === 7, WAKE_TIMEOUT_MS);
    // The lane may find a job before the wake-up notification (hint) arrives. So wait for the notifications too.
    await waitFor('all hints arrived', () => messages.length >= 2 && b.eventsOf('hinted').length >= 2);
    expect(messages).toHaveLength(2);
    // Pod `a` wakes itself once for each of its 7 enqueue calls, and ignores its own Redis messages. Pod `b` is woken
    // by two Redis messages.
    expect([a.eventsOf('hinted').length, b.eventsOf('hinted').length]).toEqual([7, 2]);
    expect(messages[0]!.length).toBeLessThan(200);
    listener.disconnect();
  });

  it('the hint "all" makes both lanes check every target', async () => {
    const { b, keyOfB } = await startTwoPods();
    const silent = await pod('c', { ...slowPolling(), workers: 'off', hints: 'off' });
    await silent.sideEffect.enqueue(FAST, 1, { key: keyOfB });
    await silent.sideEffect.enqueue(LONG, 2);
    await redis.publish(`sidelane:${db.name}:wake`, '{"from":"x","cells":"all"}');
    await waitFor('both ran', () => starts.length === 2, WAKE_TIMEOUT_MS);
    expect(b.eventsOf('hinted')).toEqual([{ type: 'hinted', cells: 'all' }]);
  });

  it('counts and ignores invalid messages, and tolerates hints for unknown targets and partitions', async () => {
    const { b } = await startTwoPods();
    const channel = `sidelane:${db.name}:wake`;
    for (const text of ['', '{', '{"from":"x","cells":[["fast",1]]}']) await redis.publish(channel, text);
    await redis.publish(
      channel,
      '{"from":"x","cells":[["fast","no:such",1],["fast","test:fast",-7],["long","no:such",0]]}',
    );
    await waitFor('all messages arrived', () => b.eventsOf('hinted').length === 1);
    expect(b.eventsOf('hint_ignored')).toHaveLength(3);
    // Ignore heartbeat failures: with the 100 ms interval of these tests, a heartbeat can time out.
    const failed = b.eventsOf('loop_failed').filter(({ loop }) => loop !== 'heartbeat');
    expect([...failed, ...b.eventsOf('round_failed')]).toEqual([]);
  });

  it('falls back to polling while Redis is down, and sends hints again when it is back', async () => {
    const { a, b, keyOfB } = await startTwoPods(slowPolling(700));
    await server.stop();
    await waitFor('both report Redis as down', () =>
      [a, b].every((each) => each.eventsOf('redis_state').at(-1)?.state === 'down'),
    );
    for (let n = 0; n < 20; n++) await a.sideEffect.enqueue(FAST, n, { key: keyOfB, version: n });
    await waitFor('they ran at the poll', () => starts.length === 20);
    expect(starts).toEqual(Array.from({ length: 20 }, (_, n) => `b test:fast ${n}`));
    expect(b.eventsOf('hinted')).toEqual([]);
    expect(a.eventsOf('redis_state').map((event) => event.state)).toEqual(['up', 'down']);
    await server.start();
    await waitFor('both listen again', async () => (await countSubscribers()) === 2);
    await waitFor('a is up', () => a.eventsOf('redis_state').at(-1)?.state === 'up');
    await a.sideEffect.enqueue(FAST, 'again', { key: keyOfB });
    await waitFor('b received the hint', () => b.eventsOf('hinted').length === 1);
    await waitFor('it ran', () => starts.length === 21);
  });

  it('does not delay commits while Redis is frozen, and merges the pending hints', async () => {
    const { a, b, keyOfB } = await startTwoPods();
    server.freeze();
    for (let n = 0; n < 5; n++) {
      const startedAt = performance.now();
      await a.sideEffect.enqueue(FAST, n, { key: keyOfB, version: n });
      expect(performance.now() - startedAt).toBeLessThan(4_000);
    }
    server.resume();
    await waitFor('all ran', () => starts.length === 5, WAKE_TIMEOUT_MS);
    expect(b.eventsOf('hinted').length).toBeLessThanOrEqual(3);
  });

  it('opens no connection in manual mode or without a Redis URL', async () => {
    await pod('a', { ...slowPolling(), workers: 'manual' });
    await pod('b', { ...slowPolling(), redis: { url: '' } });
    expect(String(await redis.client('LIST'))).not.toMatch(/name=sidelane/);
  });
});
