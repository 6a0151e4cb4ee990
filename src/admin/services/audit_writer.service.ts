/**
 * Writes the audit log of admin actions. Each entry is written in the action's own transaction, so it exists if and
 * only if the action committed. Entries contain no payloads.
 */
import { Inject, Injectable } from '@nestjs/common';
import mongoose from 'mongoose';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { queueOnSession, type Tx } from '../../common/transactions/transaction.js';
import { addToAudit, auditedJob, insertAudit } from '../../jobs/store/audit.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../jobs/store/collections.js';
import type { AuditDoc, AuditedJob } from '../../jobs/store/jobs.schema.js';

export interface AdminChange {
  /** The admin's name, from `@AdminActor()`. */
  readonly actor: string;
  /** For example `job.retry`, `target.pause` or `schedule.override`. */
  readonly action: string;
  /**
   * What the action changed: a job id, a target name or a schedule name. For a bulk action, the action's filter as
   * JSON.
   */
  readonly subject: string;
  /** The number of changed items. Default: 1. */
  readonly count?: number;
  readonly reason?: string | undefined;
  /** The new value that the action set, such as the cron expression of a schedule override. */
  readonly detail?: string | undefined;
  /** The affected jobs in their state before the change. */
  readonly jobs?: readonly AuditedJob[];
}

@Injectable()
export class AdminAudit {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  /**
   * Writes an audit entry in the transaction `tx`. If this write fails, the transaction fails too, so no change commits
   * without an audit entry.
   */
  async record(tx: Tx, change: AdminChange): Promise<void> {
    await queueOnSession(tx.session, () =>
      insertAudit(tx.session, this.collections, this.toDocument(this.newId(), change)),
    );
  }

  /**
   * Adds one batch of a bulk action to the audit entry with the given id. All batches of the action share one entry,
   * which accumulates their `count` and `jobs` fields.
   */
  async add(tx: Tx, id: mongoose.Types.ObjectId, change: AdminChange): Promise<void> {
    await queueOnSession(tx.session, () => addToAudit(tx.session, this.collections, this.toDocument(id, change)));
  }

  /** Creates the audit entry id that a bulk action passes to `add`. */
  newId(): mongoose.Types.ObjectId {
    return new mongoose.Types.ObjectId();
  }

  private toDocument(_id: mongoose.Types.ObjectId, change: AdminChange): AuditDoc {
    const { actor, action, subject, count = 1, reason, detail, jobs } = change;
    const explanation = { ...(reason !== undefined && { reason }), ...(detail !== undefined && { detail }) };
    const affected = jobs && { jobs: jobs.map(auditedJob) };
    return { _id, at: this.clock.now(), actor, action, subject, count, ...explanation, ...affected };
  }
}
