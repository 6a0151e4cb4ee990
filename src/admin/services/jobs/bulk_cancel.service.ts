/**
 * Cancels waiting jobs in bulk, by target or by id. Running long-lane jobs are not affected. Jobs that the fast lane is
 * sending (in flight) are counted but not cancelled. Each batch is a small transaction that also updates the request's
 * audit entry, so an interrupted request can be repeated.
 */
import { Inject, Injectable } from '@nestjs/common';
import mongoose from 'mongoose';
import type * as Api from '../../contract/index.js';
import { isLocked } from '../../../common/errors.js';
import { adminError } from '../../http/admin_error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { JobChangeCoordinator } from '../../../jobs/admission/block_jobs_being_updated.js';
import { JobsEvents, toJobRef } from '../../../jobs/jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobLane } from '../../../jobs/jobs.types.js';
import { CANCELLED } from '../../../jobs/policy/job_end_reasons.js';
import { JobFinalizer } from '../../../jobs/runs/end_job_with_hook.js';
import { findWaiting, removeWaiting, type WaitingBulkJob } from '../../store/bulk_actions.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { listWaiting, lanePositionOf } from '../../../jobs/store/job_control.store.js';
import { WakeUp } from '../../../jobs/wake_up/wake_up.service.js';
import { CHANGE_BUDGET_MS, BULK_CONFLICT_RETRY, COUNT_BUDGET_MS, BULK_BATCH_SIZE } from './bulk_limits.js';
import { AdminAudit } from '../audit_writer.service.js';
import { encodeLaneCursor, decodeLaneCursor } from '../pagination_cursors.js';

/**
 * The number of waiting jobs that one query reads. It is larger than `BULK_BATCH_SIZE`, because the request's filter is
 * applied in memory and may match only a few of these jobs.
 */
const PAGE_SIZE = 1_000;
/** The maximum length of `in_flight_ids` in the response. */
const MAX_IN_FLIGHT_IDS = 100;

export interface BulkCancelRequest {
  readonly filter: {
    readonly target?: string | undefined;
    readonly code?: string | undefined;
    readonly key?: string | undefined;
    readonly ids?: readonly string[] | undefined;
    /** Matches jobs that were enqueued, or last retried by an admin, before this time. */
    readonly to?: Date | undefined;
  };
  readonly limit?: number | undefined;
  readonly dry_run?: boolean | undefined;
  readonly reason?: string | undefined;
  /** The `next_cursor` from an earlier response. This request then continues where the earlier request stopped. */
  readonly cursor?: string | undefined;
}

