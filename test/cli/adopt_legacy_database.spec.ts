/** `npx sidelane adopt` converts a legacy database and preserves its ordering and delivery guarantees. */
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { adopt, type Adopted } from '../../src/cli/adopt/convert_legacy_database.js';
import { inTransaction } from '../../src/common/transactions/transaction.js';
import type { Job } from '../../src/jobs/jobs.types.js';
import { legacyPartitionOf, legacyJobIds, createLegacyDatabase } from '../support/legacy_database.js';
import { FakeClock } from '../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../support/test_pod.js';
import { schedulePod, SlotRecorder } from '../support/in_process_schedule_pod.js';

const MINUTE = 60_000;
let db: TestDatabase;
let connection: Connection;
let at: Date;

beforeEach(async () => {
  db = new TestDatabase();
  connection = await mongoose.createConnection(db.uri, { dbName: db.name }).asPromise();
  at = new Date(Date.now() - 5 * MINUTE);
  await createLegacyDatabase(connection, at);
});
afterEach(async () => {
  await connection.close();
  await db.drop();
});

const run = (write: boolean, onStep?: (step: string) => unknown): Promise<Adopted[]> =>
  adopt(connection, { write, prefix: '', ...(onStep && { onStep }) });

/** Returns all documents and index names, for before-and-after comparisons. */
async function snapshot(): Promise<Record<string, unknown>> {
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

const EXPECTED_COUNTS = {
  'waiting jobs': 8,
  'DEAD jobs': 2,
  'running jobs': 2,
  'version counters': 1,
  schedules: 2,
  indexes: 10,
  'jobs in flight': 2,
  partitions: 64,
};

/** Records the jobs that the handlers receive. */
class JobRecorder {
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

describe('booting on a legacy database', () => {
  it('fails, suggests adopt, and creates no index', async () => {
    const before = await snapshot();
    const failed = (await db.pod({ partitions: 64 }).catch((error: unknown) => error)) as Error;
    expect(failed).toMatchObject({ name: 'BootError', code: 'not_adopted' });
    expect(failed.message).toContain('Stop all pods of the legacy engine and run `npx sidelane adopt`');
    expect(await snapshot()).toEqual(before);
  });
});

describe('adopt', () => {
  it('reports the changes and writes nothing in a dry run', async () => {
    const before = await snapshot();
    expect(counts(await run(false))).toEqual(EXPECTED_COUNTS);
    expect(await snapshot()).toEqual(before);
  });

  it('preserves job order and at-most-once delivery', async () => {
    expect(counts(await run(true))).toEqual(EXPECTED_COUNTS);
    const recorder = new JobRecorder();
    const clock = new FakeClock(Date.now());
    const slots = new SlotRecorder();
    const { pod, findSchedule: row } = await schedulePod(db, {
      clock,
      jobs: { partitions: 64 },
      declare: [
        slots.declaration('nightly', '0 1 * * *', { timezone: '+07:00' }),
        slots.declaration('weekly', '0 1 * * 1', { timezone: '+07:00' }),
      ],
      targets: recorder.targets(),
    });
    expect(await row('nightly')).toMatchObject({ enabled: true, next_run_at: at, timezone: '+07:00' });
    expect(await row('weekly')).toMatchObject({ enabled: false, cron_override: '0 2 * * 1', next_run_at: at });

    await drain(pod);
    expect(recorder.keysOf('once').sort()).toEqual(['K1:1', 'K1:2', 'K1:3', 'no-key', 'settled']);
    expect(recorder.keysOf('once').filter((key) => key.startsWith('K1'))).toEqual(['K1:1', 'K1:2', 'K1:3']);
    expect(recorder.keysOf('again')).toEqual(['sent-again']);
    expect(recorder.keysOf('report').sort()).toEqual(['ran', 'waits']);
    // The schedule's job was already running when the legacy pod stopped, so it runs again and is not skipped as late.
    expect(slots.runs).toHaveLength(1);
    expect(recorder.jobs.find((job) => job.dedupe_key === 'no-key')!.payload).toEqual({
      at: at.toISOString(),
      id: legacyJobIds.settled.toHexString(),
    });
    const left = await pod.jobs.find({}, { sort: { dedupe_key: 1 } }).toArray();
    expect(left.map(({ dedupe_key, status, death }) => [dedupe_key, status, death?.class])).toEqual([
      ['K3', 'DEAD', 'answered'],
      ['K7', 'DEAD', 'unknown'],
      ['sent-once', 'DEAD', 'taken_over'],
    ]);
    expect(await inTransaction(pod.connection, () => pod.sideEffect.nextVersion('K1'))).toBe(4);
  });

  it('blocks the boot if interrupted at any step, and finishes on the next run', async () => {
    for (const [last, times] of Object.entries({ jobs: 1, counters: 1, schedules: 1, indexes: 3, partitions: 1 })) {
      let left = times;
      const killed = run(true, (step) => {
        if (step === last && --left === 0) throw new Error(`killed before ${last}`);
      });
      await expect(killed).rejects.toThrow(`killed before ${last}`);
      await expect(db.pod({ partitions: 64 })).rejects.toMatchObject({ code: 'not_adopted' });
    }
    expect(counts(await run(true))).toEqual({ 'jobs in flight': 2, partitions: 64 });
    expect(await run(true)).toEqual([]);
    const recorder = new JobRecorder();
    await drain(await db.pod({ partitions: 64 }, recorder.targets(), new FakeClock(Date.now())));
    expect(recorder.keysOf('once').filter((key) => key.startsWith('K1'))).toEqual(['K1:1', 'K1:2', 'K1:3']);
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
  ])('writes nothing while a legacy pod has %s', async (_, simulateLivePod) => {
    await simulateLivePod();
    const before = await snapshot();
    await expect(run(true)).rejects.toMatchObject({ code: 'old_pods_live', message: expect.stringContaining('old') });
    expect(await snapshot()).toEqual(before);
  });

  it('adopts no partition if a legacy pod restarts during the conversion', async () => {
    const live = { owner: 'old', lease_until: new Date(Date.now() + MINUTE) };
    const partitions = connection.collection('job_partitions');
    const restartLegacyPod = (step: string): unknown =>
      step === 'partitions' && partitions.updateOne({ partition: 5 }, { $set: live });
    await expect(run(true, restartLegacyPod)).rejects.toMatchObject({ code: 'old_pods_live' });
    expect(await partitions.countDocuments({ rev: { $exists: true } })).toBe(0);
  });

  it('writes nothing if there are incomplete jobs that the legacy engine never ran', async () => {
    await connection.collection('jobs').insertOne({ topic: 'orders', dedupe_key: 'older' });
    await expect(run(true)).rejects.toMatchObject({ code: 'unread_rows' });
    expect(await connection.collection('jobs').countDocuments({ order_key: { $exists: true } })).toBe(0);
  });

  it.each([
    [
      "the application's own schedules collection",
      async () => {
        await connection.dropDatabase();
        await connection.collection('schedules').insertOne({ code: 'early shift', who: 'Ann' });
      },
      'schedules holds documents without the field cron',
    ],
    [
      'a Sidelane database that never used the legacy engine',
      async () => {
        await connection.dropDatabase();
        const pod = await db.pod({ partitions: 4 }, new JobRecorder().targets());
        await pod.sideEffect.enqueue('once', { n: 1 }, { key: 'K1' });
        await pod.close();
      },
      'its engine has 4 partitions',
    ],
  ])('refuses to change %s', async (_, setUp, message) => {
    await setUp();
    const before = await snapshot();
    await expect(run(true)).rejects.toMatchObject({
      code: 'other_database',
      message: expect.stringContaining(message),
    });
    expect(await snapshot()).toEqual(before);
  });

  it('converts jobs that a legacy pod enqueues later, while Sidelane is running', async () => {
    await run(true);
    const recorder = new JobRecorder();
    const pod = await db.pod({ partitions: 64 }, recorder.targets(), new FakeClock(Date.now()));
    await drain(pod);
    const late = { status: 'PENDING', attempts: 0, version: 4, next_run_at: at, partition: legacyPartitionOf('K1') };
    await connection
      .collection('jobs')
      .insertOne({ ...late, target: 'once', code: 'once', lane: 'fast', key: 'K1', dedupe_key: 'K1:4' });
    // This job is still in the legacy format. It must not prevent a pod from booting.
    await (await db.pod({ partitions: 64 }, recorder.targets(), new FakeClock(Date.now()))).close();
    expect(counts(await run(true))).toEqual({ 'waiting jobs': 1 });
    await pod.drain();
    expect(recorder.keysOf('once')).toContain('K1:4');
  });
});
