/**
 * Schedules on top of the jobs engine: import once, beside `JobsModule`. Global, so that business modules only inject
 * `SchedulesService` or mark methods with `@Schedule`. Every pod brings the schedules' rows in line with its code; only
 * pods whose `workers` are on turn due slots into rows.
 */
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
import { refuseModels } from '../common/mongo/collection_conflicts.store.js';
import { settlesWithin } from '../common/async/timeout.js';
import { waitForDatabase } from '../jobs/boot.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { JOBS_CONNECTION } from '../jobs/jobs.module.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs/jobs.options.js';
import { OwnershipCheck } from '../jobs/observability/ownership_check.js';
import { DataSchedules } from './data_schedules.js';
import { DueSlots } from './due_slots.js';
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
import { SchedulesTick } from './schedules_tick.js';
import { SlotRunner } from './slot_runner.js';

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN } = new ConfigurableModuleBuilder<SchedulesModuleOptions>({
  moduleName: 'Schedules',
})
  .setClassMethodName('forRoot')
  .setExtras({}, (definition: DynamicModule): DynamicModule => ({ ...definition, global: true }))
  .build();

/** How long a stopping pod waits for its tick; part of the 4 s that `endOnSignals` leaves beyond the grace. */
const STOP_MS = 500;
/** The most targets of schedules that a health check reads. */
const MOST_TARGETS = 500;

/** Connections that have a `SchedulesModule` in this process: a second one would declare the same schedules again. */
const taken = new WeakSet<Connection>();

async function prepareDatabase(
  connection: Connection,
  clock: Clock,
  config: JobsConfig,
  events: JobsEvents,
): Promise<SchedulesCollections> {
  if (taken.has(connection))
    throw new BootError('two_engines', 'SchedulesModule.forRoot() was called twice for one connection: import it once');
  taken.add(connection);
  try {
    return await waitForDatabase(() => openSchedules(connection, config), clock, config, events);
  } catch (error) {
    taken.delete(connection); // otherwise a second try to boot would end here
    throw error;
  }
}

/**
 * Starts and stops the tick. It needs only the database, which is closed after every `onModuleDestroy`. Other pods run
 * what it enqueues while this pod drains.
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
    // An enabled schedule whose target no live pod knows never runs: the ownership check reports it.
    ownership.addSource(() => scheduledTargets(collections, MOST_TARGETS));
  }

  /** Nest calls this after every `onModuleInit`, when all schedules are declared. */
  async onApplicationBootstrap(): Promise<void> {
    await waitForDatabase(() => this.schedules.sync(), this.clock, this.config, this.events);
    if (this.config.workers === 'on') this.tick.start();
  }

  /** A tick that waits for an absent database must not delay the exit. Cut off, it does no more harm than a crash. */
  async onModuleDestroy(): Promise<void> {
    await settlesWithin(this.clock, STOP_MS, this.tick.stop());
  }
}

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
    DataSchedules,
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

  /** As `JobsModule` does. */
  onModuleInit(): void {
    refuseModels(this.connection, [ownCollection(this.collections.schedules)]);
  }

  onApplicationShutdown(): void {
    taken.delete(this.connection);
  }
}
