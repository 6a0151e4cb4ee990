/**
 * Writes job outcomes. Each write is fenced: it matches only if the job is still in the state that the pod read. So it
 * is safe to repeat a write if MongoDB's response is lost.
 */
import type { ClientSession, mongo, Types } from 'mongoose';
import type { LockWait, WriteOptions } from '../../common/mongo/write_with_lock_timeout.js';
import { deleteJobs, filtersByTarget, groupBy } from './writes_by_shard_key.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { JobDoc } from './jobs.schema.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import {
  doneUpdate,
  fenceOf,
  NO_CLAIM,
  type DeleteOne,
  type Operation,
  type FencedJob,
  type UpdateOne,
} from './outcome_update.js';

/**
 * Deletes finished jobs and returns how many were deleted. A job that another writer changed first is not deleted, so
 * the number can be lower than `docs.length`.
 */
export async function deleteFinished(
  { jobs, writer }: JobsCollections,
  docs: readonly FencedJob[],
  wait?: LockWait,
): Promise<number> {
  const filters = finishedFilters(docs);
  return writer.write((options) => deleteJobs(jobs, filters, options), { wait, once: true });
}

/**
 * Builds the filters for deleting finished jobs. A fast-lane job matches if it is still PENDING. A long-lane job
 * matches if it is RUNNING with the same claim token, so a job that was claimed again does not match.
 */
function finishedFilters(docs: readonly FencedJob[]): mongo.Filter<JobDoc>[] {
  const fast = docs.filter(({ lane }) => lane !== JobLane.long);
  const long = docs.filter(({ lane }) => lane === JobLane.long);
  const tokenOf = (doc: FencedJob): string => doc.claim_token ?? NO_CLAIM;
  return [
    ...groupBy(long, tokenOf).flatMap((claim) =>
      filtersByTarget(claim, { status: JobStatus.running, claim_token: tokenOf(claim[0]!) }),
    ),
    ...filtersByTarget(fast, { status: JobStatus.pending }),
  ];
}

/** Sends fenced outcome writes in one command. Returns how many jobs matched their filter. */
export async function writeOutcomes(
  { jobs, writer }: JobsCollections,
  operations: readonly Operation[],
  wait?: LockWait,
): Promise<number> {
  const result = await writer.write((options) => jobs.bulkWrite([...operations], { ordered: false, ...options }), {
    wait,
    once: true,
  });
  return result.matchedCount + result.deletedCount;
}

/**
 * Applies one fenced update outside a transaction. Returns the updated job, or `undefined` if another writer changed
 * the job first.
 */
export function writeOneOutcome(collections: JobsCollections, operation: UpdateOne): Promise<JobDoc | undefined> {
  return collections.writer.write((options) => writeOutcomeIn(options, collections, operation), { once: true });
}

/** Returns `status` and `closed_at` by job id. Deleted jobs are omitted. */
export async function readFinalStates(
  { jobs }: JobsCollections,
  docs: readonly Pick<JobDoc, '_id'>[],
): Promise<Map<string, Pick<JobDoc, 'status' | 'closed_at'>>> {
  const found = await jobs
    .find({ _id: { $in: docs.map(({ _id }) => _id) } }, { projection: { status: 1, closed_at: 1 } })
    .toArray();
  return new Map(found.map((doc) => [doc._id.toHexString(), doc]));
}

/**
 * Applies one fenced update or delete, in the caller's transaction if there is one. Returns the updated or deleted job,
 * or `undefined` if another writer changed it first.
 */
export async function writeOutcomeIn(
  writeOptions: { readonly session: ClientSession } | WriteOptions,
  { jobs }: JobsCollections,
  operation: UpdateOne | DeleteOne,
): Promise<JobDoc | undefined> {
  if ('deleteOne' in operation) {
    return (await jobs.findOneAndDelete(operation.deleteOne.filter, writeOptions)) ?? undefined;
  }
  const { filter, update } = operation.updateOne;
  const options = { ...writeOptions, returnDocument: 'after' } as const;
  return (await jobs.findOneAndUpdate(filter, update as mongo.UpdateFilter<JobDoc>, options)) ?? undefined;
}

/** Reads complete job documents, for the `on_end` hooks. */
export async function readFullJobs(
  session: ClientSession,
  { jobs }: HostCollections,
  ids: readonly Types.ObjectId[],
): Promise<JobDoc[]> {
  return jobs.find({ _id: { $in: [...ids] } }, { session }).toArray();
}

/** Completes a job in the caller's transaction: deletes it, or sets it to DONE if `keep` is given. */
export async function finishInTransaction(
  session: ClientSession,
  { jobs }: HostCollections,
  doc: FencedJob,
  keep: { now: Date; keep_done_ms: number } | undefined,
): Promise<'written' | 'lost'> {
  if (keep) {
    const update = doneUpdate(keep.now, keep.keep_done_ms);
    const result = await jobs.updateOne(fenceOf(doc), update, { session });
    return result.matchedCount === 1 ? 'written' : 'lost';
  }
  const result = await jobs.deleteOne(fenceOf(doc), { session });
  return result.deletedCount === 1 ? 'written' : 'lost';
}
