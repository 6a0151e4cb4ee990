/** What runs at this moment, in both lanes: the fast lane's jobs are those in the marks of its partitions. */
import { Inject, Injectable } from '@nestjs/common';
import type { AdminList } from '../../http/list.dto.js';
import { JobLane } from '../../../jobs/jobs.types.js';
import type { ListedJob } from '../../../jobs/store/projections.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { listPartitions, readRunning, unsettledIn } from '../../../jobs/store/engine_state.store.js';
import type { JobDoc } from '../../../jobs/store/jobs.schema.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';

/** Most long jobs that are looked at: more than any number of pods runs. */
const MOST_LONG = 1_000;

export interface RunningJob extends Pick<JobDoc, '_id' | 'target' | 'code' | 'key' | 'version' | 'lane' | 'attempts'> {
  /** Null: its pod has gone, and nobody has taken its partition yet. */
  pod: string | null;
  since: Date;
  timeout_ms?: number;
  progress?: JobDoc['progress'];
  cancel_requested?: JobDoc['cancel_requested'];
}

@Injectable()
export class RunningJobs {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  /** The longest first. */
  async list({ target, limit }: { target?: string; limit: number }): Promise<AdminList<RunningJob>> {
    const long = await readRunning(this.collections, MOST_LONG);
    const all = [...long.map(longJob), ...(await this.fast())].filter(
      (job) => target === undefined || job.target === target,
    );
    const data = all.sort((a, b) => a.since.getTime() - b.since.getTime()).slice(0, limit);
    return {
      data: data.map((job) => {
        const timeout_ms = this.targets.get(job.target)?.timeout_ms;
        return { ...job, ...(timeout_ms !== undefined && { timeout_ms }) };
      }),
      total: all.length,
      total_at_least: long.length === MOST_LONG,
    };
  }

  private async fast(): Promise<RunningJob[]> {
    const partitions = await listPartitions(this.collections);
    const marks = partitions.flatMap(({ owner, inflight }) => inflight.map((mark) => ({ owner, mark })));
    const sent = await unsettledIn(
      this.collections,
      marks.map(({ mark }) => mark),
    );
    return marks.flatMap(({ owner, mark }) =>
      sent
        .get(mark)!
        .map(({ outcome_token: _, ...job }) => ({ ...job, lane: JobLane.fast, pod: owner, since: mark.at })),
    );
  }
}

/** A row that waits for the ticket of its rate limit has no `started_at`. */
function longJob(row: ListedJob): RunningJob {
  const { _id, target, code, key, version, lane, attempts, claimed_by, started_at, updated_at, progress } = row;
  const { cancel_requested } = row;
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
