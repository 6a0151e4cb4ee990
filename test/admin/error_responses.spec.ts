/** Admin API error responses for requests that never reach a route, and for an unavailable database. */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import request from 'supertest';
import { ADMIN_PATH, AdminApp } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';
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
  [
    'a body with invalid JSON',
    400,
    'invalid_input',
    () => admin.post('/jobs/bulk/skip').type('json').send('{"filter":'),
  ],
  [
    'a body that is too large',
    413,
    'payload_too_large',
    () => admin.post('/jobs/bulk/skip', { reason: 'x'.repeat(200_000) }),
  ],
  ['an unknown path', 404, 'not_found', () => admin.get('/job')],
  ['a path that cannot be decoded', 400, 'invalid_input', () => admin.get('/jobs/%')],
])('%s returns %s %s', async (_, status, code, send) => {
  expect((await send().expect(status)).body).toEqual(body(status, code));
});

it('does not change error responses outside the admin path', async () => {
  const send = request(admin.app.getHttpServer());
  for (const path of [ADMIN_PATH.replace(/\/\w+$/, '/orders'), `${ADMIN_PATH}s`]) {
    expect((await send.get(path).expect(404)).body).toMatchObject({ error: 'Not Found' });
  }
});

it('returns 503 before the 30 s driver timeout if the database is unresponsive', async () => {
  const proxy = await TcpProxy.open(Number(/:(\d+)/.exec(database.uri)![1]));
  const uri = `mongodb://127.0.0.1:${proxy.port}/?directConnection=true`;
  const proxiedAdmin = await AdminApp.start(Object.assign(new TestDatabase(), { uri }));
  try {
    proxy.setMode('hole');
    const id = '65f1c0ffee65f1c0ffee65f1';
    const [read, change] = await Promise.all([
      proxiedAdmin.get(`/jobs/${id}`).timeout(20_000),
      proxiedAdmin.post(`/jobs/${id}/skip`).timeout(20_000),
    ]);
    expect([read.status, read.body]).toEqual([503, body(503, 'unavailable')]);
    expect([change.status, change.body]).toEqual([503, body(503, 'commit_unknown')]);
  } finally {
    proxy.setMode('refuse'); // Closes the hung connections.
    proxy.setMode('pass');
    await proxiedAdmin.close();
    await proxy.close();
  }
});
