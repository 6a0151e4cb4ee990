/** The admin routes for counts, targets, blocked keys, partitions, pods and the audit log, and their database cost. */
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { AdminApp } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';

const database = new TestDatabase();
let admin: AdminApp;

const TARGETS = [
  { name: 'orders:ship', lane: 'fast' as const, handler: async () => undefined },
  { name: 'reports:build', lane: 'long' as const, handler: async () => undefined },
  { name: 'a/b:c d'.replace(' ', '_'), lane: 'fast' as const, handler: async () => undefined },
];
const idOf = (doc: { _id: { toHexString(): string } }): string => doc._id.toHexString();
const none = { count: 0, at_least: false };
const exactly = (count: number) => ({ count, at_least: false });

beforeAll(async () => {
  admin = await AdminApp.start(database, { targets: TARGETS, jobs: { admin: { count_limit: 20 } } });
});
afterEach(async () => {
  admin.pod.events.length = 0;
  for (const name of ['jobs', 'audit', 'targets', 'workers'] as const) await admin.pod.collections[name].deleteMany({});
});
afterAll(async () => {
  await admin?.close();
  await database.drop();
});

describe('GET /jobs/stats', () => {
  it('counts per status, and per status and target', async () => {
    await admin.insertMany([
      {},
      {},
      { status: 'DEAD' },
      { status: 'DONE' },
      { lane: 'long', target: 'reports:build' },
      { lane: 'long', target: 'reports:build', status: 'RUNNING' },
      { lane: 'long', target: 'unknown:long' },
      { target: 'unknown:fast' },
      { target: 'unknown:dead', status: 'DEAD' },
    ]);
    const names = await admin.pod.commandsOf(() => admin.get('/jobs/stats').expect(200));
    // Three `find` commands read the paused targets, the pods and the partitions. One `aggregate` computes all job
    // counts.
    expect(names).toEqual(['find', 'find', 'find', 'aggregate']);
    const { body } = await admin.get('/jobs/stats').expect(200);
    expect(body).toMatchObject({ at: admin.clock.now().toISOString() });
    expect(body.statuses).toEqual({ PENDING: exactly(5), RUNNING: exactly(1), DEAD: exactly(2), DONE: exactly(1) });
    const byName = Object.fromEntries(body.targets.map((each: { name: string }) => [each.name, each]));
    expect(byName['orders:ship']).toEqual({
      name: 'orders:ship',
      known: true,
      counts: { PENDING: exactly(2), RUNNING: none, DEAD: exactly(1), DONE: exactly(1) },
    });
    expect(byName['reports:build']).toMatchObject({
      known: true,
      counts: { PENDING: exactly(1), RUNNING: exactly(1) },
    });
    expect(byName['unknown:long']).toMatchObject({ known: false, counts: { PENDING: exactly(1) } });
    expect(byName['unknown:fast']).toMatchObject({ known: false, counts: { PENDING: exactly(1) } });
    expect(byName['unknown:dead']).toMatchObject({ known: false, counts: { DEAD: exactly(1) } });
    expect(byName['a/b:c_d']).toMatchObject({ known: true, counts: { PENDING: none } });
  });

  it('counts each target separately up to count_limit if the backlog exceeds it', async () => {
    await admin.insertMany([
      ...Array.from({ length: 40 }, () => ({ status: 'DEAD' as const })),
      ...Array.from({ length: 40 }, () => ({})),
      ...Array.from({ length: 40 }, () => ({ status: 'DONE' as const })),
      ...Array.from({ length: 20 }, () => ({ lane: 'long' as const, target: 'reports:build' })),
    ]);
    let body: { statuses: object; targets: { name: string; counts: object }[] } | undefined;
    const names = await admin.pod.commandsOf(async () => ({ body } = await admin.get('/jobs/stats').expect(200)));
    // The four `aggregate` commands:
    // - One command counts the newest jobs of each status.
    // - Two commands find the target names, one for waiting jobs and one for dead jobs.
    // - One command counts the jobs of each target.
    expect(names.filter((name) => name === 'aggregate')).toHaveLength(4);
    const capped = { count: 20, at_least: true };
    expect(body!.statuses).toEqual({ PENDING: capped, RUNNING: none, DEAD: capped, DONE: capped });
    const counts = Object.fromEntries(body!.targets.map((each) => [each.name, each.counts]));
    expect(counts['orders:ship']).toEqual({ PENDING: capped, RUNNING: none, DEAD: capped, DONE: capped });
    expect(counts['reports:build']).toMatchObject({ PENDING: exactly(20), DEAD: none });
  });
});

