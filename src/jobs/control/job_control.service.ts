import { Inject, Injectable } from '@nestjs/common';
import mongoose from 'mongoose';
import { InvalidInputError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { inSession, resolveTransaction, type TxArgument } from '../../common/transactions/find_transaction_to_join.js';
import { afterCommit, outsideTransaction, type ForeignTx, type Tx } from '../../common/transactions/transaction.js';
import { checkEnqueueOptions, type EnqueueOptions } from '../enqueue/build_job.js';
import { JobChangeCoordinator } from '../admission/block_jobs_being_updated.js';
import { JobsEvents, toJobRef } from '../jobs.events.js';
import { JobStatus } from '../jobs.types.js';
import { CANCELLED, RETRIED } from '../policy/job_end_reasons.js';
import { JobFinalizer, type OnEndCaller } from '../runs/end_job_with_hook.js';
import { deleteJobInStatus, retryDeadJob } from '../store/admin_job_actions.store.js';
import { auditedJob, insertAudit } from '../store/audit.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import * as store from '../store/job_control.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { JobTargetRef } from '../targets/define_target.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { WakeUp } from '../wake_up/wake_up.service.js';
import { findByDedupeKey } from './find_by_dedupe_key.js';
import { JobLists, toFoundJob, type FoundJob, type JobCount, type JobPage } from './list_and_count_jobs.service.js';

type Target = string | JobTargetRef;
type Targets = Target | readonly Target[];
type CallHooks = OnEndCaller['callHooks'];

const MAX_KEYS = 1_000;

/** The name that events and the audit log show as the author of changes made through `JobControl`. */
const actor = 'the application';

/**
 * Lets the application find, cancel, reschedule and retry its jobs by target and key.
 *
 * A change joins the caller's transaction, if there is one. The change locks only the job's document, so it is safe to
 * keep that transaction open for up to a minute. The returned result is final once the transaction commits: a job
 * reported as `cancelled` never starts.
 */
@Injectable()
export class JobControl {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(JobChangeCoordinator) private readonly changes: JobChangeCoordinator,
    @Inject(JobFinalizer) private readonly ended: JobFinalizer,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
    @Inject(JobLists) private readonly lists: JobLists,
  ) {}

  /**
   * Finds jobs by `dedupe_key` or debounce key (up to 1,000 keys). Keys without a job are missing from the result. If
   * several targets have a job with the same key, the job of the first target is returned.
   */
  async find(targets: Targets, keys: readonly string[], tx?: TxArgument): Promise<Map<string, FoundJob>> {
    const registered = this.requireTargets(targets);
    if (!Array.isArray(keys) || keys.length > MAX_KEYS || !keys.every(isKey)) {
      throw new InvalidInputError('invalid_keys', `find: expected a list of up to ${MAX_KEYS} keys`, 'keys');
    }
    if (keys.length === 0) return new Map();
    const open = resolveTransaction(tx);
    const read = () => findByDedupeKey(this.collections, registered, keys, open?.session);
    const matches = open ? await inSession(open, read) : await read();
    const inFlight = await this.changes.findInflight([...matches.values()].flat());
    return new Map([...matches].map(([key, [job]]) => [key, toFoundJob(job!, inFlight.has(job!))]));
  }

  /**
   * Lists the jobs of a target, up to `limit` (1 to 1,000, default 100). Waiting jobs are paginated, and sorted by key
   * (fast lane) or by priority and due time (long lane). Running jobs are not paginated.
   */
  async list(target: Target, page: { state: 'waiting' | 'running'; limit?: number; after?: string }): Promise<JobPage> {
    return this.lists.list(this.requireTarget(target), page);
  }

  /** Counts the waiting or running jobs. With several targets, returns the total. */
  async count(targets: Targets, state: 'waiting' | 'running'): Promise<JobCount> {
    const counts = await Promise.all(this.requireTargets(targets).map((target) => this.lists.count(target, state)));
    return {
      count: counts.reduce((sum, { count }) => sum + count, 0),
      at_least: counts.some(({ at_least }) => at_least),
      oldest_due_ms: Math.max(0, ...counts.map(({ oldest_due_ms }) => oldest_due_ms)),
    };
  }

  /**
   * Cancels a waiting job. Returns:
   * - `cancelled`: the job was waiting for its first attempt or a retry. It is deleted and will not run.
   * - `running`: the job has already started and keeps running.
   * - `dead`: the job is DEAD and is left unchanged.
   * - `gone`: the job does not exist or has already succeeded.
   */
  cancel(target: Target, dedupe_key: string, tx?: TxArgument): Promise<'cancelled' | 'running' | 'dead' | 'gone'> {
    return this.change(target, dedupe_key, tx, async (open, job, callHooks) => {
      const state = await this.lockIfWaiting(open, job);
      if (state !== 'taken') return state;
      await inSession(open, () => deleteJobInStatus(open.session, this.collections, job, JobStatus.pending));
      if (job.retried_at) await this.auditCancel(open, job);
      await callHooks([job], CANCELLED);
      afterCommit(open, () => this.events.emit({ type: 'cancelled', row: toJobRef(job), actor }));
      this.hint(open, job);
      return 'cancelled';
    });
  }

  /**
   * Changes the due time of a waiting job, including one that is waiting for a retry. Returns `rescheduled`, or why
   * nothing changed:
   * - `running`: the job has already started.
   * - `dead`: the job is DEAD; use `retry` instead.
   * - `too_late`: the new time is at or after the job's `start_before`.
   * - `gone`: the job does not exist or has already succeeded.
   */
  reschedule(
    target: Target,
    dedupe_key: string,
    when: Pick<EnqueueOptions, 'run_at' | 'delay_ms'>,
    tx?: TxArgument,
  ): Promise<'rescheduled' | 'running' | 'dead' | 'too_late' | 'gone'> {
    return this.change(target, dedupe_key, tx, async (open, job) => {
      const now = this.clock.now();
      checkEnqueueOptions(when, 'when', now);
      const run_at = when.run_at ?? new Date(now.getTime() + (when.delay_ms ?? 0));
      if (job.status === JobStatus.pending && job.start_before && job.start_before <= run_at) return 'too_late';
      const state = await this.lockIfWaiting(open, job);
      if (state !== 'taken') return state;
      await inSession(open, () => store.rescheduleWaiting(open.session, this.collections, job, { run_at, now }));
      this.hint(open, job);
      return 'rescheduled';
    });
  }

  /**
   * Retries a dead job and resets its attempt count. Returns `retried`, or why nothing changed:
   * - `waiting`, `running`: the job is not DEAD.
   * - `too_late`: the job's `start_before` has passed.
   * - `gone`: the job does not exist or has already succeeded.
   */
  retry(
    target: Target,
    dedupe_key: string,
    tx?: TxArgument,
  ): Promise<'retried' | 'waiting' | 'running' | 'too_late' | 'gone'> {
    return this.change(target, dedupe_key, tx, async (open, job, callHooks) => {
      if (job.status !== JobStatus.dead) {
        const { state } = toFoundJob(job, (await this.changes.findInflight([job])).has(job));
        return state === 'running' ? state : 'waiting';
      }
      const now = this.clock.now();
      if (job.start_before && job.start_before <= now) return 'too_late';
      await inSession(open, async () => {
        await retryDeadJob(open.session, this.collections, job, now);
        await this.changes.announce(open, [job]);
      });
      await callHooks([job], RETRIED);
      afterCommit(open, () => this.events.emit({ type: 'retried', rows: [toJobRef(job, 0)], actor }));
      this.hint(open, job);
      return 'retried';
    });
  }

  /**
   * Records in the audit log that a job was cancelled after it had been retried. Without this entry, the admin API
   * would see that the job is gone and conclude that the retry succeeded.
   */
  private async auditCancel(tx: Tx | ForeignTx, job: JobDoc): Promise<void> {
    const change = {
      _id: new mongoose.Types.ObjectId(),
      at: this.clock.now(),
      actor,
      action: 'job.cancel',
      subject: job._id.toHexString(),
      count: 1,
      reason: 'JobControl.cancel',
      jobs: [auditedJob(job)],
    };
    await inSession(tx, () => insertAudit(tx.session, this.collections, change));
  }

  private async lockIfWaiting(tx: Tx | ForeignTx, job: JobDoc): Promise<'taken' | 'running' | 'dead' | 'gone'> {
    if (job.status === JobStatus.running) return 'running';
    if (job.status === JobStatus.dead) return 'dead';
    const taken = await inSession(tx, () => this.changes.take(tx, job));
    return taken === 'lost' ? 'gone' : taken;
  }

  /** Finds the job and calls `work` on it, in the caller's transaction or in a new one. */
  private async change<Result>(
    target: Target,
    dedupe_key: string,
    callerTx: TxArgument,
    work: (tx: Tx | ForeignTx, job: JobDoc, callHooks: CallHooks) => Promise<Result>,
  ): Promise<Result | 'gone'> {
    const registered = this.requireTarget(target);
    if (!isKey(dedupe_key))
      throw new InvalidInputError('invalid_key', 'dedupe_key: expected a non-empty string', 'dedupe_key');
    const findAndChange = async (tx: Tx | ForeignTx, callHooks: CallHooks): Promise<Result | 'gone'> => {
      const matches = await inSession(tx, () =>
        findByDedupeKey(this.collections, [registered], [dedupe_key], tx.session),
      );
      let result: Result | 'gone' = 'gone';
      for (const job of matches.get(dedupe_key) ?? [])
        if (job.status !== JobStatus.done) result = await work(tx, job, callHooks);
      return result;
    };
    const open = resolveTransaction(callerTx);
    if (open) return findAndChange(open, (jobs, ended) => this.ended.callHooksIn(open, jobs, ended));
    return outsideTransaction(() => this.ended.inTransaction((tx, { callHooks }) => findAndChange(tx, callHooks)));
  }

  private requireTargets(targets: Targets): RegisteredTarget[] {
    return ([targets].flat() as Target[]).map((target) => this.requireTarget(target));
  }

  /**
   * Looks up the target. Throws `unknown_target` if it is not registered. Throws `lossy_target` if it is a best-effort
   * target, whose jobs are not stored in MongoDB.
   */
  private requireTarget(target: Target): RegisteredTarget {
    const registered = this.targets.require(typeof target === 'string' ? target : target?.name);
    if (!registered.lossy) return registered;
    throw new InvalidInputError(
      'lossy_target',
      `${registered.name} is lossy: its jobs are not stored, so they cannot be found or changed`,
      'target',
    );
  }

  private hint(tx: Tx | ForeignTx, job: JobDoc): void {
    afterCommit(tx, () => this.wakeUp.committed([job]));
  }
}

const isKey = (key: unknown): key is string => typeof key === 'string' && key !== '';
