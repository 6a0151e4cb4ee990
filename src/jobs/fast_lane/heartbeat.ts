/** Renews this pod's leases every few seconds, and reads which targets are paused. */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { TargetPause } from '../gates/target_pause.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { EngineLoops } from '../pod/engine_loops.js';
import { LAST_WORD_MS } from '../pod/shutdown.js';
import { HeldLeases } from './held_leases.js';
import { PartitionLeaseService } from './partition_lease.service.js';

const ERROR_DELAY_MS = 1_000;
/** A watcher compiles while the old pod ends: the database may take seconds for all its partitions. */
const SPARE_MS = 3_000;

@Injectable()
export class Heartbeat {
  private readonly loop: RunLoop;
  private first = true;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(HeldLeases) private readonly held: HeldLeases,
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
      // It may fail for hours while the lanes go on, and they must hear of an admin's pause. The next renewal waits for no answer.
      void this.pause.refresh().catch(() => undefined);
      throw error;
    }
    if (this.first) void this.held.tell().catch(() => undefined); // what is wrong with the database others will say
    this.first = false;
    // After the renewal and with a deadline: a slow answer must not delay the next renewal.
    const { heartbeat_ms } = this.config.lease;
    if (!(await settlesWithin(this.clock, heartbeat_ms, this.pause.refresh())))
      throw new Error(`no answer about paused targets within ${heartbeat_ms} ms`);
    // The lease counts from the start of the heartbeat, which may have waited for an election.
    return Math.max(0, started + heartbeat_ms - this.clock.monotonic());
  }

  /**
   * Gives idle partitions back at once, and the others when `drained` settles; until then their leases are renewed.
   * Leases that could not be given back run out by themselves: this ends `2 * LAST_WORD_MS` after `drained`, and where the
   * handlers have left some of their grace, up to `SPARE_MS` later.
   */
  async stop(drained: Promise<unknown>): Promise<void> {
    const begun = this.clock.monotonic();
    const idleGivenBack = this.leave({ sending: true }); // other pods must not wait for our longest handler
    await drained;
    await settlesWithin(this.clock, LAST_WORD_MS, this.loop.stop());
    const left = idleGivenBack.then(() => this.leave());
    const spare = begun + this.config.shutdown_grace_ms - this.clock.monotonic();
    const most = LAST_WORD_MS + Math.max(0, Math.min(SPARE_MS, spare));
    await settlesWithin(this.clock, most, Promise.all([left, this.pause.written()]));
  }

  /** Reports an error instead of throwing it: a database that is away must not fail the shutdown. */
  private leave(how?: { sending: boolean }): Promise<void> {
    return this.leases
      .leave(how)
      .catch((error: unknown) => this.events.emit({ type: 'loop_failed', loop: 'leave', error }));
  }
}
