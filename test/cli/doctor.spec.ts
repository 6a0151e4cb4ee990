/** Creates each kind of problem in a real database and checks how `npx sidelane doctor` reports it. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection, type mongo } from 'mongoose';
import { runCli } from '../../src/cli/run_cli.js';
import type { Finding } from '../../src/cli/doctor/diagnose_problems.js';
import { createIndexes } from '../../src/common/mongo/indexes.js';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import { JOB_INDEXES } from '../../src/jobs/store/jobs.schema.js';
import { openAfterProbe, pauseByAdmin, pauseByEngine, resumeByAdmin } from '../../src/jobs/store/target_pause.store.js';
import { SCHEDULE_INDEXES } from '../../src/schedules/schedules.schema.js';
import { createLegacyDatabase } from '../support/legacy_database.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';

const TARGET = { name: 'orders:announce', lane: 'fast', handler: async () => undefined } as const;
/** All tests share this database and its pod. `other` is the name of a second database, which has no Sidelane data. */
const db = new TestDatabase();
const other = `${db.name}_2`;
let connection: Connection;
let pod: TestPod;
const healthy = new Map<string, mongo.Document[]>();

const collection = (name: string): mongo.Collection => connection.db!.collection(name);
const collectionNames = async (): Promise<string[]> => (await connection.listCollections()).map(({ name }) => name);

beforeAll(async () => {
  connection = await mongoose.createConnection(db.uri, { dbName: db.name }).asPromise();
  pod = await db.pod({}, [TARGET]);
  await pod.sideEffect.enqueue(TARGET.name, { n: 1 }, { key: 'A' });
  await pod.leases.heartbeat();
  await createIndexes(collection('schedules') as never, SCHEDULE_INDEXES);
  for (const name of await collectionNames()) healthy.set(name, await collection(name).find().toArray());
});
beforeEach(async () => {
  for (const name of await collectionNames()) {
    await collection(name).deleteMany({});
    const documents = healthy.get(name) ?? [];
    if (documents.length > 0) await collection(name).insertMany(documents);
  }
});
afterAll(async () => {
  await connection.useDb(other).dropDatabase();
  await connection.close();
  await db.drop();
});

async function doctor(database = db.name, ...more: string[]): Promise<{ code: number; output: string }> {
  let output = '';
  const say = (text: string): void => void (output += text);
  const code = await runCli(['doctor', '--db', database, ...more], {
    env: { MONGO_URI: db.uri },
    print: say,
    printError: say,
  });
  return { code, output };
}

async function findings(database?: string): Promise<Finding[]> {
  const { output } = await doctor(database, '--json');
  return (JSON.parse(output) as { findings: Finding[] }).findings;
}

