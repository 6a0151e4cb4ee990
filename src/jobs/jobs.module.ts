import {
  Inject,
  Module,
  type DynamicModule,
  type OnApplicationShutdown,
  type OnModuleInit,
  type Provider,
} from '@nestjs/common';
import { ConfigurableModuleBuilder } from '@nestjs/common';
import { DiscoveryModule, ModulesContainer } from '@nestjs/core';
import { getConnectionToken } from '@nestjs/mongoose';
import type { Connection, mongo } from 'mongoose';
import { BootError } from '../common/errors.js';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { ID_SOURCE, systemIds, type IdSource } from '../common/ports/id_generator.js';
import { RANDOM, systemRandom } from '../common/ports/random.js';
import { watchTransactions } from '../common/transactions/track_application_transactions.js';
import { MissingModules } from '../common/setup/check_required_modules.js';
import { assertNoModelConflicts } from '../common/mongo/collection_name_conflicts.store.js';
import { settlesWithin } from '../common/async/timeout.js';
import { ClassTargetsExplorer } from '../compat/job_target_class_decorator.js';
import { DeprecatedEvents } from '../compat/deprecated_events.js';
import { unregisterEngine, openClient, openClock, prepareDatabase } from './prepare_database.js';
import { JobsEvents } from './jobs.events.js';
import { JobsLog } from './observability/event_logger.js';
import { JOBS_CONFIG, resolveJobsOptions, type JobsModuleOptions } from './jobs.options.js';
import { WorkersModule } from './jobs_workers.js';
import { PageReader } from './fast_lane/job_page_reader.js';
import { BatchRunner } from './fast_lane/batch_runner.js';
import { JobControl } from './control/job_control.service.js';
import { JobLists } from './control/list_and_count_jobs.service.js';
import { PendingJobChanges } from './fast_lane/wait_for_job_updates.js';
import { JobChangeCoordinator } from './admission/block_jobs_being_updated.js';
import { LaneChange } from './admission/move_jobs_between_lanes.js';
import { RateLimiter } from './admission/rate_limiter.js';
import { Completion } from './runs/transactional_completion.js';
import { JobFinalizer } from './runs/end_job_with_hook.js';
import { InflightMarkers } from './fast_lane/inflight_markers.js';
import { FastLaneWorker } from './fast_lane/fast_lane.worker.js';
import { ClaimRenewal } from './long_lane/claim_renewal.js';
import { ExpiredClaims } from './long_lane/recover_expired_claims.js';
import { LivePods } from './pod/live_pods.js';
import { OutageGrace } from './pod/outage_grace_period.js';
import { Presence } from './pod/pod_registration.js';
import { DueJobs } from './long_lane/read_due_jobs.js';
import { Claims } from './long_lane/claim_jobs.js';
import { LongLaneWorker } from './long_lane/long_lane.worker.js';
import { LongJobRunner } from './long_lane/long_job_runner.js';
import { OutcomeBatch } from './long_lane/batch_outcome_writer.js';
import { ShardedConcurrencyGuard } from './long_lane/sharded_max_running_check.js';
import { JobRunner } from './runs/job_runner.js';
import { JobOutcome } from './runs/outcome.service.js';
import { OrphanedLeases } from './fast_lane/orphaned_lease_warning.js';
import { Heartbeat } from './fast_lane/lease_heartbeat.js';
import { LockedJobs } from './fast_lane/jobs_locked_by_transactions.js';
import { PartitionLeaseService } from './fast_lane/partition_lease.service.js';
import { POD, createPodIdentity } from './pod/pod_identity.js';
import { RetentionWorker } from './pod/retention.worker.js';
import { FINAL_COMMAND_TIMEOUT_MS } from './pod/shutdown_timeouts.js';
import { TakeoverRecovery } from './fast_lane/takeover_recovery.js';
import { TargetPause } from './admission/target_pause.js';
import { LossyTransactionBuffer } from './lossy/buffer_jobs_until_commit.js';
import { LossyLane } from './lossy/connect_engine_to_module.js';
import { WakeUp } from './wake_up/wake_up.service.js';
import { EngineHealth } from './observability/health_monitor.js';
import { History } from './observability/job_statistics_recorder.js';
import { EngineLoops } from './pod/background_loop_registry.js';
import { JobsHealthIndicator } from './observability/terminus_health_indicator.js';
import { OwnershipCheck } from './observability/jobs_without_worker.js';
import { SideEffectService } from './enqueue/enqueue.service.js';
import {
  HOST_COLLECTIONS,
  JOBS_COLLECTIONS,
  openCollections,
  ownCollections,
  type JobsCollections,
} from './store/collections.js';
import { JobTargetsExplorer } from './targets/job_targets.explorer.js';
import { JobTargetsRegistry } from './targets/job_targets.registry.js';

