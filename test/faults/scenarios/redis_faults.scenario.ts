import { Redis } from 'ioredis';
import { setTimeout as sleep } from 'node:timers/promises';
import { TestRedis } from '../../support/redis_server.js';
import { findAddedJobId } from '../harness/parse_bull_job_id.js';
import { monotonicMs, readEventLogs, type LogLine } from '../harness/event_log.js';
import { findRetriedLossyJobs, findUnreportedDrops } from '../harness/lossy_job_invariants.js';
import type { ProducedJob } from '../harness/check_all_invariants.js';
import { isLossy, LEASE_MS } from '../harness/pod_settings.js';
import type { PodProcess } from '../harness/pod_remote_control.js';
import type { Scenario } from '../harness/scenario.types.js';
import { TcpProxy, type Network } from '../harness/tcp_fault_proxy.js';
import { quantile, startLatencies } from '../harness/job_latency.js';
import type { World } from '../harness/scenario_environment.js';

const FAULTS: readonly (Network | 'lost replies')[] = ['delay', 'hole', 'reset', 'lost replies'];
/** How many replies the `lost replies` fault drops. Each time, Redis has stored the job but the pod is not told. */
const LOST_REPLIES = 4;
const QUEUE = 'bull:side_effect_lossy';
/**
 * How long the engine waits for Redis to accept a lossy job (`lossy.handover_timeout_ms`). A Redis fault may delay a
 * transaction by this time plus a margin. The two margins below allow for a busy machine.
 */
const HANDOVER_MS = 200;
const P90_MARGIN_MS = 600;
const MAX_MARGIN_MS = 6_000;
/** After a fault ends, a lossy job must start within this time. Redis clients try to reconnect at least every 2 s. */
const RECOVERY_TIMEOUT_MS = 10_000;

interface RedisState {
  redis: TestRedis;
  proxy: TcpProxy;
  /** The number of wake-up hints that pods published through Redis. */
  published: number;
  faultPeriods: { from: number; to: number }[];
}

const states = new WeakMap<World, RedisState>();

/** Returns the lossy jobs that are still in Redis: waiting, or taken by a pod whose connection then failed. */
async function waitingIn({ url }: TestRedis): Promise<string[]> {
  const client = new Redis(url);
  try {
    const lists = await Promise.all(
      ['wait', 'active', 'paused'].map((name) => client.lrange(`${QUEUE}:${name}`, 0, -1)),
    );
    const jobs = await Promise.all(lists.flat().map((id) => client.hget(`${QUEUE}:${id}`, 'data')));
    return jobs.flatMap((data) => (data ? [(JSON.parse(data) as { payload: { n: string } }).payload.n] : []));
  } finally {
    client.disconnect();
  }
}

/**
 * Checks that no enqueue fails during a Redis fault, and that transactions and durable jobs are delayed only a little.
 */
function verifyLatency(world: World, lines: readonly LogLine[], produced: readonly ProducedJob[]): void {
  const { faultPeriods } = states.get(world)!;
  const transactions = lines.flatMap((line) => (line.what === 'business' ? [line] : []));
  const during = transactions.filter(({ at, ms }) => faultPeriods.some(({ from, to }) => at > from && at - ms < to));
  const usual = transactions.filter((line) => !during.includes(line));
  const refused = transactions.filter(({ error }) => error !== undefined);
  if (refused.length > 0) world.addViolation('lossy', `${refused.length} enqueues failed: ${refused[0]!.error}`);
  const p90 = (list: typeof transactions): number =>
    quantile(
      list.map(({ ms }) => ms),
      0.9,
    );
  const worst = (list: typeof transactions): number => Math.max(0, ...list.map(({ ms }) => ms));
  const [faultP90, normalP90] = [p90(during), p90(usual)];
  if (during.length < 10) world.addViolation('scenario', `only ${during.length} transactions ran during Redis faults`);
  if (faultP90 > normalP90 + HANDOVER_MS + P90_MARGIN_MS || worst(during) > worst(usual) + HANDOVER_MS + MAX_MARGIN_MS)
    world.addViolation(
      'lossy',
      `transactions took ${faultP90} ms (p90) and ${worst(during)} ms (max) during Redis faults, but ${normalP90} ms and ${worst(usual)} ms otherwise`,
    );
  const durable = new Set(produced.filter(({ target }) => !isLossy(target)).map(({ n }) => n));
  const waits = faultPeriods.flatMap((time) => startLatencies(lines, { ...time, counts: (n) => durable.has(n) }));
  if (quantile(waits, 0.5) > LEASE_MS)
    world.addViolation('lossy', `durable jobs waited ${quantile(waits, 0.5)} ms (median) during Redis faults`);
}

/**
 * Shuts a pod down gracefully, which must work while Redis is unavailable. The pod first stops enqueueing, so that the
 * test does not mistake errors from the shutdown for errors caused by Redis.
 */
