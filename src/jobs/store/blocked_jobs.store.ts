/**
 * Postpones and releases followers: the jobs that wait behind the first job (the head) of their key. If blocked jobs
 * stayed due, every poll would find them again.
 */
import type { mongo, Types } from 'mongoose';
import type { BatchResult, LockWait, WriteOptions } from '../../common/mongo/store_writer.js';
import { filtersByTarget, updateJobs } from './shard_targeted_writes.store.js';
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

/** Postpones the due jobs that each head blocks. `matched` is 0 if nothing changed for the next read. */
export function deferBehind<H extends Head>(
  { jobs, writer }: JobsCollections,
  heads: readonly H[],
  now: Date,
): Promise<BatchResult<H>> {
  const defer = async (subset: readonly H[], options: WriteOptions): Promise<number> => {
    const deferred = await deferFollowers(jobs, subset, now, options);
    // An admin may have cancelled a head since it was read. The later jobs of its key must not wait for a deleted job.
    const gone = await findGoneHeads(jobs, subset, options);
    if (gone.length > 0) await release(jobs, gone, now, options);
    return deferred + gone.length;
  };
  return writer.writeBatch(heads, defer, 'fail_fast');
}

/**
 * Sets the due time of blocked jobs to that of their key's first job, and returns their number. Only the partition's
 * owner calls this. If it crashes midway, the next owner postpones the rest.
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
          // Match only later jobs. An earlier job may have been committed or retried since the head was read.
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
 * Returns the heads that no longer block their key. Call it after `deferFollowers`.
 *
 * A concurrent cancel of a head releases only the postponed jobs that it sees. Jobs that it misses would wait for a
 * deleted head. So this function writes every head: a cancel in progress conflicts and retries, and a completed cancel
 * shows up as a missing head. It uses `$inc`, because MongoDB skips a no-op update, which would cause no conflict.
 */
async function findGoneHeads<H extends Head>(jobs: Jobs, heads: readonly H[], options: WriteOptions): Promise<H[]> {
  // A rescheduled head counts as gone, because the jobs behind it were postponed to its old due time.
  const waiting: mongo.Filter<JobDoc> = {
    _id: { $in: heads.map(({ _id }) => _id) },
    $or: heads.flatMap(({ _id, next_run_at }) => [
      { _id, ...PENDING_FAST, next_run_at },
      { _id, lane: 'fast', holds_key: true },
    ]),
  };
  const matched = await updateJobs(jobs, filtersByTarget(heads, waiting), { $inc: { deferrals: 1 } }, options);
  if (matched === heads.length) return [];
  const remaining = await jobs.find(waiting, { projection: { _id: 1 } }).toArray();
  return heads.filter(({ _id }) => !remaining.some((doc) => doc._id.equals(_id)));
}

export interface KeyRef extends CellId {
  readonly order_key: string;
  /** The due time of the job that blocked the key. The jobs behind it were postponed to exactly this time. */
  readonly next_run_at: Date;
}

/** Makes the postponed jobs of unblocked keys due again, but never before their own `run_at`. */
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
          // A job that has failed may be in its own retry backoff. Release it only if it has the blocking job's due
          // time.
          $or: [{ attempts: 0 }, { next_run_at }],
        },
        update: [{ $set: { next_run_at: { $max: ['$run_at', now] } } }],
        // The `due_fast` index would scan all of the target's waiting jobs in the partition.
        hint: 'in_order',
      },
    })),
    { ordered: false, ...options },
  );
}
