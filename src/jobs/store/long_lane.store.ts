/**
 * Claims, renewals and sweeps of the long lane.
 *
 * A claim matches only rows that are PENDING and due; every later write only the row RUNNING under this claim's token.
 * If a write matches nothing, somebody else was first: a normal result. Every read names what its partial index asks
 * for (`status`, `lane`), or the index does not apply.
 */
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { BatchResult, LockWait, WriteOptions } from '../../common/mongo/store_writer.js';
import { isDuplicateKey } from '../../common/mongo/write_errors.js';
import type { mongo, Types } from 'mongoose';
import { JobStatus } from '../jobs.types.js';
import { filtersByTarget, updateJobs, type JobKey } from './by_target.store.js';
import type { JobsCollections } from './collections.js';
import type { JobDoc } from './jobs.schema.js';
import { fenceOf } from './outcome_update.js';

const PENDING_LONG = { status: 'PENDING', lane: 'long' } as const;

const byTime = (a: Date, b: Date): number => a.getTime() - b.getTime();

/**
 * Which of these targets have due rows? One query for all, sorted as the index is: otherwise a server may read the
 * whole backlog first. `full`: the limit was reached, so targets behind a deep backlog were not looked at. `next`: when
 * the next row comes due, if that is within `ahead_ms`.
 */
export async function findTargetsWithWork(
  { jobs }: JobsCollections,
  targets: readonly string[],
  now: Date,
  limit: number,
  ahead_ms = 0,
): Promise<{ found: string[]; full: boolean; next: Date | undefined }> {
  const target = targets.length === 1 ? targets[0]! : { $in: [...targets] };
  const rows = await jobs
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
  const due = rows.filter(({ next_run_at }) => next_run_at <= now);
  const [next] = rows.flatMap(({ next_run_at }) => (next_run_at > now ? [next_run_at] : [])).sort(byTime);
  return { found: [...new Set(due.map((row) => row.target))], full: rows.length >= limit, next };
}

export type DueRow = Pick<JobDoc, '_id' | 'target' | 'code' | 'priority' | 'next_run_at' | 'key'> & {
  readonly group?: string;
};

interface DueRange {
  readonly target: string;
  readonly now: Date;
  readonly limit: number;
}

/**
 * Due rows of one target, the most urgent first, answered from the index alone unless `keys` are asked for. Rows of busy
 * codes are left out.
 */
