/**
 * Stores the outcomes of runs for both lanes. policy/job_outcome.ts decides what happens to a job,
 * store/outcome_update.ts builds the write, and this service sends it.
 *
 * - If the pod crashes before the write, another pod recovers the jobs. In the fast lane, the partition's next owner
 *   reads which jobs were being sent. In the long lane, the jobs are reclaimed when their claims expire.
 * - If the response is lost, the write is retried. Every write is conditional, so none is applied twice.
 * - If the pod stalls and writes too late, the write matches nothing and `outcome_lost` or `claim_lost` is emitted.
 */
import { Inject, Injectable } from '@nestjs/common';
import { errorText, UnacknowledgedWriteError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { RANDOM, type Random } from '../../common/ports/random.js';
import { GroupCommit } from '../../common/async/group_commit.js';
import type { LockWait } from '../../common/mongo/write_with_lock_timeout.js';
import { JobsEvents, toJobRef, type JobsEvent } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import { decideOutcome, rulesFor, type JobDecision, type RunResult } from '../policy/job_outcome.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { releaseFollowers, type KeyRef } from '../store/ordering_key_blocking.store.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { claimId, findCancelRequests } from '../store/long_lane.store.js';
import { deleteFinished, readFinalStates, writeOutcomes } from '../store/outcome.store.js';
import {
  deleteCancelledOperation,
  correctionOperation,
  doneOperation,
  failureOperation,
  postponeOperation,
  deleteOperation,
  requeueOperations,
  type DeleteOne,
  type Operation,
  type RunRecord,
  type UpdateOne,
} from '../store/outcome_update.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { CANCELLED, TOO_LATE, type Ended } from '../policy/job_end_reasons.js';
import { JobFinalizer } from './end_job_with_hook.js';
import type { RunResults } from './job_runner.js';
import { POD, type Pod } from '../pod/pod_identity.js';
import { confirmDeadEvents, type PendingDeath } from './confirm_dead_job_events.js';

/** The target of an outcome and, in the fast lane, its partition. */
export interface OutcomeScope {
  readonly target: string;
  readonly partition?: number;
}

/**
 * The database writes and events that record the outcome of a run. Each part is cleared once it is written, so a retry
 * sends only the rest.
 */
export interface PreparedOutcome {
  readonly scope: OutcomeScope;
  completed: JobDoc[];
  /**
   * Jobs that succeeded. Another pod may have assumed a crash and marked such a job DEAD. This pod then corrects that
   * and completes the job. Jobs with an `on_end` hook are not listed, because the hook may already have reported the
   * job as DEAD.
   */
  delivered: Delivered[];
  operations: Operation[];
  /** The jobs that the writes in `operations` apply to. */
  jobs: JobDoc[];
  /** Jobs that become DEAD through a write in `operations`. Their `dead` events wait until that write is confirmed. */
  deaths: PendingDeath[];
  /** Jobs that become DEAD and have an `on_end` hook. Each is updated in its own transaction, which calls the hook. */
  dead: (PendingDeath & { operation: UpdateOne })[];
  /** Jobs that were cancelled or missed their `start_before`. Each is deleted and reported separately. */
  removed: Removal[];
  release: KeyRef[];
  events: JobsEvent[];
  /**
   * True if this outcome may already have been written. The next write may then fail to match some jobs, and this is
   * not reported as a lost outcome.
   */
  repeated: boolean;
}

/** A successful job. `token` identifies its run: it comes from the fast-lane batch or from the long-lane claim. */
interface Delivered {
  readonly job: JobDoc;
  readonly token: string;
  readonly keep_done_ms: number | undefined;
}

interface Removal {
  readonly job: JobDoc;
  readonly operation: DeleteOne;
  readonly ended: Ended;
  readonly event: JobsEvent;
}

const cancelled = (job: JobDoc): Removal => ({
  job,
  operation: deleteCancelledOperation(job),
  ended: CANCELLED,
  event: { type: 'cancelled', row: toJobRef(job) },
});

const tooLate = (job: JobDoc): Removal => ({
  job,
  operation: deleteOperation(job),
  ended: TOO_LATE,
  event: { type: 'too_late', row: toJobRef(job) },
});

/** Maximum number of batches whose successful jobs are deleted with one command (about 1,000 jobs in total). */
const MAX_BATCHES_PER_DELETE = 16;
const DELETE_MAX_WAIT_MS = 50;

/**
 * The result of one command that deletes the successful jobs of one or more batches.
 * - `lost`: the number of jobs that were not deleted, because another writer had already ended them.
 * - `shared`: true if the command covered several batches. The lost jobs may then belong to any of them.
 * - `first`: true for the first batch. Only that batch reports the lost jobs.
 */
interface DeleteResult {
  readonly lost: number;
  readonly shared: boolean;
  readonly first: boolean;
}

@Injectable()
export class JobOutcome {
  /** Combines concurrent deletes of finished jobs into one command per target. */
  private readonly deletes = new Map<string, GroupCommit<readonly JobDoc[], DeleteResult>>();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(RANDOM) private readonly random: Random,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobFinalizer) private readonly ended: JobFinalizer,
  ) {}

  /**
   * Turns run results into writes and events, without sending them.
   * - `token`: fast lane only. The token that the pod stored with the list of jobs before it sent them (the in-flight
   *   marker). A long-lane job carries its own claim token.
   * - `began`: true if the handler of a long-lane job was called. The result alone does not show that.
   * - `now`: pass the original time when preparing the same outcome again.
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
    const unsent: JobDoc[] = [];
    const decide = (job: JobDoc, result: RunResult, random: Random): void => {
      const decision = decideOutcome(job, result, rulesFor(target, job.code), now, random);
      const ended = buildRunEvents(job, result, decision, { now, ms });
      if (decision.do === 'stamp') unsent.push(job);
      else this.addWrite(prepared, target, { job, result, decision }, { token, now, ms, class: result.kind, began });
      if (releasesFollowers(job, decision)) prepared.release.push(job);
      prepared.events.push(...ended);
    };
    for (const [job, result] of results) {
      try {
        decide(job, result, this.random);
      } catch (error) {
        // A getter of the handler's error object may throw, and so may the random number generator. The job still needs
        // an outcome, so decide again with the new error and without jitter.
        decide(job, 'error' in result ? { ...result, error } : result, () => 0);
      }
    }
    if (unsent.length > 0) {
      prepared.operations.push(...requeueOperations(unsent, token, began ? now : undefined));
      prepared.jobs.push(...unsent);
    }
    return prepared;
  }

  /** Prepares the deletion of a cancelled job, even if its handler failed. Omit `ms` if the handler never started. */
  prepareRemoval(scope: OutcomeScope, job: JobDoc, ms?: number): PreparedOutcome {
    const events: JobsEvent[] =
      ms === undefined ? [] : [{ type: 'run_ended', row: toJobRef(job), result: 'cancelled', ms }];
    return { ...emptyOutcome(scope), removed: [cancelled(job)], events };
  }

  /**
   * Sends one delete for the successful jobs and one bulk write for the rest. Safe to call again after an error.
   *
   * Another transaction may have locked a job's document. `wait` sets how long the write waits for that lock. After
   * that time, this method throws an error that `isLocked` recognizes.
   */
  async write(prepared: PreparedOutcome, wait?: LockWait): Promise<void> {
    try {
      await this.writeParts(prepared, wait);
    } catch (error) {
      // Retry an unacknowledged write here, not in the store, because this class must know that it is a retry. A retry
      // does not match the jobs that the first write changed, and these jobs must not be reported as lost outcomes.
      if (!(error instanceof UnacknowledgedWriteError)) throw error;
      await this.writeParts(prepared, wait);
    }
  }

  private async writeParts(prepared: PreparedOutcome, wait: LockWait | undefined): Promise<void> {
    const isRetry = prepared.repeated;
    const lockWait = wait ?? (isRetry ? 'background' : 'normal');
    prepared.repeated = true;
    crashPoint('before_outcome');
    let allMatched = !isRetry;
    if (prepared.completed.length > 0) {
      if (!(await this.deleteCompleted(prepared, isRetry, lockWait))) allMatched = false;
      prepared.completed = [];
    }
    if (prepared.operations.length > 0) {
      const matched = await writeOutcomes(this.collections, prepared.operations, lockWait);
      if (matched < prepared.jobs.length) allMatched = false;
      await this.checkWriteResult(prepared, prepared.jobs, prepared.deaths, { matched, isRetry });
      prepared.operations = [];
    }
    if (!allMatched) await this.correctFalseDeaths(prepared, lockWait);
    crashPoint('after_outcome'); // the jobs that waited behind the finished jobs are still postponed
    while (prepared.dead.length > 0) {
      const death = prepared.dead[0]!;
      const matched = (await this.ended.finalize(death.job, death.operation)) ? 1 : 0;
      await this.checkWriteResult(prepared, [death.job], [death], { matched, isRetry });
      prepared.dead.shift();
    }
    while (prepared.removed.length > 0) {
      const { job, operation, ended, event } = prepared.removed[0]!;
      if (await this.ended.finalize(job, operation, ended)) prepared.events.push(event);
      else if (!isRetry) this.countLost(prepared.scope, [job], 0);
      prepared.removed.shift();
    }
    if (prepared.release.length > 0) {
      await releaseFollowers(this.collections, prepared.release, this.clock.now(), lockWait);
      prepared.release = [];
    }
    for (const event of prepared.events.splice(0)) this.events.emit(event);
  }

  /**
   * Checks the result of a write, and prepares the `dead` events of the jobs that became DEAD. The write can miss a job
   * for two reasons. If the job was cancelled, this method queues it for removal. If another writer ended the job, this
   * method reports its outcome as lost.
   */
  private async checkWriteResult(
    prepared: PreparedOutcome,
    jobs: readonly JobDoc[],
    deaths: readonly PendingDeath[],
    { matched, isRetry }: { matched: number; isRetry: boolean },
  ): Promise<void> {
    const allMatched = !isRetry && matched === jobs.length;
    const cancelledJobs = allMatched ? [] : await this.findCancelled(jobs);
    prepared.events.push(...(await confirmDeadEvents(this.collections, deaths, allMatched)));
    prepared.removed.push(...cancelledJobs.map(cancelled));
    if (!isRetry) this.countLost(prepared.scope, jobs, matched + cancelledJobs.length);
  }

  private async findCancelled(jobs: readonly JobDoc[]): Promise<JobDoc[]> {
    const claimed = jobs.filter((job) => job.lane === JobLane.long && job.claim_token !== undefined);
    if (claimed.length === 0) return [];
    const requests = await findCancelRequests(this.collections, claimed);
    return claimed.filter((job) => requests.has(claimId(job)));
  }

  /**
   * Completes jobs that succeeded but are DEAD. Another pod marks a job DEAD if it assumes that this pod has crashed.
   */
  private async correctFalseDeaths({ delivered, release }: PreparedOutcome, wait: LockWait): Promise<void> {
    if (delivered.length === 0) return;
    const ends = await readFinalStates(this.collections, delivered.map(({ job }) => job)); // prettier-ignore
    for (const { job, token, keep_done_ms } of delivered) {
      if (ends.get(job._id.toHexString())?.status !== JobStatus.dead) continue;
      // Write one job at a time, to learn whether each write matched. It does not match if an admin has just retried
      // the job, and then no event may be emitted.
      const keep = keep_done_ms === undefined ? undefined : { now: this.clock.now(), keep_done_ms };
      const corrected = await writeOutcomes(this.collections, [correctionOperation(job, token, keep)], wait);
      if (corrected === 0) continue;
      if (job.lane === JobLane.fast) release.push(job); // while DEAD, the job may have blocked its ordering key
      this.events.emit({ type: 'delivered_after_all', row: toJobRef(job) });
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

  /** Adds the database write for one job (complete, retry, postpone, remove or make DEAD) to the prepared outcome. */
  private addWrite(
    prepared: PreparedOutcome,
    target: RegisteredTarget,
    { job, result, decision }: { job: JobDoc; result: RunResult; decision: Exclude<JobDecision, { do: 'stamp' }> },
    run: Parameters<JobOutcome['runRecord']>[1] & { began: boolean },
  ): void {
    const write = (operations: readonly Operation[]): void => {
      prepared.operations.push(...operations);
      prepared.jobs.push(job);
    };
    switch (decision.do) {
      case 'nothing':
        return;
      case 'remove':
        prepared.removed.push(tooLate(job));
        return;
      case 'postpone':
        return write([postponeOperation(job, decision, this.runRecord(target, run), run.began ? run.now : undefined)]);
      case 'complete': {
        const { keep_done_ms, on_end } = target;
        if (keep_done_ms === undefined) prepared.completed.push(job);
        else write([doneOperation(job, run.now, keep_done_ms)]);
        const token = job.lane === JobLane.long ? job.claim_token : run.token;
        if (token && !on_end) prepared.delivered.push({ job, token, keep_done_ms });
        return;
      }
      case 'retry':
        return write([failureOperation(job, decision, this.runRecord(target, run))]);
      case 'dead': {
        const operation = failureOperation(job, decision, this.runRecord(target, run));
        const death: PendingDeath = { job, at: run.now, event: buildDeadEvent(job, result, decision) };
        if (target.on_end) {
          prepared.dead.push({ ...death, operation });
          return;
        }
        prepared.deaths.push(death);
        write([operation]);
      }
    }
  }

  /** Deletes the jobs that succeeded. Returns false if the delete did not match every job. */
  private async deleteCompleted(
    { scope, completed }: PreparedOutcome,
    isRetry: boolean,
    wait: LockWait,
  ): Promise<boolean> {
    const { target, partition } = scope;
    // In two cases, do not combine this delete with the deletes of other batches:
    // - It is a retry. The first attempt may have deleted some jobs, and a combined delete would report them as lost.
    // - It comes from the long lane (no `partition`), which has already combined its deletes.
    if (isRetry || partition === undefined) {
      const deleted = await deleteFinished(this.collections, completed, wait);
      if (!isRetry) this.countLost(scope, completed, deleted);
      return deleted === completed.length;
    }
    const group = this.deletes.get(target) ?? this.createDeleteGroup();
    this.deletes.set(target, group);
    const { lost, shared, first } = await group.submit(completed);
    if (lost > 0 && first)
      this.events.emit({ type: 'outcome_lost', target, ...(!shared && { partition }), count: lost });
    return lost === 0;
  }

  /**
   * Combines the deletes of several batches into one command. If the command fails, each batch gets the error and
   * retries its own delete.
   */
  private createDeleteGroup(): GroupCommit<readonly JobDoc[], DeleteResult> {
    return new GroupCommit({
      maxItems: MAX_BATCHES_PER_DELETE,
      maxWait: { clock: this.clock, ms: DELETE_MAX_WAIT_MS },
      write: async (batches) => {
        const jobs = batches.flat();
        const lost = jobs.length - (await deleteFinished(this.collections, jobs));
        const shared = batches.length > 1;
        return batches.map((_, index) => ({ lost, shared, first: index === 0 }));
      },
    });
  }

  private countLost({ target, partition }: OutcomeScope, jobs: readonly JobDoc[], matched: number): void {
    const count = jobs.length - matched;
    if (count <= 0) return;
    if (partition !== undefined) return this.events.emit({ type: 'outcome_lost', target, partition, count });
    // A bulk write does not report which jobs matched, so the lost job is known only if there was just one.
    const lost = jobs.length === 1 ? jobs.map((job) => toJobRef(job)) : [];
    this.events.emit({ type: 'claim_lost', count, target, where: 'outcome', rows: lost });
  }
}

export function emptyOutcome(scope: OutcomeScope): PreparedOutcome {
  return {
    scope,
    completed: [],
    delivered: [],
    operations: [],
    jobs: [],
    deaths: [],
    dead: [],
    removed: [],
    release: [],
    events: [],
    repeated: false,
  };
}

/**
 * While a fast-lane job waits for a retry, the later jobs of its ordering key are postponed. Returns true if this job
 * has now ended and such postponed jobs may exist, so they must be made due again.
 */
function releasesFollowers(job: JobDoc, decision: JobDecision): boolean {
  if (job.lane !== JobLane.fast) return false;
  return decision.do === 'dead' || (['complete', 'nothing', 'remove'].includes(decision.do) && job.attempts > 0);
}

function buildRunEvents(
  job: JobDoc,
  result: RunResult,
  decision: JobDecision,
  { now, ms }: { now: Date; ms: number },
): JobsEvent[] {
  if (result.kind === 'not_started' || result.kind === 'too_late') return [];
  const failure = 'error' in result ? { error: result.error } : {};
  const waited_ms = Math.max(0, now.getTime() - ms - job.next_run_at.getTime());
  const ended = toJobRef(job, attemptsAfter(job, decision));
  return [{ type: 'run_ended', row: ended, result: result.kind, ms, waited_ms, ...failure }];
}

function buildDeadEvent(job: JobDoc, result: RunResult, decision: JobDecision): JobsEvent {
  const reason = 'error' in result ? errorText(result.error) : result.kind;
  return { type: 'dead', row: toJobRef(job, attemptsAfter(job, decision)), reason };
}

const attemptsAfter = (job: JobDoc, decision: JobDecision): number =>
  'attempts' in decision ? decision.attempts : job.attempts;
