/** Queries for the admin API's job lists and job details. Only `findDetail` returns a payload. */
import { mongo, type Types } from 'mongoose';
import type * as Api from '../contract/index.js';
import type { JobStatus } from '../../jobs/jobs.types.js';
import {
  countInScan,
  scanJobs,
  type ScanResult,
  type BoundedScan,
  type ScanPosition,
} from './limited_job_scan.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import { conditionsOf, timeRangeFilter, type JobConditions } from '../../jobs/store/job_filter.store.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';
import { INTERNAL, LISTED, type ListedJob } from '../../jobs/store/projections.js';

export interface JobFilter extends JobConditions {
  readonly status?: JobStatus | undefined;
  /**
   * The fields `from` and `to` define a time range. The range applies to the field that the list is sorted by. If that
   * field is `created_at`, both times are rounded down to whole seconds.
   */
  readonly from?: Date | undefined;
  readonly to?: Date | undefined;
  /** Default: `closed_at` for dead jobs, otherwise `created_at`. */
  readonly sort?: 'created_at' | 'closed_at' | undefined;
}

export const sortedBy = ({ status, sort }: Pick<JobFilter, 'status' | 'sort'>): 'created_at' | 'closed_at' =>
  sort ?? (status === 'DEAD' ? 'closed_at' : 'created_at');

/**
 * Matches waiting fast-lane jobs. A scan for an ordering key excludes them, because `listWaitingByKey` finds them
 * through an index.
 */
const WAITING_FAST = { status: 'PENDING', lane: 'fast' } as const;

/**
 * Lists jobs, newest first. `page.before` is the position where the previous page ended.
 *
 * If the filter has conditions that no index supports, at most `scan_limit` jobs are examined. A page can therefore be
 * short or empty although more jobs match. If the result has `scanned_to`, continue from that position.
 */
export async function listJobs(
  collections: JobsCollections,
  filter: JobFilter,
  page: { before?: ScanPosition | undefined; skip: number; limit: number; scan_limit: number },
): Promise<ScanResult<ListedJob>> {
  const { before: after, skip, limit, scan_limit } = page;
  const { others, ...lookup } = planScan(filter);
  const options = { skip, limit, projection: LISTED };
  return scanJobs<ListedJob>(collections, { ...lookup, order: -1, after, scan_limit }, conditionsOf(others), options);
}

/**
 * Counts the jobs that match the filter. Examines only about `maxCount` jobs: the newest ones with the requested status
 * and time range. If dead jobs are sorted by `closed_at`, the index also restricts these jobs to the requested target.
 */
export async function countJobs(collections: JobsCollections, filter: JobFilter, maxCount: number): Promise<Api.Count> {
  const { others, ...lookup } = planScan(filter);
  const scan = { ...lookup, order: -1, scan_limit: maxCount + 1 } as const;
  const { count, scanned_to } = await countInScan(collections, scan, conditionsOf(others));
  return { count: Math.min(count, maxCount), at_least: scanned_to !== undefined };
}

export async function findDetail({ jobs }: JobsCollections, _id: Types.ObjectId): Promise<JobDoc | undefined> {
  return (await jobs.findOne({ _id }, { projection: INTERNAL })) ?? undefined;
}

/** Checks whether the target has a waiting or dead job. Used for targets that are not registered on this pod. */
export async function isTargetUsed({ jobs }: JobsCollections, target: string): Promise<boolean> {
  // Each query sorts in the order of its index, so that the server stops at the first match.
  const queries: { filter: mongo.Filter<JobDoc>; sort: mongo.Sort; hint: string }[] = [
    {
      filter: { status: 'PENDING', lane: 'fast', target },
      sort: { partition: 1, order_key: 1, version: 1, _id: 1 },
      hint: 'in_order',
    },
    {
      filter: { status: 'PENDING', lane: 'long', target },
      sort: { priority: -1, next_run_at: 1, _id: 1 },
      hint: 'due_long',
    },
    { filter: { status: 'DEAD', target }, sort: { closed_at: -1, _id: -1 }, hint: 'dead_by_target' },
  ];
  for (const { filter, sort, hint } of queries) {
    if (await jobs.findOne(filter, { projection: { _id: 1 }, sort, hint })) return true;
  }
  return false;
}

/**
 * Chooses an index (`hint`) that has the sort order of the list. Splits the filter into the conditions that this index
 * covers (`range`) and the unindexed conditions (`others`).
 */
function planScan({
  from,
  to,
  sort,
  ...conditions
}: JobFilter): Pick<BoundedScan, 'range' | 'hint' | 'by' | 'without'> & { others: JobConditions } {
  const { status, target, ...rest } = conditions;
  if (sortedBy({ status, sort }) === 'closed_at') {
    const closed_at = timeRangeFilter(from, to);
    const range = { ...conditionsOf({ status, target }), ...(closed_at && { closed_at }) };
    return { range, hint: target === undefined ? 'dead_by_time' : 'dead_by_target', by: 'closed_at', others: rest };
  }
  const _id = timeRangeFilter(from, to) && idsWithin(from, to);
  const range = { ...conditionsOf({ status }), ...(_id && { _id }) };
  const without = rest.key === undefined || status === 'DEAD' ? undefined : WAITING_FAST;
  return { range, hint: status === undefined ? '_id_' : 'admin', others: { target, ...rest }, without };
}

/** Converts a time range to an `_id` range. An ObjectId starts with its creation time in seconds. */
function idsWithin(from: Date | undefined, to: Date | undefined): { $gte?: Types.ObjectId; $lt?: Types.ObjectId } {
  const firstIdAt = (time: Date): Types.ObjectId => mongo.ObjectId.createFromTime(Math.floor(time.getTime() / 1000));
  return { ...(from && { $gte: firstIdAt(from) }), ...(to && { $lt: firstIdAt(to) }) };
}
