/**
 * The environment of one scenario run: a dedicated database, pods behind proxies, and the recorded faults and
 * violations.
 */
import mongoose, { type Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { portOf } from '../../../scripts/local_servers/find_free_port.js';
import type { CrashPoint } from '../../../src/common/ports/crash_points.js';
import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { abortIdleTransactions } from '../../support/abort_idle_transactions.js';
import type { Cluster } from './start_mongo_cluster.js';
import type { RestartableMongod } from './restartable_mongod.js';
import { TransactionLimit, type Locks } from './abort_abandoned_transactions.js';
import { MongoProxy } from './mongo_fault_proxy.js';
import { PodProcess } from './pod_remote_control.js';
import { LEASE_MS, type PodSettings } from './pod_settings.js';
import { SeededRandom } from './seeded_random.js';
import type { ProducedJob, Violation } from './check_all_invariants.js';
import { until } from './lease_wait_helpers.js';

export type PodOverrides = Partial<Omit<PodSettings, 'name' | 'uri' | 'db' | 'folder'>> & {
  crash?: { point: CrashPoint; nth: number };
};

/** Frequent heartbeats let the driver reconnect soon after a server restarts. */
const FAST_RECONNECT = { heartbeatFrequencyMS: 500 };
/**
 * Client options for a cluster. `w` is set because MongoDB defaults to `w: 1` if the replica set has an arbiter. The
 * short connect timeout lets the driver notice a frozen member quickly.
 */
const CLUSTER_OPTIONS = { w: 'majority', connectTimeoutMS: 3_000 } as const;

export class World {
  readonly random: SeededRandom;
  readonly folder = mkdtempSync(join(tmpdir(), 'sidelane-faults-'));
  readonly pods: PodProcess[] = [];
  /** Descriptions of the injected faults, in order. The same seed gives the same list. */
  readonly faults: string[] = [];
  /** The ids and names of jobs that an admin acted on. They are recorded here because the action may delete the job. */
  readonly touched: { id: string; n: string }[] = [];
  /**
   * Jobs that an admin cancelled or skipped. `at` is the monotonic time at which the test saw that the job was gone.
   */
  readonly removed: { n: string; at: number }[] = [];
  readonly locks: Locks = { met: false };
  readonly violations: Violation[] = [];
  /** Whether the job is allowed to be DEAD at the end of the scenario. */
  expectDead: (job: ProducedJob) => boolean = (job) => job.behaviour === 'reject';
  /** Default settings for new pods. The argument of `start` overrides them. */
  defaults: Partial<PodSettings> = {};
  /** The offset that the proxies add to the database clock, in ms. Must not change while pods run. */
  databaseClockMs = 0;

  /** True if the scenario injects no process faults and cuts no database connections. */
  healthyPods = false;

  /**
   * Whether pods connect to MongoDB through a fault-injecting proxy. Set to false if they must follow a failover,
   * because a proxy reaches only one replica set member.
   */
  proxied = true;

  private keepFolder = false;
  private readonly limit: TransactionLimit;

  private constructor(
    readonly seed: string,
    readonly connection: Connection,
    private readonly uri: string,
    readonly db: string,
    /** The dedicated MongoDB server, if the scenario sets `ownServer`. */
    readonly server: RestartableMongod | undefined,
    /** Undefined on the `single` topology. */
    readonly cluster: Cluster | undefined,
  ) {
    this.random = new SeededRandom(seed);
    this.limit = new TransactionLimit(connection, this.podNames, this.locks);
  }

  static async open(seed: string, server?: RestartableMongod, cluster?: Cluster): Promise<World> {
    const uri = cluster?.uri ?? server?.uri ?? process.env['MONGO_URI'];
    if (!uri) throw new Error('MONGO_URI is not set: start the services first');
    const db = cluster?.db ?? `faults_${randomUUID().slice(0, 8)}`;
    const connection = await mongoose
      .createConnection(uri, { dbName: db, ...FAST_RECONNECT, ...(cluster && CLUSTER_OPTIONS) })
      .asPromise();
    // Create the collections now, because two transactions that both create a collection would conflict.
    for (const name of ['produced', 'on_end_calls']) await connection.createCollection(name);
    return new World(seed, connection, uri, db, server, cluster);
  }

  /** Matches the MongoDB `appName` of every pod in this scenario run. */
  get podNames(): RegExp {
    return new RegExp(`^${this.db}\\.`);
  }

  get databasePort(): number {
    return this.cluster ? portOf(this.cluster.host) : Number(new URL(this.uri).port || '27017');
  }

  get jobs(): mongoose.mongo.Collection<JobDoc> {
    return this.connection.db!.collection<JobDoc>('jobs');
  }

  get alive(): PodProcess[] {
    return this.pods.filter((pod) => pod.alive && !pod.stopping);
  }

  /** Starts a pod without waiting until it is ready. */
  async start({ crash, ...overrides }: PodOverrides = {}): Promise<PodProcess> {
    const proxy = await MongoProxy.open(this.databasePort);
    proxy.clockMs = this.databaseClockMs;
    const name = `p${this.pods.length + 1}`;
    const settings: PodSettings = {
      name,
      seed: this.seed,
      uri: `${this.proxied ? proxy.uri : this.uri}&appName=${this.db}.${name}`,
      db: this.db,
      folder: this.folder,
      version: 1,
      long_db_timeouts: this.healthyPods,
      clock_offset_ms: 0,
      produce_per_s: 5,
      max_crashes: 50,
      // Without pod faults, no lease may expire. Use long leases, which survive a short stall of the machine.
      ...(this.healthyPods && { leases: { partition_ms: 10 * LEASE_MS, claim_ms: 20 * LEASE_MS } }),
      ...this.defaults,
      ...overrides,
    };
    const pod = new PodProcess(settings, proxy, crash);
    this.pods.push(pod);
    return pod;
  }

  /** Starts pods and waits until they are ready. */
  async boot(count: number, overrides: PodOverrides = {}): Promise<PodProcess[]> {
    const pods = await Promise.all(Array.from({ length: count }, () => this.start(overrides)));
    await Promise.all(pods.map((pod) => this.up(pod)));
    return pods;
  }

  async up(pod: PodProcess): Promise<void> {
    if (!(await pod.ready())) throw new Error(`${pod.name} did not start:\n${pod.output}`);
  }

  /** Records the description of an injected fault. */
  fault(text: string): void {
    this.faults.push(text);
  }

  addViolation(invariant: Violation['invariant'], text: string): void {
    this.violations.push({ invariant, text });
  }

  /** Sleeps for a seeded random time, and returns that time in ms. */
  async wait(from: number, to = from): Promise<number> {
    const ms = this.random.int(from, to);
    await sleep(ms);
    return ms;
  }

  /** Waits until this many more jobs are committed. A fixed delay would produce too little load on a slow machine. */
  async waitForCommits(count: number): Promise<void> {
    const produced = this.connection.collection('produced');
    const before = await produced.countDocuments();
    await until(async () => (await produced.countDocuments()) >= before + count);
  }

  /** Makes the target's handlers throw `TargetUnreachable` until the returned function is called. */
  takeDown(target: string): () => void {
    const file = join(this.folder, `down ${target.replace(':', ' ')}`);
    writeFileSync(file, '');
    return () => rmSync(file, { force: true });
  }

  /** Removes all network faults, resumes frozen pods, and starts new pods until at least `count` are running. */
  async heal(count: number): Promise<void> {
    for (const pod of this.pods) {
      pod.proxy.clearMatchers();
      pod.proxy.delayMs = () => 0;
      pod.proxy.become('pass');
      if (pod.alive) pod.resume();
    }
    await Promise.all(this.alive.map((pod) => pod.ready()));
    const missing = count - this.alive.filter(({ expectsKill }) => !expectsKill).length;
    if (missing > 0) await this.boot(missing);
  }

  /** Keeps the event logs, the evidence and the pods' output on disk, for debugging a violation. */
  saveEvidence(violations: readonly Violation[], evidence: object): void {
    this.keepFolder = true;
    writeFileSync(join(this.folder, 'evidence.json'), JSON.stringify({ violations, faults: this.faults, ...evidence }));
    for (const pod of this.pods) writeFileSync(join(this.folder, `${pod.name}.log`), pod.output);
    process.stderr.write(`invariant violated: the evidence is saved in ${this.folder}\n`);
  }

  async close(): Promise<void> {
    await Promise.all(this.pods.map((pod) => pod.dispose()));
    await this.limit.stop();
    if (!this.cluster) {
      await abortIdleTransactions(this.podNames, this.uri);
      await this.connection.dropDatabase();
    }
    await this.connection.close(true);
    await this.server?.close();
    if (!this.keepFolder) rmSync(this.folder, { recursive: true, force: true });
  }
}
