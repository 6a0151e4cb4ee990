/**
 * The host's database as the engine uses it.
 *
 * Every collection has majority concerns (invariant 14): a failover could undo a claim or an outcome written with less.
 * Reads go to the primary, whatever the connection string says, because they decide who owns what. Inside a transaction
 * its own concerns apply. No command is awaited longer than `timeout_ms` (answers.ts).
 */
import type { Connection, mongo } from 'mongoose';
import { systemTime } from '../ports/clock.js';
import { fieldOf, RowLockedError } from '../errors.js';
import { answeredWithin, answerWithin } from './answers.js';
import { Elections } from './elections.js';
import { BRIEFLY } from './locks.js';
import { inTransaction, joinTransaction, type ForeignTx, type Tx } from './transaction.js';

const MAJORITY: mongo.CollectionOptions = {
  writeConcern: { w: 'majority' },
  readConcern: { level: 'majority' },
  readPreference: 'primary',
};

/** Whether a failover can undo what the host's own transactions have committed. */
export function commitsWeakly(client: mongo.MongoClient): boolean {
  const w = client.options.writeConcern?.w;
  return w === 0 || w === 1;
}

export interface EngineDatabase {
  collection<Doc extends mongo.Document>(name: string): mongo.Collection<Doc>;
  createCollection(name: string): Promise<unknown>;
  /** Lets a TTL index remove documents at the time that they name. Others wait behind it for the collection: not for long. */
  expireAtOnce(collection: { readonly collectionName: string }, index: string): Promise<unknown>;
  hello(): Promise<mongo.Document>;
  readonly inTransaction: EngineTransaction;
  readonly within: <T>(caller: Tx | ForeignTx, work: (tx: Tx) => Promise<T>) => Promise<T>;
}

/**
 * As `inTransaction`, on the host's connection. It throws `RowLockedError` when another transaction holds a row for longer
 * than `conflicts_ms`; the driver alone would run the work again and again for two minutes.
 */
export type EngineTransaction = <T>(
  work: (tx: Tx) => Promise<T>,
  options?: { readonly conflicts_ms: number },
) => Promise<T>;

/** `prefix` stands before the name of each collection. `client`: whose connections the collections use. */
export async function engineDatabase(
  connection: Connection,
  timeout_ms: number,
  prefix = '',
  client?: mongo.MongoClient,
): Promise<EngineDatabase> {
  const { db: hosts } = await connection.asPromise();
  if (!hosts) throw new Error('the Mongoose connection has no database');
  const db = client?.db(hosts.databaseName) ?? hosts;
  const elections = Elections.of(client ?? connection.getClient());
  return {
    collection: <Doc extends mongo.Document>(name: string) =>
      answeredWithin(timeout_ms, db.collection<Doc>(prefix + name, MAJORITY), elections),
    createCollection: (name) => answerWithin(timeout_ms, `create ${name}`, db.createCollection(prefix + name)),
    expireAtOnce: ({ collectionName: name }, index) => {
      const command = { collMod: name, index: { name: index, expireAfterSeconds: 0 }, ...BRIEFLY };
      return answerWithin(timeout_ms, `collMod ${name}`, db.command(command));
    },
    hello: () => {
      const command = new AbortController();
      const options = { readPreference: 'primary', signal: command.signal } as const;
      return answerWithin(timeout_ms, 'hello', db.admin().command({ hello: 1 }, options), command);
    },
    within: (caller, work) => joinTransaction(connection, caller, work),
    inTransaction: (work, { conflicts_ms } = { conflicts_ms: CONFLICTS_MS }) =>
      inTransaction(connection, conflictsWithin(conflicts_ms, work), { endsWithinMs: timeout_ms }),
  };
}

/** Enough to get through the conflicts of a busy row. */
const CONFLICTS_MS = 10_000;
const WRITE_CONFLICT = 112;

function conflictsWithin<T>(ms: number, work: (tx: Tx) => Promise<T>): (tx: Tx) => Promise<T> {
  const begun = systemTime.monotonic();
  let conflict: unknown;
  return async (tx) => {
    if (conflict && systemTime.monotonic() - begun > ms)
      throw new RowLockedError('a row that is to be written', { cause: conflict });
    conflict = undefined;
    try {
      return await work(tx);
    } catch (error) {
      if (fieldOf(error, 'code') === WRITE_CONFLICT) conflict = error;
      throw error;
    }
  };
}
