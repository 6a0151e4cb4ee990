/**
 * Supports changing a waiting fast-lane job in a transaction that may stay open for a minute. The transaction locks
 * only the job's document, so the pod that owns the partition must be notified separately
 * (admission/block_jobs_being_updated.ts).
 */
import type { ClientSession, mongo } from 'mongoose';
import type { WriteOptions } from '../../common/mongo/write_with_lock_timeout.js';
import { filtersByTarget, keyOf, updateJobs, type JobKey } from './shard_targeted_writes.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import { releaseFollowers } from './blocked_jobs.store.js';
import type { InflightMarker, JobDoc, PartitionDoc, PendingJobChange } from './jobs.schema.js';

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

export type PartitionedJobChange = PendingJobChange & Pick<JobDoc, 'partition'>;

/** Locks a waiting job until the transaction ends. Returns false if it is no longer waiting in the fast lane. */
export async function lockWaiting(session: ClientSession, { jobs }: HostCollections, doc: JobKey): Promise<boolean> {
  // Uses `$inc`, because MongoDB takes no lock for an update that changes nothing.
  const locked = await jobs.updateOne({ ...keyOf(doc), ...PENDING_FAST }, { $inc: { deferrals: 1 } }, { session });
  return locked.matchedCount === 1;
}

/** Reads the in-flight markers of these partitions, including those left by crashed owners. */
export async function readMarkers(
  { partitions }: JobsCollections,
  numbers: readonly number[],
): Promise<InflightMarker[]> {
  const filter = { partition: { $in: [...numbers] } };
  const docs = await partitions.find(filter, { projection: { _id: 0, inflight: 1 } }).toArray();
  return docs.flatMap(({ inflight }) => inflight);
}

/**
 * Stores the pending job changes in their partitions' documents. Also increments each partition's revision (`rev`), so
 * that jobs that were read earlier can no longer be marked in flight. If the response is lost and the changing
 * transaction aborts, the partition's owner finds the job unlocked and continues.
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
  // This write is safe to retry. An entry that is pushed twice has the same token, so both copies are removed together.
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
 * After a job was changed, releases the later jobs of its ordering key that were postponed behind it, so that they are
 * due again. If another job still blocks them, a later read postpones them again.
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
  // Release nothing if the first job of the key still blocks the later jobs until the same due time.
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