describe('a target whose jobs are too old to be in the scanned range', () => {
  const newer = { target: 'orders:ship' };
  const countsOf = async (path: string, name: string): Promise<object | undefined> => {
    const { body } = await admin.get(path).expect(200);
    const all = (path === '/targets' ? body.data : body.targets) as { name: string; counts: object }[];
    return all.find((each) => each.name === name)?.counts;
  };

  it.each(['/jobs/stats', '/targets'])('reports "at least 0" for a status that was not counted: %s', async (path) => {
    await admin.insertMany(Array.from({ length: 5 }, () => ({ target: 'reports:build', status: 'DONE' as const })));
    await admin.insertMany(Array.from({ length: 40 }, () => ({ ...newer, status: 'DONE' as const })));
    const counts = await countsOf(path, 'reports:build');
    expect(counts).toEqual({ PENDING: none, RUNNING: none, DEAD: none, DONE: { count: 0, at_least: true } });
  });

  it.each(['/jobs/stats', '/targets'])(
    'is listed while it has waiting jobs, even if no pod has registered it: %s',
    async (path) => {
      await admin.insertMany([{ target: 'gone:fast' }, { target: 'gone:long', lane: 'long' as const }]);
      await admin.insertMany(Array.from({ length: 40 }, () => newer));
      expect(await countsOf(path, 'gone:fast')).toMatchObject({ PENDING: exactly(1) });
      expect(await countsOf(path, 'gone:long')).toMatchObject({ PENDING: exactly(1) });
      expect(await countsOf(path, 'reports:build')).toMatchObject({ PENDING: none });
    },
  );
});

it('GET /search sets only_newest if it could not scan all waiting jobs', async () => {
  const search = async () => (await admin.get('/search?q=DO-1').expect(200)).body;
  await admin.insert({ lane: 'long', target: 'reports:build', key: 'DO-1' });
  await admin.insertMany(Array.from({ length: 18 }, () => ({})));
  expect(await search()).toMatchObject({ data: [{ key: 'DO-1' }] });
  expect(await search()).not.toHaveProperty('only_newest');
  await admin.insertMany([{}, {}]);
  expect(await search()).toEqual({ data: [], more: false, only_newest: 20 });
});

it('GET /search sets more, but not only_newest, if only the results are truncated', async () => {
  const other = await AdminApp.start(database, { jobs: { admin: { count_limit: 100 } } });
  await other.insertMany(Array.from({ length: 60 }, () => ({ key: 'DO-1' })));
  const { body } = await other.get('/search?q=DO-1').expect(200);
  await other.close();
  expect(body).toMatchObject({ more: true });
  expect(body).not.toHaveProperty('only_newest');
});

