/**
 * Authorization and input validation of the admin API. The tests send HTTP requests and check that rejected ones cause
 * no database commands.
 */
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { ValidationPipe, type CanActivate, type ExecutionContext } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { of } from 'rxjs';
import { AdminTokensGuard, roleOfToken } from '../../src/examples/admin_auth/admin_tokens.guard.js';
import { ADMIN_PATH, AdminApp, type AdminAppOptions } from '../support/admin_app.js';
import { TestDatabase } from '../support/test_pod.js';

type Method = Parameters<AdminApp['call']>[0];

const ID = '65f1c0ffee65f1c0ffee65f1';
const database = new TestDatabase();
const apps: AdminApp[] = [];

async function start(options: AdminAppOptions = {}): Promise<AdminApp> {
  const app = await AdminApp.start(database, options);
  apps.push(app);
  return app;
}

/** Returns all routes that are registered with Express. */
function routesOf({ app }: AdminApp): { method: Method; path: string }[] {
  const { router } = app.getHttpAdapter().getInstance() as {
    router: { stack: { route?: { path: string; methods: Record<string, boolean> } }[] };
  };
  return router.stack.flatMap(({ route }) =>
    route ? Object.keys(route.methods).map((method) => ({ method: method as Method, path: route.path })) : [],
  );
}

const call = (admin: AdminApp, method: Method, path: string, role: string) => {
  const real = path
    .replace(ADMIN_PATH, '')
    .replace(':id', ID)
    .replace(/:(name|code|pod)/, 'x')
    .replace('/search', '/search?q=x');
  const more = {
    ...(real.includes('/bulk/') && { filter: { target: 'c' } }),
    ...(method === 'put' && { cron_override: '0 * * * *' }),
  };
  return admin.call(method, real, method === 'get' ? undefined : { reason: 'r', ...more }, role);
};

afterAll(async () => {
  for (const app of apps) await app.close();
  await database.drop();
});

describe('the routes', () => {
  it('match this list, so that new routes are added to the security tests', async () => {
    const routes = routesOf(await start()).map(({ method, path }) => `${method} ${path.replace(ADMIN_PATH, '')}`);
    expect(routes.sort()).toEqual([
      'delete /schedules/:code/cron_override',
      'get /audit',
      'get /audit/:id/outcome',
      'get /events',
      'get /jobs',
      'get /jobs/:id',
      'get /jobs/blocked',
      'get /jobs/dead/groups',
      'get /jobs/running',
      'get /jobs/stats',
      'get /jobs/wait_reasons',
      'get /me',
      'get /overview',
      'get /partitions',
      'get /pods',
      'get /schedules',
      'get /schedules/:code',
      'get /schedules/:code/preview',
      'get /schedules/:code/runs',
      'get /search',
      'get /stats/history',
      'get /targets',
      'get /targets/:name',
      'post /jobs/:id/cancel',
      'post /jobs/:id/retry',
      'post /jobs/:id/run_now',
      'post /jobs/:id/skip',
      'post /jobs/bulk/cancel',
      'post /jobs/bulk/retry',
      'post /jobs/bulk/skip',
      'post /pods/:pod/quiet',
      'post /schedules/:code/disable',
      'post /schedules/:code/enable',
      'post /schedules/:code/run_now',
      'post /targets/:name/pause',
      'post /targets/:name/resume',
      'put /schedules/:code/cron_override',
    ]);
  });
});

const denyAll: CanActivate = { canActivate: () => Promise.resolve(false) };
const allowAll: CanActivate = { canActivate: () => of(true) };

describe.each<{ name: string; options: AdminAppOptions; role: string }>([
  { name: 'a user who is not an administrator', options: {}, role: 'system_admin' },
  { name: 'an administrator when no guard is configured', options: { guards: [] }, role: 'admin' },
  { name: 'an administrator whom the second guard rejects', options: { guards: [allowAll, denyAll] }, role: 'admin' },
])('for $name', ({ options, role }) => {
  it('every route returns 403 without querying the database', async () => {
    const admin = await start(options);
    const routes = routesOf(admin);
    expect(routes.length).toBeGreaterThan(0);
    for (const { method, path } of routes) {
      const commands = await admin.pod.commandsOf(async () => {
        const { status, body } = await call(admin, method, path, role);
        expect({ path, status, body }).toEqual({
          path,
          status: 403,
          body: { statusCode: 403, code: 'forbidden', message: [expect.any(String)] },
        });
      });
      expect({ path, commands }).toEqual({ path, commands: [] });
    }
  });
});