export const JOBS_CONNECTION = Symbol('sidelane.connection');
/** Injection token of the engine's own `MongoClient`, whose connection pool is separate from the application's. */
export const ENGINE_CLIENT = Symbol('sidelane.client');

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN, OPTIONS_TYPE } =
  new ConfigurableModuleBuilder<JobsModuleOptions>({
    moduleName: 'Jobs',
  })
    .setClassMethodName('forRoot')
    // Keep `connectionName: undefined` in the defaults below. Nest passes only the keys of that object as `extras`, and
    // treats all other keys as module options.
    .setExtras<{ connectionName?: string | undefined }>({ connectionName: undefined }, (definition, extras) => {
      const connection: Provider = {
        provide: JOBS_CONNECTION,
        useFactory: (modules: ModulesContainer, found?: Connection) =>
          resolveConnection(modules, found, extras.connectionName),
        inject: [ModulesContainer, { token: getConnectionToken(extras.connectionName), optional: true }],
      };
      const providers = [...(definition.providers ?? []), connection];
      return { ...definition, global: true, providers, exports: [...(definition.exports ?? []), JOBS_CONNECTION] };
    })
    .build();

/** Injection token of the raw options from `forRoot` or `forRootAsync`. */
export const JOBS_OPTIONS = MODULE_OPTIONS_TOKEN;

/** Returns the engine's Mongoose connection. Throws if it does not exist, or if `JobsModule` is registered twice. */
function resolveConnection(modules: ModulesContainer, found: Connection | undefined, name = ''): Connection {
  if ([...modules.values()].filter(({ metatype }) => metatype === JobsModule).length > 1) {
    throw new BootError(
      'two_engines',
      'JobsModule.forRoot() was called twice, so services could get either engine. Import it once. If the application has several Mongoose connections, use `connectionName` to choose the one for jobs and their transactions',
      'connectionName',
    );
  }
  if (found) return found;
  throw new BootError(
    'no_connection',
    `the application has no Mongoose connection ${name === '' ? 'without a name' : `named ${name}`}: the engine has no database. Import MongooseModule.forRoot(uri), or choose a connection with JobsModule.forRoot({ connectionName: '…' })`,
    'connectionName',
  );
}

