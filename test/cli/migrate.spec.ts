import { expect, it } from '@jest/globals';
import { DATA_FORMAT } from '../../src/jobs/store/jobs.schema.js';
import { useDatabase } from '../migrations/migration_test_database.js';

const { collection, cli, restore, snapshot, addPod } = useDatabase();
const findings = async () =>
  (JSON.parse((await cli('doctor --json')).output) as { findings: { code: string }[] }).findings.map(
    ({ code }) => code,
  );

it('lists the steps with --dry-run, and writes nothing', async () => {
  await restore(1);
  const before = await snapshot();
  const { code, output } = await cli('migrate --dry-run');
  expect(code).toBe(0);
  expect(output).toContain(`would be migrated from format 1 to format ${DATA_FORMAT}`);
  expect(output).toMatch(/^ +4 {2}add the cause of failure to DEAD jobs$/m);
  expect(await snapshot()).toEqual(before);
});

it('resolves what doctor reports as pending, and can be repeated', async () => {
  await restore(1);
  expect((await findings())[0]).toBe('migrations_pending');
  expect(await cli('migrate')).toEqual({ code: 0, output: expect.stringContaining('was migrated from format 1') });
  expect((await findings()).filter((code) => /migrations|indexes|collection/.test(code))).toEqual([]);
  expect(await cli('migrate')).toEqual({ code: 0, output: expect.stringContaining('nothing to migrate') });
});

it('needs --prefix for prefixed collections, and creates nothing without it', async () => {
  await restore(2, 'q_');
  expect(await cli('migrate')).toEqual({ code: 2, output: expect.stringContaining('has never run in the database') });
  expect(JSON.parse((await cli('migrate --prefix q_ --json')).output)).toMatchObject({ status: 'ok', from_format: 2 });
  expect(await collection('q_job_meta').distinct('format')).toEqual([DATA_FORMAT]);
  expect(Object.keys(await snapshot()).filter((name) => !name.startsWith('q_'))).toEqual([]);
});

it('names the older pods that block it', async () => {
  await restore(1);
  await addPod({});
  expect(await cli('migrate')).toEqual({ code: 2, output: expect.stringContaining('old:1 (format 1)') });
});

it.each(['migrate', 'doctor', 'adopt --write'])('%s refuses a newer format', async (line) => {
  await collection('job_meta').insertOne({ _id: 'engine', partitions: 64, format: DATA_FORMAT + 1 });
  expect(await cli(`${line} --json`)).toEqual({ code: 2, output: expect.stringContaining('format_too_new') });
});

it.each([
  ['migrate --dryrun', "'--dryrun'"],
  ['migrate dry-run', 'unexpected argument "dry-run"'],
  ['migrate --write', 'migrate has no --write'],
  ['adopt --write --dry-run', 'adopt has no --dry-run'],
])('refuses %s', async (line, message) =>
  expect(await cli(line)).toEqual({ code: 2, output: expect.stringContaining(message) }),
);
