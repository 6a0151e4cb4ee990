/**
 * Recognises errors that mean "the database is away", and waits for its return. By name and code, not by class: the
 * host may have another copy of the driver.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { fieldOf } from '../errors.js';
import type { Clock } from '../ports/clock.js';

const AWAY_NAMES = new Set([
  'MongoNetworkError',
  'MongoNetworkTimeoutError',
  'MongoServerSelectionError',
  'MongooseServerSelectionError',
  'MongoPoolClearedError',
  'PoolClearedOnNetworkError',
  'MongoWaitQueueTimeoutError', // all connections of this client are in use: another client may have a free one
  'DatabaseTooSlow',
  'NoAnswerError',
  'CommitUnknownError',
  'UnacknowledgedWriteError',
  'TransactionInterruptedError',
]);

/** Unreachable, shutting down, stepping down, not the primary (any more), a shard without a primary. */
const AWAY_CODES = new Set([6, 7, 89, 91, 133, 189, 9001, 10107, 11600, 11602, 13435, 13436]);

/**
 * When a connection breaks while the driver writes a command, it throws the socket's own error. Sockets to other
 * services throw the same: an error out of user code may look like this although the database is there.
 */
const BROKEN_CALLS = new Set(['read', 'write']);
const BROKEN_CODES = new Set([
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

/** This pod has closed its connection because it is stopping: waiting is no use. */
const CLOSED_NAMES = new Set([
  'MongoClientClosedError',
  'MongoNotConnectedError',
  'MongoPoolClosedError',
  'MongoServerClosedError',
  'MongoTopologyClosedError',
]);

const MOST_CAUSES = 10;

/** True when the database could not be reached or is changing its primary: the command itself is not at fault. */
export function isDatabaseAway(error: unknown): boolean {
  const code = fieldOf(error, 'code');
  if (AWAY_NAMES.has(fieldOf(error, 'name') as string) || AWAY_CODES.has(code as number)) return true;
  return BROKEN_CALLS.has(fieldOf(error, 'syscall') as string) && BROKEN_CODES.has(code as string);
}

/** As `isDatabaseAway`, but looks at the error's causes too, and counts a connection that this pod has closed. */
export function comesOfDatabaseAway(error: unknown): boolean {
  let at = error;
  for (let depth = 0; depth < MOST_CAUSES && typeof at === 'object' && at !== null; depth++) {
    if (isDatabaseAway(at) || CLOSED_NAMES.has(fieldOf(at, 'name') as string)) return true;
    at = fieldOf(at, 'cause');
  }
  return false;
}

export interface Patience {
  readonly clock: Pick<Clock, 'monotonic'>;
  /** No attempt begins later than this, in ms. */
  readonly forMs: number;
  /** Between two attempts, in ms. */
  readonly everyMs: number;
  onAway(error: unknown, leftMs: number): void;
}

/**
 * Repeats `work` until the database is there. Only for work that may be done twice: a failed attempt may have been
 * carried out. Throws the last error when patience is over, and any other error at once.
 */
export async function untilThere<T>(work: () => Promise<T>, { clock, forMs, everyMs, onAway }: Patience): Promise<T> {
  const last = clock.monotonic() + forMs;
  for (;;) {
    try {
      return await work();
    } catch (error) {
      const left = last - clock.monotonic() - everyMs;
      if (!isDatabaseAway(error) || left < 0) throw error;
      onAway(error, left);
      await sleep(everyMs); // not a timer of `Clock`: at boot nothing else keeps the process alive
    }
  }
}
