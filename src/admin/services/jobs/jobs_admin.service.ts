/**
 * What admins may do with one job (invariant 9): each change names the status it expects and has its audit row in the
 * same transaction. An admin who loses a race is told 409, and has changed nothing.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { mongo } from 'mongoose';
import mongoose from 'mongoose';
import { adminError, notFound } from '../../http/error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import type { Tx } from '../../../common/transactions/transaction.js';
import { AdminAudit } from '../audit.service.js';
import { JobsEvents, rowRef } from '../../../jobs/jobs.events.js';
import { JobLane, JobStatus } from '../../../jobs/jobs.types.js';
import { CANCELLED, RETRIED, SKIPPED } from '../../../jobs/policy/job_end.js';
import { RowChanges } from '../../../jobs/gates/row_changes.js';
import { EndedRows, type Hearing } from '../../../jobs/runs/ended_rows.js';
import type { ListedJob } from '../../../jobs/store/projections.js';
import * as change from '../../../jobs/store/job_change.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { WakeUp } from '../../../jobs/wake_up/wake_up.service.js';

export interface AdminWish {
  readonly id: string;
  readonly actor: string;
  readonly reason?: string | undefined;
}

export interface DeadWish extends AdminWish {
  /** When the job died, as this admin has seen it. */
  readonly closed_at?: Date | undefined;
}

export type Cancelled =
  /** The job waited and is removed. */
  | { _id: mongo.ObjectId; cancelled: true; state: 'deleted' }
  /** The job runs: its handler is told to stop, and the job does not run again. */
  | { _id: mongo.ObjectId; cancelled: true; state: 'cancel_requested' };

