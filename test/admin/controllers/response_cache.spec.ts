/** The response cache limits the database load from many console tabs, and never hides an admin's own change. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { Test } from 'supertest';
import { AdminApp } from '../../support/admin_app.js';
import { TestDatabase } from '../../support/test_pod.js';

const TARGETS = [{ name: 'orders:ship', lane: 'fast' as const, handler: async () => undefined }];
const database = new TestDatabase();
let admin: AdminApp;
let other: AdminApp;

/** Sends a GET that accepts a cached response, as the console does when it polls. */
const getCached = (path: string, { at = admin, role = 'admin' } = {}): Test =>
  at.get(path, role).set('cache-control', 'max-age=15');

beforeAll(async () => {
  admin = await AdminApp.start(database, { targets: TARGETS });
  other = await AdminApp.start(database, { targets: TARGETS });
  await admin.insertMany([{}, { key: 'DO-1' }, { status: 'DEAD' }, { status: 'RUNNING', lane: 'long' }]);
});
beforeEach(() => {
  for (const { clock } of [admin, other]) clock.advance(15_000);
});
afterAll(async () => {
  await admin?.close();
  await other?.close();
  await database.drop();
});

describe('ten clients cause as many database commands as one', () => {
  it.each([
    '/overview',
    '/jobs/stats',
    '/jobs/dead/groups?limit=50',
    '/jobs?status=PENDING&limit=50',
    '/jobs/wait_reasons',
    '/jobs/running?limit=50',
    '/jobs/blocked?target=orders:ship',
    '/targets',
    '/targets/orders:ship',
  ])('GET %s', async (path) => {
    const one = await admin.pod.commandsOf(() => getCached(path).expect(200));
    admin.clock.advance(15_000);
    const ten = await admin.pod.commandsOf(async () => {
      const responses = await Promise.all(Array.from({ length: 10 }, () => getCached(path).expect(200)));
      expect(new Set(responses.map(({ text }) => text)).size).toBe(1);
      admin.clock.advance(2_000);
      await getCached(path).expect(200).expect('sidelane-age-ms', '2000');
    });
    expect(one.length).toBeGreaterThan(0);
    expect(ten.sort()).toEqual(one.sort());
  });
});

it('caches per query string and still checks authorization', async () => {
  const { body: all } = await getCached('/jobs?status=PENDING').expect(200);
  const { body: some } = await getCached('/jobs?status=PENDING&key=DO-1').expect(200);
  expect([all.data.length, some.data.length]).toEqual([2, 1]);
  await getCached('/jobs?status=PENDING', { role: 'none' }).expect(403);
});

describe('an uncached request sees a change immediately on every pod', () => {
  const stateOf = async (request: Test): Promise<string> => {
    const { body } = await request.expect(200);
    return (body.data ?? body.targets)[0].state;
  };

  it.each(['/targets', '/overview'])('%s', async (path) => {
    for (const at of [admin, other]) expect(await stateOf(getCached(path, { at }))).toBe('open');
    await admin.post('/targets/orders:ship/pause', { reason: 'r' }).expect(200);
    for (const at of [admin, other]) {
      expect(await stateOf(at.get(path))).toBe('paused');
      expect(await stateOf(getCached(path, { at }))).toBe('paused'); // The uncached request refreshed the cache.
    }
    await admin.post('/targets/orders:ship/resume', { reason: 'r' }).expect(200);
  });
});

it('does not cache error responses', async () => {
  await getCached('/targets/new:one').expect(404);
  await admin.insert({ target: 'new:one' });
  await getCached('/targets/new:one').expect(200);
});

it('keeps at most 50 responses', async () => {
  const countCommands = async (limit: number): Promise<number> =>
    (await admin.pod.commandsOf(() => getCached(`/jobs/running?limit=${limit}`).expect(200))).length;
  for (let limit = 1; limit <= 51; limit++) await countCommands(limit);
  expect(await countCommands(2)).toBe(0);
  expect(await countCommands(1)).toBeGreaterThan(0);
});
