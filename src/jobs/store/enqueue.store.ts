/**
 * Writes new rows, in the caller's transaction or on its own.
 *
 * Two callers may enqueue the same `dedupe_key` for a target at the same moment. The unique index `dedupe` lets one of
 * them win; the other is told "not inserted", never an error:
 * - Outside of a transaction the index refuses the duplicate, and the error names the refused rows (one round trip).
 * - Inside a transaction a refused insert would abort the caller's transaction. So a row is inserted only if its key is
 *   new: a single row by an upsert (one round trip), several after a read of their keys (two). If a key exists all the
 *   same (it appeared after the snapshot, or the read was left out), the driver runs the caller's callback again: after
 *   a write conflict by itself, after a duplicate key because the error is labelled transient here.
 */
import type { ClientSession, mongo } from 'mongoose';
import { TransactionEndedError } from '../../common/errors.js';
import { attemptOf } from '../../common/transactions/session_hooks.js';
import { isDuplicateKey, labelTransient, writeErrorsOf } from '../../common/mongo/write_errors.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { JobDoc } from './jobs.schema.js';

type Jobs = JobsCollections['jobs'];

/** Per row, in order: true when this call inserted it. */
export type Inserted = boolean[];

/** The condition of the index `dedupe`; a query must repeat it, or it reads the whole collection. */
const GIVEN = { generated_key: null } as unknown as mongo.Filter<JobDoc>;

/** `look: false` saves the read of the keys. But if a key exists already, the transaction has to run again. */
export async function insertInTransaction(
  { jobs }: HostCollections,
  rows: JobDoc[],
  givenKeys: readonly string[],
  session: ClientSession,
  look = true,
): Promise<Inserted> {
  try {
    if (rows.length > 1 && !look) await insert(jobs, rows, { session });
    else if (givenKeys.length === 0) await insert(jobs, rows, { session });
    else if (rows.length === 1) return [await upsert(jobs, rows[0]!, session)];
    else return await insertUnknown(jobs, rows, givenKeys, session);
    return rows.map(() => true);
  } catch (error) {
    if (isDuplicateKey(error)) labelTransient(error);
    throw error;
  }
}

export async function insertAlone({ jobs }: JobsCollections, rows: JobDoc[]): Promise<Inserted> {
  try {
    // Unordered: a duplicate must not keep the rows behind it from being written.
    await insert(jobs, rows, { ordered: false });
    return rows.map(() => true);
  } catch (error) {
    if (!isDuplicateKey(error, 'dedupe')) throw error;
    if (rows.length === 1) return [false];
    const refused = new Set(writeErrorsOf(error).map((fault) => fault.index));
    return rows.map((_, index) => !refused.has(index));
  }
}

/** A single row goes without `insertMany`, which costs the driver twice as much. */
async function insert(jobs: Jobs, rows: JobDoc[], options: mongo.BulkWriteOptions): Promise<void> {
  if (rows.length === 1) await jobs.insertOne(rows[0]!, options);
  else await jobs.insertMany(rows, options);
}

/** A `dedupe_key` belongs to its target: names of targets hold no space. */
export const placeOfKey = ({ target, dedupe_key }: Pick<JobDoc, 'target' | 'dedupe_key'>): string =>
  `${target} ${dedupe_key}`;

/** Inserts the row, unless there is one with its key. */
async function upsert(jobs: Jobs, row: JobDoc, session: ClientSession): Promise<boolean> {
  const { dedupe_key, target, ...others } = row;
  const result = await jobs.updateOne(
    { dedupe_key, target, ...GIVEN },
    // An upsert copies the filter's `generated_key: null` into the new row.
    { $setOnInsert: others, $unset: { generated_key: '' } },
    { session, upsert: true },
  );
  return result.upsertedCount === 1;
}

async function insertUnknown(
  jobs: Jobs,
  rows: JobDoc[],
  givenKeys: readonly string[],
  session: ClientSession,
): Promise<Inserted> {
  const attempt = attemptOf(session);
  // A transaction of the host's own reads by its connection string, and no transaction may read from a secondary.
  const options = { session, readPreference: 'primary', projection: { _id: 0, dedupe_key: 1, target: 1 } } as const;
  // Without the shard key, every shard would join the caller's transaction.
  const target = { $in: [...new Set(rows.map((row) => row.target))] };
  const filter = { dedupe_key: { $in: [...givenKeys] }, target, ...GIVEN };
  const found = await jobs.find(filter, { ...options, hint: 'dedupe' }).toArray();
  const known = new Set(found.map(placeOfKey));
  // The caller may have ended its own transaction during the read: the insert would then stand outside of it.
  if (!attempt || attemptOf(session) !== attempt) throw new TransactionEndedError();
  const fresh = rows.filter((row) => !known.has(placeOfKey(row)));
  if (fresh.length > 0) await insert(jobs, fresh, { session });
  return rows.map((row) => !known.has(placeOfKey(row)));
}

