/** Sends the writes that end runs. Each is fenced (outcome_update.ts) and may be repeated after a lost reply. */
import type { ClientSession, mongo, Types } from 'mongoose';
import type { LockWait, WriteOptions } from '../../common/mongo/store_writer.js';
import { deleteJobs, filtersByTarget, groupBy } from './by_target.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { JobDoc } from './jobs.schema.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import {
  doneUpdate,
  fenceOf,
  NO_CLAIM,
  type DeleteOne,
  type Operation,
  type ReadRow,
  type UpdateOne,
} from './outcome_update.js';

/** Deletes finished rows; answers how many. Fewer than `rows`: somebody else had ended the others. */
export async function deleteFinished(
  { jobs, writer }: JobsCollections,
  rows: readonly ReadRow[],
  wait?: LockWait,
): Promise<number> {
  const filters = finishedFilters(rows);
  return writer.write((options) => deleteJobs(jobs, filters, options), { wait, once: true });
}

/**
 * One delete for all fast-lane rows that are still PENDING, and one per claim token for the long lane: a row that was
 * claimed again meanwhile must not match.
 */
function finishedFilters(rows: readonly ReadRow[]): mongo.Filter<JobDoc>[] {
  const fast = rows.filter(({ lane }) => lane !== JobLane.long);
  const long = rows.filter(({ lane }) => lane === JobLane.long);
  const tokenOf = (row: ReadRow): string => row.claim_token ?? NO_CLAIM;
  return [
    ...groupBy(long, tokenOf).flatMap((claim) =>
      filtersByTarget(claim, { status: JobStatus.running, claim_token: tokenOf(claim[0]!) }),
    ),
    ...filtersByTarget(fast, { status: JobStatus.pending }),
  ];
}

/** Writes failures, stamps and judgements in one command. Answers how many rows matched their fence. */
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

/** Like `writeOutcomeIn`, outside of a transaction. */
export function writeOneOutcome(collections: JobsCollections, operation: UpdateOne): Promise<JobDoc | undefined> {
  return collections.writer.write((options) => writeOutcomeIn(options, collections, operation), { once: true });
}

/** By id; rows that are gone are missing. */
export async function findEnds(
  { jobs }: JobsCollections,
  rows: readonly Pick<JobDoc, '_id'>[],
): Promise<Map<string, Pick<JobDoc, 'status' | 'closed_at'>>> {
  const found = await jobs
    .find({ _id: { $in: rows.map(({ _id }) => _id) } }, { projection: { status: 1, closed_at: 1 } })
    .toArray();
  return new Map(found.map((row) => [row._id.toHexString(), row]));
}

/**
 * One fenced update or removal, in the caller's transaction if there is one. Answers the row as the update left it, or as
 * it was removed; `undefined`: somebody else had ended it.
 */
export async function writeOutcomeIn(
  how: { readonly session: ClientSession } | WriteOptions,
  { jobs }: JobsCollections,
  operation: UpdateOne | DeleteOne,
): Promise<JobDoc | undefined> {
  if ('deleteOne' in operation) {
    return (await jobs.findOneAndDelete(operation.deleteOne.filter, how)) ?? undefined;
  }
  const { filter, update } = operation.updateOne;
  const options = { ...how, returnDocument: 'after' } as const;
  return (await jobs.findOneAndUpdate(filter, update as mongo.UpdateFilter<JobDoc>, options)) ?? undefined;
}

/** Whole rows, for the hooks of their targets. */
export async function readWhole(
  session: ClientSession,
  { jobs }: HostCollections,
  ids: readonly Types.ObjectId[],
): Promise<JobDoc[]> {
  return jobs.find({ _id: { $in: [...ids] } }, { session }).toArray();
}

/** Ends a finished row in the caller's transaction: deletes it, or makes it DONE (`keep`). */
export async function finishIn(
  session: ClientSession,
  { jobs }: HostCollections,
  row: ReadRow,
  keep: { now: Date; keep_done_ms: number } | undefined,
): Promise<'written' | 'lost'> {
  if (keep) {
    const update = doneUpdate(keep.now, keep.keep_done_ms);
    const result = await jobs.updateOne(fenceOf(row), update, { session });
    return result.matchedCount === 1 ? 'written' : 'lost';
  }
  const result = await jobs.deleteOne(fenceOf(row), { session });
  return result.deletedCount === 1 ? 'written' : 'lost';
}
