/**
 * A transaction's writes and hooks take effect if and only if it commits (invariant 1). These tests use a real
 * database.
 */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import mongoose, { type ClientSession, type Connection } from 'mongoose';
import { TransactionEndedError } from '../../../src/common/errors.js';
import { systemTime } from '../../../src/common/ports/clock.js';
import {
  afterCommit,
  ambientTx,
  inTransaction,
  queueOnSession,
  type Tx,
} from '../../../src/common/transactions/transaction.js';
import { testDatabase } from '../../../src/testing/test_database.js';

const dbName = testDatabase().name;
let connection: Connection;
/** The after-commit hooks that have run, in order. */
let ran: string[];
let logged: string[];

const connect = (): Promise<Connection> => mongoose.createConnection(process.env['MONGO_URI']!, { dbName }).asPromise();
const docs = () => connection.collection<{ name: string; n: number }>('rows');
const insert = (name: string, session: ClientSession) => docs().insertOne({ name, n: 0 }, { session });
/** Returns the names of the committed documents. */
const visible = async (): Promise<string[]> =>
  (await docs().find().sort({ name: 1 }).toArray()).map(({ name }) => name);

const TRANSIENT = 'TransientTransactionError';

function serverError(label?: string, kind: object = { code: 999 }): Error {
  const error = new mongoose.mongo.MongoServerError({ message: 'simulated failure of the server', ...kind });
  if (label) error.addErrorLabel(label);
  return error;
}

/** A promise that the test resolves with `open`. It simulates work that a caller forgot to await. */
function gate(): { open: () => void; opened: Promise<void> } {
  let open!: () => void;
  const opened = new Promise<void>((resolve) => (open = resolve));
  return { open, opened };
}

beforeAll(async () => {
  connection = await connect();
  await connection.createCollection('rows');
  const silent = (): void => undefined;
  Logger.overrideLogger({ log: silent, warn: silent, error: (message: string) => void logged.push(message) });
});
beforeEach(async () => {
  ran = [];
  logged = [];
  await docs().deleteMany({});
});
afterAll(async () => {
  await connection.dropDatabase();
  await connection.close();
});

describe('a transaction that commits', () => {
  it('runs its hooks in order, after its writes are visible and before it returns', async () => {
    const value = await inTransaction(connection, async (tx) => {
      await insert('a', tx.session);
      tx.afterCommit(async () => void ran.push(`first sees ${(await visible()).join()}`));
      afterCommit(tx, () => void ran.push('second'));
      expect(await visible()).toEqual([]);
      return 'result';
    });
    expect(value).toBe('result');
    expect(ran).toEqual(['first sees a', 'second']);
  });

  it('logs failing hooks without throwing, and runs the remaining hooks', async () => {
    await inTransaction(connection, async (tx) => {
      await insert('a', tx.session);
      tx.afterCommit(() => {
        throw new Error('threw');
      });
      tx.afterCommit(() => Promise.reject(new Error('rejected')));
      tx.afterCommit(() => void ran.push('last'));
    });
    expect(ran).toEqual(['last']);
    expect(logged).toEqual(['after-commit hook failed: threw', 'after-commit hook failed: rejected']);
    expect(await visible()).toEqual(['a']);
  });
});

describe('a transaction that fails', () => {
  it('runs no hook and writes nothing if its callback throws', async () => {
    const work = inTransaction(connection, async (tx) => {
      await insert('a', tx.session);
      tx.afterCommit(() => void ran.push('hook'));
      throw new Error('business said no');
    });
    await expect(work).rejects.toThrow('business said no');
    expect(ran).toEqual([]);
    expect(await visible()).toEqual([]);
  });

  it('runs no hook when the commit itself fails', async () => {
    const work = inTransaction(connection, async (tx) => {
      await insert('a', tx.session);
      tx.afterCommit(() => void ran.push('hook'));
      tx.session.commitTransaction = () => Promise.reject(serverError());
    });
    await expect(work).rejects.toThrow('simulated failure');
    expect(ran).toEqual([]);
  });
});

