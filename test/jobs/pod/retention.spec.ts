/** Tests which finished jobs expire, and that deleting them does not affect other jobs. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { mongo } from 'mongoose';
import { DatabaseClock } from '../../../src/common/ports/clock.js';
import { JobsEvents } from '../../../src/jobs/jobs.events.js';
import { EngineLoops } from '../../../src/jobs/pod/background_loop_registry.js';
import { RETENTION_BATCH_SIZE, RetentionWorker } from '../../../src/jobs/pod/retention.worker.js';
import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import * as store from '../../../src/jobs/store/retention.store.js';
import { retryDeadJob } from '../../../src/jobs/store/admin_job_actions.store.js';
import { retryDeadBatch } from '../../../src/admin/store/bulk_actions.store.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { waitFor } from '../../support/wait_for.js';

const db = new TestDatabase();
const DAY = 24 * 3_600_000;
const KEEP = { keep_done_ms: DAY, keep_dead_ms: 2 * DAY };

const target = (name: string, more: Partial<JobTargetOptions> = {}): JobTargetOptions => ({
  name,
  lane: 'fast',
  handler: async () => undefined,
  ...more,
});
const failingTarget = (name: string, more: Partial<JobTargetOptions> = {}): JobTargetOptions =>
  target(name, {
    handler: async () => Promise.reject(Object.assign(new Error('no'), { dead_now: true })),
    ...more,
  });

const retentionOf = (pod: TestPod): RetentionWorker => pod.module.get(RetentionWorker);

/** Builds the stored document of a DONE or DEAD job. */
function finishedJob(n: number, expire_at: Date | undefined, status: 'DONE' | 'DEAD' = 'DONE'): JobDoc {
  const at = new Date(0);
  return {
    _id: new mongo.ObjectId(),
    code: 'kept',
    target: 'test:kept',
    lane: n % 2 === 0 ? 'fast' : 'long',
    order_key: `old${n}`,
    partition: n % 4,
    version: 0,
    payload: null,
    dedupe_key: `old${n}`,
    status,
    attempts: 0,
    crashes: 0,
    priority: 2,
    run_at: at,
    next_run_at: at,
    closed_at: at,
    ...(expire_at && { expire_at }),
    bytes: 300,
    created_at: at,
    updated_at: at,
  };
}

