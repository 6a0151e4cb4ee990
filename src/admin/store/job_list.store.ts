/** What admins read of `jobs`. Only `findDetail` answers a payload. */
import { mongo, type Types } from 'mongoose';
import type { JobStatus } from '../../jobs/jobs.types.js';
import { countWithin, findWithin, type Found, type Look, type Place } from './bounded_scan.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import { conditionsOf, within, type JobConditions } from '../../jobs/store/job_filter.store.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';
import { INTERNAL, LISTED, type ListedJob } from '../../jobs/store/projections.js';

/** Conditions of a list. */
export interface JobFilter extends JobConditions {
  readonly status?: JobStatus | undefined;
  /** Of the time that the list is sorted by; for `created_at` to the second. */
  readonly from?: Date | undefined;
  readonly to?: Date | undefined;
  /** Default: DEAD rows by their death, all others by their creation. */
  readonly sort?: 'created_at' | 'closed_at' | undefined;
}

export const sortedBy = ({ status, sort }: Pick<JobFilter, 'status' | 'sort'>): 'created_at' | 'closed_at' =>
  sort ?? (status === 'DEAD' ? 'closed_at' : 'created_at');

export interface BoundedCount {
  readonly count: number;
  /** There may be more: the count stopped at its limit. */
  readonly at_least: boolean;
}

/** Waiting rows of the fast lane: those of one key are found by blocked_keys.store.ts. */
const WAITING_FAST = { status: 'PENDING', lane: 'fast' } as const;

/**
 * Newest first, from behind the row `before`. Conditions that no index covers are checked on `look` rows only, so a page
 * may be short or empty and still have a `looked_to` to go on from.
 */
export async function listJobs(
  collections: JobsCollections,
  filter: JobFilter,
  page: { before?: Place | undefined; skip: number; limit: number; look: number },
): Promise<Found<ListedJob>> {
  const { before: behind, skip, limit, look } = page;
  const { others, ...lookup } = byIndex(filter);
  const options = { skip, limit, projection: LISTED };
  return findWithin<ListedJob>(collections, { ...lookup, order: -1, behind, look }, conditionsOf(others), options);
}

/** Rows that match, among the newest `most` of their status (and of their target, for DEAD rows). */
export async function countJobs(collections: JobsCollections, filter: JobFilter, most: number): Promise<BoundedCount> {
  const { others, ...lookup } = byIndex(filter);
  const look = { ...lookup, order: -1, look: most + 1 } as const;
  const { count, looked_to } = await countWithin(collections, look, conditionsOf(others));
  return { count: Math.min(count, most), at_least: looked_to !== undefined };
}

export async function findDetail({ jobs }: JobsCollections, _id: Types.ObjectId): Promise<JobDoc | undefined> {
  return (await jobs.findOne({ _id }, { projection: INTERNAL })) ?? undefined;
}

/** Does a waiting or DEAD row name this target? For targets that this pod does not know. */
export async function isTargetUsed({ jobs }: JobsCollections, target: string): Promise<boolean> {
  // Each sorted as its index is, so that the server stops at the first row.
  const ends: { filter: mongo.Filter<JobDoc>; sort: mongo.Sort; hint: string }[] = [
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
  for (const { filter, sort, hint } of ends) {
    if (await jobs.findOne(filter, { projection: { _id: 1 }, sort, hint })) return true;
  }
  return false;
}

/** Splits a filter: the index `hint` covers `range` in the order of the list, `others` is the rest. */
function byIndex({
  from,
  to,
  sort,
  ...conditions
}: JobFilter): Pick<Look, 'range' | 'hint' | 'by' | 'without'> & { others: JobConditions } {
  const { status, target, ...rest } = conditions;
  if (sortedBy({ status, sort }) === 'closed_at') {
    const closed_at = within(from, to);
    const range = { ...conditionsOf({ status, target }), ...(closed_at && { closed_at }) };
    return { range, hint: target === undefined ? 'dead_by_time' : 'dead_by_target', by: 'closed_at', others: rest };
  }
  const _id = within(from, to) && idsWithin(from, to);
  const range = { ...conditionsOf({ status }), ...(_id && { _id }) };
  const without = rest.key === undefined || status === 'DEAD' ? undefined : WAITING_FAST;
  return { range, hint: status === undefined ? '_id_' : 'admin', others: { target, ...rest }, without };
}

/** An id begins with the second in which it was made. */
function idsWithin(from: Date | undefined, to: Date | undefined): { $gte?: Types.ObjectId; $lt?: Types.ObjectId } {
  const firstOf = (time: Date): Types.ObjectId => mongo.ObjectId.createFromTime(Math.floor(time.getTime() / 1000));
  return { ...(from && { $gte: firstOf(from) }), ...(to && { $lt: firstOf(to) }) };
}
