/**
 * Defers and releases followers. If followers that may not run yet stayed due, every search for due keys would find
 * them again.
 */
import type { mongo, Types } from 'mongoose';
import type { BatchResult, LockWait, WriteOptions } from '../../common/mongo/store_writer.js';
import { filtersByTarget, updateJobs } from './by_target.store.js';
import type { JobsCollections } from './collections.js';
import type { CellId } from './fast_lane.store.js';
import type { JobDoc } from './jobs.schema.js';

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

export interface Head extends CellId {
  readonly _id: Types.ObjectId;
  readonly order_key: string;
  readonly version: number;
  readonly next_run_at: Date;
}

type Jobs = JobsCollections['jobs'];

/** Defers the due followers of these heads. `matched` is 0 if the next read would find the same keys. */
export function deferBehind<H extends Head>(
  { jobs, writer }: JobsCollections,
  heads: readonly H[],
  now: Date,
): Promise<BatchResult<H>> {
  const defer = async (some: readonly H[], options: WriteOptions): Promise<number> => {
    const deferred = await deferFollowers(jobs, some, now, options);
    // An admin may have cancelled a head since the page was read: its followers would wait for a job that is gone.
    const gone = await goneHeads(jobs, some, options);
    if (gone.length > 0) await release(jobs, gone, now, options);
    return deferred + gone.length;
  };
  return writer.writeBatch(heads, defer, 'fail_fast');
}

/**
 * Defers the due followers of these heads, and answers how many there were. Only the cell's owner does so. If it dies half
 * way, the next owner defers the rest.
 */
async function deferFollowers(jobs: Jobs, heads: readonly Head[], now: Date, options: WriteOptions): Promise<number> {
  const { matchedCount } = await jobs.bulkWrite(
    heads.map(({ _id, target, partition, order_key, version, next_run_at }) => ({
      updateMany: {
        filter: {
          ...PENDING_FAST,
          target,
          partition,
          order_key,
          version: { $gte: version },
          // An earlier one may have been committed, or brought back, since the head began to wait.
          $or: [{ version: { $gt: version } }, { _id: { $gt: _id } }],
          next_run_at: { $lte: now },
        },
        update: { $set: { next_run_at } },
        hint: 'in_order',
      },
    })),
    { ordered: false, ...options },
  );
  return matchedCount;
}

/**
 * Which of these heads hold their key no more? Ask after `deferFollowers`. An admin may be cancelling a waiting head, in a
 * transaction that releases the followers it sees deferred. If it does not see ours, they would wait for a head that is
 * gone. So every head is written here: a cancel that is under way conflicts with this write and starts again, and one
 * that came first shows as a missing head. By `$inc`, because MongoDB does not write an update that changes nothing,
 * and what is not written conflicts with nothing.
 */
async function goneHeads<H extends Head>(jobs: Jobs, heads: readonly H[], options: WriteOptions): Promise<H[]> {
  // One that comes due at another time by now holds nobody until the old one.
  const waiting: mongo.Filter<JobDoc> = {
    _id: { $in: heads.map(({ _id }) => _id) },
    $or: heads.flatMap(({ _id, next_run_at }) => [
      { _id, ...PENDING_FAST, next_run_at },
      { _id, lane: 'fast', holds_key: true },
    ]),
  };
  const matched = await updateJobs(jobs, filtersByTarget(heads, waiting), { $inc: { deferrals: 1 } }, options);
  if (matched === heads.length) return [];
  const there = await jobs.find(waiting, { projection: { _id: 1 } }).toArray();
  return heads.filter(({ _id }) => !there.some((row) => row._id.equals(_id)));
}

export interface KeyRef extends CellId {
  readonly order_key: string;
  /** The time of the head that is gone: followers deferred behind it wait for exactly this time. */
  readonly next_run_at: Date;
}

/** Makes the followers of heads that are gone due again, never before the time their callers asked for. */
export function releaseFollowers(
  { jobs, writer }: JobsCollections,
  keys: readonly KeyRef[],
  now: Date,
  wait?: LockWait,
): Promise<void> {
  return writer.write((options) => release(jobs, keys, now, options), { wait });
}

async function release(jobs: Jobs, keys: readonly KeyRef[], now: Date, options: WriteOptions): Promise<void> {
  await jobs.bulkWrite(
    keys.map(({ target, partition, order_key, next_run_at }) => ({
      updateMany: {
        filter: {
          ...PENDING_FAST,
          target,
          partition,
          order_key,
          next_run_at: { $gt: now },
          // A follower with attempts may wait for its own retry: it was deferred only if its time is the head's.
          $or: [{ attempts: 0 }, { next_run_at }],
        },
        update: [{ $set: { next_run_at: { $max: ['$run_at', now] } } }],
        // With `due_fast` the server would go through all waiting rows of the cell.
        hint: 'in_order',
      },
    })),
    { ordered: false, ...options },
  );
}
