/**
 * Reads the next page of jobs for one target in one partition, and selects the jobs that may run.
 *
 * The reader first gets the ordering keys of up to `batch_size` due jobs from the index.
 * - If fewer jobs are due, it reads the jobs of those keys.
 * - Otherwise there is a backlog, and the reader starts a backlog scan. The scan reads all ordering keys page by page.
 *   When the scan ends, the reader queries the index again.
 *
 * Each page of a scan starts after the last key of the previous page, even if that key has more jobs. So one busy key
 * cannot starve the others.
 */
import { Inject, Injectable } from '@nestjs/common';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { nextBlockedKeyCheck, planPage, insertBlockers, type HeldKey } from '../policy/per_key_ordering.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { findDeadHeads, findDueKeys, readOrdered, type ReadRange } from '../store/fast_lane.store.js';
import { deferBehind } from '../store/ordering_key_blocking.store.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { Cell } from './partition_state.js';

export interface Page {
  /** For each ordering key, the jobs that may run now, in order. */
  readonly sequences: readonly (readonly JobDoc[])[];
  /**
   * True if the reader postponed any jobs because they wait behind an earlier job of their ordering key. The next read
   * will then find the jobs of other keys.
   */
  readonly deferred: boolean;
  readonly fromScan: boolean;
}

const EMPTY_PAGE: Page = { sequences: [], deferred: false, fromScan: false };

interface RawPage {
  readonly jobs: JobDoc[];
  /** True if the read hit its count or size limit. More jobs may follow, even for the page's last ordering key. */
  readonly full: boolean;
}

/** Returns the ordering key after which the next page starts, or undefined on the last page. */
const nextCursorOf = ({ jobs, full }: RawPage): string | undefined => (full ? jobs.at(-1)!.order_key : undefined);

/** Compares UTF-8 bytes, as the MongoDB index does. */
const sortsAfter = (key: string, other: string): boolean => Buffer.compare(Buffer.from(key), Buffer.from(other)) > 0;

/** MongoDB truncates a response at about this size, even if more documents match. */
const MAX_RESPONSE_BYTES = 16 * 1024 * 1024;
/**
 * A page above this size is treated as truncated. MongoDB cuts a response off when the next job does not fit, and that
 * job can be very large: it may have been enqueued when `max_payload_bytes` was higher.
 */
const ASSUME_TRUNCATED_BYTES = 8 * 1024 * 1024;
/** Bytes to reserve per job for fields that are added after enqueue. `max_payload_bytes` does not limit them. */
const JOB_OVERHEAD_BYTES = 64 * 1024;

