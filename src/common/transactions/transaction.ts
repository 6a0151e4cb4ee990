/**
 * The only place that starts, retries or commits a Mongo transaction.
 *
 * Promises (invariant 1): what is written through a `Tx` exists if and only if the transaction committed. The driver
 * may run the callback several times, so everything that an attempt collected (hooks, queued operations) belongs to
 * that attempt's own `Tx` and dies with it. A `Tx` that has ended refuses further work: the commit would lack it.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import mongoose, { type ClientSession, type Connection, type mongo } from 'mongoose';
import { errorText, InvalidInputError, stackOf, TransactionEndedError } from '../errors.js';
import { say } from '../host_log.js';
import { systemTime } from '../ports/clock.js';
import { crashPoint } from '../ports/crash_points.js';
import { afterCommitOf, attemptOf, hookIsPendingOf, type CommitHook } from './session_hooks.js';
import { ENDS_WITHIN_MS, TransactionEnd } from './transaction_end.js';
import { limitMet } from './transaction_limits.js';
import { isTransient } from '../mongo/write_errors.js';

/** A transaction someone else commits: Mongoose's `connection.transaction()`, or a session started by hand. */
export interface ForeignTx {
  session: ClientSession;
}

export interface InTransactionOptions extends mongo.TransactionOptions {
  /**
   * How long the driver may take to commit or abort once the work has settled, in ms. Default: 150 s, about as long as
   * the driver itself repeats a commit. Ignored by a call that joins an outer transaction.
   */
  readonly endsWithinMs?: number;
}

/** Node's longest timer: a longer one would fire at once. */
const LONGEST_MS = 2 ** 31 - 1;

/** The nearest transaction around the running code: ours, or one of the host (host_transactions.ts). */
export const ambient = new AsyncLocalStorage<Tx | ForeignTx | undefined>();

/** One attempt of one transaction. */
export class Tx implements ForeignTx {
  private readonly hooks: CommitHook[] = [];
  private ended = false;
  private doom: { error: unknown } | undefined;
  /** @internal The work aborted or committed the session itself. */
  endedByHand = false;
  private readonly begun = systemTime.monotonic();
  /** Check for existing dedupe keys before inserting. Set after the first attempt, and if the host owns the transaction. */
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

  /** @deprecated Use `careful`. True if an earlier attempt was aborted, or may have been in a transaction of the host. */
  get again(): boolean {
    return this.careful;
  }

  get open(): boolean {
    return !this.ended;
  }

