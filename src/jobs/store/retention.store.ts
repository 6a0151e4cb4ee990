/**
 * Deletes finished rows whose time is over (`keep_done_ms`, `keep_dead_ms`), in slices.
 *
 * The server's TTL monitor and other pods may delete the same rows meanwhile, which does no harm. A DEAD row that an
 * admin retries between our read and our delete must stay: the delete asks once more for `expire_at`, which a retry
 * removes. If we die in between, the next pass deletes what is left.
 */
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { mongo } from 'mongoose';
import { JobStatus } from '../jobs.types.js';
import { deleteJobs, filtersByTarget, type JobKey } from './by_target.store.js';
import type { JobsCollections } from './collections.js';
import type { JobDoc } from './jobs.schema.js';

function expired(now: Date): mongo.Filter<JobDoc> {
  // `$exists` as in the index: without it the partial index does not apply.
  return { expire_at: { $exists: true, $lte: now }, status: { $in: [JobStatus.done, JobStatus.dead] } };
}

/** Expired jobs, the longest expired first. */
export async function findExpired({ jobs }: JobsCollections, now: Date, limit: number): Promise<JobKey[]> {
  const options = { projection: { target: 1 }, sort: { expire_at: 1 }, hint: 'expiry' } as const;
  return jobs.find(expired(now), { ...options, ...oneBatch(limit) }).toArray();
}

/** Most DEAD rows that one call removes. */
const TRIMMED = 100;

/**
 * Of a target's DEAD rows only the newest `keep` stay. Answers how many this call removed. Where somebody else's transaction
 * holds one of them, the rest is left to the next call: other schedules wait behind this one.
 */
export async function trimDead({ jobs, writer }: JobsCollections, target: string, keep: number): Promise<number> {
  const dead = { status: JobStatus.dead, target };
  const sort = { closed_at: -1, _id: -1 } as const;
  const options = { projection: { _id: 1 }, sort, skip: keep, ...oneBatch(TRIMMED), hint: 'dead_by_target' } as const;
  const ids = (await jobs.find(dead, options).toArray()).map(({ _id }) => _id);
  if (ids.length === 0) return 0;
  // One that an admin has brought back meanwhile is not DEAD any more.
  const filter = { _id: { $in: ids }, ...dead };
  return (await writer.writeUnlessLocked((timeout) => deleteJobs(jobs, [filter], timeout))) ?? 0;
}

/** Deletes those of `rows` that are still expired. Answers how many. */
export async function deleteExpired({ jobs }: JobsCollections, rows: readonly JobKey[], now: Date): Promise<number> {
  return deleteJobs(jobs, filtersByTarget(rows, expired(now)));
}
