/**
 * Tracks jobs whose outcome cannot be stored because another transaction has locked them. That transaction may be slow.
 * If its client was killed, it may stay open for a minute.
 *
 * Until a locked job's outcome is stored:
 * - No job with the same ordering key runs. Otherwise the locked job could be sent twice, or overtaken by a later job.
 *   Jobs of other ordering keys keep running.
 * - The job stays marked as in flight, with the token of its original batch, even when newer batches start. If this pod
 *   crashes, the partition's next owner recovers the job.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { mapLimit, WRITE_CONCURRENCY } from '../../common/async/map_limit.js';
import { Signal } from '../../common/async/in_process_notification.js';
import type { LockWait } from '../../common/mongo/write_with_lock_timeout.js';
import { JobsEvents } from '../jobs.events.js';
import type { CellId } from '../store/fast_lane.store.js';
import type { LockedJob, OwnedPartition } from './partition_state.js';

@Injectable()
export class LockedJobs {
  /** Fires when a locked job's outcome has been written, so that later jobs of the same ordering key can run. */
  readonly unlocked = new Signal<CellId>((error) =>
    this.events.emit({ type: 'loop_failed', loop: 'fast_lane', error }),
  );
  readonly jobs = new Map<LockedJob, OwnedPartition>();
  private readonly writing = new Map<LockedJob, Promise<void>>();

  constructor(@Inject(JobsEvents) private readonly events: JobsEvents) {}

  /** Writes each job's outcome separately. Returns the jobs whose write failed, and keeps them for `retryAll`. */
  async writeIndividually(owned: OwnedPartition, jobs: readonly LockedJob[]): Promise<readonly LockedJob[]> {
    for (const job of jobs) {
      this.jobs.set(job, owned);
      owned.locked.add(job);
    }
    await mapLimit(jobs, (job) => this.write(job, 'fail_fast'), WRITE_CONCURRENCY);
    return jobs.filter((job) => this.jobs.has(job));
  }

  /**
   * Tries again to store the outcomes of all locked jobs, while other jobs keep running. If a job's write is already in
   * progress, waits for that write instead of starting another. Never rejects.
   */
  async retryAll(): Promise<void> {
    await mapLimit([...this.jobs.keys()], (job) => this.write(job, 'background'), WRITE_CONCURRENCY);
  }

  private write(job: LockedJob, wait: LockWait): Promise<void> {
    const writing = this.writing.get(job) ?? this.tryWrite(job, wait).finally(() => this.writing.delete(job));
    this.writing.set(job, writing);
    return writing;
  }

  private async tryWrite(job: LockedJob, wait: LockWait): Promise<void> {
    const owned = this.jobs.get(job);
    if (!owned) return;
    const cell = { target: job.target, partition: owned.partition };
    try {
      await job.write(wait);
      this.jobs.delete(job);
      owned.locked.delete(job);
      this.unlocked.send(cell);
    } catch (error) {
      if (wait === 'fail_fast') this.events.emit({ type: 'outcome_kept', ...cell, error });
      else if (!isLocked(error)) this.events.emit({ type: 'round_failed', ...cell, error });
    }
  }
}
