/**
 * The only place that ends a run, for both lanes: policy/outcome.ts decides what becomes of a row,
 * store/outcome_update.ts builds the write, and this service sends it.
 *
 * - The pod dies before the write: the next owner judges the marked rows of the fast lane; those of the long lane are
 *   reclaimed when their claim has run out.
 * - The reply is lost: the same outcome is written again. Every part is fenced, so none takes effect twice.
 * - The pod stalls and writes late: the fences match nothing, which is counted (`outcome_lost`, `claim_lost`).
 */
import { Inject, Injectable } from '@nestjs/common';
import { errorText, UnacknowledgedWriteError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { RANDOM, type Random } from '../../common/ports/random.js';
import { GroupCommit } from '../../common/async/group_commit.js';
import type { LockWait } from '../../common/mongo/store_writer.js';
import { JobsEvents, rowRef, type JobsEvent } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import { decideRow, rulesFor, type RowDecision, type RunResult } from '../policy/outcome.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { releaseFollowers, type KeyRef } from '../store/followers.store.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { claimId, findCancelRequests } from '../store/long_lane.store.js';
import { deleteFinished, findEnds, writeOutcomes } from '../store/outcome.store.js';
import {
  cancelledRemoval,
  correctionOperation,
  doneOperation,
  failureOperation,
  postponeOperation,
  removal,
  stampOperations,
  type DeleteOne,
  type Operation,
  type RunRecord,
  type UpdateOne,
} from '../store/outcome_update.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { CANCELLED, TOO_LATE, type Ended } from '../policy/job_end.js';
import { EndedRows } from './ended_rows.js';
import type { RunResults } from './job_runner.js';
import { POD, type Pod } from '../pod/pod.js';
import { deathsToTell, type Death } from './end_events.js';

/** Where an outcome belongs: a cell, or a target of the long lane. */
export interface OutcomeScope {
  readonly target: string;
  readonly partition?: number;
}

/** A decided outcome. `write` empties each part that it has written: after an error, call it again for the rest. */
export interface PreparedOutcome {
  readonly scope: OutcomeScope;
  completed: JobDoc[];
  /** Successes. Left out where `on_end` may have told the host that the row is DEAD. */
  delivered: Delivered[];
  operations: Operation[];
  /** The rows that `operations` write. */
  rows: JobDoc[];
  /** Those of `rows` that go DEAD. Their events are sent only once it is known that they did. */
  deaths: Death[];
  /** Rows that go DEAD in a transaction of their own, with their target's `on_end`. */
  dead: (Death & { operation: UpdateOne })[];
  /** Rows that go without a success: cancelled by an admin, or too late. Each is removed, and told, by itself. */
  removed: Removal[];
  release: KeyRef[];
  events: JobsEvent[];
  /** A write was tried before, and may have succeeded: rows that do not match any more are not counted as lost. */
  repeated: boolean;
}

/** `token`: of the mark or claim under which the row ran. */
interface Delivered {
  readonly row: JobDoc;
  readonly token: string;
  readonly keep_done_ms: number | undefined;
}

interface Removal {
  readonly row: JobDoc;
  readonly operation: DeleteOne;
  readonly ended: Ended;
  readonly event: JobsEvent;
}

const cancelled = (row: JobDoc): Removal => ({
  row,
  operation: cancelledRemoval(row),
  ended: CANCELLED,
  event: { type: 'cancelled', row: rowRef(row) },
});

const tooLate = (row: JobDoc): Removal => ({
  row,
  operation: removal(row),
  ended: TOO_LATE,
  event: { type: 'too_late', row: rowRef(row) },
});

/** Most batches in one delete: about a thousand rows. */
const MOST_DELETES = 16;
const DELETE_PATIENCE_MS = 50;

/** `lost`: rows that somebody else had ended. `shared`: they may be of any cell in the command; the `first` one reports. */
interface Deleted {
  readonly lost: number;
  readonly shared: boolean;
  readonly first: boolean;
}

@Injectable()
export class JobOutcome {
  /** Per target: finished rows of cells that end at the same time are deleted by one command. */
  private readonly deletes = new Map<string, GroupCommit<readonly JobDoc[], Deleted>>();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(RANDOM) private readonly random: Random,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(EndedRows) private readonly ended: EndedRows,
  ) {}

  /**
   * `token`: the mark under which fast-lane rows ran; a long-lane row carries its claim itself. `began`: a long-lane row
   * whose handler was called, which its result alone does not tell. `now`: where the same end is prepared again.
   */
  prepare(
    scope: OutcomeScope,
    target: RegisteredTarget,
    results: RunResults,
    {
      token = '',
      ms,
      began = false,
      now = this.clock.now(),
    }: { token?: string; ms: number; began?: boolean; now?: Date },
  ): PreparedOutcome {
    const prepared = emptyOutcome(scope);
    const stamped: JobDoc[] = [];
    const decide = (row: JobDoc, result: RunResult, random: Random): void => {
      const decision = decideRow(row, result, rulesFor(target, row.code), now, random);
      const ended = endOf(row, result, decision, { now, ms });
      if (decision.do === 'stamp') stamped.push(row);
      else this.place(prepared, target, { row, result, decision }, { token, now, ms, class: result.kind, began });
      if (releasesFollowers(row, decision)) prepared.release.push(row);
      prepared.events.push(...ended);
    };
    for (const [row, result] of results) {
      try {
        decide(row, result, this.random);
      } catch (error) {
        // An error object of the host, or the random source, may throw here. Rows that were sent still need an outcome:
        // decide again without either.
        decide(row, 'error' in result ? { ...result, error } : result, () => 0);
      }
    }
    if (stamped.length > 0) {
      prepared.operations.push(...stampOperations(stamped, token, began ? now : undefined));
      prepared.rows.push(...stamped);
    }
    return prepared;
  }

  /** Ends a cancelled row: it is removed even if its handler failed. `ms`: missing if the handler never started. */
  prepareRemoval(scope: OutcomeScope, row: JobDoc, ms?: number): PreparedOutcome {
    const events: JobsEvent[] =
      ms === undefined ? [] : [{ type: 'run_ended', row: rowRef(row), result: 'cancelled', ms }];
    return { ...emptyOutcome(scope), removed: [cancelled(row)], events };
  }

  /**
   * One delete for rows that succeeded, one bulk write for the rest. After an error, call it again. Where somebody else's
   * transaction holds a row for longer than `wait`, the error says so (`isLocked`).
   */
  async write(prepared: PreparedOutcome, wait?: LockWait): Promise<void> {
    try {
      await this.writeParts(prepared, wait);
    } catch (error) {
      // The store cannot repeat these writes itself: their counts would make the rows look lost.
      if (!(error instanceof UnacknowledgedWriteError)) throw error;
      await this.writeParts(prepared, wait);
    }
  }

  private async writeParts(prepared: PreparedOutcome, wait: LockWait | undefined): Promise<void> {
    const again = prepared.repeated;
    const waits = wait ?? (again ? 'background' : 'normal');
    prepared.repeated = true;
    crashPoint('before_outcome');
    let all = !again;
    if (prepared.completed.length > 0) {
      if (!(await this.deleteCompleted(prepared, again, waits))) all = false;
      prepared.completed = [];
    }
    if (prepared.operations.length > 0) {
      const matched = await writeOutcomes(this.collections, prepared.operations, waits);
      if (matched < prepared.rows.length) all = false;
      await this.learnEnds(prepared, prepared, { matched, again });
      prepared.operations = [];
    }
    if (!all) await this.correct(prepared, waits);
    crashPoint('after_outcome'); // followers are not released yet
    while (prepared.dead.length > 0) {
      const dying = prepared.dead[0]!;
      const matched = (await this.ended.end(dying.row, dying.operation)) ? 1 : 0;
      await this.learnEnds(prepared, { rows: [dying.row], deaths: [dying] }, { matched, again });
      prepared.dead.shift();
    }
    while (prepared.removed.length > 0) {
      const { row, operation, ended, event } = prepared.removed[0]!;
      if (await this.ended.end(row, operation, ended)) prepared.events.push(event);
      else if (!again) this.countLost(prepared.scope, [row], 0);
      prepared.removed.shift();
    }
    if (prepared.release.length > 0) {
      await releaseFollowers(this.collections, prepared.release, this.clock.now(), waits);
      prepared.release = [];
    }
    for (const event of prepared.events.splice(0)) this.events.emit(event);
  }

  /** What became of rows that a write has named: those that did not match were cancelled, or ended by somebody else. */
  private async learnEnds(
    prepared: PreparedOutcome,
    { rows, deaths }: Pick<PreparedOutcome, 'rows' | 'deaths'>,
    { matched, again }: { matched: number; again: boolean },
  ): Promise<void> {
    const sure = !again && matched === rows.length;
    const called_off = sure ? [] : await this.findCancelled(rows);
    prepared.events.push(...(await deathsToTell(this.collections, deaths, sure)));
    prepared.removed.push(...called_off.map(cancelled));
    if (!again) this.countLost(prepared.scope, rows, matched + called_off.length);
  }

  private async findCancelled(rows: readonly JobDoc[]): Promise<JobDoc[]> {
    const claimed = rows.filter((row) => row.lane === JobLane.long && row.claim_token !== undefined);
    if (claimed.length === 0) return [];
    const requests = await findCancelRequests(this.collections, claimed);
    return claimed.filter((row) => requests.has(claimId(row)));
  }

  /** Rows whose success found them no more: another pod may have judged them DEAD, because it did not know. */
  private async correct({ delivered, release }: PreparedOutcome, wait: LockWait): Promise<void> {
    if (delivered.length === 0) return;
    const ends = await findEnds(this.collections, delivered.map(({ row }) => row)); // prettier-ignore
    for (const { row, token, keep_done_ms } of delivered) {
      if (ends.get(row._id.toHexString())?.status !== JobStatus.dead) continue;
      // One by one: an admin may bring them back meanwhile, and the event must be true.
      const keep = keep_done_ms === undefined ? undefined : { now: this.clock.now(), keep_done_ms };
      const corrected = await writeOutcomes(this.collections, [correctionOperation(row, token, keep)], wait);
      if (corrected === 0) continue;
      if (row.lane === JobLane.fast) release.push(row); // it may have held its key
      this.events.emit({ type: 'delivered_after_all', row: rowRef(row) });
    }
  }

  runRecord(target: RegisteredTarget, run: Pick<RunRecord, 'token' | 'now' | 'ms' | 'class'>): RunRecord {
    const { history_size } = this.config;
    return {
      ...run,
      pod: this.pod.id,
      history_size,
      keep_dead_ms: target.keep_dead_ms,
      holds_key: target.after_dead === 'block',
    };
  }

  /** Adds the write for a decision to the prepared outcome. */
  private place(
    prepared: PreparedOutcome,
    target: RegisteredTarget,
    { row, result, decision }: { row: JobDoc; result: RunResult; decision: Exclude<RowDecision, { do: 'stamp' }> },
    run: Parameters<JobOutcome['runRecord']>[1] & { began: boolean },
  ): void {
    const write = (operations: readonly Operation[]): void => {
      prepared.operations.push(...operations);
      prepared.rows.push(row);
    };
    switch (decision.do) {
      case 'nothing':
        return;
      case 'remove':
        prepared.removed.push(tooLate(row));
        return;
      case 'postpone':
        return write([postponeOperation(row, decision, this.runRecord(target, run), run.began ? run.now : undefined)]);
      case 'complete': {
        const { keep_done_ms, on_end } = target;
        if (keep_done_ms === undefined) prepared.completed.push(row);
        else write([doneOperation(row, run.now, keep_done_ms)]);
        const token = row.lane === JobLane.long ? row.claim_token : run.token;
        if (token && !on_end) prepared.delivered.push({ row, token, keep_done_ms });
        return;
      }
      case 'retry':
        return write([failureOperation(row, decision, this.runRecord(target, run))]);
      case 'dead': {
        const operation = failureOperation(row, decision, this.runRecord(target, run));
        const death = { row, at: run.now, event: deathOf(row, result, decision) };
        if (target.on_end) {
          prepared.dead.push({ ...death, operation });
          return;
        }
        prepared.deaths.push(death);
        write([operation]);
      }
    }
  }

  /** False: rows were missing. */
  private async deleteCompleted(
    { scope, completed }: PreparedOutcome,
    again: boolean,
    wait: LockWait,
  ): Promise<boolean> {
    const { target, partition } = scope;
    // A repeated delete finds fewer rows than it names. In a shared command, other cells would seem to have lost them:
    // send it alone. The outcomes of the long lane are batched already.
    if (again || partition === undefined) {
      const deleted = await deleteFinished(this.collections, completed, wait);
      if (!again) this.countLost(scope, completed, deleted);
      return deleted === completed.length;
    }
    const group = this.deletes.get(target) ?? this.openDeletes();
    this.deletes.set(target, group);
    const { lost, shared, first } = await group.submit(completed);
    if (lost > 0 && first)
      this.events.emit({ type: 'outcome_lost', target, ...(!shared && { partition }), count: lost });
    return lost === 0;
  }

  /** An error goes to every cell of the command: each keeps its outcome and tries again alone. */
  private openDeletes(): GroupCommit<readonly JobDoc[], Deleted> {
    return new GroupCommit({
      most: MOST_DELETES,
      patience: { clock: this.clock, ms: DELETE_PATIENCE_MS },
      write: async (batches) => {
        const rows = batches.flat();
        const lost = rows.length - (await deleteFinished(this.collections, rows));
        const shared = batches.length > 1;
        return batches.map((_, index) => ({ lost, shared, first: index === 0 }));
      },
    });
  }

  private countLost({ target, partition }: OutcomeScope, rows: readonly JobDoc[], matched: number): void {
    const count = rows.length - matched;
    if (count <= 0) return;
    if (partition !== undefined) return this.events.emit({ type: 'outcome_lost', target, partition, count });
    // A bulk write does not tell which of several rows matched; a single one is known.
    const lost = rows.length === 1 ? rows.map((row) => rowRef(row)) : [];
    this.events.emit({ type: 'claim_lost', count, target, where: 'outcome', rows: lost });
  }
}