describe('roles', () => {
  const roleOf = (request: object) =>
    (request as { user: { id?: string } }).user.id as ReturnType<NonNullable<AdminAppOptions['role']>>;
  const REQUIRED_ROLES: Readonly<Record<string, string>> = {
    'delete /schedules/:code/cron_override': 'admin',
    'post /jobs/:id/cancel': 'admin',
    'post /jobs/:id/retry': 'operate',
    'post /jobs/:id/run_now': 'operate',
    'post /jobs/:id/skip': 'admin',
    'post /jobs/bulk/cancel': 'admin',
    'post /jobs/bulk/retry': 'admin',
    'post /jobs/bulk/skip': 'admin',
    'post /pods/:pod/quiet': 'operate',
    'post /schedules/:code/disable': 'operate',
    'post /schedules/:code/enable': 'operate',
    'post /schedules/:code/run_now': 'operate',
    'post /targets/:name/pause': 'operate',
    'post /targets/:name/resume': 'operate',
    'put /schedules/:code/cron_override': 'admin',
  };

  it.each(['view', 'operate', 'admin'])(
    '%s can use only the routes that require this role or a lower one',
    async (role) => {
      const admin = await start({ role: roleOf });
      const order = ['view', 'operate', 'admin'];
      for (const { method, path } of routesOf(admin)) {
        if (path.endsWith('/events')) continue;
        const needed = REQUIRED_ROLES[`${method} ${path.replace(ADMIN_PATH, '')}`] ?? 'view';
        if (method !== 'get') expect({ path, needed }).not.toEqual({ path, needed: 'view' });
        const { status } = await call(admin, method, path, 'admin').set('x-user', role);
        const isAllowed = order.indexOf(role) >= order.indexOf(needed);
        expect({ path, role, refused: status === 403 }).toEqual({ path, role, refused: !isAllowed });
      }
      const { body } = await admin.get('/me').set('x-user', role).expect(200);
      expect(body).toEqual({ actor: role, role, at: admin.clock.now().toISOString() });
    },
  );

  it('an unknown role gets 403', async () => {
    const admin = await start({ role: roleOf });
    await admin.get('/jobs').set('x-user', 'owner').expect(403);
  });
});

describe('guards', () => {
  it('let an administrator pass on every route', async () => {
    const admin = await start({ guards: [allowAll] });
    for (const { method, path } of routesOf(admin)) {
      if (path.endsWith('/events')) continue; // The event stream never ends.
      const { status } = await call(admin, method, path, 'admin');
      expect({ path, passed: [200, 404].includes(status) }).toEqual({ path, passed: true });
    }
  });

  it('log one startup warning with instructions if none is configured', async () => {
    const warnings: string[] = [];
    const logger = { log: () => undefined, error: () => undefined, warn: (text: string) => void warnings.push(text) };
    await start({ guards: [], logger });
    const adminWarnings = warnings.filter((text) => text.includes('admin'));
    expect(adminWarnings).toHaveLength(1);
    expect(adminWarnings[0]).toContain('JobsAdminModule.forRoot({ guards: [YourAdminGuard] })');
  });

  it('fail the startup if they cannot be instantiated', async () => {
    class GuardWithMissingDependency implements CanActivate {
      constructor(readonly missing: Map<string, string>) {}
      canActivate = (): boolean => true;
    }
    Reflect.defineMetadata('design:paramtypes', [Map], GuardWithMissingDependency);
    await expect(start({ guards: [GuardWithMissingDependency] })).rejects.toMatchObject({
      code: 'admin_guard',
      field: 'admin.guards',
    });
  });

  it('the example guard returns 401 without a valid token, 403 for an unknown role and 200 for admin', async () => {
    process.env['ADMIN_TOKENS'] =
      'ada:admin:token-of-ada-0001, bob:operator:token-of-bob-0001,eve:admin:with:two:colons-0001';
    const admin = await start({ guards: [AdminTokensGuard], role: roleOfToken as AdminAppOptions['role'] });
    delete process.env['ADMIN_TOKENS'];
    const send = (token?: string) => {
      const get = admin.get('/jobs');
      return token === undefined ? get : get.set('authorization', token);
    };
    for (const wrong of [
      undefined,
      'Bearer',
      'Bearer token-of-ada-000',
      'Basic token-of-ada-0001',
      'Bearer '.repeat(9),
    ]) {
      const { body } = await send(wrong).expect(401);
      expect(body).toEqual({ statusCode: 401, code: 'unauthorized', message: ['a bearer token is needed'] });
    }
    await send('Bearer token-of-bob-0001').expect(403);
    await send('Bearer token-of-ada-0001').expect(200);
    await send('Bearer with:two:colons-0001').expect(200);
    await send('Bearer with').expect(401);
    const job = await admin.insert({ status: 'DEAD' });
    await admin
      .post(`/jobs/${job._id.toHexString()}/skip`)
      .set('authorization', 'Bearer token-of-ada-0001')
      .expect(200);
    expect((await admin.audit()).at(-1)).toMatchObject({ actor: 'ada', action: 'job.skip' });
  });

  it('the example guard fails the startup if a token is too short', async () => {
    process.env['ADMIN_TOKENS'] = 'ada:admin:short';
    await expect(Test.createTestingModule({ providers: [AdminTokensGuard] }).compile()).rejects.toThrow('ADMIN_TOKENS');
    delete process.env['ADMIN_TOKENS'];
  });
});

