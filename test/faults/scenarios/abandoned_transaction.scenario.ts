import { partitionOf } from '../../../src/jobs/enqueue/build_job.js';
import { StuckTransactions } from '../../support/stuck_transaction.js';
import { monotonicMs, type LogLine } from '../harness/event_log.js';
import { MongoProxy } from '../harness/mongo_fault_proxy.js';
import { FAST_TARGETS, isExclusive, LONG_TARGETS, PARTITIONS, type PlannedJob } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { waitForBalancedLeases, until } from '../harness/lease_wait_helpers.js';
import { quantile, startLatencies } from '../harness/job_latency.js';
import type { World } from '../harness/scenario_environment.js';

/**
 * As in production, the locks of an abandoned transaction last longer than a partition lease, but not as long as the
 * lease on a long-lane job.
 */
const LEASES = { partition_ms: 12_000, claim_ms: 60_000 };
/**
 * The delay of the first job that the scenario locks. A MongoDB client locks several jobs in a transaction and then
 * freezes. These jobs become due one by one, so each lane finds a locked job several times.
 */
const DUE_MS = 2_000;
const SPACING_MS = 250;
const JOBS_WHILE_LOCKED = 20;
/**
 * How much later than usual an unlocked job may start. The limit tolerates a busy machine, but still detects a lane
 * that is blocked by a lock.
 */
const MAX_WAIT_MS = 7_000;

/** The partition and jobs that a client locked, and the period in which latency is measured. */
interface LockPeriod {
  readonly partition: number;
  /** The names of the locked jobs. On the fast lane these are also their keys. */
  readonly names: ReadonlySet<string>;
  readonly from: number;
  to: number;
}

const lockPeriods = new WeakMap<World, LockPeriod[]>();
const clients = new WeakMap<World, FrozenClient>();

/**
 * Simulates a MongoDB client that freezes during a transaction. The client's connections stay open, so the server does
 * not release the transaction's locks.
 */
class FrozenClient {
  private constructor(
    private readonly proxy: MongoProxy,
    private readonly transactions: StuckTransactions,
  ) {}

  static async connect(world: World): Promise<FrozenClient> {
    const proxy = await MongoProxy.open(world.databasePort);
    const client = new FrozenClient(proxy, new StuckTransactions({ uri: proxy.uri, name: world.db }));
    clients.set(world, client);
    return client;
  }

  write(collection: string, filter: object): Promise<void> {
    return this.transactions.hold(collection, filter);
  }

  freeze(): void {
    this.proxy.become('stall');
  }

  async resume(): Promise<void> {
    this.proxy.become('pass');
    await this.transactions.end();
    await this.proxy.close();
  }
}

/**
 * Plans two jobs per target. Each fast-lane job has its own ordering key. A job is omitted if its key belongs to
 * `partition`, which the test will lock.
 */
function plan(round: number, partition: number): PlannedJob[] {
  const targets = [...FAST_TARGETS, ...LONG_TARGETS];
  const jobs = [...targets, ...targets].map((target, index): PlannedJob => {
    const name = `held ${round} ${index}`;
    const job: PlannedJob = { n: name, target, behaviour: 'ok', delay_ms: DUE_MS + SPACING_MS * index };
    if (target.startsWith('fast:')) return { ...job, key: name };
    return isExclusive(target) ? { ...job, code: name } : job;
  });
  return jobs.filter(({ key }) => key === undefined || partitionOf(key, PARTITIONS) !== partition);
}

async function lockAndFreeze(world: World, jobs: readonly PlannedJob[], partition: number): Promise<FrozenClient> {
  const client = await FrozenClient.connect(world);
  const waiting = { 'payload.n': { $in: jobs.map(({ n }) => n) } };
  world.locks.met = true;
  await client.write('jobs', waiting);
  const running = { status: 'RUNNING', target: { $in: ['long:at_most_once', 'long:at_least_once'] } };
  const tryLockRunning = (): Promise<boolean> =>
    client.write('jobs', running).then(
      () => true,
      () => false,
    );
  if (!(await until(tryLockRunning))) world.addViolation('scenario', 'no running job could be locked');
  await client.write('job_partitions', { partition });
  client.freeze();
  return client;
}

