/**
 * Tells all pods that this one lives, and which targets it runs in which lane (`job_workers`). With every heartbeat, and
 * once before it moves rows from one lane to the other: two pods that disagree about a lane then know of each other.
 */
import { Inject, Injectable } from '@nestjs/common';
import { JobLane } from '../jobs.types.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { DATA_FORMAT } from '../store/jobs.schema.js';
import { beatHeart, removeWorker, takeNoWork } from '../store/partition_lease.store.js';
import { POD, type Pod } from './pod.js';

/** Most target names that a pod writes. One with more writes none: half a list would look complete. */
const MAX_TOLD_TARGETS = 500;

const DAY_MS = 24 * 3_600_000;

@Injectable()
export class Presence {
  private startedAt: Date | undefined;
  private quiet = false;
  private gone = false;
  private lanes: JobLane[] = [JobLane.fast, JobLane.long];

  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(POD) private readonly pod: Pod,
  ) {}

  /** Answers whether an admin has asked this pod to take no new work. */
  async tell(targets: readonly { readonly name: string; readonly lane: JobLane }[], now: Date): Promise<boolean> {
    if (this.gone) return false;
    this.startedAt ??= now;
    const { id: pod_id, host } = this.pod;
    const names = targets.map(({ name }) => name);
    const long_targets = targets.filter(({ lane }) => lane === JobLane.long).map(({ name }) => name);
    const facts = {
      pod_id,
      host,
      started_at: this.startedAt,
      version: process.version,
      format: DATA_FORMAT,
      lanes: this.lanes,
      ...(names.length <= MAX_TOLD_TARGETS && { targets: names, long_targets }),
    };
    // An admin's pod may be changing `quiet`, or have died over it: leases must not wait for that.
    this.quiet = (await beatHeart(this.collections, facts, now)) ?? this.quiet;
    return this.quiet;
  }

  /** The pod begins to stop: it takes no new work, but who cancels a job has to know that it may still send. */
  async stepBack(): Promise<void> {
    this.lanes = [];
    await takeNoWork(this.collections, this.pod.id);
  }

  /** Takes this pod off the list, and pods that died long ago. */
  async leave(now: Date): Promise<void> {
    this.gone = true;
    await removeWorker(this.collections, this.pod.id, new Date(now.getTime() - DAY_MS));
  }
}
