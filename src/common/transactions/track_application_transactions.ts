/**
 * Tracks the transactions that the application runs with `connection.transaction()` or `session.withTransaction()`. The
 * current transaction attempt is stored in the async context, so calls such as `enqueue` join the transaction even
 * without a `tx` argument. Otherwise, if a caller forgot to pass the session, the job would exist even after an abort.
 * That would break invariant 1 in docs/how-it-works.md.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { ClientSession, mongo } from 'mongoose';
import { stackOf, TransactionEndedError } from '../errors.js';
import { safeLog } from '../non_throwing_logger.js';
import { systemTime } from '../ports/clock.js';
import { abandon, transactionContext, drainSessionQueue, Tx, type ForeignTx } from './transaction.js';

/**
 * After a transaction attempt aborts, async code from that attempt may still run and call methods such as `enqueue`.
 * These calls are rejected. The rejection stops when this much time has passed since the whole transaction ended.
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
   * Runs `work`, then waits for any Sidelane operation (such as an enqueue) that `work` did not await. The commit
   * therefore includes these operations. If `work` fails, the operations that are still queued are rejected.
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

  /**
   * Ends this transaction attempt, so that its later writes are rejected. The driver reuses the session for a retry, so
   * these writes could otherwise become part of the next attempt.
   */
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
   * Returns the transaction that a call such as `enqueue` joins in this attempt's async context:
   * - If the attempt is open, the call joins it.
   * - If the attempt was aborted, this method throws, because a retry of the transaction repeats the work.
   * - If the attempt has committed, the result is `undefined` (no transaction).
   *
   * For an aborted attempt, the result also becomes `undefined` once the whole transaction has been over for
   * `REJECT_LEFTOVERS_MS`. This is needed because a socket that was opened during the attempt keeps the async context
   * forever. Calls from the socket's callbacks must not fail forever.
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
 * Returns the transaction for a call with an explicit `tx`. If the async context holds a transaction attempt with the
 * same session, that attempt is returned instead of `tx`. The driver reuses the session for retries, so only the
 * attempt object shows whether the caller belongs to an attempt that has already ended.
 */
export function resolveExplicitTransaction(tx: Tx | ForeignTx): Tx | ForeignTx {
  const current = transactionContext.getStore();
  if (tx instanceof Tx || current?.session !== tx.session) return tx;
  return current instanceof ApplicationAttempt ? (current.joined() ?? tx) : current;
}

const watched = new WeakSet<mongo.MongoClient>();

/**
 * Patches the client to track the application's transactions, so that calls such as `enqueue` join them without a `tx`
 * argument.
 */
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
    // If `work` commits or aborts the transaction itself, the driver reports success in both cases.
    let endedManually = false;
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
 * engine cannot tell which code belongs to the transaction. An `enqueue` without a `tx` argument therefore runs outside
 * of the transaction. The engine logs a warning the first time that this happens.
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
