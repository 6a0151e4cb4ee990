/**
 * Counts jobs for the admin API. Every count stops at `maxCount`.
 *
 * For each status, the first query reads a sample of the newest jobs and counts them by target. If the sample contains
 * all jobs of that status, the counts are exact. If the PENDING or DEAD sample is incomplete, further queries count
 * those jobs separately for each target.
 */
import type * as Api from '../contract/index.js';
import type { JobLane, JobStatus } from '../../jobs/jobs.types.js';
import { runCombinedQuery, type Subquery } from '../../jobs/store/union_query.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import {
  findDeadTargetNames,
  findWaitingTargetNames,
  SORTS,
  type LikelyTarget,
  type StoredTargetNames,
} from '../../jobs/store/target_names.store.js';

export interface JobCounts {
  readonly statuses: ReadonlyMap<JobStatus, Api.Count>;
  /** Job counts by status, then by target. Includes targets that are not registered but were found on stored jobs. */
  readonly targets: ReadonlyMap<JobStatus, ReadonlyMap<string, Api.Count>>;
}

interface TargetCount {
  status: JobStatus;
  target: string;
  count: number;
}

const LANES: readonly JobLane[] = ['fast', 'long'];
const STATUSES: readonly JobStatus[] = ['PENDING', 'RUNNING', 'DEAD', 'DONE'];
/**
 * Stored jobs can belong to targets that the caller does not expect. The search for such targets stops after this many,
 * because each one costs an index seek.
 */
const MAX_TARGET_NAMES = 100;

/**
 * Finds the targets that have waiting jobs. The caller passes the targets that it expects in the `likely` parameter. If
 * no other target has waiting jobs, one database command is enough.
 */
export async function findTargetsWithWaitingJobs(
  collections: JobsCollections,
  likely: readonly LikelyTarget[] = [],
): Promise<StoredTargetNames> {
  const found = await findWaitingTargetNames(collections, { maxUnexpected: MAX_TARGET_NAMES, likely });
  if (found.complete) return found;
  // The search stopped at `MAX_TARGET_NAMES` and may have missed some targets. Assume that all targets that the caller
  // expects have waiting jobs too.
  const withLikely = (lane: JobLane): string[] => {
    const others = likely.filter((target) => (target.lane ?? lane) === lane).map(({ name }) => name);
    return [...new Set([...found[lane], ...others])];
  };
  return { ...found, fast: withLikely('fast'), long: withLikely('long') };
}

/**
 * Counts jobs by status and target. If you already know which targets have waiting jobs, pass them as `names` to save a
 * query.
 */
export async function countByTarget(
  collections: JobsCollections,
  expected: readonly LikelyTarget[],
  maxCount: number,
  names?: StoredTargetNames,
): Promise<JobCounts> {
  const newest = await runCombinedQuery<TargetCount>(
    collections,
    STATUSES.map((status) => newestByTargetQuery(status, maxCount)),
  );
  const statuses = sumByStatus(newest, maxCount);
  const isTruncated = (status: JobStatus): boolean => statuses.get(status)!.at_least;
  const namesOf = async (): Promise<StoredTargetNames> => names ?? findTargetsWithWaitingJobs(collections, expected);
  const [waiting, dead] = await Promise.all([
    isTruncated('PENDING') ? namesOf().then(toTargetLanes) : [],
    isTruncated('DEAD') ? findTargetsWithDeadJobs(collections, expected) : [],
  ]);
  const exact = await runCombinedQuery<TargetCount>(collections, [
    ...waiting.map((target) => waitingCountQuery(target, maxCount)),
    ...dead.map((name) => deadCountQuery(name, maxCount)),
  ]);
  const kept = newest.filter(({ status }) => !(isCountedPerTarget(status) && isTruncated(status)));
  return { statuses, targets: sumByTarget([...kept, ...exact], maxCount, statuses) };
}

