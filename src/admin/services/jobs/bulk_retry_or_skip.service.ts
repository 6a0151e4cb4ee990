/**
 * Retries or skips dead jobs in bulk. The filter must contain `target`, `code`, `key` or `ids`, so an empty filter
 * never means "all jobs". Each batch is a small transaction that also updates the request's audit entry. If a request
 * is interrupted, the remaining jobs stay DEAD and the next request continues with them.
 *
 * Some jobs are DEAD because their delivery outcome is unknown. A retry could deliver them twice. By default, a bulk
 * retry leaves these jobs DEAD and reports their number. To retry them, the filter must select them by failure class or
 * by id.
 */
import { Inject, Injectable } from '@nestjs/common';
import mongoose from 'mongoose';
import type * as Api from '../../contract/index.js';
import { isLocked } from '../../../common/errors.js';
import { adminError } from '../../http/admin_error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import type { Tx } from '../../../common/transactions/transaction.js';
import { AdminAudit } from '../audit_writer.service.js';
import { JobsEvents, toJobRef } from '../../../jobs/jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import {
  normalizeErrorText,
  MAY_HAVE_ARRIVED,
  REFUSED,
  type DeathClass,
} from '../../../jobs/policy/dead_job_causes.js';
import { RETRIED, SKIPPED } from '../../../jobs/policy/job_end_reasons.js';
import { JobChangeCoordinator } from '../../../jobs/admission/block_jobs_being_updated.js';
import { JobFinalizer } from '../../../jobs/runs/end_job_with_hook.js';
import type { ScanPosition } from '../../store/limited_job_scan.store.js';
import * as bulk from '../../store/bulk_actions.store.js';
import { CHANGE_BUDGET_MS, BULK_CONFLICT_RETRY, COUNT_BUDGET_MS, BULK_BATCH_SIZE } from './bulk_limits.js';
import { encodeScanCursor, decodeScanCursor } from '../pagination_cursors.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { WakeUp } from '../../../jobs/wake_up/wake_up.service.js';

export type BulkAction = 'retry' | 'skip';

export interface BulkRequest {
  readonly filter: Omit<bulk.DeadFilter, 'ids' | 'classes' | 'to'> & {
    readonly to?: Date | undefined;
    readonly ids?: readonly string[] | undefined;
    readonly class?: DeathClass | undefined;
  };
  /** The maximum number of jobs to change. `admin.bulk_limit` is both the default and the upper bound. */
  readonly limit?: number | undefined;
  readonly dry_run?: boolean | undefined;
  readonly reason?: string | undefined;
  /** Retry only: how many jobs become due per second, starting at `start_at`. Default: all at once. */
  readonly rate_per_s?: number | undefined;
  readonly start_at?: Date | undefined;
  /** The `next_cursor` from an earlier response. This request then continues where the earlier request stopped. */
  readonly cursor?: string | undefined;
}

interface BulkContext {
  readonly action: BulkAction;
  readonly request: BulkRequest;
  readonly actor: string;
  readonly auditId: mongoose.Types.ObjectId;
  /** Returns the due time of the n-th job that this request retries. */
  dueAt(index: number): Date;
}

interface BulkProgress {
  readonly changed: number;
  /** The position at which the next request should continue. Absent if all matching jobs were changed. */
  readonly rest?: { readonly after: ScanPosition | undefined };
}

