// Boots the modules to collect their defaults, options, routes and metrics.
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import { DocumentBuilder, SwaggerModule } from '@nestjs/swagger';
import { Registry } from 'prom-client';
import { randomUUID } from 'node:crypto';
import { createServer } from 'node:net';
import { sidelane } from './list_exports.mjs';
import { fact, leaves } from './collected_api.mjs';
import { readOpenApi } from './list_routes.mjs';

async function withApp(imports, prepare, work) {
  class Host {}
  Module({
    imports: [
      MongooseModule.forRoot(process.env.MONGO_URI, { dbName: `surface_${randomUUID().slice(0, 8)}` }),
      ...imports,
    ],
  })(Host);
  const app = await NestFactory.create(Host, { logger: false, abortOnError: false, forceCloseConnections: true });
  try {
    prepare(app);
    await app.listen(0, '127.0.0.1');
    const url = await app.getUrl();
    await work(app, (path) => fetch(url + path, { headers: { connection: 'close' } }));
  } finally {
    await app.get(getConnectionToken()).dropDatabase();
    await app.close();
  }
}
const handler = async () => {};
const guards = [{ canActivate: () => true }];
const noBroker = createServer((socket) => socket.destroy()).unref();
await new Promise((done) => noBroker.listen(0, '127.0.0.1', done));
const brokers = [`127.0.0.1:${noBroker.address().port}`];

export function collectDefaults() {
  const { context: _, ...defaults } = sidelane.JOBS_DEFAULTS;
  for (const line of leaves(defaults, 'jobs')) fact('defaults', line);
  return withApp(
    [
      sidelane.JobsModule.forRoot({ workers: 'off' }),
      sidelane.SchedulesModule.forRoot(),
      sidelane.JobsAdminModule.forRoot({ guards }),
      sidelane.ConsoleModule.forRoot(),
      sidelane.MetricsModule.forRoot(),
      sidelane.JobsHealthModule,
      sidelane.KafkaModule.forRoot({ brokers, enabled: false, topics: [{ event: 'e', default_topic: 'plain' }] }),
    ],
    (app) => {
      for (const target of [
        { name: 'plain' },
        { name: 'long', lane: 'long' },
        { name: 'again', delivery_mode: 'at_least_once' },
      ])
        app.get(sidelane.JobTargetsRegistry).register({ ...target, handler });
      for (const [code, cron] of [
        ['often', '*/5 * * * *'],
        ['seldom', '*/6 * * * *'],
      ])
        app.get(sidelane.SchedulesService).declare({ code, cron, handler });
    },
    async (app, get) => {
      for (const name of ['plain', 'long', 'again', 'kafka:plain', 'schedule:often'])
        for (const line of leaves(
          { ...app.get(sidelane.JobTargetsRegistry).get(name), name: undefined, schema: undefined },
          `target(${name})`,
        ))
          fact('defaults', line);
      for (const { code, timezone, missed_slot_policy, retry_count, enabled } of (
        await (await get('/sidelane/schedules')).json()
      ).data)
        for (const line of leaves({ timezone, missed_slot_policy, retry_count, enabled }, `schedule(${code})`))
          fact('defaults', line);
      await app.get(sidelane.SideEffectService).enqueue('long', {});
      const [{ code, version, priority }] = (await (await get('/sidelane/jobs')).json()).data;
      for (const line of leaves({ code, version, priority }, 'enqueue(long)')) fact('defaults', line);
      for (const path of ['/jobs-console', '/metrics', '/health'])
        if ((await get(path)).status !== 404) fact('defaults', `serves ${path}`);
      readOpenApi(SwaggerModule.createDocument(app, new DocumentBuilder().build()));
    },
  );
}

