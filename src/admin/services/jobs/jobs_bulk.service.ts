/**
 * Retries or skips many DEAD rows. The filter has to name a target, a code, a key or ids, so an empty one never means
 * "all rows". Each slice of rows is a small transaction, which also adds its count to the call's one audit row. If a
 * call ends half way (a crash, a client's timeout), the rest is still DEAD, and the next call goes on.
 *
 * After an outage some rows are DEAD because nobody knows whether they arrived. A retry leaves them out, and counts
 * them, unless the filter names their class or their ids: it could pay a second time.
 */
import { Inject, Injectable } from '@nestjs/common';
import mongoose from 'mongoose';
import { isLocked } from '../../../common/errors.js';
import { adminError } from '../../http/error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import type { Tx } from '../../../common/transactions/transaction.js';
import { AdminAudit } from '../audit.service.js';
import { JobsEvents, rowRef } from '../../../jobs/jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { errorKind, MAY_HAVE_ARRIVED, REFUSED, type DeathClass } from '../../../jobs/policy/deaths.js';
import { RETRIED, SKIPPED } from '../../../jobs/policy/job_end.js';
import { RowChanges } from '../../../jobs/gates/row_changes.js';
import { EndedRows } from '../../../jobs/runs/ended_rows.js';
import type { BoundedCount } from '../../store/job_list.store.js';
import type { Place } from '../../store/bounded_scan.store.js';
import * as bulk from '../../store/bulk.store.js';
import { CALL_MS, CONFLICTS, COUNT_MS, SLICE_ROWS } from './bulk_limits.js';
import { placeCursor, readPlaceCursor } from '../cursor.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { WakeUp } from '../../../jobs/wake_up/wake_up.service.js';

export type BulkAction = 'retry' | 'skip';

export interface BulkWish {
  readonly filter: Omit<bulk.DeadFilter, 'ids' | 'classes' | 'to'> & {
    readonly to?: Date | undefined;
    readonly ids?: readonly string[] | undefined;
    readonly class?: DeathClass | undefined;
  };
  /** Most rows to change. Default: `admin.bulk_limit`, which it may not exceed. */
  readonly limit?: number | undefined;
  readonly dry_run?: boolean | undefined;
  readonly reason?: string | undefined;
  /** Retries: so many come due in a second, from `start_at` on. Default: all at once. */
  readonly rate_per_s?: number | undefined;
  readonly start_at?: Date | undefined;
  /** Goes on where an earlier call had to stop. */
  readonly cursor?: string | undefined;
}

interface BulkCall {
  readonly action: BulkAction;
  readonly wish: BulkWish;
  readonly actor: string;
  readonly auditId: mongoose.Types.ObjectId;
  /** When the n-th row of this call comes due. */
  dueAt(index: number): Date;
}

export interface BulkAnswer {
  changed: number;
  /** Rows that match now. */
  remaining: number;
  /** True where the count stopped: at `admin.count_limit`, or after five seconds. */
  remaining_at_least: boolean;
  /** Rows that match too, but may have arrived. Missing where none are left out. */
  left_out?: BoundedCount;
  /** Of a retry: rows that match too, but were to start before now. Missing where there are none. */
  too_late?: BoundedCount;
  /** Of a paced retry: rows that match too, but whose turn would come too late. A faster one brings them back. */
  too_slow?: BoundedCount;
  /** Of a paced retry: when the last of them comes due. */
  until?: Date;
  /** Id of its row in the audit, where it changed something. */
  action_id?: string;
  /** Nothing before this place remains. Missing where the next call has to begin at the front. */
  next_cursor?: string;
  dry_run: boolean;
}

interface Changed {
  readonly changed: number;
  /** Nothing before this place remains; missing where nothing remains at all. */
  readonly rest?: { readonly after: Place | undefined };
}

@Injectable()
export class JobsBulkService {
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

