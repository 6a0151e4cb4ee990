/** Tests `npx sidelane jobs|targets|schedules` against a running application with role-based admin tokens. */
import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import type { AddressInfo } from 'node:net';
import { runCli } from '../../src/cli/run_cli.js';
import { AdminTokensGuard, roleOfToken } from '../../src/examples/admin_auth/admin_tokens.guard.js';
import { SchedulesModule } from '../../src/schedules/schedules.module.js';
import { ADMIN_PATH, AdminApp, type AdminAppOptions } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';
import { provideSchedules, SlotRecorder } from '../support/in_process_schedule_pod.js';

const ADA = 'token-of-ada-0001';
const EVE = 'token-of-eve-0001';
const database = new TestDatabase();
let admin: AdminApp;

async function sidelane(
  commandLine: string,
  { token = ADA, url = true } = {},
): Promise<{ code: number; stdout: string; stderr: string }> {
  const { port } = admin.app.getHttpServer().address() as AddressInfo;
  let stdout = '';
  let stderr = '';
  const env = { SIDELANE_TOKEN: token, ...(url && { SIDELANE_URL: `http://127.0.0.1:${port}${ADMIN_PATH}` }) };
  const args = commandLine.match(/'[^']*'|\S+/g)!.map((word) => word.replaceAll("'", ''));
  const code = await runCli(args, {
    env,
    print: (text) => void (stdout += text),
    printError: (text) => void (stderr += text),
  });
  return { code, stdout, stderr };
}

beforeAll(async () => {
  process.env['ADMIN_TOKENS'] = `ada:admin:${ADA},eve:view:${EVE}`;
  admin = await AdminApp.start(database, {
    targets: [{ name: 'orders:ship', lane: 'fast', handler: async () => undefined }],
    guards: [AdminTokensGuard],
    role: roleOfToken as AdminAppOptions['role'],
    imports: [SchedulesModule.forRoot({ timezone: 'UTC' })],
    providers: [provideSchedules([new SlotRecorder().declaration('hourly', '0 * * * *')])],
  });
  delete process.env['ADMIN_TOKENS'];
  await admin.pod.leases.heartbeat();
});
afterEach(async () => {
  for (const name of ['jobs', 'audit', 'targets'] as const) await admin.pod.collections[name].deleteMany({});
});
afterAll(async () => {
  await admin?.close();
  await database.drop();
});

it('groups dead jobs, previews a bulk retry, then retries them with a reason', async () => {
  await admin.insertMany(
    [1, 2, 3].map((n) => ({ status: 'DEAD' as const, last_error: `order ${n} refused`, key: `DO-${n}` })),
  );
  const { stdout } = await sidelane('jobs dead');
  expect(stdout).toMatch(
    /^count +target +code +class +last +last_error\n3 +orders:ship +ship +answered +2030-01-01 00:00:00 +order \d refused\n$/,
  );
  const retryAll = "jobs retry --target orders:ship --error 'order 7 refused'";
  expect((await sidelane(`${retryAll} --dry-run`)).stdout).toMatch(/remaining +3\n/);
  expect((await sidelane(`${retryAll} --reason 'the bug is fixed'`)).stdout).toMatch(/changed +3\n/);
  expect(await admin.audit()).toMatchObject([
    { actor: 'ada', action: 'jobs.retry', count: 3, reason: 'the bug is fixed' },
  ]);
  expect((await sidelane('jobs find DO-2')).stdout).toContain('DO-2');
});

it.each([
  ['jobs', 1],
  ['jobs dead', 1],
  ['jobs waiting', 1],
  ['jobs running', 1],
  ['jobs find x', 1],
  ['schedules', 1],
  ['targets', 2], // `targets` takes no options, so the CLI exits with code 2 without sending a request
  ['jobs show x', 2],
])('%s rejects an unknown option', async (commandLine, code) => {
  const rejected = { code, stderr: expect.stringContaining('colour') };
  expect(await sidelane(`${commandLine} --colour blue`)).toMatchObject(rejected);
});

it('filters dead groups and wait reasons by target, and paginates with a cursor', async () => {
  await admin.insertMany([{}, ...Array.from({ length: 3 }, (_, n) => ({ status: 'DEAD' as const, code: `c${n}` }))]);
  expect((await sidelane('jobs dead --target none:such')).stdout).toBe('None.\n');
  expect((await sidelane('jobs dead none:such')).stdout).toBe('None.\n');
  expect((await sidelane('jobs waiting --target orders:ship')).stdout).toMatch(/^due +1$/m);
  expect((await sidelane('jobs waiting --target none:such')).stdout).not.toMatch(/^due +1$/m);
  const first = (await sidelane('jobs dead --limit 2')).stdout;
  const [, cursor] = /--cursor (\S+)/.exec(first)!;
  const rest = (await sidelane(`jobs dead --limit 2 --cursor ${cursor}`)).stdout;
  const codes = [...`${first}${rest}`.matchAll(/ (c\d) /g)].map(([, code]) => code);
  expect(new Set(codes)).toEqual(new Set(['c0', 'c1', 'c2']));
});

it("prints a job's payload and headers as exact JSON", async () => {
  const payload = { sku: 'A-1', count: 3, amount: 0, percent: 5, at: '2030-01-01T00:00:00.123Z' };
  const { _id } = await admin.insert({ payload, headers: { count: '3' }, actor: { name: 'eve', count: 0 } });
  const { stdout } = await sidelane(`jobs show ${_id.toHexString()}`);
  expect(stdout).toContain(JSON.stringify(payload));
  expect(stdout).toContain('{"count":"3"}');
  expect(stdout).toContain('{"name":"eve","count":0}');
});

it('prints an API error on one line and exits with code 1', async () => {
  const job = await admin.insert({ status: 'DEAD' });
  const rejected = await sidelane(`jobs skip ${job._id.toHexString()}`, { token: EVE });
  expect(rejected).toEqual({
    code: 1,
    stdout: '',
    stderr: '403 forbidden: this action requires the role admin, but your role is view\n',
  });
  expect(await sidelane('jobs --colour blue')).toMatchObject({ code: 1, stderr: expect.stringContaining('colour') });
  expect(await sidelane('targets pause orders:ship')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('reason'),
  });
  expect(await sidelane('jobs', { token: 'unknown-token-0001' })).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/^401/),
  });
});

it('lists and changes targets and schedules', async () => {
  await sidelane("targets pause orders:ship --reason 'upgrade until 18:00'");
  expect((await sidelane('targets')).stdout).toMatch(/orders:ship +paused .*upgrade until 18:00/);
  expect((await sidelane('schedules')).stdout).toMatch(/hourly +true +0 \* \* \* \* +2030-01-01 01:00:00/);
  expect((await sidelane('schedules run-now hourly')).code).toBe(0);
  expect((await sidelane('jobs waiting')).stdout).toMatch(/no_owner|due/);
  const { stdout } = await sidelane('targets show orders:ship --json');
  expect(JSON.parse(stdout)).toMatchObject({ name: 'orders:ship', paused_by: 'admin' });
});

it('prints examples in the help, and reports usage errors with exit code 2', async () => {
  expect(await sidelane('jobs --help')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('npx sidelane jobs dead'),
  });
  expect(await sidelane('jobs show')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('jobs show: missing argument <id>'),
  });
  expect(await sidelane('jobs fly')).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('unknown command "fly"'),
  });
  expect(await sidelane('jobs', { url: false })).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('SIDELANE_URL'),
  });
});
