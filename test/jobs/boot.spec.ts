/**
 * Tests startup with an unavailable database, with many pods on an empty database, with conflicting indexes, and with a
 * database that was set up with different options.
 */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Global, Module, type INestApplicationContext, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import { Test } from '@nestjs/testing';
import mongoose, { type Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import {
  BootError,
  JobsEvents,
  JobsModule,
  JobTargetsRegistry,
  SideEffectService,
  type JobsModuleOptions,
} from '../../src/index.js';
import { SchedulesModule } from '../../src/entries/schedules.js';
import { DatabaseClock } from '../../src/common/ports/clock.js';
import { isDatabaseUnavailable, retryWhileUnavailable } from '../../src/common/mongo/database_unavailable.js';
import { unregisterEngine, openClient, prepareDatabase } from '../../src/jobs/prepare_database.js';
import { JOBS_DEFAULTS } from '../../src/jobs/jobs.options.js';
import { JOB_INDEXES } from '../../src/jobs/store/jobs.schema.js';
import { testJobs } from '../../src/testing/index.js';
import { AppProcess } from '../support/app_process/spawn_shutdown_test_app.js';
import { realClock } from '../support/real_clock.js';
import { TcpProxy } from '../support/tcp_proxy.js';
import { waitFor } from '../support/wait_for.js';

const PARTITIONS = 8;
let admin: Connection;
let db: string;
let connection: Connection;
const opened: { close(): Promise<unknown> }[] = [];

function appModule(options: JobsModuleOptions = {}, uri = process.env['MONGO_URI']!, mongooseOptions = {}): Type {
  @Module({
    imports: [
      MongooseModule.forRoot(uri, { dbName: db, retryAttempts: 1, ...mongooseOptions }),
      JobsModule.forRoot({ partitions: PARTITIONS, workers: 'manual', ...options }),
    ],
  })
  class AppModule {}
  return AppModule;
}

async function boot(module: Type): Promise<INestApplicationContext> {
  const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
  opened.push(app);
  return app;
}

const indexNames = async (): Promise<string[]> =>
  (await connection.collection('jobs').listIndexes().toArray()).map(({ name }) => name as string).sort();
const mongoPort = (): number => Number(/:(\d+)/.exec(process.env['MONGO_URI']!.replace('mongodb:', ''))![1]);
const proxyUri = (proxy: TcpProxy): string => `mongodb://127.0.0.1:${proxy.port}/?directConnection=true`;

async function openProxy(network: 'pass' | 'refuse'): Promise<TcpProxy> {
  const proxy = await TcpProxy.open(mongoPort(), network);
  opened.push(proxy);
  return proxy;
}

beforeAll(async () => {
  admin = await mongoose.createConnection(process.env['MONGO_URI']!).asPromise();
});
function openDatabase(): void {
  db = `t_${randomUUID().slice(0, 12).replaceAll('-', '')}`;
  connection = admin.useDb(db, { useCache: true });
}
afterEach(async () => {
  for (const each of opened.splice(0).reverse()) await each.close();
  await connection.dropDatabase();
});
afterAll(() => admin.close());

describe('startup while the database is unavailable', () => {
  it('logs, retries, and runs jobs once the database is back, without a restart', async () => {
    openDatabase();
    const proxy = await openProxy('refuse');
    const host = AppProcess.start({
      db,
      uri: proxyUri(proxy),
      mongoose: { serverSelectionTimeoutMS: 300, retryDelay: 200, retryAttempts: 300 },
    });
    opened.push({ close: () => host.kill() });
    await host.child.waitForOutput('Unable to connect to the database. Retrying (3)');
    proxy.setMode('pass');
    const response = await fetch(`${await host.waitUntilListening()}/jobs`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ target: 'fast:at_least_once', dedupe_key: 'one' }),
    });
    expect(response.status).toBe(201);
    await waitFor('the job has run', () => host.detailsOf('ended').length === 1, 20_000);
    expect(host.detailsOf('UNHANDLED')).toEqual([]);
  }, 60_000);

  it('logs, waits and continues after an outage during index creation', async () => {
    openDatabase();
    const proxy = await openProxy('pass');
    const lost = proxy.setModeOnBytes('createIndexes\0', 'refuse');
    const host = AppProcess.start({ db, uri: proxyUri(proxy), mongoose: { serverSelectionTimeoutMS: 300 } });
    opened.push({ close: () => host.kill() });
    await lost;
    await host.child.waitForOutput('boot waits for the database');
    proxy.setMode('pass');
    await host.waitUntilListening();
    expect(await indexNames()).toEqual(expect.arrayContaining(JOB_INDEXES.map(({ name }) => name)));
    expect(host.detailsOf('UNHANDLED')).toEqual([]);
  }, 60_000);

  it.each([
    ['schedule indexes are created', 'createIndexes\0\x0a\0\0\0schedules\0'],
    ['schedules are synced', 'insert\0\x0a\0\0\0schedules\0'],
  ])(
    'logs, waits and continues after an outage while the %s',
    async (_, command) => {
      openDatabase();
      const proxy = await openProxy('pass');
      const lost = proxy.setModeOnBytes(command, 'refuse');
      const mongooseOptions = { serverSelectionTimeoutMS: 300 };
      const env = { SCHEDULE: '0 0 * * *' };
      const host = AppProcess.start({ db, uri: proxyUri(proxy), mongoose: mongooseOptions, env });
      opened.push({ close: () => host.kill() });
      await lost;
      await host.child.waitForOutput('boot waits for the database');
      proxy.setMode('pass');
      await host.waitUntilListening();
      expect(await connection.collection('schedules').countDocuments({ code: 'nothing' })).toBe(1);
      expect(host.detailsOf('UNHANDLED')).toEqual([]);
    },
    60_000,
  );

  it("reports, waits and continues after an outage before the engine's client connects", async () => {
    openDatabase();
    const proxy = await openProxy('pass');
    const mongooseOptions = { dbName: db, serverSelectionTimeoutMS: 300 };
    const config = { ...JOBS_DEFAULTS, partitions: PARTITIONS };
    const retryOptions = {
      clock: await realClock(),
      timeoutMs: 30_000,
      intervalMs: 20,
      onUnavailable: () => undefined,
    };
    const host = await retryWhileUnavailable(
      () => mongoose.createConnection(proxyUri(proxy), mongooseOptions).asPromise(),
      retryOptions, // on a busy machine, connecting can take more than 300 ms
    );
    opened.push(host);
    const events = new JobsEvents();
    const collections = await prepareDatabase(host, config, events);
    proxy.setMode('refuse');
    events.on(({ type }) => void (type === 'boot_waits' && proxy.setMode('pass')));
    const client = await openClient(host, collections, config, events);
    opened.push(client);
    expect(await client.db(db).collection('job_partitions').countDocuments()).toBe(PARTITIONS);
  });

  it('can be retried on the same connection after SchedulesModule failed to start', async () => {
    openDatabase();
    const shared = await mongoose.createConnection(process.env['MONGO_URI']!, { dbName: db }).asPromise();
    opened.push(shared);
    @Global()
    @Module({ providers: [{ provide: getConnectionToken(), useValue: shared }], exports: [getConnectionToken()] })
    class ConnectionModule {}
    @Module({
      imports: [
        ConnectionModule,
        JobsModule.forRoot({ partitions: PARTITIONS, workers: 'manual' }),
        SchedulesModule.forRoot(),
      ],
    })
    class AppModule {}
    await connection.collection('schedules').createIndex({ next_run_at: 1 }, { name: 'code' });
    await expect(boot(AppModule)).rejects.toMatchObject({ code: 'index_conflict' });
    await connection.collection('schedules').dropIndexes();
    unregisterEngine(shared); // The failed boot had already started `JobsModule` on this connection.
    await boot(AppModule);
  });

  it('fails with the database error after boot_wait_ms', async () => {
    openDatabase();
    const proxy = await openProxy('pass');
    const lost = proxy.setModeOnBytes('createIndexes\0', 'refuse');
    // On a busy machine, the first connection may need several attempts.
    const fastRetries = { serverSelectionTimeoutMS: 300, retryAttempts: 300, retryDelay: 50 };
    const failed = boot(appModule({ boot_wait_ms: 1_500 }, proxyUri(proxy), fastRetries)).then(
      () => 'booted',
      (error: unknown) => error,
    );
    await lost;
    const error = await failed;
    expect(isDatabaseUnavailable(error)).toBe(true);
    expect(error).not.toBeInstanceOf(BootError);
  }, 60_000);

  it('does not retry other errors, and stops retrying after the timeout', async () => {
    openDatabase();
    const clock = new DatabaseClock(async () => new Date());
    const retries: number[] = [];
    const retryOptions = {
      clock,
      timeoutMs: 100,
      intervalMs: 20,
      onUnavailable: (_: unknown, left: number) => void retries.push(left),
    };
    const conflict = Object.assign(new Error('conflict'), { code: 85 });
    await expect(retryWhileUnavailable(() => Promise.reject(conflict), retryOptions)).rejects.toBe(conflict);
    expect(retries).toEqual([]);
    const unavailable = Object.assign(new Error('stepped down'), { code: 10107 });
    await expect(retryWhileUnavailable(() => Promise.reject(unavailable), retryOptions)).rejects.toBe(unavailable);
    expect(retries.length).toBeGreaterThanOrEqual(1);
    expect(retries.length).toBeLessThanOrEqual(5);
  });
});