describe('a transaction whose callback runs twice', () => {
  it('runs only the hooks of the second attempt, after a transient error', async () => {
    let attempts = 0;
    await inTransaction(connection, async (tx) => {
      const attempt = ++attempts;
      await insert(`attempt ${attempt}`, tx.session);
      tx.afterCommit(() => void ran.push(`hook ${attempt}`));
      if (attempt === 1) throw serverError('TransientTransactionError');
    });
    expect(attempts).toBe(2);
    expect(ran).toEqual(['hook 2']);
    expect(await visible()).toEqual(['attempt 2']);
  });

  it('runs only the hooks of the second attempt, after a real write conflict', async () => {
    await docs().insertOne({ name: 'shared', n: 0 });
    let attempts = 0;
    await inTransaction(connection, async (tx) => {
      const attempt = ++attempts;
      tx.afterCommit(() => void ran.push(`hook ${attempt}`));
      await docs().findOne({ name: 'shared' }, { session: tx.session });
      // Write the document outside of the transaction, after this attempt's snapshot was taken.
      if (attempt === 1) await docs().updateOne({ name: 'shared' }, { $inc: { n: 10 } });
      await docs().updateOne({ name: 'shared' }, { $inc: { n: 1 } }, { session: tx.session });
    });
    expect(attempts).toBe(2);
    expect(ran).toEqual(['hook 2']);
    expect(await docs().findOne({ name: 'shared' })).toMatchObject({ n: 11 });
  });

  it('rejects leftover work of the first attempt during the second attempt', async () => {
    let first: Tx | undefined;
    await inTransaction(connection, async (tx) => {
      await insert('a', tx.session);
      if (!first) {
        first = tx;
        throw serverError('TransientTransactionError');
      }
      expect(() => first!.afterCommit(() => void ran.push('stray'))).toThrow(TransactionEndedError);
      expect(tx.open).toBe(true);
    });
    expect(ran).toEqual([]);
  });
});

describe('a transaction that exceeds a MongoDB limit', () => {
  let extraAgeMs = 0;
  let runs = 0;
  const now = systemTime.monotonic;
  beforeEach(() => {
    extraAgeMs = runs = 0;
    jest.spyOn(systemTime, 'monotonic').mockImplementation(() => now() + extraAgeMs);
  });
  afterEach(() => void jest.restoreAllMocks());

  const aborted = (): Error => serverError(TRANSIENT, { code: 251, codeName: 'NoSuchTransaction' });
  const failCommitAfter = (seconds: number, failure: Error): Promise<unknown> =>
    inTransaction(connection, async ({ session }) => {
      await insert('a', session);
      extraAgeMs += seconds * 1_000;
      // Simulate a driver that gives up after retrying the commit for two minutes. It then throws the last error.
      session.commitTransaction = async () => {
        await session.abortTransaction();
        throw Object.assign(failure, { hasErrorLabel: () => false });
      };
    });

  it('throws transaction_too_long with advice if it was open too long', async () => {
    await expect(failCommitAfter(61, aborted())).rejects.toMatchObject({
      name: 'TransactionLimitError',
      code: 'transaction_too_long',
      message: expect.stringMatching(/open for 6\d s.* slow work before the transaction/),
    });
    await expect(failCommitAfter(50, aborted())).rejects.toMatchObject({ code: 251 });
    expect(await visible()).toEqual([]);
  });

  it('throws transaction_too_large if it is too large', async () => {
    const large = serverError(undefined, { code: 257, codeName: 'TransactionTooLarge' });
    await expect(failCommitAfter(1, large)).rejects.toMatchObject({ code: 'transaction_too_large', cause: large });
  });

  it('is retried after it expires, because the process may only have stalled', async () => {
    await inTransaction(connection, async ({ session }) => {
      await insert('a', session);
      if (++runs > 1) return;
      extraAgeMs += 61_000;
      throw aborted();
    });
    expect([runs, await visible()]).toEqual([2, ['a']]);
  });
});

describe('the transaction in the async context', () => {
  it('is visible in nested calls, but not in hooks or after the commit', async () => {
    const seen: Record<string, Tx | undefined> = {};
    const transaction = await inTransaction(connection, async (tx) => {
      seen['inside'] = ambientTx();
      await insert('a', tx.session);
      await (async () => void (seen['deep'] = ambientTx()))();
      tx.afterCommit(async () => {
        seen['hook'] = ambientTx();
        await Promise.resolve();
        seen['hook, later'] = ambientTx();
      });
      return tx;
    });
    expect(seen['inside']).toBe(transaction);
    expect(seen['deep']).toBe(transaction);
    expect(seen).toMatchObject({ hook: undefined, 'hook, later': undefined });
    expect(ambientTx()).toBeUndefined();
  });

  it('is not joined by a transaction that a hook starts', async () => {
    await inTransaction(connection, async (outer) => {
      await insert('a', outer.session);
      outer.afterCommit(() =>
        inTransaction(connection, async (own) => {
          expect(own).not.toBe(outer);
          await insert('b', own.session);
        }),
      );
    });
    expect(logged).toEqual([]);
    expect(await visible()).toEqual(['a', 'b']);
  });
});

