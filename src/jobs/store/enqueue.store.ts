/**
 * Inserts new jobs, with or without the caller's transaction.
 *
 * Two callers may enqueue the same `dedupe_key` for a target concurrently. The unique index `dedupe` lets only one of
 * them insert the job. The other caller gets the result "not inserted", never an error.
 *
 * Outside a transaction, all jobs are sent in one round trip. MongoDB rejects the duplicates and lists them.
 *
 * Inside a transaction, a rejected insert would abort the transaction, so only jobs with new keys are inserted. A
 * single job uses an upsert (one round trip). For several jobs, the existing keys are read first (two round trips).
 *
 * A transaction can still hit a duplicate if that read was skipped, or if the other job was committed after the
 * transaction's snapshot. It then gets a write conflict or a duplicate key error. MongoDB labels the first as
 * transient, and this file gives the second the same label. So the driver retries the caller's transaction.
 */
import type { ClientSession, mongo } from 'mongoose';
import { TransactionEndedError } from '../../common/errors.js';
import { attemptOf } from '../../common/transactions/after_commit_hooks.js';
import { isDuplicateKey, labelTransient, writeErrorsOf } from '../../common/mongo/driver_errors.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { JobDoc } from './jobs.schema.js';

type Jobs = JobsCollections['jobs'];

/** One entry per job, in input order: true if this call inserted the job. */
export type Inserted = boolean[];

/** The `dedupe` index is partial. A query by dedupe key must include this filter, or it scans the whole collection. */
const DEDUPE_INDEX_FILTER = { generated_key: null } as unknown as mongo.Filter<JobDoc>;

/**
 * Inserts the jobs in the caller's transaction, except those whose dedupe key exists. If `precheck` is false, several
 * jobs are inserted without first checking their keys. A duplicate then makes the driver retry the whole transaction.
 */
export async function insertInTransaction(
  { jobs }: HostCollections,
  docs: JobDoc[],
  givenKeys: readonly string[],
  session: ClientSession,
  precheck = true,
): Promise<Inserted> {
  try {
    if (docs.length > 1 && !precheck) await insert(jobs, docs, { session });
    else if (givenKeys.length === 0) await insert(jobs, docs, { session });
    else if (docs.length === 1) return [await upsert(jobs, docs[0]!, session)];
    else return await insertNewKeys(jobs, docs, givenKeys, session);
    return docs.map(() => true);
  } catch (error) {
    if (isDuplicateKey(error)) labelTransient(error);
    throw error;
  }
}

export async function insertWithoutTransaction({ jobs }: JobsCollections, docs: JobDoc[]): Promise<Inserted> {
  try {
    // Unordered, so that a duplicate does not stop the remaining inserts.
    await insert(jobs, docs, { ordered: false });
    return docs.map(() => true);
  } catch (error) {
    if (!isDuplicateKey(error, 'dedupe')) throw error;
    if (docs.length === 1) return [false];
    const refused = new Set(writeErrorsOf(error).map((writeError) => writeError.index));
    return docs.map((_, index) => !refused.has(index));
  }
}

/** Uses `insertOne` for a single job, because `insertMany` has twice the overhead in the driver. */
async function insert(jobs: Jobs, docs: JobDoc[], options: mongo.BulkWriteOptions): Promise<void> {
  if (docs.length === 1) await jobs.insertOne(docs[0]!, options);
  else await jobs.insertMany(docs, options);
}

/**
 * Joins a job's target and dedupe key, because a dedupe key is unique only within its target. Target names contain no
 * spaces, so the result is unambiguous.
 */
export const scopedDedupeKey = ({ target, dedupe_key }: Pick<JobDoc, 'target' | 'dedupe_key'>): string =>
  `${target} ${dedupe_key}`;

/** Inserts the job unless its dedupe key exists. Returns true if it was inserted. */
async function upsert(jobs: Jobs, doc: JobDoc, session: ClientSession): Promise<boolean> {
  const { dedupe_key, target, ...others } = doc;
  const result = await jobs.updateOne(
    { dedupe_key, target, ...DEDUPE_INDEX_FILTER },
    // The upsert would otherwise copy `generated_key: null` from the filter into the new document.
    { $setOnInsert: others, $unset: { generated_key: '' } },
    { session, upsert: true },
  );
  return result.upsertedCount === 1;
}

