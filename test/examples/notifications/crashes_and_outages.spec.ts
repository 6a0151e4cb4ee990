/** Runs the notification service as real processes to test crashes, shutdowns, races and database outages. */
import { afterAll, afterEach, beforeAll, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { MockDelivery } from '../../../src/examples/notifications/demo/received_messages.store.js';
import type { NotificationDto } from '../../../src/examples/notifications/notifications.dto.js';
import { TestDatabase } from '../../support/test_pod.js';
import { TcpProxy } from '../../support/tcp_proxy.js';
import { waitFor } from '../../support/wait_for.js';
import { environmentFor, ServiceProcess, TOKENS } from './service_test_helpers.js';

const WAIT_TIMEOUT_MS = 60_000;
/** Longer than `WAIT_TIMEOUT_MS`, so that a failing `waitFor` reports its condition before the test times out. */
const TEST_TIMEOUT_MS = 2 * WAIT_TIMEOUT_MS;

const database = new TestDatabase();
const processes: ServiceProcess[] = [];
const received: { id: string; status: string }[] = [];
const acknowledged = new Set<string>();
/** The webhook receiver awaits this callback before it responds. */
let onWebhook: (id: string) => Promise<void> = async () => undefined;
let receiver: Server;
let environment: Record<string, string>;
let connection: Connection;
let api: ServiceProcess;

const start = async (overrides: Record<string, string> = {}): Promise<ServiceProcess> => {
  const process = await ServiceProcess.start({ ...environment, ...overrides });
  processes.push(process);
  return process;
};
const startWorker = (overrides: Record<string, string> = {}) => start({ APP_ROLE: 'worker', ...overrides });

beforeAll(async () => {
  receiver = createServer((request, response) => {
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.on('end', () => {
      const id = String(request.headers['x-webhook-event-id']);
      received.push({ id, status: (JSON.parse(Buffer.concat(chunks).toString()) as { status: string }).status });
      void onWebhook(id).then(() => (acknowledged.add(id), response.writeHead(204).end()));
    });
  });
  await new Promise<void>((resolve) => receiver.listen(0, '127.0.0.1', resolve));
  environment = environmentFor(database, {
    ADMIN_TOKENS: TOKENS.environment,
    WEBHOOK_URL: `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`,
    // With this lease, a worker keeps its claims even if a busy machine stalls it for a few seconds.
    LEASE_SECONDS: '60',
    MAX_CRASHES: '2',
    RECIPIENT_LIMIT: '3',
  });
  connection = await mongoose.createConnection(environment['MONGO_URI']!).asPromise();
  api = await start({ APP_ROLE: 'api' });
}, TEST_TIMEOUT_MS);
afterEach(async () => {
  onWebhook = async () => undefined;
  // SIGTERM lets the workers release their partitions. After SIGKILL, the next test's webhook jobs would have to wait
  // until the partition leases expire.
  await Promise.all(processes.filter((one) => one !== api).map((one) => one.end('SIGTERM')));
});
afterAll(async () => {
  await Promise.all(processes.map((one) => one.end('SIGKILL')));
  receiver?.close();
  await connection?.close();
  await database.drop();
});

let last = 0;
const bodyOf = (overrides: object = {}) => {
  const no = ++last;
  const unique = { idempotencyKey: `key ${no}`, recipient: `user${no}@example.com`, payload: { no } };
  return { channel: 'EMAIL', priority: 'NORMAL', ...unique, ...overrides };
};
const post = (body: object, url = api.url) =>
  fetch(`${url}/notifications`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  });
const create = async (overrides: object = {}): Promise<string> => {
  const response = await post(bodyOf(overrides));
  if (response.status !== 201) throw new Error(`${response.status} ${await response.text()}\n${api.output}`);
  return ((await response.json()) as NotificationDto).id;
};
/** Creates a notification and runs `callback` when its webhook arrives, before the receiver responds. */
const createAndInterceptWebhook = async (callback: () => Promise<unknown>): Promise<string> => {
  let resolveId = (_: string): void => undefined;
  const id = new Promise<string>((resolve) => (resolveId = resolve));
  onWebhook = async (event) => {
    if (event !== `${await id}:0`) return; // Ignore webhooks from earlier tests.
    onWebhook = async () => undefined;
    await callback();
  };
  resolveId(await create());
  return id;
};
const createMany = (count: number, overrides: object = {}) =>
  Promise.all(Array.from({ length: count }, () => create(overrides)));
