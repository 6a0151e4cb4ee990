/**
 * Claims long-lane jobs, renews the claims and finds expired ones.
 *
 * A claim matches only jobs that are PENDING and due. Every later write matches only a job that is RUNNING with the
 * same claim token. A write that matches nothing has lost a race, which is normal. The indexes are partial, so a read
 * must repeat its index's conditions on `status` and `lane`.
 */
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { BatchResult, LockWait, WriteOptions } from '../../common/mongo/write_with_lock_timeout.js';
import { isDuplicateKey } from '../../common/mongo/driver_errors.js';
import type { mongo, Types } from 'mongoose';
import { JobStatus } from '../jobs.types.js';
import { filtersByTarget, updateJobs, type JobKey } from './writes_by_shard_key.store.js';
import type { JobsCollections } from './collections.js';
import type { JobDoc } from './jobs.schema.js';
import { fenceOf } from './outcome_update.js';

const PENDING_LONG = { status: 'PENDING', lane: 'long' } as const;

const byTime = (a: Date, b: Date): number => a.getTime() - b.getTime();

/**
 * Finds the targets that have due jobs, in one query. The sort must match the index, or the server may read the whole
 * backlog.
 *
 * The result also has these fields:
 * - `full`: the query reached its limit. One target with a large backlog may have hidden other targets.
 * - `next`: the time at which the next delayed job becomes due, if that is within `ahead_ms`.
 */
export async function findTargetsWithWork(
  { jobs }: JobsCollections,
  targets: readonly string[],
  now: Date,
  limit: number,
  ahead_ms = 0,
): Promise<{ found: string[]; full: boolean; next: Date | undefined }> {
  const target = targets.length === 1 ? targets[0]! : { $in: [...targets] };
  const docs = await jobs
    .find(
      {
        ...PENDING_LONG,
        target,
        priority: { $gte: 1 },
        next_run_at: { $lte: new Date(now.getTime() + ahead_ms) },
      },
      {
        projection: { _id: 0, target: 1, next_run_at: 1 },
        sort: { target: 1, priority: -1, next_run_at: 1, _id: 1 },
        ...oneBatch(limit),
        hint: 'due_long',
      },
    )
    .toArray();
  const due = docs.filter(({ next_run_at }) => next_run_at <= now);
  const [next] = docs.flatMap(({ next_run_at }) => (next_run_at > now ? [next_run_at] : [])).sort(byTime);
  return { found: [...new Set(due.map((doc) => doc.target))], full: docs.length >= limit, next };
}

export type DueJob = Pick<JobDoc, '_id' | 'target' | 'code' | 'priority' | 'next_run_at' | 'key'> & {
  readonly group?: string;
};

interface DueRange {
  readonly target: string;
  readonly now: Date;
  readonly limit: number;
}

/**
 * Reads a target's due jobs, most urgent first. The option `busy` lists job types (`code`) to skip. Pass `keys: true`
 * to also get each job's key. MongoDB must then read the documents, not only the index.
 */
export async function readDue(
  { jobs }: JobsCollections,
  { target, busy, now, limit, keys = false }: DueRange & { readonly busy: readonly string[]; readonly keys?: boolean },
): Promise<DueJob[]> {
  const codes = busy.length > 0 ? { code: { $nin: [...busy] } } : {};
  return jobs
    .find(
      { ...PENDING_LONG, target, priority: { $gte: 1 }, next_run_at: { $lte: now }, ...codes },
      {
        projection: { _id: 1, target: 1, code: 1, priority: 1, next_run_at: 1, ...(keys && { key: 1 }) },
        sort: { priority: -1, next_run_at: 1, _id: 1 },
        ...oneBatch(limit),
        hint: 'due_long',
      },
    )
    .toArray();
}

/**
 * Reads the due jobs of a target with `running_per: 'key'`, sorted by key.
 * - `after`: only greater keys are read.
 * - `without`: keys to skip. Skipping a key costs one index seek, even if the key has many jobs.
 */