describe('targets', () => {
  const findTarget = async (name: string) =>
    ((await admin.get('/targets').expect(200)).body.data as { name: string }[]).find((target) => target.name === name);

  it('are listed with lane, mode, state and counts, including unregistered targets with jobs', async () => {
    await admin.insertMany([{ target: 'gone:x' }, { status: 'DEAD' }]);
    const names = await admin.pod.commandsOf(() => admin.get('/targets').expect(200));
    const finds = ['pauses', 'pods', 'partitions', 'the last hour', 'the oldest jobs'].map(() => 'find');
    const counts = ['names', 'names after the unknown target', 'counts', 'older due jobs'].map(() => 'aggregate');
    expect(names.sort()).toEqual([...counts, ...finds]);
    expect(await findTarget('orders:ship')).toEqual({
      name: 'orders:ship',
      known: true,
      lane: 'fast',
      delivery_mode: 'at_most_once',
      state: 'open',
      counts: { PENDING: none, RUNNING: none, DEAD: exactly(1), DONE: none },
      last_hour: { enqueued: 0, succeeded: 0, failed: 0, dead: 0 },
    });
    expect(await findTarget('gone:x')).toMatchObject({
      known: false,
      state: 'open',
      oldest_due_at: admin.clock.now().toISOString(),
      counts: { PENDING: exactly(1) },
    });
    expect(await findTarget('gone:x')).not.toHaveProperty('lane');
  });

  it('registered on another live pod count as known and can be paused', async () => {
    const target = { name: 'mails:send', lane: 'long' as const, handler: async () => undefined };
    const other = await database.pod({}, [target], admin.clock);
    await other.leases.heartbeat();
    expect(await findTarget('mails:send')).toMatchObject({ known: true, lane: 'long' });
    await admin.post('/targets/mails:send/pause', { reason: 'r' }).expect(200);
    await other.close();
  });

  it.each(['orders:ship', 'a/b:c_d'])('%s can be paused and resumed once each, with audit entries', async (name) => {
    const path = `/targets/${encodeURIComponent(name)}`;
    const { body } = await admin.post(`${path}/pause`, { reason: 'maintenance' }).expect(200);
    const since = admin.clock.now().toISOString();
    expect(body).toMatchObject({ name, state: 'paused', paused_by: 'admin', reason: 'maintenance', since });
    expect(await findTarget(name)).toMatchObject({ state: 'paused', reason: 'maintenance' });
    const again = await admin.post(`${path}/pause`, { reason: 'more' }).expect(409);
    expect(again.body).toMatchObject({ code: 'invalid_status' });

    expect((await admin.post(`${path}/resume`, { reason: 'done' }).expect(200)).body).toMatchObject({
      state: 'open',
    });
    await admin.post(`${path}/resume`, { reason: 'done' }).expect(409);
    expect(await admin.audit()).toEqual([
      { actor: 'ada', action: 'target.pause', subject: name, count: 1, reason: 'maintenance' },
      { actor: 'ada', action: 'target.resume', subject: name, count: 1, reason: 'done' },
    ]);
  });

  it('are paused by exactly one of 10 concurrent requests', async () => {
    const pause = () => admin.post('/targets/orders%3Aship/pause', { reason: 'r' });
    const responses = await Promise.all(Array.from({ length: 10 }, pause));
    const statuses = responses.map(({ status }) => status).sort((a, b) => a - b);
    expect(statuses).toEqual([200, ...Array.from({ length: 9 }, () => 409)]);
    expect(await admin.audit()).toHaveLength(1);
  });

  it('return 404 on pause if they are unregistered and have no jobs', async () => {
    for (const name of ['orders:shipp', 'a%00b', 'x'.repeat(600)]) {
      const { body } = await admin.post(`/targets/${name}/pause`, { reason: 'r' }).expect(404);
      expect(body).toMatchObject({ statusCode: 404, code: 'not_found' });
    }
    expect(await admin.pod.collections.targets.countDocuments()).toBe(0);
    await admin.insert({ target: 'other:pod', status: 'DEAD' });
    await admin.post('/targets/other%3Apod/pause', { reason: 'r' }).expect(200);
    expect(await findTarget('other:pod')).toMatchObject({ known: false, state: 'paused' });
  });

  it('show the reason for an automatic pause and can be resumed by an admin', async () => {
    const since = admin.clock.now();
    await admin.pod.collections.targets.insertOne({
      _id: 'orders:ship',
      state: 'paused',
      by: 'engine',
      reason: 'ECONNREFUSED',
      since,
    });
    expect(await findTarget('orders:ship')).toMatchObject({
      state: 'paused',
      paused_by: 'engine',
      reason: 'ECONNREFUSED',
    });
    await admin.post('/targets/orders%3Aship/resume', { reason: 'it is back' }).expect(200);
  });

  it('are not resumed if another admin has paused them after the given `since`', async () => {
    const path = '/targets/orders%3Aship';
    const since = admin.clock.now();
    const down = { state: 'paused', by: 'engine', reason: 'ECONNREFUSED', since } as const;
    await admin.pod.collections.targets.insertOne({ _id: 'orders:ship', ...down });
    admin.clock.advance(1_000);
    const reason = 'restore running, send nothing until 04:00';
    const { body: paused } = await admin.post(`${path}/pause`, { reason }).set('x-user', 'ben').expect(200);

    const { body } = await admin.post(`${path}/resume`, { reason: 'it is back', since }).expect(409);
    expect(body).toMatchObject({ code: 'invalid_status', message: [`the target was paused by ben: ${reason}`] });
    expect(await findTarget('orders:ship')).toMatchObject({ state: 'paused', actor: 'ben' });
    expect(await admin.audit()).toHaveLength(1);
    await admin.post(`${path}/resume`, { reason: 'the restore is over', since: paused.since }).expect(200);
  });
});