  /** @internal */
  get ageMs(): number {
    return systemTime.monotonic() - this.begun;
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

  assertOpen(): void {
    if (this.ended) throw new TransactionEndedError();
  }

  /** Makes the commit fail with this error, even if the caller catches it: the transaction lacks a write. */
  failWith(error: unknown): void {
    this.doom ??= { error };
  }

  /** @internal What the commit will fail with. */
  get doomedBy(): { error: unknown } | undefined {
    return this.doom;
  }

  /**
   * @internal The error that the driver shall see. A write conflict comes before the error that the work made of it:
   * the driver runs the work again only for the conflict itself.
   */
  causeOf(error: unknown): unknown {
    return this.doom && isTransient(this.doom.error) ? this.doom.error : error;
  }

  /** @internal Waits for operations the caller forgot to await, then closes the attempt to further work. */
  async finish(): Promise<void> {
    await emptied(this.session, () => (this.ended = true));
    if (this.doom) throw this.doom.error;
    this.endedByHand = !this.session.inTransaction();
  }

  /** @internal The attempt has committed or aborted. */
  end(): void {
    this.ended = true;
  }

  /**
   * @internal Called when the work failed, before the driver aborts. A command that reaches an aborted session is sent
   * outside of the transaction, or within the next attempt: so queued operations are refused, and the running one is
   * awaited.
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

/** A transaction that the host runs itself (host_transactions.ts). */
interface HostTx extends ForeignTx {
  joined(): ForeignTx | undefined;
  /** It ends with the attempt, and the attempt fails with it. */
  adopt(part: Tx): void;
}

/**
 * Runs `work` in one transaction, and its after-commit hooks afterwards. Inside another `inTransaction` on the same
 * connection, or the host's `connection.transaction()`, it joins the outer transaction: an error of `work` then makes the
 * outer one fail too, since half of it is missing. `work` may run more than once (transient conflicts), so it must not keep state outside of itself.
 *
 * Throws `TransactionEndedError` when the calling code has outlived its own transaction. Throws `CommitUnknownError`
 * when the connection broke during the commit, or no answer came within `endsWithinMs`: the work may have been
 * committed, but no hook runs. Look for what the work wrote, by a key of its own, before doing it again. An abort
 * without an answer ends after the same time, with the error of `work`.
 */
export async function inTransaction<T>(
  connection: Connection,
  work: (tx: Tx) => Promise<T>,
  { endsWithinMs = ENDS_WITHIN_MS, ...options }: InTransactionOptions = {},
): Promise<T> {
  const around = ambient.getStore() as Tx | HostTx | undefined;
  // By client: `connection.useDb()` makes a new connection at each call, and a session reaches all databases of its client.
  if (around && clientOf(around) === connection.getClient()) {
    if (around instanceof Tx) {
      around.assertOpen(); // an aborted attempt's leftover work must not commit: the next attempt does it again
      return join(around, work);
    }
    const hosts = around.joined();
    if (hosts) return joinTransaction(connection, hosts, work);
  }

  const end = new TransactionEnd(checkedMs(endsWithinMs));
  let attempt: Tx | undefined;
  let result: T;
  try {
    const call = outsideTransaction(() =>
      connection.transaction(
        async (session) => {
          end.begin();
          attempt?.end(); // code of an aborted attempt that still runs must not write into this one
          const tx = (attempt = new Tx(session, attempt !== undefined, connection));
          return attempted(tx, work, end);
        },
        { readConcern: { level: 'snapshot' }, writeConcern: { w: 'majority' }, readPreference: 'primary', ...options },
      ),
    );
    result = (await end.of(call)) as T;
  } catch (error) {
    throw attempt ? limitMet(error, attempt.ageMs) : error;
  } finally {
    attempt?.end();
  }
  crashPoint('after_commit');
  // The driver reports a commit, but the work may have aborted: no hook may run.
  if (attempt?.endedByHand)
    throw new TransactionEndedError('The work ended its transaction itself: leave that to inTransaction().');
  if (attempt) await runHooks(attempt.takeHooks());
  return result;
}

/** One attempt of the work. When this resolves, the driver commits; when it rejects, the driver aborts. */
async function attempted<T>(tx: Tx, work: (tx: Tx) => Promise<T>, end: TransactionEnd): Promise<T> {
  let value: T;
  try {
    value = await ambient.run(tx, () => work(tx));
  } catch (error) {
    end.workFailed(tx.causeOf(error)); // first, since it starts the deadline: `abandon` may wait for a lost command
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

function checkedMs(ms: number): number {
  if (Number.isInteger(ms) && ms >= 1 && ms <= LONGEST_MS) return ms;
  throw new InvalidInputError(
    'invalid_options',
    `endsWithinMs: expected whole ms from 1 to ${LONGEST_MS}`,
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
 * Runs `work` as a part of a transaction that is open already, also of one that somebody else commits. Where `work` fails,
 * so does the transaction, if it is ours; the caller of another one must let the error end it.
 */
export async function joinTransaction<T>(
  connection: Connection,
  caller: Tx | ForeignTx,
  work: (tx: Tx) => Promise<T>,
): Promise<T> {
  const tx = caller instanceof Tx ? caller : new Tx(caller.session, true, connection);
  if (tx !== caller) {
    if ('adopt' in caller) (caller as unknown as HostTx).adopt(tx);
    afterCommit(caller, async () => {
      tx.end();
      await runHooks(tx.takeHooks());
    });
  }
  const result = await ambient.run(tx, () => join(tx, work));
  if (tx.doomedBy) throw tx.doomedBy.error;
  return result;
}

const clientOf = ({ session }: ForeignTx): unknown => (session as { client?: mongo.MongoClient }).client;

/** The `inTransaction` that the calling code runs in, open or already ended. */
export function ambientTx(): Tx | undefined {
  const around = ambient.getStore();
  return around instanceof Tx ? around : undefined;
}

/**
 * Runs work that must not see the transaction it was started from: hooks, handlers, loops. And whatever is opened in a
 * transaction but outlives it: timers, sockets and clients keep the context that they were opened in.
 */
export function outsideTransaction<T>(work: () => T): T {
  // Mongoose has a context of its own where its option `transactionAsyncLocalStorage` is on.
  const { transactionAsyncLocalStorage: ofMongoose } = mongoose as { transactionAsyncLocalStorage?: typeof ambient };
  // Not `exit`: below Node 24 that switches the whole storage off and on, which slows down every promise.
  return ambient.run(undefined, ofMongoose ? () => ofMongoose.run(undefined, work) : work);
}

/** Registers a hook on any transaction, ours or one that somebody else commits. */
export function afterCommit(tx: Tx | ForeignTx, hook: CommitHook): void {
  if (tx instanceof Tx) tx.afterCommit(hook);
  else afterCommitOf(tx.session, hook, runHooks);
}

/** False once the hook has run, or its attempt was aborted. */
export function hookIsPending(tx: Tx | ForeignTx, hook: CommitHook): boolean {
  return tx instanceof Tx ? tx.hasHook(hook) : hookIsPendingOf(tx.session, hook);
}

async function runHooks(hooks: CommitHook[]): Promise<void> {
  for (const hook of hooks) {
    try {
      crashPoint('before_hook');
      await outsideTransaction(hook);
      crashPoint('after_hook');
    } catch (error) {
      // The transaction HAS committed: an error here must never look like a failed transaction.
      say('error', `after-commit hook failed: ${errorText(error)}`, stackOf(error));
    }
  }
}

/**
 * A session carries one operation at a time: with two at once (a `Promise.all` in user code) the driver may send the
 * second before the first has opened the transaction, which then lacks the second. So each session has a queue.
 */
const queues = new WeakMap<ClientSession, Promise<unknown>>();

/** Attempts of a host whose work has failed; the driver has yet to abort them. */
const abandoned = new WeakSet<object>();

/** Refuses what is queued on a host's session, and waits for the operation that runs. */
export async function abandon(session: ClientSession): Promise<void> {
  abandoned.add(attemptOf(session) ?? session);
  await queues.get(session);
}

/** Closes in the same turn that found the queue unchanged: what is queued in between would run beside the commit. */
export async function emptied(session: ClientSession, close: () => void): Promise<void> {
  let last: Promise<unknown> | undefined;
  while (last !== queues.get(session)) await (last = queues.get(session));
  close();
}

export function queueOnSession<T>(session: ClientSession, operation: () => Promise<T>): Promise<T> {
  const before = queues.get(session) ?? Promise.resolve();
  const run = before.then(operation, operation);
  queues.set(
    session,
    run.catch(() => undefined),
  );
  return run;
}

/** As `queueOnSession`, but refuses an operation whose transaction is over by the time its turn comes. */
export function queueInTransaction<T>(tx: Tx | ForeignTx, operation: () => Promise<T>): Promise<T> {
  const { session } = tx;
  const attempt = attemptOf(session);
  return queueOnSession(session, () => {
    if (tx instanceof Tx) tx.assertOpen();
    else if (!attempt || attemptOf(session) !== attempt || abandoned.has(attempt)) throw new TransactionEndedError();
    return operation();
  });
}
