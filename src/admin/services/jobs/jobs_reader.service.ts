/** Lists and shows jobs. A payload is shown for one job at a time, with its target's `redact` paths masked. */
import { Inject, Injectable } from '@nestjs/common';
import { adminError } from '../../http/error.js';
import type { AdminList } from '../../http/list.dto.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobLane, JobStatus } from '../../../jobs/jobs.types.js';
import { partitionOf } from '../../../jobs/enqueue/enqueue_row.js';
import { errorKind } from '../../../jobs/policy/deaths.js';
import { redact, redactHeaders, REDACTED } from '../../policy/redact.js';
import type { WaitReason } from '../../policy/wait_reason.js';
import { countJobs, findDetail, listJobs, sortedBy, type JobFilter } from '../../store/job_list.store.js';
import { LISTED, type ListedJob } from '../../../jobs/store/projections.js';
import { countWaitingOf, listWaitingOf, type OneKey } from '../../store/blocked_keys.store.js';
import type { Place } from '../../store/bounded_scan.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { countWaiting, listWaiting } from '../../../jobs/store/job_control.store.js';
import type { JobDoc } from '../../../jobs/store/jobs.schema.js';
import { namesOnRows } from '../../../jobs/store/names.store.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import {
  laneCursor,
  PLACE_CHARS,
  placeCursor,
  readLaneCursor,
  readPlaceCursor,
  readRowCursor,
  rowCursor,
} from '../cursor.js';
import { jobId, noSuchJob } from './jobs_admin.service.js';
import { WaitReasons } from './wait_reasons.service.js';

/** Most rows before a numbered page: the database has to go through them all. Further pages need a cursor. */
const MAX_SKIP = 100_000;
/** Most target names that are looked up on waiting rows, one seek each. */
const MOST_NAMES = 100;

export type WaitingJob = ListedJob & { wait_reason?: WaitReason };

export interface JobPage extends AdminList<WaitingJob> {
  page: number;
  limit: number;
}

export type JobDetail = JobDoc & {
  wait_reason?: WaitReason;
  max_attempts?: number;
  delivery_mode?: string;
  timeout_ms?: number;
};

