/** What is asked to tell why jobs wait. Every read is a seek, or stops at its limit. */
import { mapLimit } from '../../common/async/map_limit.js';
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { JobLane } from '../../jobs/jobs.types.js';
import type { KeyOf } from '../../jobs/store/job_change.store.js';
import { WAITING, type WaitingRow } from './blocked_keys.store.js';
import { askTogether, type Question } from '../../jobs/store/ask_together.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import type { JobDoc } from '../../jobs/store/jobs.schema.js';
import { SORTS, type ByLane } from '../../jobs/store/names.store.js';

/** The id of the row that runs next, of each of these keys. */
export async function headsOf({ jobs }: JobsCollections, keys: readonly KeyOf[]): Promise<(string | undefined)[]> {
  const sort = { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 } as const;
  const options = { projection: { _id: 1 }, sort, ...oneBatch(1), hint: 'in_order' } as const;
  return mapLimit(keys, async ({ target, partition, order_key }) => {
    const place = { target: { $eq: target }, partition, order_key: { $eq: order_key } };
    const [head] = await jobs.find({ status: 'PENDING', lane: 'fast', ...place }, options).toArray();
    return head?._id.toHexString();
  });
}

/** DEAD rows that hold up those behind them, of these keys. Without `more` fields the index answers alone. */
export async function deadHeadsOf<Field extends keyof JobDoc = never>(
  { jobs }: JobsCollections,
  keys: readonly KeyOf[],
  more: readonly Field[] = [],
): Promise<(KeyOf & Pick<JobDoc, Field>)[]> {
  if (keys.length === 0) return [];
  const among = <Field extends keyof KeyOf>(field: Field) => ({ $in: [...new Set(keys.map((key) => key[field]))] });
  const held = { target: among('target'), partition: among('partition'), order_key: among('order_key') };
  const shown = Object.fromEntries(more.map((name) => [name, 1]));
  const projection = { _id: 0, target: 1, partition: 1, order_key: 1, ...shown };
  return jobs
    .find<KeyOf & Pick<JobDoc, Field>>({ holds_key: true, ...held }, { projection, hint: 'dead_heads' })
    .toArray();
}

/** Which of these places of codes are taken by a running row. */
export async function takenPlaces({ jobs }: JobsCollections, places: readonly string[]): Promise<string[]> {
  if (places.length === 0) return [];
  const running = { status: 'RUNNING', running_code: { $in: [...places] } } as const;
  const rows = await jobs.find(running, { projection: { _id: 0, running_code: 1 }, hint: 'running' }).toArray();
  return rows.map(({ running_code }) => running_code!);
}

export type WaitingJob = WaitingRow & Pick<JobDoc, 'lane'>;

/** Rows that wait, so many of each of these targets: those that run first. */
export async function readWaiting(collections: JobsCollections, targets: ByLane, limit: number): Promise<WaitingJob[]> {
  const questions = inLanes(targets, (lane, target): Question => [
    { $match: { status: 'PENDING', lane, target: { $eq: target } } },
    { $sort: SORTS[lane] },
    { $limit: limit },
    { $project: { ...WAITING, lane: 1 } },
  ]);
  return askTogether<WaitingJob>(collections, questions);
}

/** How many rows wait, counted up to `most` for each of these targets. */
export async function countWaitingIn(
  collections: JobsCollections,
  targets: ByLane,
  most: number,
): Promise<{ target: string; lane: JobLane; count: number }[]> {
  const questions = inLanes(targets, (lane, target): Question => [
    { $match: { status: 'PENDING', lane, target: { $eq: target } } },
    { $sort: SORTS[lane] },
    { $limit: most },
    { $group: { _id: null, count: { $sum: 1 } } },
    { $project: { _id: 0, count: 1, target: { $literal: target }, lane: { $literal: lane } } },
  ]);
  return askTogether(collections, questions);
}

const inLanes = <T>(targets: ByLane, make: (lane: JobLane, target: string) => T): T[] =>
  (['fast', 'long'] as const).flatMap((lane) => targets[lane].map((target) => make(lane, target)));

/** Due times of the oldest due rows, by target, as far as the rows tell that have waited longest. */
export async function dueAmongOldest({ jobs }: JobsCollections, now: Date, look: number): Promise<Map<string, Date>> {
  const projection = { _id: 0, target: 1, next_run_at: 1 } as const;
  const options = { projection, sort: { status: -1, _id: 1 }, ...oneBatch(look), hint: 'admin' } as const;
  const oldest = new Map<string, Date>();
  for (const { target, next_run_at } of await jobs.find({ status: 'PENDING' }, options).toArray()) {
    if (next_run_at <= (oldest.get(target) ?? now)) oldest.set(target, next_run_at);
  }
  return oldest;
}
