/** `npx sidelane adopt`: the engine takes over the database of the system before it, and keeps that system's promises. */
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { adopt, type Adopted } from '../../src/cli/adopt/adopt.js';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import type { Job } from '../../src/jobs/jobs.types.js';
import { earlierPartition, ids, makeEarlierDatabase } from '../support/earlier_database.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../support/pod.js';
import { schedulePod, Slots } from '../support/schedule_pod.js';

const MINUTE = 60_000;
let db: TestDatabase;
let connection: Connection;
let at: Date;

beforeEach(async () => {
  db = new TestDatabase();
  connection = await mongoose.createConnection(db.uri, { dbName: db.name }).asPromise();
  at = new Date(Date.now() - 5 * MINUTE);
  await makeEarlierDatabase(connection, at);
});
afterEach(async () => {
  await connection.close();
  await db.drop();
});

const run = (write: boolean, onStep?: (doing: string) => unknown): Promise<Adopted[]> =>
  adopt(connection, { write, prefix: '', ...(onStep && { onStep }) });

/** All documents and indexes, without times of the call itself. */
async function everything(): Promise<Record<string, unknown>> {
  const all: Record<string, unknown> = {};
  for (const { name } of await connection.listCollections()) {
    const documents = await connection.collection(name).find().sort({ _id: 1 }).toArray();
    const indexes = await connection.collection(name).listIndexes().toArray();
    all[name] = { documents, indexes: indexes.map((index) => String(index['name'])).sort() };
  }
  return JSON.parse(JSON.stringify(all)) as Record<string, unknown>;
}

const counts = (adopted: readonly Adopted[]): Record<string, number> =>
  Object.fromEntries(adopted.map(({ what, count }) => [what, count]));

const ALL = {
  'waiting jobs': 8,
  'DEAD jobs': 2,
  'running jobs': 2,
  'version counters': 1,
  schedules: 2,
  indexes: 10,
  'jobs in flight': 2,
  partitions: 64,
};

/** What handlers were given, by target. */
class Ran {
  readonly jobs: Job[] = [];

  keysOf(target: string): string[] {
    return this.jobs.filter((job) => job.target === target).map((job) => job.dedupe_key);
  }

  targets() {
    const handler = async (job: Job): Promise<void> => void this.jobs.push(job);
    return [
      { name: 'once', lane: 'fast', handler } as const,
      { name: 'again', lane: 'fast', delivery_mode: 'at_least_once', handler } as const,
      { name: 'report', lane: 'long', handler } as const,
    ];
  }
}

async function drain(pod: TestPod): Promise<void> {
  await pod.leases.heartbeat();
  await pod.sweeper.sweep();
  await pod.drain();
}

describe('a boot on the earlier system’s database', () => {
  it('is refused, names the way out, and makes no index', async () => {
    const before = await everything();
    const failed = (await db.pod({ partitions: 64 }).catch((error: unknown) => error)) as Error;
    expect(failed).toMatchObject({ name: 'BootError', code: 'not_adopted' });
    expect(failed.message).toContain('Stop all pods of the old system and run `npx sidelane adopt`');
    expect(await everything()).toEqual(before);
  });
});

