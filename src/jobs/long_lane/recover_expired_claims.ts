/**
 * A periodic sweep that recovers RUNNING jobs whose claim expired because their pod crashed or stalled. Each job
 * becomes due again or DEAD.
 *
 * A stalled pod may resume, and other pods sweep too. The first write wins, because the sweep updates a job only if its
 * claim is unchanged and still expired. If the stalled pod renews the claim first, the sweep changes nothing. If the
 * sweep comes first, the writes of the other pods change nothing.
 *
 * If a job's target is not registered on this pod, the pod does not know its delivery mode or its `on_end` hook. The
 * next deployment may bring the target back. So the sweep only stops counting the job toward `max_running`. The job
 * stays RUNNING until a pod with that target recovers it, or an admin cancels it.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/id_generator.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { isCausedByUnavailableDatabase } from '../../common/mongo/database_unavailable.js';
import { JobsEvents, toJobRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { DeliveryMode } from '../jobs.types.js';
import { decideAfterExpiry, decideAfterShutdown } from '../policy/crash_recovery.js';
import { CANCELLED } from '../policy/job_end_reasons.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { findExpired, releaseExpiredSlot } from '../store/long_lane.store.js';
import {
  deleteAbandonedOperation,
  deleteCancelledOperation,
  reclaimOperation,
  type DeleteOne,
  type UpdateOne,
} from '../store/outcome_update.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { ClaimRenewal } from './claim_renewal.js';
import { JobFinalizer } from '../runs/end_job_with_hook.js';
import { EngineLoops } from '../pod/background_loop_registry.js';
import { OutageGrace } from '../pod/outage_grace_period.js';
import { JobOutcome } from '../runs/outcome.service.js';

/** Maximum number of expired claims per sweep. If a sweep changed any job, the next sweep starts immediately. */
const SWEEP_LIMIT = 100;

