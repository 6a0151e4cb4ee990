/**
 * All transactions that Sidelane starts, retries or commits go through this file.
 *
 * A write that uses a `Tx` is stored if and only if the transaction commits (invariant 1 in docs/how-it-works.md). The
 * driver may run the transaction's callback several times. Each run is called an attempt and has its own `Tx`. When an
 * attempt aborts, its hooks and queued operations are discarded. A `Tx` that has ended rejects new operations, because
 * they could not be part of the commit.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import mongoose, { type ClientSession, type Connection, type mongo } from 'mongoose';
import { errorText, InvalidInputError, stackOf, TransactionEndedError } from '../errors.js';
import { safeLog } from '../non_throwing_logger.js';
import { systemTime } from '../ports/clock.js';
import { crashPoint } from '../ports/crash_points.js';
import { addSessionHook, attemptOf, isSessionHookPending, type CommitHook } from './after_commit_hooks.js';
import { COMMIT_TIMEOUT_MS, CommitTimeout } from './commit_timeout.js';
import { translateLimitError } from './transaction_limit_errors.js';
import { isTransient } from '../mongo/driver_errors.js';

/**
 * A transaction that the application commits itself, from `connection.transaction()` or `session.startTransaction()`.
 */
export interface ForeignTx {
  session: ClientSession;
}

/**
 * The driver's transaction options, plus a commit timeout. Defaults: snapshot reads on the primary, majority writes.
 */
export interface InTransactionOptions extends mongo.TransactionOptions {
  /**
   * Timeout in ms for the commit or abort. It starts when the transaction's callback has finished. Default: 150 s,
   * which is about as long as the driver retries a commit. Ignored if the call joins an outer transaction.
   */
  readonly endsWithinMs?: number;
}

/** Node's timers overflow above this delay and fire immediately. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/** The innermost transaction of the running code, whether Sidelane or the application started it. */
export const transactionContext = new AsyncLocalStorage<Tx | ForeignTx | undefined>();

/** One attempt of a transaction, as passed to the callback of `inTransaction`. Pass `session` to your own queries. */
export class Tx implements ForeignTx {
  private readonly hooks: CommitHook[] = [];
  private ended = false;
  private firstFailure: { error: unknown } | undefined;
  /** @internal Whether the callback aborted or committed the session itself. */
  endedManually = false;
  private readonly startedAt = systemTime.monotonic();
  /**
   * If true, an enqueue checks for existing dedupe keys before it inserts a job. The check avoids a duplicate key
   * error, which would abort the transaction.
   *
   * True on every retry of the transaction. Also true if the application started the transaction, because the engine
   * cannot retry such a transaction.
   */
  readonly careful: boolean;
  /** @deprecated Inject the connection instead. */
  declare readonly connection: Connection;

  constructor(session: ClientSession, careful: boolean, connection?: Connection);
  /** @deprecated Get a `Tx` from `inTransaction`. */
  constructor(session: ClientSession, connection: Connection, again?: boolean);
  constructor(
    readonly session: ClientSession,
    ...rest: (boolean | Connection | undefined)[]
  ) {
    this.careful = rest.includes(true);
    // Not enumerable: a logged `Tx` should not print the whole connection.
    Object.defineProperty(this, 'connection', { value: rest.find((argument) => typeof argument === 'object') });
  }

  /** @deprecated Use `careful`. True if an earlier attempt was aborted, or if the application owns the transaction. */
  get again(): boolean {
    return this.careful;
  }

  /** Whether this attempt still accepts work. */
  get open(): boolean {
    return !this.ended;
  }

  /** @internal */
  get ageMs(): number {
    return systemTime.monotonic() - this.startedAt;
  }

  /** Runs `hook` after the commit, outside of the transaction's context. The hook's errors are logged, never thrown. */
  afterCommit(hook: CommitHook): void {
    this.assertOpen();
    this.hooks.push(hook);
  }

  /** @internal */
  hasHook(hook: CommitHook): boolean {
    return this.hooks.includes(hook);
  }

  /** Throws `TransactionEndedError` if this attempt has ended. */
  assertOpen(): void {
    if (this.ended) throw new TransactionEndedError();
  }

  /** Aborts the transaction with this error instead of committing it, even if the callback succeeds. */
  failWith(error: unknown): void {
    this.firstFailure ??= { error };
  }

  /** @internal The first error passed to `failWith`. */
  get failure(): { error: unknown } | undefined {
    return this.firstFailure;
  }

  /**
   * @internal Chooses the error to pass to the driver after the callback has failed. This is normally `error`. But if
   * `failWith` recorded a transient error, such as a write conflict, the recorded error is returned. The callback may
   * have wrapped the transient error in its own error, and the driver would then not retry the transaction.
   */
  causeOf(error: unknown): unknown {
    return this.firstFailure && isTransient(this.firstFailure.error) ? this.firstFailure.error : error;
  }