@Injectable()
export class JobsBulkService {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobFinalizer) private readonly finalizer: JobFinalizer,
    @Inject(JobChangeCoordinator) private readonly changes: JobChangeCoordinator,
    @Inject(AdminAudit) private readonly audit: AdminAudit,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
  ) {}

  /**
   * Retries or skips the dead jobs that match the request's filter. Throws 400 `invalid_input` if the filter has none
   * of `target`, `code`, `key` and `ids`, or if the limit exceeds the option `admin.bulk_limit`.
   */
  async run(action: BulkAction, request: BulkRequest, actor: string): Promise<Api.DeadJobsBulkResult<Date>> {
    const matching = this.parseFilter(request);
    const excludesUnknownOutcomes = action === 'retry' && matching.classes === undefined && matching.ids === undefined;
    const eligible = excludesUnknownOutcomes ? { ...matching, classes: REFUSED } : matching;
    const { bulk_limit, count_limit } = this.config.admin;
    const dry_run = request.dry_run ?? false;
    const now = this.clock.now();
    const context = { action, request, actor, auditId: this.audit.newId(), dueAt: staggerDueTimes(request, now) };
    const after = decodeScanCursor(request.cursor, matching.ids ? undefined : 'closed_at');
    const { changed, rest }: BulkProgress = dry_run
      ? { changed: 0, rest: { after } }
      : await this.change(context, eligible, { after, limit: request.limit ?? bulk_limit });
    const nextDueAt = context.dueAt(changed);
    const count = (start_before: bulk.DeadFilter['start_before'], from?: ScanPosition): Promise<Api.Count> =>
      this.count({ ...eligible, start_before }, count_limit, from);
    const remaining = rest
      ? await count(action === 'retry' ? { in_time: nextDueAt } : undefined, rest.after)
      : { count: 0, at_least: false };
    const too_late = action === 'retry' && (await count({ too_late: now }));
    const too_slow = nextDueAt > now && (await count({ too_late: nextDueAt, since: now }));
    const left_out =
      excludesUnknownOutcomes && (await this.count({ ...matching, classes: MAY_HAVE_ARRIVED }, count_limit));
    return {
      changed,
      remaining: remaining.count,
      remaining_at_least: remaining.at_least,
      ...(left_out && { left_out }),
      ...(too_late && too_late.count > 0 && { too_late }),
      ...(too_slow && too_slow.count > 0 && { too_slow }),
      ...(changed > 0 && { action_id: context.auditId.toHexString() }),
      ...(request.rate_per_s !== undefined && changed > 0 && { until: context.dueAt(changed - 1) }),
      ...(rest?.after && (remaining.count > 0 || remaining.at_least) && { next_cursor: encodeScanCursor(rest.after) }),
      dry_run,
    };
  }

  /** Counts the matching dead jobs in batches, so that no single database command scans a whole backlog. */
  private async count(filter: bulk.DeadFilter, maxCount: number, from?: ScanPosition): Promise<Api.Count> {
    let count = 0;
    let after = from;
    const deadline = this.clock.monotonic() + COUNT_BUDGET_MS;
    do {
      const found = await bulk.countDead(this.collections, filter, { after, scan_limit: maxCount + 1 });
      count += found.count;
      after = found.scanned_to;
    } while (after && count <= maxCount && this.clock.monotonic() < deadline);
    return { count: Math.min(count, maxCount), at_least: after !== undefined || count > maxCount };
  }

  private async change(
    context: BulkContext,
    filter: bulk.DeadFilter,
    { after: from, limit }: { after: ScanPosition | undefined; limit: number },
  ): Promise<BulkProgress> {
    let [changed, attempted] = [0, 0];
    let [after, completedTo] = [from, from];
    const deadline = this.clock.monotonic() + CHANGE_BUDGET_MS;
    do {
      const page = {
        after,
        limit: Math.min(BULK_BATCH_SIZE, limit - attempted),
        scan_limit: this.config.admin.count_limit,
      };
      const rest = withOffset(context, attempted);
      const eligible = context.action === 'retry' ? { ...filter, start_before: { in_time: rest.dueAt(0) } } : filter;
      const { docs: batch, scanned_to } = await bulk.readDeadBatch(this.collections, eligible, page);
      const selected = context.action === 'retry' ? selectWithinDeadline(batch, rest) : batch;
      if (selected.length > 0) changed += await this.changeUnlocked(rest, selected);
      attempted += selected.length;
      after = scanned_to;
      if (changed === attempted) completedTo = after;
    } while (after && attempted < limit && this.clock.monotonic() < deadline);
    return { changed, ...((after || changed < attempted) && { rest: { after: completedTo } }) };
  }

  /**
   * Retries or skips the jobs of a batch, except those that another transaction has locked. After a lock conflict, it
   * splits the batch in half and tries each half in the same way. Returns the number of changed jobs.
   */
  private async changeUnlocked(context: BulkContext, batch: readonly bulk.BulkJob[]): Promise<number> {
    try {
      return await this.changeBatch(context, batch);
    } catch (error) {
      if (!isLocked(error)) throw error;
    }
    if (batch.length === 1) return 0;
    const half = batch.length >> 1;
    const first = await this.changeUnlocked(context, batch.slice(0, half));
    return first + (await this.changeUnlocked(withOffset(context, half), batch.slice(half)));
  }

  private async changeBatch(
    { action, request, actor, auditId, dueAt }: BulkContext,
    batch: readonly bulk.BulkJob[],
  ): Promise<number> {
    return this.finalizer.inTransaction(async (tx, onEnd) => {
      const hookJobs = await onEnd.read(batch);
      const jobs = await (action === 'skip'
        ? this.skipBatch(tx, batch, actor)
        : this.retryBatch(tx, batch, actor, dueAt));
      const count = jobs.length;
      if (count === 0) return 0;
      const ids = new Set(jobs.map(({ _id }) => _id.toHexString()));
      const changed = hookJobs.filter(({ _id }) => ids.has(_id.toHexString()));
      await onEnd.callHooks(changed, action === 'skip' ? SKIPPED : RETRIED);
      const subject = JSON.stringify(request.filter);
      await this.audit.add(tx, auditId, {
        actor,
        action: `jobs.${action}`,
        subject,
        count,
        reason: request.reason,
        jobs,
      });
      return count;
    }, BULK_CONFLICT_RETRY);
  }

  private async skipBatch(tx: Tx, batch: readonly bulk.BulkJob[], actor: string): Promise<bulk.BulkJob[]> {
    const removed = await bulk.removeDeadBatch(tx.session, this.collections, batch);
    await this.changes.announce(tx, removed.filter(({ holds_key }) => holds_key)); // prettier-ignore
    tx.afterCommit(() => this.events.emit({ type: 'skipped', rows: removed.map((job) => toJobRef(job)), actor }));
    return removed;
  }

  private async retryBatch(
    tx: Tx,
    batch: readonly bulk.BulkJob[],
    actor: string,
    dueAt: BulkContext['dueAt'],
  ): Promise<bulk.BulkJob[]> {
    const retried = await bulk.retryDeadBatch(tx.session, this.collections, batch, this.clock.now(), dueAt);
    await this.changes.announce(tx, retried);
    tx.afterCommit(() => {
      this.events.emit({ type: 'retried', rows: retried.map((job) => toJobRef(job, 0)), actor });
      this.wakeUp.committed(retried);
    });
    return retried;
  }

  private parseFilter({ filter, limit }: BulkRequest): bulk.DeadFilter {
    const { ids, target, code, key } = filter;
    if (ids === undefined && target === undefined && code === undefined && key === undefined) {
      throw adminError(400, 'invalid_input', 'filter: expected at least one of target, code, key and ids');
    }
    const { bulk_limit } = this.config.admin;
    if (limit !== undefined && limit > bulk_limit) {
      throw adminError(400, 'invalid_input', `limit: expected at most admin.bulk_limit (${bulk_limit}), got ${limit}`);
    }
    const { class: deathClass, error, to, status: _, ...rest } = filter as typeof filter & { status?: 'DEAD' };
    // Exclude jobs that become DEAD while this request runs. Otherwise the request could retry a job, see it fail
    // again, and retry it a second time.
    const now = this.clock.now();
    return {
      ...rest,
      to: to && to <= now ? to : new Date(now.getTime() + 1),
      classes: deathClass && [deathClass],
      error: error === undefined ? undefined : normalizeErrorText(error),
      ids: ids && [...new Set(ids)].map((id) => new mongoose.Types.ObjectId(id)),
    };
  }
}

