// Runs a Sidelane pod for a benchmark, as a Nest application context with the real clock.
//
// A throughput benchmark boots the pod only once, so that connections and JIT-compiled code stay warm. The pod must run
// no jobs while another implementation is measured. So the benchmark sets `workers: 'manual'` and creates new workers
// for each measurement. These workers use the pod's normal services to hold leases, record sends, store outcomes, check
// for paused targets and send to Kafka.
import { Inject, Injectable, Module } from '@nestjs/common';
import type { DynamicModule, INestApplication, INestApplicationContext } from '@nestjs/common';
import { ModuleRef, NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import { CLOCK, type Clock } from '../../src/common/ports/clock.js';
import { RunLoop } from '../../src/common/async/run_loop.js';
import { JobsEvents } from '../../src/jobs/jobs.events.js';
import { JobsModule } from '../../src/jobs/jobs.module.js';
import { JOBS_CONFIG, type JobsConfig, type JobsModuleOptions } from '../../src/jobs/jobs.options.js';
import { FastLaneWorker } from '../../src/jobs/fast_lane/fast_lane.worker.js';
import { LongLaneWorker } from '../../src/jobs/long_lane/long_lane.worker.js';
import { PartitionLeaseService } from '../../src/jobs/fast_lane/partition_lease.service.js';
import { SideEffectService } from '../../src/jobs/enqueue/enqueue.service.js';
import { ensureIndexes } from '../../src/jobs/store/database_setup.store.js';
import { HOST_COLLECTIONS, JOBS_COLLECTIONS, type JobsCollections } from '../../src/jobs/store/collections.js';
import { JobTargetsRegistry } from '../../src/jobs/targets/job_targets.registry.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import { KafkaModule } from '../../src/kafka/kafka.module.js';
import { KafkaProducer } from '../../src/kafka/kafka.producer.js';
import type { KafkaModuleOptions } from '../../src/kafka/kafka.options.js';
import { CommandCount } from './mongo_command_count.js';
import { firstFailure, unlessFailed, type WatchedPod } from './wait_for_jobs.js';

export interface PodOptions {
  uri: string;
  database: string;
  jobs?: JobsModuleOptions;
  targets?: (app: ModuleRef) => JobTargetOptions[];
  kafka?: KafkaModuleOptions;
  imports?: DynamicModule[];
}

const TARGETS = Symbol('bench.targets');
const SHUTDOWN_MS = 5_000;
const SILENT = { logger: false, abortOnError: false } as const;

@Injectable()
class BenchTargets {
  constructor(
    @Inject(TARGETS) private readonly targets: (app: ModuleRef) => JobTargetOptions[],
    @Inject(JobTargetsRegistry) private readonly registry: JobTargetsRegistry,
    @Inject(ModuleRef) private readonly app: ModuleRef,
  ) {}

  onModuleInit(): void {
    for (const target of this.targets(this.app)) this.registry.register(target);
  }
}

function createAppModule({ uri, database, jobs, targets = () => [], kafka, imports = [] }: PodOptions): DynamicModule {
  @Module({})
  class BenchApp {}
  return {
    module: BenchApp,
    imports: [
      MongooseModule.forRoot(uri, { dbName: database, monitorCommands: true }),
      JobsModule.forRoot({ workers: 'manual', redis: { url: '' }, shutdown_grace_ms: SHUTDOWN_MS, ...jobs }),
      ...(kafka ? [KafkaModule.forRoot(kafka)] : []),
      ...imports,
    ],
    providers: [{ provide: TARGETS, useValue: targets }, BenchTargets],
  };
}

export class EnginePod implements WatchedPod {
  readonly connection: Connection;
  readonly collections: JobsCollections;
  readonly config: JobsConfig;
  readonly events: JobsEvents;
  readonly failed: Promise<never>;
  readonly sideEffect: SideEffectService;
  readonly commands: CommandCount;
  /** The number of send calls to the Kafka client. */
  kafkaSends = 0;
  private readonly clock: Clock;
  private readonly leases: PartitionLeaseService;
  private readonly heartbeat: RunLoop;

  private constructor(readonly app: INestApplicationContext) {
    this.connection = app.get(getConnectionToken());
    this.collections = app.get(JOBS_COLLECTIONS);
    this.config = app.get(JOBS_CONFIG);
    this.events = app.get(JobsEvents);
    this.sideEffect = app.get(SideEffectService);
    this.clock = app.get(CLOCK);
    this.leases = app.get(PartitionLeaseService);
    this.commands = new CommandCount(this.connection.getClient());
    this.failed = firstFailure(this.events);
    this.heartbeat = new RunLoop({
      name: 'heartbeat',
      clock: this.clock,
      step: async () => {
        await this.leases.heartbeat();
        return this.config.lease.heartbeat_ms;
      },
      errorDelayMs: 1_000,
      onError: (loop, error) => this.events.emit({ type: 'loop_failed', loop, error }),
    });
  }

  static async boot(options: PodOptions): Promise<EnginePod> {
    const app = await NestFactory.createApplicationContext(createAppModule(options), SILENT);
    const pod = new EnginePod(app);
    if (options.kafka) pod.countSends(app.get(KafkaProducer, { strict: false }));
    return pod;
  }

  /** Like `boot`, but also starts an HTTP server. */
  static async serve(options: PodOptions): Promise<{ pod: EnginePod; http: INestApplication; url: string }> {
    const http = await NestFactory.create(createAppModule(options), SILENT);
    await http.listen(0, '127.0.0.1');
    return { pod: new EnginePod(http), http, url: await http.getUrl() };
  }

  /** Sends a heartbeat now, which registers this pod and discovers the others, then starts the heartbeat loop. */
  async startHeartbeat(): Promise<void> {
    await this.leases.heartbeat();
    this.heartbeat.start();
  }

  /** Recreates the jobs collection and its indexes, so that the previous round does not affect the next. */
  async resetJobs(): Promise<void> {
    await this.collections.jobs.drop().catch(() => false);
    await ensureIndexes(this.app.get(HOST_COLLECTIONS));
  }

  /**
   * Creates a fast-lane worker that owns every partition. The caller starts the worker. Requires `workers: 'manual'`.
   *
   * The previous worker may have left in-flight markers (records of the jobs that it was sending). The new worker must
   * not overwrite them. So this method first clears the markers: it releases all partitions and acquires them again.
   */
  async newFastLane(): Promise<FastLaneWorker> {
    await this.heartbeat.stop();
    for (const owned of this.leases.readable()) owned.releasing = true;
    await this.leases.releaseFlagged();
    await this.acquireAllPartitions();
    return this.app.get(ModuleRef).create(FastLaneWorker);
  }

  private async acquireAllPartitions(): Promise<void> {
    const all = new Promise<void>((resolve) => {
      const off = this.events.on((event) => {
        if (event.type !== 'partitions_taken' || this.leases.readable().length < this.config.partitions) return;
        off();
        resolve();
      });
    });
    this.heartbeat.start();
    await unlessFailed([this], all);
  }

  async startLongLane(hint: string): Promise<LongLaneWorker> {
    const lane = await this.app.get(ModuleRef).create(LongLaneWorker);
    lane.start();
    lane.hint(hint);
    return lane;
  }

  private countSends(producer: KafkaProducer): void {
    const send = producer.send.bind(producer);
    producer.send = (records) => {
      this.kafkaSends++;
      return send(records);
    };
    const sendByPartition = producer.sendByPartition.bind(producer);
    producer.sendByPartition = async (records) => {
      const sent = await sendByPartition(records);
      this.kafkaSends += sent.length;
      return sent;
    };
  }

  async close(): Promise<void> {
    await this.heartbeat.stop();
    this.commands.stop();
    await this.app.close();
  }
}

export const STOP_MS = SHUTDOWN_MS;
