/**
 * Sends writes with a lock timeout. A transaction whose client was killed can keep a document locked for a minute, and
 * that must not block the rest of a batch, a lane or a heartbeat.
 *
 * The lock timeout is `maxTimeMS`, which also limits the wait for a majority to acknowledge the write. A write that
 * times out during that wait has been applied, but a failover can still roll it back, so it never counts as a success.
 * The writer then measures the replication lag, extends the timeout of the following writes to allow for that lag, and
 * sends the write again. The writer returns only acknowledged results.
 */
import type { mongo } from 'mongoose';
import { fieldOf, RowLockedError, UnacknowledgedWriteError } from '../errors.js';
import { systemTime } from '../ports/clock.js';
import { mapLimit, WRITE_CONCURRENCY } from '../async/map_limit.js';
import { writeErrorsOf } from './driver_errors.js';

const LOCK_TIMEOUT_MS = {
  /** Lock timeout for a write that the caller can retry later, to a document that is probably locked. */
  fail_fast: 200,
  /** Lock timeout for a write that other work waits for. It leaves a busy server enough time to write a batch. */
  normal: 1_000,
  /**
   * Lock timeout for writing one document alone, after its batch timed out. It is longer because writing a large
   * document can be slow even without a lock.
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
   * If true, the write is never resent after a timeout. Set it if the write is not idempotent, or if the result of a
   * second attempt would mislead the caller.
   */
  readonly once?: boolean;
}

/**
 * The result of a batch write: the number of matched documents, and the items whose documents were locked. `matched`
 * can be too low after a retry, because documents that the first attempt changed may no longer match.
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
/**
 * If the replication lag exceeds this limit, a write is not retried, because the times that it would store are out of
 * date.
 */
const MAX_LAG_MS = 15_000;
/** Write timeouts that were extended for replication lag return to normal this long after the last slow write. */
const LAG_MEMORY_MS = 30_000;

export class StoreWriter {
  private lag = { extra_ms: 0, until: -Infinity };

  constructor(
    private readonly replication: Replication,
    private readonly now: () => number = systemTime.monotonic,
  ) {}

  /**
   * Runs `send` with a lock timeout. Throws `RowLockedError` if a document stays locked; the write may still have
   * changed other documents. Throws `UnacknowledgedWriteError` if the outcome is unknown. Callers treat that error like
   * a lost reply.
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
   * Returns true if a lock caused the write's timeout, and false if replication lag did. Before it returns false, it
   * waits for a majority to catch up.
   *
   * The error from a replica set shows the cause, but the error from `mongos` often does not. So behind `mongos`, this
   * method measures the lag. It assumes a lock unless the lag is more than the timeout already allowed for.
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
 * Whether the write was applied and only the wait for a majority timed out. If the error also reports a failed
 * operation, the write was waiting for a lock instead.
 */
function isWriteConcernTimeout(error: unknown): boolean {
  const name = fieldOf(error, 'name');
  const result = fieldOf(error, 'result');
  if (name === 'MongoWriteConcernError') return fieldOf(result, 'ok') !== 0 && writeErrorsOf(result).length === 0;
  if (name !== 'MongoBulkWriteError') return false;
  const bulk = result as mongo.BulkWriteResult;
  return bulk.getWriteConcernError() !== undefined && !bulk.hasWriteErrors();
}
