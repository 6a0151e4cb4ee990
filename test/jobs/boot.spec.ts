/**
 * The boot, on databases in every state: away, empty with many pods at once, with indexes that conflict or cannot be
 * built, prepared by a pod that was configured otherwise.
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
import { isDatabaseAway, untilThere } from '../../src/common/mongo/unavailable.js';
import { leaveConnection, openClient, prepareDatabase } from '../../src/jobs/boot.js';
import { JOBS_DEFAULTS } from '../../src/jobs/jobs.options.js';
import { JOB_INDEXES } from '../../src/jobs/store/jobs.schema.js';
import { testJobs } from '../../src/testing/index.js';
import { Host } from '../support/host/host.js';
import { realClock } from '../support/real_clock.js';
import { TcpProxy } from '../support/tcp_proxy.js';
import { waitFor } from '../support/wait_for.js';

const PARTITIONS = 8;
let admin: Connection;
let db: string;
let connection: Connection;
const opened: { close(): Promise<unknown> }[] = [];

function hostModule(options: JobsModuleOptions = {}, uri = process.env['MONGO_URI']!, mongooseOptions = {}): Type {
  @Module({
    imports: [
      MongooseModule.forRoot(uri, { dbName: db, retryAttempts: 1, ...mongooseOptions }),
      JobsModule.forRoot({ partitions: PARTITIONS, workers: 'manual', ...options }),
    ],
  })
  class HostModule {}
  return HostModule;
}

async function boot(module: Type): Promise<INestApplicationContext> {
  const app = await NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });
  opened.push(app);
  return app;
}

const indexNames = async (): Promise<string[]> =>
  (await connection.collection('jobs').listIndexes().toArray()).map(({ name }) => name as string).sort();
const mongoPort = (): number => Number(/:(\d+)/.exec(process.env['MONGO_URI']!.replace('mongodb:', ''))![1]);
const through = (proxy: TcpProxy): string => `mongodb://127.0.0.1:${proxy.port}/?directConnection=true`;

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

describe('a boot while the database is away', () => {
  it('says so, tries again, and serves when it is back: nobody has to start the pod again', async () => {
    openDatabase();
    const proxy = await openProxy('refuse');
    const host = Host.start({
      db,
      uri: through(proxy),
      mongoose: { serverSelectionTimeoutMS: 300, retryDelay: 200, retryAttempts: 300 },
    });
    opened.push({ close: () => host.kill() });
    await host.child.said('Unable to connect to the database. Retrying (3)');
    proxy.become('pass');
    const answer = await fetch(`${await host.up()}/jobs`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ target: 'fast:at_least_once', dedupe_key: 'one' }),
    });
    expect(answer.status).toBe(201);
    await waitFor('the row run', () => host.said('ended').length === 1, 20_000);
    expect(host.said('UNHANDLED')).toEqual([]);
  }, 60_000);

  it('goes away in the middle of it: says so, waits, and goes on', async () => {
    openDatabase();
    const proxy = await openProxy('pass');
    const lost = proxy.becomeAt('createIndexes\0', 'refuse');
    const host = Host.start({ db, uri: through(proxy), mongoose: { serverSelectionTimeoutMS: 300 } });
    opened.push({ close: () => host.kill() });
    await lost;
    await host.child.said('boot waits for the database');
    proxy.become('pass');
    await host.up();
    expect(await indexNames()).toEqual(expect.arrayContaining(JOB_INDEXES.map(({ name }) => name)));
    expect(host.said('UNHANDLED')).toEqual([]);
  }, 60_000);

  it.each([
    ['indexes of the schedules are made', 'createIndexes\0\x0a\0\0\0schedules\0'],
    ['schedules are synced', 'insert\0\x0a\0\0\0schedules\0'],
  ])(
    'goes away while the %s: says so, waits, and goes on',
    async (_, command) => {
      openDatabase();
      const proxy = await openProxy('pass');
      const lost = proxy.becomeAt(command, 'refuse');
      const mongooseOptions = { serverSelectionTimeoutMS: 300 };
      const env = { SCHEDULE: '0 0 * * *' };
      const host = Host.start({ db, uri: through(proxy), mongoose: mongooseOptions, env });
      opened.push({ close: () => host.kill() });
      await lost;
      await host.child.said('boot waits for the database');
      proxy.become('pass');
      await host.up();
      expect(await connection.collection('schedules').countDocuments({ code: 'nothing' })).toBe(1);
      expect(host.said('UNHANDLED')).toEqual([]);
    },
    60_000,
  );

  it('goes away before the engine has connections of its own: says so, waits, and goes on', async () => {
    openDatabase();
    const proxy = await openProxy('pass');
    const mongooseOptions = { dbName: db, serverSelectionTimeoutMS: 300 };
    const config = { ...JOBS_DEFAULTS, partitions: PARTITIONS };
    const patience = { clock: await realClock(), forMs: 30_000, everyMs: 20, onAway: () => undefined };
    const host = await untilThere(
      () => mongoose.createConnection(through(proxy), mongooseOptions).asPromise(),
      patience, // on a busy machine 300 ms may be too little
    );
    opened.push(host);
    const events = new JobsEvents();
    const collections = await prepareDatabase(host, config, events);
    proxy.become('refuse');
    events.on(({ type }) => void (type === 'boot_waits' && proxy.become('pass')));
    const client = await openClient(host, collections, config, events);
    opened.push(client);
    expect(await client.db(db).collection('job_partitions').countDocuments()).toBe(PARTITIONS);
  });

  it('of schedules, that failed, may be tried again on the same connection', async () => {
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
    class HostModule {}
    await connection.collection('schedules').createIndex({ next_run_at: 1 }, { name: 'code' });
    await expect(boot(HostModule)).rejects.toMatchObject({ code: 'index_conflict' });
    await connection.collection('schedules').dropIndexes();
    leaveConnection(shared); // what of the engine had come up
    await boot(HostModule);
  });

  it('for longer than boot_wait_ms: the boot fails with the error of the database', async () => {
    openDatabase();
    const proxy = await openProxy('pass');
    const lost = proxy.becomeAt('createIndexes\0', 'refuse');
    // On a busy machine the first connection may need a few of these.
    const impatient = { serverSelectionTimeoutMS: 300, retryAttempts: 300, retryDelay: 50 };
    const failed = boot(hostModule({ boot_wait_ms: 1_500 }, through(proxy), impatient)).then(
      () => 'booted',
      (error: unknown) => error,
    );
    await lost;
    const error = await failed;
    expect(isDatabaseAway(error)).toBe(true);
    expect(error).not.toBeInstanceOf(BootError);
  }, 60_000);

  it('waits for no other error, and not beyond its time', async () => {
    openDatabase();
    const clock = new DatabaseClock(async () => new Date());
    const told: number[] = [];
    const patience = { clock, forMs: 100, everyMs: 20, onAway: (_: unknown, left: number) => void told.push(left) };
    const conflict = Object.assign(new Error('conflict'), { code: 85 });
    await expect(untilThere(() => Promise.reject(conflict), patience)).rejects.toBe(conflict);
    expect(told).toEqual([]);
    const away = Object.assign(new Error('stepped down'), { code: 10107 });
    await expect(untilThere(() => Promise.reject(away), patience)).rejects.toBe(away);
    expect(told.length).toBeGreaterThanOrEqual(1);
    expect(told.length).toBeLessThanOrEqual(5);
  });
});

describe('eight pods at once on an empty database', () => {
  it('all come up, and there is one of everything', async () => {
    openDatabase();
    const apps = await Promise.all(Array.from({ length: 8 }, () => boot(hostModule())));
    expect(apps).toHaveLength(8);
    expect(await indexNames()).toEqual(['_id_', ...JOB_INDEXES.map(({ name }) => name)].sort());
    const rows = await connection.collection('job_partitions').find().toArray();
    expect(rows.map((row) => row['partition'] as number).sort((a, b) => a - b)).toEqual([...Array(PARTITIONS).keys()]);
    expect(await connection.collection('job_meta').countDocuments()).toBe(1);
  }, 60_000);
});

describe('a boot that cannot trust the database', () => {
  /** Nothing of the engine runs, and the message says what to do. */
  async function expectRefused(
    error: { code: string; message: RegExp },
    options: JobsModuleOptions = {},
    uri?: string,
  ): Promise<void> {
    const failed = await boot(hostModule({ workers: 'on', ...options }, uri)).catch((thrown: unknown) => thrown);
    expect(failed).toBeInstanceOf(BootError);
    expect(failed).toMatchObject({ code: error.code });
    expect((failed as Error).message).toMatch(error.message);
    expect(await connection.collection('job_workers').countDocuments()).toBe(0);
    expect(await connection.collection('job_partitions').countDocuments({ owner: { $ne: null } })).toBe(0);
  }

  it('a server without a replica set: it has no transactions, and the message says how to make it one', async () => {
    openDatabase();
    const proxy = await openProxy('pass');
    const hello = Buffer.from('setName\0');
    proxy.answer = (chunk) => {
      const at = chunk.indexOf(hello);
      if (at >= 0) chunk.write('another', at);
      return chunk;
    };
    const message = /no transactions: [^]+mongod --replSet rs0[^]+docker run .+ --replSet rs0[^]+rs\.initiate\(/;
    await expectRefused({ code: 'no_replica_set', message }, {}, through(proxy));
    expect(await connection.listCollections()).toEqual([]);
  });

  it('an index of our name with other keys: it is named, with what to do', async () => {
    openDatabase();
    await connection.collection('jobs').createIndex({ target: 1 }, { name: 'due_fast' });
    await expectRefused({ code: 'index_conflict', message: /jobs: index due_fast: .*Drop it/ });
  });

  it.each([
    ['other keys', { created_at: 1 }],
    ['another delay', { expire_at: 1 }],
  ] as const)('a TTL index of our name with %s: it stays as it is, or documents would go', async (_, key) => {
    openDatabase();
    const history = connection.collection('job_history');
    await history.createIndex(key, { name: 'expiry', expireAfterSeconds: 3_600 });
    await expectRefused({ code: 'index_conflict', message: /job_history: index expiry: .*Drop it/ });
    expect(await history.listIndexes().toArray()).toContainEqual(
      expect.objectContaining({ name: 'expiry', key, expireAfterSeconds: 3_600 }),
    );
  });

  it('a unique index that is not unique', async () => {
    openDatabase();
    await connection.collection('jobs').createIndex({ dedupe_key: 1, target: 1 }, { name: 'dedupe' });
    await expectRefused({
      code: 'index_conflict',
      message: /jobs: index dedupe: unique is false, expected true/,
    });
  });

  it('our keys under another name', async () => {
    openDatabase();
    await connection.collection('jobs').createIndex({ status: 1, _id: -1 }, { name: 'somebody_else' });
    await expectRefused({
      code: 'index_conflict',
      message: /jobs: index admin: its keys are taken by index somebody_else\. Drop it/,
    });
  });

  it('rows that break a unique index: it cannot be built, and the rows are told', async () => {
    openDatabase();
    const row = { target: 't', lane: 'fast', partition: 0, dedupe_key: 'twice' };
    await connection.collection('jobs').insertMany([{ ...row }, { ...row }]);
    await expectRefused({
      code: 'index_duplicates',
      message: /jobs: rows that are already there break a unique index/,
    });
  });

  it('prepared with another partition count: a pod that is configured otherwise does not start', async () => {
    openDatabase();
    await (await boot(hostModule())).close();
    opened.length = 0;
    const error = { code: 'partition_count', message: /set up with 8 partitions, this pod is configured with 16/ };
    await expectRefused(error, { partitions: 16 });
  });

  it('after what was wrong is put right, the same process can boot', async () => {
    openDatabase();
    await connection.collection('jobs').createIndex({ target: 1 }, { name: 'due_fast' });
    await expectRefused({ code: 'index_conflict', message: /due_fast/ });
    await connection.collection('jobs').dropIndex('due_fast');
    const app = await boot(hostModule());
    expect(app.get(JobsEvents)).toBeDefined();
  });
});

