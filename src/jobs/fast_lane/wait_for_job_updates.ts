/**
 * Tracks the jobs in this pod's partitions that an open transaction is changing (see
 * admission/block_jobs_being_updated.ts). No job with the same ordering key starts until the transaction ends. The pod
 * may release the partition in the meantime, because the next owner finds the pending changes on the partition
 * document.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { mapLimit, WRITE_CONCURRENCY } from '../../common/async/map_limit.js';
import { JobsEvents } from '../jobs.events.js';
import { JobChangeCoordinator } from '../admission/block_jobs_being_updated.js';
import type { PendingJobChange } from '../store/jobs.schema.js';
import type { OwnedPartition } from './partition_state.js';
import { LockedJobs } from './jobs_locked_by_transactions.js';

/** Maximum number of open transactions that this pod waits for at the same time. Each wait uses a connection. */
const MAX_CONCURRENT_WAITS = 4;

@Injectable()
export class PendingJobChanges {
  private readonly queue = new Map<PendingJobChange, OwnedPartition>();
  private waiting = 0;

  constructor(
    @Inject(JobChangeCoordinator) private readonly changes: JobChangeCoordinator,
    @Inject(LockedJobs) private readonly locked: LockedJobs,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /**
   * Blocks the ordering keys of jobs that open transactions are changing, and starts to wait for those transactions to
   * end. The list of changes comes from the partition document. Changes that are already tracked are skipped.
   */
  track(owned: OwnedPartition, changes: readonly PendingJobChange[] = []): void {
    for (const change of changes) {
      if ([...owned.changes].some(({ token }) => token === change.token)) continue;
      owned.changes.add(change);
      this.queue.set(change, owned);
    }
    while (this.waiting < Math.min(MAX_CONCURRENT_WAITS, this.queue.size)) void this.processQueue();
  }

  /**
   * For tests: waits up to a second for each transaction that is changing a job. Returns how many changes completed.
   */
  async countCompleted(partitions: readonly OwnedPartition[]): Promise<number> {
    const all = partitions.flatMap((owned) => [...owned.changes].map((change) => ({ change, owned })));
    await mapLimit(all, ({ change, owned }) => this.settle(change, owned), WRITE_CONCURRENCY);
    return all.filter(({ change, owned }) => !owned.changes.has(change)).length;
  }

  /**
   * Waits in turn for each open transaction that is changing a job. Each wait lasts until the transaction ends, or at
   * most a second.
   */
  private async processQueue(): Promise<void> {
    this.waiting++;
    try {
      for (let next = this.dequeue(); next; next = this.dequeue()) await this.settle(...next);
    } catch (error) {
      this.events.emit({ type: 'loop_failed', loop: 'fast_lane', error }); // the next heartbeat retries
    } finally {
      this.waiting--;
    }
  }

  private dequeue(): [PendingJobChange, OwnedPartition] | undefined {
    const [next] = this.queue;
    if (next) this.queue.delete(next[0]);
    return next;
  }

  private async settle(change: PendingJobChange, owned: OwnedPartition): Promise<void> {
    if (owned.lost) return;
    const { partition } = owned;
    try {
      await this.changes.settle([{ ...change, partition }]);
    } catch (error) {
      this.queue.set(change, owned);
      if (isLocked(error)) return;
      throw error;
    }
    owned.changes.delete(change);
    this.locked.unlocked.send({ target: change.target, partition });
  }
}