/** Sets every option, to check that it still exists. An unknown option would cause an error at startup. */
export function collectOptions() {
  const registry = new Registry();
  const given = (owner, options) => {
    for (const name of Object.keys(options)) fact('options', `${owner} ${name}`);
    return options;
  };
  const keep = { keep_done_ms: 1000, keep_dead_ms: 1000 };
  const topic = given('kafka topic', {
    event: 'e',
    default_topic: 'a',
    topic_name: 'b',
    delivery_mode: 'at_least_once',
    max_in_flight: 2,
    ...keep,
  });
  return withApp(
    [
      sidelane.JobsModule.forRoot({
        ...sidelane.JOBS_DEFAULTS,
        workers: 'off',
        ...given('jobs', { context: sidelane.requestContext }),
      }),
      sidelane.SchedulesModule.forRoot(given('schedules', { timezone: 'UTC' })),
      sidelane.JobsAdminModule.forRoot(
        given('admin', { path: 'ops', guards, role: () => 'view', origins: ['https://ops.example.com'] }),
      ),
      sidelane.ConsoleModule.forRoot(
        given('console', {
          path: 'look',
          environment: 'test',
          zone: 'UTC',
          names: { a: 'thing' },
          runbook: { a: 'https://wiki.example.com/a' },
        }),
      ),
      sidelane.MetricsModule.forRoot(given('metrics', { registry })),
      sidelane.KafkaModule.forRoot(
        given('kafka', {
          brokers,
          enabled: false,
          ssl: true,
          sasl: { mechanism: 'plain', username: 'u', password: 'p' },
          client_id: 'c',
          connect_timeout_ms: 1000,
          request_timeout_ms: 1000,
          topics: [topic],
          target_topics: 'c:at_least_once',
          settings: () => ({}),
        }),
      ),
    ],
    (app) => {
      const rate_limit = given('rate_limit', { key: () => 'k', limit: 1, window_ms: 1000, scope: 's', per: 'job' });
      const schema = { '~standard': { version: 1, vendor: 'none', validate: (value) => ({ value }) } };
      for (const target of [
        {
          name: 'a',
          lane: 'fast',
          batch_handler: handler,
          delivery_mode: 'at_least_once',
          max_in_flight: 2,
          concurrency: 2,
          batch_bytes: 4096,
          timeout_ms: 1000,
          after_dead: 'block',
          lossy: false,
        },
        {
          name: 'b',
          lane: 'long',
          handler,
          max_attempts: 2,
          max_crashes: 2,
          retry: { delays_ms: [1], jitter: 0 },
          codes: { c: { max_attempts: 1 } },
          max_running: 2,
          running_per: 'key',
          rate_limit,
        },
        {
          name: 'c',
          lane: 'long',
          handler,
          exclusive: true,
          on_end: handler,
          redact: ['a.b'],
          redact_headers: ['h'],
          schema,
          ...keep,
        },
      ])
        app.get(sidelane.JobTargetsRegistry).register(given('target', target));
      app.get(sidelane.SchedulesService).declare(
        given('schedule', {
          code: 's',
          cron: '0 0 * * *',
          timezone: 'UTC',
          missed_slot_policy: 'skip',
          retry_count: 1,
          timeout_ms: 1000,
          keep_dead_ms: 1000,
          handler,
        }),
      );
    },
    async (app) => {
      for (const options of [
        {
          code: 'c',
          key: 'k',
          version: 1,
          dedupe_key: 'd',
          headers: { h: 'v' },
          run_at: new Date(),
          start_before: new Date(Date.now() + 1e6),
          priority: 3,
        },
        { delay_ms: 1, dedupe: { key: 'k', while: 'waiting', max_wait_ms: 1000 } },
      ])
        await app.get(sidelane.SideEffectService).enqueue('c', {}, given('enqueue', options));
      await app.get(sidelane.SchedulesService).set(
        given('schedule from data', {
          target: 'c',
          name: 'n',
          cron: '0 0 * * *',
          timezone: 'UTC',
          missed_slot_policy: 'skip',
          payload: {},
          key: 'k',
        }),
      );
      for (const { name, type, labelNames } of registry.getMetricsAsArray()) {
        fact('metrics', `${name}: ${type}`);
        for (const label of labelNames) fact('labels', `${name} ${label}`);
      }
    },
  );
}
