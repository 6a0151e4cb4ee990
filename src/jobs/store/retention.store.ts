/**
 * Deletes finished jobs in batches after their retention period (`keep_done_ms`, `keep_dead_ms`).
 *
 * Expired jobs are first read and then deleted. If an admin retries a dead job between these steps, that job must stay.
 * A retry removes `expire_at`, so the second step checks that field again.
 *
 * MongoDB's TTL monitor and other pods may delete the same jobs concurrently, which is harmless. After a crash, the
 * next cleanup deletes the remaining jobs.
 */
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { mongo } from 'mongoose';
import { JobStatus } from '../jobs.types.js';
import { deleteJobs, filtersByTarget, type JobKey } from './writes_by_shard_key.store.js';
import type { JobsCollections } from './collections.js';
import type { JobDoc } from './jobs.schema.js';

function expired(now: Date): mongo.Filter<JobDoc> {
  // The partial index applies only if the filter repeats its `$exists` condition.
  return { expire_at: { $exists: true, $lte: now }, status: { $in: [JobStatus.done, JobStatus.dead] } };
}

/** Returns expired jobs, earliest expiry first. */
export async function findExpired({ jobs }: JobsCollections, now: Date, limit: number): Promise<JobKey[]> {
  const options = { projection: { target: 1 }, sort: { expire_at: 1 }, hint: 'expiry' } as const;
  return jobs.find(expired(now), { ...options, ...oneBatch(limit) }).toArray();
}

/** Maximum number of dead jobs that one `trimDead` call deletes. */
const MAX_TRIMMED = 100;

/**
 * Limits the dead jobs of a schedule's target: keeps the newest ones and deletes the rest. Returns the number deleted.
 * Stops at a locked job, because waiting for the lock would delay other schedules. The next call deletes what is left.
 */
export async function trimDead({ jobs, writer }: JobsCollections, target: string, keep: number): Promise<number> {
  const dead = { status: JobStatus.dead, target };
  const sort = { closed_at: -1, _id: -1 } as const;
  const options = {
    projection: { _id: 1 },
    sort,
    skip: keep,
    ...oneBatch(MAX_TRIMMED),
    hint: 'dead_by_target',
  } as const;
  const ids = (await jobs.find(dead, options).toArray()).map(({ _id }) => _id);
  if (ids.length === 0) return 0;
  // Check the status again, because an admin may have retried a job since the read.
  const filter = { _id: { $in: ids }, ...dead };
  return (await writer.writeUnlessLocked((timeout) => deleteJobs(jobs, [filter], timeout))) ?? 0;
}

/** Deletes the given jobs if they are still expired. Returns the number deleted. */
export async function deleteExpired({ jobs }: JobsCollections, docs: readonly JobKey[], now: Date): Promise<number> {
  return deleteJobs(jobs, filtersByTarget(docs, expired(now)));
}
