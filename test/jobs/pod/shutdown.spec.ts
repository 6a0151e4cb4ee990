/**
 * End-to-end tests of graceful shutdown. A Nest application in a child process gets SIGTERM while its handlers run, and
 * the tests then inspect the database.
 */
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { startKafka } from '../../../scripts/local_servers/kafka/start_dedicated_broker.js';
import { createTopics } from '../../../scripts/local_servers/kafka/kafka_topics.js';
import { TICK_MS } from '../../../src/schedules/run_or_skip_rules.js';
import { testDatabase } from '../../../src/testing/test_database.js';
import {
  AppProcess,
  type AppProcessExit,
  type AppProcessOptions,
} from '../../support/app_process/spawn_shutdown_test_app.js';
import { TcpProxy } from '../../support/tcp_proxy.js';
import { waitFor } from '../../support/wait_for.js';

/** How much longer than its grace period a shutdown may take, according to the documentation. */
const MARGIN_MS = 4_000;
const LANES = ['fast:at_least_once', 'fast:at_most_once', 'long:at_least_once', 'long:at_most_once'];
const PARTITIONS = 8;

let connection: Connection;
const opened: { close(): Promise<unknown> }[] = [];

async function openProxy(target?: number): Promise<TcpProxy> {
  const proxy = await TcpProxy.open(target);
  opened.push(proxy);
  return proxy;
}

const mongoPort = (): number => Number(/:(\d+)/.exec(process.env['MONGO_URI']!.replace('mongodb:', ''))![1]);
/** The URI sets `directConnection`. Otherwise the driver would discover the replica set and bypass the proxy. */
const proxyUri = (proxy: TcpProxy): string => `mongodb://127.0.0.1:${proxy.port}/?directConnection=true`;

/** One application process with its own database. */
class TestApp {
  readonly db = testDatabase().name;
  readonly host: AppProcess;
  readonly graceMs: number;
  private readonly connection = connection.useDb(this.db, { useCache: true });

  constructor({ graceMs, options, ...settings }: Omit<AppProcessOptions, 'db'> & { graceMs: number }) {
    this.graceMs = graceMs;
    const engine = { partitions: PARTITIONS, shutdown_grace_ms: graceMs, ...options };
    this.host = AppProcess.start({ db: this.db, ...settings, options: engine });
    opened.push(this);
  }

  async post(target: string, dedupe_key: string = randomUUID(), more: object = {}): Promise<number> {
    return (await this.send(target, dedupe_key, more)).status;
  }

  async send(target: string, dedupe_key: string, more: object = {}): Promise<Response> {
    const response = await fetch(`${await this.host.waitUntilListening()}/jobs`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ target, dedupe_key, ...more }),
    });
    await response.text();
    return response;
  }

  /** Enqueues one job per target and waits until all handlers are running. */
  async run(targets: readonly string[] = LANES): Promise<void> {
    for (const target of targets) expect(await this.post(target)).toBe(201);
    await waitFor('every handler running', () => this.host.detailsOf('started').length === targets.length, 30_000);
  }

  /** Stops the application and expects a timely exit with code 0, no unhandled errors and no open sockets. */
  async stop(...more: NodeJS.Signals[]): Promise<AppProcessExit> {
    const end = await this.host.stop(...more);
    const { code, signal } = end;
    const output = { unhandled: this.host.detailsOf('UNHANDLED'), sockets: this.host.detailsOf('sockets') };
    expect({ code, signal, ...output }).toEqual({ code: 0, signal: null, unhandled: [], sockets: ['0 '] });
    expect(end.ms).toBeLessThan(this.graceMs + MARGIN_MS);
    return end;
  }

  jobs() {
    return this.connection.collection('jobs').find().sort({ target: 1 }).toArray();
  }

  async partitionsOf(filter: object): Promise<number> {
    return this.connection.collection('job_partitions').countDocuments(filter);
  }

  /** Expects that the pod released all partitions, so that no other pod must wait for a lease to expire. */
  async expectReleased(): Promise<void> {
    expect(await this.partitionsOf({ owner: null, lease_until: null, inflight: [] })).toBe(PARTITIONS);
    expect(await this.connection.collection('job_workers').countDocuments()).toBe(0);
  }

  async leaseOf(filter: object): Promise<Date> {
    const doc = await this.connection.collection('job_partitions').findOne(filter);
    return doc!['lease_until'] as Date;
  }

  async close(): Promise<void> {
    await this.host.kill();
    await this.connection.dropDatabase();
  }
}

