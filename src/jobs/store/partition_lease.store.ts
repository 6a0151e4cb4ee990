/**
 * Stores which pod owns each partition, and until when. fast_lane/partition_lease.service.ts decides how long a pod may
 * rely on a lease that the database has confirmed.
 *
 * A lease term lasts from when a pod acquires a partition until the pod loses it. During a term, the pod's writes to
 * the partition must match the owner and the fencing token. If such a write matches nothing, the term has ended. That
 * is not an error.
 */
import type { mongo } from 'mongoose';
import { crashPoint } from '../../common/ports/crash_points.js';
import type { JobLane } from '../jobs.types.js';
import type { JobsCollections } from './collections.js';
import type { PartitionDoc, WorkerDoc } from './jobs.schema.js';

export interface LeaseTerm {
  readonly partition: number;
  readonly owner: string;
  readonly lease_token: string;
}

/** The partitions that a pod believes it owns. With this list, the heartbeat does not have to scan all partitions. */
export interface PodLeaseSet {
  readonly owner: string;
  readonly partitions: readonly number[];
  readonly now: Date;
}

/**
 * Extends this pod's leases. An expired lease is extended too, unless another pod has taken the partition. This lets
 * the pod keep its partitions through a database outage.
 *
 * Uses `$max`, so that an older renewal that arrives late cannot shorten a lease. If a transaction has locked one
 * partition, the other leases are still renewed.
 */
export async function renewLeases(
  { partitions, writer }: JobsCollections,
  leases: PodLeaseSet,
  until: Date,
): Promise<void> {
  await writer.writeBatch(leases.partitions, async (subset, options) => {
    const renewal = { $max: { lease_until: until } };
    return (await partitions.updateMany({ partition: { $in: [...subset] }, owner: leases.owner }, renewal, options))
      .matchedCount;
  });
}

/** Returns the listed partitions that the pod still owns. */
export async function readOwned({ partitions }: JobsCollections, leases: PodLeaseSet): Promise<PartitionDoc[]> {
  const projection = { partition: 1, owner: 1, lease_token: 1, lease_until: 1, changes: 1 } as const;
  return partitions.find(ownedFilter(leases), { projection }).toArray();
}

function ownedFilter({ owner, partitions, now }: PodLeaseSet): mongo.Filter<PartitionDoc> {
  return { partition: { $in: [...partitions] }, owner, lease_until: { $gt: now } };
}

/**
 * Returns the partitions without a valid lease. This scans all partitions, so a pod calls it only if it owns too few.
 */
export async function readFree({ partitions }: JobsCollections, now: Date): Promise<number[]> {
  const docs = await partitions
    .find({ $or: [{ owner: null }, { lease_until: { $lte: now } }] }, { projection: { _id: 0, partition: 1 } })
    .toArray();
  return docs.map((doc) => doc.partition);
}

/**
 * Acquires free partitions, all with the same new fencing token. Returns the documents of the acquired partitions,
 * which list the batches that previous owners left in flight. If two pods race for a partition, only one gets it.
 */
export async function takePartitions(
  collections: JobsCollections,
  request: { partitions: number[]; owner: string; lease_token: string; now: Date; until: Date },
): Promise<PartitionDoc[]> {
  const { owner, lease_token, now, until } = request;
  await collections.writer.writeBatch(request.partitions, async (subset, options) => {
    const { matchedCount } = await collections.partitions.updateMany(
      { partition: { $in: [...subset] }, $or: [{ owner: null }, { lease_until: { $lte: now } }] },
      { $set: { owner, lease_token, lease_until: until } },
      options,
    );
    return matchedCount;
  });
  return readTerm(collections, request);
}

/**
 * Releases an idle partition and removes its finished batches from the list of in-flight batches. `unrecovered` has the
 * tokens of the batches whose jobs still need crash recovery. Those batches stay listed for the next owner.
 */
export async function releasePartition(
  { partitions, writer }: JobsCollections,
  term: LeaseTerm,
  unrecovered: readonly string[],
): Promise<boolean> {
  const update = {
    $set: { owner: null, lease_until: null },
    $unset: { lease_token: '' as const },
    $pull: { inflight: { token: { $nin: [...unrecovered] } } },
  };
  crashPoint('before_release');
  const result = await writer.write((options) => partitions.updateOne({ ...term }, update, options));
  crashPoint('after_release');
  return result.matchedCount === 1;
}

/**
 * Records the pod's heartbeat. Returns whether an admin is draining the pod, or `undefined` if a transaction has locked
 * the pod's document.
 */
export async function writeHeartbeat(
  { workers, writer }: JobsCollections,
  worker: Omit<WorkerDoc, 'heartbeat_at' | 'quiet'>,
  now: Date,
): Promise<boolean | undefined> {
  const { pod_id, ...fields } = worker;
  const upsert = { upsert: true, returnDocument: 'after', projection: { quiet: 1 } } as const;
  return writer.writeUnlessLocked(async (options) => {
    const doc = await workers.findOneAndUpdate(
      { pod_id },
      { $set: { ...fields, heartbeat_at: now } },
      { ...upsert, ...options },
    );
    return doc?.quiet !== undefined;
  });
}

/** Returns the ids of the live pods that accept new work in this lane. */
export async function livePods({ workers }: JobsCollections, lane: JobLane, since: Date): Promise<string[]> {
  const docs = await workers
    .find(
      { heartbeat_at: { $gt: since }, lanes: lane, quiet: { $exists: false } },
      { projection: { _id: 0, pod_id: 1 } },
    )
    .toArray();
  return docs.map((doc) => doc.pod_id);
}

/** Records that the pod accepts no new work in any lane. The pod's document is kept. */
export async function clearPodLanes({ workers, writer }: JobsCollections, pod_id: string): Promise<void> {
  await writer.writeUnlessLocked((options) => workers.updateOne({ pod_id }, { $set: { lanes: [] } }, options));
}

/** Deletes the document of this pod, and the documents of pods whose last heartbeat was before `deadSince`. */
export async function removeWorker({ workers }: JobsCollections, pod_id: string, deadSince: Date): Promise<void> {
  await workers.deleteMany({ $or: [{ pod_id }, { heartbeat_at: { $lt: deadSince } }] });
}

/**
 * Reads the partitions that the pod holds with this fencing token. This shows which partitions `takePartitions`
 * acquired, even if MongoDB's response to its update was lost.
 */
export async function readTerm(
  { partitions }: JobsCollections,
  request: { partitions: readonly number[]; owner: string; lease_token: string },
): Promise<PartitionDoc[]> {
  const { owner, lease_token } = request;
  return partitions.find({ partition: { $in: [...request.partitions] }, owner, lease_token }).toArray();
}
