/**
 * Enforces `max_running` on a sharded cluster when two targets use the same job type (`code`). Each running job holds
 * one of `max_running` numbered slots, and a unique index stops two jobs from holding the same slot. On a sharded
 * cluster, that index applies only within one target.
 *
 * So after a claim, the pod checks whether a job of another target holds the same slot. If so, the pod releases its own
 * job without running it. When two pods claim concurrently, the later pod always sees the earlier claim, because the
 * read is causally consistent on every shard. If each pod sees the other's claim, both retry after a random delay.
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
   * Stops a claimed job from starting if a job of another target holds the same `max_running` slot. It does so by
   * setting the job's `refusal` field. Does nothing unless the cluster is sharded.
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
