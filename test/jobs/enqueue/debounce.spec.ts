/** Tests debouncing with `dedupe: { key, while: 'waiting' }`. The last enqueue must always be followed by a run. */
import { afterAll, afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { partitionOf, type EnqueueOptions } from '../../../src/jobs/enqueue/build_job.js';
import type { EnqueueResult } from '../../../src/jobs/enqueue/enqueue.service.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'search:index';
const MINUTE = 60_000;

describe('a debounced enqueue', () => {
  const db = new TestDatabase();
  let clock: FakeClock;
  const ran: unknown[] = [];
  beforeEach(() => void (clock = new FakeClock()));
  afterEach(async () => {
    ran.splice(0);
    await db.reset();
  });
  afterAll(() => db.drop());

  const startPod = (options: Partial<JobTargetOptions> = {}): Promise<TestPod> => {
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

  it('runs once, with the newest payload and options', async () => {
    const pod = await startPod();
    expect(await trigger(pod, { $n: 1 }, { headers: { a: 'b' }, key: 'K' })).toMatchObject({ inserted: true });
    expect(await trigger(pod, { $n: 2 }, { priority: 3 })).toMatchObject({ inserted: false });
    await pod.sideEffect.enqueue(T, 'another', { dedupe: { key: '18', while: 'waiting' } });
    const [job] = await pod.jobs.find().toArray();
    expect(job).toMatchObject({ payload: { $n: 2 }, priority: 3 });
    expect(job).not.toHaveProperty('headers');
    expect(job).not.toHaveProperty('key');
    expect(job).toMatchObject({ order_key: job!.dedupe_key, partition: partitionOf(job!.dedupe_key, 4) });
    await pod.drain();
    expect(ran).toEqual([{ $n: 2 }, 'another']);
  });

  it('survives an abort of the enclosing transaction with `tx: null`', async () => {
    const pod = await startPod();
    const business = inTransaction(pod.connection, async () => {
      await pod.sideEffect.enqueue(T, 1, { dedupe: { key: '17', while: 'waiting' } }, null);
      throw new Error('no');
    });
    await expect(business).rejects.toThrow('no');
    await pod.drain();
    expect(ran).toEqual([1]);
  });

  it('still runs if its start_before is earlier than the pending retry that it is merged into', async () => {
    let fail = true;
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      if (fail) throw new Error('no');
      ran.push(payload);
    };
    const pod = await startPod({ handler, retry: { delays_ms: [10 * MINUTE], jitter: 0 } });
    await trigger(pod, 1);
    await pod.drain();
    fail = false;
    await trigger(pod, 2, { start_before: new Date(pod.now().getTime() + 5 * MINUTE) });
    clock.advance(10 * MINUTE);
    await pod.drain();
    expect(ran).toEqual([2]);
  });

  it('needs a new rate-limit ticket even if the waiting job already had one', async () => {
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      ran.push(payload);
      if (payload === 'a') throw new Error('no');
    };
    const rate_limit = { key: ({ payload }: Job) => payload as string, limit: 1, window_ms: 60 * MINUTE, per: 'job' } as const; // prettier-ignore
    const pod = await startPod({ handler, rate_limit, retry: { delays_ms: [MINUTE], jitter: 0 } });
    await trigger(pod, 'a');
    await pod.sideEffect.enqueue(T, 'b');
    await pod.drain();
    await trigger(pod, 'b');
    clock.advance(MINUTE);
    await pod.drain();
    expect(ran).toEqual(['a', 'b']);
  });

  it('delays the job with each enqueue, up to max_wait_ms', async () => {
    const pod = await startPod();
    for (let minute = 0; minute < 5; minute++) {
      await trigger(pod, minute, { delay_ms: 2 * MINUTE, max_wait_ms: 5 * MINUTE });
      await pod.drain();
      expect(ran).toEqual([]);
      clock.advance(MINUTE);
    }
    await pod.drain();
    expect(ran).toEqual([4]);
  });

  it('does not shorten the backoff of the waiting job', async () => {
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      if (ran.push(payload) === 1) throw new Error('no');
    };
    const pod = await startPod({ handler, retry: { delays_ms: [MINUTE], jitter: 0 } });
    await trigger(pod, 'old');
    await pod.drain();
    await trigger(pod, 'new');
    await pod.drain();
    expect(await pod.jobs.find().toArray()).toMatchObject([{ payload: 'new', attempts: 1 }]);
    clock.advance(MINUTE);
    await pod.drain();
    expect(ran).toEqual(['old', 'new']);
  });

  it('creates one follow-up job while the first job is running', async () => {
    let end = (): void => undefined;
    const ended = new Promise<void>((resolve) => (end = resolve));
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      ran.push(payload);
      await ended;
    };
    const pod = await startPod({ handler, exclusive: true, running_per: 'key' });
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
  ] as const)('that changes the %s during a claim does not use the old concurrency slot', async (name, per) => {
    let end = (): void => undefined;
    const ended = new Promise<void>((resolve) => (end = resolve));
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      ran.push(payload);
      await ended;
    };
    const pod = await startPod({ handler, exclusive: true, ...per });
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

  it('creates one job for concurrent transactions', async () => {
    const pod = await startPod();
    const results = await Promise.all(
      Array.from({ length: 5 }, (_, i) => inTransaction(pod.connection, () => trigger(pod, i))),
    );
    expect(results.filter(({ inserted }) => inserted)).toHaveLength(1);
    expect(await pod.jobs.countDocuments()).toBe(1);
  });

  it('merges the items of one call, and writes nothing if the transaction aborts', async () => {
    const pod = await startPod();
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

  it('in a long transaction does not block the claims of other jobs, and runs after the commit', async () => {
    const pod = await startPod();
    await trigger(pod, 'old');
    await pod.sideEffect.enqueueMany([1, 2, 3].map((payload) => ({ target: T, payload })));
    await inTransaction(pod.connection, async () => {
      await trigger(pod, 'new');
      await pod.drain();
      expect(new Set(ran)).toEqual(new Set([1, 2, 3]));
      clock.advance(40_000);
      expect(await pod.claimRenewal.poll()).toBeGreaterThan(0);
      ran.splice(0);
    });
    clock.advance(10_000);
    await pod.drain();
    expect(ran).toEqual(['new']);
  });

  it('that races with claims runs the last payload and never overlaps runs', async () => {
    let latestPayload = 0;
    let running = 0;
    const overlaps: unknown[] = [];
    const handler: JobTargetOptions['handler'] = async ({ payload }) => {
      if (++running > 1) overlaps.push(payload);
      latestPayload = Math.max(latestPayload, payload as number);
      await new Promise((resolve) => setImmediate(resolve));
      running--;
    };
    const limits = { handler, exclusive: true, running_per: 'key' } as const;
    const pods = [await startPod(limits), await startPod(limits)];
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
    expect([latestPayload, overlaps, await pods[0]!.jobs.countDocuments()]).toEqual([triggers, [], 0]);
  }, 120_000);

  it.each([
    ['a fast-lane target', { dedupe: { key: '17', while: 'waiting' } }, 'dedupe', 'fast'],
    ['a dedupe_key', { dedupe: { key: '17', while: 'waiting' }, dedupe_key: 'x' }, 'dedupe', 'long'],
    ['no key', { dedupe: { while: 'waiting' } }, 'dedupe.key', 'long'],
    ['an invalid `while`', { dedupe: { key: '17', while: 'running' } }, 'dedupe.while', 'long'],
    [
      'a negative max_wait_ms',
      { dedupe: { key: '17', while: 'waiting', max_wait_ms: -1 } },
      'dedupe.max_wait_ms',
      'long',
    ],
    ['an unknown option', { dedupe: { key: '17', while: 'waiting', wait: 1 } }, 'dedupe.wait', 'long'],
    ['a string instead of an object', { dedupe: '17' }, 'dedupe', 'long'],
  ] as const)('is rejected with %s', async (_, options, field, lane) => {
    const pod = await startPod({ lane });
    const enqueued = pod.sideEffect.enqueue(T, 1, options as unknown as EnqueueOptions);
    await expect(enqueued).rejects.toMatchObject({ code: 'invalid_options', field: `items[0].${field}` });
    expect(await pod.jobs.countDocuments()).toBe(0);
  });
});