export async function readDue(
  { jobs }: JobsCollections,
  { target, busy, now, limit, keys = false }: DueRange & { readonly busy: readonly string[]; readonly keys?: boolean },
): Promise<DueRow[]> {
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
 * Due rows of other keys than these, key by key behind `after`: a key is passed at one step, however many rows it has. Only
 * of targets that count their running rows by key.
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
): Promise<DueRow[]> {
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

/** The places of targets with `max_running` that are taken, over all pods. */
export async function findTakenPlaces({ jobs }: JobsCollections): Promise<string[]> {
  const rows = await jobs
    .find(
      { status: 'RUNNING', running_code: { $exists: true } },
      { projection: { _id: 0, running_code: 1 }, hint: 'running' },
    )
    .toArray();
  return rows.flatMap(({ running_code }) => running_code ?? []);
}

export function findPlaceHolders(
  { jobs }: JobsCollections,
  places: readonly string[],
): Promise<Pick<JobDoc, 'target' | 'running_code'>[]> {
  const options = { projection: { _id: 0, target: 1, running_code: 1 }, hint: 'running' } as const;
  return jobs.find({ status: 'RUNNING', running_code: { $in: [...places] } }, options).toArray();
}

export interface Claim {
  readonly pod: string;
  /** New for every claim; every later write names it. */
  readonly token: string;
  readonly now: Date;
  readonly until: Date;
  /**
   * Of these targets the rows get no `started_at` yet: the pod asks for their rate keys first. That may end it, and then they
   * have not run.
   */
  readonly limited: readonly string[];
}

/**
 * Claims those of the rows that are still free; answers how many. If two pods try the same row, only one of them gets
 * it. If the reply is lost, `readClaimed` tells what was won; if we die before that, the lease runs out.
 */
export function claimRows(
  { jobs, writer }: JobsCollections,
  rows: readonly JobKey[],
  claim: Claim,
  wait?: LockWait,
): Promise<number> {
  return writer.write((options) => sendClaim(jobs, rows, claim, options), { wait });
}

/** Like `claimRows`, one job at a time. For a claim that has met a lock. */
export function claimEach(
  { jobs, writer }: JobsCollections,
  rows: readonly JobKey[],
  claim: Claim,
): Promise<BatchResult<JobKey>> {
  return writer.writeEach(rows, (some, options) => sendClaim(jobs, some, claim, options));
}

const sendClaim = (
  jobs: JobsCollections['jobs'],
  rows: readonly JobKey[],
  claim: Claim,
  options: WriteOptions,
): Promise<number> =>
  updateJobs(
    jobs,
    filtersByTarget(rows, { ...PENDING_LONG, next_run_at: { $lte: claim.now } }),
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

/** Left out: fields that a run does not need. */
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
 * Claims one row of a code, or key, with `max_running`, for one of its places. `busy`: the place is taken, by the unique
 * index `running`. `taken`: the row can no longer be claimed, or not for this place: it may have taken over an enqueue with
 * another code or key.
 */
export async function claimExclusive(
  { jobs, writer }: JobsCollections,
  { _id, target, code, key, group }: DueRow,
  running_code: string,
  claim: Claim,
  wait?: LockWait,
): Promise<JobDoc | 'busy' | 'taken'> {
  const counted = group === undefined ? { code } : { key: key ?? { $exists: false } };
  const filter = { _id, target, ...PENDING_LONG, ...counted, next_run_at: { $lte: claim.now } };
  try {
    const row = await writer.write(
      (options) =>
        jobs.findOneAndUpdate(filter, claimUpdate(claim, running_code), { ...options, returnDocument: 'after' }),
      { wait, once: true },
    );
    return row ?? 'taken';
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

/** These rows start now. Answers how many are still ours, and not cancelled. */
export function startClaimed(
  collections: JobsCollections,
  rows: readonly ClaimedRow[],
  started_at: Date,
): Promise<BatchResult<ClaimedRow>> {
  return updateClaimed(collections, rows, { $set: { started_at } }, NOT_CANCELLED);
}

function updateClaimed(
  { jobs, writer }: JobsCollections,
  rows: readonly ClaimedRow[],
  update: mongo.UpdateFilter<JobDoc>,
  fence: mongo.Filter<JobDoc> = {},
): Promise<BatchResult<ClaimedRow>> {
  return writer.writeBatch(rows, (some, options) =>
    updateJobs(jobs, filtersByTarget(some, { ...stillOurs(some), ...fence }), update, options),
  );
}

export type ClaimedRow = Pick<JobDoc, '_id' | 'target' | 'lane' | 'attempts' | 'claim_token'>;

/**
 * Extends the leases of running rows; answers how many are still ours. A renewal may be carried out late, after a newer
 * one: `$max` keeps it from making a lease shorter.
 */
export function renewClaims(
  collections: JobsCollections,
  rows: readonly ClaimedRow[],
  until: Date,
): Promise<BatchResult<ClaimedRow>> {
  return updateClaimed(collections, rows, { $max: { lease_until: until } });
}

const NOT_CANCELLED = { cancel_requested: { $exists: false } } as const;

/** The claims end at this time, and their rows stay RUNNING until then. `interrupted_at`: their pod stops. */
export async function letClaimsEnd(
  collections: JobsCollections,
  rows: readonly ClaimedRow[],
  { lease_until, interrupted_at }: { readonly lease_until: Date; readonly interrupted_at: Date },
): Promise<void> {
  await updateClaimed(collections, rows, { $set: { lease_until, interrupted_at } });
}

/** Which of these rows did `startClaimed` reach? */
export const findStarted = (collections: JobsCollections, rows: readonly ClaimedRow[]): Promise<Set<string>> =>
  findOwned(collections, rows, NOT_CANCELLED);

/** Which of these claims still stand? Read after a renewal that matched fewer rows than it named. */
export async function findOwned(
  { jobs }: JobsCollections,
  rows: readonly ClaimedRow[],
  more: mongo.Filter<JobDoc> = {},
): Promise<Set<string>> {
  const found = await jobs.find({ ...stillOurs(rows), ...more }, { projection: { claim_token: 1 } }).toArray();
  return new Set(found.map((row) => claimId(row)));
}

/** Names one claim: the same row may be claimed again, under another token. */
export const claimId = (row: Pick<JobDoc, '_id' | 'claim_token'>): string =>
  `${row._id.toHexString()}:${row.claim_token}`;

/** Of a row that this pod has claimed twice, either claim matches: `claimId` tells which one stands. */
function stillOurs(rows: readonly ClaimedRow[]): mongo.Filter<JobDoc> {
  const tokens = [...new Set(rows.map((row) => row.claim_token!))];
  return {
    _id: { $in: rows.map((row) => row._id) },
    status: JobStatus.running,
    claim_token: tokens.length === 1 ? tokens[0]! : { $in: tokens },
  };
}

/** Which of these claims did an admin cancel? */
export async function findCancelRequests({ jobs }: JobsCollections, rows: readonly ClaimedRow[]): Promise<Set<string>> {
  const found = await jobs
    .find({ ...stillOurs(rows), cancel_requested: { $exists: true } }, { projection: { claim_token: 1 } })
    .toArray();
  return new Set(found.map((row) => claimId(row)));
}

export async function writeProgress(
  { jobs, writer }: JobsCollections,
  reports: readonly { row: ClaimedRow; progress: NonNullable<JobDoc['progress']> }[],
): Promise<void> {
  await writer.writeBatch(reports, async (some, options) => {
    const updates = some.map(({ row, progress }) => ({
      updateOne: { filter: fenceOf(row), update: { $set: { progress } } },
    }));
    return (await jobs.bulkWrite(updates, { ordered: false, ...options })).matchedCount;
  });
}

/**
 * RUNNING rows whose lease ran out, without their payloads: all of these targets. Of other targets only those that hold
 * a place of their code, or that an admin cancelled: the rest is left to pods that know them, and must not fill the
 * answer.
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
 * Frees the place that a row holds although its claim has expired. The row gets a new token: its old pod may only be
 * late, and would otherwise go on running beside the next row of the code.
 */
export async function freePlace(
  { jobs, writer }: JobsCollections,
  row: ClaimedRow,
  { token, now }: { token: string; now: Date },
): Promise<boolean> {
  const result = await writer.write((options) =>
    jobs.updateOne(
      { ...fenceOf(row), lease_until: { $lte: now } },
      { $set: { claim_token: token }, $unset: { running_code: '' } },
      options,
    ),
  );
  return result.matchedCount === 1;
}
