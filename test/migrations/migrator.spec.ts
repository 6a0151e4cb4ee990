/** Tests the storage format number that the database records, and the rules for online and manual migration steps. */
import { beforeEach, describe, expect, it } from '@jest/globals';
import { DATA_FORMAT } from '../../src/jobs/store/jobs.schema.js';
import { MIGRATIONS } from '../../src/migrations/migration_steps.js';
import type { MigrationStep } from '../../src/migrations/migration.types.js';
import { Migrator } from '../../src/migrations/migrator.js';
import { useDatabase } from './migration_test_database.js';

const { collection, open, boot, restore, snapshot, storedFormat, addPod, migrate } = useDatabase();

it('records the format of a new database and of its pods', async () => {
  await (await boot()).leases.heartbeat();
  expect(await storedFormat()).toBe(DATA_FORMAT);
  expect(await collection('job_workers').distinct('format')).toEqual([DATA_FORMAT]);
});

it.each([1, 2, 3])('detects format %i', async (format) => {
  await restore(format);
  expect((await new Migrator(await open()).status()).format).toBe(format);
});

it('changes only `job_meta` in a database of format 2, while its pods run', async () => {
  await restore(2);
  await addPod({ long_targets: [] });
  const before = await snapshot();
  await migrate();
  const after = await snapshot();
  // The debounce and history collections are not compared, because MongoDB may delete their expired documents at any
  // time.
  for (const name of ['jobs', 'schedules', 'job_partitions', 'job_rate_limits'])
    expect(after[name]).toEqual(before[name]);
  expect(await storedFormat()).toBe(DATA_FORMAT);
});

it('refuses a newer format before it writes anything or mistakes it for foreign data', async () => {
  await collection('job_meta').insertOne({ _id: 'engine', format: DATA_FORMAT + 1 });
  const before = await snapshot();
  await expect(boot()).rejects.toMatchObject({
    code: 'format_too_new',
    message: expect.stringContaining(`has format ${DATA_FORMAT + 1}`),
  });
  expect(await snapshot()).toEqual(before);
});

describe('a later release with online and manual steps', () => {
  const format = DATA_FORMAT + 1;
  let applied: string[];
  const step = (id: string, mode: MigrationStep['mode']): MigrationStep => ({
    id,
    mode,
    format,
    description: id,
    count: async () => 1,
    apply: async () => void applied.push(id),
  });
  const catalog = {
    format,
    steps: [...MIGRATIONS.steps, step('add', 'online'), step('drop', 'manual'), step('fill', 'online')],
  };
  const pending = async () => (await new Migrator(await open(), catalog).status()).pending.map(({ id }) => id);
  beforeEach(() => void (applied = []));

  it('runs no step on a new database', async () => {
    await migrate({ catalog });
    expect([applied, await pending(), await storedFormat()]).toEqual([[], [], format]);
  });

  it('runs the online steps once at boot, and older pods can still start', async () => {
    await (await boot()).leases.heartbeat();
    await migrate({ catalog });
    await migrate({ catalog });
    await boot();
    expect([applied, await pending(), await storedFormat()]).toEqual([['add', 'fill'], ['drop'], DATA_FORMAT]);
  });

  it('runs the manual step only after older pods have stopped, and then locks them out', async () => {
    const old = await boot();
    await old.leases.heartbeat();
    await expect(migrate({ catalog, manual: true })).rejects.toMatchObject({ code: 'old_pods_live' });
    expect([applied, await storedFormat()]).toEqual([[], DATA_FORMAT]);
    await old.close();
    await addPod({ format });
    await migrate({ catalog, manual: true });
    expect([applied, await pending()]).toEqual([['add', 'drop', 'fill'], []]);
    await expect(boot()).rejects.toMatchObject({ code: 'format_too_new' });
  });

  it('stops if an older pod boots during the preparation, and keeps the steps pending', async () => {
    await migrate();
    const prepare = async () => void (await addPod({ format: DATA_FORMAT }));
    await expect(migrate({ catalog, manual: true, prepare })).rejects.toMatchObject({ code: 'old_pods_live' });
    expect([applied, await pending()]).toEqual([[], ['add', 'drop', 'fill']]);
  });
});
