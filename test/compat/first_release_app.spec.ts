/**
 * An application written against release 3b865df compiles and behaves the same on that release and on the current
 * package. The old release is the reference for response fields, routes and metric names.
 */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { testDatabase } from '../../src/testing/test_database.js';
import { startNode } from '../support/start_child_process.js';
import { waitFor } from '../support/wait_for.js';
import type { Json } from './support/untyped_json.js';
import { createApp, removeApps, tsc } from './support/create_app_with_release.js';

const RELEASES = ['3b865df', 'current'] as const;
const folders = { '3b865df': '', current: '' };
/** The response fields and metrics seen on each release, as lines such as `GET /workers [].pod_id: string`. */
const observed = { '3b865df': new Set<string>(), current: new Set<string>() };
const cleanUps: (() => Promise<unknown>)[] = [];

/**
 * Response fields that the test does not compare. The first three are internal fields that release 3b865df exposed but
 * did not document. `inflight` lists the jobs that are being sent, so its content depends on timing.
 */
const IGNORED = /claim_token|outcome_token|running_code|\.inflight\[\]/;

function fieldsOf(value: Json, path: string): string[] {
  if (Array.isArray(value)) return [`${path}: array`, ...value.flatMap((item) => fieldsOf(item, `${path}[]`))];
  if (value === null || typeof value !== 'object') return [`${path}: ${typeof value}`];
  return Object.entries(value).flatMap(([key, inner]) => fieldsOf(inner, `${path}.${key}`));
}

async function start(folder: string, env: Record<string, string> = {}) {
  const database = testDatabase();
  const child = startNode(['dist/main.js'], { MONGO_URI: database.uri, QUEUE_REDIS_URL: '', ...env }, { cwd: folder });
  cleanUps.push(() => child.end('SIGKILL'), database.drop);
  await child.waitForOutput('listening on ');
  const url = /listening on (\S+)/.exec(child.output())![1]!;
  const send = (route: string, body?: object, role = 'admin') => {
    const [method, path] = route.split(' ');
    const headers = { 'content-type': 'application/json', 'x-role': role };
    return fetch(url + path!, { method, headers, ...(body && { body: JSON.stringify(body) }) });
  };
  const json = async (route: string, body?: object): Promise<Json> => {
    const response = await send(route, body);
    if (!response.ok) throw new Error(`${route}: ${response.status} ${await response.text()}`);
    return JSON.parse(await response.text());
  };
  return { child, database, send, json };
}

afterAll(async () => {
  for (const cleanUp of cleanUps) await cleanUp();
  removeApps();
});

