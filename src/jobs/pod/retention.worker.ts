/**
 * Deletes expired rows, because the server's TTL monitor may be slow or absent; both may run side by side. Each pod
 * makes one pass a minute, in small slices that do not hold up the lanes. Rows without `expire_at` never expire.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { RANDOM, type Random } from '../../common/ports/random.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { JobsEvents } from '../jobs.events.js';
import type { JobKey } from '../store/by_target.store.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { deleteExpired, findExpired, trimDead } from '../store/retention.store.js';
import { EngineLoops } from './engine_loops.js';

/** Most rows of one delete. */
export const RETENTION_SLICE = 500;
const PASS_MS = 60_000;
/** DEAD slots of one schedule that stay for a person. One that runs every minute and is broken would leave 1,400 a day. */
export const DEAD_SLOTS = 10;

@Injectable()
export class RetentionWorker {
  readonly loop: RunLoop;
  private stopping = false;
  private begun = false;

  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(RANDOM) private readonly random: Random,
    @Inject(EngineLoops) loops: EngineLoops,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {
    this.loop = loops.open('retention', PASS_MS, () => this.step());
  }

  start(): void {
    this.loop.start();
  }

  /** Resolves when the running slice is done; no other starts. */
  async stop(): Promise<void> {
    this.stopping = true;
    await this.loop.stop();
  }

  /** One pass: slice after slice until nothing is expired. Returns how many rows it deleted. */
  async runOnce(): Promise<number> {
    let deleted = 0;
    while (!this.stopping) {
      const now = this.clock.now();
      const expired = await findExpired(this.collections, now, RETENTION_SLICE);
      if (expired.length > 0) deleted += await this.delete(expired, now);
      if (expired.length < RETENTION_SLICE) break;
    }
    return deleted;
  }

  /** Of a schedule's DEAD slots only the newest stay. */
  async trimSlots(target: string): Promise<void> {
    const rows = await trimDead(this.collections, target, DEAD_SLOTS);
    if (rows > 0) this.events.emit({ type: 'expired', rows });
  }

  private async delete(expired: readonly JobKey[], now: Date): Promise<number> {
    const rows = await deleteExpired(this.collections, expired, now);
    if (rows > 0) this.events.emit({ type: 'expired', rows });
    return rows;
  }

  /** Waits a random time before the first pass: pods that boot together must not all delete at once. */
  private async step(): Promise<number> {
    if (!this.begun) {
      this.begun = true;
      return this.random() * PASS_MS;
    }
    await this.runOnce();
    return PASS_MS;
  }
}