  /** @internal Waits for operations that the callback did not await. Afterwards, this `Tx` rejects new operations. */
  async finish(): Promise<void> {
    await drainSessionQueue(this.session, () => (this.ended = true));
    if (this.firstFailure) throw this.firstFailure.error;
    this.endedManually = !this.session.inTransaction();
  }

  /** @internal Called when the attempt has committed or aborted. */
  end(): void {
    this.ended = true;
  }

  /**
   * @internal Rejects the queued operations and waits for the running one. Call it after the callback fails and before
   * the driver aborts. Otherwise an operation could be sent after the abort. It would then run outside of the
   * transaction, or as part of the next attempt.
   */
  async abandon(): Promise<void> {
    this.ended = true;
    await queues.get(this.session);
  }

  /** @internal */
  takeHooks(): CommitHook[] {
    return this.hooks.splice(0);
  }
}

/** A transaction that the application runs itself (track_application_transactions.ts). */
interface ApplicationTx extends ForeignTx {
  joined(): ForeignTx | undefined;
  /** Attaches a nested `Tx`, which ends when this attempt ends. If the nested `Tx` fails, this attempt fails too. */
  adopt(nested: Tx): void;
}

/**
 * Runs `work` in a transaction, then runs the after-commit hooks. `work` is retried after transient errors, so it must
 * not change state outside of the transaction.
 *
 * A call inside another `inTransaction` or `connection.transaction()` on the same client joins that outer transaction.
 * If `work` then throws, the outer transaction fails too, even if you catch the error.
 *
 * Throws `TransactionEndedError` if the calling code belongs to a transaction that has already ended.
 *
 * Throws `CommitUnknownError` if the commit loses its connection or takes longer than `endsWithinMs`. The transaction
 * may have committed, but no hook runs. Before you retry, query by a unique key to check whether your data was stored.
 *
 * If `work` throws and the abort takes longer than `endsWithinMs`, the call stops waiting and rethrows the error.
 */
export async function inTransaction<T>(
  connection: Connection,
  work: (tx: Tx) => Promise<T>,
  { endsWithinMs = COMMIT_TIMEOUT_MS, ...options }: InTransactionOptions = {},
): Promise<T> {
  const current = transactionContext.getStore() as Tx | ApplicationTx | undefined;
  // Compare clients, not connections. Each `useDb()` call creates a connection, but a session works on all databases of
  // its client.
  if (current && clientOf(current) === connection.getClient()) {
    if (current instanceof Tx) {
      // The caller may be leftover async code from an aborted attempt of the outer transaction. Such code must not
      // write anything, because the next attempt repeats its work.
      current.assertOpen();
      return join(current, work);
    }
    const applicationTx = current.joined();
    if (applicationTx) return joinTransaction(connection, applicationTx, work);
  }

  const end = new CommitTimeout(validateTimeout(endsWithinMs));
  let attempt: Tx | undefined;
  let result: T;
  try {
    const call = outsideTransaction(() =>
      connection.transaction(
        async (session) => {
          end.begin();
          // End the previous attempt, so that its leftover async code cannot write as part of the new attempt.
          attempt?.end();
          const tx = (attempt = new Tx(session, attempt !== undefined, connection));
          return runAttempt(tx, work, end);
        },
        { readConcern: { level: 'snapshot' }, writeConcern: { w: 'majority' }, readPreference: 'primary', ...options },
      ),
    );
    result = (await end.wait(call)) as T;
  } catch (error) {
    throw attempt ? translateLimitError(error, attempt.ageMs) : error;
  } finally {
    attempt?.end();
  }
  crashPoint('after_commit');
  // If the callback ended the transaction itself, the driver reports success, even after an abort. The outcome is then
  // unknown, so the after-commit hooks must not run.
  if (attempt?.endedManually)
    throw new TransactionEndedError(
      'The callback committed or aborted its transaction itself: leave that to inTransaction().',
    );
  if (attempt) await runHooks(attempt.takeHooks());
  return result;
}

/** Runs one attempt. The driver commits if this resolves, and aborts if it rejects. */
async function runAttempt<T>(tx: Tx, work: (tx: Tx) => Promise<T>, end: CommitTimeout): Promise<T> {
  let value: T;
  try {
    value = await transactionContext.run(tx, () => work(tx));
  } catch (error) {
    // `workFailed` starts the timeout for aborting the transaction. Call it first, because `tx.abandon()` waits for the
    // running command, and that command may never get a reply.
    end.workFailed(tx.causeOf(error));
    await tx.abandon();
    throw tx.causeOf(error);
  }
  try {
    await tx.finish();
  } catch (error) {
    end.workFailed(error);
    throw error;
  }
  crashPoint('before_commit');
  end.workDone();
  return value;
}

function validateTimeout(ms: number): number {
  if (Number.isInteger(ms) && ms >= 1 && ms <= MAX_TIMER_MS) return ms;
  throw new InvalidInputError(
    'invalid_options',
    `endsWithinMs: expected a whole number of ms from 1 to ${MAX_TIMER_MS}`,
    'endsWithinMs',
  );
}