const get = async (id: string) => (await (await fetch(`${api.url}/notifications/${id}`)).json()) as NotificationDto;
const waitForStatus = (id: string, status: string) =>
  waitFor(`${id} is ${status}`, async () => (await get(id)).status === status, WAIT_TIMEOUT_MS);
const deliveries = (ids: readonly string[]) =>
  connection
    .collection<MockDelivery>('mock_provider_deliveries')
    .find({ _id: { $in: [...ids] } })
    .toArray();
/** Opens a TCP proxy to MongoDB, so that a test can disconnect a single process. */
const openDatabaseProxy = async (): Promise<{ proxy: TcpProxy; uri: string }> => {
  const uri = new URL(environment['MONGO_URI']!);
  const proxy = await TcpProxy.open(Number(uri.port));
  uri.host = `127.0.0.1:${proxy.port}`;
  uri.search = '?directConnection=true&serverSelectionTimeoutMS=1000';
  return { proxy, uri: uri.href };
};

/** Expires the leases of killed or stalled workers, so that the next worker can take over immediately. */
const expireLeases = async () => {
  await database.abortIdleTransactions();
  await connection.collection('job_workers').updateMany({}, { $set: { heartbeat_at: new Date(0) } });
  const expired = { $set: { lease_until: new Date(0) } };
  await connection.collection('job_partitions').updateMany({ owner: { $ne: null } }, expired);
  await connection.collection('jobs').updateMany({ status: 'RUNNING' }, expired);
};

it(
  'stores nothing if the API crashes before the commit, and accepts the repeated request',
  async () => {
    const dying = await start({ APP_ROLE: 'api', SIDELANE_CRASH_POINT: 'after_insert' });
    const body = bodyOf();
    await expect(post(body, dying.url)).rejects.toThrow();
    expect(await connection.collection('notifications').countDocuments({})).toBe(0);
    await database.abortIdleTransactions(); // Otherwise the open transaction would lock the idempotency key for a minute.
    expect((await post(body)).status).toBe(201);
  },
  TEST_TIMEOUT_MS,
);

it(
  'delivers once if a worker crashes in the last attempt after the provider accepted the message',
  async () => {
    const first = await startWorker({ MAX_ATTEMPTS: '1' });
    const id = await create({ recipient: 'crash-1@a.example' });
    await waitFor('the worker is dead', () => !first.alive, WAIT_TIMEOUT_MS);
    expect(await get(id)).toMatchObject({ status: 'PROCESSING' });
    await expireLeases();
    await startWorker({ MAX_ATTEMPTS: '1' });
    await waitForStatus(id, 'SENT');
    expect(await deliveries([id])).toMatchObject([{ calls: 2, delivered_at: expect.any(Date) }]);
  },
  TEST_TIMEOUT_MS,
);

it(
  'ignores the writes of a stalled worker after another worker has taken over',
  async () => {
    // This worker will be suspended and lose its job. A short lease makes it notice the loss soon after it resumes.
    const first = await startWorker({ LEASE_SECONDS: '3' });
    const id = await create({ recipient: 'hang-1@a.example' });
    await waitFor('the provider was called', async () => (await deliveries([id])).length === 1, WAIT_TIMEOUT_MS);
    first.signal('SIGSTOP');
    await expireLeases();
    const second = await startWorker();
    await waitForStatus(id, 'SENT');
    first.signal('SIGCONT');
    await waitFor('the first worker logs the lost claim', () => first.output.includes('claim lost'), WAIT_TIMEOUT_MS);
    expect(second.output).not.toContain('claim lost');
    await waitFor('the webhook is delivered', async () => (await get(id)).webhook === 'DELIVERED', WAIT_TIMEOUT_MS);
    expect((await get(id)).timeline.filter(({ event }) => event === 'SENT')).toHaveLength(1);
  },
  TEST_TIMEOUT_MS,
);

