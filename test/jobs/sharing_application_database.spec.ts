/** Tests how the engine shares the application's database: the choice of connection, and collection name conflicts. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Module, type INestApplicationContext, type ModuleMetadata } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { getConnectionToken, getModelToken, MongooseModule } from '@nestjs/mongoose';
import mongoose, { type Connection, type Model } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';
import {
  BootError,
  inTransaction,
  JobsModule,
  JobTargetsRegistry,
  SideEffectService,
  type JobsModuleOptions,
} from '../../src/index.js';
import { SchedulesModule } from '../../src/entries/schedules.js';
import { FastLaneWorker } from '../../src/jobs/fast_lane/fast_lane.worker.js';
import { PartitionLeaseService } from '../../src/jobs/fast_lane/partition_lease.service.js';
import { SchedulesService } from '../../src/schedules/schedules.service.js';
import { provideSchedules } from '../support/in_process_schedule_pod.js';

const uri = process.env['MONGO_URI']!;
let admin: Connection;
let name: string;
const opened: INestApplicationContext[] = [];

beforeAll(async () => void (admin = await mongoose.createConnection(uri).asPromise()));
beforeEach(() => void (name = `t_${randomUUID().slice(0, 12).replaceAll('-', '')}`));
afterEach(async () => {
  for (const app of opened.splice(0)) await app.close();
  for (const each of [name, `${name}_2`]) await admin.useDb(each, { useCache: true }).dropDatabase();
});
afterAll(() => admin.close());

async function boot(imports: ModuleMetadata['imports'], providers: ModuleMetadata['providers'] = []) {
  @Module({ imports: imports!, providers })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
  opened.push(app);
  return app;
}

const collectionsOf = async (db: string): Promise<string[]> =>
  (await admin.useDb(db, { useCache: true }).listCollections()).map((each) => each.name).sort();

describe('with connectionName', () => {
  const engine = { workers: 'manual', partitions: 2 } as const;
  it.each([
    ['forRoot', () => JobsModule.forRoot({ connectionName: 'second', ...engine })],
    ['forRootAsync', () => JobsModule.forRootAsync({ connectionName: 'second', useFactory: () => engine })],
  ])('%s stores jobs and schedules only on the named connection, and joins its transactions', async (_, jobsModule) => {
    const nightly = { code: 'nightly', cron: '0 1 * * *', handler: async () => undefined };
    const app = await boot(
      [
        MongooseModule.forRoot(uri, { dbName: name }),
        MongooseModule.forRoot(uri, { dbName: `${name}_2`, connectionName: 'second' }),
        jobsModule(),
        SchedulesModule.forRoot(),
      ],
      [provideSchedules([nightly])],
    );
    const ran: unknown[] = [];
    const handler = async ({ payload }: { payload: unknown }): Promise<void> => void ran.push(payload);
    app.get(JobTargetsRegistry).register({ name: 'orders:announce', lane: 'fast', handler });
    const second = app.get<Connection>(getConnectionToken('second'));
    await inTransaction(second, async ({ session }) => {
      await second.collection('orders').insertOne({ n: 1 }, { session });
      await app.get(SideEffectService).enqueue('orders:announce', { n: 1 });
    });
    await app.get(PartitionLeaseService).heartbeat();
    await app.get(FastLaneWorker).runOnce();
    expect(ran).toEqual([{ n: 1 }]);
    expect(await second.collection('schedules').countDocuments({ code: 'nightly' })).toBe(1);
    expect(app.get(SchedulesService)).toBeDefined();
    expect(await collectionsOf(`${name}_2`)).toEqual(expect.arrayContaining(['jobs', 'orders', 'schedules']));
    expect(await collectionsOf(name)).toEqual([]);
  });
});

describe('with two connections', () => {
  const first = () => MongooseModule.forRoot(uri, { dbName: name });
  const second = () => MongooseModule.forRoot(uri, { dbName: `${name}_2`, connectionName: 'second' });
  const engine = { workers: 'manual', partitions: 2 } as const;

  it('rejects an enqueue in a transaction on the other connection, and names `connectionName`', async () => {
    const app = await boot([first(), second(), JobsModule.forRoot(engine)]);
    app.get(JobTargetsRegistry).register({ name: 'orders:announce', lane: 'fast', handler: async () => undefined });
    const enqueue = () => app.get(SideEffectService).enqueue('orders:announce', 1);
    const other = app.get<Connection>(getConnectionToken('second'));
    for (const work of [inTransaction(other, enqueue), other.transaction(enqueue)]) {
      await expect(work).rejects.toMatchObject({
        code: 'other_connection',
        message: expect.stringContaining('JobsModule.forRoot({ connectionName })'),
      });
    }
    expect(await app.get<Connection>(getConnectionToken()).collection('jobs').countDocuments()).toBe(0);
  });

  it('rejects an enqueue in a transaction on a connection that is opened later', async () => {
    const app = await boot([first(), JobsModule.forRoot(engine)]);
    app.get(JobTargetsRegistry).register({ name: 'orders:announce', lane: 'fast', handler: async () => undefined });
    const tenant = await mongoose.createConnection(uri, { dbName: `${name}_2` }).asPromise();
    const business = tenant.transaction(() => app.get(SideEffectService).enqueue('orders:announce', 1));
    await expect(business).rejects.toMatchObject({ code: 'other_connection' });
    await tenant.close();
    expect(await app.get<Connection>(getConnectionToken()).collection('jobs').countDocuments()).toBe(0);
  });

  it('fails to start if a model on the other connection uses an engine collection', async () => {
    const connection = MongooseModule.forRoot(uri, { dbName: name, connectionName: 'engine' });
    const vacancies = MongooseModule.forFeature([{ name: 'Job', schema: new mongoose.Schema({ title: String }) }]);
    const jobs = JobsModule.forRoot({ connectionName: 'engine', ...engine });
    await expect(boot([first(), connection, vacancies, jobs])).rejects.toMatchObject({ code: 'collection_taken' });
  });

  it('fails to start with an engine on each connection, and names `connectionName`', async () => {
    const engines = [JobsModule.forRoot(engine), JobsModule.forRoot({ connectionName: 'second', ...engine })];
    await expect(boot([first(), second(), ...engines])).rejects.toMatchObject({
      code: 'two_engines',
      message: expect.stringContaining('use `connectionName` to choose'),
    });
  });

  it.each([
    [undefined, 'no Mongoose connection without a name'],
    ['third', 'no Mongoose connection named third'],
  ])('fails to start if the requested connection (%s) does not exist, and explains the option', async (...wanted) => {
    const [connectionName, message] = wanted;
    await expect(boot([second(), JobsModule.forRoot({ connectionName, ...engine })])).rejects.toMatchObject({
      code: 'no_connection',
      message: expect.stringMatching(new RegExp(`${message}: .*JobsModule\\.forRoot\\(\\{ connectionName: `)),
    });
  });
});

describe('with application collections that have the same names', () => {
  const vacancies = new mongoose.Schema({ title: String, status: String });
  const shifts = new mongoose.Schema({ who: String });
  const engine = (options: JobsModuleOptions = {}): NonNullable<ModuleMetadata['imports']> => [
    MongooseModule.forRoot(uri, { dbName: name, retryAttempts: 1 }),
    JobsModule.forRoot({ workers: 'manual', partitions: 2, ...options }),
    SchedulesModule.forRoot(),
  ];
  const database = (): Connection => admin.useDb(name, { useCache: true });
  const indexesOf = async (collection: string): Promise<string[]> => {
    const found = (await collectionsOf(name)).includes(collection)
      ? await database().collection(collection).listIndexes().toArray()
      : [];
    return found.map((index) => index['name'] as string).filter((index) => index !== '_id_');
  };
  async function expectCollectionTaken(
    imports: ModuleMetadata['imports'],
    collection: string,
    evidence: string,
  ): Promise<void> {
    const failed = await boot(imports).catch((error: unknown) => error);
    expect(failed).toBeInstanceOf(BootError);
    expect(failed).toMatchObject({ code: 'collection_taken', field: 'jobs.collection_prefix' });
    expect((failed as Error).message).toContain(`jobs.collection_prefix: the collection ${collection} `);
    expect((failed as Error).message).toContain(evidence);
  }

  it.each([
    ['jobs', 'Job', vacancies],
    ['schedules', 'Schedule', shifts],
  ])(
    'fails to start before creating indexes if a model uses the empty collection %s',
    async (collection, model, schema) => {
      const models = MongooseModule.forFeature([{ name: model, schema }]);
      await expectCollectionTaken([...engine(), models], collection, `the Mongoose model ${model} uses it`);
      expect(await indexesOf(collection)).toEqual([]);
    },
  );

  it('starts no worker if a conflicting model is registered asynchronously', async () => {
    const late = { name: 'Job', useFactory: () => setTimeout(1_000, vacancies) };
    await expectCollectionTaken(
      [...engine({ workers: 'on' }), MongooseModule.forFeatureAsync([late])],
      'jobs',
      'model Job',
    );
    expect(await database().collection('job_workers').countDocuments()).toBe(0);
  });

  it.each([
    ['jobs', { title: 'Nurse', status: 'open' }, 'without the field target'],
    ['schedules', { who: 'Ann' }, 'without the field code'],
    ['job_targets', { _id: 'Berlin', wanted: 3 }, 'without the field state'],
  ])(
    'fails to start if %s contains an application document, even without a model',
    async (collection, document, evidence) => {
      await database()
        .collection(collection)
        .insertOne(document as object);
      await expectCollectionTaken(engine(), collection, evidence);
      expect(await indexesOf(collection)).toEqual([]);
    },
  );

  it("uses separate collections with a prefix, and leaves the application's collections unchanged", async () => {
    const models = [
      { name: 'Job', schema: vacancies },
      { name: 'Schedule', schema: shifts },
    ];
    const nightly = { code: 'nightly', cron: '0 1 * * *', handler: async () => undefined };
    const imports = [MongooseModule.forFeature(models), ...engine({ collection_prefix: 'engine_' })];
    const app = await boot(imports, [provideSchedules([nightly])]);
    const ran: unknown[] = [];
    const handler = async ({ payload }: { payload: unknown }): Promise<void> => void ran.push(payload);
    app.get(JobTargetsRegistry).register({ name: 'orders:announce', lane: 'fast', handler });
    await app.get<Model<unknown>>(getModelToken('Job')).insertMany([{ title: 'Nurse' }, { title: 'Driver' }]);
    await app.get<Model<unknown>>(getModelToken('Schedule')).insertMany([{ who: 'Ann' }, { who: 'Bob' }]);
    await app.get(SideEffectService).enqueue('orders:announce', { n: 1 });
    await app.get(PartitionLeaseService).heartbeat();
    await app.get(FastLaneWorker).runOnce();
    expect(ran).toEqual([{ n: 1 }]);
    expect(await database().collection('engine_schedules').countDocuments()).toBe(1);
    const others = (await collectionsOf(name)).filter((each) => !each.startsWith('engine_'));
    expect(others).toEqual(['jobs', 'schedules']);
    expect([await indexesOf('jobs'), await indexesOf('schedules')]).toEqual([[], []]);
  });

  it('recognizes its own documents in every state', async () => {
    const at = new Date(0);
    const job = { target: 't', lane: 'fast', partition: 0, code: 't', version: 0, payload: null, attempts: 0 };
    const states = ['PENDING', 'RUNNING', 'DEAD', 'DONE'];
    await database()
      .collection('jobs')
      .insertMany(states.map((status) => ({ ...job, status, dedupe_key: status, next_run_at: at })));
    await database().collection('job_partitions').insertOne({ partition: 0, owner: null, inflight: [], rev: 0 });
    await database().collection('schedules').insertOne({ code: 'nightly', cron: '0 1 * * *', enabled: false });
    await expect(boot(engine())).resolves.toBeDefined();
  });
});
