/**
 * Changes of rows that the fast lane may be about to send, in a transaction that may stay open for a minute. It locks the
 * rows and nothing else, so the partition's owner has to be told (gates/row_changes.ts).
 */
import type { ClientSession, mongo } from 'mongoose';
import type { WriteOptions } from '../../common/mongo/store_writer.js';
import { filtersByTarget, keyOf, updateJobs, type JobKey } from './by_target.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import { releaseFollowers } from './followers.store.js';
import type { InflightMark, JobDoc, PartitionDoc, RowChange } from './jobs.schema.js';

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

export type PlacedChange = RowChange & Pick<JobDoc, 'partition'>;

/** Locks a waiting row until the transaction ends. False: it has changed since it was read. */
export async function lockWaiting(session: ClientSession, { jobs }: HostCollections, row: JobKey): Promise<boolean> {
  // By `$inc`: MongoDB does not write, nor lock, where an update changes nothing.
  const locked = await jobs.updateOne({ ...keyOf(row), ...PENDING_FAST }, { $inc: { deferrals: 1 } }, { session });
  return locked.matchedCount === 1;
}

/** The batches that the partitions' owners are sending, or were when they died. */
export async function readMarks({ partitions }: JobsCollections, numbers: readonly number[]): Promise<InflightMark[]> {
  const filter = { partition: { $in: [...numbers] } };
  const rows = await partitions.find(filter, { projection: { _id: 0, inflight: 1 } }).toArray();
  return rows.flatMap(({ inflight }) => inflight);
}

/** From now on no page that was read before can be marked. If the reply is lost, the owner finds no lock, and goes on. */
export async function announceChanges(
  { partitions, writer }: JobsCollections,
  changes: readonly PlacedChange[],
): Promise<void> {
  const byPartition = new Map<number, RowChange[]>();
  for (const { partition, ...change } of changes) {
    byPartition.set(partition, [...(byPartition.get(partition) ?? []), change]);
  }
  const updates = [...byPartition].map(([partition, $each]): mongo.AnyBulkWriteOperation<PartitionDoc> => ({
    updateOne: { filter: { partition }, update: { $push: { changes: { $each } }, $inc: { rev: 1 } } },
  }));
  // A repeated entry has the same token, and is removed together with the first.
  await writer.write((options) => partitions.bulkWrite(updates, { ordered: false, ...options }));
}

/** Comes back once no open transaction has written any of these rows. */
export async function waitForRows({ jobs, writer }: JobsCollections, rows: readonly JobKey[]): Promise<void> {
  await writer.write((options) => touch(jobs, rows, options));
}

/** Returns those of the jobs that an open transaction holds. Only a write can find out. */
export async function findLockedAmong(
  { jobs, writer }: JobsCollections,
  rows: readonly JobKey[],
): Promise<readonly JobKey[]> {
  return (await writer.writeEach(rows, (some, options) => touch(jobs, some, options), 'fail_fast')).locked;
}

const touch = (jobs: JobsCollections['jobs'], rows: readonly JobKey[], options: WriteOptions): Promise<number> =>
  updateJobs(jobs, filtersByTarget(rows, {}), { $inc: { deferrals: 1 } }, options);

/** Makes the followers due that waited for the row as it was. Where they have to wait for another one, they are deferred anew. */
export async function releaseBehind(
  collections: JobsCollections,
  { _id, target, partition, order_key, version, next_run_at }: PlacedChange & { readonly next_run_at: Date },
  now: Date,
): Promise<void> {
  const head = await collections.jobs.findOne(
    { ...PENDING_FAST, target, partition, order_key },
    { sort: { version: 1, _id: 1 }, projection: { version: 1, next_run_at: 1 }, hint: 'in_order' },
  );
  if (!head) return;
  const isNotBehind =
    head.version < version || (head.version === version && head._id.toHexString() <= _id.toHexString());
  if (isNotBehind && head.next_run_at.getTime() === next_run_at.getTime()) return; // it holds them until then
  await releaseFollowers(collections, [{ target, partition, order_key, next_run_at }], now);
}

export async function forgetChanges(
  { partitions, writer }: JobsCollections,
  changes: readonly PlacedChange[],
): Promise<void> {
  const numbers = [...new Set(changes.map(({ partition }) => partition))];
  const tokens = [...new Set(changes.map(({ token }) => token))];
  const pull = { $pull: { changes: { token: { $in: tokens } } } };
  await writer.write((options) => partitions.updateMany({ partition: { $in: numbers } }, pull, options));
}