@Injectable()
export class JobsReader {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(WaitReasons) private readonly reasons: WaitReasons,
  ) {}

  /** Newest first, DEAD ones by their death; by `cursor` or by `page` (from 1), not by both. */
  async list(filter: JobFilter, at: { page?: number; cursor?: string; limit: number }): Promise<JobPage> {
    if (filter.sort === 'closed_at' && filter.status !== JobStatus.dead) {
      throw invalid('sort: closed_at is for status=DEAD');
    }
    const page = await this.read({ ...filter, error: filter.error && errorKind(filter.error) }, at);
    return { ...page, data: await this.reasons.mark(page.data) };
  }

  private async read(filter: JobFilter, at: { page?: number; cursor?: string; limit: number }): Promise<JobPage> {
    const { cursor, page = 1, limit } = at;
    if (cursor !== undefined && at.page !== undefined) throw invalid('page: expected either page or cursor');
    const skip = (page - 1) * limit;
    if (skip > MAX_SKIP) throw invalid(`page: expected at most ${MAX_SKIP} rows before it; use cursor`);
    const { key, status, target } = filter;
    const narrowed = filter.lane ?? filter.from ?? filter.to ?? filter.classes ?? filter.error;
    const only = narrowed ?? key ?? filter.code ?? filter.sort ?? at.page;
    if (status === JobStatus.pending && target !== undefined && only === undefined) {
      return { ...(await this.waitingFor(target, { cursor, limit })), page, limit };
    }
    if (key !== undefined && (status ?? JobStatus.pending) === JobStatus.pending && narrowed === undefined) {
      return { ...(await this.ofKey({ ...filter, key }, { cursor, skip, limit })), page, limit };
    }
    const by = sortedBy(filter) === 'closed_at' ? 'closed_at' : undefined;
    const before = readPlaceCursor(cursor, by);
    const look = this.config.admin.count_limit;
    const [{ rows, looked_to }, total] = await Promise.all([
      listJobs(this.collections, filter, { before, skip, limit: limit + 1, look }),
      countJobs(this.collections, filter, look),
    ]);
    const last = rows.length > limit ? placeIn(rows[limit - 1]!, by) : looked_to;
    return {
      data: rows.slice(0, limit),
      total: total.count,
      total_at_least: total.at_least,
      page,
      limit,
      ...(last && { next_cursor: placeCursor(last) }),
    };
  }

  /** Read lane by lane in the order of its index: the jobs of other targets, however many, stand in nobody's way. */
  private async waitingFor(
    target: string,
    { cursor, limit }: { cursor?: string | undefined; limit: number },
  ): Promise<Omit<JobPage, 'page' | 'limit'>> {
    const from = readLaneCursor(cursor);
    const look = this.config.admin.count_limit;
    const lanes = Object.values(JobLane);
    const [page, ...counts] = await Promise.all([
      this.laneByLane(target, { from, limit }),
      ...lanes.map((lane) => countWaiting(this.collections, { target, lane }, look + 1)),
    ]);
    const total = counts.reduce((sum, count) => sum + count, 0);
    return { ...page, total: Math.min(total, look), total_at_least: total > look };
  }

  private async laneByLane(
    target: string,
    { from, limit }: { from: ReturnType<typeof readLaneCursor>; limit: number },
  ): Promise<Pick<JobPage, 'data' | 'next_cursor'>> {
    const data: ListedJob[] = [];
    let next_cursor: string | undefined;
    for (const lane of [JobLane.fast, JobLane.long]) {
      if (data.length === limit || (from?.lane === JobLane.long && lane === JobLane.fast)) continue;
      const after = from?.lane === lane ? from.after : undefined;
      const page = { after, limit: limit - data.length, projection: LISTED };
      const { rows, next } = await listWaiting(this.collections, { target, lane }, page);
      data.push(...rows);
      if (next) next_cursor = laneCursor(lane, next);
    }
    return { data, ...(next_cursor !== undefined && { next_cursor }) };
  }

  /** Where is order X? First its waiting jobs, which an index finds among any number of others; then the rest. */
  private async ofKey(
    filter: JobFilter & { key: string },
    { cursor, skip, limit }: { cursor?: string | undefined; skip: number; limit: number },
  ): Promise<Omit<JobPage, 'page' | 'limit'>> {
    const look = this.config.admin.count_limit;
    const before = cursor?.length === PLACE_CHARS ? readPlaceCursor(cursor) : undefined;
    const after = cursor === undefined || before ? undefined : readRowCursor(cursor);
    const { key, code, target } = filter;
    const targets = target === undefined ? await this.namesThatWait() : [target];
    const one: OneKey = { key, code, targets, partition: partitionOf(key, this.config.partitions) };
    const [waiting, others] = await Promise.all([
      countWaitingOf(this.collections, one, look),
      countJobs(this.collections, filter, look),
    ]);
    const first = before ? [] : await listWaitingOf(this.collections, one, { after, skip, limit: limit + 1 });
    const page = { before, skip: Math.max(0, skip - waiting.count), limit: limit + 1 - first.length, look };
    const rest = page.limit > 0 ? await listJobs(this.collections, filter, page) : { rows: [] };
    const data = [...first, ...rest.rows].slice(0, limit);
    const last = first.length + rest.rows.length > limit ? data.at(-1)! : undefined;
    const place = last ? first.includes(last) && rowCursor(last) : rest.looked_to && placeCursor(rest.looked_to);
    const next_cursor = place || (last && placeCursor({ _id: last._id }));
    return {
      data,
      total: waiting.count + others.count,
      total_at_least: waiting.at_least || others.at_least,
      ...(next_cursor && { next_cursor }),
    };
  }

  /** Waiting jobs of a key in the fast lane, in the order in which they will run. */
  async waitingOf(key: string, limit: number): Promise<ListedJob[]> {
    const one = { key, targets: await this.namesThatWait(), partition: partitionOf(key, this.config.partitions) };
    return listWaitingOf(this.collections, one, { skip: 0, limit });
  }

  private async namesThatWait(): Promise<string[]> {
    const known = this.targets.all();
    const { fast } = await namesOnRows(this.collections, { most: MOST_NAMES, likely: known });
    return [...new Set([...fast, ...known.map(({ name }) => name)])].sort();
  }

  /** The whole row. 404 `not_found`. */
  async detail(id: string): Promise<JobDetail> {
    const row = await findDetail(this.collections, jobId(id));
    if (!row) throw noSuchJob();
    // If this pod does not know the target, it does not know what to mask either.
    const known = this.targets.get(row.target);
    const [{ wait_reason } = {}] = await this.reasons.mark<ListedJob>([row]);
    const { max_attempts, delivery_mode, timeout_ms } = known ?? {};
    return {
      ...row,
      ...(wait_reason && { wait_reason }),
      ...(known && { max_attempts, delivery_mode, timeout_ms }),
      payload: known ? redact(row.payload, known.redact) : REDACTED,
      ...(row.headers && { headers: redactHeaders(row.headers, known?.redact_headers ?? ['*']) }),
    };
  }
}

const placeIn = ({ _id, closed_at }: ListedJob, by: 'closed_at' | undefined): Place =>
  by && closed_at ? { _id, closed_at } : { _id };

function invalid(message: string): Error {
  return adminError(400, 'invalid_input', message);
}
