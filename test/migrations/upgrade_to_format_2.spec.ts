/**
 * Tests the migration from storage format 1 to format 2, with injected faults and concurrent access. Another suite,
 * compat/stored_data_formats.spec.ts, checks the migrated data through the API.
 */
import { beforeEach, expect, it } from '@jest/globals';
import { DATA_FORMAT, JOB_INDEXES } from '../../src/jobs/store/jobs.schema.js';
import { MIGRATIONS } from '../../src/migrations/migration_steps.js';
import type { MigrationDatabase } from '../../src/migrations/migration.types.js';
import { BATCH_SIZE } from '../../src/migrations/migration_helpers.store.js';
import { useDatabase } from './migration_test_database.js';

const { collection, open, boot, restore, snapshot, storedFormat, addPod, migrate } = useDatabase();
beforeEach(() => restore(1));

async function addDeadJobs(count: number) {
  const { _id, ...job } = (await collection('jobs').findOne({ code: 'dead answered' }))!;
  await collection('jobs').insertMany(Array.from({ length: count }, () => ({ ...job })));
}

async function expectMigrated() {
  expect(await collection('job_meta').find().toArray()).toMatchObject([
    { format: DATA_FORMAT, migrations: MIGRATIONS.steps.map(({ id }) => id) },
  ]);
  expect(await collection('jobs').countDocuments({ status: 'DEAD', death: null })).toBe(0);
  expect((await collection('jobs').findOne({ code: 'cancelling' }))!['cancel_requested']).toMatchObject({
    actor: 'operator',
  });
  expect(await collection('job_rate_limits').findOne({ slots: null })).toMatchObject({ tickets: [{ n: 1 }] });
  expect(await collection('schedules').findOne({ code: 'late' })).toMatchObject({
    target: 'schedule:late',
    last_run: { started_at: expect.any(Date) },
    last_success_at: expect.any(Date),
  });
  expect(new Set((await collection('jobs').indexes()).map(({ name }) => name))).toEqual(
    new Set(['_id_', ...JOB_INDEXES.map(({ name }) => name)]),
  );
}

/**
 * Opens the database and passes every write to the callback `around`, which decides when and whether the write runs.
 */
async function intercepted(
  around: (write: () => Promise<unknown>, name: string, argument: unknown) => Promise<unknown>,
) {
  const wrap = (name: string, original: object) =>
    new Proxy(original, {
      get(target, key: string) {
        const method = Reflect.get(target, key);
        if (!['bulkWrite', 'updateOne', 'dropIndex'].includes(key)) return method;
        return (...args: unknown[]) => around(() => method(...args), `${name}.${key}`, args[0]);
      },
    });
  return Object.fromEntries(
    Object.entries(await open()).map(([name, value]) => [name, wrap(name, value)]),
  ) as unknown as MigrationDatabase;
}

it('migrates when four pods boot together, and a later boot changes nothing', async () => {
  await addDeadJobs(2 * BATCH_SIZE);
  await Promise.all([boot(), boot(), boot(), boot()]);
  await expectMigrated();
  const before = await snapshot();
  await boot({ workers: 'off' });
  expect(await snapshot()).toEqual(before);
});

it('writes in batches', async () => {
  await addDeadJobs(2 * BATCH_SIZE);
  const sizes: number[] = [];
  const through = await intercepted((write, name, updates) => {
    if (name === 'jobs.bulkWrite') sizes.push((updates as unknown[]).length);
    return write();
  });
  await migrate({ through });
  expect(sizes).toEqual([BATCH_SIZE, BATCH_SIZE, 4, 1]);
});

it('resumes when it is interrupted after every write that changes something', async () => {
  await addDeadJobs(BATCH_SIZE);
  const killed = new Error('killed');
  const through = await intercepted(async (write) => {
    if (((await write()) as { modifiedCount?: number }).modifiedCount !== 0) throw killed;
  });
  let kills = 0;
  while ((await migrate({ through }).catch((error: unknown) => error)) === killed) kills++;
  expect(kills).toBeGreaterThan(2 * MIGRATIONS.steps.length);
  await expectMigrated();
});

it('does not change a job that an admin retried after the batch was read', async () => {
  const through = await intercepted(async (write, name) => {
    if (name === 'jobs.bulkWrite')
      await collection('jobs').updateOne({ code: 'dead long' }, { $set: { status: 'PENDING' } });
    return write();
  });
  await migrate({ through });
  expect(await collection('jobs').findOne({ code: 'dead long' })).not.toHaveProperty('death');
});

it('assumes that a DEAD job may have arrived if its final run is not in its history', async () => {
  await collection('jobs').updateOne({ code: 'dead answered' }, { $unset: { history: '' } });
  await collection('jobs').updateOne({ code: 'dead long' }, { $set: { closed_at: new Date() } });
  await migrate();
  expect(await collection('jobs').distinct('code', { 'death.class': 'unknown' })).toEqual([
    'dead answered',
    'dead long',
    'dead unknown',
  ]);
  expect(await collection('jobs').distinct('code', { 'death.class': 'rejected' })).toEqual(['dead rejected']);
});

it('detects format 1 in a backup that was restored without indexes', async () => {
  for (const name of ['jobs', 'schedules']) await collection(name).dropIndexes();
  await boot();
  await expectMigrated();
});

it('migrates while pods of format 2 are running, and keeps the rate-limit tickets of both formats', async () => {
  await addPod({ long_targets: [] });
  await collection('job_rate_limits').updateOne({}, { $set: { tickets: [{ at: new Date(), n: 2 }] } });
  await boot();
  expect(await collection('job_rate_limits').findOne()).toMatchObject({ tickets: [{ n: 1 }, { n: 2 }] });
});

it('migrates again after a pod of format 1 has run on the migrated database', async () => {
  await migrate();
  await collection('jobs').createIndex({ dedupe_key: 1 }, { name: 'dedupe_given', unique: true });
  await collection('jobs').updateMany({}, { $unset: { death: '' } });
  await boot();
  await expectMigrated();
});

it("leaves the application's own `schedules` collection alone", async () => {
  await collection('schedules').deleteMany({});
  await collection('schedules').insertOne({ code: 'night shift', last_run: { at: new Date() } });
  const before = (await snapshot())['schedules'];
  await boot();
  expect((await snapshot())['schedules']).toEqual(before);
  expect(await storedFormat()).toBe(DATA_FORMAT);
});

it('refuses to boot, and writes nothing, while a pod of format 1 is alive', async () => {
  await addPod({ heartbeat_at: new Date(Date.now() + 60_000) });
  const before = await snapshot();
  await expect(boot()).rejects.toMatchObject({
    code: 'old_pods_live',
    message: expect.stringContaining('old:1 (format 1)'),
  });
  expect(await snapshot()).toEqual(before);
});

it('waits for the last heartbeat of a killed pod to expire', async () => {
  const expires = Date.now() + 2_000;
  await addPod({ heartbeat_at: new Date(expires - 30_000) });
  await boot();
  expect(Date.now()).toBeGreaterThanOrEqual(expires);
  await expectMigrated();
});
