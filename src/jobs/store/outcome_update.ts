/**
 * Translates decisions into fenced writes, for both lanes. Pure: sends nothing.
 *
 * Fast lane: the fence says that the row is PENDING and still has the `attempts` and the `outcome_token` it was read
 * with. Once a takeover has judged the row, an admin has retried or removed it, or the same write has come through
 * before, a late write matches nothing.
 *
 * Long lane: the fence says that the row is RUNNING under this claim's token. A reclaim, a new claim or the same write
 * coming through before ends that. A row that an admin cancelled must not wait again: no update that would keep the row
 * matches it, and its removal (`cancelledRemoval`) matches no other.
 *
 * So every write here may be repeated after a lost reply.
 */
import type { mongo } from 'mongoose';
import { JobLane, JobStatus } from '../jobs.types.js';
import { deathOf, JUDGED } from '../policy/deaths.js';
import { historyErrorText, lastErrorText } from '../policy/failure_text.js';
import type { RowDecision } from '../policy/outcome.js';
import { BY_ID, groupBy, keyOf } from './by_target.store.js';
import type { HistoryEntry, JobDoc } from './jobs.schema.js';

export interface RunRecord {
  /** Fast lane: token of the mark under which the rows ran. */
  readonly token: string;
  readonly pod: string;
  readonly now: Date;
  readonly ms: number;
  readonly class: string;
  readonly history_size: number;
  readonly keep_dead_ms?: number | undefined;
  /** A row that goes DEAD holds those behind it. */
  readonly holds_key?: boolean;
}

export type Operation = mongo.AnyBulkWriteOperation<JobDoc>;
export type UpdateOne = Extract<Operation, { updateOne: unknown }>;
export type DeleteOne = Extract<Operation, { deleteOne: unknown }>;

/** The fields that the fence needs, and the ticket that the row ran with. */
export type ReadRow = Pick<
  JobDoc,
  '_id' | 'target' | 'lane' | 'attempts' | 'outcome_token' | 'claim_token' | 'ticket_at'
>;
/** A row that may go DEAD. */
type Mortal = ReadRow & Pick<JobDoc, 'code'>;

/** The fields of a claim, removed when it ends. */
export const CLAIM_FIELDS = {
  claimed_by: '',
  claim_token: '',
  lease_until: '',
  started_at: '',
  running_code: '',
  progress: '',
} as const;

export function fenceOf(row: ReadRow): mongo.Filter<JobDoc> {
  if (row.lane === JobLane.long) {
    return { ...keyOf(row), status: JobStatus.running, claim_token: row.claim_token ?? NO_CLAIM };
  }
  const outcome_token = tokenAsRead(row.outcome_token);
  return { ...keyOf(row), status: JobStatus.pending, attempts: row.attempts, outcome_token };
}

/** A long-lane row without a token was never claimed: its fence must match nothing, not every row without one. */
export const NO_CLAIM = 'no claim';

/** `null` matches a missing field. */
function tokenAsRead(token: string | undefined): mongo.Condition<string | undefined> {
  return (token ?? null) as mongo.Condition<string | undefined>;
}

const NOT_CANCELLED = { cancel_requested: { $exists: false } } as const;
const CANCELLED = { cancel_requested: { $exists: true } } as const;

/** The update matches nothing if an admin has cancelled the row meanwhile. */
function unlessCancelled(row: ReadRow, update: mongo.UpdateFilter<JobDoc>): UpdateOne {
  const fence = fenceOf(row);
  return { updateOne: { filter: row.lane === JobLane.long ? { ...fence, ...NOT_CANCELLED } : fence, update } };
}

/** Removes a row that did not run. */
export const removal = (row: ReadRow): DeleteOne => ({ deleteOne: { filter: fenceOf(row) } });

/** Removes a RUNNING row that an admin has cancelled. */
export const cancelledRemoval = (row: ReadRow): DeleteOne => ({
  deleteOne: { filter: { ...fenceOf(row), ...CANCELLED } },
});

/** The same where its claim has run out, and nobody runs it any more. */
export const abandonedRemoval = (row: ReadRow, now: Date): DeleteOne => ({
  deleteOne: { filter: { ...fenceOf(row), ...CANCELLED, lease_until: { $lte: now } } },
});