export async function readOtherKeys(
  { jobs }: JobsCollections,
  {
    target,
    after,
    without,
    now,
    limit,
  }: DueRange & { readonly after?: string | undefined; readonly without: readonly string[] },
): Promise<DueJob[]> {
  const turn_key = { ...(after === undefined ? { $gte: '' } : { $gt: after }), $nin: [...without] };
  return jobs
    .find(
      { ...PENDING_LONG, target, turn_key, priority: { $gte: 1 }, next_run_at: { $lte: now } },
      {
        projection: { _id: 1, target: 1, code: 1, key: 1, priority: 1, next_run_at: 1 },
        sort: { turn_key: 1, priority: -1, next_run_at: 1, _id: 1 },
        ...oneBatch(limit),
        hint: 'in_turn',
      },
    )
    .toArray();
}

/** Returns the concurrency slots that running jobs hold on all pods. `max_running: n` provides n such slots. */
export async function findUsedSlots({ jobs }: JobsCollections): Promise<string[]> {
  const docs = await jobs
    .find(
      { status: 'RUNNING', running_code: { $exists: true } },
      { projection: { _id: 0, running_code: 1 }, hint: 'running' },
    )
    .toArray();
  return docs.flatMap(({ running_code }) => running_code ?? []);
}

export function findSlotHolders(
  { jobs }: JobsCollections,
  slots: readonly string[],
): Promise<Pick<JobDoc, 'target' | 'running_code'>[]> {
  const options = { projection: { _id: 0, target: 1, running_code: 1 }, hint: 'running' } as const;
  return jobs.find({ status: 'RUNNING', running_code: { $in: [...slots] } }, options).toArray();
}

export interface Claim {
  readonly pod: string;
  /** The fencing token, which is unique per claim. Every later write to the job must match this token. */
  readonly token: string;
  readonly now: Date;
  readonly until: Date;
  /**
   * Names of the rate-limited targets. Their jobs are claimed without setting `started_at`. Before such a job starts,
   * the pod calls the application's `rate_limit.key` function. If that function crashes the pod, the job must not count
   * as started.
   */
  readonly limited: readonly string[];
}

/**
 * Claims the jobs that are still available and returns their number. If two pods race for a job, only one gets it. If
 * MongoDB's response is lost, call `readClaimed` to see which jobs were claimed. If the pod crashes, its claims expire.
 */
export function claimJobs(
  { jobs, writer }: JobsCollections,
  docs: readonly JobKey[],
  claim: Claim,
  wait?: LockWait,
): Promise<number> {
  return writer.write((options) => sendClaim(jobs, docs, claim, options), { wait });
}

/** Claims each job with its own command. Used after a claim of the whole batch was blocked by a locked document. */
export function claimEach(
  { jobs, writer }: JobsCollections,
  docs: readonly JobKey[],
  claim: Claim,
): Promise<BatchResult<JobKey>> {
  return writer.writeEach(docs, (subset, options) => sendClaim(jobs, subset, claim, options));
}

const sendClaim = (
  jobs: JobsCollections['jobs'],
  docs: readonly JobKey[],
  claim: Claim,
  options: WriteOptions,
): Promise<number> =>
  updateJobs(
    jobs,
    filtersByTarget(docs, { ...PENDING_LONG, next_run_at: { $lte: claim.now } }),
    claimUpdate(claim),
    options,
  );

export async function readClaimed(
  { jobs }: JobsCollections,
  ids: readonly Types.ObjectId[],
  ...tokens: string[]
): Promise<JobDoc[]> {
  const claim_token = tokens.length === 1 ? tokens[0]! : { $in: tokens };
  return jobs.find({ _id: { $in: [...ids] }, status: 'RUNNING', claim_token }, { projection: RUN_FIELDS }).toArray();
}

/** A projection that excludes the job fields that a run does not need. */
const RUN_FIELDS = {
  status: 0,
  partition: 0,
  order_key: 0,
  updated_at: 0,
  claimed_by: 0,
  lease_until: 0,
  history: 0,
  'first_failure.error': 0,
  last_error: 0,
  bytes: 0,
} as const;

