/**
 * Reads waiting rows of the fast lane key by key, for the list of blocked keys. Each read is one range of the index
 * `in_order` and stops at its limit, however many rows wait.
 */
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { mongo } from 'mongoose';
import type { BoundedCount } from './job_list.store.js';
import { LISTED, type ListedJob } from '../../jobs/store/projections.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

/** What tells why a row waits. */
export const WAITING = {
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
export type WaitingRow = Pick<JobDoc, keyof typeof WAITING>;

export interface OneKey {
  readonly key: string;
  readonly partition: number;
  /** Names of the targets that may have rows of it: one seek each. */
  readonly targets: readonly string[];
  readonly code?: string | undefined;
}

export type RowPlace = Pick<JobDoc, 'target' | 'version' | '_id'>;

/** Waiting rows of one key, target by target in the order in which they run, however many other rows there are. */
export async function listWaitingOf(
  { jobs }: JobsCollections,
  key: OneKey,
  { after, skip, limit }: { after?: RowPlace | undefined; skip: number; limit: number },
): Promise<ListedJob[]> {
  const sort = { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 } as const;
  const options = { projection: LISTED, sort, skip, ...oneBatch(limit), hint: 'in_order' };
  return jobs.find<ListedJob>({ ...waitingOf(key), ...(after && behind(after)) }, options).toArray();
}

export async function countWaitingOf({ jobs }: JobsCollections, key: OneKey, most: number): Promise<BoundedCount> {
  const count = await jobs.countDocuments(waitingOf(key), { limit: most + 1, hint: 'in_order' });
  return { count: Math.min(count, most), at_least: count > most };
}

function waitingOf({ key, partition, targets, code }: OneKey): mongo.Filter<JobDoc> {
  const place = { target: { $in: [...targets] }, partition: { $eq: partition }, order_key: { $eq: key } };
  return {
    status: 'PENDING',
    lane: 'fast',
    ...place,
    key: { $eq: key },
    ...(code !== undefined && { code: { $eq: code } }),
  };
}

function behind({ target, version, _id }: RowPlace): mongo.Filter<JobDoc> {
  const sameTarget = [{ version: { $gt: version } }, { version, _id: { $gt: _id } }];
  return { $or: [{ target: { $gt: target } }, ...sameTarget.map((more) => ({ target: { $eq: target }, ...more }))] };
}

/** The last key that was looked at. */
export interface KeyPlace {
  readonly target: string;
  readonly partition: number;
  readonly order_key: string;
}

/**
 * Rows of the keys behind `after`, in index order; `only`: of this target. Takes up to three reads, because no single
 * range of the index holds them all.
 */
export async function readKeysBehind(
  { jobs }: JobsCollections,
  { after, only, limit }: { after?: KeyPlace | undefined; only?: string | undefined; limit: number },
): Promise<WaitingRow[]> {
  const rows: WaitingRow[] = [];
  for (const range of rangesBehind(after, only)) {
    if (rows.length === limit) break;
    const found = await jobs
      .find(
        { status: 'PENDING', lane: 'fast', ...range },
        {
          projection: WAITING,
          sort: { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 },
          ...oneBatch(limit - rows.length),
          hint: 'in_order',
        },
      )
      .toArray();
    rows.push(...found);
  }
  return rows;
}

function rangesBehind(after: KeyPlace | undefined, only: string | undefined): mongo.Filter<JobDoc>[] {
  if (!after) return [{ target: only === undefined ? { $gt: '' } : { $eq: only } }];
  const { target, partition, order_key } = after;
  return [
    { target: { $eq: target }, partition: { $eq: partition }, order_key: { $gt: order_key } },
    // `$gte` the next possible value: after `$gt` a server may scan all rows of this partition or target.
    { target: { $eq: target }, partition: { $gte: partition + 1 } },
    ...(only === undefined ? [{ target: { $gte: `${target}\u0001` } }] : []),
  ];
}

/** Does any row of the target come due after `now`? */
export async function hasLaterRows(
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