@Injectable()
export class ExpiredClaims {
  readonly loop: RunLoop;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(JobOutcome) private readonly outcome: JobOutcome,
    @Inject(JobFinalizer) private readonly finalizer: JobFinalizer,
    @Inject(ClaimRenewal) private readonly renewal: ClaimRenewal,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(OutageGrace) private readonly outage: OutageGrace,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    const { sweep_ms, error_poll_ms } = config.long_lane;
    this.loop = loops.open('sweep', error_poll_ms, async () => ((await this.sweep()) > 0 ? 0 : sweep_ms));
  }

  /** Recovers jobs whose claim has expired, and returns how many it changed. Costs a single query if there are none. */
  async sweep(): Promise<number> {
    const now = this.clock.now();
    const found = await this.findExpired(now);
    // Skip jobs that are still running on this pod. `ClaimRenewal` will renew their claims or abort their handlers.
    const expired = found.filter((job) => !this.renewal.has(job._id.toHexString()));
    const hasKnownTarget = (job: JobDoc): boolean => this.targets.get(job.target) !== undefined;
    // The target of a cancelled job may not be registered on this pod. In that case, wait one more `lease_ms` before
    // removing the job. This gives a pod with that target time to remove the job and call its `on_end` hook.
    const abandonedBefore = new Date(now.getTime() - this.config.long_lane.lease_ms);
    const cancelled = await this.removeCancelled(
      expired.filter((job) => job.cancel_requested && (hasKnownTarget(job) || job.lease_until! <= abandonedBefore)),
      now,
    );
    const remaining = expired.filter((job) => !job.cancel_requested);
    const { again, dead } = await this.reclaim(remaining.filter(hasKnownTarget), now);
    if (again + dead + cancelled > 0) this.events.emit({ type: 'reclaimed', again, dead, cancelled });
    const freed = await this.releaseSlots(
      remaining.filter((job) => !hasKnownTarget(job)),
      now,
    );
    return again + dead + cancelled + freed;
  }

  private async findExpired(now: Date): Promise<JobDoc[]> {
    // Include fast-lane targets: a target may have changed lanes while one of its jobs was running.
    const names = this.targets.all().map((target) => target.name);
    const started = this.clock.monotonic();
    try {
      const found = await findExpired(this.collections, names, now, SWEEP_LIMIT);
      this.outage.succeeded('sweep');
      const cutoff = this.outage.takeoverCutoff();
      return found.filter(({ lease_until }) => lease_until! <= cutoff);
    } catch (error) {
      if (isCausedByUnavailableDatabase(error)) this.outage.failed('sweep', started);
      throw error;
    }
  }

  private async releaseSlots(jobs: readonly JobDoc[], now: Date): Promise<number> {
    let freed = 0;
    await this.forEachJob(jobs, async (job) => {
      if (!(await releaseExpiredSlot(this.collections, job, { token: this.ids.token(), now }))) return;
      freed++;
      this.events.emit({ type: 'left_behind', row: toJobRef(job) });
    });
    return freed;
  }

  private async removeCancelled(jobs: readonly JobDoc[], now: Date): Promise<number> {
    let removed = 0;
    await this.forEachJob(jobs, async (job) => {
      // If the target has an `on_end` hook, this pod claims the job before it calls the hook. The delete must then
      // match that new claim, not the expired one.
      const operation = (found: JobDoc): DeleteOne =>
        found === job ? deleteAbandonedOperation(job, now) : deleteCancelledOperation(found);
      const { crashes } = job;
      if (!(await this.finalizer.finalizeAbandoned({ job, crashes, operation, ended: CANCELLED }))) return;
      removed++;
      this.events.emit({ type: 'cancelled', row: toJobRef(job) });
    });
    return removed;
  }

  private async reclaim(jobs: readonly JobDoc[], now: Date): Promise<{ again: number; dead: number }> {
    const counts = { again: 0, dead: 0 };
    await this.forEachJob(jobs, async (job) => {
      const target = this.targets.get(job.target)!;
      // A job that never started can safely run, whatever its delivery mode.
      const mode = job.started_at ? target.delivery_mode : DeliveryMode.atLeastOnce;
      const stopped = mode === DeliveryMode.atLeastOnce ? decideAfterShutdown(job) : undefined;
      const verdict = stopped ?? decideAfterExpiry(mode, job.crashes, target.max_crashes);
      const run = this.outcome.runRecord(target, { token: '', now, ms: 0, class: 'lease_expired' });
      const dead = verdict.do === 'dead';
      const operation = (found: JobDoc): UpdateOne => reclaimOperation(found, verdict, run);
      // If the write matches nothing, another pod changed the job first.
      if ((await this.finalizer.writeVerdicts([{ job, verdict, operation }])) === 0) return;
      counts[dead ? 'dead' : 'again']++;
      if (dead) this.events.emit({ type: 'dead', row: toJobRef(job), reason: verdict.reason });
    });
    return counts;
  }

  /**
   * Calls `work` for each job. Continues after an error, so that one bad job does not block the others. Throws if the
   * database is unavailable.
   *
   * Jobs with an `on_end` hook use the application's connection pool, which may be exhausted while the database works.
   * So if such a job cannot reach the database, the loop goes on and skips only the other jobs that have a hook.
   */
  private async forEachJob(jobs: readonly JobDoc[], work: (job: JobDoc) => Promise<void>): Promise<void> {
    let isAppPoolBusy = false;
    for (const job of jobs) {
      if (isAppPoolBusy && this.finalizer.hasOnEndHook(job)) continue;
      try {
        await work(job);
      } catch (error) {
        if (isLocked(error)) continue; // the next sweep retries this job
        if (isCausedByUnavailableDatabase(error)) {
          if (!this.finalizer.hasOnEndHook(job)) throw error;
          isAppPoolBusy = true;
        }
        this.events.emit({ type: 'loop_failed', loop: 'sweep', error });
      }
    }
  }
}
