/**
 * Starts and stops the engine's background loops. The loops start after all application modules are initialized, and
 * stop before any module is destroyed. So the handlers' dependencies are always available.
 *
 * On a signal, Nest calls shutdown hooks only if the application has called `app.enableShutdownHooks()`. So
 * `pod/stop_engine_on_signals.ts` also listens for signals and stops the loops.
 */
import { Inject, Injectable, Module, type OnApplicationBootstrap, type OnModuleDestroy } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { BootError } from '../common/errors.js';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { settlesWithin } from '../common/async/timeout.js';
import { FastLaneWorker } from './fast_lane/fast_lane.worker.js';
import { Heartbeat } from './fast_lane/lease_heartbeat.js';
import { LaneChange } from './admission/move_jobs_between_lanes.js';
import { JOBS_CONFIG, type JobsConfig } from './jobs.options.js';
import { LongLaneWorker } from './long_lane/long_lane.worker.js';
import { LossyLane } from './lossy/connect_engine_to_module.js';
import { EngineHealth } from './observability/health_monitor.js';
import { History } from './observability/job_statistics_recorder.js';
import { RetentionWorker } from './pod/retention.worker.js';
import { ABORT_TIMEOUT_MS, FINAL_COMMAND_TIMEOUT_MS } from './pod/shutdown_timeouts.js';
import { StopOnSignals } from './pod/stop_engine_on_signals.js';
import { WakeUp } from './wake_up/wake_up.service.js';

@Injectable()
export class JobsWorkers implements OnApplicationBootstrap, OnModuleDestroy {
  private stopping: Promise<void> | undefined;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(LaneChange) private readonly laneChange: LaneChange,
    @Inject(Heartbeat) private readonly heartbeat: Heartbeat,
    @Inject(FastLaneWorker) private readonly fastLane: FastLaneWorker,
    @Inject(LongLaneWorker) private readonly longLane: LongLaneWorker,
    @Inject(LossyLane) private readonly lossy: LossyLane,
    @Inject(RetentionWorker) private readonly retention: RetentionWorker,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
    @Inject(EngineHealth) private readonly health: EngineHealth,
    @Inject(History) private readonly history: History,
    @Inject(StopOnSignals) private readonly signals: StopOnSignals,
  ) {}

  async onApplicationBootstrap(): Promise<void> {
    if (this.config.workers !== 'manual') {
      this.health.start();
      this.history.start();
    }
    if (this.config.workers !== 'off') await this.laneChange.atBoot();
    if (this.config.workers !== 'on') return;
    this.laneChange.start();
    this.heartbeat.start();
    this.fastLane.start();
    this.longLane.start();
    this.retention.start();
    this.lossy.start();
    this.wakeUp.subscribe();
    this.signals.listen(() => this.stop());
  }

  async onModuleDestroy(): Promise<void> {
    await this.stop();
    this.signals.removeListeners();
  }

  /**
   * Graceful shutdown: starts no new jobs, waits for running handlers, writes their outcomes, and releases the
   * partitions. Finishes within `shutdown_grace_ms` + 3 s even if a step hangs (pod/shutdown_timeouts.ts).
   */
  private stop(): Promise<void> {
    return (this.stopping ??= this.stopOnce());
  }

  private async stopOnce(): Promise<void> {
    const { shutdown_grace_ms: grace, workers } = this.config;
    this.wakeUp.unsubscribe();
    const lanes = [this.fastLane.stop(grace), this.longLane.stop(grace), this.lossy.stop(grace)];
    const drained = Promise.all([this.health.stop(), this.retention.stop(), this.laneChange.stop(), ...lanes]);
    // Stop the recorder of per-minute statistics last, so that it counts the runs that finish during the shutdown.
    const written = drained.then(() => settlesWithin(this.clock, FINAL_COMMAND_TIMEOUT_MS, this.history.stop()));
    if (workers === 'off') return void (await written);
    await this.heartbeat.stop(settlesWithin(this.clock, grace + 2 * ABORT_TIMEOUT_MS, drained));
    await written;
  }
}

/**
 * A separate module, so that the workers start last and stop first. Nest gives each module a `distance` from the root
 * module. It starts the most distant modules first and stops them last. The global `JobsModule` has the greatest
 * distance, so it starts too early for the workers. This module sets its distance to -1, below the root's 0.
 */
@Module({ providers: [StopOnSignals, JobsWorkers] })
export class WorkersModule {
  constructor(@Inject(ModulesContainer) modules: ModulesContainer) {
    startLast(WorkersModule, modules);
  }
}

interface ModuleWithDistance {
  readonly metatype: unknown;
  distance: number;
}

/**
 * Makes Nest start `module` last and stop it first. Must be called before the first lifecycle hook. Throws if this Nest
 * version does not order modules by `distance`.
 */
export function startLast(module: unknown, modules: ReadonlyMap<string, ModuleWithDistance>): void {
  const all = [...modules.values()];
  for (const own of all.filter(({ metatype }) => metatype === module)) own.distance = -1;
  if (all.every(({ metatype, distance }) => distance >= 0 || (metatype === module && distance === -1))) return;
  throw new BootError(
    'unknown_nest',
    'this version of @nestjs/core does not order its modules as Sidelane expects, so jobs could run while their dependencies are unavailable: use a version listed in the peerDependencies of sidelane',
  );
}