describe('a database in which `testJobs` has put off what expires', () => {
  const expiries = async (): Promise<unknown[]> => {
    const names = ['jobs', 'job_debounces', 'job_history', 'job_rate_limits'];
    const indexes = await Promise.all(names.map((name) => connection.collection(name).listIndexes().toArray()));
    return indexes.map((each) => each.find(({ name }) => name === 'expiry')?.['expireAfterSeconds']);
  };
  beforeEach(async () => {
    openDatabase();
    await (await testJobs(Test.createTestingModule({ imports: [hostModule()] }))).close();
  });

  it('is set right by the next boots, however many at once', async () => {
    expect(await expiries()).not.toContain(0);
    await Promise.all(Array.from({ length: 4 }, () => boot(hostModule())));
    expect(await expiries()).toEqual([0, 0, 0, 0]);
  });

  it('while somebody’s transaction holds its jobs: the boot ends soon, and says which index it is', async () => {
    const client = await new mongoose.mongo.MongoClient(process.env['MONGO_URI']!).connect();
    opened.push(client);
    const session = client.startSession();
    session.startTransaction();
    await client.db(db).collection('jobs').insertOne({ dedupe_key: 'one' }, { session });
    await expect(boot(hostModule())).rejects.toMatchObject({
      code: 'index_conflict',
      message: expect.stringContaining('jobs: index expiry'),
    });
    await session.commitTransaction(); // it was not the server that ended it, after a minute
  });
});

