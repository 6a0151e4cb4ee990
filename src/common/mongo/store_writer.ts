/**
 * Sends writes with a lock timeout. A transaction whose client was killed can keep a document locked for a minute, and
 * that must not block the rest of a batch, a lane or a heartbeat.
 *
 * The lock timeout is `maxTimeMS`, which also limits the wait for the majority. A write that times out during that wait
 * has been applied, but a failover can still roll it back, so it never counts as a success. The writer then measures
 * the replication lag, adds it to the timeout of the following writes, and sends the write again. It returns only
 * acknowledged results.
 */
import type { mongo } from 'mongoose';
import { fieldOf, RowLockedError, UnacknowledgedWriteError } from '../errors.js';
import { systemTime } from '../ports/clock.js';
import { mapLimit, WRITE_CONCURRENCY } from '../async/map_limit.js';
import { writeErrorsOf } from './write_errors.js';

const LOCK_TIMEOUT_MS = {
  /** For a document that is probably locked, if the caller can retry it later. */
  fail_fast: 200,
  /** For a write that other work waits for. Longer than a busy server needs for a batch. */
  normal: 1_000,
  /** For a single document from a batch that timed out. A large document can be slow even without a lock. */
  single: 2_000,
  /** For a background retry that blocks no other work. */
  background: 10_000,
} as const;

export type LockWait = keyof typeof LOCK_TIMEOUT_MS;

/** Options that the `send` callback must pass to the driver. */
export interface WriteOptions {
  readonly maxTimeMS: number;
}

export interface WritePolicy {
  /** Which lock timeout to use. Default: `normal`. */
  readonly wait?: LockWait | undefined;
  /** Never send the write again: it is not idempotent, or the caller would misread the result of a second one. */
  readonly once?: boolean;
}

/** `matched` can be too low after a retry, because documents that the first attempt changed may no longer match. */
export interface BatchResult<Item> {
  readonly matched: number;
  readonly locked: readonly Item[];
}

/** Must be idempotent. Returns the number of matched documents. */
type SendBatch<Item> = (items: readonly Item[], options: WriteOptions) => Promise<number>;

export interface Replication {
  isBehindRouter(): boolean;
  waitForMajority(): Promise<void>;
}

const MAX_TIME_EXPIRED = 50;
/** A healthy majority catches up within this time. */
const NORMAL_LAG_MS = 100;
/** If the replication lag exceeds this, a write is not retried, because its timestamps are out of date. */
const MAX_LAG_MS = 15_000;
/** The timeouts return to normal this long after the last slow write. */
const LAG_MEMORY_MS = 30_000;

export class StoreWriter {
  private lag = { extra_ms: 0, until: -Infinity };

  constructor(
    private readonly replication: Replication,
    private readonly now: () => number = systemTime.monotonic,
  ) {}

  /**
   * Throws `RowLockedError` after the lock timeout; some documents of the write may have been changed. Throws
   * `UnacknowledgedWriteError` if the outcome is unknown, which callers treat like a lost reply.
   */
  async write<T>(send: (options: WriteOptions) => Promise<T>, policy: WritePolicy = {}): Promise<T> {
    const started = this.now();
    const extra_ms = started < this.lag.until ? this.lag.extra_ms : 0;
    const timeout_ms = LOCK_TIMEOUT_MS[policy.wait ?? 'normal'];
    try {
      const result = await send({ maxTimeMS: timeout_ms + extra_ms });
      if (extra_ms > 0 && this.now() - started > timeout_ms) this.lag.until = this.now() + LAG_MEMORY_MS;
      return result;
    } catch (error) {
      if (fieldOf(error, 'code') !== MAX_TIME_EXPIRED) throw error;
      if (await this.wasLocked(error, extra_ms)) throw new RowLockedError('a document', { cause: error });
      const lag_ms = Math.ceil(this.now() - started);
      this.lag = { extra_ms: 2 * Math.min(lag_ms, MAX_LAG_MS), until: this.now() + LAG_MEMORY_MS };
      if (policy.once || lag_ms > MAX_LAG_MS) throw new UnacknowledgedWriteError({ cause: error });
      return this.write(send, { ...policy, once: true });
    }
  }

  /** Like `write`, but returns `undefined` for a locked document. */
  async writeUnlessLocked<T>(send: (options: WriteOptions) => Promise<T>, wait?: LockWait): Promise<T | undefined> {
    try {
      return await this.write(send, { wait });
    } catch (error) {
      if (error instanceof RowLockedError) return undefined;
      throw error;
    }
  }

  /** Writes all items with one command. Falls back to `writeEach` if that command times out on a lock. */
  async writeBatch<Item>(
    items: readonly Item[],
    send: SendBatch<Item>,
    fallback?: LockWait,
  ): Promise<BatchResult<Item>> {
    const matched = await this.writeUnlessLocked((options) => send(items, options));
    return matched === undefined ? this.writeEach(items, send, fallback) : { matched, locked: [] };
  }

  /** Writes each item with its own command, so that a locked document does not delay the others. */
  async writeEach<Item>(
    items: readonly Item[],
    send: SendBatch<Item>,
    wait: LockWait = 'single',
  ): Promise<BatchResult<Item>> {
    const result = { matched: 0, locked: [] as Item[] };
    await mapLimit(
      items,
      async (item) => {
        const matched = await this.writeUnlessLocked((options) => send([item], options), wait);
        if (matched === undefined) result.locked.push(item);
        else result.matched += matched;
      },
      WRITE_CONCURRENCY,
    );
    return result;
  }

  /**
   * Decides whether a lock or replication lag caused a timeout. Returns false only after the majority has caught up.
   *
   * A replica set reports the cause, but `mongos` often does not. Behind `mongos`, a lock is assumed unless the
   * measured lag exceeds the lag that the timeout allowed for.
   */
  private async wasLocked(error: unknown, extra_ms: number): Promise<boolean> {
    const unacknowledged = isWriteConcernTimeout(error);
    if (!unacknowledged && !this.replication.isBehindRouter()) return true;
    const started = this.now();
    await this.replication.waitForMajority();
    return !unacknowledged && this.now() - started <= extra_ms + NORMAL_LAG_MS;
  }
}

/** Whether only the wait for the majority timed out. If a statement also failed, the write was waiting for a lock. */
function isWriteConcernTimeout(error: unknown): boolean {
  const name = fieldOf(error, 'name');
  const result = fieldOf(error, 'result');
  if (name === 'MongoWriteConcernError') return fieldOf(result, 'ok') !== 0 && writeErrorsOf(result).length === 0;
  if (name !== 'MongoBulkWriteError') return false;
  const bulk = result as mongo.BulkWriteResult;
  return bulk.getWriteConcernError() !== undefined && !bulk.hasWriteErrors();
}
