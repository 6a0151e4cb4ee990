/**
 * The filter of every write to `jobs` must name exactly one target, because `target` is the shard key. Otherwise
 * `mongos` sends a multi-document write to all shards and does not check the shard version. Such a write can miss a
 * document whose chunk is moving to another shard.
 */
import type { mongo } from 'mongoose';
import type { JobDoc } from './jobs.schema.js';

/** The fields that a write needs to address a job: its id and the shard key. */
export type JobKey = Pick<JobDoc, '_id' | 'target'>;

type Jobs = mongo.Collection<JobDoc>;
type Filter = mongo.Filter<JobDoc>;
type Options = Pick<mongo.UpdateOptions, 'session' | 'maxTimeMS'>;

/** Forces the `_id` index. Most other indexes begin with `target` and would scan that target's whole backlog. */
export const BY_ID = { hint: '_id_' } as const;

export const keyOf = ({ _id, target }: JobKey): JobKey => ({ _id, target });

export function groupBy<Doc>(docs: readonly Doc[], nameOf: (doc: Doc) => string): Doc[][] {
  const groups = new Map<string, Doc[]>();
  for (const doc of docs) {
    const name = nameOf(doc);
    const group = groups.get(name);
    if (group) group.push(doc);
    else groups.set(name, [doc]);
  }
  return [...groups.values()];
}

/** Returns one filter per target. Together they match the given jobs that also satisfy `fence`. */
export function filtersByTarget(docs: readonly JobKey[], fence: Filter): Filter[] {
  return groupBy(docs, ({ target }) => target).map((group) => ({
    ...fence,
    _id: { $in: group.map(({ _id }) => _id) },
    target: group[0]!.target,
  }));
}

/** Applies the update to all filters in one command. Returns the number of matched jobs. */
export async function updateJobs(
  jobs: Jobs,
  filters: readonly Filter[],
  update: mongo.UpdateFilter<JobDoc> | mongo.Document[],
  options: Options,
): Promise<number> {
  if (filters.length === 0) return 0;
  // Use `updateMany` for a single filter, because `bulkWrite` has twice the overhead in the driver.
  if (filters.length === 1) return (await jobs.updateMany(filters[0]!, update, { ...BY_ID, ...options })).matchedCount;
  const statements = filters.map((filter) => ({ updateMany: { filter, update, ...BY_ID } }));
  return (await jobs.bulkWrite(statements, { ordered: false, ...options })).matchedCount;
}

/** Deletes the matches of all filters in one command. Returns the number of deleted jobs. */
export async function deleteJobs(jobs: Jobs, filters: readonly Filter[], options: Options = {}): Promise<number> {
  if (filters.length === 0) return 0;
  if (filters.length === 1) return (await jobs.deleteMany(filters[0], { ...BY_ID, ...options })).deletedCount;
  const statements = filters.map((filter) => ({ deleteMany: { filter, ...BY_ID } }));
  return (await jobs.bulkWrite(statements, { ordered: false, ...options })).deletedCount;
}
