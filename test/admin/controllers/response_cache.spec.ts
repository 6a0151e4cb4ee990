/** What the open pages of many people cost the database, and that no admin is shown what was read before a change. */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { Test } from 'supertest';
import { AdminApp } from '../../support/admin_app.js';
import { TestDatabase } from '../../support/pod.js';

const TARGETS = [{ name: 'orders:ship', lane: 'fast' as const, handler: async () => undefined }];
const database = new TestDatabase();
let admin: AdminApp;
let other: AdminApp;

/** As an open page of the console asks. */
const look = (path: string, { at = admin, role = 'admin' } = {}): Test =>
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

describe('ten people cost as many commands as one', () => {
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
  ])('who look at %s', async (path) => {
    const one = await admin.pod.commandsOf(() => look(path).expect(200));
    admin.clock.advance(15_000);
    const ten = await admin.pod.commandsOf(async () => {
      const answers = await Promise.all(Array.from({ length: 10 }, () => look(path).expect(200)));
      expect(new Set(answers.map(({ text }) => text)).size).toBe(1);
      admin.clock.advance(2_000);
      await look(path).expect(200).expect('sidelane-age-ms', '2000');
    });
    expect(one.length).toBeGreaterThan(0);
    expect(ten.sort()).toEqual(one.sort());
  });
});

it('an answer is that to its own question, and only for who may ask', async () => {
  const { body: all } = await look('/jobs?status=PENDING').expect(200);
  const { body: some } = await look('/jobs?status=PENDING&key=DO-1').expect(200);
  expect([all.data.length, some.data.length]).toEqual([2, 1]);
  await look('/jobs?status=PENDING', { role: 'none' }).expect(403);
});

describe('who has changed something sees it at once, also on a pod that has just answered others', () => {
  const stateOf = async (request: Test): Promise<string> => {
    const { body } = await request.expect(200);
    return (body.data ?? body.targets)[0].state;
  };

  it.each(['/targets', '/overview'])('%s', async (path) => {
    for (const at of [admin, other]) expect(await stateOf(look(path, { at }))).toBe('open');
    await admin.post('/targets/orders:ship/pause', { reason: 'r' }).expect(200);
    for (const at of [admin, other]) {
      expect(await stateOf(at.get(path))).toBe('paused');
      expect(await stateOf(look(path, { at }))).toBe('paused'); // and so do all others from then on
    }
    await admin.post('/targets/orders:ship/resume', { reason: 'r' }).expect(200);
  });
});

it('a refusal is given to nobody who asks later', async () => {
  await look('/targets/new:one').expect(404);
  await admin.insert({ target: 'new:one' });
  await look('/targets/new:one').expect(200);
});

it('fifty answers are kept, not all that anybody ever asked for', async () => {
  const costOf = async (limit: number): Promise<number> =>
    (await admin.pod.commandsOf(() => look(`/jobs/running?limit=${limit}`).expect(200))).length;
  for (let limit = 1; limit <= 51; limit++) await costOf(limit);
  expect(await costOf(2)).toBe(0);
  expect(await costOf(1)).toBeGreaterThan(0);
});