async function join<T>(outer: Tx, work: (tx: Tx) => Promise<T>): Promise<T> {
  try {
    return await work(outer);
  } catch (error) {
    outer.failWith(error);
    throw error;
  }
}

/**
 * Runs `work` inside a transaction that is already open. If `inTransaction` started that transaction, an error from
 * `work` always aborts it. If the application started the transaction, the caller must let the error propagate to cause
 * the abort.
 */
export async function joinTransaction<T>(
  connection: Connection,
  caller: Tx | ForeignTx,
  work: (tx: Tx) => Promise<T>,
): Promise<T> {
  const tx = caller instanceof Tx ? caller : new Tx(caller.session, true, connection);
  if (tx !== caller) {
    if ('adopt' in caller) (caller as unknown as ApplicationTx).adopt(tx);
    afterCommit(caller, async () => {
      tx.end();
      await runHooks(tx.takeHooks());
    });
  }
  const result = await transactionContext.run(tx, () => join(tx, work));
  if (tx.failure) throw tx.failure.error;
  return result;
}

const clientOf = ({ session }: ForeignTx): unknown => (session as { client?: mongo.MongoClient }).client;

/** Returns the `Tx` that the calling code runs in, even if that `Tx` has already ended. */
export function ambientTx(): Tx | undefined {
  const current = transactionContext.getStore();
  return current instanceof Tx ? current : undefined;
}

/**
 * Runs `work` outside of the current transaction, so that calls such as `enqueue` do not join the transaction. Use it
 * to create timers, sockets and clients that outlive the transaction. Such objects keep the async context in which they
 * were created.
 */
export function outsideTransaction<T>(work: () => T): T {
  // Mongoose has its own async context if its `transactionAsyncLocalStorage` option is on.
  const { transactionAsyncLocalStorage: mongooseContext } = mongoose as {
    transactionAsyncLocalStorage?: typeof transactionContext;
  };
  // Avoid `AsyncLocalStorage.exit()`. Before Node 24 it disables and re-enables the whole storage, which slows down
  // every promise.
  return transactionContext.run(undefined, mongooseContext ? () => mongooseContext.run(undefined, work) : work);
}

/**
 * Runs `hook` after the transaction commits, and never after an abort. Also works for a transaction that the
 * application commits itself. The hook's errors are logged, never thrown.
 */
export function afterCommit(tx: Tx | ForeignTx, hook: CommitHook): void {
  if (tx instanceof Tx) tx.afterCommit(hook);
  else addSessionHook(tx.session, hook, runHooks);
}

/** Whether the hook is still waiting for the commit. False after the hook has run or the transaction has aborted. */
export function isHookPending(tx: Tx | ForeignTx, hook: CommitHook): boolean {
  return tx instanceof Tx ? tx.hasHook(hook) : isSessionHookPending(tx.session, hook);
}

async function runHooks(hooks: CommitHook[]): Promise<void> {
  for (const hook of hooks) {
    try {
      crashPoint('before_hook');
      await outsideTransaction(hook);
      crashPoint('after_hook');
    } catch (error) {
      // The transaction has already committed. Rethrowing would make the caller think that it failed.
      safeLog('error', `after-commit hook failed: ${errorText(error)}`, stackOf(error));
    }
  }
}

/**
 * One queue per session, so that the session's operations run one at a time. If they ran concurrently (a `Promise.all`
 * in user code), the driver could send the second before the first has opened the transaction. The second operation
 * would then be missing from the transaction.
 */
const queues = new WeakMap<ClientSession, Promise<unknown>>();

/**
 * Transaction attempts whose callback has failed, and which the driver is about to abort. This set is used only for
 * transactions that the application started.
 */
const abandoned = new WeakSet<object>();

/** Rejects the operations queued on an application's session, and waits for the running operation. */
export async function abandon(session: ClientSession): Promise<void> {
  abandoned.add(attemptOf(session) ?? session);
  await queues.get(session);
}

/**
 * Waits until all operations queued on the session have finished, then calls `close` to reject new ones. There must be
 * no `await` between these two steps: an operation that was queued in that gap would race with the commit.
 */
export async function drainSessionQueue(session: ClientSession, close: () => void): Promise<void> {
  let last: Promise<unknown> | undefined;
  while (last !== queues.get(session)) await (last = queues.get(session));
  close();
}

export function queueOnSession<T>(session: ClientSession, operation: () => Promise<T>): Promise<T> {
  const previous = queues.get(session) ?? Promise.resolve();
  const run = previous.then(operation, operation);
  queues.set(
    session,
    run.catch(() => undefined),
  );
  return run;
}

/** Like `queueOnSession`, but rejects the operation if its transaction ends while the operation is queued. */
export function queueInTransaction<T>(tx: Tx | ForeignTx, operation: () => Promise<T>): Promise<T> {
  const { session } = tx;
  const attempt = attemptOf(session);
  return queueOnSession(session, () => {
    if (tx instanceof Tx) tx.assertOpen();
    else if (!attempt || attemptOf(session) !== attempt || abandoned.has(attempt)) throw new TransactionEndedError();
    return operation();
  });
}