describe('a nested transaction', () => {
  it('joins the outer transaction and runs its hooks after the outer commit', async () => {
    await inTransaction(connection, async (outer) => {
      const inner = await inTransaction(connection, async (tx) => {
        await insert('inner', tx.session);
        tx.afterCommit(() => void ran.push('inner'));
        return tx;
      });
      expect(inner).toBe(outer);
      expect(ran).toEqual([]);
      expect(await visible()).toEqual([]);
      await insert('outer', outer.session);
      outer.afterCommit(() => void ran.push('outer'));
    });
    expect(ran).toEqual(['inner', 'outer']);
    expect(await visible()).toEqual(['inner', 'outer']);
  });

  it('fails the outer transaction even if its error is caught', async () => {
    const work = inTransaction(connection, async (outer) => {
      outer.afterCommit(() => void ran.push('hook'));
      await insert('outer', outer.session);
      await inTransaction(connection, () => Promise.reject(new Error('inner failed'))).catch(() => undefined);
    });
    await expect(work).rejects.toThrow('inner failed');
    expect(ran).toEqual([]);
    expect(await visible()).toEqual([]);
  });

  it('retries the outer transaction after a transient error, even if the error is caught', async () => {
    let attempts = 0;
    await inTransaction(connection, async (outer) => {
      const attempt = ++attempts;
      await insert(`attempt ${attempt}`, outer.session);
      const inner = async (): Promise<void> => {
        if (attempt === 1) throw serverError('TransientTransactionError');
      };
      await inTransaction(connection, inner).catch(() => undefined);
    });
    expect(attempts).toBe(2);
    expect(await visible()).toEqual(['attempt 2']);
  });

  it('joins the outer transaction through a `useDb` connection of the same client', async () => {
    const tenant = (): Connection => connection.useDb(connection.name);
    const work = inTransaction(tenant(), async () => {
      await inTransaction(tenant(), (tx) => insert('inner', tx.session));
      throw new Error('abort');
    });
    await expect(work).rejects.toThrow('abort');
    expect(await visible()).toEqual([]);
  });

  it('commits independently on another connection, even if the outer transaction aborts', async () => {
    const other = await connect();
    try {
      const work = inTransaction(connection, async (outer) => {
        await insert('outer', outer.session);
        await inTransaction(other, async (tx) => {
          expect(tx).not.toBe(outer);
          await other.collection('rows').insertOne({ name: 'other', n: 0 }, { session: tx.session });
        });
        throw new Error('abort');
      });
      await expect(work).rejects.toThrow('abort');
      expect(await visible()).toEqual(['other']);
    } finally {
      await other.close();
    }
  });
});

describe('work that the callback did not await', () => {
  it.each(['commit', 'abort'])('is rejected after the %s', async (end) => {
    const { open, opened } = gate();
    let straggler!: Promise<void>;
    const work = inTransaction(connection, async (tx) => {
      await insert('a', tx.session);
      straggler = opened.then(() => ambientTx()!.afterCommit(() => void ran.push('stray')));
      straggler.catch(() => undefined);
      if (end === 'abort') throw new Error('abort');
    });
    await work.catch(() => undefined);
    open();
    await expect(straggler).rejects.toThrow(TransactionEndedError);
    expect(ran).toEqual([]);
  });

  it('is included in the commit if it was queued in time', async () => {
    await inTransaction(connection, async (tx) => {
      void queueOnSession(tx.session, () => insert('a', tx.session));
      void queueOnSession(tx.session, () => insert('b', tx.session));
    });
    expect(await visible()).toEqual(['a', 'b']);
  });
});

describe('operations queued on a session', () => {
  const both = ({ session }: Tx) =>
    Promise.all(['a', 'b'].map((name) => queueOnSession(session, () => insert(name, session))));

  it('commit together if they were started concurrently', async () => {
    await inTransaction(connection, async (tx) => {
      await both(tx);
      expect(await visible()).toEqual([]);
    });
    expect(await visible()).toEqual(['a', 'b']);
  });

  it('roll back together if they were started concurrently', async () => {
    const work = inTransaction(connection, async (tx) => {
      await both(tx);
      throw new Error('abort');
    });
    await expect(work).rejects.toThrow('abort');
    expect(await visible()).toEqual([]);
  });

  it('run sequentially in order, even after one fails', async () => {
    const session = await connection.startSession();
    const { open, opened } = gate();
    const first = queueOnSession(session, async () => {
      await opened;
      ran.push('first');
      throw new Error('first failed');
    });
    const second = queueOnSession(session, async () => ran.push('second'));
    open();
    await expect(first).rejects.toThrow('first failed');
    await second;
    expect(ran).toEqual(['first', 'second']);
    await session.endSession();
  });
});

