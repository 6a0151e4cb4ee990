/** Queries that find jobs by id, ordering key, dedupe key, trace id or job type (`code`). */
import type { mongo, Types } from 'mongoose';
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { JobStatus } from '../../jobs/jobs.types.js';
import { LISTED, type ListedJob } from '../../jobs/store/projections.js';
import { scanJobs, type ScanResult } from './limited_job_scan.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

export async function findById({ jobs }: JobsCollections, _id: Types.ObjectId): Promise<ListedJob[]> {
  return jobs.find<ListedJob>({ _id }, { projection: LISTED }).toArray();
}

/** Finds jobs by a dedupe key that the application supplied. Dedupe keys that the engine generated are not indexed. */
export async function findByExplicitDedupeKey({ jobs }: JobsCollections, dedupe_key: string): Promise<ListedJob[]> {
  const filter = { dedupe_key: { $eq: dedupe_key }, generated_key: null } as unknown as mongo.Filter<JobDoc>;
  return jobs.find<ListedJob>(filter, { projection: LISTED, hint: 'dedupe' }).toArray();
}

const FINISHED_INDEXES = { key: 'ended_by_key', trace_id: 'ended_by_trace' } as const;

/**
 * Finds finished jobs by ordering key or trace id, newest first. It queries one status at a time, so that many DONE
 * jobs with the same key cannot push a dead job out of the result.
 */
export async function findFinished(
  { jobs }: JobsCollections,
  status: 'DEAD' | 'DONE',
  { by, value, limit }: { by: keyof typeof FINISHED_INDEXES; value: string; limit: number },
): Promise<ListedJob[]> {
  const sort = { [by]: 1, status: 1, closed_at: -1, _id: -1 } as const;
  const options = { projection: LISTED, sort, ...oneBatch(limit), hint: FINISHED_INDEXES[by] };
  return jobs.find<ListedJob>({ [by]: { $eq: value }, status, closed_at: { $gte: new Date(0) } }, options).toArray();
}

/**
 * Searches the newest jobs that have this status, and examines at most `scan_limit` of them. A job matches if any of
 * the given fields equals the search text.
 */
export async function scanForText(
  collections: JobsCollections,
  status: JobStatus,
  {
    fields,
    text,
    scan_limit,
    limit,
  }: { fields: readonly (keyof JobDoc)[]; text: string; scan_limit: number; limit: number },
): Promise<ScanResult<ListedJob>> {
  const newest = { range: { status }, hint: 'admin', order: -1, scan_limit } as const;
  const matching = { $or: fields.map((field) => ({ [field]: { $eq: text } })) } as mongo.Filter<JobDoc>;
  return scanJobs<ListedJob>(collections, newest, matching, { limit, projection: LISTED });
}