describe('GET /jobs/blocked', () => {
  const at = (ms: number): Date => new Date(admin.clock.now().getTime() + ms);
  const key = (name: string, overrides: object = {}) => ({ key: name, order_key: name, ...overrides });

  it('lists keys whose first job is waiting, with the due time, reason and number of jobs behind it', async () => {
    const jobs = await admin.insertMany([
      key('A', { version: 1, attempts: 2, next_run_at: at(60_000), last_error: '503' }),
      key('A', { version: 2, next_run_at: at(60_000) }),
      key('A', { version: 3 }),
      key('B', { version: 1 }), // This first job of key B is due, so the key is not blocked.
      key('B', { version: 2, attempts: 1, next_run_at: at(60_000) }),
      key('C', { version: 9, run_at: at(5_000), next_run_at: at(5_000) }),
      { attempts: 1, next_run_at: at(60_000) }, // Has no key, so it blocks no other job.
      key('CC', { next_run_at: at(7_000) }), // Delayed by a rate limit.
      key('D', { status: 'DEAD' }),
      key('E', { lane: 'long', next_run_at: at(60_000) }),
    ]);
    const { body } = await admin.get('/jobs/blocked').expect(200);
    expect(body).toEqual({
      data: [
        {
          target: 'orders:ship',
          key: 'A',
          partition: 0,
          head: { _id: idOf(jobs[0]!), code: 'ship', version: 1, attempts: 2, crashes: 0 },
          until: at(60_000).toISOString(),
          reason: 'retry',
          last_error: '503',
          followers: { count: 2, at_least: false },
        },
        expect.objectContaining({ key: 'C', reason: 'scheduled', followers: none, until: at(5_000).toISOString() }),
        expect.objectContaining({ key: 'CC', reason: 'rate_limited', until: at(7_000).toISOString() }),
      ],
      total: 3,
      total_at_least: false,
    });
  });

  it('scans at most count_limit jobs per request and continues by cursor across partitions and targets', async () => {
    const blocked = (name: string, overrides: object) =>
      key(name, { attempts: 1, next_run_at: at(1_000), ...overrides });
    await admin.insertMany([
      ...Array.from({ length: 30 }, (_, version) => blocked('hot', { version })),
      ...Array.from({ length: 15 }, (_, index) => key(`open-${index}`)),
      blocked('zone', { partition: 0 }),
      blocked('far', { partition: 3 }),
      blocked('other', { target: 'z:z' }),
    ]);
    const keys: string[] = [];
    let hot: unknown;
    let cursor: string | undefined;
    let requests = 0;
    do {
      const before = requests++;
      const { body } = await admin.get(`/jobs/blocked?limit=2${cursor ? `&cursor=${cursor}` : ''}`).expect(200);
      expect(before).toBeLessThan(20);
      for (const each of body.data) keys.push(each.key);
      hot ??= body.data.find((each: { key: string }) => each.key === 'hot')?.followers;
      cursor = body.next_cursor;
    } while (cursor);
    expect(keys).toEqual(['hot', 'zone', 'far', 'other']);
    expect(hot).toEqual({ count: 19, at_least: true });

    const only = await admin.get('/jobs/blocked?target=z:z').expect(200);
    expect(only.body).toMatchObject({ data: [{ key: 'other' }] });
    const commands = await admin.pod.commandsOf(() => admin.get('/jobs/blocked').expect(200));
    expect(commands).toEqual(['find']);
  });
});

