// `npm run demo -- notifications`: three workers send notifications to a mock delivery provider, and the demo prints
// the results. `--count` sets the number of notifications. Four things go wrong during the demo:
// - One worker is killed.
// - The provider is down for ten seconds.
// - One recipient exceeds the rate limit.
// - Clients send duplicate requests.
import { randomUUID } from 'node:crypto';
import { setTimeout as wait } from 'node:timers/promises';
import type { Connection } from 'mongoose';
import type { MockDelivery, MockReceipt } from '../../src/examples/notifications/demo/received_messages.store.js';
import { freePort } from '../local_servers/find_free_port.js';
import { Pod } from './spawn_sample_app.js';

const CLIENTS = 8;
const CHANNELS = ['EMAIL', 'SMS', 'PUSH'];
const LIMIT = 5;
const WINDOW_S = 10;
const OUTAGE_MS = 10_000;
const DRAIN_TIMEOUT_MS = 240_000;

const log = (line: string): void => void process.stdout.write(`${line}\n`);

/**
 * Returns the recipient of notification number `no`. The address tells the mock provider whether to accept, reject or
 * fail the notification.
 */
function recipientOf(no: number, count: number): string {
  // This recipient must exceed the rate limit, so about `3 * LIMIT` notifications go to this address.
  if (no % Math.floor(count / (3 * LIMIT)) === 0) return 'often@example.com';
  const behavior = no % 50 === 1 ? 'refused' : no % 50 === 2 ? 'flaky-2' : no % 100 === 3 ? 'broken' : 'user';
  return behavior === 'user' ? `user${no}@example.com` : `${behavior}@${no}.example.com`;
}

export async function notifications(connection: Connection, mongoUri: string, count: number): Promise<boolean> {
  const port = String(await freePort()); // chosen in advance, because the webhook URL contains it
  const settings = {
    MONGO_URI: mongoUri,
    QUEUE_REDIS_URL: '',
    RECIPIENT_SECRET: randomUUID(),
    WEBHOOK_SECRET: randomUUID(),
    WEBHOOK_URL: `http://127.0.0.1:${port}/webhooks/mock`,
    DEMO: 'on',
    RECIPIENT_LIMIT: String(LIMIT),
    RECIPIENT_WINDOW_SECONDS: String(WINDOW_S),
    MAX_ATTEMPTS: '4',
    LEASE_SECONDS: '5',
  };
  const start = (overrides: Record<string, string>): Promise<Pod> =>
    Pod.start({ ...settings, ...overrides }, 'dist/examples/notifications/main.js');
  const worker = (): Promise<Pod> => start({ APP_ROLE: 'worker' });
  const pods: Pod[] = [];
  try {
    const api = await start({ APP_ROLE: 'api', PORT: port });
    pods.push(api, await worker(), await worker(), await worker());
    log(`The API and three workers are running. API docs: ${api.origin}/docs`);
    await Promise.all([send(api, count), injectFaults(connection, count, pods, worker)]);
    log(`All ${count} notifications are submitted. Waiting for the last deliveries.`);
    await waitUntilDrained(api);
    return await report(connection, api, count);
  } finally {
    await Promise.all(pods.map((pod) => pod.stop()));
  }
}

/** Submits the notifications. Every tenth request is sent twice, to simulate a client that retries. */
async function send(api: Pod, count: number): Promise<void> {
  let next = 0;
  const client = async (): Promise<void> => {
    while (next < count) {
      const no = ++next;
      const priority = ['HIGH', 'NORMAL', 'LOW'][no % 3];
      const request = { idempotencyKey: `demo ${no}`, channel: CHANNELS[no % 3], priority, payload: { no } };
      const body = JSON.stringify({ ...request, recipient: recipientOf(no, count) });
      for (let time = 0; time < (no % 10 === 0 ? 2 : 1); time++) {
        const headers = { 'content-type': 'application/json' };
        const response = await fetch(`${api.origin}/notifications`, { method: 'POST', headers, body });
        if (!response.ok) throw new Error(`the API returned ${response.status}: ${await response.text()}`);
      }
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));
}

async function injectFaults(
  connection: Connection,
  count: number,
  pods: Pod[],
  worker: () => Promise<Pod>,
): Promise<void> {
  const deliveries = connection.collection<MockDelivery>('mock_provider_deliveries');
  while ((await deliveries.countDocuments({})) < count / 5) await wait(20);
  log('Killing one worker with SIGKILL.');
  pods[1]!.kill();
  const outages = connection.collection<{ _id: string }>('mock_provider_outages');
  await outages.insertMany(CHANNELS.map((_id) => ({ _id })));
  log(`The provider is down for ${OUTAGE_MS / 1_000} s.`);
  pods.push(await worker());
  await wait(OUTAGE_MS);
  await outages.deleteMany({});
  log('The provider is up again. Workers that saw the outage probe it every 30 s.');
}

interface StatusCounts {
  notifications: Record<string, number>;
  webhooks: Record<string, number>;
}

async function fetchCounts(api: Pod): Promise<StatusCounts> {
  const response = await fetch(`${api.origin}/metrics`, { headers: { accept: 'application/json' } });
  return (await response.json()) as StatusCounts;
}

async function waitUntilDrained(api: Pod): Promise<void> {
  for (const deadline = performance.now() + DRAIN_TIMEOUT_MS; performance.now() < deadline; await wait(5_000)) {
    const { notifications: byStatus, webhooks } = await fetchCounts(api);
    const open = (byStatus['PENDING'] ?? 0) + (byStatus['PROCESSING'] ?? 0);
    if (open === 0 && webhooks['PENDING'] === 0) return;
    log(`  ${open} notifications and ${webhooks['PENDING']} webhooks pending`);
  }
}

async function report(connection: Connection, api: Pod, count: number): Promise<boolean> {
  const { notifications: outcomes } = await fetchCounts(api);
  const deliveries = await connection
    .collection<MockDelivery>('mock_provider_deliveries')
    .find({ delivered_at: { $exists: true } })
    .toArray();
  const receipts = await connection.collection<MockReceipt>('mock_webhook_receipts').find({}).toArray();
  const times = deliveries.filter(({ recipient }) => recipient === 'often@example.com');
  const result = {
    ...outcomes,
    webhooks_received: receipts.length,
    webhooks_repeated: receipts.filter((receipt) => receipt.times > 1).length,
    sent_again_after_a_crash: deliveries.filter(({ calls, recipient }) => calls > 1 && !recipient.startsWith('flaky'))
      .length,
    duplicates_at_the_provider: deliveries.length - new Set(deliveries.map(({ no }) => no)).size,
    max_per_window: maxPerWindow(times.map(({ delivered_at }) => delivered_at!.getTime())),
    limit: LIMIT,
  };
  console.table(result);
  const ended = (outcomes['SENT'] ?? 0) + (outcomes['FAILED'] ?? 0) + (outcomes['DEAD_LETTERED'] ?? 0);
  const held =
    ended === count &&
    receipts.length === count &&
    result.duplicates_at_the_provider === 0 &&
    result.max_per_window <= LIMIT;
  log(held ? 'every invariant held' : 'AN INVARIANT BROKE');
  return held;
}

/** Returns the highest number of deliveries within any rate-limit window. */
function maxPerWindow(times: readonly number[]): number {
  return Math.max(0, ...times.map((from) => times.filter((at) => at >= from && at < from + WINDOW_S * 1_000).length));
}
