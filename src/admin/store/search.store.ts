/** Finds jobs by whatever a person has in hand: an order number, an id, a trace. */
import type { mongo, Types } from 'mongoose';
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { JobStatus } from '../../jobs/jobs.types.js';
import { LISTED, type ListedJob } from '../../jobs/store/projections.js';
import { findWithin, type Found } from './bounded_scan.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

export async function findById({ jobs }: JobsCollections, _id: Types.ObjectId): Promise<ListedJob[]> {
  return jobs.find<ListedJob>({ _id }, { projection: LISTED }).toArray();
}

/** By a `dedupe_key` that a caller gave. Those that the engine made up stand in no index. */
export async function findGiven({ jobs }: JobsCollections, dedupe_key: string): Promise<ListedJob[]> {
  const given = { dedupe_key: { $eq: dedupe_key }, generated_key: null } as unknown as mongo.Filter<JobDoc>;
  return jobs.find<ListedJob>(given, { projection: LISTED, hint: 'dedupe' }).toArray();
}

const ENDED_BY = { key: 'ended_by_key', trace_id: 'ended_by_trace' } as const;

/** The last ones first. One status at a time: of a busy key, what was delivered since would hide a DEAD row. */
export async function findEnded(
  { jobs }: JobsCollections,
  status: 'DEAD' | 'DONE',
  { by, value, limit }: { by: keyof typeof ENDED_BY; value: string; limit: number },
): Promise<ListedJob[]> {
  const sort = { [by]: 1, status: 1, closed_at: -1, _id: -1 } as const;
  const options = { projection: LISTED, sort, ...oneBatch(limit), hint: ENDED_BY[by] };
  return jobs.find<ListedJob>({ [by]: { $eq: value }, status, closed_at: { $gte: new Date(0) } }, options).toArray();
}

/** Rows that have the text in one of these fields, among the newest `look` of their status. */
export async function findAmong(
  collections: JobsCollections,
  status: JobStatus,
  { fields, text, look, limit }: { fields: readonly (keyof JobDoc)[]; text: string; look: number; limit: number },
): Promise<Found<ListedJob>> {
  const newest = { range: { status }, hint: 'admin', order: -1, look } as const;
  const matching = { $or: fields.map((field) => ({ [field]: { $eq: text } })) } as mongo.Filter<JobDoc>;
  return findWithin<ListedJob>(collections, newest, matching, { limit, projection: LISTED });
}
