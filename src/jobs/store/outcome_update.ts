/**
 * Builds the writes that record job outcomes in both lanes. Does no I/O. Each write is fenced: its filter checks that
 * the job is still in the state that the pod read. So a write is safe to repeat if MongoDB's response is lost.
 *
 * Fast lane: the job must be PENDING, with unchanged `attempts` and `outcome_token`. A write matches nothing if:
 * - the partition's new owner has recovered the job,
 * - an admin has retried or deleted the job, or
 * - the same write was already applied.
 *
 * Long lane: the job must be RUNNING with the same claim token. A write matches nothing if the job was recovered or
 * claimed again, or if the same write was already applied. A cancelled job must not become PENDING again, so the
 * updates that requeue a job exclude cancelled jobs. `deleteCancelledOperation` deletes such a job instead.
 */
import type { mongo } from 'mongoose';
import { JobLane, JobStatus } from '../jobs.types.js';
import { deathOf, CRASH_CLASSES } from '../policy/dead_job_causes.js';
import { historyErrorText, lastErrorText } from '../policy/stored_error_text.js';
import type { JobDecision } from '../policy/job_outcome.js';
import { BY_ID, groupBy, keyOf } from './writes_by_shard_key.store.js';
import type { HistoryEntry, JobDoc } from './jobs.schema.js';

export interface RunRecord {
  /** Fast lane: the token that identifies the job's batch (see `InflightMarker`). */
  readonly token: string;
  readonly pod: string;
  readonly now: Date;
  readonly ms: number;
  readonly class: string;
  readonly history_size: number;
  readonly keep_dead_ms?: number | undefined;
  /** If true, a job that becomes DEAD blocks the later jobs of its key. */
  readonly holds_key?: boolean;
}

export type Operation = mongo.AnyBulkWriteOperation<JobDoc>;
export type UpdateOne = Extract<Operation, { updateOne: unknown }>;
export type DeleteOne = Extract<Operation, { deleteOne: unknown }>;

/** The job fields that are needed to write an outcome. The filter uses all but `ticket_at`, which the write stores. */
export type FencedJob = Pick<
  JobDoc,
  '_id' | 'target' | 'lane' | 'attempts' | 'outcome_token' | 'claim_token' | 'ticket_at'
>;
/** A job that may become DEAD. Its job type (`code`) is needed to group it with similar dead jobs. */
type FailableJob = FencedJob & Pick<JobDoc, 'code'>;

/** The job fields that belong to a claim. They are unset when the claim ends. */
export const CLAIM_FIELDS = {
  claimed_by: '',
  claim_token: '',
  lease_until: '',
  started_at: '',
  running_code: '',
  progress: '',
} as const;

export function fenceOf(doc: FencedJob): mongo.Filter<JobDoc> {
  if (doc.lane === JobLane.long) {
    return { ...keyOf(doc), status: JobStatus.running, claim_token: doc.claim_token ?? NO_CLAIM };
  }
  const outcome_token = tokenAsRead(doc.outcome_token);
  return { ...keyOf(doc), status: JobStatus.pending, attempts: doc.attempts, outcome_token };
}

/** Replaces a missing claim token in a filter, and matches no job. `undefined` would match every unclaimed job. */
export const NO_CLAIM = 'no claim';

/**
 * Builds the condition that a job's `outcome_token` is unchanged. If the job had none, `null` matches the missing
 * field.
 */
function tokenAsRead(token: string | undefined): mongo.Condition<string | undefined> {
  return (token ?? null) as mongo.Condition<string | undefined>;
}

const NOT_CANCELLED = { cancel_requested: { $exists: false } } as const;
const CANCELLED = { cancel_requested: { $exists: true } } as const;

/** Builds a fenced update that matches nothing if the job was cancelled in the meantime. */
function unlessCancelled(doc: FencedJob, update: mongo.UpdateFilter<JobDoc>): UpdateOne {
  const fence = fenceOf(doc);
  return { updateOne: { filter: doc.lane === JobLane.long ? { ...fence, ...NOT_CANCELLED } : fence, update } };
}