const PROVIDERS: Provider[] = [
  {
    provide: JOBS_CONFIG,
    useFactory: (raw: JobsModuleOptions) => resolveJobsOptions(raw),
    inject: [MODULE_OPTIONS_TOKEN],
  },
  { provide: ID_SOURCE, useValue: systemIds },
  { provide: RANDOM, useValue: systemRandom },
  { provide: POD, useFactory: (ids: IdSource) => createPodIdentity(ids), inject: [ID_SOURCE] },
  // `JobsLog` is injected so that it already exists and can log while startup waits for the database.
  {
    provide: HOST_COLLECTIONS,
    useFactory: prepareDatabase,
    inject: [JOBS_CONNECTION, JOBS_CONFIG, JobsEvents, JobsLog],
  },
  {
    provide: ENGINE_CLIENT,
    useFactory: openClient,
    inject: [JOBS_CONNECTION, HOST_COLLECTIONS, JOBS_CONFIG, JobsEvents],
  },
  {
    provide: JOBS_COLLECTIONS,
    useFactory: openCollections,
    inject: [JOBS_CONNECTION, JOBS_CONFIG, ENGINE_CLIENT],
  },
  { provide: CLOCK, useFactory: openClock, inject: [JOBS_COLLECTIONS, JOBS_CONFIG, JobsEvents] },
  JobsEvents,
  JobsLog,
  EngineLoops,
  OwnershipCheck,
  EngineHealth,
  History,
  JobsHealthIndicator,
  JobTargetsRegistry,
  JobTargetsExplorer,
  ClassTargetsExplorer,
  DeprecatedEvents,
  MissingModules,
  SideEffectService,
  JobLists,
  JobControl,
  TakeoverRecovery,
  LivePods,
  Presence,
  OutageGrace,
  PartitionLeaseService,
  OrphanedLeases,
  Heartbeat,
  TargetPause,
  LaneChange,
  JobRunner,
  JobOutcome,
  RateLimiter,
  JobFinalizer,
  Completion,
  LockedJobs,
  JobChangeCoordinator,
  PendingJobChanges,
  InflightMarkers,
  PageReader,
  BatchRunner,
  FastLaneWorker,
  OutcomeBatch,
  ClaimRenewal,
  ExpiredClaims,
  DueJobs,
  ShardedConcurrencyGuard,
  Claims,
  LongJobRunner,
  LongLaneWorker,
  LossyLane,
  LossyTransactionBuffer,
  WakeUp,
  RetentionWorker,
];

/**
 * The jobs engine. Import it once with `forRoot` or `forRootAsync`, at any position in `imports`. The module is global,
 * so every provider can inject `SideEffectService`.
 */
@Module({ imports: [DiscoveryModule, WorkersModule], providers: PROVIDERS, exports: [...PROVIDERS, JOBS_OPTIONS] })
export class JobsModule extends ConfigurableModuleClass implements OnModuleInit, OnApplicationShutdown {
  constructor(
    @Inject(JOBS_CONNECTION) private readonly connection: Connection,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(ENGINE_CLIENT) private readonly client: mongo.MongoClient,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {
    super();
  }

  /** Configures the engine. `connectionName` selects a named Mongoose connection instead of the default connection. */
  static override forRoot(options: typeof OPTIONS_TYPE = {}): DynamicModule {
    return super.forRoot(options);
  }

  /**
   * Checks that no Mongoose model of the application uses an engine collection, and starts tracking transactions on the
   * application's connections. All models and connections exist by now, even those created asynchronously.
   */
  onModuleInit(): void {
    assertNoModelConflicts(this.connection, ownCollections(this.collections));
    watchConnections((this.connection as unknown as { base: MongooseInstance }).base);
  }

  /** Closes the engine's client. The workers have already stopped and written their last outcomes. */
  async onApplicationShutdown(): Promise<void> {
    unregisterEngine(this.connection);
    await settlesWithin(this.clock, FINAL_COMMAND_TIMEOUT_MS, this.client.close());
  }
}

/** The Mongoose instance, which lists its connections and emits an event for each new one. */
interface MongooseInstance {
  readonly connections: readonly Connection[];
  readonly events: NodeJS.EventEmitter;
}

const watched = new WeakSet<MongooseInstance>();

/**
 * Tracks transactions on every Mongoose connection, not only on the engine's. An enqueue cannot join a transaction of
 * another `MongoClient`, so the enqueue must detect such a transaction and throw. Otherwise the job would be stored
 * even if the transaction aborts.
 */
function watchConnections(base: MongooseInstance): void {
  for (const connection of base.connections) watchConnection(connection);
  if (watched.has(base)) return;
  watched.add(base);
  base.events.on('createConnection', watchConnection); // for example, per-tenant connections opened on demand
}

function watchConnection(connection: Connection): void {
  const client = connection.getClient() as mongo.MongoClient | undefined;
  if (client) watchTransactions(client);
  else connection.once('connected', () => watchTransactions(connection.getClient()));
}