@Injectable()
export class JobsAdminService {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(EndedRows) private readonly ended: EndedRows,
    @Inject(RowChanges) private readonly changes: RowChanges,
    @Inject(AdminAudit) private readonly audit: AdminAudit,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
  ) {}

  /** Makes a DEAD row wait again, with all its attempts. 404 `not_found`, 409 `invalid_status`, `died_again`, `too_late`. */
  async retry({ id, actor, reason, closed_at }: DeadWish): Promise<ListedJob> {
    const row = await this.look(id);
    const { status } = row;
    expectDeath(row, closed_at);
    if (row.start_before && row.start_before <= this.clock.now()) throw tooLate(row.start_before);
    return this.ended.inTransaction(async (tx, hearing) => {
      const heard = await hearing.read([row]);
      const revived = await change.reviveDead(tx.session, this.collections, row, this.clock.now(), row.closed_at);
      if (!revived) throw lost();
      await this.changes.announce(tx, [{ ...row, lane: revived.lane }]);
      await hearing.tell(heard, RETRIED);
      await this.audit.record(tx, { actor, action: 'job.retry', subject: id, reason, jobs: [{ ...revived, status }] });
      tx.afterCommit(() => this.events.emit({ type: 'retried', rows: [rowRef(revived)], actor }));
      this.hint(tx, revived);
      return revived;
    });
  }

  /**
   * Makes a waiting row due now: what was to wait for its retry, its time or its rate limit waits for its turn alone. 404
   * `not_found`, 409 `invalid_status`, `behind_key` where another row of its key comes first.
   */
  async runNow({ id, actor, reason }: AdminWish): Promise<ListedJob> {
    const { _id, status } = await this.look(id);
    expectStatus(status, JobStatus.pending);
    return this.collections.inTransaction(async (tx) => {
      const now = this.clock.now();
      const row = await change.readRow(tx.session, this.collections, _id);
      if (!row) throw lost();
      const keyed = row.lane === JobLane.fast && row.key !== undefined;
      if (keyed && !(await change.isHead(tx.session, this.collections, row, _id))) throw behindKey();
      const due = await change.makeDue(tx.session, this.collections, row, now);
      if (!due) throw lost();
      if (keyed) await this.changes.announce(tx, [row]); // its followers wait for the time that it had
      await this.audit.record(tx, { actor, action: 'job.run_now', subject: id, reason, jobs: [row] });
      this.hint(tx, due);
      return due;
    });
  }

  /** Removes a DEAD row. 404 `not_found`, 409 `invalid_status`, `died_again`. */
  async skip({ id, actor, reason, closed_at }: DeadWish): Promise<{ _id: mongo.ObjectId; skipped: true }> {
    const row = await this.look(id);
    const { _id, target } = row;
    expectDeath(row, closed_at);
    return this.ended.inTransaction(async (tx, hearing) => {
      const heard = await hearing.read([{ _id, target }]);
      const removed = await change.removeIn(tx.session, this.collections, row, 'DEAD', row.closed_at);
      if (!removed) throw lost();
      if (removed.holds_key) await this.changes.announce(tx, [removed]);
      await hearing.tell(heard, SKIPPED);
      await this.audit.record(tx, { actor, action: 'job.skip', subject: id, reason, jobs: [removed] });
      tx.afterCommit(() => this.events.emit({ type: 'skipped', rows: [rowRef(removed)], actor }));
      return { _id, skipped: true as const };
    });
  }

  /** 404 `not_found`; 409 `invalid_status` if the row neither waits nor runs, `in_flight` if it is being sent now. */
  async cancel({ id, actor, reason = '' }: AdminWish): Promise<Cancelled> {
    const { _id, status } = await this.look(id);
    expectStatus(status, JobStatus.pending, JobStatus.running);
    return this.ended.inTransaction(async (tx, hearing) => {
      const row = await change.readRow(tx.session, this.collections, _id);
      if (!row) throw lost();
      if (row.status === JobStatus.running) return this.cancelRunning(tx, row, { actor, reason });
      expectStatus(row.status, JobStatus.pending);
      const taken = await this.changes.take(tx, row);
      if (taken !== 'taken') throw taken === 'running' ? inFlight() : lost();
      return this.cancelWaiting(tx, hearing, row, { actor, reason });
    });
  }

  private async cancelRunning(
    tx: Tx,
    row: change.ReadJob,
    { actor, reason }: { actor: string; reason: string },
  ): Promise<Cancelled> {
    const { _id, cancel_requested } = row;
    const answer: Cancelled = { _id, cancelled: true, state: 'cancel_requested' };
    if (cancel_requested) return answer; // the first request stands
    const request = { at: this.clock.now(), actor, reason };
    if ((await change.requestCancel(tx.session, this.collections, row, request)) === 'lost') throw lost();
    const id = _id.toHexString();
    await this.audit.record(tx, { actor, action: 'job.cancel', subject: id, reason, jobs: [row] });
    tx.afterCommit(() => {
      this.events.emit({ type: 'cancel_requested', id, actor });
      this.wakeUp.cancelRequested.send(id);
    });
    return answer;
  }

  private async cancelWaiting(
    tx: Tx,
    hearing: Hearing,
    row: change.ReadJob,
    { actor, reason }: { actor: string; reason: string },
  ): Promise<Cancelled> {
    const heard = await hearing.read([row]);
    const removed = await change.removeIn(tx.session, this.collections, row, 'PENDING');
    if (!removed) throw lost();
    await hearing.tell(heard, CANCELLED);
    await this.audit.record(tx, {
      actor,
      action: 'job.cancel',
      subject: row._id.toHexString(),
      reason,
      jobs: [removed],
    });
    tx.afterCommit(() => this.events.emit({ type: 'cancelled', row: rowRef(removed), actor }));
    this.hint(tx, row);
    return { _id: row._id, cancelled: true, state: 'deleted' };
  }

  /** Reads the row before the transaction begins: often its status already rules the change out. */
  private async look(id: string): Promise<change.ReadJob> {
    const row = await change.lookAt(this.collections, jobId(id));
    if (!row) throw noSuchJob();
    return row;
  }

  private hint(tx: Tx, row: ListedJob): void {
    tx.afterCommit(() => this.wakeUp.committed([row]));
  }
}

export function jobId(id: string): mongo.ObjectId {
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

/** A job that was refused may have been sent since, and have died of having no answer: nobody has decided about that. */
function expectDeath({ status, closed_at }: change.ReadJob, seen: Date | undefined): void {
  expectStatus(status, JobStatus.dead);
  if (seen && closed_at?.getTime() !== seen.getTime()) throw adminError(409, 'died_again', 'it died again since');
}

function tooLate(start_before: Date): Error {
  return adminError(409, 'too_late', `it was to start before ${start_before.toISOString()}: remove it`);
}

function inFlight(): Error {
  return adminError(409, 'in_flight', 'the job is being sent right now: try again in a moment');
}

function behindKey(): Error {
  return adminError(409, 'behind_key', 'another job of its key comes first: run that one');
}

function lost(): Error {
  return adminError(409, 'invalid_status', 'the job changed meanwhile');
}