describe.each(RELEASES)('on %s', (release) => {
  let app: Awaited<ReturnType<typeof start>>;
  const seen = async (): Promise<string[]> => (await app.json('GET /me')).seen;
  const metrics = async () => (await app.send('GET /metrics')).text();

  async function observe(route: string, body?: object) {
    const response = await app.json(route, body);
    for (const field of fieldsOf(response, `${route.replace(/[0-9a-f]{24}/, ':id')} `)) observed[release].add(field);
    return response;
  }

  beforeAll(async () => {
    folders[release] = await createApp(release, 'app_3b865df');
    await tsc(folders[release]);
    app = await start(folders[release]);
  }, 300_000);

  it('runs class targets and on_dead, and emits on_dead_failed', async () => {
    await app.json('POST /orders/A1');
    expect(await app.json('POST /orders/A2')).toEqual({ again: false });
    await waitFor('all handlers and hooks', async () => (await seen()).length >= 8);
    expect((await seen()).sort()).toEqual([
      'announced A1',
      'announced A2',
      'archived A1',
      'archived A2',
      'on_dead A1',
      'on_dead_failed orders:bill',
      'reporting A1',
      'reporting A2',
    ]);
    expect(await metrics()).toContain('sidelane_on_dead_failed_total{target="orders:bill"} 1');
    await waitFor('two DEAD jobs', async () => (await app.json('GET /jobs?status=DEAD')).total === 2);
  });

  it("applies long_lane.slots, and does not hide the application's routes", async () => {
    expect(await app.json('GET /search')).toMatchObject({ slots: 5, kafka: 'kafka:orders' });
  });

  it('serves the target routes and sidelane_target_paused', async () => {
    const gauge = (value: number) =>
      waitFor(`gauge ${value}`, async () =>
        (await metrics()).includes(`sidelane_target_paused{target="orders:bill"} ${value}`),
      );
    expect(await observe('POST /targets/orders:bill/pause', { reason: 'test' })).toMatchObject({
      state: 'paused',
      by: 'admin',
    });
    await gauge(1);
    expect(await observe('POST /targets/orders:bill/resume', { reason: 'test' })).toMatchObject({
      state: 'open',
      by: 'admin',
    });
    await gauge(0);
    expect(await observe('GET /targets')).toContainEqual(expect.objectContaining({ name: 'orders:bill', by: 'admin' }));
  });

  it('serves the job routes, and does not call on_dead for a skip', async () => {
    const [running] = (await app.json('GET /jobs?status=RUNNING')).data;
    await observe(`POST /jobs/${running._id}/cancel`);
    expect(await observe(`GET /jobs/${running._id}`)).toMatchObject({ cancel_requested: { by: 'operator' } });
    const { data } = await observe('GET /jobs');
    const dead = (key: string) => data.find((job: Json) => job.status === 'DEAD' && job.key === key);
    expect(dead('A1').headers).toEqual({ tenant: 't1' });
    await observe(`GET /jobs/${dead('A1')._id}`);
    for (const action of ['retry', 'skip'])
      await observe(`POST /jobs/bulk/${action}`, { filter: { target: 'orders:bill' }, dry_run: true });
    expect(await observe(`POST /jobs/${dead('A1')._id}/skip`)).toMatchObject({ skipped: true });
    expect(await observe(`POST /jobs/${dead('A2')._id}/retry`)).toMatchObject({ status: 'PENDING' });
    expect((await seen()).filter((line) => line === 'on_dead A1')).toHaveLength(1);
  });

  it('serves the schedule routes', async () => {
    await observe('POST /schedules/yearly/run_now');
    await waitFor('a run', async () => (await app.json('GET /schedules'))[0].last_run !== undefined);
    expect(await observe('GET /schedules')).toMatchObject([{ code: 'yearly', last_run: { at: expect.any(String) } }]);
    await observe('PUT /schedules/yearly/cron_override', { cron_override: '0 0 2 1 *' });
    for (const route of ['DELETE cron_override', 'POST disable', 'POST enable', 'GET preview'])
      await observe(route.replace(' ', ' /schedules/yearly/'));
  });

  it('serves the engine routes', async () => {
    expect(await observe('GET /workers')).toMatchObject([
      { pod_id: expect.any(String), version: process.version, live: true },
    ]);
    expect(await observe('GET /partitions')).toHaveLength(64);
    for (const path of ['audit', 'jobs/stats', 'jobs/blocked']) await observe(`GET /${path}`);
    for (const line of (await metrics()).match(/^# TYPE .*/gm)!) observed[release].add(line);
  });

  it('documents 22 admin routes, and guards each with admin.guards', async () => {
    const { paths } = await app.json('GET /docs-json');
    const admin = Object.entries<Json>(paths).filter(([path]) => !/^\/(me|search|metrics|orders)/.test(path));
    const routes = admin.flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => `${method.toUpperCase()} ${path}`),
    );
    expect(routes).toHaveLength(22);
    for (const route of routes)
      expect([route, (await app.send(route, undefined, 'guest')).status]).toEqual([route, 403]);
    expect(paths['/workers'].get).toMatchObject({
      operationId: 'WorkersController_list',
      responses: { 200: { content: { 'application/json': { schema: { type: 'array' } } } } },
    });
  });

  it('leaves /schedules to an application without SchedulesModule, and refuses everyone without guards', async () => {
    const other = await start(folders[release], { NO_SCHEDULES: '1', NO_GUARDS: '1' });
    expect(await other.json('GET /schedules')).toMatchObject({ seen: [] });
    expect((await other.send('GET /jobs')).status).toBe(403);
  });

  it('moves the routes with RouterModule', async () => {
    const other = await start(folders[release], { ADMIN_PREFIX: 'ops' });
    expect(await other.json('GET /ops/jobs')).toMatchObject({ data: [] });
    expect((await other.send('GET /jobs')).status).toBe(404);
  });
});

it('has every response field and metric that 3b865df has', () => {
  expect(observed['3b865df']).toContain('GET /workers [].pod_id: string');
  expect([...observed['3b865df']].filter((line) => !observed.current.has(line) && !IGNORED.test(line))).toEqual([]);
});

it('refuses to migrate while a pod of 3b865df is running', async () => {
  const old = await start(folders['3b865df']);
  await waitFor('its heartbeat', async () => (await old.json('GET /workers')).length === 1);
  await expect(start(folders.current, { MONGO_URI: old.database.uri })).rejects.toThrow(
    /older Sidelane release are running: .*format 1/,
  );
});