const LONG = 'x'.repeat(10_000);
const QUERIES: [path: string, query: string][] = [
  ...['status', 'target', 'code', 'key', 'page', 'limit', 'cursor'].flatMap((name): [string, string][] => [
    ['/jobs', `${name}[$ne]=1`],
    ['/jobs', `${name}[$regex]=.*`],
    ['/jobs', `${name}[$gt]=&${name}[$lt]=z`],
    ['/jobs', `${name}[]=a`],
    ['/jobs', `${name}=a&${name}=b`],
    ['/jobs', `${name}[a][b][c]=1`],
    ['/jobs', `${name}=a%00b`],
    ['/jobs', `${name}=${LONG}`],
    ['/jobs', `${name}=`],
  ]),
  ['/jobs', 'status=dead'],
  ['/jobs', 'status={"$ne":"DEAD"}'],
  ['/jobs', 'stauts=DEAD'],
  ['/jobs', '$where=sleep(1000)'],
  ['/jobs', '__proto__[status]=DEAD'],
  ['/jobs', '__proto__=x'],
  ['/jobs', 'constructor=x'],
  ['/jobs', 'constructor[prototype][status]=DEAD'],
  ...['0', '-1', '101', '1e9', '1000000000', '1.5', '0x10', 'NaN', 'Infinity', ' 5', 'true'].map(
    (value): [string, string] => ['/jobs', `limit=${encodeURIComponent(value)}`],
  ),
  ...['0', '-1', '1e9', '999999999', '10001', '2.5', 'one'].map((value): [string, string] => [
    '/jobs',
    `page=${value}`,
  ]),
  ['/jobs', 'page=10000&limit=100'],
  ['/jobs', 'page=2&cursor=ZfHA_-5l8cD_7mXx'],
  ...['a', 'ZfHA_-5l8cD_7mX', 'ZfHA_-5l8cD_7mXxx', '%7B%7D', '$ne', 'ZfHA%2F-5l8cD_7mXx', ID].map(
    (value): [string, string] => ['/jobs', `cursor=${value}`],
  ),
  ['/audit', 'cursor[$gt]='],
  ['/audit', 'cursor=nonsense'],
  ['/audit', 'limit=1000'],
  ['/audit', 'who=ada'],
  ['/jobs/blocked', 'target[$ne]='],
  ['/jobs/blocked', 'limit=0'],
  ...[
    'nonsense',
    '{}',
    '[]',
    '["t",1]',
    '["t",1,"k","x"]',
    '["t",-1,"k"]',
    '["t","1","k"]',
    '["t",1,{"$gt":""}]',
    '[{"$gt":""},1,"k"]',
    '["t",1,"a\\u0000b"]',
    `["t",1,"${LONG}"]`,
  ].map((value): [string, string] => ['/jobs/blocked', `cursor=${Buffer.from(value).toString('base64url')}`]),
];

