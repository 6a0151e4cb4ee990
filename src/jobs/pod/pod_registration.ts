/**
 * Records in `job_workers` that this pod is alive and which targets it runs in each lane. The pod writes the record on
 * every heartbeat. It also writes the record before it moves jobs between lanes, so that pods can notice when they
 * disagree about a target's lane.
 */
import { Inject, Injectable } from '@nestjs/common';
import { JobLane } from '../jobs.types.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { DATA_FORMAT } from '../store/jobs.schema.js';
import { writeHeartbeat, removeWorker, clearPodLanes } from '../store/partition_lease.store.js';
import { POD, type Pod } from './pod_identity.js';

/**
 * Maximum number of target names in a pod's record. A pod with more targets stores no names at all, because other pods
 * would mistake a partial list for a complete one.
 */
const MAX_LISTED_TARGETS = 500;

const DAY_MS = 24 * 3_600_000;

@Injectable()
export class Presence {
  private startedAt: Date | undefined;
  private quiet = false;
  private hasLeft = false;
  private lanes: JobLane[] = [JobLane.fast, JobLane.long];

  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(POD) private readonly pod: Pod,
  ) {}

  /** Writes this pod's record. Returns true if an admin has asked to drain the pod. */
  async announce(targets: readonly { readonly name: string; readonly lane: JobLane }[], now: Date): Promise<boolean> {
    if (this.hasLeft) return false;
    this.startedAt ??= now;
    const { id: pod_id, host } = this.pod;
    const names = targets.map(({ name }) => name);
    const long_targets = targets.filter(({ lane }) => lane === JobLane.long).map(({ name }) => name);
    const record = {
      pod_id,
      host,
      started_at: this.startedAt,
      version: process.version,
      format: DATA_FORMAT,
      lanes: this.lanes,
      ...(names.length <= MAX_LISTED_TARGETS && { targets: names, long_targets }),
    };
    // The write returns `undefined` if an admin's transaction has locked the record to change the drain flag (`quiet`).
    // Keep the last known flag in that case. The lock may belong to a crashed pod, and waiting for it would stop this
    // heartbeat from renewing the pod's leases.
    this.quiet = (await writeHeartbeat(this.collections, record, now)) ?? this.quiet;
    return this.quiet;
  }

  /**
   * Announces at the start of a shutdown that this pod takes no new work. The pod keeps its `job_workers` record for
   * now. When someone cancels a job, the record shows that this pod may still be running the job.
   */
  async announceShutdown(): Promise<void> {
    this.lanes = [];
    await clearPodLanes(this.collections, this.pod.id);
  }

  /** Deletes this pod's record, and the records of pods that have not been seen for a day. */
  async leave(now: Date): Promise<void> {
    this.hasLeft = true;
    await removeWorker(this.collections, this.pod.id, new Date(now.getTime() - DAY_MS));
  }
}
