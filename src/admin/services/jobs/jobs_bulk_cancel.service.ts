/**
 * Cancels many waiting jobs of one target, or those of a list of ids: what a loop has enqueued by mistake, say. What runs or
 * is being sent is left alone, and counted. In small transactions, each with its part of the call's one audit row: if a call
 * breaks off, the next goes on.
 */
import { Inject, Injectable } from '@nestjs/common';
import mongoose from 'mongoose';
import { isLocked } from '../../../common/errors.js';
import { adminError } from '../../http/error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { RowChanges } from '../../../jobs/gates/row_changes.js';
import { JobsEvents, rowRef } from '../../../jobs/jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobLane } from '../../../jobs/jobs.types.js';
import { CANCELLED } from '../../../jobs/policy/job_end.js';
import { EndedRows } from '../../../jobs/runs/ended_rows.js';
import { findWaiting, removeWaiting, type WaitingRow } from '../../store/bulk.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { listWaiting, placeOf } from '../../../jobs/store/job_control.store.js';
import { WakeUp } from '../../../jobs/wake_up/wake_up.service.js';
import { CALL_MS, CONFLICTS, COUNT_MS, SLICE_ROWS } from './bulk_limits.js';
import { AdminAudit } from '../audit.service.js';
import { laneCursor, readLaneCursor } from '../cursor.js';

/** Of one read: those that are meant may stand behind many others. */
const PAGE_ROWS = 1_000;
/** Of those that were left alone, so many are named. */
const MOST_NAMED = 100;

export interface BulkCancelWish {
  readonly filter: {
    readonly target?: string | undefined;
    readonly code?: string | undefined;
    readonly key?: string | undefined;
    readonly ids?: readonly string[] | undefined;
    /** Waits since before this time. */
    readonly to?: Date | undefined;
  };
  readonly limit?: number | undefined;
  readonly dry_run?: boolean | undefined;
  readonly reason?: string | undefined;
  /** Goes on where an earlier call had to stop. */
  readonly cursor?: string | undefined;
}

export interface BulkCancelAnswer {
  changed: number;
  /** Waiting jobs that match now. */
  remaining: number;
  remaining_at_least: boolean;
  /** Were being sent, or held by somebody's transaction: they were left alone. */
  in_flight: number;
  /** The first of them. Missing where there are none. */
  in_flight_ids?: string[];
  action_id?: string;
  /** Nothing before this place remains. Missing where the next call has to begin at the front. */
  next_cursor?: string;
  dry_run: boolean;
}

interface Call {
  readonly wish: BulkCancelWish;
  readonly actor: string;
  readonly auditId: mongoose.Types.ObjectId;
}