export function failureOperation(
  row: Mortal,
  decision: Extract<RowDecision, { do: 'retry' | 'dead' }>,
  run: RunRecord,
): UpdateOne {
  return unlessCancelled(row, failureUpdate(row, decision, run));
}

function failureUpdate(
  row: Mortal,
  decision: Extract<RowDecision, { do: 'retry' | 'dead' }>,
  run: RunRecord,
): mongo.UpdateFilter<JobDoc> {
  const common = { attempts: decision.attempts, last_error: lastErrorText(decision.error), updated_at: run.now };
  const state =
    decision.do === 'dead'
      ? deadFields(row, run, decision.error)
      : { next_run_at: decision.next_run_at, ...(row.lane === JobLane.long && { status: JobStatus.pending }) };
  return {
    $set: { ...common, ...state, ...ticketOf(row), ...(row.lane !== JobLane.long && { outcome_token: run.token }) },
    ...(row.lane === JobLane.long && { $unset: CLAIM_FIELDS }),
    ...historyPush(decision.error, run),
  };
}

function deadFields(row: Mortal, run: RunRecord, error: unknown): Partial<JobDoc> {
  const { now, keep_dead_ms, holds_key } = run;
  return {
    status: JobStatus.dead,
    closed_at: now,
    death: deathOf(row, run.class, error),
    ...(holds_key && { holds_key }),
    ...(keep_dead_ms !== undefined && { expire_at: new Date(now.getTime() + keep_dead_ms) }),
  };
}

/**
 * The row comes due later. A claim is given back. The run's `token` is missing where no mark names the row.
 * `interrupted_at`: as in `stampOperations`.
 */
export function postponeOperation(
  row: ReadRow,
  { next_run_at, run_at, error }: Extract<RowDecision, { do: 'postpone' }>,
  run: RunRecord,
  interrupted_at?: Date,
): UpdateOne {
  const failed = error !== undefined;
  const why = { ...(failed && { last_error: lastErrorText(error), updated_at: run.now }) };
  const changes = { next_run_at, ...(run_at && { run_at }), ...why, ...ticketOf(row) };
  const history = failed ? historyPush(error, run) : {};
  if (row.lane !== JobLane.long) {
    return unlessCancelled(row, {
      $set: { ...changes, ...(run.token !== '' && { outcome_token: run.token }) },
      ...history,
    });
  }
  const givenBack = { ...changes, status: JobStatus.pending, ...(interrupted_at && { interrupted_at }) };
  return unlessCancelled(row, { $set: givenBack, $unset: CLAIM_FIELDS, ...history });
}

