/**
 * A background loop for this pod's running long-lane jobs. It renews all their claims in one update, aborts the
 * handlers of cancelled jobs, and stores reported progress. The loop runs until the last handler ends, even during a
 * shutdown.
 *
 * The pod aborts a handler in two more cases:
 * - The renewal does not match the job. Either another pod reclaimed the job while this pod stalled, or an admin ended
 *   the job. The update that stores the job's outcome will not match either.
 * - The database does not respond, and the claim is about to expire. The pod counts the claim's duration from the
 *   moment when it sent the last successful renewal. This also applies if the response to that renewal came late.
 *
 * A command on a dead connection can hang for 15 minutes. The loop stops waiting much sooner, and sends its next
 * command on another connection.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JobsEvents, toJobRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { EngineLoops } from '../pod/background_loop_registry.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { claimId, findCancelRequests, findOwned, renewClaims, writeProgress } from '../store/long_lane.store.js';
import type { RunningJob } from './long_job_runner.js';
import { WakeUp } from '../wake_up/wake_up.service.js';

/** Minimum timeout for the database commands of the renewal loop, even if a claim expires sooner. */
const MIN_TIMEOUT_MS = 1_000;

@Injectable()
export class ClaimRenewal {
  readonly loop: RunLoop;
  private readonly running = new Map<string, RunningJob>();
  private renewAt = 0;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(WakeUp) wakeUp: WakeUp,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.loop = loops.open('claims', config.long_lane.error_poll_ms, () => this.poll());
    wakeUp.cancelRequested.on((id) => this.running.get(id)?.abortRun('cancelled', CANCELLED));
  }

  /**
   * Returns all claimed jobs. Each is waiting for the rate limiter, running, or waiting for its outcome to be written.
   */
  claimedJobs(): RunningJob[] {
    return [...this.running.values()];
  }

  has(id: string): boolean {
    return this.running.has(id);
  }

  add(job: RunningJob): void {
    if (this.running.size === 0) this.renewAt = this.clock.monotonic() + this.config.long_lane.renew_ms;
    this.running.set(job.id, job);
  }

  remove(job: RunningJob): void {
    if (this.running.get(job.id) === job) this.running.delete(job.id);
  }

  /**
   * Renews the claims if a renewal is due, checks for cancel requests and stores progress. Sends no command if no job
   * is running. Returns the delay until the next poll, in ms. Throws if a command fails or times out.
   */
  async poll(): Promise<number> {
    const { renew_ms, cancel_check_ms } = this.config.long_lane;
    try {
      if (this.running.size > 0) {
        if (this.clock.monotonic() >= this.renewAt) await this.awaitWithTimeout('renewal', this.renew());
        await this.awaitWithTimeout('cancel requests', this.abortCancelled());
        await this.awaitWithTimeout('progress', this.flushProgress());
      }
    } finally {
      this.abortOverdue();
    }
    return Math.min(renew_ms, cancel_check_ms);
  }

  /**
   * Awaits a database operation. Throws after a third of the claim renewal interval, to leave time for a retry. Throws
   * sooner if a claim is about to expire.
   */
  private async awaitWithTimeout(operation: string, work: Promise<void>): Promise<void> {
    const now = this.clock.monotonic();
    const deadlines = this.claimedJobs().flatMap((job) =>
      job.ended || job.abortReason === 'claim_lost' ? [] : [this.overdueAt(job)],
    );
    const soonest = Math.ceil(Math.min(...deadlines) - now);
    const ms = Math.max(MIN_TIMEOUT_MS, Math.min(this.config.long_lane.renew_ms / 3, soonest));
    if (!(await settlesWithin(this.clock, ms, work))) throw new Error(`claims: ${operation}: timed out after ${ms} ms`);
  }

  private async renew(): Promise<void> {
    const { lease_ms, renew_ms } = this.config.long_lane;
    const jobs = this.claimedJobs();
    const sentAt = this.clock.monotonic();
    const until = new Date(this.clock.now().getTime() + lease_ms);
    const docs = jobs.map((job) => job.doc);
    const { matched, locked } = await renewClaims(this.collections, docs, until);
    const owned = matched === jobs.length ? undefined : await findOwned(this.collections, docs);
    // Schedule the next renewal only if no job was locked. After a lock or an error, the renewal stays due, so the loop
    // retries it in its next iteration.
    if (locked.length === 0) this.renewAt = sentAt + renew_ms;
    for (const job of jobs) {
      if (locked.includes(job.doc)) continue;
      if (!owned || owned.has(claimId(job.doc))) job.deadline = Math.max(job.deadline, sentAt + lease_ms);
      else if (!job.completing && this.has(job.id)) this.handleLostClaim(job);
    }
  }

  private async abortCancelled(): Promise<void> {
    const active = this.claimedJobs().filter((job) => !job.ended && job.abortReason === undefined);
    if (active.length === 0) return;
    const docs = active.map((job) => job.doc);
    const cancelled = await findCancelRequests(this.collections, docs);
    for (const job of active) if (cancelled.has(claimId(job.doc))) job.abortRun('cancelled', CANCELLED);
  }

  private async flushProgress(): Promise<void> {
    const at = this.clock.now();
    const reports = this.claimedJobs().flatMap((running) => {
      const report = running.takeProgress();
      return report ? [{ row: running.doc, progress: { ...report, at } }] : [];
    });
    if (reports.length === 0) return;
    await writeProgress(this.collections, reports);
  }

  /** Aborts jobs whose claim was not renewed in time, because another pod may have reclaimed them. */
  private abortOverdue(): void {
    const now = this.clock.monotonic();
    for (const job of this.claimedJobs()) if (this.overdueAt(job) <= now) this.handleLostClaim(job);
  }

  private overdueAt(job: RunningJob): number {
    return job.deadline - this.config.lease.margin_ms;
  }

  private handleLostClaim(job: RunningJob): void {
    // If the handler has already ended, the conditional write of its outcome detects the lost claim.
    if (job.ended || job.abortReason === 'claim_lost') return;
    job.abortRun('claim_lost', 'this pod lost its claim on the job; another pod may run it');
    const { target } = job.doc;
    this.events.emit({ type: 'claim_lost', target, count: 1, where: 'renewal', rows: [toJobRef(job.doc)] });
  }
}

const CANCELLED = 'an admin cancelled this job';