/**
 * Throttles a bulk retry by giving the jobs increasing due times. The due times are stored on the jobs, so the rate
 * still applies if this pod stops. The due times increase in steps of whole seconds. Many jobs then share a due time,
 * and one write can update them together.
 */
function staggerDueTimes({ rate_per_s, start_at }: BulkRequest, now: Date): BulkContext['dueAt'] {
  if (rate_per_s === undefined) return () => now;
  const begin = start_at && start_at > now ? start_at : now;
  return (index) => new Date(begin.getTime() + 1_000 * Math.floor(index / rate_per_s));
}

/**
 * Omits each job whose new due time would be after its start deadline (`start_before`), because that job would never
 * run. The next job in the batch gets the unused due time.
 */
function selectWithinDeadline(batch: readonly bulk.BulkJob[], { dueAt }: BulkContext): bulk.BulkJob[] {
  const selected: bulk.BulkJob[] = [];
  for (const job of batch) if (!job.start_before || job.start_before > dueAt(selected.length)) selected.push(job);
  return selected;
}

/** Returns the context for a batch that follows `count` earlier jobs. Its due times continue after those jobs. */
const withOffset = (context: BulkContext, count: number): BulkContext => ({
  ...context,
  dueAt: (index) => context.dueAt(index + count),
});
