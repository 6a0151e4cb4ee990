/** Implements `JobControl.list` and `JobControl.count`. All queries are bounded, however large the backlog is. */
import { Inject, Injectable } from '@nestjs/common';
import { InvalidInputError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { isUnsettled } from '../admission/block_jobs_being_updated.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane, type JobStatus } from '../jobs.types.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { oldestDue } from '../store/health.store.js';
import * as store from '../store/job_control.store.js';
import { parseLanePosition, formatLanePosition } from '../store/pagination_cursor.js';
import type { RegisteredTarget } from '../targets/target_options.js';

/**
 * The state of a job. `dead`: it failed permanently and runs again only if it is retried explicitly. `done`: it
 * succeeded; only targets with `keep_done_ms` keep such jobs.
 */
export type JobState = 'waiting' | 'running' | 'dead' | 'done';

/** A job as returned by `JobControl.find` and `JobControl.list`. */
export interface FoundJob {
  readonly id: string;
  readonly target: string;
  readonly dedupe_key: string;
  readonly key?: string;
  readonly code: string;
  readonly state: JobState;
  /** When the job is, or was, due to run. */
  readonly due_at: Date;
  /** Number of failed attempts so far. */
  readonly attempts: number;
  /** How many times a pod crashed or stalled while running the job. */
  readonly crashes: number;
  /** The error message of the last failure. */
  readonly error?: string;
  readonly created_at: Date;
}

/** One page of results from `JobControl.list`. */
export interface JobPage {
  readonly jobs: readonly FoundJob[];
  /** Pass this cursor as `after` to get the next page. Missing on the last page. */
  readonly next?: string;
}

/** The result of `JobControl.count`. */
export interface JobCount {
  readonly count: number;
  /** True if `count` is a lower bound: counting stops at `admin.count_limit` waiting jobs or 1,000 running jobs. */
  readonly at_least: boolean;
  /** How long the oldest waiting job has been due, in ms. It is 0 if no job is due or if running jobs were counted. */
  readonly oldest_due_ms: number;
}

const MAX_PAGE_SIZE = 1_000;
const STATES: Readonly<Record<JobStatus, JobState>> = {
  PENDING: 'waiting',
  RUNNING: 'running',
  DEAD: 'dead',
  DONE: 'done',
};

type ListedTarget = Pick<RegisteredTarget, 'name' | 'lane'>;

@Injectable()
export class JobLists {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  async list(
    { name: target, lane }: ListedTarget,
    { state, limit = 100, after }: { state: 'waiting' | 'running'; limit?: number; after?: string },
  ): Promise<JobPage> {
    validateState(state);
    if (!Number.isSafeInteger(limit) || limit < 1 || limit > MAX_PAGE_SIZE) {
      throw new InvalidInputError('invalid_limit', `list: expected a limit from 1 to ${MAX_PAGE_SIZE}`, 'limit');
    }
    const inFlight = lane === JobLane.fast ? await this.findInFlight(target) : [];
    if (state === 'running') {
      const jobs = lane === JobLane.fast ? inFlight : await store.listClaimed(this.collections, target, limit);
      return { jobs: jobs.slice(0, limit).map((job) => toFoundJob(job, true)) };
    }
    const cursor = after === undefined ? undefined : parseLanePosition(after, lane);
    if (after !== undefined && !cursor) {
      throw new InvalidInputError('invalid_cursor', 'list: expected the `next` of an earlier page', 'after');
    }
    const page = { after: cursor, limit };
    const { rows: jobs, next } = await store.listWaiting(this.collections, { target, lane }, page);
    const running = new Set(inFlight.map(({ _id }) => _id.toHexString()));
    const waiting = jobs.filter(({ _id }) => !running.has(_id.toHexString()));
    return { jobs: waiting.map((job) => toFoundJob(job, false)), ...(next && { next: formatLanePosition(next) }) };
  }

  async count({ name: target, lane }: ListedTarget, state: 'waiting' | 'running'): Promise<JobCount> {
    validateState(state);
    const countLimit = this.config.admin.count_limit;
    const fast = lane === JobLane.fast;
    const inFlight = fast ? (await this.findInFlight(target)).length : 0;
    if (state === 'running') {
      const running = fast ? inFlight : (await store.listClaimed(this.collections, target, MAX_PAGE_SIZE)).length;
      return { count: running, at_least: running === MAX_PAGE_SIZE, oldest_due_ms: 0 };
    }
    const found = await store.countWaiting(this.collections, { target, lane }, countLimit + 1);
    const now = this.clock.now();
    const partitions = Array.from({ length: this.config.partitions }, (_, partition) => partition);
    const oldest = (await oldestDue(this.collections, { [lane]: [target] }, { partitions, now })).get(target);
    return {
      count: Math.min(countLimit, Math.max(0, found - inFlight)),
      at_least: found > countLimit,
      oldest_due_ms: oldest ? now.getTime() - oldest.getTime() : 0,
    };
  }

  /**
   * Finds the running jobs of a fast-lane target. Their status stays PENDING while they run, so their ids are read from
   * the lists of in-flight jobs on the partition documents.
   */
  private async findInFlight(target: string): Promise<store.JobSummaryDoc[]> {
    const markers = await store.findMarkersOfTarget(this.collections, target);
    const ids = markers.flatMap((marker) => marker.ids);
    const jobs = ids.length === 0 ? [] : await store.findWaitingByIds(this.collections, ids);
    return jobs.filter((job) => isUnsettled(job, markers));
  }
}

export function toFoundJob(job: store.JobSummaryDoc, inFlight: boolean): FoundJob {
  return {
    id: job._id.toHexString(),
    target: job.target,
    dedupe_key: job.dedupe_key,
    ...(job.key !== undefined && { key: job.key }),
    code: job.code,
    state: inFlight ? 'running' : STATES[job.status],
    due_at: job.next_run_at,
    attempts: job.attempts,
    crashes: job.crashes,
    ...(job.last_error !== undefined && { error: job.last_error }),
    created_at: job.created_at,
  };
}

function validateState(state: unknown): void {
  if (state === 'waiting' || state === 'running') return;
  throw new InvalidInputError('invalid_state', `expected waiting or running, got ${String(state)}`, 'state');
}