describe('eight pods that start concurrently on an empty database', () => {
  it('all start, and create each index and partition once', async () => {
    openDatabase();
    const apps = await Promise.all(Array.from({ length: 8 }, () => boot(appModule())));
    expect(apps).toHaveLength(8);
    expect(await indexNames()).toEqual(['_id_', ...JOB_INDEXES.map(({ name }) => name)].sort());
    const docs = await connection.collection('job_partitions').find().toArray();
    expect(docs.map((doc) => doc['partition'] as number).sort((a, b) => a - b)).toEqual([...Array(PARTITIONS).keys()]);
    expect(await connection.collection('job_meta').countDocuments()).toBe(1);
  }, 60_000);
});

describe('startup with an unsuitable database', () => {
  /** Asserts that startup fails with this error, and that the pod neither registers nor takes a partition. */
  async function expectBootError(
    error: { code: string; message: RegExp },
    options: JobsModuleOptions = {},
    uri?: string,
  ): Promise<void> {
    const failed = await boot(appModule({ workers: 'on', ...options }, uri)).catch((thrown: unknown) => thrown);
    expect(failed).toBeInstanceOf(BootError);
    expect(failed).toMatchObject({ code: error.code });
    expect((failed as Error).message).toMatch(error.message);
    expect(await connection.collection('job_workers').countDocuments()).toBe(0);
    expect(await connection.collection('job_partitions').countDocuments({ owner: { $ne: null } })).toBe(0);
  }

  it('rejects a standalone server and explains how to create a replica set', async () => {
    openDatabase();
    const proxy = await openProxy('pass');
    const hello = Buffer.from('setName\0');
    proxy.transformResponse = (chunk) => {
      const at = chunk.indexOf(hello);
      if (at >= 0) chunk.write('another', at);
      return chunk;
    };
    const message = /no transactions: [^]+mongod --replSet rs0[^]+docker run .+ --replSet rs0[^]+rs\.initiate\(/;
    await expectBootError({ code: 'no_replica_set', message }, {}, proxyUri(proxy));
    expect(await connection.listCollections()).toEqual([]);
  });

  it('rejects an index with an engine index name but different keys', async () => {
    openDatabase();
    await connection.collection('jobs').createIndex({ target: 1 }, { name: 'due_fast' });
    await expectBootError({ code: 'index_conflict', message: /jobs: index due_fast: .*Drop the conflicting index/ });
  });

  it.each([
    ['different keys', { created_at: 1 }],
    ['a different expiry', { expire_at: 1 }],
  ] as const)(
    'rejects a TTL index with %s and leaves it unchanged, so that no documents are deleted',
    async (_, key) => {
      openDatabase();
      const history = connection.collection('job_history');
      await history.createIndex(key, { name: 'expiry', expireAfterSeconds: 3_600 });
      await expectBootError({
        code: 'index_conflict',
        message: /job_history: index expiry: .*Drop the conflicting index/,
      });
      expect(await history.listIndexes().toArray()).toContainEqual(
        expect.objectContaining({ name: 'expiry', key, expireAfterSeconds: 3_600 }),
      );
    },
  );

  it('rejects a non-unique index that must be unique', async () => {
    openDatabase();
    await connection.collection('jobs').createIndex({ dedupe_key: 1, target: 1 }, { name: 'dedupe' });
    await expectBootError({
      code: 'index_conflict',
      message: /jobs: index dedupe: unique is false, expected true/,
    });
  });

  it('rejects an index with the same keys but a different name', async () => {
    openDatabase();
    await connection.collection('jobs').createIndex({ status: 1, _id: -1 }, { name: 'somebody_else' });
    await expectBootError({
      code: 'index_conflict',
      message: /jobs: index admin: its keys are taken by index somebody_else\. Drop the conflicting index/,
    });
  });

  it('reports duplicates that prevent a unique index', async () => {
    openDatabase();
    const doc = { target: 't', lane: 'fast', partition: 0, dedupe_key: 'twice' };
    await connection.collection('jobs').insertMany([{ ...doc }, { ...doc }]);
    await expectBootError({
      code: 'index_duplicates',
      message: /jobs: cannot create a unique index because the collection contains duplicates/,
    });
  });

  it('rejects a partition count that differs from the stored count', async () => {
    openDatabase();
    await (await boot(appModule())).close();
    opened.length = 0;
    const error = { code: 'partition_count', message: /set up with 8 partitions, this pod is configured with 16/ };
    await expectBootError(error, { partitions: 16 });
  });

  it('succeeds in the same process after the problem is fixed', async () => {
    openDatabase();
    await connection.collection('jobs').createIndex({ target: 1 }, { name: 'due_fast' });
    await expectBootError({ code: 'index_conflict', message: /due_fast/ });
    await connection.collection('jobs').dropIndex('due_fast');
    const app = await boot(appModule());
    expect(app.get(JobsEvents)).toBeDefined();
  });
});

describe('a database in which `testJobs` has disabled TTL deletion', () => {
  const expiries = async (): Promise<unknown[]> => {
    const names = ['jobs', 'job_debounces', 'job_history', 'job_rate_limits'];
    const indexes = await Promise.all(names.map((name) => connection.collection(name).listIndexes().toArray()));
    return indexes.map((each) => each.find(({ name }) => name === 'expiry')?.['expireAfterSeconds']);
  };
  beforeEach(async () => {
    openDatabase();
    await (await testJobs(Test.createTestingModule({ imports: [appModule()] }))).close();
  });

  it('gets its TTL indexes restored, even by concurrent startups', async () => {
    expect(await expiries()).not.toContain(0);
    await Promise.all(Array.from({ length: 4 }, () => boot(appModule())));
    expect(await expiries()).toEqual([0, 0, 0, 0]);
  });

  it('fails the startup quickly and names the index if a transaction locks the collection', async () => {
    const client = await new mongoose.mongo.MongoClient(process.env['MONGO_URI']!).connect();
    opened.push(client);
    const session = client.startSession();
    session.startTransaction();
    await client.db(db).collection('jobs').insertOne({ dedupe_key: 'one' }, { session });
    await expect(boot(appModule())).rejects.toMatchObject({
      code: 'index_conflict',
      message: expect.stringContaining('jobs: index expiry'),
    });
    // The commit succeeds, which proves that startup did not wait until MongoDB aborted this open transaction.
    await session.commitTransaction();
  });
});

describe('calling forRoot() twice', () => {
  it('fails with two_engines, even from a different module', async () => {
    openDatabase();
    @Module({ imports: [appModule(), JobsModule.forRoot({ partitions: PARTITIONS, workers: 'off' })] })
    class Twice {}
    await expect(boot(Twice)).rejects.toMatchObject({ code: 'two_engines' });
  });
});

describe("the application's connection string", () => {
  beforeEach(openDatabase);
  const uriWith = (options: string): string => `${process.env['MONGO_URI']}&${options}`;

  it('may prefer secondaries without breaking transactional enqueues with dedupe keys', async () => {
    const app = await boot(appModule({}, uriWith('readPreference=secondaryPreferred')));
    app.get(JobTargetsRegistry).register({ name: 't:t', lane: 'fast', handler: async () => undefined });
    const items = ['a', 'b'].map((dedupe_key) => ({ target: 't:t', payload: 1, dedupe_key }));
    const host = app.get<Connection>(getConnectionToken());
    await host.transaction((session) => app.get(SideEffectService).enqueueMany(items, { session }));
    expect(await connection.collection('jobs').countDocuments()).toBe(2);
  });

  it.each([
    ['w=1', 1],
    ['w=majority', 0],
  ])('with %s causes %i weak_commits warnings', async (options, times) => {
    const warned: string[] = [];
    const silent = (): void => undefined;
    const logger = { log: silent, error: silent, warn: (line: string) => void warned.push(line) };
    const app = await NestFactory.createApplicationContext(appModule({}, uriWith(options)), { logger });
    opened.push(app);
    expect(warned.filter((line) => line.includes('"code":"weak_commits"'))).toHaveLength(times);
  });
});
