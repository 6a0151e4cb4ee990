/**
 * Lists the running jobs of both lanes. A fast-lane job stays PENDING while it runs. Such jobs are found through the
 * partition documents, whose `inflight` field lists the jobs that are being sent.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import type * as Api from '../../contract/index.js';
import { JobLane } from '../../../jobs/jobs.types.js';
import type { ListedJob } from '../../../jobs/store/projections.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { listPartitions, readRunning, findUnsettledByMarker } from '../../../jobs/store/admin_pod_queries.store.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';

/**
 * The maximum number of running long-lane jobs to read. A cluster is not expected to run this many at the same time.
 */
const MAX_LONG_LANE_JOBS = 1_000;

@Injectable()
export class RunningJobs {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  /** Lists the longest-running jobs first. */
  async list({
    target,
    limit,
  }: {
    target?: string;
    limit: number;
  }): Promise<Api.List<Api.RunningJob<Date, Types.ObjectId>>> {
    const long = await readRunning(this.collections, MAX_LONG_LANE_JOBS);
    const all = [...long.map(toRunningJob), ...(await this.readFastLane())].filter(
      (job) => target === undefined || job.target === target,
    );
    const data = all.sort((a, b) => a.since.getTime() - b.since.getTime()).slice(0, limit);
    return {
      data: data.map((job) => {
        const timeout_ms = this.targets.get(job.target)?.timeout_ms;
        return { ...job, ...(timeout_ms !== undefined && { timeout_ms }) };
      }),
      total: all.length,
      total_at_least: long.length === MAX_LONG_LANE_JOBS,
    };
  }

  private async readFastLane(): Promise<Api.RunningJob<Date, Types.ObjectId>[]> {
    const partitions = await listPartitions(this.collections);
    const markers = partitions.flatMap(({ owner, inflight }) => inflight.map((marker) => ({ owner, marker })));
    const inFlight = await findUnsettledByMarker(
      this.collections,
      markers.map(({ marker }) => marker),
    );
    return markers.flatMap(({ owner, marker }) =>
      inFlight
        .get(marker)!
        .map(({ outcome_token: _, ...job }) => ({ ...job, lane: JobLane.fast, pod: owner, since: marker.at })),
    );
  }
}

/**
 * Builds the API object for a running long-lane job. A claimed job has no `started_at` while it still waits for its
 * rate limit. In that case, `updated_at` is reported as the start time (`since`).
 */
function toRunningJob(job: ListedJob): Api.RunningJob<Date, Types.ObjectId> {
  const { _id, target, code, key, version, lane, attempts, claimed_by, started_at, updated_at, progress } = job;
  const { cancel_requested } = job;
  return {
    _id,
    target,
    code,
    ...(key !== undefined && { key }),
    version,
    lane,
    attempts,
    pod: claimed_by ?? null,
    since: started_at ?? updated_at,
    ...(progress && { progress }),
    ...(cancel_requested && { cancel_requested }),
  };
}
