/**
 * Lets a transaction change a waiting fast-lane job safely. The transaction may stay open for a minute, and it locks
 * only the job's document. That lock does not stop the partition's owner from starting the job. So the change is also
 * announced in the partition's document (see admission/block_jobs_being_updated.ts).
 */
import type { ClientSession, mongo } from 'mongoose';
import type { WriteOptions } from '../../common/mongo/write_with_lock_timeout.js';
import { filtersByTarget, keyOf, updateJobs, type JobKey } from './writes_by_shard_key.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import { releaseFollowers } from './ordering_key_blocking.store.js';
import type { InflightMarker, JobDoc, PartitionDoc, PendingJobChange } from './jobs.schema.js';

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

export type PartitionedJobChange = PendingJobChange & Pick<JobDoc, 'partition'>;

/** Locks a waiting job until the transaction ends. Returns false if it is no longer waiting in the fast lane. */
export async function lockWaiting(session: ClientSession, { jobs }: HostCollections, doc: JobKey): Promise<boolean> {
  // Uses `$inc`, because MongoDB takes no lock for an update that changes nothing.
  const locked = await jobs.updateOne({ ...keyOf(doc), ...PENDING_FAST }, { $inc: { deferrals: 1 } }, { session });
  return locked.matchedCount === 1;
}

/** Reads the batches that are recorded as in flight in these partitions, including the batches of crashed pods. */
export async function readMarkers(
  { partitions }: JobsCollections,
  numbers: readonly number[],
): Promise<InflightMarker[]> {
  const filter = { partition: { $in: [...numbers] } };
  const docs = await partitions.find(filter, { projection: { _id: 0, inflight: 1 } }).toArray();
  return docs.flatMap(({ inflight }) => inflight);
}

/**
 * Records in each partition's document which jobs a transaction is changing. Also increments the partition's revision
 * (`rev`), so that the partition's owner cannot start a batch that it read earlier.
 *
 * If MongoDB's response is lost and the transaction aborts, the entries may stay behind. The owner then sees that the
 * jobs are not locked, and continues.
 */
export async function announceChanges(
  { partitions, writer }: JobsCollections,
  changes: readonly PartitionedJobChange[],
): Promise<void> {
  const byPartition = new Map<number, PendingJobChange[]>();
  for (const { partition, ...change } of changes) {
    byPartition.set(partition, [...(byPartition.get(partition) ?? []), change]);
  }
  const updates = [...byPartition].map(([partition, $each]): mongo.AnyBulkWriteOperation<PartitionDoc> => ({
    updateOne: { filter: { partition }, update: { $push: { changes: { $each } }, $inc: { rev: 1 } } },
  }));
  // This write is safe to retry. It may then add an entry twice, but `removeChanges` removes both copies by their
  // token.
  await writer.write((options) => partitions.bulkWrite(updates, { ordered: false, ...options }));
}

/** Resolves when no open transaction locks any of these jobs. Throws after the lock timeout. */
export async function waitUntilUnlocked({ jobs, writer }: JobsCollections, docs: readonly JobKey[]): Promise<void> {
  await writer.write((options) => touch(jobs, docs, options));
}

/** Returns the jobs that an open transaction has locked. Only a write can detect a lock. */
export async function findLockedAmong(
  { jobs, writer }: JobsCollections,
  docs: readonly JobKey[],
): Promise<readonly JobKey[]> {
  return (await writer.writeEach(docs, (subset, options) => touch(jobs, subset, options), 'fail_fast')).locked;
}

const touch = (jobs: JobsCollections['jobs'], docs: readonly JobKey[], options: WriteOptions): Promise<number> =>
  updateJobs(jobs, filtersByTarget(docs, {}), { $inc: { deferrals: 1 } }, options);

/**
 * Call this after a job was changed. Later jobs of its ordering key may have been postponed to wait for it, and this
 * function makes them due again. If another job still blocks them, the fast lane postpones them again.
 */
export async function releaseBehind(
  collections: JobsCollections,
  { _id, target, partition, order_key, version, next_run_at }: PartitionedJobChange & { readonly next_run_at: Date },
  now: Date,
): Promise<void> {
  const head = await collections.jobs.findOne(
    { ...PENDING_FAST, target, partition, order_key },
    { sort: { version: 1, _id: 1 }, projection: { version: 1, next_run_at: 1 }, hint: 'in_order' },
  );
  if (!head) return;
  const isSameOrEarlier =
    head.version < version || (head.version === version && head._id.toHexString() <= _id.toHexString());
  // Do nothing if the later jobs are still blocked until the same time, by the changed job or by an earlier one.
  if (isSameOrEarlier && head.next_run_at.getTime() === next_run_at.getTime()) return;
  await releaseFollowers(collections, [{ target, partition, order_key, next_run_at }], now);
}

export async function removeChanges(
  { partitions, writer }: JobsCollections,
  changes: readonly PartitionedJobChange[],
): Promise<void> {
  const numbers = [...new Set(changes.map(({ partition }) => partition))];
  const tokens = [...new Set(changes.map(({ token }) => token))];
  const pull = { $pull: { changes: { token: { $in: tokens } } } };
  await writer.write((options) => partitions.updateMany({ partition: { $in: numbers } }, pull, options));
}
