import type { Types } from 'mongoose';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

/** The headers of these jobs, by job id. */
export async function readHeaders(
  { jobs }: JobsCollections,
  ids: Types.ObjectId[],
): Promise<Map<string, JobDoc['headers']>> {
  const found = await jobs.find({ _id: { $in: ids } }, { projection: { headers: 1 } }).toArray();
  return new Map(found.map(({ _id, headers }) => [_id.toHexString(), headers]));
}
