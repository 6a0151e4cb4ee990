/**
 * Reads waiting fast-lane jobs by ordering key. Each query reads a limited index range, so its cost does not depend on
 * the size of the backlog.
 */
import type * as Api from '../contract/index.js';
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { mongo } from 'mongoose';
import { LISTED, type ListedJob } from '../../jobs/store/projections.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

/** The fields needed to determine why a job is waiting. */
export const WAIT_REASON_FIELDS = {
  _id: 1,
  target: 1,
  code: 1,
  partition: 1,
  key: 1,
  order_key: 1,
  version: 1,
  attempts: 1,
  crashes: 1,
  run_at: 1,
  next_run_at: 1,
  retried_at: 1,
  last_error: 1,
} as const;
export type WaitingKeyJob = Pick<JobDoc, keyof typeof WAIT_REASON_FIELDS>;

export interface KeyFilter {
  readonly key: string;
  readonly partition: number;
  /** The targets that may have jobs with this key. Each costs one index seek. */
  readonly targets: readonly string[];
  readonly code?: string | undefined;
}

export type JobPosition = Pick<JobDoc, 'target' | 'version' | '_id'>;

/** Lists the waiting jobs of one key, sorted by target and then in run order. */
export async function listWaitingByKey(
  { jobs }: JobsCollections,
  key: KeyFilter,
  { after, skip, limit }: { after?: JobPosition | undefined; skip: number; limit: number },
): Promise<ListedJob[]> {
  const sort = { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 } as const;
  const options = { projection: LISTED, sort, skip, ...oneBatch(limit), hint: 'in_order' };
  return jobs.find<ListedJob>({ ...waitingFilter(key), ...(after && afterFilter(after)) }, options).toArray();
}

export async function countWaitingByKey(
  { jobs }: JobsCollections,
  key: KeyFilter,
  maxCount: number,
): Promise<Api.Count> {
  const count = await jobs.countDocuments(waitingFilter(key), { limit: maxCount + 1, hint: 'in_order' });
  return { count: Math.min(count, maxCount), at_least: count > maxCount };
}

function waitingFilter({ key, partition, targets, code }: KeyFilter): mongo.Filter<JobDoc> {
  const indexPrefix = { target: { $in: [...targets] }, partition: { $eq: partition }, order_key: { $eq: key } };
  return {
    status: 'PENDING',
    lane: 'fast',
    ...indexPrefix,
    key: { $eq: key },
    ...(code !== undefined && { code: { $eq: code } }),
  };
}

function afterFilter({ target, version, _id }: JobPosition): mongo.Filter<JobDoc> {
  const sameTarget = [{ version: { $gt: version } }, { version, _id: { $gt: _id } }];
  return { $or: [{ target: { $gt: target } }, ...sameTarget.map((more) => ({ target: { $eq: target }, ...more }))] };
}

/** The last ordering key that a scan has read. The next scan continues after it. */
export interface KeyPosition {
  readonly target: string;
  readonly partition: number;
  readonly order_key: string;
}

/**
 * Reads waiting jobs in index order, which is by target, partition and ordering key. The `after` parameter is the last
 * key that was already read. The `only` parameter restricts the scan to one target.
 *
 * The function sends up to three queries: for the rest of the current partition, for the later partitions of the
 * current target, and for the later targets.
 */
export async function readKeysAfter(
  { jobs }: JobsCollections,
  { after, only, limit }: { after?: KeyPosition | undefined; only?: string | undefined; limit: number },
): Promise<WaitingKeyJob[]> {
  const docs: WaitingKeyJob[] = [];
  for (const range of rangesAfter(after, only)) {
    if (docs.length === limit) break;
    const found = await jobs
      .find(
        { status: 'PENDING', lane: 'fast', ...range },
        {
          projection: WAIT_REASON_FIELDS,
          sort: { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 },
          ...oneBatch(limit - docs.length),
          hint: 'in_order',
        },
      )
      .toArray();
    docs.push(...found);
  }
  return docs;
}

function rangesAfter(after: KeyPosition | undefined, only: string | undefined): mongo.Filter<JobDoc>[] {
  if (!after) return [{ target: only === undefined ? { $gt: '' } : { $eq: only } }];
  const { target, partition, order_key } = after;
  return [
    { target: { $eq: target }, partition: { $eq: partition }, order_key: { $gt: order_key } },
    // Use `$gte` with the next possible value. With `$gt`, the server may scan every job of the current partition or
    // target.
    { target: { $eq: target }, partition: { $gte: partition + 1 } },
    ...(only === undefined ? [{ target: { $gte: `${target}\u0001` } }] : []),
  ];
}

/** Checks whether the target has a waiting fast-lane job that is not due yet. */
export async function hasJobsDueLater(
  { jobs }: JobsCollections,
  { target, partitions, now }: { target: string; partitions: readonly number[]; now: Date },
): Promise<boolean> {
  const cells = {
    status: 'PENDING',
    lane: 'fast',
    target: { $eq: target },
    partition: { $in: [...partitions] },
  } as const;
  const sort = { target: 1, partition: 1, next_run_at: 1, _id: 1 } as const;
  const options = { projection: { _id: 0, partition: 1 }, sort, ...oneBatch(1), hint: 'due_fast' };
  return (await jobs.find({ ...cells, next_run_at: { $gt: now } }, options).toArray()).length > 0;
}