it.each([
  ['before', 'PROCESSING', 2],
  ['after', 'SENT', 1],
])(
  'sends the webhook even if the worker crashes %s committing the result',
  async (when, status, calls) => {
    const first = await startWorker({ SIDELANE_CRASH_POINT: `${when}_commit` });
    const id = await create();
    await waitFor('the worker is dead', () => !first.alive, WAIT_TIMEOUT_MS);
    expect(await get(id)).toMatchObject({ status });
    const webhooks = () => received.filter((one) => one.id === `${id}:0`);
    expect(webhooks()).toEqual([]);
    await expireLeases();
    await startWorker();
    await waitFor('the webhook arrives', () => webhooks().length === 1, WAIT_TIMEOUT_MS);
    expect(await deliveries([id])).toMatchObject([{ calls }]);
  },
  TEST_TIMEOUT_MS,
);

it(
  'dead-letters a notification that crashes every worker, and sends its webhook',
  async () => {
    const id = await create({ recipient: 'crash-99@a.example' });
    for (let crash = 0; crash < 2; crash++) {
      const one = await startWorker();
      await waitFor('the worker is dead', () => !one.alive, WAIT_TIMEOUT_MS);
      await expireLeases();
    }
    await startWorker();
    await waitForStatus(id, 'DEAD_LETTERED');
    expect(await get(id)).toMatchObject({ lastError: 'worker_died' });
    await waitFor('the webhook arrives', () => received.some((one) => one.id === `${id}:0`), WAIT_TIMEOUT_MS);
  },
  TEST_TIMEOUT_MS,
);

it(
  'resends a webhook with the same event id if the worker crashes while sending it',
  async () => {
    const first = await startWorker();
    const id = await createAndInterceptWebhook(() => first.end('SIGKILL'));
    await waitFor('the worker is dead', () => !first.alive, WAIT_TIMEOUT_MS);
    await expireLeases();
    await startWorker();
    const webhooks = () => received.filter((one) => one.id === `${id}:0`);
    await waitFor('the webhook arrives again', () => webhooks().length === 2, WAIT_TIMEOUT_MS);
    await waitFor(
      'the webhook is recorded as delivered',
      async () => (await get(id)).webhook === 'DELIVERED',
      WAIT_TIMEOUT_MS,
    );
    expect(await get(id)).toMatchObject({ status: 'SENT' });
  },
  TEST_TIMEOUT_MS,
);

it(
  'records a webhook that was delivered during a database outage once the database is back',
  async () => {
    const { proxy, uri } = await openDatabaseProxy();
    const one = await startWorker({ MONGO_URI: uri });
    const id = await createAndInterceptWebhook(async () => {
      proxy.setMode('refuse');
      await waitFor(
        'the database is unavailable',
        async () => (await fetch(`${one.url}/health`)).status === 503,
        WAIT_TIMEOUT_MS,
      );
    });
    await waitFor('the receiver has responded', () => acknowledged.has(`${id}:0`), WAIT_TIMEOUT_MS);
    expect(await get(id)).toMatchObject({ webhook: 'PENDING' });
    proxy.setMode('pass');
    await waitFor(
      'the webhook is recorded as delivered',
      async () => (await get(id)).webhook === 'DELIVERED',
      WAIT_TIMEOUT_MS,
    );
    await one.end();
    await proxy.close();
  },
  TEST_TIMEOUT_MS,
);

it(
  'finishes running deliveries on SIGTERM, and another worker sends the rest without duplicates',
  async () => {
    const ids = await createMany(100);
    const first = await startWorker();
    await waitFor('some are sent', async () => (await deliveries(ids)).length > 5, WAIT_TIMEOUT_MS);
    expect(await first.end('SIGTERM')).toMatchObject({ code: 0 });
    await startWorker();
    await Promise.all(ids.map((id) => waitForStatus(id, 'SENT')));
    expect((await deliveries(ids)).map(({ calls }) => calls)).toEqual(ids.map(() => 1));
  },
  TEST_TIMEOUT_MS,
);

it(
  'enforces the per-recipient rate limit across two workers',
  async () => {
    const ids = await createMany(20, { recipient: 'often@a.example' });
    await Promise.all([startWorker(), startWorker()]);
    const settled = async () => {
      const all = await Promise.all(ids.map(get));
      return all.every((one) => one.status === 'SENT' || Date.parse(String(one.nextAttemptAt)) > Date.now() + 60_000);
    };
    await waitFor('each notification is sent or delayed', settled, WAIT_TIMEOUT_MS);
    expect(await deliveries(ids)).toHaveLength(3);
  },
  TEST_TIMEOUT_MS,
);

