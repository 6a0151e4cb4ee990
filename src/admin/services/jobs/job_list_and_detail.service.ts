/** Reads job lists and job details. Only the details include the payload, with the target's `redact` paths masked. */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import type * as Api from '../../contract/index.js';
import { adminError } from '../../http/admin_error.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobLane, JobStatus } from '../../../jobs/jobs.types.js';
import { partitionOf } from '../../../jobs/enqueue/build_job.js';
import { normalizeErrorText } from '../../../jobs/policy/dead_job_causes.js';
import { redact, redactHeaders, REDACTED } from '../../policy/redact.js';
import { countJobs, findDetail, listJobs, sortedBy, type JobFilter } from '../../store/job_list.store.js';
import { LISTED, type ListedJob } from '../../../jobs/store/projections.js';
import { countWaitingByKey, listWaitingByKey, type KeyFilter } from '../../store/blocked_keys.store.js';
import type { ScanPosition } from '../../store/limited_job_scan.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { countWaiting, listWaiting } from '../../../jobs/store/job_control.store.js';
import { findWaitingTargetNames } from '../../../jobs/store/target_names.store.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import {
  encodeLaneCursor,
  ID_CURSOR_CHARS,
  encodeScanCursor,
  decodeLaneCursor,
  decodeScanCursor,
  decodeJobCursor,
  encodeJobCursor,
} from '../pagination_cursors.js';
import { parseJobId, noSuchJob } from './single_job_actions.service.js';
import { WaitReasons } from './wait_reasons.service.js';

/** The maximum offset for numbered pages, because MongoDB scans every skipped job. Deeper pages require a cursor. */
const MAX_SKIP = 100_000;
/**
 * Waiting jobs can belong to targets that this pod has not registered. The search for such targets stops after this
 * many, because each one costs an index seek.
 */
const MAX_TARGET_NAMES = 100;

