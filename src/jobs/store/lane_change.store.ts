/**
 * Brings waiting rows into the lane that their target has now. Each write names the lane that the row leaves: a row that
 * was claimed meanwhile stays, and two pods may move the same rows. If a reply is lost, the next call finds what is left.
 */
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { ClientSession, mongo, Types } from 'mongoose';
import type { JobLane } from '../jobs.types.js';
import { filtersByTarget, updateJobs, type JobKey } from './by_target.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { CellId } from './fast_lane.store.js';
import type { JobDoc } from './jobs.schema.js';
import { findLockedAmong, type PlacedChange } from './row_change.store.js';

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;
const PENDING_LONG = { status: 'PENDING', lane: 'long' } as const;
const IN_ORDER = { order_key: 1, version: 1, _id: 1 } as const;

/** Which of these targets have waiting rows in this lane? One query, and one more for each that has. */
export async function findWaitingIn(
  { jobs }: JobsCollections,
  lane: JobLane,
  targets: readonly string[],
): Promise<string[]> {
  const order: mongo.FindOptions =
    lane === 'fast'
      ? { sort: { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 }, hint: 'in_order' }
      : { sort: { target: 1, priority: -1, next_run_at: 1, _id: 1 }, hint: 'due_long' };
  const found: string[] = [];
  for (let left = targets; left.length > 0;) {
    const filter = { status: 'PENDING', lane, target: { $in: [...left] } } as const;
    const row = await jobs.findOne(filter, { projection: { _id: 0, target: 1 }, ...order });
    if (!row) break;
    found.push(row.target);
    left = left.filter((name) => name !== row.target);
  }
  return found;
}

/**
 * Moves up to `limit` rows, the most urgent first, and answers how many it found, and which of them somebody else's
 * transaction holds. RUNNING rows stay until they end.
 */
export async function toFastLane(
  collections: JobsCollections,
  target: string,
  { limit, except }: Pick<Slice, 'limit' | 'except'>,
): Promise<{ found: number; locked: readonly Types.ObjectId[] }> {
  const options = {
    projection: { target: 1 },
    sort: { priority: -1, next_run_at: 1, _id: 1 },
    hint: 'due_long',
  } as const;
  const others = except.length > 0 && { _id: { $nin: [...except] } };
  const waiting = { ...PENDING_LONG, target, ...others };
  const rows = await collections.jobs.find(waiting, { ...options, ...oneBatch(limit) }).toArray();
  if (rows.length === 0) return { found: 0, locked: [] };
  const { locked } = await collections.writer.writeBatch(rows, (some, timeout) => setFast(collections, some, timeout));
  return { found: rows.length, locked: locked.map(({ _id }) => _id) };
}

export async function bringToFastLane(collections: JobsCollections, rows: readonly JobKey[]): Promise<void> {
  await collections.writer.write((options) => setFast(collections, rows, options));
}

const setFast = ({ jobs }: JobsCollections, rows: readonly JobKey[], options: mongo.UpdateOptions): Promise<number> =>
  updateJobs(jobs, filtersByTarget(rows, PENDING_LONG), { $set: { lane: 'fast' } }, options);

export async function readPlaces(
  { jobs }: JobsCollections,
  ids: readonly Types.ObjectId[],
): Promise<Omit<PlacedChange, 'token'>[]> {
  const projection = { target: 1, partition: 1, order_key: 1, version: 1 } as const;
  return jobs.find({ _id: { $in: [...ids] } }, { projection }).toArray();
}

/** The first partition, from this one on, in which rows of the target wait in the fast lane. */
export async function findPartitionToLeave(
  { jobs }: JobsCollections,
  target: string,
  from: number,
): Promise<number | undefined> {
  const first = await jobs.findOne(
    { ...PENDING_FAST, target, partition: { $gte: from } },
    { projection: { _id: 0, partition: 1 }, sort: { partition: 1, ...IN_ORDER }, hint: 'in_order' },
  );
  return first?.partition;
}

export interface Slice extends CellId {
  readonly limit: number;
  /** These rows stay. */
  readonly except: readonly Types.ObjectId[];
}

type LeavingRow = Pick<JobDoc, '_id' | 'target' | 'order_key' | 'version'>;

async function readSlice(
  { jobs }: JobsCollections,
  { target, partition, limit, except }: Slice,
  options: { readonly session?: ClientSession } = {},
): Promise<LeavingRow[]> {
  const projection = { target: 1, order_key: 1, version: 1 } as const;
  return jobs
    .find(
      { ...PENDING_FAST, target, partition, _id: { $nin: [...except] } },
      { ...options, projection, sort: IN_ORDER, ...oneBatch(limit), hint: 'in_order' },
    )
    .toArray();
}

/** Locks all rows that it answers, until the transaction ends. */
export async function toLongLane(
  session: ClientSession,
  collections: HostCollections,
  slice: Slice,
): Promise<LeavingRow[]> {
  const rows = await readSlice(collections, slice, { session });
  await updateJobs(collections.jobs, filtersByTarget(rows, PENDING_FAST), { $set: { lane: 'long' } }, { session });
  return rows;
}

/** Those of the slice that somebody else's transaction holds: only a write tells. */
export async function findLocked(collections: JobsCollections, slice: Slice): Promise<readonly Types.ObjectId[]> {
  const locked = await findLockedAmong(collections, await readSlice(collections, slice));
  return locked.map(({ _id }) => _id);
}

/** For rows that the same transaction has moved, and that may be on their way. */
export async function backToFastLane(
  session: ClientSession,
  collections: HostCollections,
  rows: readonly JobKey[],
): Promise<void> {
  await setFast(collections, rows, { session });
}