/** Keeps a finished row as DONE, so that its `dedupe_key` goes on rejecting replays. */
export function doneOperation(row: ReadRow, now: Date, keep_done_ms: number): Operation {
  // What was sent needs no second run: a success ends any waiting row of the fast lane, as a delete does.
  const filter = row.lane === JobLane.long ? fenceOf(row) : { ...keyOf(row), status: JobStatus.pending };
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
 * For rows that did not run, or whose run says nothing about them. Fast lane: stamps them. Long lane: gives their
 * claims back, and the rows are due as before; `interrupted_at` says that they had begun.
 */
export function stampOperations(rows: readonly ReadRow[], token: string, interrupted_at?: Date): Operation[] {
  const fast = rows.filter((row) => row.lane !== JobLane.long);
  const long = rows.filter((row) => row.lane === JobLane.long);
  const givenBack = { status: JobStatus.pending, ...(interrupted_at && { interrupted_at }) };
  return [
    ...groupAlike(fast).map((group) => ({
      updateMany: {
        filter: {
          _id: { $in: group.map((row) => row._id) },
          target: group[0]!.target,
          status: JobStatus.pending,
          outcome_token: tokenAsRead(group[0]!.outcome_token),
        },
        update: { $set: { outcome_token: token, ...ticketOf(group[0]!) } },
        ...BY_ID,
      },
    })),
    ...long.map((row) => unlessCancelled(row, { $set: { ...givenBack, ...ticketOf(row) }, $unset: CLAIM_FIELDS })),
  ];
}

/** Rows that one update can stamp. */
function groupAlike(rows: readonly ReadRow[]): ReadRow[][] {
  return groupBy(rows, (row) => `${row.target} ${row.outcome_token} ${row.ticket_at?.getTime()}`);
}

const ticketOf = ({ ticket_at }: ReadRow): Pick<ReadRow, 'ticket_at'> => (ticket_at ? { ticket_at } : {});

/** A takeover's judgement. `outcome_token` becomes the mark's token, so judging twice changes nothing. */
export function takeoverOperation(
  row: Mortal & Pick<JobDoc, 'crashes'>,
  verdict: { do: 'dead' | 'count'; crashes: number; reason?: string },
  run: RunRecord,
): UpdateOne {
  const common = { crashes: verdict.crashes, outcome_token: run.token, updated_at: run.now };
  const filter = { ...fenceOf(row), crashes: row.crashes };
  if (verdict.do === 'count') return { updateOne: { filter, update: { $set: common } } };
  const dead = { ...deadFields(row, run, verdict.reason), last_error: verdict.reason ?? '' };
  return {
    updateOne: {
      filter,
      update: { $set: { ...common, ...dead }, $unset: { on_end_tries: '' }, ...historyPush(verdict.reason, run) },
    },
  };
}

/**
 * For a success that comes after another pod's judgement: ends the row as the success would have, if it is DEAD only
 * because nobody knew how its run under this mark or claim had ended.
 */
export function correctionOperation(
  row: ReadRow,
  token: string,
  keep?: { now: Date; keep_done_ms: number },
): Operation {
  const filter = { ...keyOf(row), status: JobStatus.dead, outcome_token: token, 'death.class': { $in: [...JUDGED] } };
  if (!keep) return { deleteOne: { filter } };
  const { $set, $unset } = doneUpdate(keep.now, keep.keep_done_ms);
  return { updateOne: { filter, update: { $set: $set!, $unset: { ...$unset, death: '', holds_key: '' } } } };
}

/**
 * Makes a long-lane row whose lease expired due again, or DEAD. The fence asks that the lease is as it was read: if the
 * old pod has renewed it meanwhile, the row stays with that pod.
 */
export function reclaimOperation(
  row: Mortal & Pick<JobDoc, 'crashes' | 'lease_until'>,
  verdict: { do: 'dead' | 'count'; crashes: number; reason?: string },
  run: RunRecord,
): UpdateOne {
  const filter = { ...fenceOf(row), ...leaseAsRead(row), ...NOT_CANCELLED };
  const common = { crashes: verdict.crashes, updated_at: run.now };
  const state =
    verdict.do === 'dead'
      ? { ...deadFields(row, run, verdict.reason), last_error: verdict.reason ?? '', outcome_token: row.claim_token! }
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
 * Counts a crash before `on_end` is called for a row that a judge found: the hook may kill this pod as well, and the
 * next judge must know. The row stays to be judged: in its mark (fast lane), or under a claim of the judge's own, which
 * keeps other pods from calling the hook beside it (long lane).
 */
export function onEndTryOperation(
  row: ReadRow & Pick<JobDoc, 'crashes' | 'lease_until' | 'cancel_requested'>,
  {
    crashes,
    tries,
    claim,
  }: { crashes: number; tries: number; claim: Pick<JobDoc, 'claimed_by' | 'claim_token' | 'lease_until'> },
): UpdateOne {
  const counted = { crashes, on_end_tries: tries };
  const filter = { ...fenceOf(row), crashes: row.crashes };
  if (row.lane !== JobLane.long) return { updateOne: { filter, update: { $set: counted } } };
  return {
    updateOne: {
      filter: { ...filter, ...leaseAsRead(row), ...(row.cancel_requested ? CANCELLED : NOT_CANCELLED) },
      update: { $set: { ...counted, ...claim } },
    },
  };
}

/** `row`: as the try left it. */
export function onEndTryTakenBack(row: ReadRow & Pick<JobDoc, 'crashes'>, tries: number): UpdateOne {
  const filter = { ...fenceOf(row), crashes: row.crashes };
  return { updateOne: { filter, update: { $set: { on_end_tries: tries } } } };
}

/** `$min` keeps the entry with the earliest `at`, which is its first field. */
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
