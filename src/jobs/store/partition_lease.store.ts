/**
 * Who owns which partition, and until when: the database decides. How long a pod trusts an answer is decided in
 * fast_lane/partition_lease.service.ts.
 *
 * A write for a term names its owner and token. If it matches nothing, the term is over: a normal result.
 */
import type { mongo } from 'mongoose';
import { crashPoint } from '../../common/ports/crash_points.js';
import type { JobLane } from '../jobs.types.js';
import type { JobsCollections } from './collections.js';
import type { PartitionDoc, WorkerDoc } from './jobs.schema.js';

export interface Term {
  readonly partition: number;
  readonly owner: string;
  readonly lease_token: string;
}

/** A pod's partitions, as far as it knows. They are named so that a heartbeat need not look at all partitions. */
export interface Mine {
  readonly owner: string;
  readonly partitions: readonly number[];
  readonly now: Date;
}

/**
 * Extends this pod's leases, including expired ones that no other pod has taken: a takeover changes `owner`. So the pod
 * keeps its partitions through a database outage.
 *
 * A renewal may be carried out late, after a newer one: `$max` keeps
 * it from making a lease shorter. A partition that a transaction holds costs no other its lease.
 */
export async function renewLeases({ partitions, writer }: JobsCollections, mine: Mine, until: Date): Promise<void> {
  await writer.writeBatch(mine.partitions, async (some, options) => {
    const renewal = { $max: { lease_until: until } };
    return (await partitions.updateMany({ partition: { $in: [...some] }, owner: mine.owner }, renewal, options))
      .matchedCount;
  });
}

/** Those of the partitions that the pod still owns. */
export async function readOwned({ partitions }: JobsCollections, mine: Mine): Promise<PartitionDoc[]> {
  const projection = { partition: 1, owner: 1, lease_token: 1, lease_until: 1, changes: 1 } as const;
  return partitions.find(stillMine(mine), { projection }).toArray();
}

function stillMine({ owner, partitions, now }: Mine): mongo.Filter<PartitionDoc> {
  return { partition: { $in: [...partitions] }, owner, lease_until: { $gt: now } };
}

/** Partitions without an owner, or whose lease has run out. Looks at all partitions: only for a pod below its share. */
export async function readFree({ partitions }: JobsCollections, now: Date): Promise<number[]> {
  const rows = await partitions
    .find({ $or: [{ owner: null }, { lease_until: { $lte: now } }] }, { projection: { _id: 0, partition: 1 } })
    .toArray();
  return rows.map((row) => row.partition);
}

/**
 * Takes free partitions under one new token, and reads back those that were won, with the marks of their last owners.
 * If two pods try the same partition, only one of them gets it.
 */
export async function takePartitions(
  collections: JobsCollections,
  take: { partitions: number[]; owner: string; lease_token: string; now: Date; until: Date },
): Promise<PartitionDoc[]> {
  const { owner, lease_token, now, until } = take;
  await collections.writer.writeBatch(take.partitions, async (some, options) => {
    const { matchedCount } = await collections.partitions.updateMany(
      { partition: { $in: [...some] }, $or: [{ owner: null }, { lease_until: { $lte: now } }] },
      { $set: { owner, lease_token, lease_until: until } },
      options,
    );
    return matchedCount;
  });
  return readTerm(collections, take);
}

/**
 * Gives back a partition whose cells are idle, and removes its marks, whose outcomes are all written. `unjudged`:
 * tokens of marks that the next owner has to judge; these stay.
 */
export async function releasePartition(
  { partitions, writer }: JobsCollections,
  term: Term,
  unjudged: readonly string[],
): Promise<boolean> {
  const update = {
    $set: { owner: null, lease_until: null },
    $unset: { lease_token: '' as const },
    $pull: { inflight: { token: { $nin: [...unjudged] } } },
  };
  crashPoint('before_release');
  const result = await writer.write((options) => partitions.updateOne({ ...term }, update, options));
  crashPoint('after_release');
  return result.matchedCount === 1;
}

/** Returns whether an admin has asked this pod to take no new work, or `undefined` if its document is locked. */
export async function beatHeart(
  { workers, writer }: JobsCollections,
  worker: Omit<WorkerDoc, 'heartbeat_at' | 'quiet'>,
  now: Date,
): Promise<boolean | undefined> {
  const { pod_id, ...facts } = worker;
  const upsert = { upsert: true, returnDocument: 'after', projection: { quiet: 1 } } as const;
  return writer.writeUnlessLocked(async (options) => {
    const row = await workers.findOneAndUpdate(
      { pod_id },
      { $set: { ...facts, heartbeat_at: now } },
      { ...upsert, ...options },
    );
    return row?.quiet !== undefined;
  });
}

/** Those that take new work. */
export async function livePods({ workers }: JobsCollections, lane: JobLane, since: Date): Promise<string[]> {
  const rows = await workers
    .find(
      { heartbeat_at: { $gt: since }, lanes: lane, quiet: { $exists: false } },
      { projection: { _id: 0, pod_id: 1 } },
    )
    .toArray();
  return rows.map((row) => row.pod_id);
}

/** The pod stays listed, and `livePods` leaves it out. */
export async function takeNoWork({ workers, writer }: JobsCollections, pod_id: string): Promise<void> {
  await writer.writeUnlessLocked((options) => workers.updateOne({ pod_id }, { $set: { lanes: [] } }, options));
}

/** Removes this pod, and pods that died long ago. */
export async function removeWorker({ workers }: JobsCollections, pod_id: string, deadSince: Date): Promise<void> {
  await workers.deleteMany({ $or: [{ pod_id }, { heartbeat_at: { $lt: deadSince } }] });
}

/** The partitions that `takePartitions` won, also if its reply was lost. */
export async function readTerm(
  { partitions }: JobsCollections,
  take: { partitions: readonly number[]; owner: string; lease_token: string },
): Promise<PartitionDoc[]> {
  const { owner, lease_token } = take;
  return partitions.find({ partition: { $in: [...take.partitions] }, owner, lease_token }).toArray();
}
