/** Queries on pods, partitions and running jobs for the admin API. */
import type { HostCollections, JobsCollections } from './collections.js';
import type { ClientSession, Types } from 'mongoose';
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { JobStatus } from '../jobs.types.js';
import { LISTED, type ListedJob } from './projections.js';
import type { InflightMarker, JobDoc, PartitionDoc, WorkerDoc } from './jobs.schema.js';

export async function listPartitions({ partitions }: JobsCollections): Promise<PartitionDoc[]> {
  return partitions.find({}, { projection: { _id: 0 }, sort: { partition: 1 } }).toArray();
}

const MAX_IDS_PER_QUERY = 10_000;

const INFLIGHT_FIELDS = { outcome_token: 1, target: 1, code: 1, key: 1, version: 1, attempts: 1 } as const;
export type InflightJobDoc = Pick<JobDoc, '_id' | keyof typeof INFLIGHT_FIELDS>;

/**
 * Returns the jobs without a recorded result for each fast-lane batch. A batch's in-flight marker stays until the next
 * batch replaces it, so most markers list only finished jobs.
 */
export async function findUnsettledByMarker(
  { jobs }: JobsCollections,
  markers: readonly InflightMarker[],
): Promise<Map<InflightMarker, InflightJobDoc[]>> {
  const ids = markers.flatMap((marker) => marker.ids);
  const waiting = new Map<string, InflightJobDoc>();
  for (let start = 0; start < ids.length; start += MAX_IDS_PER_QUERY) {
    const filter = { _id: { $in: ids.slice(start, start + MAX_IDS_PER_QUERY) }, status: 'PENDING' } as const;
    for (const doc of await jobs.find<InflightJobDoc>(filter, { projection: INFLIGHT_FIELDS }).toArray()) {
      waiting.set(doc._id.toHexString(), doc);
    }
  }
  return new Map(
    markers.map((marker) => [
      marker,
      marker.ids.flatMap((id) => {
        const doc = waiting.get(id.toHexString());
        return doc && doc.outcome_token !== marker.token ? [doc] : [];
      }),
    ]),
  );
}

/** Returns the status of each job by id. Deleted jobs are omitted. */
export async function readJobStatuses(
  { jobs }: JobsCollections,
  ids: readonly Types.ObjectId[],
): Promise<Map<string, JobStatus>> {
  if (ids.length === 0) return new Map();
  const docs = await jobs.find({ _id: { $in: [...ids] } }, { projection: { status: 1 } }).toArray();
  return new Map(docs.map(({ _id, status }) => [_id.toHexString(), status]));
}

/** Returns the running long-lane jobs, newest first. */
export async function readRunning({ jobs }: JobsCollections, limit: number): Promise<ListedJob[]> {
  const options = { projection: LISTED, sort: { status: 1, _id: -1 }, ...oneBatch(limit), hint: 'admin' } as const;
  return jobs.find<ListedJob>({ status: 'RUNNING' }, options).toArray();
}

/** Lists pods, most recent heartbeat first. A pod deletes its document on graceful shutdown. */
export async function listWorkers({ workers }: JobsCollections, limit: number): Promise<WorkerDoc[]> {
  return workers.find({}, { projection: { _id: 0 }, sort: { heartbeat_at: -1 }, limit }).toArray();
}

/** Drains a pod, or ends the drain if `quiet` is undefined. Returns false if no pod has this id. */
export async function setQuiet(
  session: ClientSession,
  { workers }: HostCollections,
  pod_id: string,
  quiet: WorkerDoc['quiet'],
): Promise<boolean> {
  const update = quiet ? { $set: { quiet } } : { $unset: { quiet: '' as const } };
  return (await workers.updateOne({ pod_id }, update, { session })).matchedCount === 1;
}