async function insertNewKeys(
  jobs: Jobs,
  docs: JobDoc[],
  givenKeys: readonly string[],
  session: ClientSession,
): Promise<Inserted> {
  const attempt = attemptOf(session);
  // Transactions must read from the primary, but the application's connection string may prefer secondaries.
  const options = { session, readPreference: 'primary', projection: { _id: 0, dedupe_key: 1, target: 1 } } as const;
  // Filter on `target`, the shard key. Otherwise the query would make every shard join the caller's transaction.
  const target = { $in: [...new Set(docs.map((doc) => doc.target))] };
  const filter = { dedupe_key: { $in: [...givenKeys] }, target, ...DEDUPE_INDEX_FILTER };
  const found = await jobs.find(filter, { ...options, hint: 'dedupe' }).toArray();
  const known = new Set(found.map(scopedDedupeKey));
  // The caller may have ended its transaction during the query above. The insert would then run without a transaction.
  if (!attempt || attemptOf(session) !== attempt) throw new TransactionEndedError();
  const fresh = docs.filter((doc) => !known.has(scopedDedupeKey(doc)));
  if (fresh.length > 0) await insert(jobs, fresh, { session });
  return docs.map((doc) => !known.has(scopedDedupeKey(doc)));
}

/**
 * The fields that a debounced enqueue overwrites on the waiting job. The other fields hold the job's progress.
 *
 * The new job has no `ticket_at`, so that field is cleared and the job must pass the rate limit again. This is needed
 * because the new payload may have a different rate-limit key.
 */
const OVERWRITTEN_FIELDS = [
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
 * Enqueues a debounced job: updates the waiting job with the same `waiting_key`, or inserts a new job if there is none.
 * Returns true if it inserted a job. The update never makes the waiting job due earlier, because a retry, a pause or a
 * rate limit may have delayed that job.
 *
 * Two concurrent transactions could both find no waiting job and both insert one. To prevent this, each first writes a
 * lock document for the debounce key. The second transaction gets a write conflict, is retried, and finds the new job.
 *
 * A pod cannot claim the job during the update, because both writes lock the job's document. Pods skip locked jobs.
 */
export async function upsertDebounced(
  collections: HostCollections,
  doc: JobDoc,
  max_wait_ms: number | undefined,
  session: ClientSession,
): Promise<boolean> {
  await lockDebounceKey(collections, doc, session);
  const overwritten = OVERWRITTEN_FIELDS.map((field) => [
    field,
    doc[field] === undefined ? '$$REMOVE' : { $literal: doc[field] },
  ]);
  const latest = max_wait_ms === undefined ? [] : [{ $add: ['$created_at', max_wait_ms] }];
  const due = { $min: [doc.next_run_at, ...latest] };
  const update = {
    ...(Object.fromEntries(overwritten) as object),
    start_before: laterDeadline(doc.start_before),
    run_at: { $max: ['$run_at', due] },
    next_run_at: { $max: ['$next_run_at', due] },
  };
  const waiting = { waiting_key: doc.waiting_key!, target: doc.target, status: 'PENDING', lane: 'long' } as const;
  const { matchedCount } = await collections.jobs.updateOne(waiting, [{ $set: update }], { session, hint: 'waiting' });
  if (matchedCount === 1) return false;
  await insert(collections.jobs, [doc], { session });
  return true;
}

/**
 * Builds an expression that returns the later of two start deadlines: the waiting job's deadline and the new one. With
 * the earlier deadline, the debounced job might be deleted before it runs.
 */
const laterDeadline = (limit: Date | undefined): unknown =>
  limit === undefined
    ? '$$REMOVE'
    : { $cond: [{ $eq: [{ $type: '$start_before' }, 'missing'] }, '$$REMOVE', { $max: ['$start_before', limit] }] };

const DAY_MS = 24 * 3_600_000;

/**
 * Writes a lock document, so that concurrent enqueues of one debounce key run one after another. The document expires
 * after one to two days, long after any transaction has ended.
 */
async function lockDebounceKey(
  { debounces }: HostCollections,
  { waiting_key, created_at }: JobDoc,
  session: ClientSession,
): Promise<void> {
  // Rounded to whole days, so that most enqueues do not have to update the TTL index.
  const expire_at = new Date((Math.floor(created_at.getTime() / DAY_MS) + 2) * DAY_MS);
  const update = { $inc: { enqueues: 1 }, $set: { expire_at } };
  await debounces
    .updateOne({ _id: waiting_key! }, update, { session, upsert: true })
    .catch(rethrowDuplicateAsTransient);
}

/**
 * Labels a duplicate key error as transient, so that the driver retries the transaction. The error occurs if two
 * transactions upsert the same new document.
 */
function rethrowDuplicateAsTransient(error: unknown): never {
  if (isDuplicateKey(error)) labelTransient(error);
  throw error;
}

/** Increments a counter and returns its new value. Uses the caller's transaction, so the values follow commit order. */
export async function bumpCounter({ counters }: HostCollections, key: string, session: ClientSession): Promise<number> {
  const options = { session, upsert: true, returnDocument: 'after' } as const;
  const counter = await counters
    .findOneAndUpdate({ _id: key }, { $inc: { seq: 1 } }, options)
    .catch(rethrowDuplicateAsTransient);
  return counter!.seq;
}