  /** 400 `invalid_input` for a filter that names nothing, or a limit above `admin.bulk_limit`. */
  async run(action: BulkAction, wish: BulkWish, actor: string): Promise<BulkAnswer> {
    const matching = this.checked(wish);
    const sparing = action === 'retry' && matching.classes === undefined && matching.ids === undefined;
    const wanted = sparing ? { ...matching, classes: REFUSED } : matching;
    const { bulk_limit, count_limit } = this.config.admin;
    const dry_run = wish.dry_run ?? false;
    const now = this.clock.now();
    const call = { action, wish, actor, auditId: this.audit.newId(), dueAt: pace(wish, now) };
    const after = readPlaceCursor(wish.cursor, matching.ids ? undefined : 'closed_at');
    const { changed, rest }: Changed = dry_run
      ? { changed: 0, rest: { after } }
      : await this.change(call, wanted, { after, limit: wish.limit ?? bulk_limit });
    const next = call.dueAt(changed);
    const count = (start_before: bulk.DeadFilter['start_before'], from?: Place): Promise<BoundedCount> =>
      this.count({ ...wanted, start_before }, count_limit, from);
    const left = rest
      ? await count(action === 'retry' ? { in_time: next } : undefined, rest.after)
      : { count: 0, at_least: false };
    const too_late = action === 'retry' && (await count({ too_late: now }));
    const too_slow = next > now && (await count({ too_late: next, since: now }));
    const left_out = sparing && (await this.count({ ...matching, classes: MAY_HAVE_ARRIVED }, count_limit));
    return {
      changed,
      remaining: left.count,
      remaining_at_least: left.at_least,
      ...(left_out && { left_out }),
      ...(too_late && too_late.count > 0 && { too_late }),
      ...(too_slow && too_slow.count > 0 && { too_slow }),
      ...(changed > 0 && { action_id: call.auditId.toHexString() }),
      ...(wish.rate_per_s !== undefined && changed > 0 && { until: call.dueAt(changed - 1) }),
      ...(rest?.after && (left.count > 0 || left.at_least) && { next_cursor: placeCursor(rest.after) }),
      dry_run,
    };
  }

  /** In steps, so that no command reads a whole backlog. */
  private async count(filter: bulk.DeadFilter, most: number, from?: Place): Promise<BoundedCount> {
    let count = 0;
    let after = from;
    const end = this.clock.monotonic() + COUNT_MS;
    do {
      const found = await bulk.countDead(this.collections, filter, { after, look: most + 1 });
      count += found.count;
      after = found.looked_to;
    } while (after && count <= most && this.clock.monotonic() < end);
    return { count: Math.min(count, most), at_least: after !== undefined || count > most };
  }

  private async change(
    call: BulkCall,
    filter: bulk.DeadFilter,
    { after: from, limit }: { after: Place | undefined; limit: number },
  ): Promise<Changed> {
    let [changed, turns] = [0, 0];
    let [after, done] = [from, from];
    const end = this.clock.monotonic() + CALL_MS;
    do {
      const slice = { after, limit: Math.min(SLICE_ROWS, limit - turns), look: this.config.admin.count_limit };
      const rest = behind(call, turns);
      const wanted = call.action === 'retry' ? { ...filter, start_before: { in_time: rest.dueAt(0) } } : filter;
      const { rows, looked_to } = await bulk.readSlice(this.collections, wanted, slice);
      const taken = call.action === 'retry' ? inTurn(rows, rest) : rows;
      if (taken.length > 0) changed += await this.changeSlice(rest, taken);
      turns += taken.length;
      after = looked_to;
      if (changed === turns) done = after;
    } while (after && turns < limit && this.clock.monotonic() < end);
    return { changed, ...((after || changed < turns) && { rest: { after: done } }) };
  }

  /** Leaves out rows that somebody else's transaction holds: halves without one go through at once. */
  private async changeSlice(call: BulkCall, rows: readonly bulk.SliceRow[]): Promise<number> {
    try {
      return await this.changeTogether(call, rows);
    } catch (error) {
      if (!isLocked(error)) throw error;
    }
    if (rows.length === 1) return 0;
    const half = rows.length >> 1;
    const first = await this.changeSlice(call, rows.slice(0, half));
    return first + (await this.changeSlice(behind(call, half), rows.slice(half)));
  }