/** Deletes a job that did not run. */
export const deleteOperation = (doc: FencedJob): DeleteOne => ({ deleteOne: { filter: fenceOf(doc) } });

/** Deletes a running job that has a cancel request. */
export const deleteCancelledOperation = (doc: FencedJob): DeleteOne => ({
  deleteOne: { filter: { ...fenceOf(doc), ...CANCELLED } },
});

/** Deletes a cancelled job only if its claim has expired, which means that no pod is running the job. */
export const deleteAbandonedOperation = (doc: FencedJob, now: Date): DeleteOne => ({
  deleteOne: { filter: { ...fenceOf(doc), ...CANCELLED, lease_until: { $lte: now } } },
});

export function failureOperation(
  doc: FailableJob,
  decision: Extract<JobDecision, { do: 'retry' | 'dead' }>,
  run: RunRecord,
): UpdateOne {
  return unlessCancelled(doc, failureUpdate(doc, decision, run));
}

function failureUpdate(
  doc: FailableJob,
  decision: Extract<JobDecision, { do: 'retry' | 'dead' }>,
  run: RunRecord,
): mongo.UpdateFilter<JobDoc> {
  const common = { attempts: decision.attempts, last_error: lastErrorText(decision.error), updated_at: run.now };
  const state =
    decision.do === 'dead'
      ? deadFields(doc, run, decision.error)
      : { next_run_at: decision.next_run_at, ...(doc.lane === JobLane.long && { status: JobStatus.pending }) };
  return {
    $set: { ...common, ...state, ...ticketOf(doc), ...(doc.lane !== JobLane.long && { outcome_token: run.token }) },
    ...(doc.lane === JobLane.long && { $unset: CLAIM_FIELDS }),
    ...historyPush(decision.error, run),
  };
}

function deadFields(doc: FailableJob, run: RunRecord, error: unknown): Partial<JobDoc> {
  const { now, keep_dead_ms, holds_key } = run;
  return {
    status: JobStatus.dead,
    closed_at: now,
    death: deathOf(doc, run.class, error),
    ...(holds_key && { holds_key }),
    ...(keep_dead_ms !== undefined && { expire_at: new Date(now.getTime() + keep_dead_ms) }),
  };
}

/**
 * Delays a job. In the long lane, also releases the claim. In the fast lane, `run.token` identifies the job's batch,
 * and is empty if the job is in no batch. Pass `interrupted_at` if the handler had started.
 */
export function postponeOperation(
  doc: FencedJob,
  { next_run_at, run_at, error }: Extract<JobDecision, { do: 'postpone' }>,
  run: RunRecord,
  interrupted_at?: Date,
): UpdateOne {
  const failed = error !== undefined;
  const errorFields = { ...(failed && { last_error: lastErrorText(error), updated_at: run.now }) };
  const changes = { next_run_at, ...(run_at && { run_at }), ...errorFields, ...ticketOf(doc) };
  const history = failed ? historyPush(error, run) : {};
  if (doc.lane !== JobLane.long) {
    return unlessCancelled(doc, {
      $set: { ...changes, ...(run.token !== '' && { outcome_token: run.token }) },
      ...history,
    });
  }
  const released = { ...changes, status: JobStatus.pending, ...(interrupted_at && { interrupted_at }) };
  return unlessCancelled(doc, { $set: released, $unset: CLAIM_FIELDS, ...history });
}

/** Keeps a finished job as DONE, so that its `dedupe_key` still rejects duplicates. */
export function doneOperation(doc: FencedJob, now: Date, keep_done_ms: number): Operation {
  // A delivered job must not run again. So in the fast lane, this write requires only that the job is PENDING, even if
  // its `attempts` or `outcome_token` has changed.
  const filter = doc.lane === JobLane.long ? fenceOf(doc) : { ...keyOf(doc), status: JobStatus.pending };
  return { updateOne: { filter, update: doneUpdate(now, keep_done_ms) } };
}

