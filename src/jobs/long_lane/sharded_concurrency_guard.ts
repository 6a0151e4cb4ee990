/**
 * Enforces `max_running` on a sharded cluster when two targets use the same job type (`code`). A unique index normally
 * enforces the limit, but on a sharded cluster that index applies only within one target.
 *
 * After a claim, the pod therefore checks whether a job of another target holds the same concurrency slot. If so, the
 * pod releases its own job without running it. The later of two concurrent claims always sees the earlier one, because
 * the read is causally consistent on every shard. If both see each other, both retry after a random delay.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { RANDOM, type Random } from '../../common/ports/random.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { findSlotHolders } from '../store/long_lane.store.js';
import type { RunningJob } from './long_job_runner.js';

const MAX_BACKOFF_MS = 500;

@Injectable()
export class ShardedConcurrencyGuard {
  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(RANDOM) private readonly random: Random,
  ) {}

  /**
   * Sets `refusal` on each claimed job whose `max_running` slot is also held by a job of another target, so that it
   * does not start. Does nothing unless the cluster is sharded.
   */
  async refuseConflicts(claimed: readonly RunningJob[]): Promise<void> {
    const slots = claimed.flatMap(({ doc }) => doc.running_code ?? []);
    if (slots.length === 0 || !this.collections.isBehindRouter()) return;
    const holders = await findSlotHolders(this.collections, slots);
    for (const running of claimed) {
      const { running_code, target } = running.doc;
      if (!holders.some((other) => other.running_code === running_code && other.target !== target)) continue;
      const until = new Date(this.clock.now().getTime() + this.random() * MAX_BACKOFF_MS);
      running.refusal = { kind: 'not_started', until };
    }
  }
}