const startApp = (settings: Omit<AppProcessOptions, 'db'> & { graceMs: number }): TestApp => new TestApp(settings);

beforeAll(async () => {
  connection = await mongoose.createConnection(process.env['MONGO_URI']!).asPromise();
});
afterEach(async () => {
  for (const each of opened.splice(0)) await each.close();
});
afterAll(() => connection.close());

describe('SIGTERM', () => {
  it('lets 1 s handlers finish in both lanes, starts no new jobs, writes outcomes and releases partitions', async () => {
    const app = startApp({ handler: '1000', graceMs: 8_000 });
    await app.run();
    // Add six more jobs per target. A target runs at most two jobs at a time, so the other jobs have to wait.
    for (let more = 0; more < 6; more++) for (const target of LANES) await app.post(target, `${target}:${more}`);
    await app.stop();
    const { host } = app;
    expect(host.detailsOf('ended').sort()).toEqual(host.detailsOf('started').sort());
    expect(host.detailsOf('aborted')).toEqual([]);
    const late = host.lines().filter(({ event: what, at }) => what === 'started' && at !== undefined && at > 400);
    expect(late).toEqual([]);
    const left = await app.jobs();
    expect(left).toHaveLength(7 * LANES.length - host.detailsOf('ended').length);
    expect(left.every((job) => job['status'] === 'PENDING' && job['attempts'] === 0 && !job['claim_token'])).toBe(true);
    await app.expectReleased();
  }, 60_000);

  it('finishes the running job of a key and does not start the next ones', async () => {
    const app = startApp({ handler: '700', graceMs: 8_000 });
    expect(await app.post('fast:sequence', 'K', { count: 4 })).toBe(201);
    await waitFor('the first job', () => app.host.detailsOf('started').length > 0, 30_000);
    await app.stop();
    expect(app.host.detailsOf('ended')).toEqual(app.host.detailsOf('started'));
    const late = app.host.lines().filter(({ event: what, at }) => what === 'started' && at !== undefined && at > 400);
    expect(late).toEqual([]);
    expect(await app.jobs()).toHaveLength(4 - app.host.detailsOf('ended').length);
    await app.expectReleased();
  }, 60_000);

  it('renews claims and leases until 30 s handlers finish within the grace period', async () => {
    const app = startApp({
      handler: '30000',
      graceMs: 40_000,
      options: {
        fast_lane: { timeout_ms: 40_000 },
        lease: { ttl_ms: 60_000, heartbeat_ms: 1_000 },
        long_lane: { lease_ms: 12_000, renew_ms: 500, cancel_check_ms: 250 },
      },
    });
    await app.run();
    const ending = app.stop();
    await waitFor('the idle partitions are released', async () => (await app.partitionsOf({ owner: null })) >= 6);
    const running = { owner: { $ne: null } };
    const early = await app.leaseOf(running);
    const renewed = async (): Promise<boolean> => (await app.leaseOf(running)).getTime() > early.getTime() + 15_000;
    await waitFor('leases renewed for 15 s of the stop', renewed, 25_000);
    const now = new Date();
    for (const job of await app.jobs()) {
      if (job['lane'] === 'long') expect((job['lease_until'] as Date).getTime()).toBeGreaterThan(now.getTime() - 500);
    }
    await ending;
    expect(app.host.detailsOf('ended').sort()).toEqual(LANES);
    expect(app.host.detailsOf('aborted')).toEqual([]);
    expect(await app.jobs()).toEqual([]);
    await app.expectReleased();
  }, 120_000);

  it('exits after the grace period if handlers hang, releasing their jobs or leaving them for recovery', async () => {
    const app = startApp({ handler: 'endless', graceMs: 1_500 });
    await app.run();
    await app.stop();
    expect(app.host.detailsOf('aborted').sort()).toEqual(LANES.map((target) => `${target} shutdown`));
    const [fastAgain, fastOnce, longAgain, longOnce] = await app.jobs();
    for (const job of [fastAgain, fastOnce]) expect(job).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
    // The partitions still list the fast-lane jobs as in flight, so the next owner will recover these jobs.
    const marked = await app.partitionsOf({ 'inflight.ids': { $in: [fastAgain!._id, fastOnce!._id] } });
    expect(marked).toBe(await app.partitionsOf({ owner: { $ne: null } }));
    expect([1, 2]).toContain(marked);
    expect(longAgain).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
    expect(longAgain).not.toHaveProperty('claim_token');
    // The outcome of the at-most-once job is unknown. It becomes DEAD when its claim expires.
    expect(longOnce).toMatchObject({ status: 'RUNNING', claim_token: expect.any(String) });
  }, 120_000);

  it('releases at-least-once jobs and marks at-most-once jobs DEAD if handlers honor the abort signal', async () => {
    const app = startApp({ handler: 'obedient', graceMs: 1_000 });
    await app.run();
    await app.stop();
    const [fastAgain, fastOnce, longAgain, longOnce] = await app.jobs();
    for (const job of [fastAgain, longAgain]) expect(job).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
    for (const job of [fastOnce, longOnce]) expect(job).toMatchObject({ status: 'DEAD', attempts: 0 });
    await app.expectReleased();
  }, 120_000);

  it('treats repeated SIGTERM and SIGINT signals as one', async () => {
    const app = startApp({ handler: '1000', graceMs: 8_000 });
    await app.run();
    await app.stop('SIGTERM', 'SIGINT', 'SIGTERM');
    expect(app.host.detailsOf('ended').sort()).toEqual(LANES);
    expect(await app.jobs()).toEqual([]);
    await app.expectReleased();
  }, 60_000);

  it('responds to concurrent enqueue requests and loses no accepted job', async () => {
    const app = startApp({ handler: '8000', graceMs: 20_000 });
    await app.run();
    const accepted: string[] = [];
    const statuses = new Set<number>();
    const connectionHeaders = new Set<string | null>();
    let during = 0;
    let over = false;
    const client = async (): Promise<void> => {
      while (!over) {
        const dedupe_key = randomUUID();
        try {
          const stopping = app.host.detailsOf('signal').length > 0;
          const { status, headers } = await app.send('long:at_least_once', dedupe_key);
          statuses.add(status);
          if (status === 201) accepted.push(dedupe_key);
          if (app.host.detailsOf('signal').length > 0) during++;
          if (stopping) connectionHeaders.add(headers.get('connection'));
        } catch {
          return; // the server has stopped listening
        }
      }
    };
    const clients = [client(), client(), client()];
    await waitFor('requests', () => accepted.length > 5);
    const ended = app.stop().finally(() => (over = true));
    await Promise.all([ended, ...clients]);
    expect([...statuses]).toEqual([201]);
    expect(during).toBeGreaterThan(5);
    expect([...connectionHeaders]).toEqual(['close']); // a busy keep-alive connection would block the shutdown
    const left = new Set((await app.jobs()).map((job) => job['dedupe_key'] as string));
    const lost = accepted.filter((key) => !left.has(key)).length;
    // Each accepted job that is missing from the database must have run.
    expect(lost).toBe(app.host.detailsOf('ended').length - LANES.length);
    await app.expectReleased();
  }, 60_000);
});