describe('doctor', () => {
  it('prints a short summary and exits with 0 if there are no problems', async () => {
    const { code, output } = await doctor();
    expect(output).toMatch(
      /^\w+ on .+, MongoDB .+ UTC\n1 pod \(Node v.+\), 4 of 4 partitions owned\njobs: 1 waiting, .+ 0 DEAD\n\nNo problems found\.\n$/,
    );
    expect(code).toBe(0);
  });

  it('prints the problem, its effect and the fix, and exits with 1', async () => {
    await collection('job_workers').deleteMany({});
    await collection('job_partitions').updateMany({}, { $set: { owner: null, lease_until: null } });
    const { code, output } = await doctor();
    expect(output).toContain(
      '1 problem found:\n\n1. No pods are running\n   Jobs wait until a pod starts. None are lost.\n   -> Start your application.',
    );
    expect(code).toBe(1);
  });

  const updateJob = async (change: mongo.Document): Promise<unknown> => collection('jobs').updateOne({}, change);
  const updatePartition = async (number: number, set: object): Promise<unknown> =>
    collection('job_partitions').updateOne({ partition: number }, { $set: set });
  const pauseTarget = (more: object): Promise<unknown> =>
    collection('job_targets').insertOne({
      _id: TARGET.name as never,
      state: 'paused',
      since: new Date('2026-01-01'),
      ...more,
    });
  const ago = (ms: number): Date => new Date(Date.now() - ms);
  const nightly = { code: 'nightly', target: 'schedule:nightly', cron: '0 1 * * *', timezone: 'UTC', enabled: true };
  it.each<[code: string, title: string, make: () => Promise<unknown>]>([
    ['unfindable_rows', 'order_key is missing', () => updateJob({ $unset: { order_key: '' } })],
    ['unfindable_rows', 'the bytes field is missing', () => updateJob({ $unset: { bytes: '' } })],
    ['unfindable_rows', 'next_run_at is missing', () => updateJob({ $set: { next_run_at: null } })],
    ['unfindable_rows', 'partition is not between 0 and 3', () => updateJob({ $set: { partition: 4 } })],
    [
      'unfindable_rows',
      'priority is missing',
      async () => {
        await collection('job_workers').updateOne({}, { $set: { long_targets: [TARGET.name] } });
        await updateJob({ $set: { lane: 'long', priority: null } });
      },
    ],
    ['unfindable_rows', 'unknown status WAITING', () => updateJob({ $set: { status: 'WAITING' } })],
    ['unfindable_rows', 'RUNNING without a claim', () => updateJob({ $set: { status: 'RUNNING' } })],
    ['unknown_targets', 'gone:target', () => updateJob({ $set: { target: 'gone:target' } })],
    ['unknown_targets', 'orders:announce (in the long lane)', () => updateJob({ $set: { lane: 'long' } })],
    ['orphaned_schedules', 'schedule nightly', () => collection('schedules').insertOne(nightly)],
    [
      'no_owner',
      'without an owner: 0',
      async () => {
        await updatePartition(0, { lease_until: ago(90_000) });
        await updateJob({ $set: { partition: 0, next_run_at: ago(90_000) } });
      },
    ],
    [
      'no_owner',
      'without an owner: 0',
      async () => {
        await collection('job_workers').updateMany({}, { $set: { quiet: { at: ago(20_000), actor: 'ann' } } });
        await updatePartition(0, { owner: null, lease_until: null });
        await updateJob({ $set: { partition: 0, next_run_at: ago(20_000) } });
      },
    ],
    ['backlog', 'orders:announce has a backlog', () => updateJob({ $set: { next_run_at: ago(600_000) } })],
    ['lease_in_future', 'to pods that no longer run: 2', () => updatePartition(2, { owner: 'a pod that died' })],
    [
      'target_down',
      'orders:announce has been unreachable since 2026-01-01 00:00:00 UTC',
      () => pauseTarget({ by: 'engine', reason: 'ECONNREFUSED' }),
    ],
    [
      'target_paused',
      'has been paused by ann',
      () => pauseTarget({ by: 'admin', actor: 'ann', reason: 'stocktaking' }),
    ],
    ['dead_jobs', '1 DEAD job needs attention', () => updateJob({ $set: { status: 'DEAD' } })],
    ['collection_taken', 'job_audit', () => collection('job_audit').insertOne({ title: 'of the host' })],
  ])('reports %s: %s', async (code, title, setUp) => {
    await setUp();
    const { code: exit, output } = await doctor(db.name, '--json');
    expect(JSON.parse(output).findings).toMatchObject([{ code, title: expect.stringContaining(title) }]);
    expect(exit).toBe(1);
  });

  it('reports temporary conditions as notes, like the console', async () => {
    await updatePartition(0, { lease_until: ago(20_000) });
    await updateJob({ $set: { partition: 0, next_run_at: ago(20_000) } });
    expect(await findings()).toMatchObject([{ code: 'no_owner', level: 'note' }]);
    expect((await doctor()).code).toBe(0);

    await updatePartition(0, { lease_until: new Date('2040-01-01') });
    await updateJob({ $set: { next_run_at: ago(600_000) } });
    await pauseTarget({ by: 'admin', actor: 'ann', reason: 'until six', since: ago(3_600_000) });
    expect(await findings()).toMatchObject([{ code: 'target_paused', level: 'note' }]);
    await collection('job_targets').updateOne({}, { $set: { state: 'open', since: ago(60_000) } });
    expect(await findings()).toEqual([]);
    await collection('job_targets').updateOne({}, { $set: { since: ago(300_000) } });
    expect(await findings()).toMatchObject([{ code: 'backlog', level: 'problem' }]);
  });

  it('reports no problem during or after a short outage that follows a long pause', async () => {
    const { collections, connection: host, host: own } = pod;
    const change = (apply: typeof resumeByAdmin, now: Date): Promise<unknown> =>
      inTransaction(host, ({ session }) =>
        apply(session, own, { target: TARGET.name, actor: 'ann', reason: 'upgrade', now }),
      );
    await updateJob({ $set: { next_run_at: ago(7_300_000) } });
    await change(pauseByAdmin, ago(7_260_000));
    await change(resumeByAdmin, ago(60_000));
    const down = { token: 'a', reason: 'ECONNREFUSED', cause: 'row', now: ago(20_000), probe_at: ago(-10_000) };
    await pauseByEngine(collections, TARGET.name, ago(20_000), down);
    expect(await findings()).toMatchObject([{ code: 'target_down', level: 'note' }]);
    expect((await doctor()).code).toBe(0);
    await openAfterProbe(collections, TARGET.name, 'a', { reason: 'answered', now: ago(0) });
    expect(await findings()).toEqual([]);
    await collection('job_targets').updateOne({}, { $set: { resumed_at: ago(300_000) } });
    expect(await findings()).toMatchObject([{ code: 'backlog', level: 'problem' }]);
  });

  it('reports an unreachable or long-paused target as a note if it has no waiting jobs', async () => {
    await collection('jobs').deleteMany({});
    for (const by of ['engine', 'admin']) {
      await collection('job_targets').deleteMany({});
      await pauseTarget({ by, reason: 'ECONNREFUSED' });
      expect(await findings()).toMatchObject([{ level: 'note' }]);
      expect((await doctor()).code).toBe(0);
    }
  });

  it('reports a missing index and skips the queries that need it', async () => {
    await collection('jobs').dropIndex('due_fast');
    expect(await findings()).toMatchObject([
      { code: 'indexes', title: 'Indexes: jobs: index due_fast: it is missing' },
    ]);
    await createIndexes(collection('jobs') as never, JOB_INDEXES);
  });

  it('reports an empty database and creates nothing in it', async () => {
    expect(await findings(other)).toMatchObject([{ code: 'no_engine', title: expect.stringContaining(other) }]);
    expect(await connection.useDb(other).listCollections()).toEqual([]);
  });

  it('suggests adopt for a legacy database', async () => {
    await createLegacyDatabase(connection.useDb(other), new Date());
    expect(await findings(other)).toMatchObject([
      { code: 'not_adopted', todo: expect.stringContaining('npx sidelane adopt') },
    ]);
  });
});

describe('a command that cannot run', () => {
  it.each([
    [['doctor'], {}, 'set MONGO_URI'],
    [['doctr'], {}, 'unknown command "doctr"'],
    [['doctor', '--write'], {}, 'doctor has no --write'],
    [['doctor', '--perfix', 'x'], {}, '--perfix'],
    [
      ['doctor'],
      { MONGO_URI: 'mongodb://ann:secret@127.0.0.1:1/?serverSelectionTimeoutMS=1500' },
      'ECONNREFUSED 127.0.0.1:1\n',
    ],
    [['doctor'], { MONGO_URI: 'localhost' }, 'cannot connect to MONGO_URI: Invalid scheme'],
  ])('exits with 2 and prints the reason: %j %j', async (args, env, message) => {
    let stderr = '';
    const complain = (text: string): void => void (stderr += text);
    expect(await runCli(args, { env, print: () => undefined, printError: complain })).toBe(2);
    expect(stderr).toContain(message);
    expect(stderr).not.toContain('secret');
  });
});
