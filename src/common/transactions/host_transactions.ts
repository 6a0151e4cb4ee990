/**
 * Transactions that the host runs itself, with `connection.transaction()` or `session.withTransaction()`. Whoever forgets
 * to pass the session on would leave a job behind when such a transaction aborts (invariant 1). So their attempts stand
 * in the context of their work, as those of `inTransaction` do, and calls without a `tx` join them.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { ClientSession, mongo } from 'mongoose';
import { stackOf, TransactionEndedError } from '../errors.js';
import { say } from '../host_log.js';
import { systemTime } from '../ports/clock.js';
import { abandon, ambient, emptied, Tx, type ForeignTx } from './transaction.js';

/** For so long after a transaction has failed for good, what it left running is refused. */
const LEFT_RUNNING_MS = 2 * 60_000;

class HostAttempt implements ForeignTx {
  private state: 'open' | 'ended' | 'committed' = 'open';
  private readonly parts: Tx[] = [];

  /** `over`: when the last attempt of its transaction had ended. */
  constructor(
    readonly session: ClientSession,
    private readonly over: { at?: number },
  ) {}

  /** What the work forgot to await is part of the commit, or refused when the work fails. */
  async run<T>(work: () => Promise<T>): Promise<T> {
    try {
      const value = await ambient.run(this, work);
      await emptied(this.session, () => this.end());
      // Of a part that failed, half is missing, also where the host swallows its error.
      for (const { doomedBy } of this.parts) if (doomedBy) throw doomedBy.error;
      return value;
    } catch (error) {
      this.end();
      await abandon(this.session);
      throw error;
    }
  }

  /** From here on its code must not write: the driver may run the next attempt on the same session. */
  private end(): void {
    this.state = 'ended';
    for (const part of this.parts) part.end();
  }

  adopt(part: Tx): void {
    this.parts.push(part);
  }

  committed(): void {
    this.state = 'committed';
  }

  /**
   * What a call in this context joins. What an aborted attempt left running is refused, since the next attempt does it again.
   * Once all is over, nothing: a socket that was opened in the transaction keeps its context for ever.
   */
  joined(): ForeignTx | undefined {
    const mayBeLeft = systemTime.monotonic() - (this.over.at ?? Infinity) < LEFT_RUNNING_MS;
    if (this.state === 'ended' && mayBeLeft) throw new TransactionEndedError();
    return this.state === 'open' ? this : undefined;
  }
}

/** What a call without a `tx` joins: the nearest transaction that it runs in, ours or the host's. */
export function joinedTransaction(): Tx | ForeignTx | undefined {
  const around = ambient.getStore();
  if (!around) tellOfBeside();
  return around instanceof HostAttempt ? around.joined() : around;
}

/**
 * What a call with this `tx` joins. Where it names the session of the transaction that it runs in, that one knows what the
 * session does not: whether the attempt that the call belongs to is over, and another one has begun.
 */
export function namedTransaction(tx: Tx | ForeignTx): Tx | ForeignTx {
  const around = ambient.getStore();
  if (tx instanceof Tx || around?.session !== tx.session) return tx;
  return around instanceof HostAttempt ? (around.joined() ?? tx) : around;
}

const watched = new WeakSet<mongo.MongoClient>();

/** From now on, calls without a `tx` join the transactions that the host runs through this client. */
export function watchTransactions(client: mongo.MongoClient): void {
  if (watched.has(client)) return;
  watched.add(client);
  const start = client.startSession.bind(client);
  client.startSession = (options) => {
    const session = start(options);
    if (session.explicit) watchSession(session); // the driver's own sessions, one per command, run no transactions
    return session;
  };
}

function watchSession(session: ClientSession): void {
  const start = session.startTransaction.bind(session);
  const run = session.withTransaction.bind(session);
  let running = false;
  session.startTransaction = (options) => {
    start(options);
    if (!running) begunByHand.enterWith(session);
  };
  session.withTransaction = async (work, options) => {
    const over: { at?: number } = {};
    let attempt: HostAttempt | undefined;
    let endedByHand = false; // then the driver reports a success, too
    running = true;
    try {
      const result = await run(async (own) => {
        attempt = new HostAttempt(own, over);
        const value = await attempt.run(() => work(own));
        endedByHand = !own.inTransaction();
        return value;
      }, options);
      if (!endedByHand) attempt?.committed();
      return result;
    } finally {
      running = false;
      over.at = systemTime.monotonic();
    }
  };
}

/**
 * The session on which the code around a call has begun a transaction by hand. Nobody knows where the code of such a
 * transaction ends, so a call does not join it by itself: it only says so, once.
 */
const begunByHand = new AsyncLocalStorage<ClientSession>();
const BESIDE =
  'a job was enqueued beside a transaction that startTransaction() had begun, not in it: it stays even if that one aborts. Pass `{ session }` as its `tx`, or `null` if that is meant. Told once';
let told = false;

function tellOfBeside(): void {
  if (told || !begunByHand.getStore()?.inTransaction()) return;
  told = true;
  say('warn', BESIDE, stackOf(new Error(BESIDE)));
}
