/**
 * Admin actions on a single job. Each write is conditional on the job's expected status and shares a transaction with
 * its audit entry. A request that loses a race changes nothing and gets a 409.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import mongoose from 'mongoose';
import type * as Api from '../../contract/index.js';
import { adminError, notFound } from '../../http/admin_error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import type { Tx } from '../../../common/transactions/transaction.js';
import { AdminAudit } from '../audit_writer.service.js';
import { JobsEvents, toJobRef } from '../../../jobs/jobs.events.js';
import { JobLane, JobStatus } from '../../../jobs/jobs.types.js';
import { CANCELLED, RETRIED, SKIPPED } from '../../../jobs/policy/job_end_reasons.js';
import { JobChangeCoordinator } from '../../../jobs/admission/block_jobs_being_updated.js';
import { JobFinalizer, type OnEndCaller } from '../../../jobs/runs/end_job_with_hook.js';
import type { ListedJob } from '../../../jobs/store/projections.js';
import * as change from '../../../jobs/store/admin_job_actions.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { WakeUp } from '../../../jobs/wake_up/wake_up.service.js';

export interface JobActionRequest {
  readonly id: string;
  readonly actor: string;
  readonly reason?: string | undefined;
}

export interface DeadJobActionRequest extends JobActionRequest {
  /**
   * The job's `closed_at` (the time when it became DEAD) in the data that the admin was viewing. The action is rejected
   * if the stored value differs, because the job has then been retried and has failed again.
   */
  readonly closed_at?: Date | undefined;
}

@Injectable()
export class JobsAdminService {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobFinalizer) private readonly finalizer: JobFinalizer,
    @Inject(JobChangeCoordinator) private readonly changes: JobChangeCoordinator,
    @Inject(AdminAudit) private readonly audit: AdminAudit,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
  ) {}

  /**
   * Makes a dead job PENDING and resets its attempts. Throws 404 `not_found`, or 409 `invalid_status`, `died_again` or
   * `too_late`.
   */
  async retry({ id, actor, reason, closed_at }: DeadJobActionRequest): Promise<Api.Job<Date, Types.ObjectId>> {
    const job = await this.requireJob(id);
    const { status } = job;
    expectSameFailure(job, closed_at);
    if (job.start_before && job.start_before <= this.clock.now()) throw tooLate(job.start_before);
    return this.finalizer.inTransaction(async (tx, onEnd) => {
      const hookJobs = await onEnd.read([job]);
      const retried = await change.retryDeadJob(tx.session, this.collections, job, this.clock.now(), job.closed_at);
      if (!retried) throw concurrentChange();
      await this.changes.announce(tx, [{ ...job, lane: retried.lane }]);
      await onEnd.callHooks(hookJobs, RETRIED);
      await this.audit.record(tx, { actor, action: 'job.retry', subject: id, reason, jobs: [{ ...retried, status }] });
      tx.afterCommit(() => this.events.emit({ type: 'retried', rows: [toJobRef(retried)], actor }));
      this.wakeAfterCommit(tx, retried);
      return retried;
    });
  }

  /**
   * Makes a waiting job due now, even if a retry backoff, its `run_at` or a rate limit delays it. Throws 404
   * `not_found` or 409 `invalid_status`. Throws 409 `behind_key` if an earlier job with the same ordering key is
   * waiting.
   */
  async runNow({ id, actor, reason }: JobActionRequest): Promise<ListedJob> {
    const { _id, status } = await this.requireJob(id);
    expectStatus(status, JobStatus.pending);
    return this.collections.inTransaction(async (tx) => {
      const now = this.clock.now();
      const job = await change.readJobInTransaction(tx.session, this.collections, _id);
      if (!job) throw concurrentChange();
      const isOrdered = job.lane === JobLane.fast && job.key !== undefined;
      if (isOrdered && !(await change.isHead(tx.session, this.collections, job, _id))) throw behindKey();
      const due = await change.makeDue(tx.session, this.collections, job, now);
      if (!due) throw concurrentChange();
      // Later jobs with the same ordering key may have been postponed to this job's old due time. Notify the pod that
      // owns the partition, so that the pod can run those jobs earlier too.
      if (isOrdered) await this.changes.announce(tx, [job]);
      await this.audit.record(tx, { actor, action: 'job.run_now', subject: id, reason, jobs: [job] });
      this.wakeAfterCommit(tx, due);
      return due;
    });
  }

  /** Deletes a dead job. Throws 404 `not_found`, or 409 `invalid_status` or `died_again`. */
  async skip({ id, actor, reason, closed_at }: DeadJobActionRequest): Promise<Api.Skipped<Types.ObjectId>> {
    const job = await this.requireJob(id);
    const { _id, target } = job;
    expectSameFailure(job, closed_at);
    return this.finalizer.inTransaction(async (tx, onEnd) => {
      const hookJobs = await onEnd.read([{ _id, target }]);
      const removed = await change.deleteJobInStatus(tx.session, this.collections, job, 'DEAD', job.closed_at);
      if (!removed) throw concurrentChange();
      if (removed.holds_key) await this.changes.announce(tx, [removed]);
      await onEnd.callHooks(hookJobs, SKIPPED);
      await this.audit.record(tx, { actor, action: 'job.skip', subject: id, reason, jobs: [removed] });
      tx.afterCommit(() => this.events.emit({ type: 'skipped', rows: [toJobRef(removed)], actor }));
      return { _id, skipped: true as const };
    });
  }

  /**
   * Deletes a waiting job or aborts a running one. Throws 404 `not_found`, 409 `invalid_status` for any other status,
   * or 409 `in_flight` if the fast lane is sending the job.
   */
  async cancel({ id, actor, reason = '' }: JobActionRequest): Promise<Api.Cancelled<Types.ObjectId>> {
    const { _id, status } = await this.requireJob(id);
    expectStatus(status, JobStatus.pending, JobStatus.running);
    return this.finalizer.inTransaction(async (tx, onEnd) => {
      const job = await change.readJobInTransaction(tx.session, this.collections, _id);
      if (!job) throw concurrentChange();
      if (job.status === JobStatus.running) return this.cancelRunning(tx, job, { actor, reason });
      expectStatus(job.status, JobStatus.pending);
      const taken = await this.changes.take(tx, job);
      if (taken !== 'taken') throw taken === 'running' ? inFlight() : concurrentChange();
      return this.cancelWaiting(tx, onEnd, job, { actor, reason });
    });
  }

  private async cancelRunning(
    tx: Tx,
    job: change.ReadJob,
    { actor, reason }: { actor: string; reason: string },
  ): Promise<Api.Cancelled<Types.ObjectId>> {
    const { _id, cancel_requested } = job;
    const result: Api.Cancelled<Types.ObjectId> = { _id, cancelled: true, state: 'cancel_requested' };
    if (cancel_requested) return result; // keep the earlier cancel request
    const request = { at: this.clock.now(), actor, reason };
    if ((await change.requestCancel(tx.session, this.collections, job, request)) === 'lost') throw concurrentChange();
    const id = _id.toHexString();
    await this.audit.record(tx, { actor, action: 'job.cancel', subject: id, reason, jobs: [job] });
    tx.afterCommit(() => {
      this.events.emit({ type: 'cancel_requested', id, actor });
      this.wakeUp.cancelRequested.send(id);
    });
    return result;
  }

  private async cancelWaiting(
    tx: Tx,
    onEnd: OnEndCaller,
    job: change.ReadJob,
    { actor, reason }: { actor: string; reason: string },
  ): Promise<Api.Cancelled<Types.ObjectId>> {
    const hookJobs = await onEnd.read([job]);
    const removed = await change.deleteJobInStatus(tx.session, this.collections, job, 'PENDING');
    if (!removed) throw concurrentChange();
    await onEnd.callHooks(hookJobs, CANCELLED);
    await this.audit.record(tx, {
      actor,
      action: 'job.cancel',
      subject: job._id.toHexString(),
      reason,
      jobs: [removed],
    });
    tx.afterCommit(() => this.events.emit({ type: 'cancelled', row: toJobRef(removed), actor }));
    this.wakeAfterCommit(tx, job);
    return { _id: job._id, cancelled: true, state: 'deleted' };
  }

  /** Reads the job outside a transaction, so that a request for a job in the wrong status fails cheaply. */
  private async requireJob(id: string): Promise<change.ReadJob> {
    const job = await change.readJobById(this.collections, parseJobId(id));
    if (!job) throw noSuchJob();
    return job;
  }

  private wakeAfterCommit(tx: Tx, job: ListedJob): void {
    tx.afterCommit(() => this.wakeUp.committed([job]));
  }
}

