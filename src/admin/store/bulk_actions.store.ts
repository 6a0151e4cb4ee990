/**
 * The database operations of bulk actions. A bulk action works in batches, so that its transactions stay small.
 *
 * A batch of dead jobs is read before its transaction starts, so another admin may change a job in between. The
 * transaction therefore changes and counts only the jobs that are still DEAD and still have the same `closed_at`.
 */
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { ClientSession, mongo, Types } from 'mongoose';
import { buildRetryUpdate } from '../../jobs/store/admin_job_actions.store.js';
import {
  countInScan,
  scanJobs,
  type ScanResult,
  type BoundedScan,
  type ScanPosition,
} from './limited_job_scan.store.js';
import { BY_ID, deleteJobs, filtersByTarget, updateJobs } from '../../jobs/store/writes_by_shard_key.store.js';
import type { HostCollections, JobsCollections } from '../../jobs/store/collections.js';
import { conditionsOf, timeRangeFilter, type JobConditions } from '../../jobs/store/job_filter.store.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

export interface DeadFilter extends Omit<JobConditions, 'status' | 'lane'> {
  readonly ids?: readonly Types.ObjectId[] | undefined;
  /** Matches jobs that became DEAD at or after this time. */
  readonly from?: Date | undefined;
  /** Matches jobs that became DEAD before this time. */
  readonly to: Date;
}

