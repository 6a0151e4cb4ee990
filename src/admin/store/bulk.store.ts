/**
 * Bulk actions on DEAD rows, in slices, so that no transaction grows with the backlog. A slice is read before its
 * transaction. The transaction changes only rows that are still DEAD, by the death that was read: what another admin has
 * changed meanwhile is not counted.
 */
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { ClientSession, mongo, Types } from 'mongoose';
import { revival } from '../../jobs/store/job_change.store.js';
import { countWithin, findWithin, type Found, type Look, type Place } from './bounded_scan.store.js';
import { BY_ID, deleteJobs, filtersByTarget, updateJobs } from '../../jobs/store/by_target.store.js';
import type { HostCollections, JobsCollections } from '../../jobs/store/collections.js';
import { conditionsOf, within, type JobConditions } from '../../jobs/store/job_filter.store.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

export interface DeadFilter extends Omit<JobConditions, 'status' | 'lane'> {
  readonly ids?: readonly Types.ObjectId[] | undefined;
  /** Went DEAD at or after this time. */
  readonly from?: Date | undefined;
  /** Went DEAD before this time. */
  readonly to: Date;
}

const SLICE = {
  _id: 1,
  code: 1,
  target: 1,
  lane: 1,
  partition: 1,
  key: 1,
  dedupe_key: 1,
  version: 1,
  order_key: 1,
  holds_key: 1,
  status: 1,
  attempts: 1,
  last_error: 1,
  closed_at: 1,
  start_before: 1,
} as const;
export type SliceRow = Pick<JobDoc, keyof typeof SLICE>;
/** A row by the death that was read. */
type DeadRow = Pick<JobDoc, '_id' | 'target' | 'closed_at'>;

/**
 * The next rows behind `after`, in the order of their death. Conditions that no index covers are checked on `look` rows
 * only, so a slice may be short or empty and still have a `looked_to` to go on from.
 */
export async function readSlice(
  collections: JobsCollections,
  filter: DeadFilter,
  { after, limit, look }: { after?: Place | undefined; limit: number; look: number },
): Promise<Found<SliceRow>> {
  if (filter.ids) return readNamed(collections, filter, filter.ids, { after, limit });
  const { others, ...range } = byIndex(filter);
  const deads = { ...range, order: 1, behind: after, look } as const;
  return findWithin<SliceRow>(collections, deads, others, { limit, projection: SLICE });
}

async function readNamed(
  { jobs }: JobsCollections,
  filter: DeadFilter,
  ids: readonly Types.ObjectId[],
  { after, limit }: { after?: Place | undefined; limit: number },
): Promise<Found<SliceRow>> {
  const conditions = { ...deadRows(filter), _id: { $in: [...ids], ...(after && { $gt: after._id }) } };
  const rows = await jobs.find(conditions, { projection: SLICE, sort: { _id: 1 }, ...oneBatch(limit) }).toArray();
  return { rows, ...(rows.length === limit && { looked_to: { _id: rows.at(-1)!._id } }) };
}

/** How many of the next `look` rows match, and where to go on. */
export async function countDead(
  collections: JobsCollections,
  filter: DeadFilter,
  { after, look }: { after?: Place | undefined; look: number },
): Promise<{ count: number; looked_to?: Place }> {
  const { ids } = filter;
  if (ids) return { count: await collections.jobs.countDocuments({ ...deadRows(filter), _id: { $in: [...ids] } }) };
  const { others, ...range } = byIndex(filter);
  return countWithin(collections, { ...range, order: 1, behind: after, look }, others);
}

/** Answers the rows that this call made to wait again, as they were. `dueAt`: when the n-th of `seen` comes due. */
export async function reviveSlice(
  session: ClientSession,
  collections: HostCollections,
  seen: readonly DeadRow[],
  now: Date,
  dueAt: (index: number) => Date = () => now,
): Promise<SliceRow[]> {
  const rows = await stillDead(session, collections, seen);
  const together = new Map<number, DeadRow[]>();
  seen.forEach((row, index) => {
    const at = dueAt(index).getTime();
    together.set(at, [...(together.get(at) ?? []), row]);
  });
  for (const [at, some] of together) {
    await updateJobs(collections.jobs, filtersByTarget(some, deadOf(some)), revival(now, new Date(at)), { session });
  }
  return rows;
}

/** Answers the rows that this call removed. */
export async function removeSlice(
  session: ClientSession,
  collections: HostCollections,
  seen: readonly DeadRow[],
): Promise<SliceRow[]> {
  const rows = await stillDead(session, collections, seen);
  await deleteJobs(collections.jobs, filtersByTarget(seen, deadOf(seen)), { session });
  return rows;
}

const WAITING = { ...SLICE, priority: 1, next_run_at: 1, outcome_token: 1, created_at: 1, retried_at: 1 } as const;
export type WaitingRow = Pick<JobDoc, keyof typeof WAITING>;

export async function findWaiting({ jobs }: JobsCollections, ids: readonly Types.ObjectId[]): Promise<WaitingRow[]> {
  return jobs.find({ _id: { $in: [...ids] }, status: 'PENDING' }, { projection: WAITING }).toArray();
}

/** Removes those of the rows that still wait, and answers them as they were. */
export async function removeWaiting(
  session: ClientSession,
  { jobs }: HostCollections,
  ids: readonly Types.ObjectId[],
): Promise<WaitingRow[]> {
  const waiting = { _id: { $in: [...ids] }, status: 'PENDING' } as const;
  const rows = await jobs.find(waiting, { session, projection: WAITING, sort: { _id: 1 } }).toArray();
  await deleteJobs(jobs, filtersByTarget(rows, { status: 'PENDING' }), { session });
  return rows;
}

/** One that was retried since and died again may have arrived: whoever wants it retried has to see that first. */
const deadOf = (seen: readonly DeadRow[]) =>
  ({
    _id: { $in: seen.map(({ _id }) => _id) },
    status: 'DEAD',
    closed_at: { $in: seen.map(({ closed_at }) => closed_at!) },
  }) as const;

/** The write that follows changes exactly these rows: one that changed since conflicts, and the transaction runs again. */
function stillDead(session: ClientSession, { jobs }: HostCollections, seen: readonly DeadRow[]): Promise<SliceRow[]> {
  return jobs.find(deadOf(seen), { session, projection: SLICE, sort: { _id: 1 }, ...BY_ID }).toArray();
}

/** Splits a filter: the index `hint` covers `range` in the order of death, `others` is the rest. */
function byIndex({ target, from, to, ids: _, ...rest }: DeadFilter): Pick<Look, 'range' | 'hint' | 'by'> & {
  others: mongo.Filter<JobDoc>;
} {
  const range = { ...conditionsOf({ status: 'DEAD', target }), closed_at: within(from, to)! };
  const hint = target === undefined ? 'dead_by_time' : 'dead_by_target';
  return { range, hint, by: 'closed_at', others: conditionsOf(rest) };
}

function deadRows({ from, to, ids: _, ...rest }: DeadFilter): mongo.Filter<JobDoc> {
  return { ...conditionsOf({ status: 'DEAD', ...rest }), closed_at: within(from, to)! };
}