export function doneUpdate(now: Date, keep_done_ms: number): mongo.UpdateFilter<JobDoc> {
  return {
    $set: {
      status: JobStatus.done,
      closed_at: now,
      updated_at: now,
      expire_at: new Date(now.getTime() + keep_done_ms),
    },
    $unset: { ...CLAIM_FIELDS, cancel_requested: '' as const },
  };
}

/**
 * Requeues jobs without using an attempt. This is for jobs that did not run, or whose batch failed because of another
 * job. Fast-lane jobs are recorded as no longer in flight. Long-lane jobs lose their claims and keep their due times.
 * Pass `interrupted_at` if the handlers had started.
 */
export function requeueOperations(docs: readonly FencedJob[], token: string, interrupted_at?: Date): Operation[] {
  const fast = docs.filter((doc) => doc.lane !== JobLane.long);
  const long = docs.filter((doc) => doc.lane === JobLane.long);
  const released = { status: JobStatus.pending, ...(interrupted_at && { interrupted_at }) };
  return [
    ...groupAlike(fast).map((group) => ({
      updateMany: {
        filter: {
          _id: { $in: group.map((doc) => doc._id) },
          target: group[0]!.target,
          status: JobStatus.pending,
          outcome_token: tokenAsRead(group[0]!.outcome_token),
        },
        update: { $set: { outcome_token: token, ...ticketOf(group[0]!) } },
        ...BY_ID,
      },
    })),
    ...long.map((doc) => unlessCancelled(doc, { $set: { ...released, ...ticketOf(doc) }, $unset: CLAIM_FIELDS })),
  ];
}

/** Groups the jobs that can share one `updateMany`. */
function groupAlike(docs: readonly FencedJob[]): FencedJob[][] {
  return groupBy(docs, (doc) => `${doc.target} ${doc.outcome_token} ${doc.ticket_at?.getTime()}`);
}

const ticketOf = ({ ticket_at }: FencedJob): Pick<FencedJob, 'ticket_at'> => (ticket_at ? { ticket_at } : {});

/**
 * Recovers a job that was in flight when its pod lost the partition: counts the crash, and may make the job DEAD. The
 * write changes the job's `outcome_token`, so a repeated write matches nothing.
 */
export function takeoverOperation(
  doc: FailableJob & Pick<JobDoc, 'crashes'>,
  verdict: { do: 'dead' | 'count'; crashes: number; reason?: string },
  run: RunRecord,
): UpdateOne {
  const common = { crashes: verdict.crashes, outcome_token: run.token, updated_at: run.now };
  const filter = { ...fenceOf(doc), crashes: doc.crashes };
  if (verdict.do === 'count') return { updateOne: { filter, update: { $set: common } } };
  const dead = { ...deadFields(doc, run, verdict.reason), last_error: verdict.reason ?? '' };
  return {
    updateOne: {
      filter,
      update: { $set: { ...common, ...dead }, $unset: { on_end_tries: '' }, ...historyPush(verdict.reason, run) },
    },
  };
}

/**
 * Records a late success: the handler succeeded, but another pod has already recovered the job. The write matches only
 * if that pod made the job DEAD because the outcome of this run was unknown. `token` identifies the run. It is the
 * batch's token in the fast lane, and the claim token in the long lane.
 */
export function correctionOperation(
  doc: FencedJob,
  token: string,
  keep?: { now: Date; keep_done_ms: number },
): Operation {
  const filter = {
    ...keyOf(doc),
    status: JobStatus.dead,
    outcome_token: token,
    'death.class': { $in: [...CRASH_CLASSES] },
  };
  if (!keep) return { deleteOne: { filter } };
  const { $set, $unset } = doneUpdate(keep.now, keep.keep_done_ms);
  return { updateOne: { filter, update: { $set: $set!, $unset: { ...$unset, death: '', holds_key: '' } } } };
}