describe('SIGTERM while the Kafka broker hangs', () => {
  it('exits in time and keeps the job if the broker never responds', async () => {
    const hole = await openProxy();
    const app = startApp({ graceMs: 1_500, env: { KAFKA: `127.0.0.1:${hole.port}` } });
    expect(await app.post('kafka:nowhere')).toBe(201);
    await waitFor('a connection to the broker', () => hole.connectionCount > 0, 30_000);
    await app.stop();
    expect((await app.jobs())[0]).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
  }, 120_000);

  it('exits in time and keeps the job if the broker hangs during a send', async () => {
    const kafka = await startKafka();
    opened.push({ close: () => kafka.remove() });
    const { Kafka, logLevel } = await import('kafkajs');
    const admin = new Kafka({ brokers: [kafka.brokers], logLevel: logLevel.NOTHING }).admin();
    await admin.connect();
    await createTopics(admin, [{ topic: 'orders' }]);
    await admin.disconnect();
    const app = startApp({ graceMs: 1_500, env: { KAFKA: kafka.brokers, TOPIC: 'orders' } });
    expect(await app.post('kafka:orders')).toBe(201);
    await waitFor('a delivery', async () => (await app.jobs()).length === 0, 30_000);
    kafka.freeze();
    expect(await app.post('kafka:orders')).toBe(201);
    const [doc] = await app.jobs();
    await waitFor('a send', async () => (await app.partitionsOf({ 'inflight.ids': doc!['_id'] })) === 1);
    await app.stop();
    kafka.thaw();
    expect((await app.jobs())[0]).toMatchObject({ status: 'PENDING', attempts: 0 });
  }, 120_000);
});