describe('two forRoot()', () => {
  it('on one connection are one too many: the second is refused, wherever it was imported', async () => {
    openDatabase();
    @Module({ imports: [hostModule(), JobsModule.forRoot({ partitions: PARTITIONS, workers: 'off' })] })
    class Twice {}
    await expect(boot(Twice)).rejects.toMatchObject({ code: 'two_engines' });
  });
});

describe("a host's connection string", () => {
  beforeEach(openDatabase);
  const uriWith = (options: string): string => `${process.env['MONGO_URI']}&${options}`;

  it('that reads from secondaries has no say in its transactions: jobs with dedupe keys join them', async () => {
    const app = await boot(hostModule({}, uriWith('readPreference=secondaryPreferred')));
    app.get(JobTargetsRegistry).register({ name: 't:t', lane: 'fast', handler: async () => undefined });
    const items = ['a', 'b'].map((dedupe_key) => ({ target: 't:t', payload: 1, dedupe_key }));
    const host = app.get<Connection>(getConnectionToken());
    await host.transaction((session) => app.get(SideEffectService).enqueueMany(items, { session }));
    expect(await connection.collection('jobs').countDocuments()).toBe(2);
  });

  it.each([
    ['w=1', 1],
    ['w=majority', 0],
  ])('with %s is warned of %i thing', async (options, times) => {
    const warned: string[] = [];
    const silent = (): void => undefined;
    const logger = { log: silent, error: silent, warn: (line: string) => void warned.push(line) };
    const app = await NestFactory.createApplicationContext(hostModule({}, uriWith(options)), { logger });
    opened.push(app);
    expect(warned.filter((line) => line.includes('"code":"weak_commits"'))).toHaveLength(times);
  });
});