@Injectable()
export class PageReader {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
  ) {}

  /**
   * Reads the next page of jobs for one target in one partition. Returns undefined if no job is due, or if the jobs are
   * moving to the long lane.
   */
  async next(cell: Cell, now: Date): Promise<Page | undefined> {
    if (cell.isLeavingLane) {
      cell.nextDueAt = undefined; // schedule no wake-up
      return undefined;
    }
    // Get the blocked ordering keys before the read, not after it. A locked job has already run, and its outcome may be
    // stored during the read. The page may still contain that job, but the job must not run again.
    const locked = cell.lockedKeys();
    // Skip the ordering keys of locked jobs. Otherwise their jobs could fill the page and crowd out other keys.
    const isFree = (key: string): boolean => !locked.has(key) && cell.mayDefer(key, now);
    if (cell.scanCursor === undefined) {
      const { batch_size, idle_poll_ms } = this.config.fast_lane;
      const { keys, next } = await findDueKeys(this.collections, cell.id, now, batch_size, idle_poll_ms.at(-1));
      cell.nextDueAt = next;
      if (keys.length === 0) return undefined;
      if (keys.length < batch_size) {
        const free = [...new Set(keys)].filter(isFree);
        if (free.length === 0) return EMPTY_PAGE;
        return this.plan(cell, await this.read(cell, { keys: free }), now, { locked, fromScan: false });
      }
      cell.scanCursor = '';
      cell.scanMadeProgress = false;
      cell.hasCheckedSkipped = false;
    }
    const read = await this.continueScan(cell, cell.scanCursor, now, isFree);
    return this.plan(cell, read, now, { locked, fromScan: true });
  }

  /**
   * Reads the next page of a backlog scan, which reads the jobs in the order of their ordering keys. Millions of
   * delayed jobs may lie between two due jobs. So if a page has no due job, the scan jumps ahead to the keys of the
   * oldest due jobs.
   *
   * The oldest due jobs may all have the same key, so the jump can skip other keys that have due jobs. To avoid
   * starving those keys, the scan also reads one page of the skipped keys.
   */
  private async continueScan(cell: Cell, after: string, now: Date, isFree: (key: string) => boolean): Promise<RawPage> {
    const hasDue = ({ jobs }: RawPage): boolean => jobs.some(({ next_run_at }) => next_run_at <= now);
    const read = await this.readAfter(cell, after);
    const last = (cell.scanCursor = nextCursorOf(read));
    if (last === undefined || hasDue(read)) return read;
    const { batch_size } = this.config.fast_lane;
    const { keys } = await findDueKeys(this.collections, cell.id, now, batch_size);
    const mayBeMore = keys.length === batch_size;
    const free = [...new Set(keys)].filter(isFree);
    const keysAhead = free.filter((key) => sortsAfter(key, last));
    if (keysAhead.length === 0) {
      // If the oldest due jobs cannot run now, keep scanning page by page to find due jobs of other ordering keys.
      if (!cell.scanMadeProgress || (mayBeMore && free.length === 0)) return read;
      cell.scanCursor = undefined; // the scan has passed all keys with due jobs, so start a new scan
    }
    if (mayBeMore && !cell.hasCheckedSkipped) {
      cell.hasCheckedSkipped = true;
      const skippedPage = await this.readAfter(cell, cell.skippedCursor);
      if (hasDue(skippedPage)) return skippedPage;
    }
    if (keysAhead.length === 0) return { jobs: [], full: false };
    const jumped = await this.read(cell, { keys: keysAhead });
    cell.scanCursor = nextCursorOf(jumped);
    return jumped;
  }

  /**
   * Reads the page of jobs that starts after the given ordering key. `cell.skippedCursor` is the position from which
   * skipped keys must still be checked. If the page covers that position, the cursor moves to the end of the page.
   */
  private async readAfter(cell: Cell, after: string): Promise<RawPage> {
    const read = await this.read(cell, { after });
    const end = nextCursorOf(read);
    const coversCursor =
      !sortsAfter(after, cell.skippedCursor) && (end === undefined || sortsAfter(end, cell.skippedCursor));
    if (coversCursor) cell.skippedCursor = end ?? '';
    return read;
  }

  private async read(cell: Cell, range: ReadRange): Promise<RawPage> {
    const jobs = await readOrdered(this.collections, cell.id, range, cell.pageSize);
    const bytes = jobs.reduce((sum, job) => sum + job.bytes, 0);
    const next = this.config.max_payload_bytes + JOB_OVERHEAD_BYTES;
    const isTruncated = jobs.length > 0 && bytes > Math.min(ASSUME_TRUNCATED_BYTES, MAX_RESPONSE_BYTES - next);
    const full = jobs.length === cell.pageSize || isTruncated;
    if (jobs.length > 0) cell.pageSize = this.pageSizeFor(bytes / jobs.length);
    return { jobs, full };
  }

  private async plan(
    cell: Cell,
    { jobs, full }: RawPage,
    now: Date,
    { locked, fromScan }: { locked: ReadonlySet<string>; fromScan: boolean },
  ): Promise<Page> {
    const { sequences, held } = planPage(await this.withDeadHeads(cell, jobs, now), now, full);
    const free = sequences.filter(([head]) => !locked.has(head!.order_key));
    const movable = held.filter(({ head }) => !locked.has(head.order_key));
    return { sequences: free, fromScan, deferred: await this.defer(cell, movable, now) };
  }

  /**
   * If the target has `after_dead: 'block'`, a DEAD job blocks the later jobs of its ordering key. This method adds
   * such DEAD jobs to the page and gives them a future due time. They are then handled like jobs that wait for a retry.
   */
  private async withDeadHeads(cell: Cell, jobs: readonly JobDoc[], now: Date): Promise<readonly JobDoc[]> {
    if (cell.target.after_dead !== 'block' || jobs.length === 0) return jobs;
    const keys = [...new Set(jobs.map(({ order_key }) => order_key))];
    const heads = await findDeadHeads(this.collections, cell.id, keys);
    return insertBlockers(jobs, heads.map((head) => ({ ...head, next_run_at: nextBlockedKeyCheck(head, now) }))); // prettier-ignore
  }

  private async defer(cell: Cell, held: readonly HeldKey<JobDoc>[], now: Date): Promise<boolean> {
    const heads = held
      .filter(({ head, may_have_due_followers }) => may_have_due_followers && cell.mayDefer(head.order_key, now))
      .map(({ head }) => head);
    if (heads.length === 0) return false;
    const { matched, locked } = await deferBehind(this.collections, heads, now);
    for (const head of locked) cell.backOffDeferral(head.order_key, now);
    return matched > 0;
  }

  /**
   * Returns how many jobs to read per page. A page holds at most about twice `batch_bytes`, so that large payloads do
   * not fill the memory.
   */
  private pageSizeFor(averageBytes: number): number {
    const { batch_size, batch_bytes } = this.config.fast_lane;
    return Math.max(1, Math.min(batch_size, Math.floor((2 * batch_bytes) / Math.max(1, averageBytes))));
  }
}
