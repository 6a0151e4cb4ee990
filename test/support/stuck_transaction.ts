/**
 * Simulates a killed client: writes documents in a transaction on a separate connection, and never commits. MongoDB
 * keeps the locks for a minute, or until the test calls `end`.
 */
import mongoose, { type mongo } from 'mongoose';
import type { TestDatabase } from './test_pod.js';

export class StuckTransactions {
  private readonly clients: mongo.MongoClient[] = [];

  constructor(private readonly db: Pick<TestDatabase, 'uri' | 'name'>) {}

  /** Locks the documents that match the filter. Throws if none matches. */
  async hold(collection: string, filter: mongo.Filter<mongo.Document>): Promise<void> {
    const client = await new mongoose.mongo.MongoClient(this.db.uri).connect();
    this.clients.push(client);
    const session = client.startSession();
    const docs = client.db(this.db.name).collection(collection);
    const update = { $set: { held_at: new Date() } };
    for (;;) {
      session.startTransaction();
      try {
        const { matchedCount } = await docs.updateMany(filter, update, { session });
        if (matchedCount === 0) throw new Error(`cannot lock: no document in ${collection} matches the filter`);
        this.sessions.push(session);
        return;
      } catch (error) {
        // Retries after a write conflict, because other clients also write these documents.
        if (!(error instanceof mongoose.mongo.MongoError && error.hasErrorLabel('TransientTransactionError')))
          throw error;
        await session.abortTransaction();
      }
    }
  }

  /**
   * Kills the server operations that are waiting for the locks of the stuck transactions, as if the network had lost
   * those operations.
   */
  async killBlockedOperations(): Promise<void> {
    const admin = this.clients[0]!.db('admin');
    const waiting = { ns: new RegExp(`^${this.db.name}\\.`), op: { $in: ['update', 'remove', 'command'] } };
    for (;;) {
      const operations = await admin.aggregate([{ $currentOp: {} }, { $match: waiting }]).toArray();
      if (operations.length === 0) return;
      for (const { opid } of operations) await admin.command({ killOp: 1, op: opid });
    }
  }

  /** Aborts the transactions, which releases their locks, and closes the clients. */
  async end(): Promise<void> {
    for (const session of this.sessions.splice(0)) await session.abortTransaction();
    for (const client of this.clients.splice(0)) await client.close();
  }

  private readonly sessions: mongo.ClientSession[] = [];
}
