// `npm run demo -- notifications`: `--count` notifications over three workers. One is killed, the provider is away for ten
// seconds, one recipient gets more than the limit allows, and clients repeat their requests. Prints what became of them.
import { randomUUID } from 'node:crypto';
import { setTimeout as wait } from 'node:timers/promises';
import type { Connection } from 'mongoose';
import type { MockDelivery, MockReceipt } from '../../src/examples/notifications/demo/partners.store.js';
import { freePort } from '../services/loopback.port.js';
import { Pod } from './pod.js';

const CLIENTS = 8;
const CHANNELS = ['EMAIL', 'SMS', 'PUSH'];
const LIMIT = 5;
const WINDOW_S = 10;
const AWAY_MS = 10_000;
const DRAIN_MS = 240_000;

const say = (line: string): void => void process.stdout.write(`${line}\n`);

/** What the provider makes of a recipient stands in its name (demo/mock.provider.ts). */
function recipientOf(no: number, count: number): string {
  // At any size, this recipient gets about three windows' worth.
  if (no % Math.floor(count / (3 * LIMIT)) === 0) return 'often@example.com';
  const script = no % 50 === 1 ? 'refused' : no % 50 === 2 ? 'flaky-2' : no % 100 === 3 ? 'broken' : 'user';
  return script === 'user' ? `user${no}@example.com` : `${script}@${no}.example.com`;
}

export async function notifications(connection: Connection, mongoUri: string, count: number): Promise<boolean> {
  const port = String(await freePort()); // the workers have to know it before the API listens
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
  const start = (more: Record<string, string>): Promise<Pod> =>
    Pod.start({ ...settings, ...more }, 'dist/examples/notifications/main.js');
  const worker = (): Promise<Pod> => start({ APP_ROLE: 'worker' });
  const pods: Pod[] = [];
  try {
    const api = await start({ APP_ROLE: 'api', PORT: port });
    pods.push(api, await worker(), await worker(), await worker());
    say(`an API at ${api.origin}/docs, and three workers`);
    await Promise.all([send(api, count), disturb(connection, count, pods, worker)]);
    say(`${count} notifications are in; waiting for the last ones`);
    await drained(api);
    return await report(connection, api, count);
  } finally {
    await Promise.all(pods.map((pod) => pod.stop()));
  }
}

/** Each tenth request is made twice, as by a client that got no answer. */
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
        const answer = await fetch(`${api.origin}/notifications`, { method: 'POST', headers, body });
        if (!answer.ok) throw new Error(`the API answered ${answer.status}: ${await answer.text()}`);
      }
    }
  };
  await Promise.all(Array.from({ length: CLIENTS }, client));
}

async function disturb(connection: Connection, count: number, pods: Pod[], worker: () => Promise<Pod>): Promise<void> {
  const deliveries = connection.collection<MockDelivery>('mock_provider_deliveries');
  while ((await deliveries.countDocuments({})) < count / 5) await wait(20);
  say('SIGKILL to one worker');
  pods[1]!.kill();
  const outages = connection.collection<{ _id: string }>('mock_provider_outages');
  await outages.insertMany(CHANNELS.map((_id) => ({ _id })));
  say('the provider is away');
  pods.push(await worker());
  await wait(AWAY_MS);
  await outages.deleteMany({});
  say('the provider is back; whoever found it away asks again every 30 s');
}

interface Numbers {
  notifications: Record<string, number>;
  webhooks: Record<string, number>;
}

async function numbers(api: Pod): Promise<Numbers> {
  const answer = await fetch(`${api.origin}/metrics`, { headers: { accept: 'application/json' } });
  return (await answer.json()) as Numbers;
}

async function drained(api: Pod): Promise<void> {
  for (const deadline = performance.now() + DRAIN_MS; performance.now() < deadline; await wait(5_000)) {
    const { notifications: by, webhooks } = await numbers(api);
    const open = (by['PENDING'] ?? 0) + (by['PROCESSING'] ?? 0);
    if (open === 0 && webhooks['PENDING'] === 0) return;
    say(`  ${open} to deliver, ${webhooks['PENDING']} webhooks to tell`);
  }
}

async function report(connection: Connection, api: Pod, count: number): Promise<boolean> {
  const { notifications: outcomes } = await numbers(api);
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
    fullest_window: fullest(times.map(({ delivered_at }) => delivered_at!.getTime())),
    limit: LIMIT,
  };
  console.table(result);
  const ended = (outcomes['SENT'] ?? 0) + (outcomes['FAILED'] ?? 0) + (outcomes['DEAD_LETTERED'] ?? 0);
  const held =
    ended === count &&
    receipts.length === count &&
    result.duplicates_at_the_provider === 0 &&
    result.fullest_window <= LIMIT;
  say(held ? 'every promise held' : 'A PROMISE BROKE');
  return held;
}

/** Most deliveries within any window. */
function fullest(times: readonly number[]): number {
  return Math.max(0, ...times.map((from) => times.filter((at) => at >= from && at < from + WINDOW_S * 1_000).length));
}
