/**
 * Reads a cell's next page and tells which of its rows may run.
 *
 * First it asks the index for the keys of up to `batch_size` due rows. If there are fewer, it reads the rows of these
 * keys. Otherwise the cell has a backlog and walks through its keys, and asks the index again after the walk. Each
 * page begins behind the last key of the page before, even if that key has more rows: no key gets more than one page.
 */
import { Inject, Injectable } from '@nestjs/common';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { nextLook, planPage, withHolders, type HeldKey } from '../policy/ordering.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { findDeadHeads, findDueKeys, readOrdered, type ReadRange } from '../store/fast_lane.store.js';
import { deferBehind } from '../store/followers.store.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { Cell } from './cell.js';

export interface Page {
  /** Per key: the rows that may run now, in their order. */
  readonly sequences: readonly (readonly JobDoc[])[];
  /** Followers were deferred, so the next read finds other keys. */
  readonly deferred: boolean;
  readonly walked: boolean;
}

const NOTHING: Page = { sequences: [], deferred: false, walked: false };

interface Read {
  readonly rows: JobDoc[];
  /** There may be more rows, also of the last key. */
  readonly full: boolean;
}

/** Where the next page begins; undefined when there is none. */
const endOf = ({ rows, full }: Read): string | undefined => (full ? rows.at(-1)!.order_key : undefined);

/** In the order of the index. */
const isBehind = (key: string, other: string): boolean => Buffer.compare(Buffer.from(key), Buffer.from(other)) > 0;

/** A server ends its answer near this size, even if more rows match. */
const MOST_ANSWER_BYTES = 16 * 1024 * 1024;
/** A larger page always counts as cut: the next row may have been enqueued under a higher `max_payload_bytes`. */
const MAYBE_CUT_BYTES = 8 * 1024 * 1024;
/** Room for what is added to a row after its enqueue: `max_payload_bytes` does not bound that. */
const ROW_BYTES = 64 * 1024;