interface BulkContext {
  readonly request: BulkCancelRequest;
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
    @Inject(JobFinalizer) private readonly finalizer: JobFinalizer,
    @Inject(JobChangeCoordinator) private readonly changes: JobChangeCoordinator,
    @Inject(AdminAudit) private readonly audit: AdminAudit,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
  ) {}

  async run(request: BulkCancelRequest, actor: string): Promise<Api.BulkCancelResult> {
    const { bulk_limit, count_limit } = this.config.admin;
    const { limit = bulk_limit, dry_run = false, filter } = request;
    if (filter.target === undefined && filter.ids === undefined)
      throw adminError(400, 'invalid_input', 'filter: expected target or ids');
    if (limit > bulk_limit)
      throw adminError(400, 'invalid_input', `limit: expected at most admin.bulk_limit (${bulk_limit}), got ${limit}`);
    const context = { request, actor, auditId: this.audit.newId() };
    const result = { changed: 0, remaining: 0, remaining_at_least: false, in_flight: 0, dry_run };
    const inFlightJobs: WaitingBulkJob[] = [];
    // The request's time limit starts when the first page of jobs has been read. So even if that read is slow, the
    // request still cancels some jobs.
    let startedAt: number | undefined;
    const hasElapsed = (ms: number): boolean => this.clock.monotonic() - startedAt! >= ms;
    // Returns how many more jobs this request may cancel. Once this request has left one job for the next request, the
    // result stays 0. The next request resumes at that job and reads all later jobs again. So if this request
    // continued, it could report a later job as not cancelled (`in_flight`), and the next request could still cancel
    // that job.
    const capacity = (): number =>
      dry_run || result.remaining > 0 || hasElapsed(CHANGE_BUDGET_MS) ? 0 : limit - result.changed - result.in_flight;
    const matches = createMatcher(filter, this.clock.now());
    let lastProcessed: WaitingBulkJob | undefined; // all jobs up to this one are processed
    for await (const docs of this.scanWaiting(filter, request.cursor)) {
      startedAt ??= this.clock.monotonic();
      const matching = docs.filter(matches);
      for (let start = 0; start < matching.length; start += BULK_BATCH_SIZE) {
        const batch = matching.slice(start, start + BULK_BATCH_SIZE);
        const selected = batch.slice(0, capacity());
        result.remaining += batch.length - selected.length;
        if (selected.length === 0) continue;
        lastProcessed = selected.at(-1);
        // The page was read before its first batch. For each later batch, read the jobs again: in the meantime, a job
        // may have run, or the application may have replaced it with a newer job.
        const stillWaiting = start === 0 ? selected : (await this.read(selected.map(({ _id }) => _id))).filter(matches);
        const cancelledIds = new Set(
          stillWaiting.length === 0 ? [] : await this.cancelAvailable(context, stillWaiting),
        );
        result.changed += cancelledIds.size;
        result.in_flight += stillWaiting.length - cancelledIds.size;
        inFlightJobs.push(
          ...stillWaiting
            .filter(({ _id }) => !cancelledIds.has(_id.toHexString()))
            .slice(0, MAX_IN_FLIGHT_IDS - inFlightJobs.length),
        );
      }
      if (result.remaining === 0) lastProcessed = docs.at(-1) ?? lastProcessed;
      if (result.remaining > count_limit || hasElapsed(CHANGE_BUDGET_MS + COUNT_BUDGET_MS)) {
        result.remaining = Math.min(result.remaining, count_limit);
        result.remaining_at_least = true;
        break;
      }
    }
    const hasMore = result.remaining > 0 || result.remaining_at_least;
    const next_cursor =
      lastProcessed && !filter.ids
        ? encodeLaneCursor(lastProcessed.lane, lanePositionOf(lastProcessed))
        : request.cursor;
    return {
      ...result,
      ...(inFlightJobs.length > 0 && { in_flight_ids: inFlightJobs.map(({ _id }) => _id.toHexString()) }),
      ...(result.changed > 0 && { action_id: context.auditId.toHexString() }),
      ...(hasMore && next_cursor !== undefined && { next_cursor }),
    };
  }

  /**
   * Yields the waiting jobs page by page. Each page starts at the index position where the previous page ended. The
   * caller can therefore delete jobs during the scan, and no job is missed.
   */
  private async *scanWaiting(
    { target, ids }: BulkCancelRequest['filter'],
    cursor: string | undefined,
  ): AsyncGenerator<readonly WaitingBulkJob[]> {
    if (ids) return yield await this.read([...new Set(ids)].map((id) => new mongoose.Types.ObjectId(id)));
    const from = decodeLaneCursor(cursor);
    for (const lane of [JobLane.fast, JobLane.long]) {
      if (from?.lane === JobLane.long && lane === JobLane.fast) continue;
      for (let after = from?.lane === lane ? from.after : undefined, hasMore = true; hasMore;) {
        const page = { after, limit: PAGE_SIZE };
        const { rows: docs, next } = await listWaiting(this.collections, { target: target!, lane }, page);
        yield docs;
        after = next;
        hasMore = next !== undefined;
      }
    }
  }

  private read(ids: readonly mongoose.Types.ObjectId[]): Promise<WaitingBulkJob[]> {
    return findWaiting(this.collections, ids);
  }

  /**
   * Cancels as many of the jobs as possible and returns their ids. A job cannot be cancelled while it is locked or is
   * being sent, and one such job makes the whole batch fail. This method then splits the batch in half and calls itself
   * for each half.
   */
  private async cancelAvailable(context: BulkContext, docs: readonly WaitingBulkJob[]): Promise<string[]> {
    try {
      return await this.cancelBatch(context, docs);
    } catch (error) {
      if (!isLocked(error) && !(error instanceof JobInFlightError)) throw error;
    }
    if (docs.length === 1) return [];
    const half = docs.length >> 1;
    return [
      ...(await this.cancelAvailable(context, docs.slice(0, half))),
      ...(await this.cancelAvailable(context, docs.slice(half))),
    ];
  }

  /**
   * Cancels a batch of waiting jobs in one transaction. The fast lane may start sending one of these jobs at the same
   * time. To prevent that job from being both cancelled and sent, the transaction takes these steps in order:
   * 1. Delete the jobs. This locks them.
   * 2. Notify the pods that own the jobs' partitions.
   * 3. Read the in-flight markers, which list the jobs that are being sent. If they list one of the jobs, roll back.
   *
   * Cancelling a single job works in the same way.
   */
  private async cancelBatch(
    { request, actor, auditId }: BulkContext,
    docs: readonly WaitingBulkJob[],
  ): Promise<string[]> {
    if ((await this.changes.findInflight(docs)).size > 0) throw new JobInFlightError();
    return this.finalizer.inTransaction(async (tx, onEnd) => {
      const hookJobs = await onEnd.read(docs);
      const jobs = await removeWaiting(tx.session, this.collections, docs.map(({ _id }) => _id)); // prettier-ignore
      if (jobs.length === 0) return [];
      await this.changes.announce(tx, jobs);
      if ((await this.changes.findInflight(jobs)).size > 0) throw new JobInFlightError();
      const ids = jobs.map(({ _id }) => _id.toHexString());
      await onEnd.callHooks(hookJobs.filter(({ _id }) => ids.includes(_id.toHexString())), CANCELLED); // prettier-ignore
      const change = { actor, action: 'jobs.cancel', subject: JSON.stringify(request.filter), reason: request.reason };
      await this.audit.add(tx, auditId, { ...change, count: jobs.length, jobs });
      tx.afterCommit(() => {
        for (const job of jobs) this.events.emit({ type: 'cancelled', row: toJobRef(job), actor });
        this.wakeUp.committed(jobs);
      });
      return ids;
    }, BULK_CONFLICT_RETRY);
  }
}

function createMatcher(
  { target, code, key, to }: BulkCancelRequest['filter'],
  now: Date,
): (job: WaitingBulkJob) => boolean {
  const before = to && to <= now ? to : new Date(now.getTime() + 1); // ignore jobs enqueued during this request
  return (job) =>
    (target === undefined || job.target === target) &&
    (code === undefined || job.code === code) &&
    (key === undefined || job.key === key) &&
    (job.retried_at ?? job.created_at) < before;
}

/** Aborts the cancellation of a batch that contains an in-flight job. */
class JobInFlightError extends Error {}
