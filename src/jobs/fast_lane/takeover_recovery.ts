/**
 * Recovers the jobs that a partition's crashed or stalled owner was sending, before any job of the partition runs again
 * (invariant 3). The old owner's in-flight markers list these jobs.
 *
 * Recovery is idempotent and may race with the old owner. It writes the marker's token to each job's `outcome_token`.
 * The other writers expect the previous value of that field, so late writes by the old owner or by another recovery
 * match nothing. If this pod crashes before it removes the markers, the next recovery skips the jobs that already have
 * the token.
 *
 * If this pod wrote the marker itself under an earlier lease, it has already written all outcomes (see
 * `PartitionLeaseService.recoverAcquired`). The marker's remaining jobs were never started and are recorded as not
 * sent.
 *
 * A marker is kept if this pod does not register its target, because the pod lacks that target's `on_end` hook and runs
 * none of its jobs. The first owner that registers the target recovers the marker's jobs.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { JobsEvents, toJobRef } from '../jobs.events.js';
import { decideAfterTakeover } from '../policy/crash_recovery.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { findUnsettled, removeMarkers } from '../store/fast_lane.store.js';
import { releaseFollowers } from '../store/blocked_jobs.store.js';
import type { InflightMarker, JobDoc } from '../store/jobs.schema.js';
import { writeOutcomes } from '../store/outcome.store.js';
import { requeueOperations, takeoverOperation } from '../store/outcome_update.js';
import { readTerm } from '../store/partition_lease.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import type { OwnedPartition } from './partition_state.js';
import { LockedJobs } from './jobs_locked_by_transactions.js';
import { confirmDeadEvents, type PendingDeath } from '../runs/dead_job_events.js';
import { JobFinalizer } from '../runs/job_finalizer.js';
import { JobOutcome } from '../runs/outcome.service.js';

@Injectable()
export class TakeoverRecovery {
  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(JobOutcome) private readonly outcome: JobOutcome,
    @Inject(JobFinalizer) private readonly finalizer: JobFinalizer,
    @Inject(LockedJobs) private readonly locked: LockedJobs,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /**
   * Recovers the jobs that the previous owner left in flight. Returns `lost` if another pod has taken the partition in
   * the meantime. That pod finishes the recovery.
   */
  async recover(owned: OwnedPartition): Promise<'recovered' | 'lost'> {
    const recovered = new Set<string>();
    const lockedTokens = new Set<string>();
    const unknownTargetTokens: string[] = [];
    for (const marker of owned.unrecovered) {
      const target = this.targets.get(marker.target);
      const result = target ? await this.recoverMarker(owned, marker, target) : 'unknown_target';
      if (result === 'lost') return 'lost';
      if (result === 'unknown_target') unknownTargetTokens.push(marker.token);
      if (result === 'recovered') recovered.add(marker.token);
      if (result === 'locked') {
        owned.inheritMarker(marker);
        lockedTokens.add(marker.token);
      }
    }
    // Each locked job of a batch has its own in-flight marker, and these markers share one token. Markers are removed
    // by token, so wait until all jobs with that token are recovered.
    const done = [...recovered].filter((token) => !lockedTokens.has(token));
    if (done.length > 0 && (await removeMarkers(this.collections, owned.term, done)) === 'lost') return 'lost';
    owned.unknownTargetTokens = unknownTargetTokens;
    owned.unrecovered = [];
    owned.previousTerm = undefined;
    return 'recovered';
  }

  /**
   * Recovers the jobs of one in-flight marker. Returns `locked` if another transaction has locked some of them. The
   * marker then stays in the database, and jobs of other ordering keys may run.
   */
  private async recoverMarker(
    owned: OwnedPartition,
    marker: InflightMarker,
    target: RegisteredTarget,
  ): Promise<'recovered' | 'locked' | 'lost'> {
    const jobs = await this.readUnsettled(owned, marker.ids, marker.token);
    if (jobs === 'lost') return 'lost';
    if (jobs.length === 0) return 'recovered';
    const isOwnMarker = owned.previousTerm?.wroteMarker(marker);
    const now = this.clock.now(); // reused by retries, to recognize the jobs that the first try made DEAD
    const write = async (subset: JobDoc[]): Promise<void> => {
      if (isOwnMarker) await writeOutcomes(this.collections, requeueOperations(subset, marker.token));
      else await this.recoverJobs(owned, { marker, target, now }, subset);
    };
    try {
      await write(jobs);
      return 'recovered';
    } catch (error) {
      if (!isLocked(error)) throw error;
    }
    const perJob = jobs.map((job) => ({
      target: marker.target,
      order_key: job.order_key,
      marker: { ...marker, ids: [job._id] },
      // Reread the job, because the failed write above may have incremented its `on_end_tries`. If the job is no longer
      // found, that write may have recovered it. Then repeat the recovery with the old copy of the job, because its
      // events have not been emitted yet.
      write: async () => {
        const found = await this.readUnsettled(owned, [job._id], marker.token);
        if (found !== 'lost') await write(found.length > 0 ? found : [job]);
      },
    }));
    return (await this.locked.writeIndividually(owned, perJob)).length === 0 ? 'recovered' : 'locked';
  }

  /**
   * Returns the jobs of an in-flight marker that have no recorded outcome, or `lost` if this pod has lost the lease.
   *
   * The lease is verified after the read. If this pod stalled, the next owner may have recovered the jobs and run them
   * under new markers. Their `outcome_token` then differs from `token`, so they would wrongly appear unrecovered.
   */
  private async readUnsettled(
    { term }: OwnedPartition,
    ids: readonly Types.ObjectId[],
    token: string,
  ): Promise<JobDoc[] | 'lost'> {
    const jobs = await findUnsettled(this.collections, ids, token);
    if (jobs.length === 0) return jobs;
    const ours = await readTerm(this.collections, { ...term, partitions: [term.partition] });
    return ours.length > 0 ? jobs : 'lost';
  }

  private async recoverJobs(
    owned: OwnedPartition,
    { marker, target, now }: { marker: InflightMarker; target: RegisteredTarget; now: Date },
    jobs: JobDoc[],
  ): Promise<void> {
    const run = this.outcome.runRecord(target, { token: marker.token, now, ms: 0, class: 'taken_over' });
    const recovered = jobs.map((job) => {
      const verdict = decideAfterTakeover(marker.mode ?? target.delivery_mode, job.crashes, target.max_crashes);
      return { job, verdict, operation: (found: JobDoc) => takeoverOperation(found, verdict, run) };
    });
    crashPoint('before_judge');
    const matched = await this.finalizer.writeVerdicts(recovered);
    crashPoint('after_judge');
    const deaths: PendingDeath[] = [];
    for (const { job, verdict } of recovered) {
      if (verdict.do !== 'dead') continue;
      deaths.push({ job, at: now, event: { type: 'dead', row: toJobRef(job), reason: verdict.reason } });
    }
    if (deaths.length > 0) await releaseFollowers(this.collections, deaths.map(({ job }) => job), now); // prettier-ignore
    const deadEvents = await confirmDeadEvents(this.collections, deaths, matched === recovered.length);
    for (const event of deadEvents) this.events.emit(event);
    const counts = { dead: deadEvents.length, counted: recovered.length - deaths.length };
    if (counts.dead + counts.counted === 0) return;
    this.events.emit({ type: 'taken_over', partition: owned.partition, target: marker.target, ...counts });
  }
}
