/** `dedupe: { key, while: 'waiting' }`: one more run after the last trigger, never two at once. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { partitionOf, type EnqueueOptions } from '../../../src/jobs/enqueue/enqueue_row.js';
import type { EnqueueResult } from '../../../src/jobs/enqueue/side_effect.service.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/pod.js';

const T = 'search:index';
const MINUTE = 60_000;

describe('enqueues that a waiting job takes over', () => {
  const db = new TestDatabase();
  let clock: FakeClock;
  const ran: unknown[] = [];
  beforeEach(() => void (clock = new FakeClock()));
  afterEach(async () => {
    ran.splice(0);
    await db.reset();
  });
  afterAll(() => db.drop());

  const podOf = (options: Partial<JobTargetOptions> = {}): Promise<TestPod> => {
    const handler: JobTargetOptions['handler'] = async ({ payload }) => void ran.push(payload);
    return db.pod({}, [{ name: T, lane: 'long', handler, ...options }], clock);
  };
  const trigger = (
    pod: TestPod,
    payload: unknown,
    { max_wait_ms, ...options }: EnqueueOptions & { max_wait_ms?: number } = {},
  ): Promise<EnqueueResult> => {
    const dedupe = { key: '17', while: 'waiting', ...(max_wait_ms !== undefined && { max_wait_ms }) } as const;
    return pod.sideEffect.enqueue(T, payload, { dedupe, ...options });
  };

  it('run once, with the newest payload and what else its caller gave', async () => {
    const pod = await podOf();
    expect(await trigger(pod, { $n: 1 }, { headers: { a: 'b' }, key: 'K' })).toMatchObject({ inserted: true });
    expect(await trigger(pod, { $n: 2 }, { priority: 3 })).toMatchObject({ inserted: false });
    await pod.sideEffect.enqueue(T, 'another', { dedupe: { key: '18', while: 'waiting' } });
    const [row] = await pod.jobs.find().toArray();
    expect(row).toMatchObject({ payload: { $n: 2 }, priority: 3 });
    expect(row).not.toHaveProperty('headers');
    expect(row).not.toHaveProperty('key');
    expect(row).toMatchObject({ order_key: row!.dedupe_key, partition: partitionOf(row!.dedupe_key, 4) });
    await pod.drain();
    expect(ran).toEqual([{ $n: 2 }, 'another']);
  });

  it('stay when the transaction around them aborts, if they asked to stand outside of it', async () => {
    const pod = await podOf();
    const business = inTransaction(pod.connection, async () => {
      await pod.sideEffect.enqueue(T, 1, { dedupe: { key: '17', while: 'waiting' } }, null);
      throw new Error('no');
    });
    await expect(business).rejects.toThrow('no');
    await pod.drain();
    expect(ran).toEqual([1]);
  });

  it('lose no run to a limit that is shorter than the retry they wait for', async () => {
    let fail = true;
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      if (fail) throw new Error('no');
      ran.push(payload);
    };
    const pod = await podOf({ handler, retry: { delays_ms: [10 * MINUTE], jitter: 0 } });
    await trigger(pod, 1);
    await pod.drain();
    fail = false;
    await trigger(pod, 2, { start_before: new Date(pod.now().getTime() + 5 * MINUTE) });
    clock.advance(10 * MINUTE);
    await pod.drain();
    expect(ran).toEqual([2]);
  });

  it('need a ticket of their own, though the one that they go into has had one', async () => {
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      ran.push(payload);
      if (payload === 'a') throw new Error('no');
    };
    const rate_limit = { key: ({ payload }: Job) => payload as string, limit: 1, window_ms: 60 * MINUTE, per: 'job' } as const; // prettier-ignore
    const pod = await podOf({ handler, rate_limit, retry: { delays_ms: [MINUTE], jitter: 0 } });
    await trigger(pod, 'a');
    await pod.sideEffect.enqueue(T, 'b');
    await pod.drain();
    await trigger(pod, 'b');
    clock.advance(MINUTE);
    await pod.drain();
    expect(ran).toEqual(['a', 'b']);
  });

  it('wait for the last trigger, but no longer than the first one allows', async () => {
    const pod = await podOf();
    for (let minute = 0; minute < 5; minute++) {
      await trigger(pod, minute, { delay_ms: 2 * MINUTE, max_wait_ms: 5 * MINUTE });
      await pod.drain();
      expect(ran).toEqual([]);
      clock.advance(MINUTE);
    }
    await pod.drain();
    expect(ran).toEqual([4]);
  });

  it('never come due earlier than the retry of the job that took them over', async () => {
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      if (ran.push(payload) === 1) throw new Error('no');
    };
    const pod = await podOf({ handler, retry: { delays_ms: [MINUTE], jitter: 0 } });
    await trigger(pod, 'old');
    await pod.drain();
    await trigger(pod, 'new');
    await pod.drain();
    expect(await pod.jobs.find().toArray()).toMatchObject([{ payload: 'new', attempts: 1 }]);
    clock.advance(MINUTE);
    await pod.drain();
    expect(ran).toEqual(['old', 'new']);
  });

  it('while it runs make one more job, which waits for its end', async () => {
    let end = (): void => undefined;
    const ended = new Promise<void>((resolve) => (end = resolve));
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      ran.push(payload);
      await ended;
    };
    const pod = await podOf({ handler, exclusive: true, running_per: 'key' });
    await trigger(pod, 1, { key: '17' });
    await pod.longLane.startOnce();
    for (const payload of [2, 3]) await trigger(pod, payload, { key: '17' });
    expect(await pod.longLane.startOnce()).toBe(0);
    end();
    await pod.longLane.idle();
    await pod.drain();
    expect(ran).toEqual([1, 3]);
  });

  it.each([
    ['key', { running_per: 'key' }],
    ['code', {}],
  ] as const)('with another %s while a claim is at it do not run in the place of the old one', async (name, per) => {
    let end = (): void => undefined;
    const ended = new Promise<void>((resolve) => (end = resolve));
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      ran.push(payload);
      await ended;
    };
    const pod = await podOf({ handler, exclusive: true, ...per });
    await pod.sideEffect.enqueue(T, 'of B', { [name]: 'B' });
    await pod.longLane.startOnce();
    await trigger(pod, 'of A', { [name]: 'A' });
    const claim = pod.jobs.findOneAndUpdate.bind(pod.jobs) as (...args: unknown[]) => Promise<unknown>;
    Object.assign(pod.jobs, {
      findOneAndUpdate: async (...args: unknown[]) => {
        Object.assign(pod.jobs, { findOneAndUpdate: claim });
        await trigger(pod, 'of B as well', { [name]: 'B' });
        return claim(...args);
      },
    });
    await pod.longLane.startOnce();
    expect(ran).toEqual(['of B']);
    end();
    await pod.longLane.idle();
    await pod.drain();
    expect(ran).toEqual(['of B', 'of B as well']);
  });

  it('by several at once are one job', async () => {
    const pod = await podOf();
    const results = await Promise.all(
      Array.from({ length: 5 }, (_, i) => inTransaction(pod.connection, () => trigger(pod, i))),
    );
    expect(results.filter(({ inserted }) => inserted)).toHaveLength(1);
    expect(await pod.jobs.countDocuments()).toBe(1);
  });

  it('of one call go into each other, and into nothing if it aborts', async () => {
    const pod = await podOf();
    const dedupe = { key: '17', while: 'waiting' } as const;
    const items = [1, 2].map((payload) => ({ target: T, payload, dedupe }));
    const aborted = inTransaction(pod.connection, async () => {
      await pod.sideEffect.enqueueMany(items);
      throw new Error('no');
    });
    await expect(aborted).rejects.toThrow('no');
    expect(await pod.jobs.countDocuments()).toBe(0);
    await pod.sideEffect.enqueueMany([...items, { target: T, payload: 'plain' }]);
    await pod.drain();
    expect(new Set(ran)).toEqual(new Set([2, 'plain']));
  });

  it('in a transaction that stays open cost no other job its claim, and are not lost', async () => {
    const pod = await podOf();
    await trigger(pod, 'old');
    await pod.sideEffect.enqueueMany([1, 2, 3].map((payload) => ({ target: T, payload })));
    await inTransaction(pod.connection, async () => {
      await trigger(pod, 'new');
      await pod.drain();
      expect(new Set(ran)).toEqual(new Set([1, 2, 3]));
      clock.advance(40_000);
      expect(await pod.keeper.look()).toBeGreaterThan(0);
      ran.splice(0);
    });
    clock.advance(10_000);
    await pod.drain();
    expect(ran).toEqual(['new']);
  });

  it('race with claims: after each trigger a run begins that knows of it, and never two at once', async () => {
    let known = 0;
    let running = 0;
    const overlaps: unknown[] = [];
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      if (++running > 1) overlaps.push(payload);
      known = Math.max(known, payload as number);
      await new Promise((resolve) => setImmediate(resolve));
      running--;
    };
    const limits = { handler, exclusive: true, running_per: 'key' } as const;
    const pods = [await podOf(limits), await podOf(limits)];
    const triggers = 60;
    let done = false;
    const run = async (pod: TestPod): Promise<void> => {
      while (!done) await pod.longLane.runOnce();
    };
    const lanes = pods.map(run);
    for (let payload = 1; payload <= triggers; payload++) await trigger(pods[payload % 2]!, payload, { key: '17' });
    done = true;
    await Promise.all(lanes);
    await pods[0]!.drain();
    expect([known, overlaps, await pods[0]!.jobs.countDocuments()]).toEqual([triggers, [], 0]);
  }, 120_000);

  it.each([
    ['the fast lane', { dedupe: { key: '17', while: 'waiting' } }, 'dedupe', 'fast'],
    ['a dedupe_key beside it', { dedupe: { key: '17', while: 'waiting' }, dedupe_key: 'x' }, 'dedupe', 'long'],
    ['no key', { dedupe: { while: 'waiting' } }, 'dedupe.key', 'long'],
    ['another while', { dedupe: { key: '17', while: 'running' } }, 'dedupe.while', 'long'],
    ['a bad bound', { dedupe: { key: '17', while: 'waiting', max_wait_ms: -1 } }, 'dedupe.max_wait_ms', 'long'],
    ['an unknown option', { dedupe: { key: '17', while: 'waiting', wait: 1 } }, 'dedupe.wait', 'long'],
    ['a text', { dedupe: '17' }, 'dedupe', 'long'],
  ] as const)('with %s are refused', async (_, options, field, lane) => {
    const pod = await podOf({ lane });
    const enqueued = pod.sideEffect.enqueue(T, 1, options as unknown as EnqueueOptions);
    await expect(enqueued).rejects.toMatchObject({ code: 'invalid_options', field: `items[0].${field}` });
    expect(await pod.jobs.countDocuments()).toBe(0);
  });
});
