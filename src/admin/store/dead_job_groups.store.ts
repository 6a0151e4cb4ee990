/**
 * Reads groups of dead jobs. Jobs with the same target, code, failure class and error form a group and are adjacent in
 * the index `dead_by_group`. Every query has a limit, so its cost does not grow with the number of dead jobs.
 */
import type * as Api from '../contract/index.js';
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import { runCombinedQuery, type Subquery } from '../../jobs/store/union_query.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

const GROUP_FIELDS = { _id: 1, target: 1, code: 1, death: 1, last_error: 1, closed_at: 1 } as const;
export type GroupedDeadJob = Pick<JobDoc, '_id' | 'target' | 'code' | 'last_error'> & {
  readonly death: NonNullable<JobDoc['death']>;
  readonly closed_at: Date;
};

/**
 * Reads dead jobs, sorted by group id and then newest first. Reads only the groups whose id starts with `prefix`. The
 * `after` parameter is the id of the last group that was already read, or an empty string for the first call.
 */
export async function readGroups(
  { jobs }: JobsCollections,
  { after, prefix }: { after: string; prefix: string },
  limit: number,
): Promise<GroupedDeadJob[]> {
  // Use `$gte` with the next possible group id. With `$gt`, MongoDB may scan every job of the group that was already
  // read.
  const from = after === '' ? prefix : `${after}\u0001`;
  const group = { $gte: from, $lt: `${prefix}\uffff` };
  const sort = { status: 1, 'death.group': 1, closed_at: -1, _id: -1 } as const;
  const options = { projection: GROUP_FIELDS, sort, ...oneBatch(limit), hint: 'dead_by_group' };
  return jobs.find<GroupedDeadJob>({ status: 'DEAD', 'death.group': group }, options).toArray();
}

export interface GroupSize {
  readonly count: Api.Count;
  /** When the earliest job in the group became DEAD. */
  readonly first: Date;
}

/** Returns each group's job count, up to `maxCount`, and the time of its earliest failure. */
export async function readGroupSizes(
  collections: JobsCollections,
  groups: readonly string[],
  maxCount: number,
): Promise<Map<string, GroupSize>> {
  const results = await runCombinedQuery<{ group: string; count?: number; first?: Date }>(
    collections,
    groups.flatMap((group) => [countQuery(group, maxCount), earliestQuery(group)]),
  );
  const counts = new Map(results.flatMap(({ group, count }) => (count === undefined ? [] : [[group, count]])));
  return new Map(
    results.flatMap(({ group, first }) => {
      const count = counts.get(group) ?? 0;
      return first ? [[group, { first, count: { count: Math.min(count, maxCount), at_least: count > maxCount } }]] : [];
    }),
  );
}

function countQuery(group: string, maxCount: number): Subquery {
  return [
    { $match: { status: 'DEAD', 'death.group': { $eq: group } } },
    { $sort: { status: 1, 'death.group': 1, closed_at: -1, _id: -1 } },
    { $limit: maxCount + 1 },
    { $group: { _id: null, count: { $sum: 1 } } },
    { $project: { _id: 0, count: 1, group: { $literal: group } } },
  ];
}

function earliestQuery(group: string): Subquery {
  return [
    { $match: { status: 'DEAD', 'death.group': { $eq: group } } },
    { $sort: { status: -1, 'death.group': -1, closed_at: 1, _id: 1 } },
    { $limit: 1 },
    { $project: { _id: 0, first: '$closed_at', group: { $literal: group } } },
  ];
}
