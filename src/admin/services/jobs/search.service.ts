/**
 * Searches for jobs by id, ordering key, dedupe key, trace id or job type (`code`).
 *
 * A search first uses the available indexes and scans the newest running and waiting jobs. If it finds nothing, it also
 * scans the newest finished jobs. That scan looks for a job type or a dedupe key that the engine generated, because
 * these values are not indexed. To limit the cost, each scan examines at most `admin.count_limit` jobs.
 */
import { Inject, Injectable } from '@nestjs/common';
import mongoose, { type Types } from 'mongoose';
import type * as Api from '../../contract/index.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobStatus } from '../../../jobs/jobs.types.js';
import type { ListedJob } from '../../../jobs/store/projections.js';
import type { ScanResult } from '../../store/limited_job_scan.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import * as store from '../../store/search.store.js';
import { JobsReader } from './job_list_and_detail.service.js';
import { WaitReasons } from './wait_reasons.service.js';

/** The maximum number of results from each query of a search. */
const MAX_RESULTS = 50;

const jobsOf = (found: readonly ScanResult<ListedJob>[]): ListedJob[][] => found.map(({ docs }) => docs);

@Injectable()
export class JobSearch {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(JobsReader) private readonly reader: JobsReader,
    @Inject(WaitReasons) private readonly reasons: WaitReasons,
  ) {}

  async find(text: string): Promise<Api.SearchResult<Date, Types.ObjectId>> {
    const [indexed, active] = await Promise.all([this.findByIndex(text), this.scanActive(text)]);
    let found = [...indexed, ...jobsOf(active)];
    if (found.every((jobs) => jobs.length === 0)) found = jobsOf(await this.scanFinished(text));
    const jobs = new Map(found.flat().map((job) => [job._id.toHexString(), job]));
    const newest = [...jobs.values()].sort((a, b) => b.created_at.getTime() - a.created_at.getTime());
    const withReasons = await this.reasons.annotate(newest);
    // A scan can stop early for two reasons. If it found the maximum number of results, the response sets `more`. If it
    // examined the maximum number of jobs, the response sets `only_newest`.
    const hitScanLimit = active.some((scan) => scan.scanned_to && scan.docs.length < MAX_RESULTS);
    return {
      data: withReasons.map((job) => ({ ...job, found_by: foundBy(job, text) })),
      more: found.some(({ length }) => length >= MAX_RESULTS),
      ...(hitScanLimit && { only_newest: this.config.admin.count_limit }),
    };
  }

  private findByIndex(text: string): Promise<ListedJob[][]> {
    const { collections } = this;
    const isId = /^[0-9a-f]{24}$/i.test(text);
    const finished = [JobStatus.dead, JobStatus.done].flatMap((status) =>
      (['key', 'trace_id'] as const).map((by) =>
        store.findFinished(collections, status, { by, value: text, limit: MAX_RESULTS }),
      ),
    );
    return Promise.all([
      isId ? store.findById(collections, new mongoose.Types.ObjectId(text)) : [],
      store.findByExplicitDedupeKey(collections, text),
      this.reader.findWaitingByKey(text, MAX_RESULTS),
      ...finished,
    ]);
  }

  /**
   * Scans the newest running and waiting jobs for the text. No index finds these jobs by trace id, and no index finds
   * the long-lane jobs among them by ordering key.
   */
  private scanActive(text: string): Promise<ScanResult<ListedJob>[]> {
    return Promise.all([
      this.scan(JobStatus.running, text, ['key', 'dedupe_key', 'trace_id', 'code']),
      this.scan(JobStatus.pending, text, ['key', 'dedupe_key', 'trace_id']),
    ]);
  }

  private scanFinished(text: string): Promise<ScanResult<ListedJob>[]> {
    return Promise.all([
      this.scan(JobStatus.dead, text, ['code', 'dedupe_key']),
      this.scan(JobStatus.done, text, ['code', 'dedupe_key']),
    ]);
  }

  private scan(status: JobStatus, text: string, fields: readonly ('key' | 'dedupe_key' | 'trace_id' | 'code')[]) {
    return store.scanForText(this.collections, status, {
      fields,
      text,
      scan_limit: this.config.admin.count_limit,
      limit: MAX_RESULTS,
    });
  }
}

function foundBy(job: ListedJob, text: string): Api.FoundJob['found_by'] {
  if (job._id.toHexString() === text.toLowerCase()) return 'id';
  return (['key', 'dedupe_key', 'trace_id'] as const).find((name) => job[name] === text) ?? 'code';
}
