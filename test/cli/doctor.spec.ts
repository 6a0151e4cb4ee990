/** `npx sidelane doctor`: every fault that it knows is made in a real database, and told with what to do. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection, type mongo } from 'mongoose';
import { command } from '../../src/cli/command.js';
import type { Finding } from '../../src/cli/doctor/findings.js';
import { createIndexes } from '../../src/common/mongo/indexes.js';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import { JOB_INDEXES } from '../../src/jobs/store/jobs.schema.js';
import { openAfterProbe, pauseByAdmin, pauseByEngine, resumeByAdmin } from '../../src/jobs/store/target_pause.store.js';
import { SCHEDULE_INDEXES } from '../../src/schedules/schedules.schema.js';
import { makeEarlierDatabase } from '../support/earlier_database.js';
import { TestDatabase, type TestPod } from '../support/pod.js';

const TARGET = { name: 'orders:announce', lane: 'fast', handler: async () => undefined } as const;
/** One engine for all tests, and another database for those that want none. */
const db = new TestDatabase();
const other = `${db.name}_2`;
let connection: Connection;
let pod: TestPod;
const healthy = new Map<string, mongo.Document[]>();

const of = (name: string): mongo.Collection => connection.db!.collection(name);
const all = async (): Promise<string[]> => (await connection.listCollections()).map(({ name }) => name);

beforeAll(async () => {
  connection = await mongoose.createConnection(db.uri, { dbName: db.name }).asPromise();
  pod = await db.pod({}, [TARGET]);
  await pod.sideEffect.enqueue(TARGET.name, { n: 1 }, { key: 'A' });
  await pod.leases.heartbeat();
  await createIndexes(of('schedules') as never, SCHEDULE_INDEXES);
  for (const name of await all()) healthy.set(name, await of(name).find().toArray());
});
beforeEach(async () => {
  for (const name of await all()) {
    await of(name).deleteMany({});
    const documents = healthy.get(name) ?? [];
    if (documents.length > 0) await of(name).insertMany(documents);
  }
});
afterAll(async () => {
  await connection.useDb(other).dropDatabase();
  await connection.close();
  await db.drop();
});

async function doctor(database = db.name, ...more: string[]): Promise<{ code: number; said: string }> {
  let said = '';
  const say = (text: string): void => void (said += text);
  const code = await command(['doctor', '--db', database, ...more], {
    env: { MONGO_URI: db.uri },
    say,
    complain: say,
  });
  return { code, said };
}

async function findings(database?: string): Promise<Finding[]> {
  const { said } = await doctor(database, '--json');
  return (JSON.parse(said) as { findings: Finding[] }).findings;
}

