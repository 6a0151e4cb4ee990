/**
 * Tracks the transactions that the application runs with `connection.transaction()` or `session.withTransaction()`.
 * Each attempt of a transaction is stored in the async context, so that calls such as `enqueue` join it even without a
 * `tx` argument. Otherwise a caller that forgets to pass the session would create a job that survives an abort
 * (invariant 1).
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { ClientSession, mongo } from 'mongoose';
import { stackOf, TransactionEndedError } from '../errors.js';
import { safeLog } from '../non_throwing_logger.js';
import { systemTime } from '../ports/clock.js';
import { abandon, transactionContext, drainSessionQueue, Tx, type ForeignTx } from './transaction.js';

/**
 * Async code that started in an aborted transaction attempt may still be running. Its calls, such as `enqueue`, are
 * rejected until this long after the transaction's last attempt has ended.
 */
const REJECT_LEFTOVERS_MS = 2 * 60_000;

class ApplicationAttempt implements ForeignTx {
  private state: 'open' | 'ended' | 'committed' = 'open';
  private readonly nested: Tx[] = [];

  /** `finished.at` is the monotonic time at which the transaction's last attempt ended. */
  constructor(
    readonly session: ClientSession,
    private readonly finished: { at?: number },
  ) {}

  /**
   * Runs `work`, then waits for engine writes (such as an enqueue) that `work` did not await, so that the commit
   * includes them. If `work` fails, the writes that are still queued are rejected.
   */
  async run<T>(work: () => Promise<T>): Promise<T> {
    try {
      const value = await transactionContext.run(this, work);
      await drainSessionQueue(this.session, () => this.end());
      // If a nested `inTransaction` call failed, only part of its work is done. So abort, even if the application
      // caught the error.
      for (const { failure } of this.nested) if (failure) throw failure.error;
      return value;
    } catch (error) {
      this.end();
      await abandon(this.session);
      throw error;
    }
  }

  /** Rejects further writes from this attempt, because the driver may run the next attempt on the same session. */
  private end(): void {
    this.state = 'ended';
    for (const tx of this.nested) tx.end();
  }

  adopt(tx: Tx): void {
    this.nested.push(tx);
  }

  committed(): void {
    this.state = 'committed';
  }

  /**
   * Returns the transaction to join, for a call that is made in this attempt's async context:
   * - While the attempt is open, returns the attempt.
   * - After an abort, throws, because a retry of the transaction repeats the work.
   * - After a commit, or `REJECT_LEFTOVERS_MS` after the last attempt, returns `undefined` (no transaction). A socket
   *   that was opened in the transaction keeps this context forever, and calls from its callbacks must not keep
   *   failing.
   */
  joined(): ForeignTx | undefined {
    const mayBeLeftover = systemTime.monotonic() - (this.finished.at ?? Infinity) < REJECT_LEFTOVERS_MS;
    if (this.state === 'ended' && mayBeLeftover) throw new TransactionEndedError();
    return this.state === 'open' ? this : undefined;
  }
}

/** Returns the transaction for a call without a `tx`: the innermost transaction that the calling code runs in. */
export function resolveImplicitTransaction(): Tx | ForeignTx | undefined {
  const current = transactionContext.getStore();
  if (!current) warnIfOutsideManualTransaction();
  return current instanceof ApplicationAttempt ? current.joined() : current;
}

/**
 * Returns the transaction for a call with an explicit `tx`. If the transaction attempt in the async context uses the
 * same session, that attempt is returned instead of `tx`. Retries reuse the session, so the session alone cannot show
 * that the caller's attempt has ended and a retry has started.
 */
export function resolveExplicitTransaction(tx: Tx | ForeignTx): Tx | ForeignTx {
  const current = transactionContext.getStore();
  if (tx instanceof Tx || current?.session !== tx.session) return tx;
  return current instanceof ApplicationAttempt ? (current.joined() ?? tx) : current;
}

const watched = new WeakSet<mongo.MongoClient>();

/** Patches the client, so that calls without a `tx` join the transactions that the application runs on it. */
export function watchTransactions(client: mongo.MongoClient): void {
  if (watched.has(client)) return;
  watched.add(client);
  const start = client.startSession.bind(client);
  client.startSession = (options) => {
    const session = start(options);
    if (session.explicit) watchSession(session); // implicit sessions never run transactions
    return session;
  };
}

function watchSession(session: ClientSession): void {
  const start = session.startTransaction.bind(session);
  const run = session.withTransaction.bind(session);
  let running = false;
  session.startTransaction = (options) => {
    start(options);
    if (!running) manualSession.enterWith(session);
  };
  session.withTransaction = async (work, options) => {
    const finished: { at?: number } = {};
    let attempt: ApplicationAttempt | undefined;
    let endedManually = false; // the driver also reports success if `work` ends the transaction itself
    running = true;
    try {
      const result = await run(async (attemptSession) => {
        attempt = new ApplicationAttempt(attemptSession, finished);
        const value = await attempt.run(() => work(attemptSession));
        endedManually = !attemptSession.inTransaction();
        return value;
      }, options);
      if (!endedManually) attempt?.committed();
      return result;
    } finally {
      running = false;
      finished.at = systemTime.monotonic();
    }
  };
}

/**
 * The session on which the calling code has called `startTransaction()`. Such a transaction has no callback, so the
 * engine cannot tell which code belongs to it. Calls without a `tx` therefore do not join it, and the engine logs a
 * warning for the first such call.
 */
const manualSession = new AsyncLocalStorage<ClientSession>();
const OUTSIDE_TRANSACTION_WARNING =
  'a job was enqueued outside of the transaction that startTransaction() began, so the job remains if that transaction aborts. Pass `{ session }` as `tx` to join the transaction, or `null` to stay outside. This warning is logged once';
let hasWarned = false;

function warnIfOutsideManualTransaction(): void {
  if (hasWarned || !manualSession.getStore()?.inTransaction()) return;
  hasWarned = true;
  safeLog('warn', OUTSIDE_TRANSACTION_WARNING, stackOf(new Error(OUTSIDE_TRANSACTION_WARNING)));
}
