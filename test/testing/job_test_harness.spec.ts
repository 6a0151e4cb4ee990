/** Tests `testJobs` the way an application uses it, with a real database and a fake clock. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Injectable, Module, type DynamicModule, type Type } from '@nestjs/common';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { NestExpressApplication } from '@nestjs/platform-express';
import { Test, type TestingModule } from '@nestjs/testing';
import mongoose, { type Connection } from 'mongoose';
import { readFile } from 'node:fs/promises';
import { setTimeout } from 'node:timers/promises';
import {
  BatchTarget,
  CLOCK,
  defineTarget,
  inTransaction,
  JobsModule,
  JobTarget,
  SideEffectService,
  TargetUnreachable,
  type Job,
  type JobsModuleOptions,
} from '../../src/index.js';
import { Schedule, SchedulesModule, type SlotRun } from '../../src/entries/schedules.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../../src/jobs/store/collections.js';
import { testDatabase, testJobs, type TestJobs } from '../../src/testing/index.js';

const database = testDatabase();
const announce = defineTarget<{ no: string }>('orders:announce');
const report = defineTarget<{ day: number }>('reports:make', { lane: 'long' });
const other_report = defineTarget<{ day: number }>('reports:other', { lane: 'long' });
const parcels = defineTarget<{ no: string }>('orders:parcels', { delivery_mode: 'at_least_once' });

/** One entry per successful run, with its time. */
let ran: string[];
/** The body of every handler. Tests replace it. */
let work: (job: Job<never>) => unknown;

let jobs: TestJobs;
let queue: SideEffectService;

const time = (): string => jobs.now.toISOString().slice(11, 19);

async function run(job: Job<object>): Promise<void> {
  await work(job as Job<never>);
  ran.push(`${time()} ${job.target} ${Object.values(job.payload).join()}`);
}

@Injectable()
class Handlers {
  @JobTarget(announce)
  announce(job: Job<{ no: string }>): Promise<void> {
    return run(job);
  }

  @JobTarget(report)
  report(job: Job<{ day: number }>): Promise<void> {
    return run(job);
  }

  @JobTarget(other_report)
  otherReport(job: Job<{ day: number }>): Promise<void> {
    return run(job);
  }

  @BatchTarget(parcels)
  async parcels(batch: readonly Job<{ no: string }>[]): Promise<void> {
    for (const job of batch) await run(job);
  }
}

@Injectable()
class Reports {
  @Schedule({ code: 'hourly', cron: '0 * * * *', timezone: 'UTC' })
  async hourly({ slot, job }: SlotRun): Promise<void> {
    await work(job as Job<never>);
    ran.push(`slot ${slot.toISOString().slice(0, 16)}`);
  }
}

@Module({
  imports: [MongooseModule.forRoot(database.uri), JobsModule.forRoot(), SchedulesModule.forRoot()],
  providers: [Handlers, Reports],
})
class AppModule {}

beforeAll(async () => {
  jobs = await testJobs(Test.createTestingModule({ imports: [AppModule] }), { now: '2026-01-05T06:30+00:00' });
  queue = jobs.app.get(SideEffectService);
});
beforeEach(() => {
  ran = [];
  work = () => undefined;
});
afterEach(() => jobs.clear());
afterAll(async () => {
  await jobs?.close();
  await database.drop();
});

it('disables TTL expiry, because the MongoDB clock may be years ahead of the test clock', async () => {
  const connection: Connection = jobs.app.get(getConnectionToken());
  for (const name of ['jobs', 'job_debounces', 'job_history', 'job_rate_limits']) {
    const indexes = await connection.collection(name).listIndexes().toArray();
    const expiry = indexes.find((index) => 'expireAfterSeconds' in index);
    expect(expiry?.['expireAfterSeconds']).toBeGreaterThan(30 * 365 * 24 * 3_600);
  }
});

