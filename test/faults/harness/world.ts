/** What a scenario works with: a database of its own, pods behind proxies, and the list of its faults. */
import mongoose, { type Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { portOf } from '../../../scripts/services/loopback.port.js';
import type { CrashPoint } from '../../../src/common/ports/crash_points.js';
import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { abortLeft } from '../../support/left_transactions.js';
import type { Cluster } from './cluster.js';
import type { DurableDatabase } from './durable_database.js';
import { TransactionLimit, type Locks } from './left_transactions.js';
import { MongoProxy } from './mongo_proxy.js';
import { PodProcess } from './pod_process.js';
import { LEASE_MS, type PodSettings } from './pod_settings.js';
import { SeededRandom } from './random.js';
import type { ProducedRow, Violation } from './invariants.js';
import { until } from './takeover.js';

export type Wishes = Partial<Omit<PodSettings, 'name' | 'uri' | 'db' | 'folder'>> & {
  crash?: { point: CrashPoint; nth: number };
};

/** A server that went away is found again soon after it is back. */
const PATIENCE = { heartbeatFrequencyMS: 500 };
/** With an arbiter the default is w:1. The connect timeout also limits how long a frozen member goes unnoticed. */
const ON_CLUSTER = { w: 'majority', connectTimeoutMS: 3_000 } as const;

export class World {
  readonly random: SeededRandom;
  readonly folder = mkdtempSync(join(tmpdir(), 'sidelane-faults-'));
  readonly pods: PodProcess[] = [];
  /** Every fault, in order: the same for the same seed. */
  readonly faults: string[] = [];
  /** Rows that an admin acted on: afterwards they may be gone. */
  readonly touched: { id: string; n: string }[] = [];
  /** Rows that an admin removed (cancel, skip); `at`: the machine's time when they were seen gone. */
  readonly removed: { n: string; at: number }[] = [];
  readonly locks: Locks = { met: false };
  /** Everything that was found broken. */
  readonly violations: Violation[] = [];
  /** True for a row that may be DEAD at the end. */
  expectDead: (row: ProducedRow) => boolean = (row) => row.behaviour === 'reject';
  /** Settings of new pods, unless `start` is given others. */
  defaults: Partial<PodSettings> = {};
  /** How far ahead every pod sees the database's clock, in ms. Must not change while pods run. */
  databaseClockMs = 0;

  /** As `Scenario.calm`. */
  calm = false;

  /** False: pods bypass their proxies, which lead to one member only, and can follow a failover. */
  proxied = true;

  private kept = false;
  private readonly limit: TransactionLimit;

  private constructor(
    readonly seed: string,
    readonly connection: Connection,
    private readonly uri: string,
    readonly db: string,
    /** The scenario's own server, where it has one. */
    readonly server: DurableDatabase | undefined,
    /** Undefined on the `single` topology. */
    readonly cluster: Cluster | undefined,
  ) {
    this.random = new SeededRandom(seed);
    this.limit = new TransactionLimit(connection, this.podNames, this.locks);
  }

  static async open(seed: string, server?: DurableDatabase, cluster?: Cluster): Promise<World> {
    const uri = cluster?.uri ?? server?.uri ?? process.env['MONGO_URI'];
    if (!uri) throw new Error('MONGO_URI is not set: start the services first');
    const db = cluster?.db ?? `faults_${randomUUID().slice(0, 8)}`;
    const connection = await mongoose
      .createConnection(uri, { dbName: db, ...PATIENCE, ...(cluster && ON_CLUSTER) })
      .asPromise();
    // Two transactions that create a collection conflict.
    for (const name of ['produced', 'mourned']) await connection.createCollection(name);
    return new World(seed, connection, uri, db, server, cluster);
  }

  /** `appName` of every pod. */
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

  /** Starts a pod; it may not be up yet. */
  async start({ crash, ...wishes }: Wishes = {}): Promise<PodProcess> {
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
      patient: this.calm,
      clock_offset_ms: 0,
      produce_per_s: 5,
      max_crashes: 50,
      // Nothing has to run out there, and a machine that stands still for a moment is no fault of the engine.
      ...(this.calm && { leases: { partition_ms: 10 * LEASE_MS, claim_ms: 20 * LEASE_MS } }),
      ...this.defaults,
      ...wishes,
    };
    const pod = new PodProcess(settings, proxy, crash);
    this.pods.push(pod);
    return pod;
  }

  /** Starts pods and waits until they run. */
  async boot(count: number, wishes: Wishes = {}): Promise<PodProcess[]> {
    const pods = await Promise.all(Array.from({ length: count }, () => this.start(wishes)));
    await Promise.all(pods.map((pod) => this.up(pod)));
    return pods;
  }

  async up(pod: PodProcess): Promise<void> {
    if (!(await pod.ready())) throw new Error(`${pod.name} did not start:\n${pod.output}`);
  }

  /** Adds a fault to the list. */
  fault(text: string): void {
    this.faults.push(text);
  }

  violated(invariant: Violation['invariant'], text: string): void {
    this.violations.push({ invariant, text });
  }

  /** Waits for a time that is drawn from the seed; returns it in ms. */
  async wait(from: number, to = from): Promise<number> {
    const ms = this.random.int(from, to);
    await sleep(ms);
    return ms;
  }

  /** Waits until this many more rows were committed: on a slow machine a fixed time would mean little load. */
  async business(rows: number): Promise<void> {
    const produced = this.connection.collection('produced');
    const before = await produced.countDocuments();
    await until(async () => (await produced.countDocuments()) >= before + rows);
  }

  /** The target's handlers say that it is down, until the returned function is called. */
  takeDown(target: string): () => void {
    const file = join(this.folder, `down ${target.replace(':', ' ')}`);
    writeFileSync(file, '');
    return () => rmSync(file, { force: true });
  }

  /** Ends what hinders the pods, and starts new ones until at least `count` run. */
  async heal(count: number): Promise<void> {
    for (const pod of this.pods) {
      pod.proxy.clearTraps();
      pod.proxy.delayMs = () => 0;
      pod.proxy.become('pass');
      if (pod.alive) pod.resume();
    }
    await Promise.all(this.alive.map((pod) => pod.ready()));
    const missing = count - this.alive.filter(({ doomed }) => !doomed).length;
    if (missing > 0) await this.boot(missing);
  }

  /** Keeps what is needed to look into a broken invariant: ledgers, collections, and the pods' output. */
  keep(violations: readonly Violation[], evidence: object): void {
    this.kept = true;
    writeFileSync(join(this.folder, 'evidence.json'), JSON.stringify({ violations, faults: this.faults, ...evidence }));
    for (const pod of this.pods) writeFileSync(join(this.folder, `${pod.name}.log`), pod.output);
    process.stderr.write(`broken: the evidence is kept in ${this.folder}\n`);
  }

  async close(): Promise<void> {
    await Promise.all(this.pods.map((pod) => pod.dispose()));
    await this.limit.stop();
    if (!this.cluster) {
      await abortLeft(this.podNames, this.uri);
      await this.connection.dropDatabase();
    }
    await this.connection.close(true);
    await this.server?.close();
    if (!this.kept) rmSync(this.folder, { recursive: true, force: true });
  }
}