describe('a uniform backlog', () => {
  const paths = { blocked: '/jobs/blocked?target=orders:ship', reasons: '/jobs/wait_reasons?target=orders:ship' };
  const commandsOf = (path: string) => admin.pod.commandsOf(() => admin.get(path).expect(200));

  it('of due jobs needs one query to show that no key is blocked', async () => {
    await admin.insertMany(Array.from({ length: 40 }, (_, index) => ({ key: `K${index}`, order_key: `K${index}` })));
    expect(await commandsOf(paths.blocked)).toEqual(['find']);
    expect((await admin.get(paths.blocked).expect(200)).body).toEqual({ data: [], total: 0, total_at_least: false });
  });

  it('of a paused target is counted without reading its jobs', async () => {
    await admin.pod.leases.heartbeat();
    await admin.insertMany(Array.from({ length: 40 }, () => ({ attempts: 1 })));
    await admin.post('/targets/orders:ship/pause', { reason: 'r' }).expect(200);
    // Three `find` commands read the partitions, the pods and the paused targets. One `aggregate` counts the waiting
    // jobs of both lanes.
    expect(await commandsOf(paths.reasons)).toEqual(['find', 'find', 'find', 'aggregate']);
    const { reasons } = (await admin.get(paths.reasons).expect(200)).body;
    expect(reasons).toMatchObject({ target_paused: { count: 20, at_least: true }, retry: none });
  });
});

it('GET /jobs/dead/groups needs one query for many small groups', async () => {
  const errors = Array.from({ length: 30 }, (_, index) => `no ${'x'.repeat(index + 1)}`);
  await admin.insertMany(errors.flatMap((last_error) => [last_error, last_error].map(dead)));
  const commands = await admin.pod.commandsOf(async () => {
    const { body } = await admin.get('/jobs/dead/groups').expect(200);
    expect(body.data).toHaveLength(errors.length);
    for (const { count } of body.data) expect(count).toEqual(exactly(2));
  });
  expect(commands).toEqual(['find']);

  function dead(last_error: string) {
    return { status: 'DEAD' as const, last_error };
  }
});

