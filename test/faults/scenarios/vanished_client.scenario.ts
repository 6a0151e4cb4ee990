import { partitionOf } from '../../../src/jobs/enqueue/enqueue_row.js';
import { StuckTransactions } from '../../support/stuck_transaction.js';
import { machineMs, type LedgerLine } from '../harness/ledger.js';
import { MongoProxy } from '../harness/mongo_proxy.js';
import { FAST_TARGETS, isExclusive, LONG_TARGETS, PARTITIONS, type PlannedRow } from '../harness/pod_settings.js';
import type { Scenario } from '../harness/scenario.types.js';
import { shareOf, until } from '../harness/takeover.js';
import { quantile, waitsOf } from '../harness/waits.js';
import type { World } from '../harness/world.js';

/** As usual, a lock outlives the lease of a partition, and no claim. */
const LEASES = { partition_ms: 12_000, claim_ms: 60_000 };
/** The rows come due one after the other, once the client has them: each lane meets locks again and again. */
const DUE_MS = 2_000;
const APART_MS = 250;
const ROWS_MEANWHILE = 20;
/**
 * How long rows may wait that have nothing to do with the client, on a busy machine, beyond what they waited before it came.
 * A lane that stands still makes them wait for longer.
 */
const MOST_WAIT_MS = 7_000;

/** What a client held, and from when to when. */
interface Hold {
  readonly partition: number;
  /** Names of its rows, which are also their keys in the fast lane. */
  readonly names: ReadonlySet<string>;
  readonly from: number;
  to: number;
}

const holds = new WeakMap<World, Hold[]>();
const clients = new WeakMap<World, Client>();

/** Its process is frozen in the middle of a transaction: its connections stay open, and the server keeps its locks. */
class Client {
  private constructor(
    private readonly proxy: MongoProxy,
    private readonly transactions: StuckTransactions,
  ) {}

  static async connect(world: World): Promise<Client> {
    const proxy = await MongoProxy.open(world.databasePort);
    const client = new Client(proxy, new StuckTransactions({ uri: proxy.uri, name: world.db }));
    clients.set(world, client);
    return client;
  }

  write(collection: string, filter: object): Promise<void> {
    return this.transactions.hold(collection, filter);
  }

  vanish(): void {
    this.proxy.become('stall');
  }

  async comeBack(): Promise<void> {
    this.proxy.become('pass');
    await this.transactions.end();
    await this.proxy.close();
  }
}

/** Two rows of each target. Those of the fast lane have keys of their own, outside of the partition that is held, too. */
function plan(round: number, partition: number): PlannedRow[] {
  const targets = [...FAST_TARGETS, ...LONG_TARGETS];
  const rows = [...targets, ...targets].map((target, index): PlannedRow => {
    const name = `held ${round} ${index}`;
    const row: PlannedRow = { n: name, target, behaviour: 'ok', delay_ms: DUE_MS + APART_MS * index };
    if (target.startsWith('fast:')) return { ...row, key: name };
    return isExclusive(target) ? { ...row, code: name } : row;
  });
  return rows.filter(({ key }) => key === undefined || partitionOf(key, PARTITIONS) !== partition);
}

async function hold(world: World, rows: readonly PlannedRow[], partition: number): Promise<Client> {
  const client = await Client.connect(world);
  const waiting = { 'payload.n': { $in: rows.map(({ n }) => n) } };
  world.locks.met = true;
  await client.write('jobs', waiting);
  const running = { status: 'RUNNING', target: { $in: ['long:at_most_once', 'long:at_least_once'] } };
  const caught = (): Promise<boolean> =>
    client.write('jobs', running).then(
      () => true,
      () => false,
    );
  if (!(await until(caught))) world.violated('scenario', 'no running row was held');
  await client.write('job_partitions', { partition });
  client.vanish();
  return client;
}

/** The leases of all partitions but one. */
async function leasesBut(world: World, partition: number): Promise<string[]> {
  const rows = await world.connection
    .collection('job_partitions')
    .find({ partition: { $ne: partition } })
    .toArray();
  return rows.map((row) => `${row['partition']} ${row['lease_token']}`);
}

async function vanish(world: World, round: number): Promise<void> {
  const partition = world.random.int(0, PARTITIONS - 1);
  const [one, other] = world.random.shuffle(world.alive);
  for (const pod of world.alive) await shareOf(world, pod);
  const rows = plan(round, partition);
  const keyed = rows.filter(({ key }) => key !== undefined);
  await one!.call({ do: 'enqueue', items: rows });

  const client = await hold(world, rows, partition);
  const held = { partition, names: new Set(rows.map(({ n }) => n)), from: machineMs(), to: Infinity };
  holds.set(world, [...(holds.get(world) ?? []), held]);
  const leases = await leasesBut(world, partition);
  const followers = keyed.map(({ delay_ms: _, ...row }): PlannedRow => ({ ...row, n: `${row.n} next` }));
  await other!.call({ do: 'enqueue', items: followers });
  const ms = await world.wait(LEASES.partition_ms + 1_000, LEASES.partition_ms + 4_000);
  await world.business(ROWS_MEANWHILE);
  held.to = machineMs() - MOST_WAIT_MS;
  const left = await leasesBut(world, partition);
  const lost = leases.filter((lease) => !left.includes(lease));
  if (lost.length > 0) world.violated('owner', `leases were lost that nobody held: ${lost.join(', ')}`);
  await client.comeBack();
  world.fault(`a client holds ${rows.length} rows, some that run, and partition ${partition} for ${ms} ms and more`);
}

interface Produced {
  n: string;
  target: string;
  key?: string;
}

/** Rows of a lane that had nothing to do with the client, and no busy code to wait for. */
function unconcerned(produced: readonly Produced[], lane: string, { partition, names }: Hold): Set<string> {
  const free = produced.filter(({ n, target, key }) => {
    if (!target.startsWith(lane) || isExclusive(target) || names.has(key ?? n)) return false;
    return lane === 'long:' || partitionOf(key ?? n, PARTITIONS) !== partition;
  });
  return new Set(free.map(({ n }) => n));
}

/** A client vanishes in a transaction. Only what it has written may stand still. */
export const vanishedClient: Scenario = {
  name: 'vanished_client',
  calm: true,
  about:
    'a client vanishes in a transaction that has written rows of both lanes and a partition: only these stand still',
  prepare(world) {
    // Few rows: a busy machine must not have them wait for each other.
    world.defaults = { leases: LEASES, long_handler_ms: 300, produce_per_s: 1 };
  },
  async run(world, length) {
    for (let round = 0; round < length; round++) await vanish(world, round);
  },
  async judge(world, lines: readonly LedgerLine[]) {
    const produced = await world.connection.collection<Produced>('produced').find().toArray();
    for (const held of holds.get(world) ?? []) {
      for (const lane of ['fast:', 'long:']) {
        const free = unconcerned(produced, lane, held);
        const counts = (n: string): boolean => free.has(n);
        const before = quantile(waitsOf(lines, { from: 0, to: held.from, counts }), 0.9);
        const meanwhile = quantile(waitsOf(lines, { from: held.from, to: held.to, counts }), 0.9);
        if (meanwhile > MOST_WAIT_MS + 2 * before)
          world.violated('scenario', `rows of ${lane} that nobody held waited ${meanwhile} ms, before ${before} ms`);
      }
    }
  },
  async release(world) {
    await clients.get(world)?.comeBack();
  },
};