/** Returns the leases of all partitions except the given one. */
async function leasesExcept(world: World, partition: number): Promise<string[]> {
  const jobs = await world.connection
    .collection('job_partitions')
    .find({ partition: { $ne: partition } })
    .toArray();
  return jobs.map((job) => `${job['partition']} ${job['lease_token']}`);
}

async function freeze(world: World, round: number): Promise<void> {
  const partition = world.random.int(0, PARTITIONS - 1);
  const [one, other] = world.random.shuffle(world.alive);
  for (const pod of world.alive) await waitForBalancedLeases(world, pod);
  const jobs = plan(round, partition);
  const keyed = jobs.filter(({ key }) => key !== undefined);
  await one!.call({ do: 'enqueue', items: jobs });

  const client = await lockAndFreeze(world, jobs, partition);
  const held = { partition, names: new Set(jobs.map(({ n }) => n)), from: monotonicMs(), to: Infinity };
  lockPeriods.set(world, [...(lockPeriods.get(world) ?? []), held]);
  const leases = await leasesExcept(world, partition);
  const followers = keyed.map(({ delay_ms: _, ...job }): PlannedJob => ({ ...job, n: `${job.n} next` }));
  await other!.call({ do: 'enqueue', items: followers });
  const ms = await world.wait(LEASES.partition_ms + 1_000, LEASES.partition_ms + 4_000);
  await world.waitForCommits(JOBS_WHILE_LOCKED);
  held.to = monotonicMs() - MAX_WAIT_MS;
  const left = await leasesExcept(world, partition);
  const lost = leases.filter((lease) => !left.includes(lease));
  if (lost.length > 0) world.addViolation('owner', `leases of unlocked partitions were lost: ${lost.join(', ')}`);
  await client.resume();
  world.fault(
    `a client locks ${jobs.length} waiting jobs, some running jobs and partition ${partition} for at least ${ms} ms`,
  );
}

interface Produced {
  n: string;
  target: string;
  key?: string;
}

/**
 * Returns the lane's jobs that need no locked document, and so must start on time. Exclusive jobs are omitted, because
 * they wait for each other.
 */
function findUnaffectedJobs(
  produced: readonly Produced[],
  lane: string,
  { partition, names }: LockPeriod,
): Set<string> {
  const free = produced.filter(({ n, target, key }) => {
    if (!target.startsWith(lane) || isExclusive(target) || names.has(key ?? n)) return false;
    return lane === 'long:' || partitionOf(key ?? n, PARTITIONS) !== partition;
  });
  return new Set(free.map(({ n }) => n));
}

export const vanishedClient: Scenario = {
  name: 'vanished_client',
  healthyPods: true,
  about:
    'a client freezes in a transaction that locks jobs of both lanes and a partition; all other jobs must continue',
  prepare(world) {
    // Keep the load low, so that jobs do not queue up on a busy machine.
    world.defaults = { leases: LEASES, long_handler_ms: 300, produce_per_s: 1 };
  },
  async run(world, length) {
    for (let round = 0; round < length; round++) await freeze(world, round);
  },
  async verify(world, lines: readonly LogLine[]) {
    const produced = await world.connection.collection<Produced>('produced').find().toArray();
    for (const held of lockPeriods.get(world) ?? []) {
      for (const lane of ['fast:', 'long:']) {
        const free = findUnaffectedJobs(produced, lane, held);
        const counts = (n: string): boolean => free.has(n);
        const before = quantile(startLatencies(lines, { from: 0, to: held.from, counts }), 0.9);
        const meanwhile = quantile(startLatencies(lines, { from: held.from, to: held.to, counts }), 0.9);
        if (meanwhile > MAX_WAIT_MS + 2 * before)
          world.addViolation(
            'scenario',
            `unlocked ${lane}* jobs waited ${meanwhile} ms (p90), compared with ${before} ms before the locks`,
          );
      }
    }
  },
  async release(world) {
    await clients.get(world)?.resume();
  },
};