describe('a cursor of GET /jobs/blocked', () => {
  const waitingJob = (target: string, name: string) => ({
    target,
    key: name,
    order_key: name,
    attempts: 1,
    next_run_at: new Date(admin.clock.now().getTime() + 60_000),
  });

  it('is rejected if it belongs to a different target than the filter', async () => {
    await admin.insertMany([waitingJob('a:a', '1'), waitingJob('a:a', '2'), waitingJob('b:b', '1')]);
    const { body } = await admin.get('/jobs/blocked?target=a:a&limit=1').expect(200);
    const cursor = body.next_cursor as string;
    const refused = await admin.get(`/jobs/blocked?target=b:b&cursor=${cursor}`).expect(400);
    expect(refused.body).toMatchObject({ code: 'invalid_cursor' });
    for (const query of [`target=a:a&cursor=${cursor}`, `cursor=${cursor}`]) {
      const page = await admin.get(`/jobs/blocked?${query}`).expect(200);
      expect(page.body.data[0]).toMatchObject({ target: 'a:a', key: '2' });
    }
  });

  it('is accepted even if escaping makes its target and key very long', async () => {
    const target = '\u0001'.repeat(200);
    await admin.insertMany([waitingJob(target, '\u0001'.repeat(500)), waitingJob(target, '\u0002'.repeat(500))]);
    const { body } = await admin.get('/jobs/blocked?limit=1').expect(200);
    const next = await admin.get(`/jobs/blocked?limit=1&cursor=${body.next_cursor as string}`).expect(200);
    expect(next.body.data).toMatchObject([{ key: '\u0002'.repeat(500) }]);
  });
});

it('GET /partitions shows owners, leases and in-flight jobs, but no tokens', async () => {
  await admin.pod.leases.heartbeat();
  const [doc, done] = await admin.insertMany([{}, { outcome_token: 'secret' }]);
  const marker = {
    target: doc!.target,
    mode: 'at_most_once' as const,
    token: 'secret',
    ids: [doc!._id, done!._id, new mongoose.Types.ObjectId()],
    at: admin.clock.now(),
  };
  await admin.pod.collections.partitions.updateOne(
    { partition: 0 },
    { $set: { inflight: [marker, { ...marker, target: 'a:a', ids: [done!._id] }] } },
  );
  const { body } = await admin.get('/partitions').expect(200);
  expect(body).toMatchObject({ total: 4, total_at_least: false });
  expect(body.data[0]).toMatchObject({
    partition: 0,
    owned: true,
    owner: expect.any(String),
    lease_until: expect.any(String),
  });
  expect(body.data[0].inflight).toEqual([
    { target: 'orders:ship', mode: 'at_most_once', jobs: 1, at: admin.clock.now().toISOString() },
  ]);
  expect(JSON.stringify(body)).not.toMatch(/token|secret/);
  admin.clock.advance(60_000);
  expect((await admin.get('/partitions').expect(200)).body.data[0]).toMatchObject({ owned: false });
});

describe('pods', () => {
  it('are listed with their liveness', async () => {
    await admin.pod.leases.heartbeat();
    const pod = { pod: expect.any(String), host: expect.any(String), node: process.version, live: true };
    const { body } = await admin.get('/pods').expect(200);
    expect(body.data).toMatchObject([pod]);
    expect(Object.keys(body.data[0])).not.toContain('version');
    admin.clock.advance(60_000);
    expect((await admin.get('/pods').expect(200)).body.data).toMatchObject([{ live: false }]);
  });

  it('release their partitions and start no jobs while they are drained', async () => {
    const other = await database.pod({ partitions: 4 }, [], admin.clock);
    for (const pod of [admin.pod, other, admin.pod, other]) await pod.leases.heartbeat();
    const { body } = await admin.get('/pods').expect(200);
    const podId = (body.data as { pod: string; targets: string[] }[]).find(({ targets }) => targets.length > 0)!.pod;
    const quiet = (input: object) => admin.post(`/pods/${encodeURIComponent(podId)}/quiet`, input);
    expect((await quiet({ reason: 'a heap dump' }).expect(200)).body).toMatchObject({
      pod: podId,
      quiet: { actor: 'ada', reason: 'a heap dump' },
    });
    await admin.insert({ lane: 'long', target: 'reports:build' });
    for (const pod of [admin.pod, other]) await pod.leases.heartbeat();
    expect([admin.pod, other].map((pod) => pod.leases.readable().length)).toEqual([0, 4]);
    expect(await admin.pod.longLane.runOnce()).toBe(0);
    await quiet({ quiet: false }).expect(200);
    for (const pod of [admin.pod, other, admin.pod]) await pod.leases.heartbeat();
    expect([admin.pod, other].map((pod) => pod.leases.readable().length)).toEqual([2, 2]);
    expect(await admin.pod.longLane.runOnce()).toBe(1);
    expect((await admin.audit()).map(({ action, subject }) => [action, subject])).toEqual([
      ['pod.quiet', podId],
      ['pod.wake', podId],
    ]);
    await admin.post('/pods/nobody/quiet', {}).expect(404);
    await other.close();
  });
});

