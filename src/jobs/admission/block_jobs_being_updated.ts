/**
 * Prevents the fast lane from starting a job that a transaction is cancelling, rescheduling or retrying. An
 * application's transaction may stay open for a minute, so it must lock only its own jobs and no shared document.
 *
 * 1. The transaction writes to the job, and so locks it.
 * 2. The change is announced on the partition document, outside the transaction. From then on, the partition's owner
 *    cannot mark jobs that it read earlier as in flight, and starts no job with the same ordering key. The existing
 *    in-flight markers show whether the job is already being sent.
 * 3. A successful write to the job from outside proves that the transaction has ended. The later jobs of the same key
 *    are then made due, and the announcement is removed. The pod that made the change does this. If that pod crashed or
 *    the transaction aborted, the partition's owner does it (fast_lane/uncommitted_job_updates.ts).
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import { afterCommit, type ForeignTx, type Tx } from '../../common/transactions/transaction.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import {
  HOST_COLLECTIONS,
  JOBS_COLLECTIONS,
  type HostCollections,
  type JobsCollections,
} from '../store/collections.js';
import { nextBlockedKeyCheck } from '../policy/ordering.js';
import { knownTargets } from '../store/health.store.js';
import type { InflightMarker, JobDoc } from '../store/jobs.schema.js';
import { moveJobsToFastLane } from '../store/move_jobs_between_lanes.store.js';
import * as store from '../store/uncommitted_job_updates.store.js';

type ChangedJob = Pick<JobDoc, '_id' | 'lane' | 'status' | 'target' | 'partition' | 'order_key' | 'version'> &
  Partial<Pick<JobDoc, 'next_run_at' | 'holds_key'>>;
type WaitingJob = ChangedJob & Pick<JobDoc, 'next_run_at'> & Partial<Pick<JobDoc, 'outcome_token'>>;

@Injectable()
export class JobChangeCoordinator {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    // Use the engine's own MongoDB client. The transactions that are waiting for this class may hold all connections of
    // the application's pool.
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(HOST_COLLECTIONS) private readonly host: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
  ) {}

  /**
   * Reserves a waiting job for the transaction, so that no pod starts it before the commit. Returns `running` if the
   * job is already in flight, and `lost` if it has changed since it was read.
   */
  async take(tx: Tx | ForeignTx, job: WaitingJob): Promise<'taken' | 'running' | 'lost'> {
    if (job.lane !== JobLane.fast) return 'taken'; // in the long lane, the document lock alone blocks a claim
    // Check before locking: the lock would block the outcome write of a job that is in flight.
    if ((await this.findInflight([job])).size > 0) return 'running';
    if (!(await store.lockWaiting(tx.session, this.host, job))) return 'lost';
    await this.announce(tx, [job]);
    return (await this.findInflight([job])).size > 0 ? 'running' : 'taken';
  }

  /**
   * Records on the partition documents that the transaction has changed these jobs, so that no job with the same
   * ordering key starts until it ends. Pass the jobs as they were before the change.
   */
  async announce(tx: Tx | ForeignTx, jobs: readonly ChangedJob[]): Promise<void> {
    const now = this.clock.now();
    const changes = jobs
      .filter(({ lane }) => lane === JobLane.fast)
      .map(({ _id, target, partition, order_key, version, ...job }) => {
        const next_run_at = followersDueAt({ ...job, _id }, now);
        const position = { _id, target, partition, order_key, version };
        return { token: this.ids.token(), ...position, ...(next_run_at && { next_run_at }) };
      });
    if (changes.length > 0) await this.publish(tx, changes);
  }

  /**
   * Records on the partition document that the transaction is moving a target's jobs to the long lane. `job` is any one
   * of the moved jobs.
   */
  async announceLeaving(tx: Tx, job: Omit<store.PartitionedJobChange, 'token'>): Promise<void> {
    await this.publish(tx, [{ ...job, token: this.ids.token(), leaves: true }]);
  }

  /**
   * Call for jobs that cannot move to the fast lane yet, because another transaction has locked them. This blocks their
   * ordering keys. The partition's owner moves the jobs when that transaction ends.
   */
  async announceIncoming(jobs: readonly Omit<store.PartitionedJobChange, 'token'>[]): Promise<void> {
    const changes = jobs.map((job) => ({ ...job, token: this.ids.token(), comes: true as const }));
    if (changes.length > 0) await store.announceChanges(this.collections, changes);
  }

  private async publish(tx: Tx | ForeignTx, changes: readonly store.PartitionedJobChange[]): Promise<void> {
    afterCommit(tx, () => this.settleNow(changes));
    await store.announceChanges(this.collections, changes);
  }

  /**
   * Completes job changes after their transaction has ended: makes the later jobs of the same ordering keys due, and
   * removes the changes from the partition documents. Throws a lock error if a transaction is still open. Idempotent.
   */
  async settle(changes: readonly store.PartitionedJobChange[]): Promise<void> {
    await store.waitUntilUnlocked(this.collections, changes);
    const incoming = changes.filter(({ comes }) => comes);
    if (incoming.length > 0) await moveJobsToFastLane(this.collections, incoming);
    for (const { next_run_at, ...change } of changes) {
      if (next_run_at) {
        await store.releaseBehind(this.collections, { ...change, next_run_at }, this.clock.now());
      }
    }
    await store.removeChanges(this.collections, changes);
  }

  private async settleNow(changes: readonly store.PartitionedJobChange[]): Promise<void> {
    try {
      await this.settle(changes);
    } catch (error) {
      if (!isLocked(error)) throw error; // if a job is locked again, the partition's owner completes the change later
    }
  }

  /** Returns the jobs that the fast lane is sending or is about to send. */
  async findInflight<Doc extends WaitingJob>(jobs: readonly Doc[]): Promise<ReadonlySet<Doc>> {
    const waiting = jobs.filter(({ lane, status }) => lane === JobLane.fast && status === JobStatus.pending);
    if (waiting.length === 0) return new Set();
    const partitions = [...new Set(waiting.map(({ partition }) => partition))];
    const markers = await store.readMarkers(this.collections, partitions);
    const marked = waiting.filter((job) => isUnsettled(job, markers));
    if (marked.length === 0) return new Set();
    // Ignore a job's in-flight marker if no live pod registers its target. No pod would send or recover the job, so it
    // would appear to be in flight forever.
    const known = await this.knownTargets();
    return new Set(marked.filter(({ target }) => known?.has(target) !== false));
  }

  private knownTargets(): ReturnType<typeof knownTargets> {
    const { ttl_ms, worker_ttl_ms } = this.config.lease;
    const since = new Date(this.clock.now().getTime() - Math.max(ttl_ms, worker_ttl_ms) - MAX_LOCK_MS);
    return knownTargets(this.collections, since);
  }
}

/**
 * A crashed admin transaction can lock a pod's heartbeat document for this long. The pod then looks dead, but it still
 * sends jobs.
 */
const MAX_LOCK_MS = 60_000;

type BlockingJob = Pick<ChangedJob, '_id' | 'status' | 'next_run_at' | 'holds_key'>;

function followersDueAt({ _id, status, next_run_at, holds_key }: BlockingJob, now: Date): Date | undefined {
  if (status === JobStatus.pending) return next_run_at;
  return holds_key ? nextBlockedKeyCheck({ _id }, now) : undefined;
}

/** Whether an in-flight marker lists the job and no result is recorded for that marker. If so, it may be running. */
export function isUnsettled(
  job: Pick<WaitingJob, '_id' | 'outcome_token'>,
  markers: readonly Pick<InflightMarker, 'token' | 'ids'>[],
): boolean {
  return markers.some(({ token, ids }) => job.outcome_token !== token && ids.some((marked) => marked.equals(job._id)));
}
