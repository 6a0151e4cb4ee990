/**
 * Detects that the database is unavailable, and retries an operation until the database is back. Errors are matched by
 * name and code instead of by class, because the application may use another copy of the driver.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { fieldOf } from '../errors.js';
import type { Clock } from '../ports/clock.js';

const UNAVAILABLE_NAMES = new Set([
  'MongoNetworkError',
  'MongoNetworkTimeoutError',
  'MongoServerSelectionError',
  'MongooseServerSelectionError',
  'MongoPoolClearedError',
  'PoolClearedOnNetworkError',
  'MongoWaitQueueTimeoutError', // this client's connection pool is exhausted
  'DatabaseTooSlow',
  'NoAnswerError',
  'CommitUnknownError',
  'UnacknowledgedWriteError',
  'TransactionInterruptedError',
]);

/** Server error codes for: unreachable, shutting down, stepping down, not primary, and shard without a primary. */
const UNAVAILABLE_CODES = new Set([6, 7, 89, 91, 133, 189, 9001, 10107, 11600, 11602, 13435, 13436]);

/**
 * If a connection breaks while the driver sends a command, the driver throws the raw socket error. Sockets to other
 * services throw the same errors, so a socket error from user code can be mistaken for a database outage.
 */
const SOCKET_SYSCALLS = new Set(['read', 'write']);
const SOCKET_ERROR_CODES = new Set([
  'ECONNABORTED',
  'ECONNRESET',
  'EHOSTUNREACH',
  'ENETDOWN',
  'ENETRESET',
  'ENETUNREACH',
  'ENOTCONN',
  'EPIPE',
  'ETIMEDOUT',
]);

/** Errors that the driver throws after this pod has closed its MongoDB client at shutdown. A retry cannot succeed. */
const CLOSED_NAMES = new Set([
  'MongoClientClosedError',
  'MongoNotConnectedError',
  'MongoPoolClosedError',
  'MongoServerClosedError',
  'MongoTopologyClosedError',
]);

const MAX_CAUSES = 10;

/** Whether the command failed because the database is unreachable or is electing a new primary. */
export function isDatabaseUnavailable(error: unknown): boolean {
  const code = fieldOf(error, 'code');
  if (UNAVAILABLE_NAMES.has(fieldOf(error, 'name') as string) || UNAVAILABLE_CODES.has(code as number)) return true;
  return SOCKET_SYSCALLS.has(fieldOf(error, 'syscall') as string) && SOCKET_ERROR_CODES.has(code as string);
}

/**
 * Like `isDatabaseUnavailable`, but also checks the error's causes. Also returns true if the error occurred because
 * this pod has closed its MongoDB client.
 */
export function isCausedByUnavailableDatabase(error: unknown): boolean {
  let current = error;
  for (let depth = 0; depth < MAX_CAUSES && typeof current === 'object' && current !== null; depth++) {
    if (isDatabaseUnavailable(current) || CLOSED_NAMES.has(fieldOf(current, 'name') as string)) return true;
    current = fieldOf(current, 'cause');
  }
  return false;
}

export interface UnavailableRetryOptions {
  readonly clock: Pick<Clock, 'monotonic'>;
  /** Total time for all attempts, in ms. No new attempt starts after it has passed. */
  readonly timeoutMs: number;
  /** Delay between attempts, in ms. */
  readonly intervalMs: number;
  onUnavailable(error: unknown, leftMs: number): void;
}

/**
 * Retries `work` while the database is unavailable. `work` must be idempotent, because a failed attempt may have been
 * applied. If the database is still unavailable after `timeoutMs`, the last error is thrown. Other kinds of errors are
 * thrown immediately.
 */
export async function retryWhileUnavailable<T>(
  work: () => Promise<T>,
  { clock, timeoutMs, intervalMs, onUnavailable }: UnavailableRetryOptions,
): Promise<T> {
  const deadline = clock.monotonic() + timeoutMs;
  for (;;) {
    try {
      return await work();
    } catch (error) {
      const remainingMs = deadline - clock.monotonic() - intervalMs;
      if (!isDatabaseUnavailable(error) || remainingMs < 0) throw error;
      onUnavailable(error, remainingMs);
      // Use a plain timer, which keeps the process alive. With a `Clock` timer, the process would exit during startup.
      await sleep(intervalMs);
    }
  }
}
