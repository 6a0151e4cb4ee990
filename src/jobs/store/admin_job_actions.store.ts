/**
 * Applies an admin action to a single job. The action and its audit entry are written in one transaction.
 *
 * A worker, another admin or the retention cleanup may change the job concurrently. So each filter includes the
 * expected status. If the job changed after the transaction's snapshot, MongoDB reports a write conflict. The driver
 * then retries the transaction, and the filter no longer matches. While the transaction is open,
 * admission/block_jobs_being_updated.ts keeps the fast lane from starting the job.
 *
 * A crash before the commit changes nothing. If the commit's response is lost, the driver retries the commit. An admin
 * who repeats the request gets HTTP status 409.
 */
import type { ClientSession, Types } from 'mongoose';
import { keyOf, type JobKey } from './writes_by_shard_key.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import { LISTED, type ListedJob } from './projections.js';
import { beforeStartDeadline } from './job_filter.store.js';
import type { CancelRequest, JobDoc } from './jobs.schema.js';
import { CLAIM_FIELDS } from './outcome_update.js';

/** Omits the large fields but keeps `outcome_token`, which is needed to check whether the job is in flight. */
const WITHOUT_LARGE_FIELDS = { payload: 0, history: 0, first_failure: 0 } as const;
export type ReadJob = Omit<JobDoc, keyof typeof WITHOUT_LARGE_FIELDS>;

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

/**
 * Reads a job outside a transaction, so the result may be stale. Two fields are stable: a fast-lane job's `partition`
 * never changes, and `lane` changes only if the job's target moves to the other lane.
 */
export async function readJobById({ jobs }: JobsCollections, _id: Types.ObjectId): Promise<ReadJob | undefined> {
  return ((await jobs.findOne({ _id }, { projection: WITHOUT_LARGE_FIELDS })) as ReadJob | null) ?? undefined;
}

export async function readJobInTransaction(
  session: ClientSession,
  { jobs }: HostCollections,
  _id: Types.ObjectId,
): Promise<ReadJob | undefined> {
  return ((await jobs.findOne({ _id }, { session, projection: WITHOUT_LARGE_FIELDS })) as ReadJob | null) ?? undefined;
}

/**
 * Builds the update that retries a dead job and resets its attempts.
 *
 * The update sets `retried_at`, so that a schedule's job is not skipped for being late.
 *
 * The update keeps `outcome_token`. The partition may still list the job's old batch as in flight. Without the token, a
 * pod that takes over the partition would assume that the job was sent and has no result yet.
 */
export function buildRetryUpdate(
  now: Date,
  next_run_at = now,
): { $set: Partial<JobDoc>; $unset: typeof CLEARED_ON_RETRY } {
  const fresh = { status: 'PENDING', attempts: 0, crashes: 0 } as const;
  // For a delayed retry, also set `run_at`. When an earlier job of the same ordering key finishes, the later jobs can
  // be made due again. Only `run_at` keeps the delay in that case.
  const paced = next_run_at > now && { run_at: next_run_at };
  return { $set: { ...fresh, next_run_at, ...paced, retried_at: now, updated_at: now }, $unset: CLEARED_ON_RETRY };
}

const CLEARED_ON_RETRY = {
  ...CLAIM_FIELDS,
  closed_at: '',
  death: '',
  expire_at: '',
  holds_key: '',
  cancel_requested: '',
} as const;

/**
 * Matches a dead job only if its `closed_at` is still the value that the caller read. A different value means that the
 * job was retried and failed again, perhaps for another reason.
 */
const closedAtFilter = (closed_at: Date | undefined) => ({ ...(closed_at && { closed_at }) });

/**
 * Retries a dead job and returns it. Returns `undefined` if the job is no longer DEAD, if its start deadline has
 * passed, or if its `closed_at` differs from the given one.
 */
export async function retryDeadJob(
  session: ClientSession,
  { jobs }: HostCollections,
  job: JobKey,
  now: Date,
  closed_at?: Date,
): Promise<ListedJob | undefined> {
  const dead = { ...keyOf(job), status: 'DEAD', ...closedAtFilter(closed_at), ...beforeStartDeadline(now) } as const;
  const doc = await jobs.findOneAndUpdate(dead, buildRetryUpdate(now), {
    session,
    returnDocument: 'after',
    projection: LISTED,
  });
  return (doc as ListedJob | null) ?? undefined;
}

/**
 * Deletes a job and returns it. Returns `undefined` if the job's `status` or `closed_at` differs from the given one.
 */
export async function deleteJobInStatus(
  session: ClientSession,
  { jobs }: HostCollections,
  job: JobKey,
  status: 'DEAD' | 'PENDING',
  closed_at?: Date,
): Promise<ReadJob | undefined> {
  const doc = await jobs.findOneAndDelete(
    { ...keyOf(job), status, ...closedAtFilter(closed_at) },
    { session, projection: WITHOUT_LARGE_FIELDS },
  );
  return (doc as ReadJob | null) ?? undefined;
}

/** Makes a waiting job due now. Returns `undefined` if the job is no longer waiting. */
export async function makeDue(
  session: ClientSession,
  { jobs }: HostCollections,
  job: JobKey,
  now: Date,
): Promise<ListedJob | undefined> {
  const doc = await jobs.findOneAndUpdate(
    { ...keyOf(job), status: 'PENDING' },
    { $min: { run_at: now, next_run_at: now }, $set: { updated_at: now } },
    { session, returnDocument: 'after', projection: LISTED },
  );
  return (doc as ListedJob | null) ?? undefined;
}

/** Requests the cancellation of a running job. A second request changes nothing. */
export async function requestCancel(
  session: ClientSession,
  { jobs }: HostCollections,
  job: JobKey,
  cancel_requested: CancelRequest,
): Promise<'requested' | 'lost'> {
  const result = await jobs.updateOne(
    { ...keyOf(job), status: 'RUNNING', cancel_requested: { $exists: false } },
    { $set: { cancel_requested, updated_at: cancel_requested.at } },
    { session },
  );
  return result.matchedCount === 1 ? 'requested' : 'lost';
}

export type OrderingKeyRef = Pick<JobDoc, 'target' | 'partition' | 'order_key'>;

export async function isHead(
  session: ClientSession,
  { jobs }: HostCollections,
  { target, partition, order_key }: OrderingKeyRef,
  _id: Types.ObjectId,
): Promise<boolean> {
  const head = await jobs.findOne(
    { ...PENDING_FAST, target, partition, order_key },
    { session, sort: { version: 1, _id: 1 }, projection: { _id: 1 }, hint: 'in_order' },
  );
  return head?._id.equals(_id) ?? false;
}
