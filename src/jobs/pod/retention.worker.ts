/**
 * Deletes jobs whose `expire_at` has passed. The TTL index does the same, but MongoDB's TTL monitor may be slow or may
 * not run at all. This worker and the TTL monitor can safely run concurrently. Each pod makes one pass per minute, in
 * small batches that do not delay other jobs. Jobs without `expire_at` never expire.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { RANDOM, type Random } from '../../common/ports/random.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { JobsEvents } from '../jobs.events.js';
import type { JobKey } from '../store/writes_by_shard_key.store.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { deleteExpired, findExpired, trimDead } from '../store/retention.store.js';
import { EngineLoops } from './background_loop_registry.js';

/** Maximum number of jobs per delete command. */
export const RETENTION_BATCH_SIZE = 500;
const PASS_MS = 60_000;
/** How many dead jobs to keep per schedule. A broken schedule that runs every minute would leave 1,440 a day. */
export const MAX_DEAD_SLOTS = 10;

@Injectable()
export class RetentionWorker {
  readonly loop: RunLoop;
  private stopping = false;
  private hasStarted = false;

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

  /** Waits for the current batch and starts no further batch. */
  async stop(): Promise<void> {
    this.stopping = true;
    await this.loop.stop();
  }

  /** Deletes batches until no expired job is left. Returns the number of deleted jobs. */
  async runOnce(): Promise<number> {
    let deleted = 0;
    while (!this.stopping) {
      const now = this.clock.now();
      const expired = await findExpired(this.collections, now, RETENTION_BATCH_SIZE);
      if (expired.length > 0) deleted += await this.delete(expired, now);
      if (expired.length < RETENTION_BATCH_SIZE) break;
    }
    return deleted;
  }

  /** Deletes all but the newest `MAX_DEAD_SLOTS` dead jobs of a schedule. */
  async trimSlots(target: string): Promise<void> {
    const count = await trimDead(this.collections, target, MAX_DEAD_SLOTS);
    if (count > 0) this.events.emit({ type: 'expired', rows: count });
  }

  private async delete(expired: readonly JobKey[], now: Date): Promise<number> {
    const count = await deleteExpired(this.collections, expired, now);
    if (count > 0) this.events.emit({ type: 'expired', rows: count });
    return count;
  }

  /**
   * Runs one cleanup pass and returns the delay until the next. The first call only returns a random delay, so that
   * pods that boot together do not all delete at once.
   */
  private async step(): Promise<number> {
    if (!this.hasStarted) {
      this.hasStarted = true;
      return this.random() * PASS_MS;
    }
    await this.runOnce();
    return PASS_MS;
  }
}
