/**
 * Jobs in the hands of the business code that enqueued them: by target and key, in its own transaction. That may
 * stay open for a minute: it locks the job's row and nothing else (gates/row_changes.ts).
 *
 * Each call answers what it has done, or else what the job is by now. Both are true from the commit on: a job that was
 * cancelled never starts, and of one that had started the caller is told.
 */
import { Inject, Injectable } from '@nestjs/common';
import mongoose from 'mongoose';
import { InvalidInputError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { inSession, openTransaction, type TxArgument } from '../../common/transactions/callers_transaction.js';
import { afterCommit, outsideTransaction, type ForeignTx, type Tx } from '../../common/transactions/transaction.js';
import { checkEnqueueOptions, type EnqueueOptions } from '../enqueue/enqueue_row.js';
import { RowChanges } from '../gates/row_changes.js';
import { JobsEvents, rowRef } from '../jobs.events.js';
import { JobStatus } from '../jobs.types.js';
import { CANCELLED, RETRIED } from '../policy/job_end.js';
import { EndedRows, type Hearing } from '../runs/ended_rows.js';
import { removeIn, reviveDead } from '../store/job_change.store.js';
import { auditedJob, insertAudit } from '../store/audit.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import * as store from '../store/job_control.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { JobTargetRef } from '../targets/target_ref.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { WakeUp } from '../wake_up/wake_up.service.js';
import { findMeant } from './meant_jobs.js';
import { JobLists, toFound, type FoundJob, type JobCount, type JobPage } from './job_lists.service.js';

type Target = string | JobTargetRef;
type Targets = Target | readonly Target[];
type Tell = Hearing['tell'];

const MOST_KEYS = 1_000;

/** Who changes the jobs, in events and in the audit. */
const actor = 'the application';

@Injectable()
export class JobControl {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(RowChanges) private readonly changes: RowChanges,
    @Inject(EndedRows) private readonly ended: EndedRows,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
    @Inject(JobLists) private readonly lists: JobLists,
  ) {}

  /**
   * The jobs with these keys, by key. Those that are gone, or never were, are missing. Where several of the targets have a job of
   * one key, it is that of the first of them.
   */
  async find(targets: Targets, keys: readonly string[], tx?: TxArgument): Promise<Map<string, FoundJob>> {
    const known = this.allKnown(targets);
    if (!Array.isArray(keys) || keys.length > MOST_KEYS || !keys.every(isKey)) {
      throw new InvalidInputError('invalid_keys', `find: expected a list of up to ${MOST_KEYS} keys`, 'keys');
    }
    if (keys.length === 0) return new Map();
    const open = openTransaction(tx);
    const read = () => findMeant(this.collections, known, keys, open?.session);
    const meant = open ? await inSession(open, read) : await read();
    const sent = await this.changes.beingSent([...meant.values()].flat());
    return new Map([...meant].map(([key, [row]]) => [key, toFound(row!, sent.has(row!))]));
  }

  /** Waiting jobs a page at a time, in the order of their keys (fast lane) or by urgency; those that run all at once. */
  async list(target: Target, page: { state: 'waiting' | 'running'; limit?: number; after?: string }): Promise<JobPage> {
    return this.lists.list(this.known(target), page);
  }

  /** Of several targets: all their jobs together. */
  async count(targets: Targets, state: 'waiting' | 'running'): Promise<JobCount> {
    const counts = await Promise.all(this.allKnown(targets).map((target) => this.lists.count(target, state)));
    return {
      count: counts.reduce((sum, { count }) => sum + count, 0),
      at_least: counts.some(({ at_least }) => at_least),
      oldest_due_ms: Math.max(0, ...counts.map(({ oldest_due_ms }) => oldest_due_ms)),
    };
  }

  /**
   * `cancelled`: the job had not started, or waited for another attempt, and never runs again. `running`: it has started,
   * and goes on. `dead`: it does not run, unless a person brings it back. `gone`: there is none, or it has succeeded.
   */
  cancel(target: Target, dedupe_key: string, tx?: TxArgument): Promise<'cancelled' | 'running' | 'dead' | 'gone'> {
    return this.change(target, dedupe_key, tx, async (open, row, tell) => {
      const state = await this.take(open, row);
      if (state !== 'taken') return state;
      await inSession(open, () => removeIn(open.session, this.collections, row, JobStatus.pending));
      if (row.retried_at) await this.tellWhoRetried(open, row);
      await tell([row], CANCELLED);
      afterCommit(open, () => this.events.emit({ type: 'cancelled', row: rowRef(row), actor }));
      this.hint(open, row);
      return 'cancelled';
    });
  }

  /**
   * Moves a waiting job to another time, also one that waits for its next attempt. `dead`: `retry` brings it back. `too_late`: it
   * may not start then, by its `start_before`, and stays where it is.
   */
  reschedule(
    target: Target,
    dedupe_key: string,
    when: Pick<EnqueueOptions, 'run_at' | 'delay_ms'>,
    tx?: TxArgument,
  ): Promise<'rescheduled' | 'running' | 'dead' | 'too_late' | 'gone'> {
    return this.change(target, dedupe_key, tx, async (open, row) => {
      const now = this.clock.now();
      checkEnqueueOptions(when, 'when', now);
      const run_at = when.run_at ?? new Date(now.getTime() + (when.delay_ms ?? 0));
      if (row.status === JobStatus.pending && row.start_before && row.start_before <= run_at) return 'too_late';
      const state = await this.take(open, row);
      if (state !== 'taken') return state;
      await inSession(open, () => store.moveWaiting(open.session, this.collections, row, { run_at, now }));
      this.hint(open, row);
      return 'rescheduled';
    });
  }

  /**
   * Brings a dead job back, with all its attempts. `waiting`, `running`: there is nothing to bring back. `too_late`: its
   * `start_before` is over.
   */
  retry(
    target: Target,
    dedupe_key: string,
    tx?: TxArgument,
  ): Promise<'retried' | 'waiting' | 'running' | 'too_late' | 'gone'> {
    return this.change(target, dedupe_key, tx, async (open, row, tell) => {
      if (row.status !== JobStatus.dead) {
        const { state } = toFound(row, (await this.changes.beingSent([row])).has(row));
        return state === 'running' ? state : 'waiting';
      }
      const now = this.clock.now();
      if (row.start_before && row.start_before <= now) return 'too_late';
      await inSession(open, async () => {
        await reviveDead(open.session, this.collections, row, now);
        await this.changes.announce(open, [row]);
      });
      await tell([row], RETRIED);
      afterCommit(open, () => this.events.emit({ type: 'retried', rows: [rowRef(row, 0)], actor }));
      this.hint(open, row);
      return 'retried';
    });
  }

  /** Else the outcome of that retry would take the job for delivered. */
  private async tellWhoRetried(tx: Tx | ForeignTx, row: JobDoc): Promise<void> {
    const change = {
      _id: new mongoose.Types.ObjectId(),
      at: this.clock.now(),
      actor,
      action: 'job.cancel',
      subject: row._id.toHexString(),
      count: 1,
      reason: 'JobControl.cancel',
      jobs: [auditedJob(row)],
    };
    await inSession(tx, () => insertAudit(tx.session, this.collections, change));
  }

  private async take(tx: Tx | ForeignTx, row: JobDoc): Promise<'taken' | 'running' | 'dead' | 'gone'> {
    if (row.status === JobStatus.running) return 'running';
    if (row.status === JobStatus.dead) return 'dead';
    const taken = await inSession(tx, () => this.changes.take(tx, row));
    return taken === 'lost' ? 'gone' : taken;
  }

  /** Finds the job and changes it, in the caller's transaction or in one of its own. */
  private async change<Answer>(
    target: Target,
    dedupe_key: string,
    given: TxArgument,
    work: (tx: Tx | ForeignTx, row: JobDoc, tell: Tell) => Promise<Answer>,
  ): Promise<Answer | 'gone'> {
    const known = this.known(target);
    if (!isKey(dedupe_key))
      throw new InvalidInputError('invalid_key', 'expected the dedupe_key of a job', 'dedupe_key');
    const found = async (tx: Tx | ForeignTx, tell: Tell): Promise<Answer | 'gone'> => {
      const meant = await inSession(tx, () => findMeant(this.collections, [known], [dedupe_key], tx.session));
      let answer: Answer | 'gone' = 'gone';
      for (const row of meant.get(dedupe_key) ?? [])
        if (row.status !== JobStatus.done) answer = await work(tx, row, tell);
      return answer;
    };
    const open = openTransaction(given);
    if (open) return found(open, (rows, ended) => this.ended.tellWithin(open, rows, ended));
    return outsideTransaction(() => this.ended.inTransaction((tx, { tell }) => found(tx, tell)));
  }

  private allKnown(targets: Targets): RegisteredTarget[] {
    return ([targets].flat() as Target[]).map((target) => this.known(target));
  }

  /** Throws `unknown_target`, and `lossy_target` for one whose jobs have no rows. */
  private known(target: Target): RegisteredTarget {
    const known = this.targets.require(typeof target === 'string' ? target : target?.name);
    if (!known.lossy) return known;
    throw new InvalidInputError('lossy_target', `${known.name} is lossy: its jobs cannot be found again`, 'target');
  }

  private hint(tx: Tx | ForeignTx, row: JobDoc): void {
    afterCommit(tx, () => this.wakeUp.committed([row]));
  }
}

const isKey = (key: unknown): key is string => typeof key === 'string' && key !== '';