describe('retention', () => {
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  it('by default deletes successful jobs immediately and keeps dead jobs forever', async () => {
    const clock = new FakeClock();
    const pod = await db.pod(
      {},
      [target('test:ok'), failingTarget('test:bad'), failingTarget('test:bad_long', { lane: 'long' })],
      clock,
    );
    for (const name of ['test:ok', 'test:bad', 'test:bad_long']) await pod.sideEffect.enqueue(name, 1);
    await pod.leases.heartbeat();
    await pod.drain();
    clock.advance(3_650 * DAY);
    expect(await retentionOf(pod).runOnce()).toBe(0);
    const left = await pod.jobs.find().toArray();
    expect(left.map((job) => job.status)).toEqual(['DEAD', 'DEAD']);
    for (const job of left) expect(job).not.toHaveProperty('expire_at');
  });

  it.each(['fast', 'long'] as const)(
    'deletes finished jobs of the %s lane after keep_done_ms or keep_dead_ms',
    async (lane) => {
      const clock = new FakeClock();
      const pod = await db.pod(
        {},
        [target('test:ok', { lane, ...KEEP }), failingTarget('test:bad', { lane, ...KEEP })],
        clock,
      );
      for (const name of ['test:ok', 'test:bad']) await pod.sideEffect.enqueue(name, 1);
      await pod.leases.heartbeat();
      await pod.drain();
      const statuses = async (): Promise<string[]> => (await pod.jobs.find().toArray()).map((job) => job.status).sort();
      clock.advance(DAY - 1);
      expect(await retentionOf(pod).runOnce()).toBe(0);
      expect(await statuses()).toEqual(['DEAD', 'DONE']);
      clock.advance(1);
      expect(await retentionOf(pod).runOnce()).toBe(1);
      expect(await statuses()).toEqual(['DEAD']);
      clock.advance(DAY);
      expect(await retentionOf(pod).runOnce()).toBe(1);
      expect(await statuses()).toEqual([]);
      expect(pod.eventsOf('expired')).toEqual([1, 1].map((jobs) => ({ type: 'expired', rows: jobs })));
    },
  );

  it('deduplicates against a DONE job until it has expired and is deleted', async () => {
    const clock = new FakeClock();
    const pod = await db.pod({}, [target('test:ok', KEEP)], clock);
    const enqueue = () => pod.sideEffect.enqueue('test:ok', 1, { dedupe_key: 'order-1' });
    await pod.leases.heartbeat();
    expect(await enqueue()).toMatchObject({ inserted: true });
    await pod.drain();
    clock.advance(DAY - 1);
    await retentionOf(pod).runOnce();
    expect(await enqueue()).toMatchObject({ inserted: false });
    clock.advance(1);
    await retentionOf(pod).runOnce();
    expect(await enqueue()).toMatchObject({ inserted: true });
  });

  it('clears expire_at when a dead job is retried, individually or in bulk', async () => {
    const clock = new FakeClock();
    const pod = await db.pod({}, [failingTarget('test:bad', KEEP)], clock);
    for (const key of ['a', 'b']) await pod.sideEffect.enqueue('test:bad', 1, { dedupe_key: key });
    await pod.leases.heartbeat();
    await pod.drain();
    const [one, other] = await pod.jobs.find().toArray();
    await pod.connection.transaction(async (session) => {
      await retryDeadJob(session, pod.host, one!, clock.now());
      await retryDeadBatch(session, pod.host, [other!], clock.now());
    });
    for (const job of await pod.jobs.find().toArray()) {
      expect(job).toMatchObject({ status: 'PENDING' });
      expect(job).not.toHaveProperty('expire_at');
    }
    clock.advance(10 * DAY);
    expect(await retentionOf(pod).runOnce()).toBe(0);
  });

  it('does not delete a job that is retried between the query and the delete', async () => {
    const clock = new FakeClock();
    const pod = await db.pod({}, [failingTarget('test:bad', KEEP)], clock);
    for (const key of ['a', 'b']) await pod.sideEffect.enqueue('test:bad', 1, { dedupe_key: key });
    await pod.leases.heartbeat();
    await pod.drain();
    clock.advance(2 * DAY);
    const expired = await store.findExpired(pod.collections, clock.now(), RETENTION_BATCH_SIZE);
    expect(expired).toHaveLength(2);
    await pod.connection.transaction((session) => retryDeadJob(session, pod.host, expired[0]!, clock.now()));
    expect(await store.deleteExpired(pod.collections, expired, clock.now())).toBe(1);
    expect(await pod.jobs.find().toArray()).toMatchObject([{ ...expired[0], status: 'PENDING' }]);
  });

  it('does not delete a job whose expire_at was extended, or a waiting job that has an expire_at', async () => {
    const clock = new FakeClock();
    const pod = await db.pod({}, [], clock);
    const past = new Date(clock.now().getTime() - 1);
    const job = finishedJob(1, past, 'DEAD');
    const waiting = { ...finishedJob(2, past), status: 'PENDING' as const };
    await pod.jobs.insertMany([job, waiting]);
    const expired = await store.findExpired(pod.collections, clock.now(), RETENTION_BATCH_SIZE);
    expect(expired).toEqual([{ _id: job._id, target: job.target }]);
    await pod.jobs.updateOne({ _id: job._id }, { $set: { expire_at: new Date(clock.now().getTime() + DAY) } });
    expect(await store.deleteExpired(pod.collections, [job, waiting], clock.now())).toBe(0);
    expect(await pod.jobs.countDocuments()).toBe(2);
  });

  it('sends one indexed query per pass when nothing has expired', async () => {
    const pod = await db.pod();
    expect(await pod.commandsOf(() => retentionOf(pod).runOnce())).toEqual(['find']);
    const plan = JSON.stringify(
      await pod.jobs
        .find({ expire_at: { $exists: true, $lte: pod.now() }, status: { $in: ['DONE', 'DEAD'] } })
        .sort({ expire_at: 1 })
        .hint('expiry')
        .limit(RETENTION_BATCH_SIZE)
        .explain(),
    );
    expect(plan).toContain('expiry');
    expect(plan).not.toContain('COLLSCAN');
  });

  it('runs once a minute after a random initial delay', async () => {
    const clock = new FakeClock();
    const pod = await db.pod({}, [], clock);
    const past = new Date(clock.now().getTime() - 1);
    const events = pod.module.get(JobsEvents);
    const retention = new RetentionWorker(pod.collections, clock, () => 0.5, pod.module.get(EngineLoops), events);
    await pod.jobs.insertOne(finishedJob(1, past));
    retention.start();
    await clock.waitForTimer(30_000);
    expect(await pod.jobs.countDocuments()).toBe(1);
    clock.advance(30_000);
    await clock.waitForTimer(60_000);
    expect(await pod.jobs.countDocuments()).toBe(0);
    await retention.stop();
  });

  it('stops between batches and deletes nothing afterwards', async () => {
    const clock = new FakeClock();
    const pod = await db.pod({}, [], clock);
    const past = new Date(clock.now().getTime() - 1);
    await pod.jobs.insertMany(Array.from({ length: 3 * RETENTION_BATCH_SIZE }, (_, n) => finishedJob(n, past)));
    const retention = retentionOf(pod);
    const pass = retention.runOnce();
    await retention.stop(); // stop the retention worker while its first query is in progress
    expect(await pass).toBe(RETENTION_BATCH_SIZE);
    expect(await retention.runOnce()).toBe(0);
    expect(await pod.jobs.countDocuments()).toBe(2 * RETENTION_BATCH_SIZE);
  });

  it('deletes each job once when two pods and a TTL monitor run concurrently', async () => {
    const clock = new FakeClock();
    const pods = [await db.pod({}, [], clock), await db.pod({}, [], clock)];
    const past = new Date(clock.now().getTime() - 1);
    const jobs = 2_000;
    await pods[0]!.jobs.insertMany(Array.from({ length: jobs }, (_, n) => finishedJob(n, past)));
    const monitor = pods[0]!.jobs.deleteMany({ expire_at: { $lte: past }, partition: 3 });
    const deleted = await Promise.all(pods.map((pod) => retentionOf(pod).runOnce()));
    expect(deleted[0]! + deleted[1]! + (await monitor).deletedCount).toBe(jobs);
    expect(await pods[0]!.jobs.countDocuments()).toBe(0);
  });

  it('deletes thousands of jobs while the lanes run 500 jobs per second without loss, duplicates or reordering', async () => {
    const clock = new DatabaseClock(async () => new Date());
    const runs = new Map<string, number[]>();
    const recordRun = async (job: { target: string; key?: string; version: number }): Promise<void> => {
      const of = `${job.target} ${job.key}`;
      runs.set(of, [...(runs.get(of) ?? []), job.version]);
    };
    const options = {
      workers: 'on',
      long_lane: { concurrency: 50, idle_poll_ms: [50] },
      fast_lane: { idle_poll_ms: [50] },
    } as const;
    const atLeastOnce = { delivery_mode: 'at_least_once' } as const;
    const flows = [
      target('flow:fast', { ...atLeastOnce, handler: recordRun }),
      target('flow:long', { ...atLeastOnce, lane: 'long', concurrency: 50, handler: recordRun }),
    ];
    const pod = await db.pod(options, flows, clock);
    const [past, future] = [-1_000, DAY].map((ms) => new Date(clock.now().getTime() + ms));
    const kept = 300;
    const expired = 4_000;
    await pod.jobs.insertMany([
      ...Array.from({ length: expired }, (_, n) => finishedJob(n, past, n % 3 === 0 ? 'DEAD' : 'DONE')),
      ...Array.from({ length: kept }, (_, n) => finishedJob(expired + n, future)),
    ]);
    const batches = 40;
    const items = (batch: number) =>
      Array.from({ length: 50 }, (_, n) => ({
        target: n % 2 === 0 ? 'flow:fast' : 'flow:long',
        payload: n,
        key: `key${n % 10}`,
        version: batch * 50 + n,
      }));
    const flow = (async () => {
      for (let batch = 0; batch < batches; batch++) {
        const next = new Promise((resolve) => setTimeout(resolve, 100));
        await pod.sideEffect.enqueueMany(items(batch));
        await next;
      }
    })();
    await waitFor('the first jobs run', () => runs.size > 0);
    await retentionOf(pod).runOnce(); // the server's TTL monitor may delete some of the jobs first
    expect(await pod.jobs.countDocuments({ expire_at: past })).toBe(0);
    await flow;
    await waitFor(
      'every job has run',
      async () => (await pod.jobs.countDocuments({ status: 'PENDING' })) === 0,
      60_000,
    );
    await waitFor('every outcome written', async () => (await pod.jobs.countDocuments()) === kept, 60_000);
    const versions = [...runs.values()];
    expect(versions.flat()).toHaveLength(batches * 50);
    for (const [of, seen] of runs) {
      expect(new Set(seen).size).toBe(seen.length);
      if (of.startsWith('flow:fast')) expect(seen).toEqual([...seen].sort((a, b) => a - b));
    }
    expect(pod.eventsOf('outcome_lost')).toEqual([]);
    expect(pod.eventsOf('claim_lost')).toEqual([]);
  }, 120_000);
});