/**
 * Claims a job whose target has `max_running`, and takes the concurrency slot that `running_code` names. Returns the
 * job, or:
 * - `busy` if another job holds the slot. A unique index detects this.
 * - `taken` if the job is no longer available, or no longer fits the slot. A slot belongs to one job type (`code`) or
 *   key, and a debounced enqueue can change both.
 */
export async function claimExclusive(
  { jobs, writer }: JobsCollections,
  { _id, target, code, key, group }: DueJob,
  running_code: string,
  claim: Claim,
  wait?: LockWait,
): Promise<JobDoc | 'busy' | 'taken'> {
  const counted = group === undefined ? { code } : { key: key ?? { $exists: false } };
  const filter = { _id, target, ...PENDING_LONG, ...counted, next_run_at: { $lte: claim.now } };
  try {
    const doc = await writer.write(
      (options) =>
        jobs.findOneAndUpdate(filter, claimUpdate(claim, running_code), { ...options, returnDocument: 'after' }),
      { wait, once: true },
    );
    return doc ?? 'taken';
  } catch (error) {
    if (isDuplicateKey(error)) return 'busy';
    throw error;
  }
}

function claimUpdate(
  { pod, token, now, until, limited }: Claim,
  running_code?: string,
): mongo.UpdateFilter<JobDoc> | object[] {
  const claimed = {
    status: JobStatus.running,
    claimed_by: pod,
    claim_token: token,
    lease_until: until,
    ...(running_code !== undefined && { running_code }),
  };
  if (limited.length === 0) return { $set: { ...claimed, started_at: now } };
  const started = { $cond: [{ $in: ['$target', [...limited]] }, {}, { started_at: now }] };
  return [{ $replaceWith: { $mergeObjects: ['$$ROOT', { $literal: claimed }, started] } }];
}

/** Sets `started_at`. Matches only the jobs that this pod still holds and that were not cancelled. */
export function startClaimed(
  collections: JobsCollections,
  docs: readonly ClaimedJob[],
  started_at: Date,
): Promise<BatchResult<ClaimedJob>> {
  return updateClaimed(collections, docs, { $set: { started_at } }, NOT_CANCELLED);
}

function updateClaimed(
  { jobs, writer }: JobsCollections,
  docs: readonly ClaimedJob[],
  update: mongo.UpdateFilter<JobDoc>,
  fence: mongo.Filter<JobDoc> = {},
): Promise<BatchResult<ClaimedJob>> {
  return writer.writeBatch(docs, (subset, options) =>
    updateJobs(jobs, filtersByTarget(subset, { ...ownClaimsFilter(subset), ...fence }), update, options),
  );
}

export type ClaimedJob = Pick<JobDoc, '_id' | 'target' | 'lane' | 'attempts' | 'claim_token'>;

/**
 * Extends the leases of the running jobs that this pod still holds. Uses `$max`, so that an older renewal that arrives
 * late cannot shorten a lease.
 */
export function renewClaims(
  collections: JobsCollections,
  docs: readonly ClaimedJob[],
  until: Date,
): Promise<BatchResult<ClaimedJob>> {
  return updateClaimed(collections, docs, { $max: { lease_until: until } });
}

const NOT_CANCELLED = { cancel_requested: { $exists: false } } as const;

/** During shutdown, makes the claims expire at `lease_until`. The jobs stay RUNNING until then. */
export async function expireClaimsAt(
  collections: JobsCollections,
  docs: readonly ClaimedJob[],
  { lease_until, interrupted_at }: { readonly lease_until: Date; readonly interrupted_at: Date },
): Promise<void> {
  await updateClaimed(collections, docs, { $set: { lease_until, interrupted_at } });
}

/** Returns the claim ids of the jobs that may start: this pod still holds their claims, and they were not cancelled. */
export const findStarted = (collections: JobsCollections, docs: readonly ClaimedJob[]): Promise<Set<string>> =>
  findOwned(collections, docs, NOT_CANCELLED);

