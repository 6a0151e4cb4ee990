/**
 * Finds and aborts abandoned transactions. If a client is killed or its commit is lost, MongoDB keeps the transaction
 * and its locks for a minute. Tests abort such transactions to avoid that wait.
 */
import mongoose from 'mongoose';

type Client = Pick<mongoose.mongo.MongoClient, 'db'>;

export interface OpenTransaction {
  readonly session: unknown;
  /** Start time of the transaction in epoch milliseconds, by the server's clock. */
  readonly since: number;
}

/** Aborts the idle transactions of clients with this `appName`, except those that start after this call. */
export async function abortIdleTransactions(appName: string | RegExp, uri = process.env['MONGO_URI']!): Promise<void> {
  const calledAt = Date.now();
  const client = new mongoose.mongo.MongoClient(uri);
  try {
    const transactions = await openTransactions(client, appName);
    await killSessions(
      client,
      transactions.filter(({ since }) => since < calledAt),
    );
  } finally {
    await client.close();
  }
}

/** Returns the open transactions of clients with this `appName` that are not running a command right now. */
export async function openTransactions(client: Client, appName: string | RegExp): Promise<OpenTransaction[]> {
  const idle = [{ $currentOp: { idleSessions: true } }, { $match: { appName, type: 'idleSession' } }];
  const sessions = await client.db('admin').aggregate(idle).toArray();
  return sessions.flatMap(({ lsid, transaction }) => {
    const since = Date.parse(transaction?.startWallClockTime);
    return Number.isNaN(since) ? [] : [{ session: { id: lsid.id as unknown }, since }];
  });
}

export async function killSessions(client: Client, transactions: readonly OpenTransaction[]): Promise<void> {
  if (transactions.length === 0) return;
  await client.db('admin').command({ killSessions: transactions.map(({ session }) => session) });
}