const BATCH_FIELDS = {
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
export type BulkJob = Pick<JobDoc, keyof typeof BATCH_FIELDS>;
/** Identifies one failure of a job. A job can become DEAD more than once, and `closed_at` differs each time. */
type DeadJobRef = Pick<JobDoc, '_id' | 'target' | 'closed_at'>;

/**
 * Reads the next batch of dead jobs, oldest failure first. If the filter has conditions that no index supports, at most
 * `scan_limit` jobs are examined. A batch can therefore be short or empty although more jobs match. If the result has
 * `scanned_to`, continue from that position.
 */
export async function readDeadBatch(
  collections: JobsCollections,
  filter: DeadFilter,
  { after, limit, scan_limit }: { after?: ScanPosition | undefined; limit: number; scan_limit: number },
): Promise<ScanResult<BulkJob>> {
  if (filter.ids) return readByIds(collections, filter, filter.ids, { after, limit });
  const { others, ...range } = planScan(filter);
  const scan = { ...range, order: 1, after, scan_limit } as const;
  return scanJobs<BulkJob>(collections, scan, others, { limit, projection: BATCH_FIELDS });
}

async function readByIds(
  { jobs }: JobsCollections,
  filter: DeadFilter,
  ids: readonly Types.ObjectId[],
  { after, limit }: { after?: ScanPosition | undefined; limit: number },
): Promise<ScanResult<BulkJob>> {
  const conditions = { ...deadJobsFilter(filter), _id: { $in: [...ids], ...(after && { $gt: after._id }) } };
  const docs = await jobs
    .find(conditions, { projection: BATCH_FIELDS, sort: { _id: 1 }, ...oneBatch(limit) })
    .toArray();
  return { docs, ...(docs.length === limit && { scanned_to: { _id: docs.at(-1)!._id } }) };
}

/** Counts the matches among the next `scan_limit` dead jobs, and returns the position to continue from. */
export async function countDead(
  collections: JobsCollections,
  filter: DeadFilter,
  { after, scan_limit }: { after?: ScanPosition | undefined; scan_limit: number },
): Promise<{ count: number; scanned_to?: ScanPosition }> {
  const { ids } = filter;
  if (ids)
    return { count: await collections.jobs.countDocuments({ ...deadJobsFilter(filter), _id: { $in: [...ids] } }) };
  const { others, ...range } = planScan(filter);
  return countInScan(collections, { ...range, order: 1, after, scan_limit }, others);
}

/** Makes dead jobs PENDING and returns their previous state. `dueAt(i)` is the new due time of `batch[i]`. */
export async function retryDeadBatch(
  session: ClientSession,
  collections: HostCollections,
  batch: readonly DeadJobRef[],
  now: Date,
  dueAt: (index: number) => Date = () => now,
): Promise<BulkJob[]> {
  const docs = await findStillDead(session, collections, batch);
  const byDueTime = new Map<number, DeadJobRef[]>();
  batch.forEach((job, index) => {
    const at = dueAt(index).getTime();
    byDueTime.set(at, [...(byDueTime.get(at) ?? []), job]);
  });
  for (const [at, group] of byDueTime) {
    await updateJobs(
      collections.jobs,
      filtersByTarget(group, sameFailureFilter(group)),
      buildRetryUpdate(now, new Date(at)),
      {
        session,
      },
    );
  }
  return docs;
}

/** Deletes the jobs that are still DEAD and returns them. */
export async function removeDeadBatch(
  session: ClientSession,
  collections: HostCollections,
  batch: readonly DeadJobRef[],
): Promise<BulkJob[]> {
  const docs = await findStillDead(session, collections, batch);
  await deleteJobs(collections.jobs, filtersByTarget(batch, sameFailureFilter(batch)), { session });
  return docs;
}

const WAITING_FIELDS = {
  ...BATCH_FIELDS,
  priority: 1,
  next_run_at: 1,
  outcome_token: 1,
  created_at: 1,
  retried_at: 1,
} as const;
export type WaitingBulkJob = Pick<JobDoc, keyof typeof WAITING_FIELDS>;

export async function findWaiting(
  { jobs }: JobsCollections,
  ids: readonly Types.ObjectId[],
): Promise<WaitingBulkJob[]> {
  return jobs.find({ _id: { $in: [...ids] }, status: 'PENDING' }, { projection: WAITING_FIELDS }).toArray();
}

/** Deletes the jobs that are still PENDING and returns them. */
export async function removeWaiting(
  session: ClientSession,
  { jobs }: HostCollections,
  ids: readonly Types.ObjectId[],
): Promise<WaitingBulkJob[]> {
  const waiting = { _id: { $in: [...ids] }, status: 'PENDING' } as const;
  const docs = await jobs.find(waiting, { session, projection: WAITING_FIELDS, sort: { _id: 1 } }).toArray();
  await deleteJobs(jobs, filtersByTarget(docs, { status: 'PENDING' }), { session });
  return docs;
}

/**
 * Matches the jobs of the batch that are still DEAD with the same `closed_at`. This excludes a job that was retried and
 * became DEAD again after the batch was read. Its new attempt may have reached the receiver, so the admin must review
 * the new failure first.
 */
const sameFailureFilter = (batch: readonly DeadJobRef[]) =>
  ({
    _id: { $in: batch.map(({ _id }) => _id) },
    status: 'DEAD',
    closed_at: { $in: batch.map(({ closed_at }) => closed_at!) },
  }) as const;

/**
 * Reads the jobs of the batch that are still DEAD. The caller can then change exactly these jobs in the same
 * transaction. If another writer changes one of them first, MongoDB reports a write conflict and the transaction is
 * retried.
 */
function findStillDead(
  session: ClientSession,
  { jobs }: HostCollections,
  batch: readonly DeadJobRef[],
): Promise<BulkJob[]> {
  return jobs
    .find(sameFailureFilter(batch), { session, projection: BATCH_FIELDS, sort: { _id: 1 }, ...BY_ID })
    .toArray();
}

/**
 * Chooses an index (`hint`) that is sorted by `closed_at`. Splits the filter into the conditions that this index covers
 * (`range`) and the unindexed conditions (`others`).
 */
function planScan({ target, from, to, ids: _, ...rest }: DeadFilter): Pick<BoundedScan, 'range' | 'hint' | 'by'> & {
  others: mongo.Filter<JobDoc>;
} {
  const range = { ...conditionsOf({ status: 'DEAD', target }), closed_at: timeRangeFilter(from, to)! };
  const hint = target === undefined ? 'dead_by_time' : 'dead_by_target';
  return { range, hint, by: 'closed_at', others: conditionsOf(rest) };
}

function deadJobsFilter({ from, to, ids: _, ...rest }: DeadFilter): mongo.Filter<JobDoc> {
  return { ...conditionsOf({ status: 'DEAD', ...rest }), closed_at: timeRangeFilter(from, to)! };
}
