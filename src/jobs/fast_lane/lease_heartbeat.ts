/** Renews this pod's leases every few seconds, and reads which targets are paused. */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { TargetPause } from '../admission/target_pause.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { EngineLoops } from '../pod/background_loop_registry.js';
import { FINAL_COMMAND_TIMEOUT_MS } from '../pod/shutdown_timeouts.js';
import { OrphanedLeases } from './orphaned_lease_warning.js';
import { PartitionLeaseService } from './partition_lease.service.js';

const ERROR_DELAY_MS = 1_000;
/**
 * Extra time for releasing partitions during shutdown. The release can take seconds on a busy machine, for example
 * while a development server recompiles the application.
 */
const EXTRA_RELEASE_MS = 3_000;

@Injectable()
export class Heartbeat {
  private readonly loop: RunLoop;
  private isFirstBeat = true;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(OrphanedLeases) private readonly orphanedLeases: OrphanedLeases,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.loop = loops.open('heartbeat', Math.min(ERROR_DELAY_MS, config.lease.heartbeat_ms), () => this.beat());
  }

  start(): void {
    this.loop.start();
  }

  private async beat(): Promise<number> {
    const started = this.clock.monotonic();
    try {
      await this.leases.heartbeat();
    } catch (error) {
      // Reload the paused targets even though the heartbeat failed. Heartbeats can fail for hours while jobs keep
      // running, and an admin must still be able to pause a target. Do not wait for the reload, or it would delay the
      // next renewal.
      void this.pause.refresh().catch(() => undefined);
      throw error;
    }
    // Errors are ignored here, because other loops report database failures.
    if (this.isFirstBeat) void this.orphanedLeases.warnIfAny().catch(() => undefined);
    this.isFirstBeat = false;
    // Read the paused targets after the lease renewal and with a timeout, so that a slow query cannot delay the next
    // renewal.
    const { heartbeat_ms } = this.config.lease;
    if (!(await settlesWithin(this.clock, heartbeat_ms, this.pause.refresh())))
      throw new Error(`reading the paused targets from MongoDB timed out after ${heartbeat_ms} ms`);
    // Measure the interval from the start of this heartbeat, because the lease is measured from then too. The heartbeat
    // may have taken long, for example during a primary election.
    return Math.max(0, started + heartbeat_ms - this.clock.monotonic());
  }

  /**
   * Releases the idle partitions at once. The leases of busy partitions are renewed until the `drained` promise
   * settles, which means that the fast lane has stopped. Then they are released too. A lease that cannot be released
   * expires.
   *
   * Once the lane has stopped, this method takes at most `2 * FINAL_COMMAND_TIMEOUT_MS`. It may take up to
   * `EXTRA_RELEASE_MS` longer if the shutdown grace period has not ended.
   */
  async stop(drained: Promise<unknown>): Promise<void> {
    const started = this.clock.monotonic();
    // Release idle partitions now, so that other pods do not wait for our slowest handler.
    const idleReleased = this.leave({ sending: true });
    await drained;
    await settlesWithin(this.clock, FINAL_COMMAND_TIMEOUT_MS, this.loop.stop());
    const allReleased = idleReleased.then(() => this.leave());
    const remainingGraceMs = started + this.config.shutdown_grace_ms - this.clock.monotonic();
    const timeoutMs = FINAL_COMMAND_TIMEOUT_MS + Math.max(0, Math.min(EXTRA_RELEASE_MS, remainingGraceMs));
    await settlesWithin(this.clock, timeoutMs, Promise.all([allReleased, this.pause.flush()]));
  }

  /**
   * Releases this pod's idle partitions. Emits errors instead of throwing them, so that an unavailable database does
   * not fail the shutdown.
   */
  private leave(options?: { sending: boolean }): Promise<void> {
    return this.leases
      .leave(options)
      .catch((error: unknown) => this.events.emit({ type: 'loop_failed', loop: 'leave', error }));
  }
}