it(
  'either cancels or sends each notification when 200 cancels race with two workers',
  async () => {
    const ids = await createMany(200);
    const workers = Promise.all([startWorker(), startWorker()]);
    const headers = { authorization: `Bearer ${TOKENS.operate}` };
    const cancel = async (id: string) =>
      (await fetch(`${api.url}/notifications/${id}`, { method: 'DELETE', headers })).status;
    // The first 20 cancel requests arrive while the workers are starting. The others race with the deliveries.
    const statuses: number[] = [];
    for (const id of ids.slice(0, 20)) statuses.push(await cancel(id));
    await workers;
    // Without this wait, every cancel could finish before the workers send anything.
    await waitFor('the first delivery', async () => (await deliveries(ids)).length > 0, WAIT_TIMEOUT_MS);
    statuses.push(...(await Promise.all(ids.slice(20).map(cancel))));
    await waitFor(
      'all have ended',
      async () => (await Promise.all(ids.map(get))).every((one) => one.endedAt),
      WAIT_TIMEOUT_MS,
    );
    const sent = new Set((await deliveries(ids)).map(({ _id }) => _id));
    expect(new Set(statuses)).toEqual(new Set([200, 409]));
    expect(ids.map((id) => sent.has(id))).toEqual(statuses.map((status) => status === 409));
  },
  TEST_TIMEOUT_MS,
);

it(
  'returns 500 without details and a 503 health status during a database outage, then recovers',
  async () => {
    const { proxy, uri } = await openDatabaseProxy();
    const all = await start({ APP_ROLE: 'all', MONGO_URI: uri });
    const health = async () => (await fetch(`${all.url}/health`)).status;
    await waitFor('the service is healthy', async () => (await health()) === 200, WAIT_TIMEOUT_MS);
    proxy.setMode('refuse');
    await waitFor('the service is unhealthy', async () => (await health()) === 503, WAIT_TIMEOUT_MS);
    const refused = await post(bodyOf(), all.url);
    expect([refused.status, await refused.json()]).toEqual([
      500,
      { statusCode: 500, message: 'something went wrong', requestId: refused.headers.get('x-request-id') },
    ]);
    proxy.setMode('pass');
    await waitFor('the service is healthy again', async () => (await health()) === 200, WAIT_TIMEOUT_MS);
    const id = await create();
    await waitForStatus(id, 'SENT');
    await all.end();
    await proxy.close();
  },
  TEST_TIMEOUT_MS,
);

it(
  'a worker serves only /health and /metrics',
  async () => {
    const { url } = await startWorker();
    const status = async (path: string) => (await fetch(`${url}${path}`)).status;
    // Poll, because a slow database ping can briefly fail the health check.
    await waitFor('the worker is healthy', async () => (await status('/health')) === 200, WAIT_TIMEOUT_MS);
    expect(await status('/metrics')).toBe(200);
    expect(await Promise.all(['/notifications', '/docs', '/jobs-console'].map(status))).toEqual([404, 404, 404]);
  },
  TEST_TIMEOUT_MS,
);

it(
  'never logs a payload, a recipient or an idempotency key',
  async () => {
    const secrets = {
      recipient: 'broken@secret.example',
      idempotencyKey: 'secret-key',
      payload: { text: 'secret text' },
    };
    const one = await startWorker({ MAX_ATTEMPTS: '2', BASE_RETRY_DELAY_MS: '10' });
    const id = await create(secrets);
    await fetch(`${api.url}/notifications?recipient=${secrets.recipient}`);
    await fetch(`${api.url}/nothing/${secrets.recipient}`);
    await post({ ...bodyOf(), ...secrets, payload: {} });
    await waitForStatus(id, 'DEAD_LETTERED');
    const lines = processes.map(({ output }) => output).join('\n');
    expect(one.output).toContain(id);
    expect(lines).not.toMatch(/secret[-. ]/);
  },
  TEST_TIMEOUT_MS,
);