@Injectable()
export class CellReader {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
  ) {}

  /** Undefined when nothing of the cell is due, or may start. */
  async next(cell: Cell, now: Date): Promise<Page | undefined> {
    if (cell.leaves) {
      cell.next = undefined; // nothing to wake up for
      return undefined;
    }
    // From before the read: a row whose end is written meanwhile may still be on the page.
    const locked = cell.lockedKeys();
    // Keys that cannot go on must not take the page of others.
    const isFree = (key: string): boolean => !locked.has(key) && cell.mayDefer(key, now);
    if (cell.walk === undefined) {
      const { batch_size, idle_poll_ms } = this.config.fast_lane;
      const { keys, next } = await findDueKeys(this.collections, cell.id, now, batch_size, idle_poll_ms.at(-1));
      cell.next = next;
      if (keys.length === 0) return undefined;
      if (keys.length < batch_size) {
        const free = [...new Set(keys)].filter(isFree);
        if (free.length === 0) return NOTHING;
        return this.plan(cell, await this.read(cell, { keys: free }), now, { locked, walked: false });
      }
      cell.walk = '';
      cell.walkProgress = false;
      cell.lookedFar = false;
    }
    const read = await this.walkOn(cell, cell.walk, now, isFree);
    return this.plan(cell, read, now, { locked, walked: true });
  }

  /**
   * The next page of a walk. Where one has nothing due, the walk jumps to the due keys behind it: a million rows may wait
   * there for tomorrow. It asks for the oldest due rows, which may all be of one busy key. So each walk that jumps also looks
   * at one page of what walks jump over.
   */
  private async walkOn(cell: Cell, after: string, now: Date, isFree: (key: string) => boolean): Promise<Read> {
    const hasDue = ({ rows }: Read): boolean => rows.some(({ next_run_at }) => next_run_at <= now);
    const read = await this.readBehind(cell, after);
    const last = (cell.walk = endOf(read));
    if (last === undefined || hasDue(read)) return read;
    const { batch_size } = this.config.fast_lane;
    const { keys } = await findDueKeys(this.collections, cell.id, now, batch_size);
    const mayBeMore = keys.length === batch_size;
    const free = [...new Set(keys)].filter(isFree);
    const behind = free.filter((key) => isBehind(key, last));
    if (behind.length === 0) {
      if (!cell.walkProgress || (mayBeMore && free.length === 0)) return read; // the oldest due rows cannot run: look at all
      cell.walk = undefined; // they are of keys that had their page: the next walk begins with them
    }
    if (mayBeMore && !cell.lookedFar) {
      cell.lookedFar = true;
      const far = await this.readBehind(cell, cell.far);
      if (hasDue(far)) return far;
    }
    if (behind.length === 0) return { rows: [], full: false };
    const jumped = await this.read(cell, { keys: behind });
    cell.walk = endOf(jumped);
    return jumped;
  }

  /** The page behind this key. If `far` stands on it, `far` moves to its end. */
  private async readBehind(cell: Cell, after: string): Promise<Read> {
    const read = await this.read(cell, { after });
    const end = endOf(read);
    const passes = !isBehind(after, cell.far) && (end === undefined || isBehind(end, cell.far));
    if (passes) cell.far = end ?? '';
    return read;
  }

  private async read(cell: Cell, range: ReadRange): Promise<Read> {
    const rows = await readOrdered(this.collections, cell.id, range, cell.pageSize);
    const bytes = rows.reduce((sum, row) => sum + row.bytes, 0);
    const next = this.config.max_payload_bytes + ROW_BYTES;
    const cut = rows.length > 0 && bytes > Math.min(MAYBE_CUT_BYTES, MOST_ANSWER_BYTES - next);
    const full = rows.length === cell.pageSize || cut;
    if (rows.length > 0) cell.pageSize = this.pageSizeFor(bytes / rows.length);
    return { rows, full };
  }

  private async plan(
    cell: Cell,
    { rows, full }: Read,
    now: Date,
    { locked, walked }: { locked: ReadonlySet<string>; walked: boolean },
  ): Promise<Page> {
    const { sequences, held } = planPage(await this.withDeadHeads(cell, rows, now), now, full);
    const free = sequences.filter(([head]) => !locked.has(head!.order_key));
    const movable = held.filter(({ head }) => !locked.has(head.order_key));
    return { sequences: free, walked, deferred: await this.defer(cell, movable, now) };
  }

  /** A DEAD row that holds its key is a head that comes due later, each time that it is looked at. */
  private async withDeadHeads(cell: Cell, rows: readonly JobDoc[], now: Date): Promise<readonly JobDoc[]> {
    if (cell.target.after_dead !== 'block' || rows.length === 0) return rows;
    const keys = [...new Set(rows.map(({ order_key }) => order_key))];
    const heads = await findDeadHeads(this.collections, cell.id, keys);
    return withHolders(rows, heads.map((head) => ({ ...head, next_run_at: nextLook(head, now) }))); // prettier-ignore
  }

  private async defer(cell: Cell, held: readonly HeldKey<JobDoc>[], now: Date): Promise<boolean> {
    const heads = held
      .filter(({ head, may_have_due_followers }) => may_have_due_followers && cell.mayDefer(head.order_key, now))
      .map(({ head }) => head);
    if (heads.length === 0) return false;
    const { matched, locked } = await deferBehind(this.collections, heads, now);
    for (const head of locked) cell.cannotDefer(head.order_key, now);
    return matched > 0;
  }

  /** Limits a page to the bytes of two batches, so that large payloads do not fill the memory. */
  private pageSizeFor(averageBytes: number): number {
    const { batch_size, batch_bytes } = this.config.fast_lane;
    return Math.max(1, Math.min(batch_size, Math.floor((2 * batch_bytes) / Math.max(1, averageBytes))));
  }
}
