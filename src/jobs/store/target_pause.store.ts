/**
 * Pauses, shared by all pods: one row of `job_targets` per target that is or was paused. A target without a row is
 * open.
 *
 * Pods and admins write the same row. Fences keep them apart:
 * - `token` is new whenever a run finds the target down. A probe opens or extends only the pause with the token it
 *   began under: no later finding, no admin's pause.
 * - `probe_by` and `probe_until` name one permit. There is no other before `probe_until`.
 * - The engine's writes ask for `by: 'engine'` or an open target, so they never change an admin's pause.
 *
 * A write that matches nothing is normal: the pod reads the row and follows it.
 */
import type { ClientSession, mongo } from 'mongoose';
import { isDuplicateKey, labelTransient } from '../../common/mongo/write_errors.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { TargetDoc } from './jobs.schema.js';

const NO_PROBE = { probe_at: '', probe_by: '', probe_until: '', token: '', cause: '' } as const;

export interface AdminWish {
  readonly target: string;
  /** Name of the admin. */
  readonly actor: string;
  readonly reason: string;
  readonly now: Date;
}

export type Change = 'changed' | 'unchanged';

/** Every target that is or was paused, by name. Each pod asks once per heartbeat. */
export async function listTargets({ targets }: JobsCollections): Promise<TargetDoc[]> {
  return targets.find({}, { sort: { _id: 1 } }).toArray();
}

export async function readTarget({ targets }: JobsCollections, target: string): Promise<TargetDoc | undefined> {
  return (await targets.findOne({ _id: target })) ?? undefined;
}

/**
 * Pauses the target until an admin resumes it. Replaces a pause of the engine, whose probe can then not open the target
 * any more. `unchanged`: an admin has paused it already, and that admin's reason stays.
 */
export async function pauseByAdmin(
  session: ClientSession,
  { targets }: HostCollections,
  { target, actor, reason, now }: AdminWish,
): Promise<Change> {
  const paused = { state: 'paused', since: now, reason, by: 'admin', actor } as const;
  const row = await targets.findOne({ _id: target }, { session });
  if (row?.state === 'paused' && row.by === 'admin') return 'unchanged';
  if (!row) return insertIn(session, targets, { _id: target, ...paused });
  // A row that changed since the transaction's snapshot is a write conflict: the driver runs the whole attempt again.
  const result = await targets.updateOne({ _id: target }, { $set: paused, $unset: NO_PROBE }, { session });
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}

/**
 * Opens the target, whoever paused it. `since`: only the pause that began then; somebody may have put another in its place,
 * and have a reason for it. `unchanged`: there is no such pause.
 */
export async function resumeByAdmin(
  session: ClientSession,
  { targets }: HostCollections,
  { target, actor, reason, now, since }: AdminWish & { readonly since?: Date | undefined },
): Promise<Change> {
  const pause = { _id: target, state: 'paused', ...(since && { since }) } as const;
  const row = await targets.findOne(pause, { session });
  if (!row) return 'unchanged';
  // An admin who opens a target that is still down excuses nothing: it has been down for as long as before.
  const resumed = row.by === 'admin' && { resumed_at: now };
  const result = await targets.updateOne(
    { ...pause, by: row.by },
    { $set: { state: 'open', since: now, reason, by: 'admin', actor, ...resumed }, $unset: NO_PROBE },
    { session },
  );
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}

async function insertIn(
  session: ClientSession,
  targets: mongo.Collection<TargetDoc>,
  row: TargetDoc,
): Promise<'changed'> {
  try {
    await targets.insertOne(row, { session });
    return 'changed';
  } catch (error) {
    if (isDuplicateKey(error)) labelTransient(error); // the engine paused it between our look and our insert
    throw error;
  }
}

/** What is written when a run finds the target down. */
export interface Finding {
  readonly token: string;
  readonly reason: string;
  /** Id of the row whose run it was. */
  readonly cause: string;
  readonly now: Date;
  readonly probe_at: Date;
}

/**
 * Pauses a target that has been open since before the run began, which passed the gate at `passed`. `unchanged`: it is
 * paused already, by another pod, an admin, or this same call if its first reply was lost; or it was paused meanwhile,
 * and has come back.
 */
export async function pauseByEngine(
  { targets }: JobsCollections,
  target: string,
  passed: Date,
  { token, reason, cause, now, probe_at }: Finding,
): Promise<Change> {
  try {
    const result = await targets.updateOne(
      { _id: target, state: 'open', since: { $lte: passed } },
      {
        $set: { state: 'paused', since: now, reason, by: 'engine', token, cause, probe_at },
        $unset: { actor: '', probe_by: '', probe_until: '' },
      },
      { upsert: true },
    );
    return result.matchedCount + result.upsertedCount === 1 ? 'changed' : 'unchanged';
  } catch (error) {
    if (isDuplicateKey(error)) return 'unchanged'; // the row is there, paused or open again
    throw error;
  }
}

/** The probe that began under the token `began` found the target still down: the next one waits until `probe_at`. */
export async function extendPause(
  { targets }: JobsCollections,
  target: string,
  began: string,
  { token, reason, cause, probe_at }: Finding,
): Promise<Change> {
  const result = await targets.updateOne(
    { _id: target, state: 'paused', by: 'engine', token: began },
    { $set: { token, reason, cause, probe_at }, $unset: { probe_by: '', probe_until: '' } },
  );
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}

/** The probe that began under the token `began` succeeded: opens the target, unless it was found down again since. */
export async function openAfterProbe(
  { targets }: JobsCollections,
  target: string,
  began: string,
  { reason, now }: { reason: string; now: Date },
): Promise<Change> {
  const result = await targets.updateOne(
    { _id: target, state: 'paused', by: 'engine', token: began },
    { $set: { state: 'open', since: now, reason }, $unset: NO_PROBE },
  );
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}

/**
 * Takes the permit to probe; of all pods that ask, one gets it. If that pod dies, or the reply is lost, nobody probes
 * before `until`.
 */
export async function takeProbe(
  { targets, writer }: JobsCollections,
  target: string,
  { pod, now, until }: { pod: string; now: Date; until: Date },
): Promise<TargetDoc | undefined> {
  const permit = { probe_by: pod, probe_until: until };
  const filter: mongo.Filter<TargetDoc> = {
    _id: target,
    state: 'paused',
    by: 'engine',
    probe_at: { $lte: now },
    $or: [{ probe_until: { $exists: false } }, { probe_until: { $lte: now } }],
  };
  const row = await writer.write(
    (options) => targets.findOneAndUpdate(filter, { $set: permit }, { ...options, returnDocument: 'after' }),
    { once: true },
  );
  return row ?? undefined;
}

/** The holder had nothing to run: gives the permit back, so that another pod may probe at once. */
export async function giveBackProbe(
  { targets }: JobsCollections,
  target: string,
  { token, pod, until }: { token: string; pod: string; until: Date },
): Promise<Change> {
  const result = await targets.updateOne(
    { _id: target, token, probe_by: pod, probe_until: until },
    { $unset: { probe_by: '', probe_until: '' } },
  );
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}
