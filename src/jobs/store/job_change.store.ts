/**
 * An admin's changes to one row of `jobs`, each in a transaction with its audit row.
 *
 * The row's lane, another admin or the retention may write the row at the same time. So each write names the status it
 * expects. If the row changed after the transaction's snapshot, the write conflicts; the driver runs the transaction
 * again, which sees the change and matches nothing.
 *
 * What keeps the fast lane from starting such a row meanwhile: gates/row_changes.ts. If we die before the commit, nothing
 * happened. If the commit's reply is lost, the driver asks again; an admin who repeats the request gets a 409.
 */
import type { ClientSession, Types } from 'mongoose';
import { keyOf, type JobKey } from './by_target.store.js';
import type { HostCollections, JobsCollections } from './collections.js';
import { LISTED, type ListedJob } from './projections.js';
import { inTime } from './job_filter.store.js';
import type { CancelRequest, JobDoc } from './jobs.schema.js';
import { CLAIM_FIELDS } from './outcome_update.js';

/** The row with its `outcome_token`, which tells whether a mark is settled. */
const WHOLE = { payload: 0, history: 0, first_failure: 0 } as const;
export type ReadJob = Omit<JobDoc, keyof typeof WHOLE>;

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

/** Reads the row outside of a transaction. Its partition never changes, its lane only with its target's. */
export async function lookAt({ jobs }: JobsCollections, _id: Types.ObjectId): Promise<ReadJob | undefined> {
  return ((await jobs.findOne({ _id }, { projection: WHOLE })) as ReadJob | null) ?? undefined;
}

/** The row as the transaction sees it. */
export async function readRow(
  session: ClientSession,
  { jobs }: HostCollections,
  _id: Types.ObjectId,
): Promise<ReadJob | undefined> {
  return ((await jobs.findOne({ _id }, { session, projection: WHOLE })) as ReadJob | null) ?? undefined;
}

/**
 * Makes a DEAD row wait again, with all its attempts. `retried_at`: with `attempts` back at 0, a schedule would take
 * the run for the slot's first one and skip it as too late. `outcome_token` stays: without it, a takeover that finds
 * the row in an old mark would judge it as sent.
 */
export function revival(now: Date, next_run_at = now): { $set: Partial<JobDoc>; $unset: typeof ENDED } {
  const fresh = { status: 'PENDING', attempts: 0, crashes: 0 } as const;
  const paced = next_run_at > now && { run_at: next_run_at }; // else it comes due with the end of one before it
  return { $set: { ...fresh, next_run_at, ...paced, retried_at: now, updated_at: now }, $unset: ENDED };
}

const ENDED = {
  ...CLAIM_FIELDS,
  closed_at: '',
  death: '',
  expire_at: '',
  holds_key: '',
  cancel_requested: '',
} as const;

/** One death of the row: somebody may have retried it since, and it may have died of something else. */
const ofDeath = (closed_at: Date | undefined) => ({ ...(closed_at && { closed_at }) });

/** `undefined`: the row is not DEAD any more, has died again, or could not start before its `start_before`. */
export async function reviveDead(
  session: ClientSession,
  { jobs }: HostCollections,
  job: JobKey,
  now: Date,
  closed_at?: Date,
): Promise<ListedJob | undefined> {
  const dead = { ...keyOf(job), status: 'DEAD', ...ofDeath(closed_at), ...inTime(now) } as const;
  const row = await jobs.findOneAndUpdate(dead, revival(now), {
    session,
    returnDocument: 'after',
    projection: LISTED,
  });
  return (row as ListedJob | null) ?? undefined;
}

/** `undefined`: the row has another status by now, or has died again. */
export async function removeIn(
  session: ClientSession,
  { jobs }: HostCollections,
  job: JobKey,
  status: 'DEAD' | 'PENDING',
  closed_at?: Date,
): Promise<ReadJob | undefined> {
  const row = await jobs.findOneAndDelete(
    { ...keyOf(job), status, ...ofDeath(closed_at) },
    { session, projection: WHOLE },
  );
  return (row as ReadJob | null) ?? undefined;
}

/** Makes a waiting row due. `undefined`: it does not wait any more. */
export async function makeDue(
  session: ClientSession,
  { jobs }: HostCollections,
  job: JobKey,
  now: Date,
): Promise<ListedJob | undefined> {
  const row = await jobs.findOneAndUpdate(
    { ...keyOf(job), status: 'PENDING' },
    { $min: { run_at: now, next_run_at: now }, $set: { updated_at: now } },
    { session, returnDocument: 'after', projection: LISTED },
  );
  return (row as ListedJob | null) ?? undefined;
}

/** Asks for the end of a RUNNING row. A second request changes nothing. */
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

export type KeyOf = Pick<JobDoc, 'target' | 'partition' | 'order_key'>;

export async function isHead(
  session: ClientSession,
  { jobs }: HostCollections,
  { target, partition, order_key }: KeyOf,
  _id: Types.ObjectId,
): Promise<boolean> {
  const head = await jobs.findOne(
    { ...PENDING_FAST, target, partition, order_key },
    { session, sort: { version: 1, _id: 1 }, projection: { _id: 1 }, hint: 'in_order' },
  );
  return head?._id.equals(_id) ?? false;
}
