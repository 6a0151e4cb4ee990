/**
 * Finalizes jobs (marks them DEAD or removes them) and calls their target's `on_end` hook in the same transaction.
 *
 * For each job, the hook gets at most `MAX_HOOK_CALLS` calls and `HOOK_TIMEOUT_MS` in total. After that, the job is
 * finalized without the hook. Without these limits, a hanging hook would block the job and its ordering key forever. A
 * hook that always aborts the transaction would be retried for two minutes. Database failures do not count toward the
 * limits: the hook is called again later.
 *
 * A hook can also crash the process. Another pod then recovers the job, as after any crash during a run. Before that
 * pod calls the hook, it increments the job's `on_end_tries` field. When the field reaches `MAX_ON_END_TRIES`, recovery
 * skips the hook. Otherwise one job could crash every pod in turn.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/id_generator.js';
import type { ForeignTx, Tx } from '../../common/transactions/transaction.js';
import { JobsEvents, toJobRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { POD, type Pod } from '../pod/pod_identity.js';
import { MAX_ON_END_TRIES, type ReclaimVerdict, type TakeoverVerdict } from '../policy/crash_recovery.js';
import { endOfDeadJob, toJobEnd, type Ended } from '../policy/job_end_reasons.js';
import {
  HOST_COLLECTIONS,
  JOBS_COLLECTIONS,
  type HostCollections,
  type JobsCollections,
} from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { readFullJobs, writeOneOutcome, writeOutcomeIn, writeOutcomes } from '../store/outcome.store.js';
import { onEndTryOperation, undoOnEndTryOperation, type DeleteOne, type UpdateOne } from '../store/outcome_update.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { EndHooks } from './on_end_hook_caller.js';
import { toJob } from './job_runner.js';

/** A job of a crashed pod, and what recovery decided to do with it. */
export interface RecoveredJob {
  readonly job: JobDoc;
  readonly verdict: TakeoverVerdict | ReclaimVerdict;
  /** Takes the job's current state and builds the update that applies `verdict`. */
  operation(job: JobDoc): UpdateOne;
}

/** A job whose pod crashed. The job is about to become DEAD or be removed. */
interface AbandonedJob {
  readonly job: JobDoc;
  /** The crash count to store before calling `on_end`, in case the hook crashes this process. */
  readonly crashes: number;
  operation(job: JobDoc): UpdateOne | DeleteOne;
  /** The reason passed to `on_end`. Omit it if the job becomes DEAD. */
  readonly ended?: Ended;
}

/** Lets the code in a transaction call `on_end` for the jobs that it changes. */
export interface OnEndCaller {
  /**
   * Reads the full documents of the jobs whose target has an `on_end` hook. Call it before changing the jobs. Sends no
   * query if there are no such jobs.
   */
  read(jobs: readonly Pick<JobDoc, '_id' | 'target'>[]): Promise<readonly JobDoc[]>;
  callHooks(jobs: readonly JobDoc[], ended: Ended): Promise<void>;
}

@Injectable()
export class JobFinalizer {
  /**
   * Ids of the jobs whose `on_end_tries` field this pod has incremented. A pod increments the field before it calls
   * `on_end`, so other pods read each increment as a crash in the hook. This pod has not crashed, so it must not read
   * its own increment that way.
   */
  private readonly tried = new Set<string>();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(HOST_COLLECTIONS) private readonly host: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  hasOnEndHook({ target }: Pick<JobDoc, 'target'>): boolean {
    return this.targets.get(target)?.on_end !== undefined;
  }

  /**
   * Applies the decisions of crash recovery to the jobs, and returns how many jobs matched. All updates share one
   * command, except that a job that becomes DEAD and has an `on_end` hook gets its own transaction.
   */
  async writeVerdicts(recovered: readonly RecoveredJob[]): Promise<number> {
    const hooked = recovered.filter(({ job, verdict }) => verdict.do === 'dead' && this.hasOnEndHook(job));
    const rest = recovered.filter((each) => !hooked.includes(each)).map(({ job, operation }) => operation(job));
    let matched = rest.length === 0 ? 0 : await writeOutcomes(this.collections, rest);
    for (const { verdict, ...each } of hooked)
      if (await this.finalizeAbandoned({ ...each, crashes: verdict.crashes })) matched++;
    return matched;
  }