export function parseJobId(id: string): Types.ObjectId {
  if (!/^[0-9a-f]{24}$/i.test(id)) throw noSuchJob();
  return new mongoose.Types.ObjectId(id);
}

export function noSuchJob(): Error {
  return notFound('no job has this id');
}

function expectStatus(status: JobStatus, ...expected: JobStatus[]): void {
  if (expected.includes(status)) return;
  throw adminError(409, 'invalid_status', `the job is ${status}, expected ${expected.join(' or ')}`);
}

/**
 * Throws unless the job is DEAD and has not failed again since the admin viewed it. In the meantime, someone may have
 * retried the job. That attempt may have reached the receiver, so the admin must review the new failure first.
 */
function expectSameFailure({ status, closed_at }: change.ReadJob, expectedClosedAt: Date | undefined): void {
  expectStatus(status, JobStatus.dead);
  if (expectedClosedAt && closed_at?.getTime() !== expectedClosedAt.getTime())
    throw adminError(409, 'died_again', 'the job was retried and has become DEAD again; check its new error first');
}

function tooLate(start_before: Date): Error {
  return adminError(
    409,
    'too_late',
    `the job had to start before ${start_before.toISOString()}, so it cannot be retried; skip it instead`,
  );
}

function inFlight(): Error {
  return adminError(409, 'in_flight', 'the job is being sent right now: try again in a moment');
}

function behindKey(): Error {
  return adminError(409, 'behind_key', 'an earlier job with the same key must run first; run that job instead');
}

function concurrentChange(): Error {
  return adminError(409, 'invalid_status', 'the job was changed concurrently; check its current status');
}