describe('enqueued', () => {
  it('returns the typed jobs of one target, or all jobs', async () => {
    await queue.enqueue(announce, { no: 'A1' }, { key: 'A1' });
    await queue.enqueue(report, { day: 1 }, { delay_ms: 60_000 });
    const [job] = await jobs.enqueued(announce);
    const no: string = job!.payload.no;
    expect(no).toBe('A1');
    expect(job).toMatchObject({ key: 'A1', status: 'PENDING', attempts: 0, run_at: jobs.now });
    const in_a_minute = new Date(jobs.now.getTime() + 60_000);
    expect(await jobs.enqueued('reports:make')).toMatchObject([{ payload: { day: 1 }, run_at: in_a_minute }]);
    expect(await jobs.enqueued()).toHaveLength(2);
  });

  it('throws for an unknown target', async () => {
    await expect(jobs.enqueued('orders:anounce')).rejects.toMatchObject({ code: 'unknown_target' });
  });
});

describe('drain', () => {
  it('runs the due jobs of both lanes, including jobs that handlers enqueue', async () => {
    work = async ({ target }) => target === announce.name && queue.enqueue(report, { day: 1 });
    await queue.enqueue(announce, { no: 'A1' });
    await queue.enqueue(announce, { no: 'A2' }, { delay_ms: 1 });
    await jobs.drain();
    expect(ran).toEqual(['06:30:00 orders:announce A1', '06:30:00 reports:make 1']);
    expect(await jobs.enqueued()).toMatchObject([{ payload: { no: 'A2' } }]);
  });

  it('rethrows the original handler error', async () => {
    const error = new Error('no such order');
    work = () => {
      throw error;
    };
    await queue.enqueue(announce, { no: 'A1' });
    await expect(jobs.drain()).rejects.toBe(error);
  });

  it('rethrows errors from Node modules unchanged', async () => {
    work = () => readFile('/nowhere');
    await queue.enqueue(announce, { no: 'A1' });
    await expect(jobs.drain()).rejects.toMatchObject({ code: 'ENOENT' });
  });

  it('wraps a thrown non-Error value in an Error', async () => {
    work = () => Promise.reject('no such order');
    await queue.enqueue(report, { day: 1 });
    await expect(jobs.drain()).rejects.toThrow('no such order');
  });

  it('does not throw with allowFailures, so the failed job can be inspected', async () => {
    work = () => Promise.reject(new Error('no such order'));
    await queue.enqueue(announce, { no: 'A1' });
    await jobs.drain({ allowFailures: true });
    const retryAt = new Date(jobs.now.getTime() + 60_000);
    const failed = { status: 'PENDING', attempts: 1, last_error: 'no such order', next_run_at: retryAt };
    expect(await jobs.enqueued(announce)).toMatchObject([failed]);
  });

  it('stops at the round limit and names the target if a handler enqueues jobs forever', async () => {
    work = () => queue.enqueue(announce, { no: 'again' });
    await queue.enqueue(announce, { no: 'A1' });
    await expect(jobs.drain({ rounds: 3 })).rejects.toThrow(/^orders:announce: after 3 rounds/);
  });
});

describe('advance', () => {
  it('runs retries, delayed jobs and schedules in order, each at its due time', async () => {
    work = ({ key, attempts }) => {
      if (key === 'A1' && attempts < 2) throw new Error('not yet');
    };
    await queue.enqueue(announce, { no: 'A1' }, { key: 'A1' }); // Retried after 1 min, then after 2 more.
    await queue.enqueue(report, { day: 1 }, { delay_ms: 2 * 60_000 });
    await queue.enqueue(announce, { no: 'A2' }, { delay_ms: 31 * 60_000 });
    await jobs.advance('31 min', { allowFailures: true });
    expect(ran).toEqual([
      '06:32:00 reports:make 1',
      '06:33:00 orders:announce A1',
      'slot 2026-01-05T07:00',
      '07:01:00 orders:announce A2',
    ]);
    expect(time()).toBe('07:01:00');
  });

  it('stops the clock at the time of a handler failure', async () => {
    const before = jobs.now.getTime();
    work = () => Promise.reject(new Error('no such order'));
    await queue.enqueue(announce, { no: 'A1' }, { delay_ms: 1_000 });
    await expect(jobs.advance(5_000)).rejects.toThrow('no such order');
    expect(jobs.now.getTime() - before).toBe(1_000);
  });

  it('runs the job of a crashed pod once its claim expires', async () => {
    await queue.enqueue(report, { day: 1 });
    const { jobs: collection } = jobs.app.get<JobsCollections>(JOBS_COLLECTIONS);
    const claim = { claimed_by: 'dead', claim_token: 'x', lease_until: new Date(jobs.now.getTime() + 60_000) };
    await collection.updateOne({}, { $set: { status: 'RUNNING', started_at: jobs.now, ...claim } });
    await jobs.advance('59 s');
    expect(ran).toEqual([]);
    await jobs.advance('1 s');
    expect(ran).toHaveLength(1);
  });

  it('times out a hanging handler', async () => {
    let started!: () => void;
    const running = new Promise<void>((resolve) => (started = resolve));
    work = ({ target }) => target === report.name && new Promise(() => started());
    await queue.enqueue(report, { day: 1 });
    const drained = jobs.drain({ allowFailures: true });
    await running;
    await jobs.advance('1 h', { allowFailures: true });
    await drained;
    expect(await jobs.enqueued(report)).toMatchObject([{ attempts: 1, last_error: 'job timed out after 3600000 ms' }]);
  });
});

