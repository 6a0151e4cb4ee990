import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Redis } from 'ioredis';
import mongoose from 'mongoose';
import { requestContext } from '../../../src/common/request_context.js';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import type { JobsModuleOptions } from '../../../src/jobs/jobs.options.js';
import type { Job, JobContext } from '../../../src/jobs/jobs.types.js';
import { LossyModule } from '../../../src/entries/lossy.js';
import { LossyProcessor } from '../../../src/jobs/lossy/lossy.processor.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { realClock } from '../../support/real_clock.js';
import { TestRedis } from '../../support/redis_server.js';
import { waitFor } from '../../support/wait_for.js';

const T = 'metrics:seen';
const target = (handler: JobTargetOptions['handler'] = async () => undefined): JobTargetOptions => ({
  name: T,
  lane: 'fast',
  lossy: true,
  handler,
});
const durable: JobTargetOptions = { name: 'test:send', lane: 'fast', handler: async () => undefined };

describe('lossy targets', () => {
  const db = new TestDatabase();
  let server: TestRedis;
  let redis: Redis;

  beforeAll(async () => {
    server = await TestRedis.start();
    redis = new Redis(server.url);
  });
  afterEach(async () => {
    await db.reset();
    await redis.flushall();
  });
  afterAll(async () => {
    await db.drop();
    redis.disconnect();
    await server.dispose();
  });

  const pod = async (options: JobsModuleOptions = {}, targets = [target(), durable]): Promise<TestPod> =>
    // Use a long Redis timeout, so that no lossy job is dropped on a busy machine. redis_failures.spec.ts covers
    // timeouts.
    db.pod(
      { redis: { url: server.url }, ...options, lossy: { handover_timeout_ms: 10_000, ...options.lossy } },
      targets,
      await realClock(),
      { imports: [LossyModule] },
    );
  const waiting = (): Promise<number> => redis.llen('bull:side_effect_lossy:wait');
  const data = async (): Promise<unknown> => {
    const [id] = await redis.lrange('bull:side_effect_lossy:wait', 0, -1);
    return JSON.parse((await redis.hget(`bull:side_effect_lossy:${id}`, 'data')) ?? 'null');
  };
  const keysLeft = async (): Promise<string[]> =>
    (await redis.keys('bull:side_effect_lossy:*')).filter((key) => /:[0-9a-f]{24}$/.test(key));

  it('sends the job to Redis in the documented format after the commit, and stores nothing in MongoDB', async () => {
    const a = await pod();
    const result = await inTransaction(a.connection, () =>
      requestContext.run({ trace_id: 't1', actor: { user: 'u' } }, () =>
        a.sideEffect.enqueue(T, { n: 1 }, { code: 'seen', key: 'k', headers: { h: 'v' } }),
      ),
    );
    expect(result).toEqual({ inserted: false, lossy: true });
    expect(await waiting()).toBe(1);
    expect(await data()).toEqual({
      target: T,
      code: 'seen',
      key: 'k',
      payload: { n: 1 },
      trace_id: 't1',
      actor: { user: 'u' },
      headers: { h: 'v' },
    });
    expect(await a.jobs.countDocuments()).toBe(0);
  });

  it('sends no jobs from an aborted transaction or from an attempt that hit a conflict', async () => {
    const a = await pod();
    const aborted = inTransaction(a.connection, async () => {
      await a.sideEffect.enqueue(T, 1);
      throw new Error('business said no');
    });
    await expect(aborted).rejects.toThrow('business said no');
    expect(await waiting()).toBe(0);
    let attempts = 0;
    const transient = new mongoose.mongo.MongoServerError({ message: 'conflict' });
    transient.addErrorLabel('TransientTransactionError');
    await inTransaction(a.connection, async () => {
      attempts++;
      await a.sideEffect.enqueue(T, attempts);
      await a.sideEffect.enqueue(T, attempts);
      if (attempts === 1) throw transient;
    });
    expect(attempts).toBe(2);
    expect(await waiting()).toBe(2);
  });

  it('does not carry jobs from an aborted Mongoose transaction into the next one on the session', async () => {
    const a = await pod();
    const session = await a.connection.startSession();
    session.startTransaction();
    await a.sideEffect.enqueue(T, 'aborted', {}, { session });
    await session.abortTransaction();
    session.startTransaction();
    await a.sideEffect.enqueue(T, 'kept', {}, { session });
    await a.sideEffect.enqueue('test:send', 1, {}, { session });
    await session.commitTransaction();
    await session.endSession();
    expect(await waiting()).toBe(1);
    expect(await data()).toMatchObject({ payload: 'kept' });
  });

  it('sends the job immediately outside a transaction, also in a batch with durable jobs', async () => {
    const a = await pod();
    const results = await a.sideEffect.enqueueMany([
      { target: T, payload: 1, dedupe_key: 'd' },
      { target: 'test:send', payload: 2, dedupe_key: 'd' },
      { target: T, payload: 3, dedupe_key: 'd' },
    ]);
    expect(results).toEqual([
      { inserted: false, lossy: true },
      { inserted: true, lossy: false },
      { inserted: false, lossy: true },
    ]);
    expect(await waiting()).toBe(1);
    expect((await a.jobs.find({}).toArray()).map((job) => job.payload)).toEqual([2]);
  });

  it.each([{ run_at: new Date(0) }, { delay_ms: 1 }, { priority: 3 as const }])(
    'rejects the unsupported enqueue option %j before writing anything',
    async (options) => {
      const a = await pod();
      await expect(a.sideEffect.enqueue(T, 1, options)).rejects.toMatchObject({
        code: 'invalid_options',
        field: `items[0].${Object.keys(options)[0]}`,
      });
      expect(await waiting()).toBe(0);
    },
  );

  it('runs the job once with the request context of the caller, then removes it from Redis', async () => {
    const seen: { job: Job; context: JobContext; actor: unknown }[] = [];
    const a = await pod({ workers: 'on' }, [
      target(async (job, context) => void seen.push({ job, context, actor: requestContext.current()?.actor })),
    ]);
    await requestContext.run({ trace_id: 't1', actor: { user: 'u' } }, () =>
      a.sideEffect.enqueue(T, { n: 1 }, { key: 'k', version: 7, dedupe_key: 'd', headers: { h: 'v' } }),
    );
    await waitFor('the job ran', () => a.eventsOf('run_ended').length === 1);
    expect(seen).toMatchObject([
      {
        job: { target: T, code: T, key: 'k', version: 7, dedupe_key: 'd', payload: { n: 1 }, headers: { h: 'v' } },
        context: { attempt: 1, trace_id: 't1' },
        actor: { user: 'u', via: 'system' },
      },
    ]);
    await expect(seen[0]!.context.complete(async () => undefined)).rejects.toMatchObject({ code: 'not_supported' });
    await waitFor('the job left Redis', async () => (await keysLeft()).length === 0);
    expect(a.eventsOf('lossy_dropped')).toEqual([]);
  });

  it('drops and counts a failed job after one run, and leaves nothing in Redis', async () => {
    let runs = 0;
    const a = await pod({ workers: 'on' }, [
      target(async () => {
        runs++;
        throw new Error('no');
      }),
    ]);
    await a.sideEffect.enqueue(T, 1);
    await waitFor('the drop is counted', () => a.eventsOf('lossy_dropped').length === 1);
    await waitFor('the job left Redis', async () => (await keysLeft()).length === 0);
    await a.sideEffect.enqueue(T, 2);
    await waitFor('the second drop is counted', () => a.eventsOf('lossy_dropped').length === 2);
    expect(runs).toBe(2);
    expect(a.eventsOf('lossy_dropped')).toMatchObject([
      { target: T, count: 1, reason: 'failed' },
      { reason: 'failed' },
    ]);
    expect(a.eventsOf('run_ended').map((event) => event.result)).toEqual(['dropped', 'dropped']);
    expect(await redis.zcard('bull:side_effect_lossy:failed')).toBe(0);
  });

  it('drops a job that times out and frees its concurrency slot', async () => {
    let aborted = false;
    const handler: JobTargetOptions['handler'] = (job, { signal }) => {
      signal.addEventListener('abort', () => void (aborted = true));
      return job.payload === 'hang' ? new Promise(() => undefined) : Promise.resolve();
    };
    const a = await pod({ workers: 'on', lossy: { concurrency: 1 } }, [{ ...target(handler), timeout_ms: 50 }]);
    await a.sideEffect.enqueue(T, 'hang');
    await a.sideEffect.enqueue(T, 'fine');
    await waitFor('both ended', () => a.eventsOf('run_ended').length === 2);
    expect(a.eventsOf('run_ended').map((event) => event.result)).toEqual(['dropped', 'success']);
    expect(aborted).toBe(true);
  });

  it.each(['off', 'manual'] as const)('queues the job but does not run it with workers %s', async (workers) => {
    const a = await pod({ workers });
    await a.sideEffect.enqueue(T, 1);
    await expect(waitFor('it is taken', async () => (await waiting()) === 0, 500)).rejects.toThrow(
      'timed out after 500 ms waiting for',
    );
    const clients = String(await redis.client('LIST'));
    expect(clients).not.toMatch(/cmd=brpoplpush/);
    expect(clients.match(/name=sidelane-lossy/g)).toHaveLength(1);
    expect(await waiting()).toBe(1);
  });

  it('drops and counts malformed jobs and jobs of unknown targets', async () => {
    const a = await pod({ workers: 'manual' }, [{ ...target(), name: 'other:thing' }]);
    await a.sideEffect.enqueue('other:thing', 1);
    await a.close();
    const add = async (id: string, entry: unknown): Promise<void> => {
      await redis.hset(`bull:side_effect_lossy:${id}`, {
        name: '__default__',
        data: JSON.stringify(entry),
        opts: '{"attempts":1,"removeOnFail":true,"removeOnComplete":true}',
        timestamp: 1,
        delay: 0,
        priority: 0,
      });
      await redis.lpush('bull:side_effect_lossy:wait', id);
    };
    await add('1', { some: 'thing' });
    await add('aaaaaaaaaaaaaaaaaaaaaaaa', { target: T, code: 5 });
    const b = await pod({ workers: 'on' });
    await waitFor('all are counted', () => b.eventsOf('lossy_dropped').length === 3);
    expect(new Set(b.eventsOf('lossy_dropped').map((event) => `${event.target} ${event.reason}`))).toEqual(
      new Set(['other:thing unknown_target', 'unknown malformed', `${T} malformed`]),
    );
  });

  it('opens no connection if no target is lossy, even if Redis is configured', async () => {
    await pod({ workers: 'manual' }, [durable]);
    expect(String(await redis.client('LIST'))).not.toContain('sidelane-lossy');
  });

  it('fails the startup without LossyModule and names the packages to install', async () => {
    await expect(db.pod({ redis: { url: server.url } }, [target()])).rejects.toMatchObject({
      code: 'module_missing',
      message: `target ${T} is lossy: import LossyModule from 'sidelane/lossy' in addition to JobsModule, and npm install @nestjs/bull bull ioredis`,
    });
  });

  it('fails the startup without a Redis URL and names the option', async () => {
    await expect(db.pod({ redis: { url: '' } }, [target()])).rejects.toMatchObject({
      code: 'lossy_without_redis',
      field: 'jobs.redis.url',
    });
  });

  it.each([
    { delivery_mode: 'at_least_once' as const },
    { max_attempts: 3 },
    { keep_dead_ms: 1000 },
    { exclusive: true, lane: 'long' as const },
    { on_end: async () => undefined },
  ])('rejects the unsupported target option %j', async (options) => {
    await expect(pod({}, [{ ...target(), ...options }])).rejects.toMatchObject({ code: 'invalid_target' });
  });

  it('finishes the running job during shutdown, starts no other, and still queues new jobs', async () => {
    let release = (): void => undefined;
    const gate = new Promise<void>((resolve) => void (release = resolve));
    let started = 0;
    const handler = async (): Promise<void> => {
      started++;
      await gate;
    };
    const a = await pod({ workers: 'on', lossy: { concurrency: 2 } }, [target(handler)]);
    await a.sideEffect.enqueue(T, 1);
    const isFetching = async (): Promise<boolean> => /cmd=brpoplpush/.test(String(await redis.client('LIST')));
    await waitFor(
      'the job runs and the processor waits for another',
      async () => started === 1 && (await isFetching()),
    );
    let stopped = false;
    const stop = a.module
      .get(LossyProcessor)
      .stop(60_000)
      .finally(() => (stopped = true));
    // Wait less than 5 s. After 5 s, Bull's blocking read would end by itself, and the check would prove nothing.
    await waitFor('the processor stops fetching', async () => !(await isFetching()), 4_500);
    expect(stopped).toBe(false);
    const closed = a.close();
    await a.sideEffect.enqueue(T, 2);
    release();
    expect(await stop).toBe(true);
    await closed;
    expect(a.eventsOf('run_ended').map((event) => event.result)).toEqual(['success']);
    expect(started).toBe(1);
    expect(await waiting()).toBe(1);
    await waitFor('every connection is closed', async () => !/bull|sidelane/.test(String(await redis.client('LIST'))));
    const before = a.eventsOf('lossy_dropped').length;
    await a.sideEffect.enqueue(T, 3).catch(() => undefined);
    expect(a.eventsOf('lossy_dropped').slice(before)).toMatchObject([{ reason: 'stopped' }]);
  });

  it('aborts a handler that exceeds the grace period and completes the shutdown', async () => {
    let abortReason: unknown;
    let started = false;
    const handler: JobTargetOptions['handler'] = (_job, { signal }) => {
      started = true;
      signal.addEventListener('abort', () => void (abortReason = signal.reason));
      return new Promise(() => undefined);
    };
    const a = await pod({ workers: 'on', shutdown_grace_ms: 50 }, [target(handler)]);
    await a.sideEffect.enqueue(T, 1);
    await waitFor('it runs', () => started);
    await a.close(); // Would hang if the pod waited for the handler.
    expect(abortReason).toMatchObject({ why: 'shutdown' });
  });
});
