/**
 * Postpones and releases blocked jobs. If the first job of an ordering key (the head) is not due, it blocks the later
 * jobs of that key (its followers). If the blocked jobs stayed due, every poll would find them again.
 */
import type { mongo, Types } from 'mongoose';
import type { BatchResult, LockWait, WriteOptions } from '../../common/mongo/write_with_lock_timeout.js';
import { filtersByTarget, updateJobs } from './writes_by_shard_key.store.js';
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

/**
 * Postpones the due jobs that wait for the first job of their ordering key. `heads` lists these first jobs. If the
 * result has `matched: 0`, nothing has changed, so the caller need not read the jobs again.
 */
export function deferBehind<H extends Head>(
  { jobs, writer }: JobsCollections,
  heads: readonly H[],
  now: Date,
): Promise<BatchResult<H>> {
  const defer = async (subset: readonly H[], options: WriteOptions): Promise<number> => {
    const deferred = await deferFollowers(jobs, subset, now, options);
    // An admin may have cancelled the first job of a key since it was read. The later jobs of that key must not wait
    // for a deleted job.
    const gone = await findGoneHeads(jobs, subset, options);
    if (gone.length > 0) await release(jobs, gone, now, options);
    return deferred + gone.length;
  };
  return writer.writeBatch(heads, defer, 'fail_fast');
}

/**
 * Gives each blocked job the due time of the first job of its ordering key. Returns the number of postponed jobs. Only
 * the pod that owns the partition calls this. If that pod crashes midway, the next owner postpones the rest.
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
          // Match only jobs that sort after the blocking job. A job that sorts before it is not blocked and must stay
          // due. Such a job may have been enqueued or retried after the caller read the key's jobs.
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
 * Returns the heads (first jobs of their ordering keys) that no longer block their key. Call it after postponing the
 * later jobs of those keys.
 *
 * This guards against a race. A transaction that cancels a head also makes the key's postponed jobs due again. But it
 * does not see jobs that were postponed after its snapshot, so those jobs would wait for a deleted head. This function
 * therefore writes to every head:
 * - If the cancellation is in progress, it gets a write conflict and is retried.
 * - If the cancellation has finished, the head is missing and this function returns it.
 *
 * The write uses `$inc`, because an update that changes nothing causes no conflict.
 */
async function findGoneHeads<H extends Head>(jobs: Jobs, heads: readonly H[], options: WriteOptions): Promise<H[]> {
  // Treat a rescheduled first job like a deleted one, because the later jobs of its key still wait for its old due
  // time.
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

/** Makes the postponed jobs of these ordering keys due again. No job becomes due before its own `run_at`. */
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
          // A job with failed attempts may be waiting for its own retry backoff. Make such a job due only if it has the
          // same due time as the blocking job, because that shows that it was postponed.
          $or: [{ attempts: 0 }, { next_run_at }],
        },
        update: [{ $set: { next_run_at: { $max: ['$run_at', now] } } }],
        // Force this index, because the `due_fast` index would scan all of the target's waiting jobs in the partition.
        hint: 'in_order',
      },
    })),
    { ordered: false, ...options },
  );
}