export function emptyOutcome(scope: OutcomeScope): PreparedOutcome {
  return {
    scope,
    completed: [],
    delivered: [],
    operations: [],
    rows: [],
    deaths: [],
    dead: [],
    removed: [],
    release: [],
    events: [],
    repeated: false,
  };
}

/** Whether the row may have deferred followers, which come due now that it is gone. The long lane has none. */
function releasesFollowers(row: JobDoc, decision: RowDecision): boolean {
  if (row.lane !== JobLane.fast) return false;
  return decision.do === 'dead' || (['complete', 'nothing', 'remove'].includes(decision.do) && row.attempts > 0);
}

function endOf(
  row: JobDoc,
  result: RunResult,
  decision: RowDecision,
  { now, ms }: { now: Date; ms: number },
): JobsEvent[] {
  if (result.kind === 'not_started' || result.kind === 'too_late') return [];
  const failure = 'error' in result ? { error: result.error } : {};
  const waited_ms = Math.max(0, now.getTime() - ms - row.next_run_at.getTime());
  const ended = rowRef(row, attemptsAfter(row, decision));
  return [{ type: 'run_ended', row: ended, result: result.kind, ms, waited_ms, ...failure }];
}

function deathOf(row: JobDoc, result: RunResult, decision: RowDecision): JobsEvent {
  const reason = 'error' in result ? errorText(result.error) : result.kind;
  return { type: 'dead', row: rowRef(row, attemptsAfter(row, decision)), reason };
}

const attemptsAfter = (row: JobDoc, decision: RowDecision): number =>
  'attempts' in decision ? decision.attempts : row.attempts;
