/** Queries and updates for `JobControl`, by target and key. Reads are bounded and use an index. */
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { ClientSession, mongo, Types } from 'mongoose';
import { JobStatus, type JobLane } from '../jobs.types.js';
import { keyOf, type JobKey } from './writes_by_shard_key.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { InflightMarker, JobDoc } from './jobs.schema.js';

/** The `dedupe` index is partial. A query by dedupe key must include this filter, or it scans the whole collection. */
const DEDUPE_INDEX_FILTER = { generated_key: null } as unknown as mongo.Filter<JobDoc>;

/** Finds jobs by `dedupe_key`. Returns complete documents, because the caller may pass them to an `on_end` hook. */
export async function findByKeys(
  { jobs }: HostCollections,
  targets: readonly string[],
  keys: readonly string[],
  session?: ClientSession,
): Promise<JobDoc[]> {
  const found = await jobs
    .find({ dedupe_key: { $in: [...keys] }, ...DEDUPE_INDEX_FILTER }, readOptions(session))
    .toArray();
  return found.filter((doc) => targets.includes(doc.target));
}

/**
 * Finds the waiting and running jobs of these debounce keys. A key can have one of each. For a short time, it can also
 * have two waiting jobs.
 */
export async function findDebounced(
  { jobs }: HostCollections,
  waitingKeys: readonly string[],
  session?: ClientSession,
): Promise<JobDoc[]> {
  const open = { $in: [JobStatus.pending, JobStatus.running] };
  return jobs.find({ waiting_key: { $in: [...waitingKeys] }, status: open }, readOptions(session)).toArray();
}

/** Transactions must read from the primary, but the application's connection string may prefer secondaries. */
const readOptions = (session: ClientSession | undefined) =>
  ({ ...(session && { session }), readPreference: 'primary' }) as const;

export async function rescheduleWaiting(
  session: ClientSession,
  { jobs }: HostCollections,
  doc: JobKey,
  { run_at, now }: { run_at: Date; now: Date },
): Promise<boolean> {
  const next_run_at = run_at > now ? run_at : now;
  const update = { $set: { run_at, next_run_at, updated_at: now } };
  return (await jobs.updateOne({ ...keyOf(doc), status: 'PENDING' }, update, { session })).matchedCount === 1;
}

const SUMMARY_FIELDS = { payload: 0, headers: 0, history: 0, first_failure: 0 } as const;
export type JobSummaryDoc = Omit<JobDoc, keyof typeof SUMMARY_FIELDS>;

/**
 * A job's position in the sort order of waiting jobs. Fast lane: (partition, ordering key, version, id). Long lane:
 * (priority, due time, id).
 */
export type LanePosition = readonly unknown[];

const ORDER: Readonly<Record<JobLane, { hint: string; fields: readonly (readonly [keyof PositionFields, 1 | -1])[] }>> =
  {
    fast: { hint: 'in_order', fields: [['partition', 1], ['order_key', 1], ['version', 1], ['_id', 1]] }, // prettier-ignore
    long: { hint: 'due_long', fields: [['priority', -1], ['next_run_at', 1], ['_id', 1]] }, // prettier-ignore
  };

type PositionFields = Pick<JobDoc, 'lane' | '_id' | 'partition' | 'order_key' | 'version' | 'priority' | 'next_run_at'>;
export const lanePositionOf = (doc: PositionFields): LanePosition => ORDER[doc.lane].fields.map(([name]) => doc[name]);

/**
 * Lists a target's waiting jobs that come after a pagination cursor. Runs one range query per sort field, and stops
 * when the page is full. For the sort fields (a, b, c), the queries find jobs with:
 * 1. the cursor's a and b, and a later c,
 * 2. the cursor's a, and a later b,
 * 3. a later a.
 */
export async function listWaiting(
  { jobs }: JobsCollections,
  { target, lane }: { readonly target: string; readonly lane: JobLane },
  {
    after,
    limit,
    projection = SUMMARY_FIELDS,
  }: { after: LanePosition | undefined; limit: number; projection?: typeof SUMMARY_FIELDS },
): Promise<{ rows: JobSummaryDoc[]; next?: LanePosition }> {
  const { hint, fields } = ORDER[lane];
  const sort = Object.fromEntries(fields) as Record<string, 1 | -1>;
  const docs: JobSummaryDoc[] = [];
  for (let depth = after ? fields.length : 0; depth >= 0 && docs.length < limit; depth--) {
    if (after && depth === 0) break;
    const same = fields.slice(0, Math.max(0, depth - 1)).map(([name], index) => [name, after?.[index]]);
    const [edge, order] = fields[depth - 1] ?? [];
    const beyond = edge ? { [edge]: { [order === 1 ? '$gt' : '$lt']: after![depth - 1] } } : {};
    const range = { status: 'PENDING', lane, target, ...Object.fromEntries(same), ...beyond } as mongo.Filter<JobDoc>;
    const options = { projection, sort, ...oneBatch(limit - docs.length), hint };
    docs.push(...(await jobs.find(range, options).toArray()));
  }
  const last = docs.length === limit ? docs.at(-1) : undefined;
  return { rows: docs, ...(last && { next: lanePositionOf(last) }) };
}

/** Counts a target's waiting jobs, up to `limit`. */
export async function countWaiting(
  { jobs }: JobsCollections,
  { target, lane }: { readonly target: string; readonly lane: JobLane },
  limit: number,
): Promise<number> {
  return jobs.countDocuments({ status: 'PENDING', lane, target }, { limit, hint: ORDER[lane].hint });
}

/**
 * Lists a target's running long-lane jobs. The scan is short, because it reads only running jobs, and the pods' total
 * concurrency limits their number.
 */
export async function listClaimed({ jobs }: JobsCollections, target: string, limit: number): Promise<JobSummaryDoc[]> {
  const options = { projection: SUMMARY_FIELDS, sort: { lease_until: 1 }, ...oneBatch(limit), hint: 'leases' } as const;
  return jobs.find({ status: 'RUNNING', target, lease_until: { $gt: new Date(0) } }, options).toArray();
}

/** Returns the target's batches that are recorded as in flight, from all partitions. */
export async function findMarkersOfTarget({ partitions }: JobsCollections, target: string): Promise<InflightMarker[]> {
  const docs = await partitions.find({ 'inflight.target': target }, { projection: { _id: 0, inflight: 1 } }).toArray();
  return docs.flatMap(({ inflight }) => inflight.filter((marker) => marker.target === target));
}

export async function findWaitingByIds(
  { jobs }: JobsCollections,
  ids: readonly Types.ObjectId[],
): Promise<JobSummaryDoc[]> {
  return jobs.find({ _id: { $in: [...ids] }, status: 'PENDING' }, { projection: SUMMARY_FIELDS }).toArray();
}