describe('SIGTERM during a database outage', () => {
  it('exits in time and leaves the jobs to the next owner if connections are refused', async () => {
    const proxy = await openProxy(mongoPort());
    const app = startApp({ handler: '5000', graceMs: 2_000, uri: proxyUri(proxy) });
    await app.run();
    proxy.setMode('refuse');
    await waitFor('the handlers have returned', () => app.host.detailsOf('ended').length === LANES.length, 30_000);
    await app.stop();
    const jobs = await app.jobs();
    expect(jobs.map((job) => job['status'])).toEqual(['PENDING', 'PENDING', 'RUNNING', 'RUNNING']);
  }, 120_000);

  it('exits in time while a scheduler tick is waiting for the database', async () => {
    const proxy = await openProxy(mongoPort());
    // Use a schedule that is almost never due. The database must not fail during a transaction that enqueues a cron
    // job, because the pod would then exit with code 1.
    const env = { SCHEDULE: '0 0 29 2 *' };
    const app = startApp({ handler: '5000', graceMs: 2_000, uri: proxyUri(proxy), env });
    await app.host.waitUntilListening();
    // Wait so that the next scheduler tick happens while the handlers run.
    await new Promise((resolve) => setTimeout(resolve, TICK_MS - 3_000));
    await app.run();
    await proxy.setModeOnBytes('find\0\x0a\0\0\0schedules\0', 'refuse');
    await waitFor('the handlers have returned', () => app.host.detailsOf('ended').length === LANES.length);
    await app.stop();
  }, 120_000);

  it.each([
    ['only the engine is waiting for it', 0],
    ['an application request is waiting for it', 1],
  ])(
    'exits in time if the database stops responding and %s',
    async (_, code) => {
      const proxy = await openProxy(mongoPort());
      const app = startApp({ handler: '500', graceMs: 2_000, uri: proxyUri(proxy) });
      await app.run();
      proxy.setMode('hole');
      if (code === 1) void app.post(LANES[0]!).catch(() => undefined);
      await waitFor('the handlers have returned', () => app.host.detailsOf('ended').length === LANES.length);
      const end = await app.host.stop();
      expect({ code: end.code, unhandled: app.host.detailsOf('UNHANDLED') }).toEqual({ code, unhandled: [] });
      expect(end.ms).toBeLessThan(app.graceMs + MARGIN_MS + 1_000);
    },
    120_000,
  );

  it('writes the outcomes if the database recovers within the grace period', async () => {
    const proxy = await openProxy(mongoPort());
    const app = startApp({
      handler: '500',
      graceMs: 10_000,
      uri: proxyUri(proxy),
      mongoose: { serverSelectionTimeoutMS: 300, heartbeatFrequencyMS: 500 },
    });
    await app.run();
    proxy.setMode('refuse');
    await waitFor('the handlers have returned', () => app.host.detailsOf('ended').length === LANES.length);
    const ending = app.stop();
    await new Promise((resolve) => setTimeout(resolve, 2_000));
    proxy.setMode('pass');
    await ending;
    expect(await app.jobs()).toEqual([]);
    await app.expectReleased();
  }, 60_000);
});