describe('doctor', () => {
  it('says that all is well, on one screen, with exit code 0', async () => {
    const { code, said } = await doctor();
    expect(said).toMatch(
      /^\w+ on .+, MongoDB .+ UTC\n1 pod \(Node v.+\), 4 of 4 partitions owned\njobs: 1 waiting, .+ 0 DEAD\n\nAll is well\.\n$/,
    );
    expect(code).toBe(0);
  });

  it('tells what is wrong, what it means and what to do, with exit code 1', async () => {
    await of('job_workers').deleteMany({});
    await of('job_partitions').updateMany({}, { $set: { owner: null, lease_until: null } });
    const { code, said } = await doctor();
    expect(said).toContain(
      '1 thing to do:\n\n1. No pod runs the engine\n   Jobs are kept, and wait.\n   -> Start your application.',
    );
    expect(code).toBe(1);
  });

  const job = async (change: mongo.Document): Promise<unknown> => of('jobs').updateOne({}, change);
  const partition = async (number: number, set: object): Promise<unknown> =>
    of('job_partitions').updateOne({ partition: number }, { $set: set });
  const paused = (more: object): Promise<unknown> =>
    of('job_targets').insertOne({ _id: TARGET.name as never, state: 'paused', since: new Date('2026-01-01'), ...more });
  const ago = (ms: number): Date => new Date(Date.now() - ms);
  const nightly = { code: 'nightly', target: 'schedule:nightly', cron: '0 1 * * *', timezone: 'UTC', enabled: true };
  it.each<[code: string, title: string, make: () => Promise<unknown>]>([
    ['unfindable_rows', 'they have no order_key', () => job({ $unset: { order_key: '' } })],
    ['unfindable_rows', 'they have no bytes', () => job({ $unset: { bytes: '' } })],
    ['unfindable_rows', 'they have no next_run_at', () => job({ $set: { next_run_at: null } })],
    ['unfindable_rows', 'their partition is not one of 0 to 3', () => job({ $set: { partition: 4 } })],
    [
      'unfindable_rows',
      'they have no priority',
      async () => {
        await of('job_workers').updateOne({}, { $set: { long_targets: [TARGET.name] } });
        await job({ $set: { lane: 'long', priority: null } });
      },
    ],
    ['unfindable_rows', 'their status is WAITING', () => job({ $set: { status: 'WAITING' } })],
    ['unfindable_rows', 'they run under no claim', () => job({ $set: { status: 'RUNNING' } })],
    ['unknown_targets', 'gone:target', () => job({ $set: { target: 'gone:target' } })],
    ['unknown_targets', 'orders:announce (in the long lane)', () => job({ $set: { lane: 'long' } })],
    ['orphaned_schedules', 'schedule nightly', () => of('schedules').insertOne(nightly)],
    [
      'no_owner',
      'without an owner: 0',
      async () => {
        await partition(0, { lease_until: ago(90_000) });
        await job({ $set: { partition: 0, next_run_at: ago(90_000) } });
      },
    ],
    [
      'no_owner',
      'without an owner: 0',
      async () => {
        await of('job_workers').updateMany({}, { $set: { quiet: { at: ago(20_000), actor: 'ann' } } });
        await partition(0, { owner: null, lease_until: null });
        await job({ $set: { partition: 0, next_run_at: ago(20_000) } });
      },
    ],
    ['backlog', 'Jobs of orders:announce wait too long', () => job({ $set: { next_run_at: ago(600_000) } })],
    ['lease_in_future', 'of pods that are gone: 2', () => partition(2, { owner: 'a pod that died' })],
    [
      'target_down',
      'orders:announce cannot be reached since 2026-01-01 00:00:00 UTC',
      () => paused({ by: 'engine', reason: 'ECONNREFUSED' }),
    ],
    ['target_paused', 'was paused by ann', () => paused({ by: 'admin', actor: 'ann', reason: 'stocktaking' })],
    ['dead_jobs', '1 DEAD job waits for a person', () => job({ $set: { status: 'DEAD' } })],
    ['collection_taken', 'job_audit', () => of('job_audit').insertOne({ title: 'of the host' })],
  ])('%s: %s', async (code, title, make) => {
    await make();
    const { code: exit, said } = await doctor(db.name, '--json');
    expect(JSON.parse(said).findings).toMatchObject([{ code, title: expect.stringContaining(title) }]);
    expect(exit).toBe(1);
  });

  it('calls nobody for what the console says looks after itself', async () => {
    await partition(0, { lease_until: ago(20_000) });
    await job({ $set: { partition: 0, next_run_at: ago(20_000) } });
    expect(await findings()).toMatchObject([{ code: 'no_owner', level: 'note' }]);
    expect((await doctor()).code).toBe(0);

    await partition(0, { lease_until: new Date('2040-01-01') });
    await job({ $set: { next_run_at: ago(600_000) } });
    await paused({ by: 'admin', actor: 'ann', reason: 'until six', since: ago(3_600_000) });
    expect(await findings()).toMatchObject([{ code: 'target_paused', level: 'note' }]);
    await of('job_targets').updateOne({}, { $set: { state: 'open', since: ago(60_000) } });
    expect(await findings()).toEqual([]);
    await of('job_targets').updateOne({}, { $set: { since: ago(300_000) } });
    expect(await findings()).toMatchObject([{ code: 'backlog', level: 'problem' }]);
  });

  it('calls nobody for a short outage after a long pause, nor when it is over', async () => {
    const { collections, connection: host, host: own } = pod;
    const change = (apply: typeof resumeByAdmin, now: Date): Promise<unknown> =>
      inTransaction(host, ({ session }) =>
        apply(session, own, { target: TARGET.name, actor: 'ann', reason: 'upgrade', now }),
      );
    await job({ $set: { next_run_at: ago(7_300_000) } });
    await change(pauseByAdmin, ago(7_260_000));
    await change(resumeByAdmin, ago(60_000));
    const down = { token: 'a', reason: 'ECONNREFUSED', cause: 'row', now: ago(20_000), probe_at: ago(-10_000) };
    await pauseByEngine(collections, TARGET.name, ago(20_000), down);
    expect(await findings()).toMatchObject([{ code: 'target_down', level: 'note' }]);
    expect((await doctor()).code).toBe(0);
    await openAfterProbe(collections, TARGET.name, 'a', { reason: 'answered', now: ago(0) });
    expect(await findings()).toEqual([]);
    await of('job_targets').updateOne({}, { $set: { resumed_at: ago(300_000) } });
    expect(await findings()).toMatchObject([{ code: 'backlog', level: 'problem' }]);
  });

  it('a target that is down, or was paused long ago, and that nothing waits for: good to know, and nothing to do', async () => {
    await of('jobs').deleteMany({});
    for (const by of ['engine', 'admin']) {
      await of('job_targets').deleteMany({});
      await paused({ by, reason: 'ECONNREFUSED' });
      expect(await findings()).toMatchObject([{ level: 'note' }]);
      expect((await doctor()).code).toBe(0);
    }
  });

  it('an index that somebody dropped: told, and no look that would need it', async () => {
    await of('jobs').dropIndex('due_fast');
    expect(await findings()).toMatchObject([
      { code: 'indexes', title: 'Indexes: jobs: index due_fast: it is missing' },
    ]);
    await createIndexes(of('jobs') as never, JOB_INDEXES);
  });

  it('an empty database: perhaps it is the wrong one', async () => {
    expect(await findings(other)).toMatchObject([{ code: 'no_engine', title: expect.stringContaining(other) }]);
    expect(await connection.useDb(other).listCollections()).toEqual([]);
  });

  it('the database of the earlier system: names adopt', async () => {
    await makeEarlierDatabase(connection.useDb(other), new Date());
    expect(await findings(other)).toMatchObject([
      { code: 'not_adopted', todo: expect.stringContaining('npx sidelane adopt') },
    ]);
  });
});

describe('a call that cannot look ends with exit code 2, and says why', () => {
  it.each([
    [['doctor'], {}, 'set MONGO_URI'],
    [['doctr'], {}, 'there is no command "doctr"'],
    [['doctor', '--write'], {}, 'doctor writes nothing'],
    [['doctor', '--perfix', 'x'], {}, '--perfix'],
    [
      ['doctor'],
      { MONGO_URI: 'mongodb://ann:secret@127.0.0.1:1/?serverSelectionTimeoutMS=1500' },
      'ECONNREFUSED 127.0.0.1:1\n',
    ],
    [['doctor'], { MONGO_URI: 'localhost' }, 'cannot connect to MONGO_URI: Invalid scheme'],
  ])('%j %j', async (words, env, why) => {
    let complained = '';
    const complain = (text: string): void => void (complained += text);
    expect(await command(words, { env, say: () => undefined, complain })).toBe(2);
    expect(complained).toContain(why);
    expect(complained).not.toContain('secret');
  });
});
