/**
 * Limits how long a write waits for a locked document. If a client is killed during a transaction, the transaction can
 * keep a document locked for a minute. That lock must not delay other jobs or the pod's heartbeat.
 *
 * The lock timeout is sent as `maxTimeMS`. That option also limits the wait for a majority to acknowledge the write. If
 * this second wait times out, the write has been applied, but a failover can still roll it back. The writer never
 * reports such a write as a success. It measures the replication lag, increases its timeouts to cover the lag, and
 * sends the write again.
 */
import type { mongo } from 'mongoose';
import { fieldOf, RowLockedError, UnacknowledgedWriteError } from '../errors.js';
import { systemTime } from '../ports/clock.js';
import { mapLimit, WRITE_CONCURRENCY } from '../async/map_limit.js';
import { writeErrorsOf } from './driver_errors.js';

const LOCK_TIMEOUT_MS = {
  /** Lock timeout to use if the document is probably locked and the caller can retry later. */
  fail_fast: 200,
  /** Lock timeout to use if other work waits for the write. It is long enough for a busy server to write a batch. */
  normal: 1_000,
  /**
   * Lock timeout for writing documents one by one after their batch has timed out. It is longer than `normal`, because
   * writing a large document can be slow even without a lock.
   */
  single: 2_000,
  /** Lock timeout for a background retry that blocks no other work. */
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
  /**
   * If true, the write is never resent after a timeout. Set it if the write is not idempotent. Also set it if a second
   * attempt could return a misleading result, such as "no match" because the first attempt was applied.
   */
  readonly once?: boolean;
}

/**
 * The result of a batch write: the number of matched documents, and the items whose documents were locked. After a
 * retry, `matched` can be too low: if the first attempt changed a document, that document may no longer match the
 * filter.
 */
export interface BatchResult<Item> {
  readonly matched: number;
  readonly locked: readonly Item[];
}

/** Writes `items` with one command and returns the number of matched documents. Must be idempotent. */
type SendBatch<Item> = (items: readonly Item[], options: WriteOptions) => Promise<number>;

export interface Replication {
  isBehindRouter(): boolean;
  waitForMajority(): Promise<void>;
}

const MAX_TIME_EXPIRED = 50;
/** In a healthy replica set, a majority replicates a write within this time. */
const NORMAL_LAG_MS = 100;
/** A write is not retried if the replication lag exceeds this limit. The timestamps in the write would be too old. */
const MAX_LAG_MS = 15_000;
/**
 * Replication lag makes the writer increase its timeouts. They return to normal after this time without a slow write.
 */
const LAG_MEMORY_MS = 30_000;

export class StoreWriter {
  private lag = { extra_ms: 0, until: -Infinity };

  constructor(
    private readonly replication: Replication,
    private readonly now: () => number = systemTime.monotonic,
  ) {}

  /**
   * Runs `send` with a lock timeout.
   *
   * Throws `RowLockedError` if a document stays locked. The write may still have changed other documents.
   *
   * Throws `UnacknowledgedWriteError` if a majority did not acknowledge the write. The caller must then assume that the
   * write may or may not take effect.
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
   * Finds out why a write timed out. Returns true if the cause was a lock. If the cause was replication lag, waits for
   * a majority to catch up and returns false.
   *
   * An error from a replica set shows the cause, but an error from `mongos` often does not. So behind `mongos`, this
   * method measures the lag. The write's timeout already included `extra_ms` for lag. If the measured lag is at most
   * `extra_ms` plus the normal lag, the method assumes a lock.
   */
  private async wasLocked(error: unknown, extra_ms: number): Promise<boolean> {
    const unacknowledged = isWriteConcernTimeout(error);
    if (!unacknowledged && !this.replication.isBehindRouter()) return true;
    const started = this.now();
    await this.replication.waitForMajority();
    return !unacknowledged && this.now() - started <= extra_ms + NORMAL_LAG_MS;
  }
}

/**
 * True if the server applied the write and then timed out while it waited for a majority. False if the error also
 * reports a failed operation, because that operation timed out while it waited for a lock.
 */
function isWriteConcernTimeout(error: unknown): boolean {
  const name = fieldOf(error, 'name');
  const result = fieldOf(error, 'result');
  if (name === 'MongoWriteConcernError') return fieldOf(result, 'ok') !== 0 && writeErrorsOf(result).length === 0;
  if (name !== 'MongoBulkWriteError') return false;
  const bulk = result as mongo.BulkWriteResult;
  return bulk.getWriteConcernError() !== undefined && !bulk.hasWriteErrors();
}