@Injectable()
export class JobsBulkCancel {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(EndedRows) private readonly ended: EndedRows,
    @Inject(RowChanges) private readonly changes: RowChanges,
    @Inject(AdminAudit) private readonly audit: AdminAudit,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
  ) {}

  async run(wish: BulkCancelWish, actor: string): Promise<BulkCancelAnswer> {
    const { bulk_limit, count_limit } = this.config.admin;
    const { limit = bulk_limit, dry_run = false, filter } = wish;
    if (filter.target === undefined && filter.ids === undefined)
      throw adminError(400, 'invalid_input', 'filter: expected target or ids');
    if (limit > bulk_limit)
      throw adminError(400, 'invalid_input', `limit: expected at most admin.bulk_limit (${bulk_limit}), got ${limit}`);
    const call = { wish, actor, auditId: this.audit.newId() };
    const answer = { changed: 0, remaining: 0, remaining_at_least: false, in_flight: 0, dry_run };
    const left: WaitingRow[] = [];
    let began: number | undefined; // when the first page was read: however slowly that went, the call gets further
    const isOver = (ms: number): boolean => this.clock.monotonic() - began! >= ms;
    // Nothing behind a job that remains: the next call begins there, and would cancel what this one has left alone.
    const room = (): number =>
      dry_run || answer.remaining > 0 || isOver(CALL_MS) ? 0 : limit - answer.changed - answer.in_flight;
    const matches = matcherOf(filter, this.clock.now());
    let done: WaitingRow | undefined; // nothing before it remains
    for await (const rows of this.waiting(filter, wish.cursor)) {
      began ??= this.clock.monotonic();
      const meant = rows.filter(matches);
      for (let start = 0; start < meant.length; start += SLICE_ROWS) {
        const slice = meant.slice(start, start + SLICE_ROWS);
        const wanted = slice.slice(0, room());
        answer.remaining += slice.length - wanted.length;
        if (wanted.length === 0) continue;
        done = wanted.at(-1);
        // Those of a page that was read a while ago may have run, or be somebody's new job.
        const still = start === 0 ? wanted : (await this.read(wanted.map(({ _id }) => _id))).filter(matches);
        const gone = new Set(still.length === 0 ? [] : await this.cancelSlice(call, still));
        answer.changed += gone.size;
        answer.in_flight += still.length - gone.size;
        left.push(...still.filter(({ _id }) => !gone.has(_id.toHexString())).slice(0, MOST_NAMED - left.length));
      }
      if (answer.remaining === 0) done = rows.at(-1) ?? done;
      if (answer.remaining > count_limit || isOver(CALL_MS + COUNT_MS)) {
        answer.remaining = Math.min(answer.remaining, count_limit);
        answer.remaining_at_least = true;
        break;
      }
    }
    const more = answer.remaining > 0 || answer.remaining_at_least;
    const next_cursor = done && !filter.ids ? laneCursor(done.lane, placeOf(done)) : wish.cursor;
    return {
      ...answer,
      ...(left.length > 0 && { in_flight_ids: left.map(({ _id }) => _id.toHexString()) }),
      ...(answer.changed > 0 && { action_id: call.auditId.toHexString() }),
      ...(more && next_cursor !== undefined && { next_cursor }),
    };
  }

  /** Page by page, in the order of the lanes' indexes: they are read while earlier ones are removed. */
  private async *waiting(
    { target, ids }: BulkCancelWish['filter'],
    cursor: string | undefined,
  ): AsyncGenerator<readonly WaitingRow[]> {
    if (ids) return yield await this.read([...new Set(ids)].map((id) => new mongoose.Types.ObjectId(id)));
    const from = readLaneCursor(cursor);
    for (const lane of [JobLane.fast, JobLane.long]) {
      if (from?.lane === JobLane.long && lane === JobLane.fast) continue;
      for (let after = from?.lane === lane ? from.after : undefined, more = true; more;) {
        const page = { after, limit: PAGE_ROWS };
        const { rows, next } = await listWaiting(this.collections, { target: target!, lane }, page);
        yield rows;
        after = next;
        more = next !== undefined;
      }
    }
  }

  private read(ids: readonly mongoose.Types.ObjectId[]): Promise<WaitingRow[]> {
    return findWaiting(this.collections, ids);
  }

  /** Answers the ids of those that it removed. Where some cannot be, halves without them go through. */
  private async cancelSlice(call: Call, rows: readonly WaitingRow[]): Promise<string[]> {
    try {
      return await this.cancelTogether(call, rows);
    } catch (error) {
      if (!isLocked(error) && !(error instanceof BeingSent)) throw error;
    }
    if (rows.length === 1) return [];
    const half = rows.length >> 1;
    return [
      ...(await this.cancelSlice(call, rows.slice(0, half))),
      ...(await this.cancelSlice(call, rows.slice(half))),
    ];
  }

  /** As the cancel of one row: first the rows are ours, then their owners are told, then the marks say if we were in time. */
  private async cancelTogether({ wish, actor, auditId }: Call, rows: readonly WaitingRow[]): Promise<string[]> {
    if ((await this.changes.beingSent(rows)).size > 0) throw new BeingSent();
    return this.ended.inTransaction(async (tx, hearing) => {
      const heard = await hearing.read(rows);
      const jobs = await removeWaiting(tx.session, this.collections, rows.map(({ _id }) => _id)); // prettier-ignore
      if (jobs.length === 0) return [];
      await this.changes.announce(tx, jobs);
      if ((await this.changes.beingSent(jobs)).size > 0) throw new BeingSent();
      const ids = jobs.map(({ _id }) => _id.toHexString());
      await hearing.tell(heard.filter(({ _id }) => ids.includes(_id.toHexString())), CANCELLED); // prettier-ignore
      const change = { actor, action: 'jobs.cancel', subject: JSON.stringify(wish.filter), reason: wish.reason };
      await this.audit.add(tx, auditId, { ...change, count: jobs.length, jobs });
      tx.afterCommit(() => {
        for (const row of jobs) this.events.emit({ type: 'cancelled', row: rowRef(row), actor });
        this.wakeUp.committed(jobs);
      });
      return ids;
    }, CONFLICTS);
  }
}

function matcherOf({ target, code, key, to }: BulkCancelWish['filter'], now: Date): (row: WaitingRow) => boolean {
  const before = to && to <= now ? to : new Date(now.getTime() + 1); // what comes later is another wish
  return (row) =>
    (target === undefined || row.target === target) &&
    (code === undefined || row.code === code) &&
    (key === undefined || row.key === key) &&
    (row.retried_at ?? row.created_at) < before;
}

/** One of the rows is on its way to its target. */
class BeingSent extends Error {}
