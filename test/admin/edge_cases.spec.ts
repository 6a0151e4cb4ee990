/** What never reaches a route has the error body of the admin API too; an admin soon learns that the database is away. */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import request from 'supertest';
import { ADMIN_PATH, AdminApp } from '../support/admin_app.js';
import { TestDatabase } from '../support/pod.js';
import { TcpProxy } from '../support/tcp_proxy.js';

const database = new TestDatabase();
let admin: AdminApp;

beforeAll(async () => {
  admin = await AdminApp.start(database);
});
afterAll(async () => {
  await admin?.close();
  await database.drop();
});

const body = (statusCode: number, code: string) => ({ statusCode, code, message: [expect.any(String)] });

it.each([
  ['a body that is no JSON', 400, 'invalid_input', () => admin.post('/jobs/bulk/skip').type('json').send('{"filter":')],
  [
    'a body that is too large',
    413,
    'payload_too_large',
    () => admin.post('/jobs/bulk/skip', { reason: 'x'.repeat(200_000) }),
  ],
  ['a path that leads nowhere', 404, 'not_found', () => admin.get('/job')],
  ['a path that cannot be decoded', 400, 'invalid_input', () => admin.get('/jobs/%')],
])('%s is %s %s', async (_, status, code, ask) => {
  expect((await ask().expect(status)).body).toEqual(body(status, code));
});

it("leaves the errors of the host's own routes alone", async () => {
  const ask = request(admin.app.getHttpServer());
  for (const path of [ADMIN_PATH.replace(/\/\w+$/, '/orders'), `${ADMIN_PATH}s`]) {
    expect((await ask.get(path).expect(404)).body).toMatchObject({ error: 'Not Found' });
  }
});

it('says within seconds that the database is away; the driver would look for it for half a minute', async () => {
  const proxy = await TcpProxy.open(Number(/:(\d+)/.exec(database.uri)![1]));
  const uri = `mongodb://127.0.0.1:${proxy.port}/?directConnection=true`;
  const cut = await AdminApp.start(Object.assign(new TestDatabase(), { uri }));
  try {
    proxy.become('hole');
    const id = '65f1c0ffee65f1c0ffee65f1';
    const [read, change] = await Promise.all([
      cut.get(`/jobs/${id}`).timeout(20_000),
      cut.post(`/jobs/${id}/skip`).timeout(20_000),
    ]);
    expect([read.status, read.body]).toEqual([503, body(503, 'unavailable')]);
    expect([change.status, change.body]).toEqual([503, body(503, 'commit_unknown')]);
  } finally {
    proxy.become('refuse'); // ends the connections that fell silent
    proxy.become('pass');
    await cut.close();
    await proxy.close();
  }
});