async function stopPod(world: World, pod: PodProcess): Promise<void> {
  pod.send({ do: 'produce', per_s: 0 });
  await world.wait(2 * HANDOVER_MS);
  pod.terminate();
  await pod.ended;
}

/** Checks that the clients reconnect automatically and lossy jobs run again. */
async function expectRecovery(world: World): Promise<void> {
  const healed = monotonicMs();
  while (monotonicMs() < healed + RECOVERY_TIMEOUT_MS) {
    await sleep(200);
    const lines = readEventLogs(world.folder);
    if (lines.some((line) => line.what === 'start' && isLossy(line.target) && line.at > healed)) return;
  }
  world.addViolation('lossy', `no lossy job ran within ${RECOVERY_TIMEOUT_MS} ms after Redis recovered`);
}

/** Makes Redis slow, unresponsive or unreachable for a while. Returns a description of the fault. */
async function injectNetworkFault(world: World, network: Network, length: number): Promise<string> {
  const { proxy } = states.get(world)!;
  proxy.become(network);
  const boots = network === 'hole';
  // The Redis client closes an unresponsive connection after 5 s. Only longer test runs (`length > 1`) test that.
  const ms = length > 1 ? world.random.int(1_000, 8_000) : world.random.int(1_000, 2_000);
  const [extraPod] = boots ? await world.boot(1) : [];
  await world.wait(ms);
  if (extraPod) await stopPod(world, extraPod);
  proxy.become('pass');
  const about = network === 'delay' ? `responds ${proxy.delayMs} ms late` : network;
  return `${about} for ${ms} ms${boots ? ' while a pod boots and stops' : ''}`;
}

/** Lets Redis store a job, then resets the client's connection before the reply arrives. */
async function loseReplies(world: World): Promise<string> {
  const { proxy } = states.get(world)!;
  const pauses: number[] = [];
  for (let n = 1; n <= LOST_REPLIES; n++) {
    const known = proxy.lost.length;
    proxy.loseReply(findAddedJobId);
    for (const deadline = monotonicMs() + RECOVERY_TIMEOUT_MS; proxy.lost.length === known && monotonicMs() < deadline;)
      await sleep(20);
    if (proxy.lost.length === known)
      world.addViolation('scenario', 'no lossy job was sent to Redis, so no reply could be dropped');
    pauses.push(await world.wait(100, 600));
  }
  return `the replies to ${LOST_REPLIES} lossy jobs are lost, followed by pauses of ${pauses.join(', ')} ms`;
}

/**
 * The engine uses Redis only to wake up other pods and to store lossy (best-effort) jobs. Everything else must work
 * without Redis.
 */
export const redisTrouble: Scenario = {
  name: 'redis_trouble',
  healthyPods: true,
  about:
    'Redis is slow, unresponsive, down or loses replies; dropped lossy jobs must be counted, and durable jobs must continue',
  async prepare(world) {
    const redis = await TestRedis.start();
    const state: Partial<RedisState> = { redis, published: 0, faultPeriods: [] };
    state.proxy = await TcpProxy.open(redis.port, (chunk) => {
      if (chunk.includes('publish')) state.published!++;
    });
    states.set(world, state as RedisState);
    world.defaults = { redis_url: `redis://127.0.0.1:${state.proxy.port}`, produce_per_s: 10 };
  },
  async run(world, length) {
    const { proxy, faultPeriods } = states.get(world)!;
    for (let round = 0; round < length; round++) {
      for (const kind of world.random.shuffle(FAULTS)) {
        proxy.delayMs = world.random.pick([30, 150, 500]);
        const from = monotonicMs();
        const about =
          kind === 'lost replies' ? await loseReplies(world) : await injectNetworkFault(world, kind, length);
        faultPeriods.push({ from, to: monotonicMs() });
        await expectRecovery(world);
        const after = await world.wait(600, 1_200);
        world.fault(`Redis: ${about}, then healthy for ${after} ms`);
      }
    }
  },
  async verify(world, lines) {
    const { redis, published } = states.get(world)!;
    const produced = (await world.connection.collection('produced').find().toArray()) as unknown as ProducedJob[];
    const ran = new Set(lines.flatMap((line) => (line.what === 'start' && isLossy(line.target) ? [line.n] : [])));
    if (ran.size < 5) world.addViolation('scenario', `only ${ran.size} lossy jobs ran`);
    if (published === 0) world.addViolation('scenario', 'no wake-up hint was published through Redis');
    if (!lines.some(({ what }) => what === 'dropped')) world.addViolation('scenario', 'no lossy job was dropped');
    world.violations.push(
      ...findUnreportedDrops(produced, lines, await waitingIn(redis)),
      ...findRetriedLossyJobs(lines),
    );
    verifyLatency(world, lines, produced);
  },
  async release(world) {
    await states.get(world)?.proxy.close();
    await states.get(world)?.redis.dispose();
  },
};