/**
 * What a row that waits takes over. The rest tells how far it has come. Its ticket goes: the new payload may have another
 * rate key.
 */
const TAKEN_OVER = [
  'code',
  'key',
  'dedupe_key',
  'order_key',
  'partition',
  'turn_key',
  'version',
  'payload',
  'headers',
  'priority',
  'ticket_at',
  'trace_id',
  'traceparent',
  'actor',
  'bytes',
  'updated_at',
] as const satisfies readonly (keyof JobDoc)[];

/**
 * Writes a row that others of its `waiting_key` may go into, or goes into one that waits. True when the row was inserted.
 *
 * Two transactions that find none waiting would both insert one. So each first writes the key's own document: the second
 * conflicts, runs again, and finds the row of the first. A claim of the waiting row and this write exclude each other as
 * any two writes of one row do; claims step round a row that a transaction holds. A retry, a pause or a rate limit may
 * have put the row off: it never comes due earlier by what it takes over.
 */
export async function insertOrTakeOver(
  collections: HostCollections,
  row: JobDoc,
  max_wait_ms: number | undefined,
  session: ClientSession,
): Promise<boolean> {
  await meetOthers(collections, row, session);
  const taken = TAKEN_OVER.map((field) => [field, row[field] === undefined ? '$$REMOVE' : { $literal: row[field] }]);
  const latest = max_wait_ms === undefined ? [] : [{ $add: ['$created_at', max_wait_ms] }];
  const due = { $min: [row.next_run_at, ...latest] };
  const update = {
    ...(Object.fromEntries(taken) as object),
    start_before: laterLimit(row.start_before),
    run_at: { $max: ['$run_at', due] },
    next_run_at: { $max: ['$next_run_at', due] },
  };
  const waiting = { waiting_key: row.waiting_key!, target: row.target, status: 'PENDING', lane: 'long' } as const;
  const { matchedCount } = await collections.jobs.updateOne(waiting, [{ $set: update }], { session, hint: 'waiting' });
  if (matchedCount === 1) return false;
  await insert(collections.jobs, [row], { session });
  return true;
}

/** The job that waits was promised a run, maybe a later one: with a shorter limit neither of both might run. */
const laterLimit = (limit: Date | undefined): unknown =>
  limit === undefined
    ? '$$REMOVE'
    : { $cond: [{ $eq: [{ $type: '$start_before' }, 'missing'] }, '$$REMOVE', { $max: ['$start_before', limit] }] };

const DAY_MS = 24 * 3_600_000;

/** The document is gone a day or two later, when no transaction of that time is open any more. */
async function meetOthers(
  { debounces }: HostCollections,
  { waiting_key, created_at }: JobDoc,
  session: ClientSession,
): Promise<void> {
  // Changes once a day: else each enqueue would write the index as well.
  const expire_at = new Date((Math.floor(created_at.getTime() / DAY_MS) + 2) * DAY_MS);
  const update = { $inc: { enqueues: 1 }, $set: { expire_at } };
  await debounces.updateOne({ _id: waiting_key! }, update, { session, upsert: true }).catch(labelledWhereTwoBegan);
}

/** Two transactions that write the first document of a key at once: the second is to run again. */
function labelledWhereTwoBegan(error: unknown): never {
  if (isDuplicateKey(error)) labelTransient(error);
  throw error;
}

/** Next number of a counter, in the caller's transaction: numbers grow in the order of the commits. */
export async function bumpCounter({ counters }: HostCollections, key: string, session: ClientSession): Promise<number> {
  const options = { session, upsert: true, returnDocument: 'after' } as const;
  const counter = await counters
    .findOneAndUpdate({ _id: key }, { $inc: { seq: 1 } }, options)
    .catch(labelledWhereTwoBegan);
  return counter!.seq;
}