const FILTERS: unknown[] = [
  undefined,
  null,
  'DEAD',
  7,
  [],
  [{ code: 'c' }],
  {},
  { status: 'DEAD' },
  { status: 'PENDING', code: 'c' },
  { cod: 'c' },
  { code: 'c', tagret: 't' },
  { code: null },
  { code: '' },
  { code: { $ne: null } },
  { code: { $regex: '.*' } },
  { code: ['c'] },
  { code: 'a\0b' },
  { code: LONG },
  { target: { $exists: true } },
  { key: { $gt: '' } },
  { key: true },
  { from: '2026-01-31T08:00:00Z' },
  { code: 'c', from: 'yesterday' },
  { code: 'c', from: { $gt: 0 } },
  { code: 'c', to: 0 },
  { code: 'c', to: '2026-99-99T99:99:99Z' },
  { code: 'c', class: 'nonsense' },
  { code: 'c', class: { $ne: 'unknown' } },
  { code: 'c', error: { $regex: '.*' } },
  { class: 'answered' },
  { ids: [] },
  { ids: 'all' },
  { ids: ['nonsense'] },
  { ids: [{ $ne: null }] },
  { ids: { $ne: [] } },
  { ids: Array.from({ length: 1001 }, () => ID) },
  { $or: [{}] },
  { code: 'c', $where: 'true' },
  JSON.parse('{"code":"c","__proto__":{"target":"t"}}'),
  JSON.parse('{"__proto__":{"code":"c"}}'),
];

const BODIES: [path: string, body: unknown][] = [
  ...['/jobs/bulk/retry', '/jobs/bulk/skip'].flatMap((path) =>
    FILTERS.map((filter): [string, unknown] => [path, { filter }]),
  ),
  ...[0, -1, 1.5, 1e9, '5', null, { $gt: 0 }, 101].map((limit): [string, unknown] => [
    '/jobs/bulk/skip',
    { filter: { code: 'c' }, limit },
  ]),
  ...['yes', 'true', 1, {}].map((dry_run): [string, unknown] => [
    '/jobs/bulk/skip',
    { filter: { code: 'c' }, dry_run },
  ]),
  ['/jobs/bulk/skip', []],
  ['/jobs/bulk/skip', { filter: { code: 'c' }, dryrun: true }],
  ['/jobs/bulk/skip', { filter: { code: 'c' }, reason: { $ne: 1 } }],
  ['/jobs/bulk/skip', JSON.parse(`${'{"a":'.repeat(50)}1${'}'.repeat(50)}`)],
  ...['retry', 'skip', 'cancel'].flatMap((action): [string, unknown][] => [
    [`/jobs/${ID}/${action}`, { reason: { $ne: '' } }],
    [`/jobs/${ID}/${action}`, { reason: LONG }],
    [`/jobs/${ID}/${action}`, { reason: 'a\0b' }],
    [`/jobs/${ID}/${action}`, { reason: '\ud800' }],
    [`/jobs/${ID}/${action}`, { status: 'PENDING' }],
    [`/jobs/${ID}/${action}`, ['reason']],
  ]),
  ...['pause', 'resume'].flatMap((action): [string, unknown][] => [
    [`/targets/orders%3Aship/${action}`, undefined],
    [`/targets/orders%3Aship/${action}`, {}],
    [`/targets/orders%3Aship/${action}`, { reason: '' }],
    [`/targets/orders%3Aship/${action}`, { reason: 5 }],
    [`/targets/orders%3Aship/${action}`, { reason: { $gt: '' } }],
    [`/targets/orders%3Aship/${action}`, { reason: 'r', state: 'open' }],
  ]),
  ...['retry', 'skip'].map((action): [string, unknown] => [`/jobs/${ID}/${action}`, { closed_at: { $gt: '' } }]),
  ['/targets/orders%3Aship/resume', { reason: 'r', since: { $gt: '' } }],
];

const implicit = new ValidationPipe({
  transform: true,
  transformOptions: { enableImplicitConversion: true },
  validateCustomDecorators: true,
});

