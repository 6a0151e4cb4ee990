/**
 * In-process pods for tests. Each is a real Nest application context with its own connection to a shared, real
 * database. The test advances their clock and runs their worker loops (`workers: 'manual'`). A test file creates one
 * `TestDatabase` and drops it at the end.
 */
import type { ModuleMetadata } from '@nestjs/common';
import { MongooseModule, getConnectionToken } from '@nestjs/mongoose';
import { Test, type TestingModule } from '@nestjs/testing';
import mongoose, { type Connection, type mongo } from 'mongoose';
import type { Clock } from '../../src/common/ports/clock.js';
import { JobsEvents, type JobsEvent } from '../../src/jobs/jobs.events.js';
import { ENGINE_CLIENT, JobsModule } from '../../src/jobs/jobs.module.js';
import type { JobsModuleOptions } from '../../src/jobs/jobs.options.js';
import { ClaimRenewal } from '../../src/jobs/long_lane/claim_renewal.js';
import { ExpiredClaims } from '../../src/jobs/long_lane/recover_expired_claims.js';
import { LongLaneWorker } from '../../src/jobs/long_lane/long_lane.worker.js';
import { FastLaneWorker } from '../../src/jobs/fast_lane/fast_lane.worker.js';
import { History } from '../../src/jobs/observability/job_statistics_recorder.js';
import { PartitionLeaseService } from '../../src/jobs/fast_lane/partition_lease.service.js';
import { TargetPause } from '../../src/jobs/admission/target_pause.js';
import { SideEffectService } from '../../src/jobs/enqueue/enqueue.service.js';
import {
  HOST_COLLECTIONS,
  JOBS_COLLECTIONS,
  type HostCollections,
  type JobsCollections,
} from '../../src/jobs/store/collections.js';
import { JobTargetsRegistry } from '../../src/jobs/targets/job_targets.registry.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import { runUntilIdle } from '../../src/testing/manual_job_runner.js';
import { overrideClock } from '../../src/testing/test_clock.js';
import { testDatabase } from '../../src/testing/test_database.js';
import { FakeClock } from './fake_clock.js';
import { abortIdleTransactions } from './abort_idle_transactions.js';

/** Discards log output. Tests assert on events instead. */
const SILENT_LOGGER = { log: () => undefined, error: () => undefined, warn: () => undefined };

export class TestDatabase {
  private readonly database = testDatabase();
  readonly name = this.database.name;
  private readonly pods: TestPod[] = [];

  /** `uri` is the MongoDB connection string, without a database name. */
  constructor(readonly uri = process.env['MONGO_URI']!) {}

  async pod(
    options: JobsModuleOptions = {},
    targets: JobTargetOptions[] = [],
    clock: Clock = new FakeClock(),
    /** Additional modules and providers of the application. */
    { imports = [], providers = [] }: Pick<ModuleMetadata, 'imports' | 'providers'> = {},
  ): Promise<TestPod> {
    const builder = Test.createTestingModule({
      providers,
      imports: [
        MongooseModule.forRoot(this.uri, {
          dbName: this.name,
          appName: this.name,
          monitorCommands: true,
          maxPoolSize: 20,
        }),
        JobsModule.forRoot({ workers: 'manual', partitions: 4, ...options }),
        ...imports,
      ],
    });
    const module = await overrideClock(builder, clock).setLogger(SILENT_LOGGER).compile();
    for (const target of targets) module.get(JobTargetsRegistry).register(target);
    const pod = new TestPod(module, clock);
    pod.booted = false;
    await module.init();
    pod.booted = true;
    this.pods.push(pod);
    return pod;
  }

  /** Closes the pods and empties all collections for the next test. */
  async reset(): Promise<void> {
    for (const pod of this.pods.splice(0)) await pod.close();
    await this.abortIdleTransactions();
    const connection = await mongoose.createConnection(this.uri, { dbName: this.name }).asPromise();
    for (const { name } of await connection.listCollections()) {
      await connection.collection(name).deleteMany({});
    }
    await connection.close();
  }

  /** Aborts the transactions that pods left open. */
  abortIdleTransactions(): Promise<void> {
    return abortIdleTransactions(this.name, this.uri);
  }

  async drop(): Promise<void> {
    await this.reset();
    await this.database.drop();
  }
}

const isRedisEvent = (event: JobsEvent): boolean =>
  event.type === 'setup_warned' ? event.code === 'redis_evicts' : event.type.startsWith('redis_');

export class TestPod {
  readonly connection: Connection;
  readonly collections: JobsCollections;
  /** The collections on the application's MongoDB client. Use these inside a transaction. */
  readonly host: HostCollections;
  readonly sideEffect: SideEffectService;
  readonly leases: PartitionLeaseService;
  readonly lane: FastLaneWorker;
  readonly longLane: LongLaneWorker;
  readonly history: History;
  readonly pause: TargetPause;
  readonly claimRenewal: ClaimRenewal;
  readonly sweeper: ExpiredClaims;
  readonly events: JobsEvent[] = [];
  /**
   * @internal False while the pod boots. `events` ignores the events of that phase, except Redis events. A Redis event
   * can arrive during or after startup, and tests must see it in both cases.
   */
  booted = true;
  private closed = false;

  constructor(
    readonly module: TestingModule,
    private readonly clock: Clock,
  ) {
    this.connection = module.get(getConnectionToken());
    this.collections = module.get(JOBS_COLLECTIONS);
    this.host = module.get(HOST_COLLECTIONS);
    this.sideEffect = module.get(SideEffectService);
    this.leases = module.get(PartitionLeaseService);
    this.lane = module.get(FastLaneWorker);
    this.longLane = module.get(LongLaneWorker);
    this.history = module.get(History);
    this.pause = module.get(TargetPause);
    this.claimRenewal = module.get(ClaimRenewal);
    this.sweeper = module.get(ExpiredClaims);
    module.get(JobsEvents).on((event) => {
      if (this.booted || isRedisEvent(event)) this.events.push(event);
    });
  }

  get jobs(): JobsCollections['jobs'] {
    return this.collections.jobs;
  }

  eventsOf<T extends JobsEvent['type']>(type: T): Extract<JobsEvent, { type: T }>[] {
    return this.events.filter((event) => event.type === type) as Extract<JobsEvent, { type: T }>[];
  }

  /** Runs both lanes until no job is due. Throws if that takes more than `rounds` iterations. */
  async drain(rounds = 100): Promise<void> {
    const isDrained = await runUntilIdle([this.lane, this.longLane], { rounds, afterRound: () => undefined });
    if (!isDrained) throw new Error(`jobs are still due after ${rounds} iterations of both lanes`);
  }

  /** Returns the names of the MongoDB commands sent during `work`, except the driver's own, such as `ping`. */
  async commandsOf(work: () => Promise<unknown>): Promise<string[]> {
    const names: string[] = [];
    const record = ({ commandName }: { commandName: string }): void => void names.push(commandName);
    const client = this.connection.getClient();
    client.on('commandStarted', record);
    try {
      await work();
    } finally {
      client.off('commandStarted', record);
    }
    return names.filter((name) => !['ping', 'endSessions', 'hello'].includes(name));
  }

  /** Simulates a crash: closes the connections without releasing leases or writing job outcomes. */
  async crash(): Promise<void> {
    this.closed = true;
    await Promise.all([this.connection.close(true), this.module.get<mongo.MongoClient>(ENGINE_CLIENT).close()]);
  }

  async close(): Promise<void> {
    if (this.closed) return;
    this.closed = true;
    await this.module.close();
  }

  now(): Date {
    return this.clock.now();
  }
}
