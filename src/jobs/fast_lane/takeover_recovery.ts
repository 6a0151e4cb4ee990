/**
 * Recovers the jobs that a partition's previous owner was sending when it crashed or stalled. No job of the partition
 * runs before that (invariant 3). The owner stored an in-flight marker for each batch. A marker lists the batch's jobs
 * and has a unique token.
 *
 * Recovery is idempotent, and may race with the old owner or with another recovery. It writes the marker's token to
 * each job's `outcome_token` field. The other writers filter on the previous value of that field, so their late writes
 * match nothing. (`BatchRunner.flushOutcome` describes the exception for unknown outcomes.) If this pod crashes before
 * it removes the markers, the next recovery skips the jobs that already have the token.
 *
 * There are two special cases:
 * - This pod wrote the marker itself, under an earlier lease. It has then already stored all outcomes (see
 *   `PartitionLeaseService.recoverAcquired`). The remaining jobs never started, so they are recorded as not sent.
 * - The marker's target is not registered on this pod. The pod cannot call that target's `on_end` hook and runs none of
 *   its jobs, so it keeps the marker. The first owner that has the target recovers the jobs.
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
import { releaseFollowers } from '../store/ordering_key_blocking.store.js';
import type { InflightMarker, JobDoc } from '../store/jobs.schema.js';
import { writeOutcomes } from '../store/outcome.store.js';
import { requeueOperations, takeoverOperation } from '../store/outcome_update.js';
import { readTerm } from '../store/partition_lease.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import type { OwnedPartition } from './partition_state.js';
import { LockedJobs } from './jobs_locked_by_transactions.js';
import { confirmDeadEvents, type PendingDeath } from '../runs/confirm_dead_job_events.js';
import { JobFinalizer } from '../runs/end_job_with_hook.js';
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
    // A batch with locked jobs is stored as one in-flight marker per job, all with the same token. Removing a token
    // removes all of these markers. So remove it only after every one of those jobs is recovered.
    const done = [...recovered].filter((token) => !lockedTokens.has(token));
    if (done.length > 0 && (await removeMarkers(this.collections, owned.term, done)) === 'lost') return 'lost';
    owned.unknownTargetTokens = unknownTargetTokens;
    owned.unrecovered = [];
    owned.previousTerm = undefined;
    return 'recovered';
  }

  /**
   * Recovers the jobs of one in-flight batch. Returns `locked` if another transaction has locked some of the jobs. The
   * batch then stays marked as in flight, but jobs of other ordering keys may run.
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
    // Retries use the same timestamp, so that they can recognize the jobs that the first try made DEAD.
    const now = this.clock.now();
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
      // Read the job again, because the failed write above may have increased its `on_end_tries`. If the read finds
      // nothing, that write may have recovered the job, but it emitted no events. To emit them, repeat the recovery
      // with the old copy of the job.
      write: async () => {
        const found = await this.readUnsettled(owned, [job._id], marker.token);
        if (found !== 'lost') await write(found.length > 0 ? found : [job]);
      },
    }));
    return (await this.locked.writeIndividually(owned, perJob)).length === 0 ? 'recovered' : 'locked';
  }

  /**
   * Returns the jobs of an in-flight batch that have no recorded outcome. Returns `lost` if this pod has lost the
   * lease.
   *
   * The lease must be checked after the read. If this pod stalled, the next owner may have recovered the jobs and run
   * them in new batches. The jobs then carry the `outcome_token` of a new batch, so the read wrongly reports them as
   * unrecovered.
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