describe.each<{ host: string; setUp: NonNullable<AdminAppOptions['setUp']> }>([
  { host: 'the simple query parser', setUp: (app) => void app.set('query parser', 'simple') },
  {
    host: 'the extended query parser and a pipe that converts implicitly',
    setUp: (app) => {
      app.set('query parser', 'extended');
      app.useGlobalPipes(implicit);
    },
  },
])('with $host', ({ setUp }) => {
  let admin: AdminApp;
  beforeAll(async () => {
    admin = await start({ setUp, jobs: { admin: { bulk_limit: 100 } } });
    await admin.insertMany([{ status: 'DEAD', code: 'c' }, { code: 'c' }]);
  });

  const expect400 = async (send: () => ReturnType<AdminApp['get']>): Promise<void> => {
    const before = await admin.pod.jobs.find().toArray();
    const commands = await admin.pod.commandsOf(async () => {
      const { status, body } = await send();
      expect({ status, body }).toEqual({
        status: 400,
        body: { statusCode: 400, code: expect.stringMatching(/^invalid_(input|cursor)$/), message: expect.any(Array) },
      });
      expect(body.message.length).toBeGreaterThan(0);
      expect(JSON.stringify(body).length).toBeLessThan(7_000);
      for (const text of body.message) expect(typeof text).toBe('string');
    });
    expect(commands).toEqual([]);
    expect(await admin.pod.jobs.find().toArray()).toEqual(before);
  };

  it.each(QUERIES.map(([path, query]) => ({ path, query, shown: query.slice(0, 60) })))(
    'GET $path?$shown returns 400 without querying the database',
    async ({ path, query }) => expect400(() => admin.get(`${path}?${query}`)),
  );

  it.each(BODIES.map(([path, body]) => ({ path, body, shown: JSON.stringify(body)?.slice(0, 60) })))(
    'POST $path $shown returns 400 without querying the database',
    async ({ path, body }) => expect400(() => admin.post(path, body as object)),
  );

  it.each(['a%00b', 'nonsense', '%7B%22$ne%22:1%7D', ID.slice(1), `${ID}0`, LONG])(
    'returns 404 for a malformed id without querying the database: %s',
    async (id) => {
      const commands = await admin.pod.commandsOf(async () => {
        for (const send of [() => admin.get(`/jobs/${id}`), () => admin.post(`/jobs/${id}/retry`)]) {
          const { body } = await send().expect(404);
          expect(body).toMatchObject({ statusCode: 404, code: 'not_found' });
        }
      });
      expect(commands).toEqual([]);
    },
  );

  it('treats strings that look like MongoDB operators as literals', async () => {
    for (const text of ['{"$ne":null}', '$ne', '.*', '$code']) {
      const { body } = await admin.get(`/jobs?code=${encodeURIComponent(text)}`).expect(200);
      expect(body).toMatchObject({ total: 0, data: [] });
    }
  });
});

describe('a cross-site request with admin credentials (CSRF)', () => {
  const expectRejected = async (
    send: (admin: AdminApp) => ReturnType<AdminApp['get']>,
    status: number,
  ): Promise<void> => {
    const admin = await start();
    const job = await admin.insert({ status: 'DEAD', code: 'c' });
    const commands = await admin.pod.commandsOf(async () => {
      const { body } = await send(admin).expect(status);
      expect(body).toEqual({ statusCode: status, code: expect.any(String), message: [expect.any(String)] });
    });
    expect(commands).toEqual([]);
    expect(await admin.find(job)).toEqual(job);
  };

  it.each([
    ['application/x-www-form-urlencoded', 'filter[code]=c'],
    ['text/plain', '{"filter":{"code":"c"}}'],
    ['multipart/form-data; boundary=x', '--x--'],
    ['application/jsonp', '{"filter":{"code":"c"}}'],
  ])('is rejected with 415 for the content type %s', (type, body) =>
    expectRejected((admin) => admin.post('/jobs/bulk/skip').set('content-type', type).send(body), 415),
  );

  it.each(['/jobs/bulk/skip', `/jobs/${ID}/skip`])('is rejected with 403: %s', (path) =>
    expectRejected((admin) => admin.post(path, { filter: { code: 'c' } }).set('origin', 'https://evil.example'), 403),
  );

  it('is accepted if its origin is in the origins option', async () => {
    const origin = 'https://ops.example.com';
    const admin = await start({ origins: [origin] });
    const job = await admin.insert({ status: 'DEAD' });
    await admin.post(`/jobs/${job._id.toHexString()}/skip`, {}).set('origin', origin).expect(200);
  });
});

it('sets no-store and nosniff on success and error responses', async () => {
  const admin = await start();
  for (const [role, status] of [
    ['admin', 200],
    ['nobody', 403],
  ] as const) {
    const { headers } = await admin.get('/jobs', role).expect(status);
    expect(headers).toMatchObject({ 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' });
  }
});

it('returns 500 for an internal error without revealing its message', async () => {
  const broken: CanActivate = {
    canActivate: (_: ExecutionContext) => {
      throw new Error('mongodb://admin:secret@db failed');
    },
  };
  const admin = await start({ guards: [broken] });
  const { body } = await admin.get('/jobs').expect(500);
  expect(body).toEqual({ statusCode: 500, code: 'internal_error', message: ['the request failed'] });
});
