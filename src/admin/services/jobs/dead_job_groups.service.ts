/** Lists dead jobs, grouped by target, code, failure class and error. */
import { Inject, Injectable } from '@nestjs/common';
import type * as Api from '../../contract/index.js';
import { pageOf } from '../../http/list_response.dto.js';
import { invalidCursor } from '../../http/pagination_params.dto.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { deathGroupPrefix } from '../../../jobs/policy/dead_job_causes.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { readGroups, readGroupSizes, type GroupedDeadJob, type GroupSize } from '../../store/dead_job_groups.store.js';

export interface DeadGroupSample {
  readonly groups: readonly Api.DeadGroup<Date>[];
  /** The targets for which this sample may be missing some groups of dead jobs. */
  readonly truncated: ReadonlySet<string>;
  /** False if the scan stopped early, so some targets may be missing. */
  readonly complete: boolean;
}

const GROUP_ID_PATTERN = /^[\w-]{12}\.[\w-]{12}$/;

/**
 * The number of dead jobs that one query reads. If the query returns all jobs of a group, no second query is needed to
 * count that group.
 */
const SCAN_BATCH_SIZE = 100;
/** `samplePerTarget` moves on to the next target once it has found this many groups of dead jobs. */
const GROUPS_PER_TARGET = 10;
/** `samplePerTarget` stops searching after this many queries, which take about half a second in total. */
const MAX_READS = 100;

interface ScannedGroup {
  /** Newest first. */
  readonly jobs: readonly GroupedDeadJob[];
  /** True if `jobs` contains every job of the group. */
  readonly isComplete: boolean;
}

@Injectable()
export class DeadGroups {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
  ) {}

  /** Within a page, groups are sorted by their most recent dead job, newest first. */
  async list(
    { target, cursor, limit }: { target?: string; cursor?: string; limit: number },
    maxCount = this.config.admin.count_limit,
  ): Promise<Api.List<Api.DeadGroup<Date>>> {
    if (cursor !== undefined && !GROUP_ID_PATTERN.test(cursor)) throw invalidCursor();
    const prefix = target === undefined ? '' : deathGroupPrefix(target);
    const found: ScannedGroup[] = [];
    for (let after = cursor ?? ''; found.length <= limit; after = groupIdOf(found.at(-1)!)) {
      const { groups, isLastBatch } = await this.readBatch({ after, prefix });
      found.push(...groups);
      if (isLastBatch) break;
    }
    const next_cursor = found.length > limit ? groupIdOf(found[limit - 1]!) : undefined;
    return pageOf(await this.summarize(found.slice(0, limit), maxCount), next_cursor);
  }

  /** Returns a few groups per target, so that a target with many distinct errors does not hide the other targets. */
  async samplePerTarget(maxCount: number): Promise<DeadGroupSample> {
    const found: ScannedGroup[] = [];
    const truncated = new Set<string>();
    for (let after = '', reads = 0; reads < MAX_READS; reads++) {
      const { groups, isLastBatch } = await this.readBatch({ after, prefix: '' });
      found.push(...groups);
      if (isLastBatch) return { groups: await this.summarize(found, maxCount), truncated, complete: true };
      const { target } = groups.at(-1)!.jobs[0]!;
      const hasEnough = found.filter(({ jobs }) => jobs[0]!.target === target).length >= GROUPS_PER_TARGET;
      if (hasEnough) truncated.add(target);
      after = hasEnough ? upperBoundOf(target) : groupIdOf(groups.at(-1)!);
    }
    return { groups: await this.summarize(found, maxCount), truncated, complete: false };
  }

  private async readBatch(from: {
    after: string;
    prefix: string;
  }): Promise<{ groups: ScannedGroup[]; isLastBatch: boolean }> {
    const jobs = await readGroups(this.collections, from, SCAN_BATCH_SIZE);
    const isLastBatch = jobs.length < SCAN_BATCH_SIZE;
    return { groups: splitIntoGroups(jobs, isLastBatch), isLastBatch };
  }

  private async summarize(found: readonly ScannedGroup[], maxCount: number): Promise<Api.DeadGroup<Date>[]> {
    const uncounted = found.filter(({ jobs, isComplete }) => !isComplete || jobs.length > maxCount);
    const sizes = await readGroupSizes(this.collections, uncounted.map(groupIdOf), maxCount);
    const groups = found.map((group) => toDeadGroup(group, sizes.get(groupIdOf(group))));
    return groups.sort((a, b) => b.last.getTime() - a.last.getTime());
  }
}

/**
 * Builds the API object for a group of dead jobs. `size` is set if the group was too large to read in full and was
 * counted by a separate query.
 */
function toDeadGroup({ jobs }: ScannedGroup, size: GroupSize | undefined): Api.DeadGroup<Date> {
  const { target, code, death, last_error, closed_at: last } = jobs[0]!;
  const lastError = last_error === undefined ? {} : { last_error };
  const scannedSize = { count: { count: jobs.length, at_least: false }, first: jobs.at(-1)!.closed_at };
  return { target, code, class: death.class, error: death.error, ...lastError, ...(size ?? scannedSize), last };
}

/** Returns a string that sorts after all group ids of the target. */
const upperBoundOf = (target: string): string => `${deathGroupPrefix(target)}\uffff`;
const groupIdOf = ({ jobs }: ScannedGroup): string => jobs[0]!.death.group;

/**
 * Splits a batch of dead jobs, sorted by group, into its groups. The last group may have more jobs than this batch
 * contains, unless this is the last batch.
 */
function splitIntoGroups(jobs: readonly GroupedDeadJob[], isLastBatch: boolean): ScannedGroup[] {
  const starts = jobs.flatMap(({ death }, index) => (death.group === jobs[index - 1]?.death.group ? [] : index));
  return starts.map((start, index) => ({
    jobs: jobs.slice(start, starts[index + 1]),
    isComplete: isLastBatch || index < starts.length - 1,
  }));
}