describe('hooks on a transaction that the application commits', () => {
  it('run after the commit of connection.transaction(), and only then', async () => {
    await connection.transaction(async (session) => {
      await insert('a', session);
      afterCommit({ session }, async () => void ran.push(`sees ${(await visible()).join()}`));
      afterCommit({ session }, () => void ran.push('second'));
      expect(ran).toEqual([]);
    });
    expect(ran).toEqual(['sees a', 'second']);
  });

  it('do not run when it aborts', async () => {
    const work = connection.transaction(async (session) => {
      await insert('a', session);
      afterCommit({ session }, () => void ran.push('hook'));
      throw new Error('abort');
    });
    await expect(work).rejects.toThrow('abort');
    expect(ran).toEqual([]);
  });

  it('run only for the second attempt if the first attempt aborts', async () => {
    let attempts = 0;
    await connection.transaction(async (session) => {
      const attempt = ++attempts;
      await insert(`attempt ${attempt}`, session);
      afterCommit({ session }, () => void ran.push(`hook ${attempt}`));
      if (attempt === 1) throw serverError('TransientTransactionError');
    });
    expect(ran).toEqual(['hook 2']);
    expect(await visible()).toEqual(['attempt 2']);
  });

  it('run only for the second attempt if the first commit fails', async () => {
    let attempts = 0;
    await connection.transaction(async (session) => {
      const attempt = ++attempts;
      if (attempt === 1) {
        const [abort, commit] = [session.abortTransaction.bind(session), session.commitTransaction.bind(session)];
        session.commitTransaction = async () => {
          if (attempts > 1) return commit();
          await abort();
          throw serverError('TransientTransactionError');
        };
      }
      await insert(`attempt ${attempt}`, session);
      afterCommit({ session }, () => void ran.push(`hook ${attempt}`));
    });
    expect(ran).toEqual(['hook 2']);
    expect(await visible()).toEqual(['attempt 2']);
  });

  it('run once if commitTransaction() is called twice', async () => {
    const session = await connection.startSession();
    session.startTransaction();
    await insert('a', session);
    afterCommit({ session }, () => void ran.push('hook'));
    await session.commitTransaction();
    await session.commitTransaction();
    await session.endSession();
    expect(ran).toEqual(['hook']);
  });

  it('run outside of an enclosing transaction', async () => {
    await inTransaction(connection, async (outer) => {
      await connection.transaction(async (session) => {
        await insert('a', session);
        afterCommit({ session }, () => void ran.push(ambientTx() ? 'inside' : 'outside'));
      });
      expect(ambientTx()).toBe(outer);
    });
    expect(ran).toEqual(['outside']);
  });

  it('run once if the driver retries the commit after a lost reply', async () => {
    let commits = 0;
    await connection.transaction(async (session) => {
      const commit = session.commitTransaction.bind(session);
      session.commitTransaction = async () => {
        await commit();
        if (++commits === 1) throw serverError('UnknownTransactionCommitResult');
      };
      await insert('a', session);
      afterCommit({ session }, () => void ran.push('hook'));
    });
    expect(commits).toBe(2);
    expect(ran).toEqual(['hook']);
    expect(await visible()).toEqual(['a']);
  });

  it('log their errors without failing the commit', async () => {
    await connection.transaction(async (session) => {
      await insert('a', session);
      afterCommit({ session }, () => Promise.reject(new Error('hook failed')));
    });
    expect(logged).toEqual(['after-commit hook failed: hook failed']);
    expect(await visible()).toEqual(['a']);
  });

  it('run only for their own transaction if the session is reused', async () => {
    const session = await connection.startSession();
    const transact = async (name: string, end: 'commit' | 'abort'): Promise<void> => {
      session.startTransaction();
      await insert(name, session);
      afterCommit({ session }, () => void ran.push(name));
      await (end === 'commit' ? session.commitTransaction() : session.abortTransaction());
    };
    await transact('a', 'commit');
    await transact('b', 'abort');
    await transact('c', 'commit');
    await session.endSession();
    expect(ran).toEqual(['a', 'c']);
    expect(await visible()).toEqual(['a', 'c']);
  });

  it('do not run when the session ends without a commit', async () => {
    const session = await connection.startSession();
    session.startTransaction();
    await insert('a', session);
    afterCommit({ session }, () => void ran.push('hook'));
    await session.endSession();
    expect(ran).toEqual([]);
    expect(await visible()).toEqual([]);
  });
});

describe('a callback that ends its transaction itself', () => {
  it.each(['abortTransaction', 'commitTransaction'] as const)('%s fails the call and runs no hook', async (method) => {
    const work = inTransaction(connection, async (tx) => {
      await insert('by_hand', tx.session);
      tx.afterCommit(() => void ran.push('hook'));
      await tx.session[method]();
    });
    await expect(work).rejects.toBeInstanceOf(TransactionEndedError);
    expect(ran).toEqual([]);
  });
});
