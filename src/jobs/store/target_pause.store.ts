/**
 * Stores the pause state that all pods share: one `job_targets` document per target that is or was paused. An admin can
 * pause a target. The engine also pauses it, like a circuit breaker, if the external system is down. A trial run
 * (probe) then tests whether the system is back.
 *
 * Pods and admins write the same document, so the writes are conditional:
 * - `token` changes whenever a failure is recorded. A probe can end or extend the pause only if the token has not
 *   changed since the probe started. So a probe never changes a newer pause or an admin pause.
 * - `probe_by` and `probe_until` identify the permit to run a probe. No other permit is granted before `probe_until`.
 * - The engine's writes require `by: 'engine'` or an unpaused target, so they never change an admin pause.
 *
 * A write that matches nothing is normal. The pod then reads the document and uses the stored state.
 */
import type { ClientSession, mongo } from 'mongoose';
import { isDuplicateKey, labelTransient } from '../../common/mongo/driver_errors.js';
import type { HostCollections, JobsCollections } from './collections.js';
import type { TargetDoc } from './jobs.schema.js';

const NO_PROBE = { probe_at: '', probe_by: '', probe_until: '', token: '', cause: '' } as const;

export interface AdminPauseRequest {
  readonly target: string;
  /** Name of the admin. */
  readonly actor: string;
  readonly reason: string;
  readonly now: Date;
}

export type PauseWriteResult = 'changed' | 'unchanged';

/** Lists every target that is or was paused, sorted by name. Each pod calls this once per heartbeat. */
export async function listTargets({ targets }: JobsCollections): Promise<TargetDoc[]> {
  return targets.find({}, { sort: { _id: 1 } }).toArray();
}

export async function readTarget({ targets }: JobsCollections, target: string): Promise<TargetDoc | undefined> {
  return (await targets.findOne({ _id: target })) ?? undefined;
}

/**
 * Pauses the target until an admin resumes it. Replaces an automatic pause, so that a circuit-breaker probe can no
 * longer resume the target. Returns `unchanged` and keeps the existing reason if an admin has already paused the
 * target.
 */
export async function pauseByAdmin(
  session: ClientSession,
  { targets }: HostCollections,
  { target, actor, reason, now }: AdminPauseRequest,
): Promise<PauseWriteResult> {
  const paused = { state: 'paused', since: now, reason, by: 'admin', actor } as const;
  const doc = await targets.findOne({ _id: target }, { session });
  if (doc?.state === 'paused' && doc.by === 'admin') return 'unchanged';
  if (!doc) return insertIn(session, targets, { _id: target, ...paused });
  // If the document has changed since the transaction began, the driver gets a write conflict and retries.
  const result = await targets.updateOne({ _id: target }, { $set: paused, $unset: NO_PROBE }, { session });
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}

/**
 * Ends an admin pause or an automatic pause. Returns `unchanged` if no pause matches. The option `since` is the start
 * time of the pause to end. It prevents ending a newer pause by mistake.
 */
export async function resumeByAdmin(
  session: ClientSession,
  { targets }: HostCollections,
  { target, actor, reason, now, since }: AdminPauseRequest & { readonly since?: Date | undefined },
): Promise<PauseWriteResult> {
  const pause = { _id: target, state: 'paused', ...(since && { since }) } as const;
  const doc = await targets.findOne(pause, { session });
  if (!doc) return 'unchanged';
  // Set `resumed_at` only when an admin pause ends. Alerts measure the waiting time of jobs from `resumed_at`, and the
  // time spent in an automatic pause must count as waiting.
  const resumed = doc.by === 'admin' && { resumed_at: now };
  const result = await targets.updateOne(
    { ...pause, by: doc.by },
    { $set: { state: 'open', since: now, reason, by: 'admin', actor, ...resumed }, $unset: NO_PROBE },
    { session },
  );
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}

async function insertIn(
  session: ClientSession,
  targets: mongo.Collection<TargetDoc>,
  doc: TargetDoc,
): Promise<'changed'> {
  try {
    await targets.insertOne(doc, { session });
    return 'changed';
  } catch (error) {
    if (isDuplicateKey(error)) labelTransient(error); // another writer created the document first, so retry
    throw error;
  }
}

/** The fields that are stored when a job fails because the target's external system is down. */
export interface TargetDownReport {
  readonly token: string;
  readonly reason: string;
  /** Id of the job that failed. */
  readonly cause: string;
  readonly now: Date;
  readonly probe_at: Date;
}

/**
 * Pauses the target after a job failed because the external system is down. `startedAt` is when that job started.
 *
 * Returns `unchanged` if a pause ended after `startedAt`, or if the target is already paused. Another pod, an admin or
 * an earlier try of this write may have paused it.
 */
export async function pauseByEngine(
  { targets }: JobsCollections,
  target: string,
  startedAt: Date,
  { token, reason, cause, now, probe_at }: TargetDownReport,
): Promise<PauseWriteResult> {
  try {
    const result = await targets.updateOne(
      { _id: target, state: 'open', since: { $lte: startedAt } },
      {
        $set: { state: 'paused', since: now, reason, by: 'engine', token, cause, probe_at },
        $unset: { actor: '', probe_by: '', probe_until: '' },
      },
      { upsert: true },
    );
    return result.matchedCount + result.upsertedCount === 1 ? 'changed' : 'unchanged';
  } catch (error) {
    if (isDuplicateKey(error)) return 'unchanged'; // the document exists but does not match the filter
    throw error;
  }
}

/**
 * Records a failed circuit-breaker probe and schedules the next one for `probe_at`. Applies only if the pause's token
 * is still `probeToken`, the token at the start of the probe.
 */
export async function extendPause(
  { targets }: JobsCollections,
  target: string,
  probeToken: string,
  { token, reason, cause, probe_at }: TargetDownReport,
): Promise<PauseWriteResult> {
  const result = await targets.updateOne(
    { _id: target, state: 'paused', by: 'engine', token: probeToken },
    { $set: { token, reason, cause, probe_at }, $unset: { probe_by: '', probe_until: '' } },
  );
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}

/**
 * Resumes the target after a successful circuit-breaker probe. Applies only if the pause's token is still `probeToken`,
 * which means that no newer failure was recorded.
 */
export async function openAfterProbe(
  { targets }: JobsCollections,
  target: string,
  probeToken: string,
  { reason, now }: { reason: string; now: Date },
): Promise<PauseWriteResult> {
  const result = await targets.updateOne(
    { _id: target, state: 'paused', by: 'engine', token: probeToken },
    { $set: { state: 'open', since: now, reason }, $unset: NO_PROBE },
  );
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}

/**
 * Acquires the permit to run a circuit-breaker probe. Only one pod can hold the permit. If that pod crashes or
 * MongoDB's response is lost, no pod probes the target until the permit expires.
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
  const doc = await writer.write(
    (options) => targets.findOneAndUpdate(filter, { $set: permit }, { ...options, returnDocument: 'after' }),
    { once: true },
  );
  return doc ?? undefined;
}

/**
 * Releases the permit for a circuit-breaker probe, so that another pod can probe at once. Used when the pod that holds
 * the permit has no job to run.
 */
export async function releaseProbePermit(
  { targets }: JobsCollections,
  target: string,
  { token, pod, until }: { token: string; pod: string; until: Date },
): Promise<PauseWriteResult> {
  const result = await targets.updateOne(
    { _id: target, token, probe_by: pod, probe_until: until },
    { $unset: { probe_by: '', probe_until: '' } },
  );
  return result.matchedCount === 1 ? 'changed' : 'unchanged';
}
