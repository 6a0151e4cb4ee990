/**
 * Reads a snapshot of the cluster: its pods, its partitions and the pause state of its targets. The services that
 * handle one request can share a snapshot, so the data is read only once.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../jobs/jobs.options.js';
import type { JobLane } from '../../jobs/jobs.types.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../jobs/store/collections.js';
import { listPartitions, listWorkers } from '../../jobs/store/admin_pod_queries.store.js';
import { targetsOf } from '../../jobs/store/health.store.js';
import type { PartitionDoc, TargetDoc, WorkerDoc } from '../../jobs/store/jobs.schema.js';
import { listTargets } from '../../jobs/store/target_pause.store.js';

const MAX_PODS = 1_000;

export interface ClusterSnapshot {
  readonly now: Date;
  /** Targets that are or were paused. */
  readonly pauses: readonly TargetDoc[];
  readonly pods: readonly WorkerDoc[];
  readonly live: ReadonlySet<WorkerDoc>;
  /**
   * Maps each target name to the lanes in which live pods run that target. Undefined if any live pod has too many
   * targets to list them in its heartbeat.
   */
  readonly known: ReadonlyMap<string, ReadonlySet<JobLane>> | undefined;
  readonly partitions: readonly PartitionDoc[];
  /** Partitions without a live owner. */
  readonly unowned: ReadonlySet<number>;
}

@Injectable()
export class ClusterSnapshotReader {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  async read(): Promise<ClusterSnapshot> {
    const now = this.clock.now();
    const [pauses, pods, partitions] = await Promise.all([
      listTargets(this.collections),
      listWorkers(this.collections, MAX_PODS),
      listPartitions(this.collections),
    ]);
    const since = new Date(now.getTime() - this.config.lease.worker_ttl_ms);
    const live = pods.filter(({ heartbeat_at }) => heartbeat_at > since);
    const unowned = partitions.filter(({ owner, lease_until }) => !owner || !lease_until || lease_until <= now);
    return {
      now,
      pauses,
      pods,
      live: new Set(live),
      known: targetsOf(live),
      partitions,
      unowned: new Set(unowned.map(({ partition }) => partition)),
    };
  }
}