/** Returns the ids of the claims that this pod still holds. Used after a renewal matched fewer jobs than expected. */
export async function findOwned(
  { jobs }: JobsCollections,
  docs: readonly ClaimedJob[],
  extraFilter: mongo.Filter<JobDoc> = {},
): Promise<Set<string>> {
  const found = await jobs
    .find({ ...ownClaimsFilter(docs), ...extraFilter }, { projection: { claim_token: 1 } })
    .toArray();
  return new Set(found.map((doc) => claimId(doc)));
}

/** Identifies one claim. The job id is not enough, because a job can be claimed again with a new token. */
export const claimId = (doc: Pick<JobDoc, '_id' | 'claim_token'>): string =>
  `${doc._id.toHexString()}:${doc.claim_token}`;

/**
 * Matches the jobs that are still RUNNING with one of these claim tokens. `docs` may hold both an old and a new claim
 * of the same job. To see which of them is current, call `claimId` on the matched job.
 */
function ownClaimsFilter(docs: readonly ClaimedJob[]): mongo.Filter<JobDoc> {
  const tokens = [...new Set(docs.map((doc) => doc.claim_token!))];
  return {
    _id: { $in: docs.map((doc) => doc._id) },
    status: JobStatus.running,
    claim_token: tokens.length === 1 ? tokens[0]! : { $in: tokens },
  };
}

/** Returns the claim ids of the jobs that have a cancel request. */
export async function findCancelRequests({ jobs }: JobsCollections, docs: readonly ClaimedJob[]): Promise<Set<string>> {
  const found = await jobs
    .find({ ...ownClaimsFilter(docs), cancel_requested: { $exists: true } }, { projection: { claim_token: 1 } })
    .toArray();
  return new Set(found.map((doc) => claimId(doc)));
}

export async function writeProgress(
  { jobs, writer }: JobsCollections,
  reports: readonly { row: ClaimedJob; progress: NonNullable<JobDoc['progress']> }[],
): Promise<void> {
  await writer.writeBatch(reports, async (subset, options) => {
    const updates = subset.map(({ row: doc, progress }) => ({
      updateOne: { filter: fenceOf(doc), update: { $set: { progress } } },
    }));
    return (await jobs.bulkWrite(updates, { ordered: false, ...options })).matchedCount;
  });
}

/**
 * Returns running jobs whose lease has expired, without payloads. Jobs of targets other than the given ones are
 * included only if they hold a `max_running` slot or were cancelled. Other pods recover the rest, so the query excludes
 * those jobs and they cannot fill the result.
 */
export async function findExpired(
  { jobs }: JobsCollections,
  targets: readonly string[],
  now: Date,
  limit: number,
): Promise<JobDoc[]> {
  return jobs
    .find(
      {
        status: 'RUNNING',
        lease_until: { $lte: now },
        $or: [
          { target: { $in: [...targets] } },
          { running_code: { $exists: true } },
          { cancel_requested: { $exists: true } },
        ],
      },
      { projection: { payload: 0, headers: 0 }, sort: { lease_until: 1 }, ...oneBatch(limit), hint: 'leases' },
    )
    .toArray();
}

/**
 * Frees the `max_running` slot of a job whose claim has expired, so that another job can start. Also replaces the claim
 * token. The pod that claimed the job may be slow and not dead. With a valid token, that pod would keep running the
 * job, and the limit would be exceeded.
 */
export async function releaseExpiredSlot(
  { jobs, writer }: JobsCollections,
  doc: ClaimedJob,
  { token, now }: { token: string; now: Date },
): Promise<boolean> {
  const result = await writer.write((options) =>
    jobs.updateOne(
      { ...fenceOf(doc), lease_until: { $lte: now } },
      { $set: { claim_token: token }, $unset: { running_code: '' } },
      options,
    ),
  );
  return result.matchedCount === 1;
}
