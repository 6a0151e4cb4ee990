/**
 * Finds order X among any number of jobs, by the indexes there are and among the newest `admin.count_limit` that run or
 * wait. Only where these know nothing it looks at as many that ended: a code or a made-up dedupe key may stand there.
 */
import { Inject, Injectable } from '@nestjs/common';
import mongoose from 'mongoose';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobStatus } from '../../../jobs/jobs.types.js';
import type { ListedJob } from '../../../jobs/store/projections.js';
import type { Found } from '../../store/bounded_scan.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import * as store from '../../store/search.store.js';
import { JobsReader } from './jobs_reader.service.js';
import type { FOUND_BY } from '../../dto/job_queries.dto.js';
import { WaitReasons } from './wait_reasons.service.js';

/** Of each state. */
const MOST = 50;

export type FoundJob = ListedJob & { found_by: (typeof FOUND_BY)[number] };

export interface FoundJobs {
  data: FoundJob[];
  more: boolean;
  /** More run or wait than were looked at: so many, the newest. */
  only_newest?: number;
}

const rowsOf = (found: readonly Found<ListedJob>[]): ListedJob[][] => found.map(({ rows }) => rows);

@Injectable()
export class Search {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(JobsReader) private readonly reader: JobsReader,
    @Inject(WaitReasons) private readonly reasons: WaitReasons,
  ) {}

  async find(text: string): Promise<FoundJobs> {
    const [indexed, open] = await Promise.all([this.byIndex(text), this.amongOpen(text)]);
    let found = [...indexed, ...rowsOf(open)];
    if (found.every((rows) => rows.length === 0)) found = rowsOf(await this.amongEnded(text));
    const rows = new Map(found.flat().map((row) => [row._id.toHexString(), row]));
    const newest = [...rows.values()].sort((a, b) => b.created_at.getTime() - a.created_at.getTime());
    const marked = await this.reasons.mark(newest);
    // One that ended with a full page has found more than it answers: `more` says so.
    const cut = open.some((look) => look.looked_to && look.rows.length < MOST);
    return {
      data: marked.map((row) => ({ ...row, found_by: foundBy(row, text) })),
      more: found.some(({ length }) => length >= MOST),
      ...(cut && { only_newest: this.config.admin.count_limit }),
    };
  }

  private byIndex(text: string): Promise<ListedJob[][]> {
    const { collections } = this;
    const isId = /^[0-9a-f]{24}$/i.test(text);
    const ended = [JobStatus.dead, JobStatus.done].flatMap((status) =>
      (['key', 'trace_id'] as const).map((by) =>
        store.findEnded(collections, status, { by, value: text, limit: MOST }),
      ),
    );
    return Promise.all([
      isId ? store.findById(collections, new mongoose.Types.ObjectId(text)) : [],
      store.findGiven(collections, text),
      this.reader.waitingOf(text, MOST),
      ...ended,
    ]);
  }

  /** Jobs that run or wait stand in no index by their trace, and those of the long lane in none by their key. */
  private amongOpen(text: string): Promise<Found<ListedJob>[]> {
    return Promise.all([
      this.look(JobStatus.running, text, ['key', 'dedupe_key', 'trace_id', 'code']),
      this.look(JobStatus.pending, text, ['key', 'dedupe_key', 'trace_id']),
    ]);
  }

  private amongEnded(text: string): Promise<Found<ListedJob>[]> {
    return Promise.all([
      this.look(JobStatus.dead, text, ['code', 'dedupe_key']),
      this.look(JobStatus.done, text, ['code', 'dedupe_key']),
    ]);
  }

  private look(status: JobStatus, text: string, fields: readonly ('key' | 'dedupe_key' | 'trace_id' | 'code')[]) {
    return store.findAmong(this.collections, status, {
      fields,
      text,
      look: this.config.admin.count_limit,
      limit: MOST,
    });
  }
}

function foundBy(row: ListedJob, text: string): FoundJob['found_by'] {
  if (row._id.toHexString() === text.toLowerCase()) return 'id';
  return (['key', 'dedupe_key', 'trace_id'] as const).find((name) => row[name] === text) ?? 'code';
}