describe('fail', () => {
  it('fails the target the given number of times without making drain throw', async () => {
    jobs.fail(announce, new TargetUnreachable('down'), { times: 2 });
    await queue.enqueue(announce, { no: 'A1' });
    await jobs.drain();
    await jobs.advance('30 s');
    // The job has used no attempt, because its target was unreachable.
    expect(await jobs.enqueued(announce)).toMatchObject([{ attempts: 0 }]);
    const before = time();
    await jobs.advance('30 s');
    expect(ran).toHaveLength(1);
    expect(time() > before).toBe(true);
  });

  it.each([announce, report])('probes the target on time even if writing the pause is slow: $name', async (target) => {
    const { targets } = jobs.app.get<JobsCollections>(JOBS_COLLECTIONS);
    const update = targets.updateOne.bind(targets);
    targets.updateOne = async (...args: Parameters<typeof update>) => {
      await setTimeout(100);
      return update(...args);
    };
    jobs.fail(target, new TargetUnreachable('down'));
    await queue.enqueue<object>(target, { no: 'A1' });
    await jobs.drain();
    await jobs.advance('30 s');
    targets.updateOne = update;
    expect(ran).toHaveLength(1);
  });

  it('applies injected failures to a batch target in order', async () => {
    jobs.fail(parcels, new Error('first'));
    jobs.fail(parcels, new Error('second'));
    await queue.enqueue(parcels, { no: 'A1' });
    await jobs.drain();
    expect(await jobs.enqueued(parcels)).toMatchObject([{ last_error: 'first' }]);
    await jobs.advance('1 min');
    expect(await jobs.enqueued(parcels)).toMatchObject([{ last_error: 'second' }]);
    await jobs.advance('2 min');
    expect(ran).toHaveLength(1);
  });

  it.each([
    ['invalid_error', 'down' as unknown as Error, 1],
    ['invalid_times', new Error('down'), 0],
  ])('rejects invalid input: %s', (code, error, times) => {
    expect(() => jobs.fail(announce, error, { times })).toThrow(expect.objectContaining({ code }));
  });
});

describe('runSlot', () => {
  it('runs a schedule for a slot in the distant past', async () => {
    await jobs.runSlot('hourly', '2020-02-29T07:00+07:00');
    expect(ran).toEqual(['slot 2020-02-29T00:00']);
  });

  it('rethrows the handler error', async () => {
    work = () => Promise.reject(new Error('no numbers'));
    await expect(jobs.runSlot('hourly', '2020-02-29T07:00Z')).rejects.toThrow('no numbers');
  });

  it('lists the declared schedules if the code is unknown', async () => {
    const message = 'schedule "daily" is not declared on this pod; available: hourly';
    await expect(jobs.runSlot('daily', jobs.now)).rejects.toThrow(message);
  });
});

describe('clear', () => {
  it('keeps the nextVersion counters', async () => {
    const next = () =>
      inTransaction(jobs.app.get<Connection>(getConnectionToken()), (tx) => queue.nextVersion('A1', tx));
    expect(await next()).toBe(1);
    await jobs.clear();
    expect(await next()).toBe(2);
  });

  it('removes jobs, pauses and injected failures', async () => {
    jobs.fail(announce, new TargetUnreachable('down'), { times: Infinity });
    await queue.enqueue(announce, { no: 'A1' });
    await jobs.drain();
    await jobs.clear();
    expect(await jobs.enqueued()).toEqual([]);
    await queue.enqueue(announce, { no: 'A2' });
    await jobs.drain();
    expect(ran).toHaveLength(1);
  });
});