/**
 * Recovers a long-lane job whose lease has expired: the job becomes due again, or DEAD. The pod that claimed the job
 * may have renewed the lease in the meantime. The write then matches nothing, and that pod keeps the job.
 */
export function reclaimOperation(
  doc: FailableJob & Pick<JobDoc, 'crashes' | 'lease_until'>,
  verdict: { do: 'dead' | 'count'; crashes: number; reason?: string },
  run: RunRecord,
): UpdateOne {
  const filter = { ...fenceOf(doc), ...leaseAsRead(doc), ...NOT_CANCELLED };
  const common = { crashes: verdict.crashes, updated_at: run.now };
  const state =
    verdict.do === 'dead'
      ? { ...deadFields(doc, run, verdict.reason), last_error: verdict.reason ?? '', outcome_token: doc.claim_token! }
      : { status: JobStatus.pending, next_run_at: run.now, interrupted_at: run.now };
  return {
    updateOne: {
      filter,
      update: {
        $set: { ...common, ...state },
        $unset: { ...CLAIM_FIELDS, on_end_tries: '' },
        ...historyPush(verdict.reason, run),
      },
    },
  };
}

const leaseAsRead = ({ lease_until }: Pick<JobDoc, 'lease_until'>): mongo.Filter<JobDoc> => ({
  lease_until: { $lte: lease_until! },
});

/**
 * Updates the job's `crashes` and `on_end_tries` during crash recovery, before this pod calls the `on_end` hook. The
 * counters are written first because the hook may crash this pod too. The next pod that recovers the job must see that.
 *
 * Another pod can still recover the job after this write. A fast-lane job stays listed as in flight. A long-lane job is
 * claimed by this pod, and that claim also keeps other pods from calling the hook concurrently.
 */
export function onEndTryOperation(
  doc: FencedJob & Pick<JobDoc, 'crashes' | 'lease_until' | 'cancel_requested'>,
  {
    crashes,
    tries,
    claim,
  }: { crashes: number; tries: number; claim: Pick<JobDoc, 'claimed_by' | 'claim_token' | 'lease_until'> },
): UpdateOne {
  const counted = { crashes, on_end_tries: tries };
  const filter = { ...fenceOf(doc), crashes: doc.crashes };
  if (doc.lane !== JobLane.long) return { updateOne: { filter, update: { $set: counted } } };
  return {
    updateOne: {
      filter: { ...filter, ...leaseAsRead(doc), ...(doc.cancel_requested ? CANCELLED : NOT_CANCELLED) },
      update: { $set: { ...counted, ...claim } },
    },
  };
}

/**
 * Restores the previous value of `on_end_tries`. Used if the `on_end` call failed because of a database error, which
 * must not count as a crash. `doc` must be the job as `onEndTryOperation` left it.
 */
export function undoOnEndTryOperation(doc: FencedJob & Pick<JobDoc, 'crashes'>, tries: number): UpdateOne {
  const filter = { ...fenceOf(doc), crashes: doc.crashes };
  return { updateOne: { filter, update: { $set: { on_end_tries: tries } } } };
}

/**
 * Appends a failed run to the job's `history`, and keeps the earliest failure in `first_failure`. `$min` compares
 * documents field by field, so `at` must be the first field of the entry.
 */
function historyPush(error: unknown, run: RunRecord): mongo.UpdateFilter<JobDoc> {
  if (run.history_size === 0) return {};
  const entry: HistoryEntry = {
    at: run.now,
    pod: run.pod,
    ms: run.ms,
    class: run.class,
    ...(error !== undefined && { error: historyErrorText(error) }),
  };
  return { $push: { history: { $each: [entry], $slice: -run.history_size } }, $min: { first_failure: entry } };
}