@Injectable()
export class JobsReader {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(WaitReasons) private readonly reasons: WaitReasons,
  ) {}

  /**
   * Lists jobs, newest first. By default, dead jobs are sorted by the time they became DEAD (`closed_at`). Accepts
   * either a `cursor` or a 1-based `page`.
   */
  async list(
    filter: JobFilter,
    paging: { page?: number; cursor?: string; limit: number },
  ): Promise<Api.JobPage<Date, Types.ObjectId>> {
    if (filter.sort === 'closed_at' && filter.status !== JobStatus.dead) {
      throw invalidInput('sort: closed_at requires status=DEAD');
    }
    const page = await this.read({ ...filter, error: filter.error && normalizeErrorText(filter.error) }, paging);
    return { ...page, data: await this.reasons.annotate(page.data) };
  }

  private async read(
    filter: JobFilter,
    paging: { page?: number; cursor?: string; limit: number },
  ): Promise<Api.List<ListedJob> & Pick<Api.JobPage, 'page' | 'limit'>> {
    const { cursor, page = 1, limit } = paging;
    if (cursor !== undefined && paging.page !== undefined) throw invalidInput('page: expected either page or cursor');
    const skip = (page - 1) * limit;
    if (skip > MAX_SKIP) throw invalidInput(`page: expected an offset of at most ${MAX_SKIP} jobs; use cursor`);
    const { key, status, target } = filter;
    const scanFilter = filter.lane ?? filter.from ?? filter.to ?? filter.classes ?? filter.error;
    const otherOption = scanFilter ?? key ?? filter.code ?? filter.sort ?? paging.page;
    if (status === JobStatus.pending && target !== undefined && otherOption === undefined) {
      return { ...(await this.listWaitingByTarget(target, { cursor, limit })), page, limit };
    }
    if (key !== undefined && (status ?? JobStatus.pending) === JobStatus.pending && scanFilter === undefined) {
      return { ...(await this.listByKey({ ...filter, key }, { cursor, skip, limit })), page, limit };
    }
    const by = sortedBy(filter) === 'closed_at' ? 'closed_at' : undefined;
    const before = decodeScanCursor(cursor, by);
    const scan_limit = this.config.admin.count_limit;
    const [{ docs: jobs, scanned_to }, total] = await Promise.all([
      listJobs(this.collections, filter, { before, skip, limit: limit + 1, scan_limit }),
      countJobs(this.collections, filter, scan_limit),
    ]);
    const last = jobs.length > limit ? scanPositionOf(jobs[limit - 1]!, by) : scanned_to;
    return {
      data: jobs.slice(0, limit),
      total: total.count,
      total_at_least: total.at_least,
      page,
      limit,
      ...(last && { next_cursor: encodeScanCursor(last) }),
    };
  }

  /**
   * Lists the waiting jobs of one target. The queries use indexes that are sorted by target (one index per lane), so
   * the backlogs of other targets do not slow them down.
   */
  private async listWaitingByTarget(
    target: string,
    { cursor, limit }: { cursor?: string | undefined; limit: number },
  ): Promise<Api.List<ListedJob>> {
    const from = decodeLaneCursor(cursor);
    const scan_limit = this.config.admin.count_limit;
    const lanes = Object.values(JobLane);
    const [page, ...counts] = await Promise.all([
      this.readLanes(target, { from, limit }),
      ...lanes.map((lane) => countWaiting(this.collections, { target, lane }, scan_limit + 1)),
    ]);
    const total = counts.reduce((sum, count) => sum + count, 0);
    return { ...page, total: Math.min(total, scan_limit), total_at_least: total > scan_limit };
  }

  private async readLanes(
    target: string,
    { from, limit }: { from: ReturnType<typeof decodeLaneCursor>; limit: number },
  ): Promise<Pick<Api.List<ListedJob>, 'data' | 'next_cursor'>> {
    const data: ListedJob[] = [];
    let next_cursor: string | undefined;
    for (const lane of [JobLane.fast, JobLane.long]) {
      if (data.length === limit || (from?.lane === JobLane.long && lane === JobLane.fast)) continue;
      const after = from?.lane === lane ? from.after : undefined;
      const page = { after, limit: limit - data.length, projection: LISTED };
      const { rows: jobs, next } = await listWaiting(this.collections, { target, lane }, page);
      data.push(...jobs);
      if (next) next_cursor = encodeLaneCursor(lane, next);
    }
    return { data, ...(next_cursor !== undefined && { next_cursor }) };
  }

  /**
   * Lists the jobs of one ordering key. The waiting fast-lane jobs come first, because an index finds them directly.
   * The other jobs of the key are then found by a scan.
   */
  private async listByKey(
    filter: JobFilter & { key: string },
    { cursor, skip, limit }: { cursor?: string | undefined; skip: number; limit: number },
  ): Promise<Api.List<ListedJob>> {
    const scan_limit = this.config.admin.count_limit;
    const before = cursor?.length === ID_CURSOR_CHARS ? decodeScanCursor(cursor) : undefined;
    const after = cursor === undefined || before ? undefined : decodeJobCursor(cursor);
    const { key, code, target } = filter;
    const targets = target === undefined ? await this.candidateTargets() : [target];
    const keyFilter: KeyFilter = { key, code, targets, partition: partitionOf(key, this.config.partitions) };
    const [waiting, others] = await Promise.all([
      countWaitingByKey(this.collections, keyFilter, scan_limit),
      countJobs(this.collections, filter, scan_limit),
    ]);
    const first = before ? [] : await listWaitingByKey(this.collections, keyFilter, { after, skip, limit: limit + 1 });
    const page = { before, skip: Math.max(0, skip - waiting.count), limit: limit + 1 - first.length, scan_limit };
    const rest = page.limit > 0 ? await listJobs(this.collections, filter, page) : { docs: [] };
    const data = [...first, ...rest.docs].slice(0, limit);
    const last = first.length + rest.docs.length > limit ? data.at(-1)! : undefined;
    const positionCursor = last
      ? first.includes(last) && encodeJobCursor(last)
      : rest.scanned_to && encodeScanCursor(rest.scanned_to);
    const next_cursor = positionCursor || (last && encodeScanCursor({ _id: last._id }));
    return {
      data,
      total: waiting.count + others.count,
      total_at_least: waiting.at_least || others.at_least,
      ...(next_cursor && { next_cursor }),
    };
  }

  /** Returns the waiting fast-lane jobs of one ordering key, in run order. */
  async findWaitingByKey(key: string, limit: number): Promise<ListedJob[]> {
    const keyFilter = {
      key,
      targets: await this.candidateTargets(),
      partition: partitionOf(key, this.config.partitions),
    };
    return listWaitingByKey(this.collections, keyFilter, { skip: 0, limit });
  }

  private async candidateTargets(): Promise<string[]> {
    const registered = this.targets.all();
    const { fast } = await findWaitingTargetNames(this.collections, {
      maxUnexpected: MAX_TARGET_NAMES,
      likely: registered,
    });
    return [...new Set([...fast, ...registered.map(({ name }) => name)])].sort();
  }

  /** Returns the job with its redacted payload and headers. Throws 404 `not_found`. */
  async detail(id: string): Promise<Api.JobDetail<Date, Types.ObjectId>> {
    const job = await findDetail(this.collections, parseJobId(id));
    if (!job) throw noSuchJob();
    // If the target is not registered on this pod, its `redact` paths are unknown, so mask everything.
    const registered = this.targets.get(job.target);
    const [{ wait_reason } = {}] = await this.reasons.annotate<ListedJob>([job]);
    const { max_attempts, delivery_mode, timeout_ms } = registered ?? {};
    return {
      ...job,
      ...(wait_reason && { wait_reason }),
      ...(registered && { max_attempts, delivery_mode, timeout_ms }),
      payload: registered ? redact(job.payload, registered.redact) : REDACTED,
      ...(job.headers && { headers: redactHeaders(job.headers, registered?.redact_headers ?? ['*']) }),
    };
  }
}

const scanPositionOf = ({ _id, closed_at }: ListedJob, by: 'closed_at' | undefined): ScanPosition =>
  by && closed_at ? { _id, closed_at } : { _id };

function invalidInput(message: string): Error {
  return adminError(400, 'invalid_input', message);
}
