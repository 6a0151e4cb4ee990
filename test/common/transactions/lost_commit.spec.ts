/**
 * Tests that a lost commit or abort command makes the transaction time out, and that no hook or retry runs afterwards.
 */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type ClientSession, type Connection } from 'mongoose';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { CommitUnknownError, InvalidInputError, TransactionEndedError } from '../../../src/common/errors.js';
import { inTransaction, queueInTransaction, type Tx } from '../../../src/common/transactions/transaction.js';
import { testDatabase } from '../../../src/testing/test_database.js';
import { abortIdleTransactions } from '../../support/abort_idle_transactions.js';
import { LostCommands } from '../../support/simulate_lost_commands.js';

const dbName = testDatabase().name;
/** A long commit timeout, for tests in which the commit must not time out, even on a busy machine. */
const LONG_TIMEOUT = { endsWithinMs: 30_000 };
const SHORT_TIMEOUT = { endsWithinMs: 100 };

describe('a transaction on a connection that loses commands', () => {
  let commands: LostCommands;
  let connection: Connection;
  let other: Connection;
  /** The after-commit hooks that have run. */
  let ran: string[];
  const unhandled: unknown[] = [];
  const record = (error: unknown): void => void unhandled.push(error);

  const open = () => mongoose.createConnection(process.env['MONGO_URI']!, { dbName, appName: dbName }).asPromise();
  const insert = (name: string, session: ClientSession) =>
    connection.collection('rows').insertOne({ name }, { session });
  /** Returns the names of the committed documents, read through a separate connection that loses no commands. */
  const visible = async (): Promise<unknown[]> =>
    (await other.collection('rows').find().sort({ name: 1 }).toArray()).map(({ name }) => name as unknown);

  async function work(tx: Tx, name = 'a'): Promise<string> {
    tx.afterCommit(() => void ran.push('hook'));
    await insert(name, tx.session);
    return 'done';
  }

  beforeAll(async () => {
    other = await open();
    await other.createCollection('rows');
    process.on('unhandledRejection', record);
  });
  beforeEach(async () => {
    ran = [];
    commands = new LostCommands();
    connection = await open();
    await other.collection('rows').deleteMany({});
  });
  afterEach(async () => {
    commands.stop();
    await connection.close(true);
    await abortIdleTransactions(dbName);
    expect(unhandled.splice(0)).toEqual([]);
  });
  afterAll(async () => {
    process.off('unhandledRejection', record);
    await other.dropDatabase();
    await other.close();
  });

  it('throws CommitUnknownError after the timeout if the commit is lost', async () => {
    commands.loseNext('commitTransaction');
    let attempt!: Tx;
    const call = inTransaction(connection, (tx) => work((attempt = tx)), SHORT_TIMEOUT);
    await expect(call).rejects.toThrow(CommitUnknownError);
    await expect(call).rejects.toMatchObject({ code: 'commit_unknown', message: expect.stringContaining('100 ms') });
    expect(attempt.open).toBe(false);
    expect(() => attempt.afterCommit(() => undefined)).toThrow(TransactionEndedError);
    expect(ran).toEqual([]);
  });

  it('throws CommitUnknownError with the cause if the connection resets during the commit', async () => {
    commands.loseNext('commitTransaction', 'reset');
    const error: unknown = await inTransaction(connection, work, LONG_TIMEOUT).catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(CommitUnknownError);
    expect(error).toMatchObject({
      code: 'commit_unknown',
      cause: { message: expect.stringMatching(/hasErrorLabel|ECONNRESET/) },
    });
    expect(ran).toEqual([]);
  });

  it('runs no hook if the commit succeeds after the timeout', async () => {
    const held = commands.loseNext('commitTransaction', 'hold');
    let sessionEnded!: Promise<unknown>;
    const observed = (tx: Tx): Promise<string> => {
      sessionEnded = once(tx.session, 'ended'); // emitted when the driver has finished the transaction
      return work(tx);
    };
    await expect(inTransaction(connection, observed, SHORT_TIMEOUT)).rejects.toThrow(CommitUnknownError);
    held.release();
    await sessionEnded;
    expect(await visible()).toEqual(['a']);
    expect(ran).toEqual([]);
  });

  it('commits and runs its hooks if the reply arrived while the process was stalled past the timeout', async () => {
    const held = commands.loseNext('commitTransaction', 'hold');
    const call = inTransaction(connection, work, SHORT_TIMEOUT);
    await held.intercepted;
    held.release();
    blockEventLoop(4_000);
    await expect(call).resolves.toBe('done');
    expect(ran).toEqual(['hook']);
  });

  describe('when the callback fails', () => {
    const fail = async (tx: Tx): Promise<never> => {
      await work(tx);
      throw new Error('business said no');
    };

    it("throws the callback's error after the timeout if the abort is lost", async () => {
      const { intercepted: met } = commands.loseNext('abortTransaction');
      await expect(inTransaction(connection, fail, SHORT_TIMEOUT)).rejects.toThrow('business said no');
      await met;
      expect(ran).toEqual([]);
    });

    it("throws the callback's error if the connection resets during the abort", async () => {
      const { intercepted: met } = commands.loseNext('abortTransaction', 'reset');
      await expect(inTransaction(connection, fail, LONG_TIMEOUT)).rejects.toThrow('business said no');
      await met;
    });

    it('throws the caught error of a nested transaction if the abort is lost', async () => {
      commands.loseNext('abortTransaction');
      const catchNestedError = async (tx: Tx): Promise<void> => {
        await work(tx);
        const nested = (): Promise<never> => Promise.reject(new Error('half of it failed'));
        await inTransaction(connection, nested).catch(() => undefined);
      };
      await expect(inTransaction(connection, catchNestedError, SHORT_TIMEOUT)).rejects.toThrow('half of it failed');
    });

    it("throws the callback's error if a lost command blocks the abort", async () => {
      commands.loseNext('insert', 'silent', 'forgotten');
      const call = inTransaction(
        connection,
        async (tx) => {
          void queueInTransaction(tx, () => insert('forgotten', tx.session)).catch(() => undefined);
          return fail(tx);
        },
        SHORT_TIMEOUT,
      );
      await expect(call).rejects.toThrow('business said no');
    });

    it('does not retry if the abort succeeds after the timeout', async () => {
      const held = commands.loseNext('abortTransaction', 'hold');
      let attempts = 0;
      let sessionEnded!: Promise<unknown>;
      const conflict = async (tx: Tx): Promise<void> => {
        sessionEnded = once(tx.session, 'ended'); // emitted when the driver has finished the transaction
        attempts++;
        await work(tx, `attempt ${attempts}`);
        if (attempts === 1) throw transient();
      };
      await expect(inTransaction(connection, conflict, SHORT_TIMEOUT)).rejects.toThrow('simulated conflict');
      held.release();
      await sessionEnded;
      expect(attempts).toBe(1);
      expect(await visible()).toEqual([]);
    });
  });

  it('does not apply the timeout to the callback, in any attempt', async () => {
    let attempts = 0;
    const slow = async (tx: Tx): Promise<void> => {
      await work(tx, `attempt ${++attempts}`);
      if (attempts === 1) throw transient();
      await sleep(3_500);
    };
    await inTransaction(connection, slow, { endsWithinMs: 3_000 });
    expect(attempts).toBe(2);
    expect(ran).toEqual(['hook']);
  });

  it('commits the next transaction after a commit has timed out', async () => {
    commands.loseNext('commitTransaction');
    await expect(inTransaction(connection, work, SHORT_TIMEOUT)).rejects.toThrow(CommitUnknownError);
    await expect(inTransaction(connection, (tx) => work(tx, 'b'), LONG_TIMEOUT)).resolves.toBe('done');
    expect(ran).toEqual(['hook']);
    expect(await visible()).toContain('b');
  });

  it.each([0, -1, 1.5, Number.NaN, Infinity, 2 ** 31])(
    'rejects endsWithinMs = %p before writing anything',
    async (endsWithinMs) => {
      const call = inTransaction(connection, (tx) => work(tx), { endsWithinMs });
      await expect(call).rejects.toThrow(InvalidInputError);
      await expect(call).rejects.toMatchObject({ field: 'endsWithinMs' });
      expect(await visible()).toEqual([]);
    },
  );
});

function transient(): Error {
  const error = new mongoose.mongo.MongoServerError({ message: 'simulated conflict', code: 112 });
  error.addErrorLabel('TransientTransactionError');
  return error;
}

/** Simulates a suspended process. */
function blockEventLoop(ms: number): void {
  const until = performance.now() + ms;
  while (performance.now() < until);
}
