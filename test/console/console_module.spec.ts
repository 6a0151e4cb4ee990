/** Tests how `ConsoleModule` serves the page: without guards, under any prefix and with security headers. */
import { Global, Module, VersioningType, type CanActivate, type INestApplication } from '@nestjs/common';
import { APP_GUARD } from '@nestjs/core';
import { Test } from '@nestjs/testing';
import { afterEach, beforeAll, expect, it } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import type { Server } from 'node:http';
import { gzipSync } from 'node:zlib';
import request from 'supertest';
import { ADMIN_HTTP } from '../../src/admin/http/route_settings.js';
import { ConsoleModule, type ConsoleModuleOptions } from '../../src/entries/console.js';
import { ensureConsoleBuilt } from './support/build_console.js';

const ASSETS = 'dist/console/app/assets';

class DenyAllGuard implements CanActivate {
  canActivate(): boolean {
    return false;
  }
}

/** Fake `JobsAdminModule`. The console needs only its path. */
@Global()
@Module({ providers: [{ provide: ADMIN_HTTP, useValue: { path: 'ops/sidelane' } }] })
class FakeAdminModule {}

let app: INestApplication<Server> | undefined;

async function start(options: ConsoleModuleOptions = {}, setUp?: (app: INestApplication) => void): Promise<Server> {
  const module = await Test.createTestingModule({
    imports: [FakeAdminModule, ConsoleModule.forRoot(options)],
    providers: [{ provide: APP_GUARD, useClass: DenyAllGuard }],
  }).compile();
  app = module.createNestApplication<INestApplication<Server>>();
  setUp?.(app);
  await app.init();
  return app.getHttpServer();
}

function settingsIn(html: string): Record<string, unknown> {
  const text = /name="sidelane" content="([^"]*)"/.exec(html)![1]!;
  return JSON.parse(text.replace(/&#(\d+);/g, (_, code: string) => String.fromCharCode(Number(code)))) as Record<
    string,
    unknown
  >;
}

beforeAll(ensureConsoleBuilt, 120_000);
afterEach(async () => app?.close());

it('serves the page despite a global guard, with a relative URL for the admin API', async () => {
  const server = await start(
    {
      environment: 'production',
      names: { 'http:invoices': 'invoice "A" & co' },
      runbook: { 'http:invoices': 'https://wiki.example/x' },
    },
    (application) => {
      application.setGlobalPrefix('api');
      application.enableVersioning({ type: VersioningType.URI, defaultVersion: '3' });
    },
  );
  const page = await request(server).get('/api/jobs-console/').expect(200);
  expect(settingsIn(page.text)).toEqual({
    api: '../v1/ops/sidelane',
    headers: {},
    environment: 'production',
    zone: '',
    names: { 'http:invoices': 'invoice "A" & co' },
    runbook: expect.objectContaining({
      dead_jobs: 'runbook.html#dead-jobs',
      'http:invoices': 'https://wiki.example/x',
    }),
  });
  expect(page.headers).toMatchObject({ 'cache-control': 'no-store', 'x-content-type-options': 'nosniff' });
  const policy = page.headers['content-security-policy']!;
  expect(policy).toContain("default-src 'none'");
  expect(policy).not.toMatch(/unsafe|https?:|data:|\*/);
  expect(page.text).not.toMatch(/<style|<script(?![^>]* src=)|(src|href)="(\/|https?:)/);
});

it('passes the version header to the page if the application uses header versioning', async () => {
  const server = await start({ path: 'ops/console' }, (application) =>
    application.enableVersioning({ type: VersioningType.HEADER, header: 'x-version' }),
  );
  const page = await request(server).get('/ops/console/').expect(200);
  expect(settingsIn(page.text)).toMatchObject({ api: '../sidelane', headers: { 'x-version': '1' } });
});

it.each(['/jobs-console', 'jobs-console/'])('accepts a leading or trailing slash in the path: %s', async (path) => {
  const server = await start({ path });
  const page = await request(server).get('/jobs-console/').expect(200);
  expect(settingsIn(page.text)).toMatchObject({ api: '../ops/sidelane' });
});

it('adds a missing trailing slash with a relative redirect', async () => {
  const server = await start();
  const response = await request(server).get('/jobs-console?x=1').expect(302);
  expect(response.headers['location']).toBe('jobs-console/');
});

it('serves assets with cache headers, gzipped if the browser accepts it', async () => {
  const server = await start();
  const [script] = readdirSync(ASSETS).filter((name) => name.endsWith('.js'));
  const zipped = await request(server)
    .get(`/jobs-console/assets/${script}`)
    .set('accept-encoding', 'gzip, br')
    .expect(200);
  expect(zipped.headers).toMatchObject({
    'cache-control': 'public, max-age=31536000, immutable',
    'content-encoding': 'gzip',
    'content-type': 'text/javascript; charset=utf-8',
    'x-content-type-options': 'nosniff',
  });
  const plain = await request(server)
    .get(`/jobs-console/assets/${script}`)
    .set('accept-encoding', 'identity')
    .expect(200);
  expect(plain.headers['content-encoding']).toBeUndefined();
  expect(plain.text).toBe(zipped.text);
});

it('serves only its own files and passes other requests to the application', async () => {
  const server = await start();
  for (const path of ['assets/none.js', '..%2f..%2fpackage.json', 'index.html', 'assets/']) {
    await request(server).get(`/jobs-console/${path}`).expect(404);
  }
  await request(server).post('/jobs-console/').expect(404);
  await request(server).get('/jobs-console-2/').expect(404);
});

it('ships less than 120 kB of gzipped JavaScript', () => {
  const scripts = readdirSync(ASSETS).filter((name) => name.endsWith('.js'));
  const bytes = scripts.map((name) => gzipSync(readFileSync(`${ASSETS}/${name}`)).length);
  expect(bytes.reduce((sum, size) => sum + size, 0)).toBeLessThan(120_000);
});

it('reports invalid options and a missing JobsAdminModule', async () => {
  expect(() => ConsoleModule.forRoot({ zone: 'in the east', names: { a: 1 } as never })).toThrow(
    /console.zone.*\n.*console.names/,
  );
  expect(() => ConsoleModule.forRoot({ runbook: { a: 'https://wiki.example', b: 'javascript:alert(1)' } })).toThrow(
    'console.runbook: expected an object of URLs that begin with http:// or https://, got an invalid URL for b',
  );
  expect(() => ConsoleModule.forRoot({ guards: [DenyAllGuard] } as never)).toThrow(
    "console.guards: unknown option; pass guards to JobsAdminModule.forRoot(), which serves all of the console's data",
  );
  const alone = Test.createTestingModule({ imports: [ConsoleModule.forRoot()] }).compile();
  await expect(alone.then((module) => module.createNestApplication().init())).rejects.toThrow('import JobsAdminModule');
});
