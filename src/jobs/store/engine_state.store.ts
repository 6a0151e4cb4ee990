/** What the admin API shows of pods and partitions. */
import type { HostCollections, JobsCollections } from './collections.js';
import type { ClientSession, Types } from 'mongoose';
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { JobStatus } from '../jobs.types.js';
import { LISTED, type ListedJob } from './projections.js';
import type { InflightMark, JobDoc, PartitionDoc, WorkerDoc } from './jobs.schema.js';

export async function listPartitions({ partitions }: JobsCollections): Promise<PartitionDoc[]> {
  return partitions.find({}, { projection: { _id: 0 }, sort: { partition: 1 } }).toArray();
}

/** Most ids of one question. */
const MOST_IDS = 10_000;

const SENT = { outcome_token: 1, target: 1, code: 1, key: 1, version: 1, attempts: 1 } as const;
export type SentRow = Pick<JobDoc, '_id' | keyof typeof SENT>;

/**
 * The rows of these marks that have neither an outcome nor a stamp. A mark stands until the next one takes its place, so
 * most of them name rows that are finished.
 */
export async function unsettledIn(
  { jobs }: JobsCollections,
  marks: readonly InflightMark[],
): Promise<Map<InflightMark, SentRow[]>> {
  const ids = marks.flatMap((mark) => mark.ids);
  const waiting = new Map<string, SentRow>();
  for (let start = 0; start < ids.length; start += MOST_IDS) {
    const some = { _id: { $in: ids.slice(start, start + MOST_IDS) }, status: 'PENDING' } as const;
    for (const row of await jobs.find<SentRow>(some, { projection: SENT }).toArray()) {
      waiting.set(row._id.toHexString(), row);
    }
  }
  return new Map(
    marks.map((mark) => [
      mark,
      mark.ids.flatMap((id) => {
        const row = waiting.get(id.toHexString());
        return row && row.outcome_token !== mark.token ? [row] : [];
      }),
    ]),
  );
}

/** The states of those that are still there, by id. */
export async function statesOf(
  { jobs }: JobsCollections,
  ids: readonly Types.ObjectId[],
): Promise<Map<string, JobStatus>> {
  if (ids.length === 0) return new Map(); // a change of a target or a schedule
  const rows = await jobs.find({ _id: { $in: [...ids] } }, { projection: { status: 1 } }).toArray();
  return new Map(rows.map(({ _id, status }) => [_id.toHexString(), status]));
}

/** RUNNING rows of the long lane, newest first. */
export async function readRunning({ jobs }: JobsCollections, limit: number): Promise<ListedJob[]> {
  const options = { projection: LISTED, sort: { status: 1, _id: -1 }, ...oneBatch(limit), hint: 'admin' } as const;
  return jobs.find<ListedJob>({ status: 'RUNNING' }, options).toArray();
}

/** Latest heartbeat first. Pods that stopped cleanly have no row. */
export async function listWorkers({ workers }: JobsCollections, limit: number): Promise<WorkerDoc[]> {
  return workers.find({}, { projection: { _id: 0 }, sort: { heartbeat_at: -1 }, limit }).toArray();
}

/** Asks a pod to take no new work, or, without `quiet`, to take some again. False: no pod has this id. */
export async function setQuiet(
  session: ClientSession,
  { workers }: HostCollections,
  pod_id: string,
  quiet: WorkerDoc['quiet'],
): Promise<boolean> {
  const update = quiet ? { $set: { quiet } } : { $unset: { quiet: '' as const } };
  return (await workers.updateOne({ pod_id }, update, { session })).matchedCount === 1;
}
