/** Queries that determine why jobs are waiting. Each one is an index seek or has a limit. */
import { mapLimit } from '../../common/async/map_limit.js';
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { JobLane } from '../../jobs/jobs.types.js';
import type { OrderingKeyRef } from '../../jobs/store/admin_job_actions.store.js';
import { WAIT_REASON_FIELDS, type WaitingKeyJob } from './blocked_keys.store.js';
import { runCombinedQuery, type Subquery } from '../../jobs/store/union_query.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';
import { SORTS, type ByLane } from '../../jobs/store/target_names.store.js';

/** Returns the id of the first waiting job of each ordering key. */
export async function findHeadIds(
  { jobs }: JobsCollections,
  keys: readonly OrderingKeyRef[],
): Promise<(string | undefined)[]> {
  const sort = { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 } as const;
  const options = { projection: { _id: 1 }, sort, ...oneBatch(1), hint: 'in_order' } as const;
  return mapLimit(keys, async ({ target, partition, order_key }) => {
    const keyFilter = { target: { $eq: target }, partition, order_key: { $eq: order_key } };
    const [head] = await jobs.find({ status: 'PENDING', lane: 'fast', ...keyFilter }, options).toArray();
    return head?._id.toHexString();
  });
}

/** Finds the dead jobs that block these ordering keys. Without `extraFields`, the index covers the query. */
export async function findDeadHeads<Field extends keyof JobDoc = never>(
  { jobs }: JobsCollections,
  keys: readonly OrderingKeyRef[],
  extraFields: readonly Field[] = [],
): Promise<(OrderingKeyRef & Pick<JobDoc, Field>)[]> {
  if (keys.length === 0) return [];
  const anyOf = <Field extends keyof OrderingKeyRef>(field: Field) => ({
    $in: [...new Set(keys.map((key) => key[field]))],
  });
  const keyFilter = { target: anyOf('target'), partition: anyOf('partition'), order_key: anyOf('order_key') };
  const extraProjection = Object.fromEntries(extraFields.map((name) => [name, 1]));
  const projection = { _id: 0, target: 1, partition: 1, order_key: 1, ...extraProjection };
  return jobs
    .find<OrderingKeyRef & Pick<JobDoc, Field>>({ holds_key: true, ...keyFilter }, { projection, hint: 'dead_heads' })
    .toArray();
}

/**
 * Returns the given concurrency slots that are in use. Each running job of a target with `max_running` occupies one
 * slot, and stores the slot's name in `running_code`.
 */
export async function findOccupiedSlots({ jobs }: JobsCollections, slots: readonly string[]): Promise<string[]> {
  if (slots.length === 0) return [];
  const running = { status: 'RUNNING', running_code: { $in: [...slots] } } as const;
  const docs = await jobs.find(running, { projection: { _id: 0, running_code: 1 }, hint: 'running' }).toArray();
  return docs.map(({ running_code }) => running_code!);
}

export type WaitingJob = WaitingKeyJob & Pick<JobDoc, 'lane'>;

/** Reads the first `limit` waiting jobs of each target, in the index order of its lane. */
export async function readWaiting(collections: JobsCollections, targets: ByLane, limit: number): Promise<WaitingJob[]> {
  const queries = mapTargets(targets, (lane, target): Subquery => [
    { $match: { status: 'PENDING', lane, target: { $eq: target } } },
    { $sort: SORTS[lane] },
    { $limit: limit },
    { $project: { ...WAIT_REASON_FIELDS, lane: 1 } },
  ]);
  return runCombinedQuery<WaitingJob>(collections, queries);
}

/** Counts the waiting jobs of each target and lane, up to `maxCount`. */
export async function countWaitingByTarget(
  collections: JobsCollections,
  targets: ByLane,
  maxCount: number,
): Promise<{ target: string; lane: JobLane; count: number }[]> {
  const queries = mapTargets(targets, (lane, target): Subquery => [
    { $match: { status: 'PENDING', lane, target: { $eq: target } } },
    { $sort: SORTS[lane] },
    { $limit: maxCount },
    { $group: { _id: null, count: { $sum: 1 } } },
    { $project: { _id: 0, count: 1, target: { $literal: target }, lane: { $literal: lane } } },
  ]);
  return runCombinedQuery(collections, queries);
}

const mapTargets = <T>(targets: ByLane, make: (lane: JobLane, target: string) => T): T[] =>
  (['fast', 'long'] as const).flatMap((lane) => targets[lane].map((target) => make(lane, target)));

/**
 * Reads the oldest `sampleSize` waiting jobs. Returns the due time of each target's most overdue job in that sample.
 */
export async function sampleOldestDue(
  { jobs }: JobsCollections,
  now: Date,
  sampleSize: number,
): Promise<Map<string, Date>> {
  const projection = { _id: 0, target: 1, next_run_at: 1 } as const;
  const options = { projection, sort: { status: -1, _id: 1 }, ...oneBatch(sampleSize), hint: 'admin' } as const;
  const oldest = new Map<string, Date>();
  for (const { target, next_run_at } of await jobs.find({ status: 'PENDING' }, options).toArray()) {
    if (next_run_at <= (oldest.get(target) ?? now)) oldest.set(target, next_run_at);
  }
  return oldest;
}