describe('testJobs', () => {
  const other = testDatabase();
  const builder = (providers: Type[] = [], options: JobsModuleOptions = {}, extraImports: DynamicModule[] = []) => {
    const engine = JobsModule.forRoot({ workers: 'on', partitions: 2, ...options });
    const imports = [MongooseModule.forRoot(other.uri), engine, ...extraImports];
    return Test.createTestingModule({ imports, providers });
  };
  afterAll(() => other.drop());

  it('starts a custom application with the test clock', async () => {
    const app = (module: TestingModule) => module.createNestApplication<NestExpressApplication>();
    await using instance = await testJobs(builder(), { app });
    await instance.app.listen(0, '127.0.0.1');
    expect(await instance.app.getUrl()).toMatch(/^http/);
    expect(instance.app.get(CLOCK).now()).toEqual(instance.now);
    expect(Math.abs(instance.now.getTime() - Date.now())).toBeLessThan(60_000);
    await expect(instance.runSlot('hourly', instance.now)).rejects.toMatchObject({ code: 'no_schedules' });
  });

  it('drains all jobs even if hints are off', async () => {
    await using instance = await testJobs(builder([Handlers], { hints: 'off' }));
    const sideEffect = instance.app.get(SideEffectService);
    work = ({ payload: { day } }: Job<{ day?: number }>) => day === 9 && sideEffect.enqueue(other_report, { day: 10 });
    for (let day = 0; day < 10; day++) await sideEffect.enqueue(report, { day });
    await instance.drain();
    expect(ran).toHaveLength(11);
  });

  it('closes even if a handler hangs', async () => {
    const instance = await testJobs(builder([Handlers]));
    const started = new Promise<void>((resolve) => {
      work = () => new Promise(() => resolve());
    });
    await instance.app.get(SideEffectService).enqueue(announce, { no: 'A1' });
    instance.drain().catch(() => undefined); // Rejects when the handler times out, long after this test.
    await started;
    await instance.close();
  });

  it('takes over the partitions of a killed test on the same database', async () => {
    await using _killed = await testJobs(builder([Handlers]));
    await using next = await testJobs(builder([Handlers]));
    await next.clear();
    for (const key of ['a', 'b', 'c', 'd'])
      await next.app.get(SideEffectService).enqueue(announce, { no: key }, { key });
    await next.drain();
    expect(ran).toHaveLength(4);
  });

  it.each([
    ['testJobs', async () => (await testJobs(builder())).close()],
    ['the application', async () => (await (await builder().compile()).init()).close()],
  ])('starts on a database set up by %s without waiting for an open transaction of a killed test', async (_, setUp) => {
    await other.drop();
    await setUp();
    const client = await new mongoose.mongo.MongoClient(other.uri).connect();
    const session = client.startSession();
    session.startTransaction();
    await client.db().collection('jobs').insertOne({ dedupe_key: 'one' }, { session });
    await using instance = await testJobs(builder([Handlers]));
    // This commit proves that the startup did not wait for the open transaction. Such a wait would last until MongoDB
    // aborts the transaction after a minute, and the commit would then fail.
    await session.commitTransaction();
    await client.close();
    await instance.clear();
  });

  it.each([
    ['started at the same time', '2026-01-05T06:30Z', '07:00'],
    ['used an earlier time', '2026-01-05T22:30Z', '23:00'],
  ])('runs schedules by its own clock after a test on the same database that %s', async (_, now, slot) => {
    const start = (now: string) => testJobs(builder([Reports], {}, [SchedulesModule.forRoot()]), { now });
    const before = await start('2026-01-05T06:30Z');
    await before.advance('3 h');
    await before.close();
    ran = [];
    await using instance = await start(now);
    await instance.advance('1 h');
    expect(ran).toEqual([`slot 2026-01-05T${slot}`]);
  });

  it.each<[string, string, () => unknown]>([
    ['compiled', 'leave out the .compile()', () => builder().compile()],
    ['no_builder', 'expected Test.createTestingModule', () => AppModule],
    ['no_engine', 'does not import JobsModule', () => Test.createTestingModule({})],
  ])('rejects incorrect usage: %s', async (code, text, make) => {
    const started = testJobs((await make()) as never);
    await expect(started).rejects.toMatchObject({ code, message: expect.stringContaining(text) });
  });
});