describe('adopt', () => {
  it('says first what it would change, and writes nothing', async () => {
    const before = await everything();
    expect(counts(await run(false))).toEqual(ALL);
    expect(await everything()).toEqual(before);
  });

  it('leaves a database on which the engine keeps order and at-most-once', async () => {
    expect(counts(await run(true))).toEqual(ALL);
    const ran = new Ran();
    const clock = new FakeClock(Date.now());
    const slots = new Slots();
    const { pod, row } = await schedulePod(db, {
      clock,
      jobs: { partitions: 64 },
      declare: [
        slots.declaration('nightly', '0 1 * * *', { timezone: '+07:00' }),
        slots.declaration('weekly', '0 1 * * 1', { timezone: '+07:00' }),
      ],
      targets: ran.targets(),
    });
    expect(await row('nightly')).toMatchObject({ enabled: true, next_run_at: at, timezone: '+07:00' });
    expect(await row('weekly')).toMatchObject({ enabled: false, cron_override: '0 2 * * 1', next_run_at: at });

    await drain(pod);
    expect(ran.keysOf('once').sort()).toEqual(['K1:1', 'K1:2', 'K1:3', 'no-key', 'settled']);
    expect(ran.keysOf('once').filter((key) => key.startsWith('K1'))).toEqual(['K1:1', 'K1:2', 'K1:3']);
    expect(ran.keysOf('again')).toEqual(['sent-again']);
    expect(ran.keysOf('report').sort()).toEqual(['ran', 'waits']);
    expect(slots.runs).toHaveLength(1); // began before its pod died: it is not too late
    expect(ran.jobs.find((job) => job.dedupe_key === 'no-key')!.payload).toEqual({
      at: at.toISOString(),
      id: ids.settled.toHexString(),
    });
    const left = await pod.jobs.find({}, { sort: { dedupe_key: 1 } }).toArray();
    expect(left.map(({ dedupe_key, status, death }) => [dedupe_key, status, death?.class])).toEqual([
      ['K3', 'DEAD', 'answered'],
      ['K7', 'DEAD', 'unknown'],
      ['sent-once', 'DEAD', 'taken_over'],
    ]);
    expect(await inTransaction(pod.connection, () => pod.sideEffect.nextVersion('K1'))).toBe(4);
  });

  it('killed at any point, it is refused by the boot, and the next call does the rest', async () => {
    for (const [last, times] of Object.entries({ jobs: 1, counters: 1, schedules: 1, indexes: 3, partitions: 1 })) {
      let left = times;
      const killed = run(true, (doing) => {
        if (doing === last && --left === 0) throw new Error(`killed before ${last}`);
      });
      await expect(killed).rejects.toThrow(`killed before ${last}`);
      await expect(db.pod({ partitions: 64 })).rejects.toMatchObject({ code: 'not_adopted' });
    }
    expect(counts(await run(true))).toEqual({ 'jobs in flight': 2, partitions: 64 });
    expect(await run(true)).toEqual([]);
    const ran = new Ran();
    await drain(await db.pod({ partitions: 64 }, ran.targets(), new FakeClock(Date.now())));
    expect(ran.keysOf('once').filter((key) => key.startsWith('K1'))).toEqual(['K1:1', 'K1:2', 'K1:3']);
  });

  it.each([
    ['a heartbeat', () => connection.collection('job_workers').updateOne({}, { $set: { heartbeat_at: new Date() } })],
    [
      'a partition',
      () =>
        connection
          .collection('job_partitions')
          .updateOne({ partition: 5 }, { $set: { owner: 'old', lease_until: new Date(Date.now() + MINUTE) } }),
    ],
  ])('writes nothing while a pod of the old system has %s', async (_, lives) => {
    await lives();
    const before = await everything();
    await expect(run(true)).rejects.toMatchObject({ code: 'old_pods_live', message: expect.stringContaining('old') });
    expect(await everything()).toEqual(before);
  });

  it('a pod that comes back in the middle keeps its partitions, and the database stays refused', async () => {
    const live = { owner: 'old', lease_until: new Date(Date.now() + MINUTE) };
    const partitions = connection.collection('job_partitions');
    const back = (doing: string): unknown =>
      doing === 'partitions' && partitions.updateOne({ partition: 5 }, { $set: live });
    await expect(run(true, back)).rejects.toMatchObject({ code: 'old_pods_live' });
    expect(await partitions.countDocuments({ rev: { $exists: true } })).toBe(0);
  });

  it('writes nothing while there are documents that the old system never ran', async () => {
    await connection.collection('jobs').insertOne({ topic: 'orders', dedupe_key: 'older' });
    await expect(run(true)).rejects.toMatchObject({ code: 'unread_rows' });
    expect(await connection.collection('jobs').countDocuments({ order_key: { $exists: true } })).toBe(0);
  });

  it.each([
    [
      'schedules of the host',
      async () => {
        await connection.dropDatabase();
        await connection.collection('schedules').insertOne({ code: 'early shift', who: 'Ann' });
      },
      'schedules holds documents without the field cron',
    ],
    [
      'an engine that had no system before it',
      async () => {
        await connection.dropDatabase();
        const pod = await db.pod({ partitions: 4 }, new Ran().targets());
        await pod.sideEffect.enqueue('once', { n: 1 }, { key: 'K1' });
        await pod.close();
      },
      'its engine has 4 partitions',
    ],
  ])('leaves alone: %s', async (_, make, why) => {
    await make();
    const before = await everything();
    await expect(run(true)).rejects.toMatchObject({ code: 'other_database', message: expect.stringContaining(why) });
    expect(await everything()).toEqual(before);
  });

  it('takes in what a forgotten pod enqueues later, beside the running engine', async () => {
    await run(true);
    const ran = new Ran();
    const pod = await db.pod({ partitions: 64 }, ran.targets(), new FakeClock(Date.now()));
    await drain(pod);
    const late = { status: 'PENDING', attempts: 0, version: 4, next_run_at: at, partition: earlierPartition('K1') };
    await connection
      .collection('jobs')
      .insertOne({ ...late, target: 'once', code: 'once', lane: 'fast', key: 'K1', dedupe_key: 'K1:4' });
    await (await db.pod({ partitions: 64 }, ran.targets(), new FakeClock(Date.now()))).close(); // it keeps no pod from booting
    expect(counts(await run(true))).toEqual({ 'waiting jobs': 1 });
    await pod.drain();
    expect(ran.keysOf('once')).toContain('K1:4');
  });
});
