/**
 * Prevents the fast lane from starting a job while a transaction cancels, reschedules or retries that job. An
 * application's transaction may stay open for a minute, so it must lock only its own jobs and no shared document.
 *
 * 1. The transaction writes to the job, which locks the job.
 * 2. This pod records the change on the partition document, outside the transaction. From then on, the partition's
 *    owner must read its jobs again before it can send any. It also starts no job with the same ordering key.
 * 3. This pod reads the partition's list of in-flight jobs, to learn whether the job is already being sent.
 * 4. After the commit, this pod writes to the job from outside the transaction. If that succeeds, the lock is gone. The
 *    pod then makes the later jobs of the ordering key due again, and removes the record of step 2.
 *
 * If this pod crashes or the transaction aborts, the partition's owner performs step 4 (see
 * fast_lane/wait_for_job_updates.ts).
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/id_generator.js';
import { afterCommit, type ForeignTx, type Tx } from '../../common/transactions/transaction.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import {
  HOST_COLLECTIONS,
  JOBS_COLLECTIONS,
  type HostCollections,
  type JobsCollections,
} from '../store/collections.js';
import { nextBlockedKeyCheck } from '../policy/per_key_ordering.js';
import { knownTargets } from '../store/health.store.js';
import type { InflightMarker, JobDoc } from '../store/jobs.schema.js';
import { moveJobsToFastLane } from '../store/move_jobs_between_lanes.store.js';
import * as store from '../store/block_jobs_being_updated.store.js';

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
    if (job.lane !== JobLane.fast) return 'taken'; // no pod can claim a long-lane job that a transaction has locked
    // Check before locking the job. If the job is in flight, the lock would stop its pod from storing the outcome.
    if ((await this.findInflight([job])).size > 0) return 'running';
    if (!(await store.lockWaiting(tx.session, this.host, job))) return 'lost';
    await this.announce(tx, [job]);
    return (await this.findInflight([job])).size > 0 ? 'running' : 'taken';
  }

  /**
   * Records on the partition documents that the transaction has changed these jobs. No job with the same ordering key
   * then starts until the transaction ends. Pass the jobs as they were before the change.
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
   * Blocks the ordering keys of jobs that must move to the fast lane but are locked by another transaction. The
   * partition's owner moves the jobs when that transaction ends.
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
   * Cleans up after the transactions that changed these jobs. Later jobs that were postponed behind a changed job
   * become due again. The records of the changes are removed from the partition documents. Throws a lock error if a
   * transaction is still open. Idempotent.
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
      // if another transaction has locked a job, the partition's owner cleans up later
      if (!isLocked(error)) throw error;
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
    // A job does not count as in flight if no live pod has registered its target. No pod would send or recover such a
    // job, so it would appear to be in flight forever.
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
 * Extra time for which a pod without heartbeats still counts as live. If the process of an admin transaction crashes,
 * the transaction can lock a pod's heartbeat document for this long. That pod looks dead, but it still sends jobs.
 */
const MAX_LOCK_MS = 60_000;

type BlockingJob = Pick<ChangedJob, '_id' | 'status' | 'next_run_at' | 'holds_key'>;

function followersDueAt({ _id, status, next_run_at, holds_key }: BlockingJob, now: Date): Date | undefined {
  if (status === JobStatus.pending) return next_run_at;
  return holds_key ? nextBlockedKeyCheck({ _id }, now) : undefined;
}

/** Whether the job may be running: it is listed in an in-flight batch, and has no outcome from that batch yet. */
export function isUnsettled(
  job: Pick<WaitingJob, '_id' | 'outcome_token'>,
  markers: readonly Pick<InflightMarker, 'token' | 'ids'>[],
): boolean {
  return markers.some(({ token, ids }) => job.outcome_token !== token && ids.some((marked) => marked.equals(job._id)));
}