  /**
   * Finalizes a job whose pod crashed: marks it DEAD or removes it, and calls its `on_end` hook. Returns false if
   * another writer changed the job first.
   */
  async finalizeAbandoned({ job, crashes, operation, ended }: AbandonedJob): Promise<boolean> {
    if (!this.hasOnEndHook(job)) return (await writeOutcomes(this.collections, [operation(job)])) === 1;
    const id = job._id.toHexString();
    const tries = job.on_end_tries ?? 0;
    if (tries >= MAX_ON_END_TRIES && !this.tried.has(id)) {
      const error = new Error(`skipped on_end for this job because ${tries} pods crashed while calling it`);
      this.events.emit({ type: 'on_end_failed', row: toJobRef(job), error });
      return (await writeOutcomes(this.collections, [operation(job)])) === 1;
    }
    const counted = this.tried.has(id); // each pod increments the job's `on_end_tries` field only once
    const written = writeOneOutcome(
      this.collections,
      onEndTryOperation(job, {
        crashes,
        tries: counted ? tries : tries + 1,
        claim: {
          claimed_by: this.pod.id,
          claim_token: this.ids.token(),
          lease_until: new Date(this.clock.now().getTime() + this.config.long_lane.lease_ms),
        },
      }),
    );
    const found = await written.catch((error: unknown) => {
      if (!isLocked(error)) this.tried.add(id); // the write may have been applied despite the error
      throw error;
    });
    if (!found) return false;
    this.tried.add(id);
    try {
      const isEnded = await this.finalize(found, operation(found), ended);
      this.tried.delete(id);
      return isEnded;
    } catch (error) {
      // The `on_end_tries` field should count only crashes in the hook. This error is a database failure, so undo the
      // increment. Otherwise database failures on several pods would make recovery skip the hook.
      const undone = await writeOutcomes(this.collections, [undoOnEndTryOperation(found, tries)]).catch(() => 0);
      if (undone === 1 && !counted) this.tried.delete(id);
      throw error;
    }
  }

  /**
   * Makes one job DEAD or removes it. If the target has an `on_end` hook, calls it in the same transaction. `ended` is
   * the reason passed to the hook; omit it if the job becomes DEAD. Returns false if another writer changed the job
   * first.
   */
  async finalize(job: JobDoc, operation: UpdateOne | DeleteOne, ended?: Ended): Promise<boolean> {
    if (!this.hasOnEndHook(job)) return (await writeOutcomes(this.collections, [operation])) === 1;
    return this.inTransaction(async (tx, { callHooks }) => {
      const found = await writeOutcomeIn({ session: tx.session }, this.host, operation);
      if (found) await callHooks([found], ended ?? endOfDeadJob(found));
      return found !== undefined;
    });
  }

  /**
   * Runs `work` in a transaction. If an `on_end` hook fails, retries the transaction without that hook, so that a
   * broken hook cannot block its job.
   */
  async inTransaction<T>(
    work: (tx: Tx, onEnd: OnEndCaller) => Promise<T>,
    options?: { readonly conflicts_ms: number },
  ): Promise<T> {
    const hooks = new EndHooks(this.clock, this.targets, this.host.isBehindRouter());
    for (;;) {
      try {
        const result = await this.host.inTransaction((tx) => {
          hooks.begin();
          return work(tx, {
            read: (jobs) => this.read(tx, jobs),
            callHooks: (jobs, ended) => hooks.callAll(jobs, ended, tx),
          });
        }, options);
        for (const { job, error } of hooks.failed())
          this.events.emit({ type: 'on_end_failed', row: toJobRef(job), error });
        return result;
      } catch (error) {
        if (!hooks.shouldRetry(error)) throw error;
      }
    }
  }

  /**
   * Calls the jobs' `on_end` hooks in the caller's transaction. If a hook fails, so does that transaction, and no
   * partial change commits.
   */
  async callHooksIn(caller: Tx | ForeignTx, jobs: readonly JobDoc[], ended: Ended): Promise<void> {
    for (const job of jobs.filter((each) => this.hasOnEndHook(each))) {
      const hook = this.targets.get(job.target)!;
      await this.host.within(caller, async (tx) => hook.on_end!(toJob(job), toJobEnd(ended, job), tx));
    }
  }

  private async read(tx: Tx, jobs: readonly Pick<JobDoc, '_id' | 'target'>[]): Promise<readonly JobDoc[]> {
    const withHook = jobs.filter((job) => this.hasOnEndHook(job));
    return withHook.length === 0 ? [] : readFullJobs(tx.session, this.host, withHook.map(({ _id }) => _id)); // prettier-ignore
  }
}
