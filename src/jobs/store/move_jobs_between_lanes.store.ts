/**
 * Moves waiting jobs to their target's current lane. An update matches only jobs that are still waiting in the old
 * lane. So a job that a pod has just claimed stays in its lane, and two pods can safely move the same jobs
 * concurrently. If MongoDB's response is lost, the next call moves the remaining jobs.
 */
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { ClientSession, mongo, Types } from 'mongoose';
import type { JobLane } from '../jobs.types.js';
import { filtersByTarget, updateJobs, type JobKey } from './writes_by_shard_key.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { CellId } from './fast_lane.store.js';
import type { JobDoc } from './jobs.schema.js';
import { findLockedAmong, type PartitionedJobChange } from './block_jobs_being_updated.store.js';

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;
const PENDING_LONG = { status: 'PENDING', lane: 'long' } as const;
const IN_ORDER = { order_key: 1, version: 1, _id: 1 } as const;

/** Returns the targets that have waiting jobs in `lane`. Costs one query, plus one per target found. */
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
  for (let remaining = targets; remaining.length > 0;) {
    const filter = { status: 'PENDING', lane, target: { $in: [...remaining] } } as const;
    const doc = await jobs.findOne(filter, { projection: { _id: 0, target: 1 }, ...order });
    if (!doc) break;
    found.push(doc.target);
    remaining = remaining.filter((name) => name !== doc.target);
  }
  return found;
}

/**
 * Moves up to `limit` waiting jobs to the fast lane, most urgent first. Returns how many jobs it found, and the ids of
 * those that another transaction has locked. Running jobs stay in the long lane until they finish.
 */
export async function moveSliceToFastLane(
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
  const docs = await collections.jobs.find(waiting, { ...options, ...oneBatch(limit) }).toArray();
  if (docs.length === 0) return { found: 0, locked: [] };
  const { locked } = await collections.writer.writeBatch(docs, (subset, timeout) =>
    setFast(collections, subset, timeout),
  );
  return { found: docs.length, locked: locked.map(({ _id }) => _id) };
}

export async function moveJobsToFastLane(collections: JobsCollections, docs: readonly JobKey[]): Promise<void> {
  await collections.writer.write((options) => setFast(collections, docs, options));
}

const setFast = ({ jobs }: JobsCollections, docs: readonly JobKey[], options: mongo.UpdateOptions): Promise<number> =>
  updateJobs(jobs, filtersByTarget(docs, PENDING_LONG), { $set: { lane: 'fast' } }, options);

export async function readOrderingFields(
  { jobs }: JobsCollections,
  ids: readonly Types.ObjectId[],
): Promise<Omit<PartitionedJobChange, 'token'>[]> {
  const projection = { target: 1, partition: 1, order_key: 1, version: 1 } as const;
  return jobs.find({ _id: { $in: [...ids] } }, { projection }).toArray();
}

/** Returns the first partition, starting at `from`, in which the target has waiting fast-lane jobs. */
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
  /** Ids of jobs that must not be moved. */
  readonly except: readonly Types.ObjectId[];
}

type LeavingJob = Pick<JobDoc, '_id' | 'target' | 'order_key' | 'version'>;

async function readSlice(
  { jobs }: JobsCollections,
  { target, partition, limit, except }: Slice,
  options: { readonly session?: ClientSession } = {},
): Promise<LeavingJob[]> {
  const projection = { target: 1, order_key: 1, version: 1 } as const;
  return jobs
    .find(
      { ...PENDING_FAST, target, partition, _id: { $nin: [...except] } },
      { ...options, projection, sort: IN_ORDER, ...oneBatch(limit), hint: 'in_order' },
    )
    .toArray();
}

/** Moves a batch of waiting jobs to the long lane and returns them. They stay locked until the transaction ends. */
export async function moveSliceToLongLane(
  session: ClientSession,
  collections: HostCollections,
  slice: Slice,
): Promise<LeavingJob[]> {
  const docs = await readSlice(collections, slice, { session });
  await updateJobs(collections.jobs, filtersByTarget(docs, PENDING_FAST), { $set: { lane: 'long' } }, { session });
  return docs;
}

/** Reads the next batch of jobs to move, and returns the ids of those that another transaction has locked. */
export async function findLocked(collections: JobsCollections, slice: Slice): Promise<readonly Types.ObjectId[]> {
  const locked = await findLockedAmong(collections, await readSlice(collections, slice));
  return locked.map(({ _id }) => _id);
}

/**
 * Undoes a move to the long lane within the same transaction, for jobs that turned out to be running in the fast lane.
 */
export async function revertToFastLane(
  session: ClientSession,
  collections: HostCollections,
  docs: readonly JobKey[],
): Promise<void> {
  await setFast(collections, docs, { session });
}
