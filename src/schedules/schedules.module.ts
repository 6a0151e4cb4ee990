import {
  ConfigurableModuleBuilder,
  Inject,
  Injectable,
  Module,
  type DynamicModule,
  type OnApplicationBootstrap,
  type OnApplicationShutdown,
  type OnModuleDestroy,
  type OnModuleInit,
} from '@nestjs/common';
import { DiscoveryModule } from '@nestjs/core';
import type { Connection } from 'mongoose';
import { BootError } from '../common/errors.js';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { assertNoModelConflicts } from '../common/mongo/collection_name_conflicts.store.js';
import { settlesWithin } from '../common/async/timeout.js';
import { waitForDatabase } from '../jobs/prepare_database.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { JOBS_CONNECTION } from '../jobs/jobs.module.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs/jobs.options.js';
import { OwnershipCheck } from '../jobs/observability/jobs_without_worker.js';
import { DynamicSchedules } from './dynamic_schedules.js';
import { DueSlots } from './enqueue_due_schedules.js';
import { SchedulesExplorer } from './schedules.explorer.js';
import { resolveSchedulesOptions, SCHEDULES_CONFIG, type SchedulesModuleOptions } from './schedules.options.js';
import { SchedulesService } from './schedules.service.js';
import {
  openSchedules,
  ownCollection,
  SCHEDULES_COLLECTIONS,
  scheduledTargets,
  type SchedulesCollections,
} from './schedules.store.js';
import { SchedulesTick } from './poll_due_schedules.js';
import { SlotRunner } from './declared_schedule_runner.js';

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN } = new ConfigurableModuleBuilder<SchedulesModuleOptions>({
  moduleName: 'Schedules',
})
  .setClassMethodName('forRoot')
  .setExtras({}, (definition: DynamicModule): DynamicModule => ({ ...definition, global: true }))
  .build();

/**
 * How long a shutdown waits for the current poll to finish. `endOnSignals` gives the process 4 s to exit after
 * `shutdown_grace_ms`, and this wait uses part of that time.
 */
const STOP_TIMEOUT_MS = 500;
/** The maximum number of schedule targets that a health check reads. */
const MAX_TARGETS = 500;

/**
 * The Mongoose connections that a `SchedulesModule` in this process already uses. A second module on the same
 * connection is rejected, because it would declare the same schedules again.
 */
const usedConnections = new WeakSet<Connection>();

async function prepareDatabase(
  connection: Connection,
  clock: Clock,
  config: JobsConfig,
  events: JobsEvents,
): Promise<SchedulesCollections> {
  if (usedConnections.has(connection))
    throw new BootError('two_engines', 'SchedulesModule.forRoot() was called twice for one connection: import it once');
  usedConnections.add(connection);
  try {
    return await waitForDatabase(() => openSchedules(connection, config), clock, config, events);
  } catch (error) {
    usedConnections.delete(connection); // allow the boot to be retried on this connection
    throw error;
  }
}

/**
 * Starts and stops the loop that polls for due schedules.
 *
 * The loop may stop before or after the other modules. It needs only the database connection, and that connection
 * closes after all `onModuleDestroy` hooks. If the loop enqueues jobs while this pod shuts down, other pods run them.
 */
@Injectable()
export class SchedulesWorkers implements OnApplicationBootstrap, OnModuleDestroy {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(SchedulesService) private readonly schedules: SchedulesService,
    @Inject(SchedulesTick) private readonly tick: SchedulesTick,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(SCHEDULES_COLLECTIONS) collections: SchedulesCollections,
    @Inject(OwnershipCheck) ownership: OwnershipCheck,
  ) {
    // An enabled schedule never runs if no live pod has registered its target. Make the health check report that.
    ownership.addSource(() => scheduledTargets(collections, MAX_TARGETS));
  }

  /** Nest calls this after every `onModuleInit`, when all schedules are declared. */
  async onApplicationBootstrap(): Promise<void> {
    await waitForDatabase(() => this.schedules.sync(), this.clock, this.config, this.events);
    if (this.config.workers === 'on') this.tick.start();
  }

  /**
   * Stops the polling loop. Waits only briefly, so that an unavailable database does not delay the exit. Abandoning a
   * poll is safe, because polls are designed to survive a crash at any point.
   */
  async onModuleDestroy(): Promise<void> {
    await settlesWithin(this.clock, STOP_TIMEOUT_MS, this.tick.stop());
  }
}

/**
 * Adds cron schedules. Import it once, together with `JobsModule`. It is global, so any module can inject
 * `SchedulesService` or use `@Schedule`. Every pod syncs its declared schedules to the database, but only pods with
 * `workers: 'on'` enqueue the jobs of due schedules.
 */
@Module({
  imports: [DiscoveryModule],
  providers: [
    {
      provide: SCHEDULES_CONFIG,
      useFactory: (raw: SchedulesModuleOptions) => resolveSchedulesOptions(raw),
      inject: [MODULE_OPTIONS_TOKEN],
    },
    {
      provide: SCHEDULES_COLLECTIONS,
      useFactory: prepareDatabase,
      inject: [JOBS_CONNECTION, CLOCK, JOBS_CONFIG, JobsEvents],
    },
    SlotRunner,
    DynamicSchedules,
    DueSlots,
    SchedulesService,
    SchedulesExplorer,
    SchedulesTick,
    SchedulesWorkers,
  ],
  exports: [SchedulesService, SchedulesTick, SCHEDULES_COLLECTIONS],
})
export class SchedulesModule extends ConfigurableModuleClass implements OnModuleInit, OnApplicationShutdown {
  constructor(
    @Inject(JOBS_CONNECTION) private readonly connection: Connection,
    @Inject(SCHEDULES_COLLECTIONS) private readonly collections: SchedulesCollections,
  ) {
    super();
  }

  static override forRoot(options: SchedulesModuleOptions = {}): DynamicModule {
    return super.forRoot(options);
  }

  /** Fails the boot if a Mongoose model of the application uses the schedules collection. */
  onModuleInit(): void {
    assertNoModelConflicts(this.connection, [ownCollection(this.collections.schedules)]);
  }

  onApplicationShutdown(): void {
    usedConnections.delete(this.connection);
  }
}
