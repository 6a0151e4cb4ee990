/**
 * Records which admin changed what, and why. An audit row is written in the change's own transaction, so it exists if
 * and only if the change does. It holds no payload.
 */
import { Inject, Injectable } from '@nestjs/common';
import mongoose from 'mongoose';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { queueOnSession, type Tx } from '../../common/transactions/transaction.js';
import { addToAudit, auditedJob, insertAudit } from '../../jobs/store/audit.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../jobs/store/collections.js';
import type { AuditDoc, AuditedJob } from '../../jobs/store/jobs.schema.js';

export interface AdminChange {
  /** As `@AdminActor()` gives it. */
  readonly actor: string;
  /** `job.retry`, `target.pause`, `schedule.override`, … */
  readonly action: string;
  /** Id, target name, schedule code; for bulk actions the filter as JSON. */
  readonly subject: string;
  /** How many things were changed. Default 1. */
  readonly count?: number;
  readonly reason?: string | undefined;
  /** The new value, where `action` does not tell it. */
  readonly detail?: string | undefined;
  /** The changed jobs, as they were before. */
  readonly jobs?: readonly AuditedJob[];
}

@Injectable()
export class AdminAudit {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  /** A failed write fails the transaction: no change without its audit row. */
  async record(tx: Tx, change: AdminChange): Promise<void> {
    await queueOnSession(tx.session, () => insertAudit(tx.session, this.collections, this.rowOf(this.newId(), change)));
  }

  /** For one more transaction of the bulk action `id`: adds `count` and `jobs` to the action's one audit row. */
  async add(tx: Tx, id: mongoose.Types.ObjectId, change: AdminChange): Promise<void> {
    await queueOnSession(tx.session, () => addToAudit(tx.session, this.collections, this.rowOf(id, change)));
  }

  /** For `add`: one id per bulk action. */
  newId(): mongoose.Types.ObjectId {
    return new mongoose.Types.ObjectId();
  }

  private rowOf(_id: mongoose.Types.ObjectId, change: AdminChange): AuditDoc {
    const { actor, action, subject, count = 1, reason, detail, jobs } = change;
    const why = { ...(reason !== undefined && { reason }), ...(detail !== undefined && { detail }) };
    const what = jobs && { jobs: jobs.map(auditedJob) };
    return { _id, at: this.clock.now(), actor, action, subject, count, ...why, ...what };
  }
}