it('GET /audit lists entries newest first, with pagination', async () => {
  const jobs = await admin.insertMany(Array.from({ length: 5 }, () => ({ status: 'DEAD' as const })));
  for (const doc of jobs) await admin.post(`/jobs/${idOf(doc)}/skip`, { reason: `r${jobs.indexOf(doc)}` }).expect(200);
  const reasons: string[] = [];
  let cursor: string | undefined;
  do {
    const { body } = await admin.get(`/audit?limit=2${cursor ? `&cursor=${cursor}` : ''}`).expect(200);
    expect(body.data[0]).toMatchObject({ actor: 'ada', action: 'job.skip', at: admin.clock.now().toISOString() });
    reasons.push(...body.data.map((each: { reason: string }) => each.reason));
    cursor = body.next_cursor;
  } while (cursor);
  expect(reasons).toEqual(['r4', 'r3', 'r2', 'r1', 'r0']);
});

it('GET /audit filters by actor, action, subject and time', async () => {
  const jobs = await admin.insertMany(Array.from({ length: 3 }, () => ({ status: 'DEAD' as const })));
  for (const doc of jobs) await admin.post(`/jobs/${idOf(doc)}/skip`).expect(200);
  await admin.post('/targets/orders:ship/pause', { reason: 'r' }).expect(200);
  const later = new Date(admin.clock.now().getTime() + 60_000).toISOString();
  const countEntries = async (query: string) =>
    (await admin.get(`/audit?${query}`).expect(200)).body.data.length as number;
  expect(await countEntries('actor=ada')).toBe(4);
  expect(await countEntries('actor=bob')).toBe(0);
  expect(await countEntries('action=job.skip&actor=ada')).toBe(3);
  expect(await countEntries(`subject=${idOf(jobs[0]!)}`)).toBe(1);
  expect(await countEntries(`to=${later}`)).toBe(4);
  expect(await countEntries(`from=${later}`)).toBe(0);
});

it('GET /overview counts the backlog of hundreds of targets', async () => {
  const targets = Array.from({ length: 230 }, (_, index) => `t${index + 100}`);
  const handler = async (): Promise<void> => undefined;
  const many = new TestDatabase();
  const app = await AdminApp.start(many, { targets: targets.map((name) => ({ name, lane: 'fast', handler })) });
  await app.pod.leases.heartbeat();
  await app.insertMany(targets.map((target) => ({ target })));
  const { body } = await app.get('/overview').expect(200);
  const waiting = body.targets.flatMap((doc: { waiting: object }) => doc.waiting);
  expect(waiting).toEqual(targets.map(() => exactly(1)));
  await app.close();
  await many.drop();
});

it('a failed list query leaves no unhandled rejection from its count query', async () => {
  const unhandled: unknown[] = [];
  const onUnhandled = (error: unknown): void => void unhandled.push(error);
  process.on('unhandledRejection', onUnhandled);
  const { jobs } = admin.pod.host;
  const throwUnavailable = (): never => {
    throw new Error('the database is unavailable');
  };
  const { find, countDocuments } = jobs;
  jobs.find = throwUnavailable;
  jobs.countDocuments = async () => throwUnavailable();
  await admin.get('/jobs?status=PENDING&target=orders:ship').expect(500);
  Object.assign(jobs, { find, countDocuments });
  await new Promise(setImmediate);
  process.off('unhandledRejection', onUnhandled);
  expect(unhandled).toEqual([]);
});