/** Like `countByTarget`, for a single target. */
export async function countOneTarget(collections: JobsCollections, name: string, maxCount: number): Promise<JobCounts> {
  const results = await runCombinedQuery<TargetCount>(collections, [
    ...LANES.map((lane) => waitingCountQuery({ name, lane }, maxCount)),
    deadCountQuery(name, maxCount),
    ...STATUSES.filter((status) => !isCountedPerTarget(status)).map((status) => newestByTargetQuery(status, maxCount)),
  ]);
  const statuses = sumByStatus(results, maxCount);
  return { statuses, targets: sumByTarget(results, maxCount, statuses) };
}

interface TargetLane {
  readonly name: string;
  readonly lane: JobLane;
}

const toTargetLanes = (names: StoredTargetNames): TargetLane[] =>
  LANES.flatMap((lane) => names[lane].map((name) => ({ name, lane })));

async function findTargetsWithDeadJobs(
  collections: JobsCollections,
  expected: readonly LikelyTarget[],
): Promise<string[]> {
  const { dead, complete } = await findDeadTargetNames(collections, {
    maxUnexpected: MAX_TARGET_NAMES,
    likely: expected,
  });
  return complete ? dead : [...new Set([...dead, ...expected.map(({ name }) => name)])];
}

/**
 * Returns the number of jobs with this status and target. RUNNING and DONE jobs are counted only in a sample of the
 * newest jobs. If that sample is incomplete and has no job of the target, the result is "at least 0".
 */
export function countOf({ statuses, targets }: JobCounts, status: JobStatus, target: string): Api.Count {
  const uncounted = !isCountedPerTarget(status) && (statuses.get(status)?.at_least ?? false);
  return targets.get(status)?.get(target) ?? { count: 0, at_least: uncounted };
}

function isCountedPerTarget(status: JobStatus): boolean {
  return status === 'PENDING' || status === 'DEAD';
}

function newestByTargetQuery(status: JobStatus, maxCount: number): Subquery {
  return [
    { $match: { status } },
    { $sort: { status: 1, _id: -1 } },
    { $limit: maxCount + 1 },
    { $group: { _id: '$target', count: { $sum: 1 } } },
    { $project: { _id: 0, count: 1, target: '$_id', status: { $literal: status } } },
  ];
}

const waitingCountQuery = ({ name, lane }: TargetLane, maxCount: number): Subquery =>
  targetCountQuery({ status: 'PENDING', lane }, name, maxCount, SORTS[lane]);

const deadCountQuery = (name: string, maxCount: number): Subquery =>
  targetCountQuery({ status: 'DEAD' }, name, maxCount, SORTS.dead);

function targetCountQuery(
  match: { status: JobStatus; lane?: JobLane },
  target: string,
  maxCount: number,
  sort: object,
): Subquery {
  return [
    { $match: { ...match, target: { $eq: target } } },
    { $sort: sort },
    { $limit: maxCount + 1 },
    { $group: { _id: null, count: { $sum: 1 } } },
    { $project: { _id: 0, count: 1, status: { $literal: match.status }, target: { $literal: target } } },
  ];
}

function sumByStatus(results: readonly TargetCount[], maxCount: number): Map<JobStatus, Api.Count> {
  const count = (status: JobStatus): number =>
    results.reduce((sum, result) => sum + (result.status === status ? result.count : 0), 0);
  return new Map(STATUSES.map((status) => [status, bounded(count(status), maxCount)]));
}

function sumByTarget(
  results: readonly TargetCount[],
  maxCount: number,
  statuses: JobCounts['statuses'],
): Map<JobStatus, Map<string, Api.Count>> {
  const counts = new Map(STATUSES.map((status) => [status, new Map<string, Api.Count>()]));
  for (const { status, target, count } of results) {
    const statusCounts = counts.get(status)!;
    const before = statusCounts.get(target); // a target with jobs in both lanes has two counts
    const sum = bounded((before?.count ?? 0) + count, maxCount);
    const isTruncated = !isCountedPerTarget(status) && statuses.get(status)!.at_least;
    statusCounts.set(target, { ...sum, at_least: sum.at_least || (before?.at_least ?? false) || isTruncated });
  }
  return counts;
}

function bounded(count: number, maxCount: number): Api.Count {
  return { count: Math.min(count, maxCount), at_least: count > maxCount };
}
