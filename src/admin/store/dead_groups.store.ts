/**
 * DEAD rows by what went wrong: rows of one target, code, class and error are one group, and stand together in an index.
 * Each read is one seek, or stops at its limit, however many rows are DEAD.
 */
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { BoundedCount } from './job_list.store.js';
import { askTogether, type Question } from '../../jobs/store/ask_together.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';

const SHOWN = { _id: 1, target: 1, code: 1, death: 1, last_error: 1, closed_at: 1 } as const;
/** Of rows that have one. */
export type DeadOne = Pick<JobDoc, '_id' | 'target' | 'code' | 'last_error'> & {
  readonly death: NonNullable<JobDoc['death']>;
  readonly closed_at: Date;
};

/** Rows of the groups behind `after`, among those that begin with `prefix`: group by group, the newest row first. */
export async function readGroups(
  { jobs }: JobsCollections,
  { after, prefix }: { after: string; prefix: string },
  limit: number,
): Promise<DeadOne[]> {
  // `$gte` the next possible name: after `$gt` a server may scan all rows of the last one.
  const from = after === '' ? prefix : `${after}\u0001`;
  const group = { $gte: from, $lt: `${prefix}\uffff` };
  const sort = { status: 1, 'death.group': 1, closed_at: -1, _id: -1 } as const;
  const options = { projection: SHOWN, sort, ...oneBatch(limit), hint: 'dead_by_group' };
  return jobs.find<DeadOne>({ status: 'DEAD', 'death.group': group }, options).toArray();
}

export interface GroupSize {
  readonly count: BoundedCount;
  /** When its first row died. */
  readonly first: Date;
}

/** How many rows each of these groups has, counted up to `most`, and since when. */
export async function sizesOf(
  collections: JobsCollections,
  groups: readonly string[],
  most: number,
): Promise<Map<string, GroupSize>> {
  const rows = await askTogether<{ group: string; count?: number; first?: Date }>(
    collections,
    groups.flatMap((group) => [countOf(group, most), firstOf(group)]),
  );
  const counts = new Map(rows.flatMap(({ group, count }) => (count === undefined ? [] : [[group, count]])));
  return new Map(
    rows.flatMap(({ group, first }) => {
      const count = counts.get(group) ?? 0;
      return first ? [[group, { first, count: { count: Math.min(count, most), at_least: count > most } }]] : [];
    }),
  );
}

function countOf(group: string, most: number): Question {
  return [
    { $match: { status: 'DEAD', 'death.group': { $eq: group } } },
    { $sort: { status: 1, 'death.group': 1, closed_at: -1, _id: -1 } },
    { $limit: most + 1 },
    { $group: { _id: null, count: { $sum: 1 } } },
    { $project: { _id: 0, count: 1, group: { $literal: group } } },
  ];
}

function firstOf(group: string): Question {
  return [
    { $match: { status: 'DEAD', 'death.group': { $eq: group } } },
    { $sort: { status: -1, 'death.group': -1, closed_at: 1, _id: 1 } },
    { $limit: 1 },
    { $project: { _id: 0, first: '$closed_at', group: { $literal: group } } },
  ];
}