  private async changeTogether(
    { action, wish, actor, auditId, dueAt }: BulkCall,
    rows: readonly bulk.SliceRow[],
  ): Promise<number> {
    return this.ended.inTransaction(async (tx, hearing) => {
      const heard = await hearing.read(rows);
      const jobs = await (action === 'skip'
        ? this.removeSlice(tx, rows, actor)
        : this.reviveSlice(tx, rows, actor, dueAt));
      const count = jobs.length;
      if (count === 0) return 0;
      const ids = new Set(jobs.map(({ _id }) => _id.toHexString()));
      const changed = heard.filter(({ _id }) => ids.has(_id.toHexString()));
      await hearing.tell(changed, action === 'skip' ? SKIPPED : RETRIED);
      const subject = JSON.stringify(wish.filter);
      await this.audit.add(tx, auditId, { actor, action: `jobs.${action}`, subject, count, reason: wish.reason, jobs });
      return count;
    }, CONFLICTS);
  }

  private async removeSlice(tx: Tx, rows: readonly bulk.SliceRow[], actor: string): Promise<bulk.SliceRow[]> {
    const removed = await bulk.removeSlice(tx.session, this.collections, rows);
    await this.changes.announce(tx, removed.filter(({ holds_key }) => holds_key)); // prettier-ignore
    tx.afterCommit(() => this.events.emit({ type: 'skipped', rows: removed.map((row) => rowRef(row)), actor }));
    return removed;
  }

  private async reviveSlice(
    tx: Tx,
    rows: readonly bulk.SliceRow[],
    actor: string,
    dueAt: BulkCall['dueAt'],
  ): Promise<bulk.SliceRow[]> {
    const revived = await bulk.reviveSlice(tx.session, this.collections, rows, this.clock.now(), dueAt);
    await this.changes.announce(tx, revived);
    tx.afterCommit(() => {
      this.events.emit({ type: 'retried', rows: revived.map((row) => rowRef(row, 0)), actor });
      this.wakeUp.committed(revived);
    });
    return revived;
  }

  private checked({ filter, limit }: BulkWish): bulk.DeadFilter {
    const { ids, target, code, key } = filter;
    if (ids === undefined && target === undefined && code === undefined && key === undefined) {
      throw adminError(400, 'invalid_input', 'filter: expected at least one of target, code, key and ids');
    }
    const { bulk_limit } = this.config.admin;
    if (limit !== undefined && limit > bulk_limit) {
      throw adminError(400, 'invalid_input', `limit: expected at most admin.bulk_limit (${bulk_limit}), got ${limit}`);
    }
    const { class: one, error, to, status: _, ...rest } = filter as typeof filter & { status?: 'DEAD' };
    // What dies later is left alone: a row that this call brings back, and that dies again, is not retried twice.
    const now = this.clock.now();
    return {
      ...rest,
      to: to && to <= now ? to : new Date(now.getTime() + 1),
      classes: one && [one],
      error: error === undefined ? undefined : errorKind(error),
      ids: ids && [...new Set(ids)].map((id) => new mongoose.Types.ObjectId(id)),
    };
  }
}

/** By due times, so that the pace outlives this pod. Rows that come due in one second are written together. */
function pace({ rate_per_s, start_at }: BulkWish, now: Date): BulkCall['dueAt'] {
  if (rate_per_s === undefined) return () => now;
  const begin = start_at && start_at > now ? start_at : now;
  return (index) => new Date(begin.getTime() + 1_000 * Math.floor(index / rate_per_s));
}

/** One that would come due after its `start_before`, and so go unrun, is left out and takes nobody's turn. */
function inTurn(rows: readonly bulk.SliceRow[], { dueAt }: BulkCall): bulk.SliceRow[] {
  const taken: bulk.SliceRow[] = [];
  for (const row of rows) if (!row.start_before || row.start_before > dueAt(taken.length)) taken.push(row);
  return taken;
}

/** The call, as the rows from the `count`-th on see it. */
const behind = (call: BulkCall, count: number): BulkCall => ({ ...call, dueAt: (index) => call.dueAt(index + count) });
