/** What business code asks of its jobs, by target and key. Reads stop at their limit and follow an index. */
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { ClientSession, mongo, Types } from 'mongoose';
import { JobStatus, type JobLane } from '../jobs.types.js';
import { keyOf, type JobKey } from './by_target.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { InflightMark, JobDoc } from './jobs.schema.js';

/** The condition of the index `dedupe`; a query must repeat it, or it reads the whole collection. */
const GIVEN = { generated_key: null } as unknown as mongo.Filter<JobDoc>;

/** Whole rows: who ends one tells its hook of it. */
export async function findByKeys(
  { jobs }: HostCollections,
  targets: readonly string[],
  keys: readonly string[],
  session?: ClientSession,
): Promise<JobDoc[]> {
  const found = await jobs.find({ dedupe_key: { $in: [...keys] }, ...GIVEN }, within(session)).toArray();
  return found.filter((row) => targets.includes(row.target));
}

/** Debounced jobs that wait or run. Of a key there may be one of each, and for a moment two that wait. */
export async function findDebounced(
  { jobs }: HostCollections,
  waitingKeys: readonly string[],
  session?: ClientSession,
): Promise<JobDoc[]> {
  const open = { $in: [JobStatus.pending, JobStatus.running] };
  return jobs.find({ waiting_key: { $in: [...waitingKeys] }, status: open }, within(session)).toArray();
}

/** A transaction of the host's own reads by its connection string, and no transaction may read from a secondary. */
const within = (session: ClientSession | undefined) =>
  ({ ...(session && { session }), readPreference: 'primary' }) as const;

export async function moveWaiting(
  session: ClientSession,
  { jobs }: HostCollections,
  row: JobKey,
  { run_at, now }: { run_at: Date; now: Date },
): Promise<boolean> {
  const next_run_at = run_at > now ? run_at : now;
  const update = { $set: { run_at, next_run_at, updated_at: now } };
  return (await jobs.updateOne({ ...keyOf(row), status: 'PENDING' }, update, { session })).matchedCount === 1;
}

const SHOWN = { payload: 0, headers: 0, history: 0, first_failure: 0 } as const;
export type ShownJob = Omit<JobDoc, keyof typeof SHOWN>;

/** A row's place in the order of its lane's index: partition, key and version, or priority and due time; then its id. */
export type LanePlace = readonly unknown[];

const ORDER: Readonly<Record<JobLane, { hint: string; fields: readonly (readonly [keyof PlacedRow, 1 | -1])[] }>> = {
  fast: { hint: 'in_order', fields: [['partition', 1], ['order_key', 1], ['version', 1], ['_id', 1]] }, // prettier-ignore
  long: { hint: 'due_long', fields: [['priority', -1], ['next_run_at', 1], ['_id', 1]] }, // prettier-ignore
};

type PlacedRow = Pick<JobDoc, 'lane' | '_id' | 'partition' | 'order_key' | 'version' | 'priority' | 'next_run_at'>;
export const placeOf = (row: PlacedRow): LanePlace => ORDER[row.lane].fields.map(([name]) => row[name]);

/** The waiting rows of a target behind a place: first those next to it, then the next step of the index, and so on. */
export async function listWaiting(
  { jobs }: JobsCollections,
  { target, lane }: { readonly target: string; readonly lane: JobLane },
  { after, limit, projection = SHOWN }: { after: LanePlace | undefined; limit: number; projection?: typeof SHOWN },
): Promise<{ rows: ShownJob[]; next?: LanePlace }> {
  const { hint, fields } = ORDER[lane];
  const sort = Object.fromEntries(fields) as Record<string, 1 | -1>;
  const rows: ShownJob[] = [];
  for (let depth = after ? fields.length : 0; depth >= 0 && rows.length < limit; depth--) {
    if (after && depth === 0) break;
    const same = fields.slice(0, Math.max(0, depth - 1)).map(([name], index) => [name, after?.[index]]);
    const [edge, order] = fields[depth - 1] ?? [];
    const beyond = edge ? { [edge]: { [order === 1 ? '$gt' : '$lt']: after![depth - 1] } } : {};
    const range = { status: 'PENDING', lane, target, ...Object.fromEntries(same), ...beyond } as mongo.Filter<JobDoc>;
    const options = { projection, sort, ...oneBatch(limit - rows.length), hint };
    rows.push(...(await jobs.find(range, options).toArray()));
  }
  const last = rows.length === limit ? rows.at(-1) : undefined;
  return { rows, ...(last && { next: placeOf(last) }) };
}

/** Counts up to `most`. */
export async function countWaiting(
  { jobs }: JobsCollections,
  { target, lane }: { readonly target: string; readonly lane: JobLane },
  most: number,
): Promise<number> {
  return jobs.countDocuments({ status: 'PENDING', lane, target }, { limit: most, hint: ORDER[lane].hint });
}

/** Rows of the long lane that run: as many as the pods have places. */
export async function listClaimed({ jobs }: JobsCollections, target: string, limit: number): Promise<ShownJob[]> {
  const options = { projection: SHOWN, sort: { lease_until: 1 }, ...oneBatch(limit), hint: 'leases' } as const;
  return jobs.find({ status: 'RUNNING', target, lease_until: { $gt: new Date(0) } }, options).toArray();
}

/** The batches of a target that are being sent, over all partitions. */
export async function findMarksOf({ partitions }: JobsCollections, target: string): Promise<InflightMark[]> {
  const rows = await partitions.find({ 'inflight.target': target }, { projection: { _id: 0, inflight: 1 } }).toArray();
  return rows.flatMap(({ inflight }) => inflight.filter((mark) => mark.target === target));
}

export async function findShown({ jobs }: JobsCollections, ids: readonly Types.ObjectId[]): Promise<ShownJob[]> {
  return jobs.find({ _id: { $in: [...ids] }, status: 'PENDING' }, { projection: SHOWN }).toArray();
}
