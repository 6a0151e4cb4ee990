import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { abortIdleTransactions } from '../support/abort_idle_transactions.js';
import { waitFor } from '../support/wait_for.js';
import { TransactionLimit, type Locks } from './harness/abort_abandoned_transactions.js';
import { MongoProxy } from './harness/mongo_fault_proxy.js';

describe('a transaction that a pod leaves open', () => {
  const uri = process.env['MONGO_URI']!;
  let appName: string;
  let proxy: MongoProxy;
  let pod: Connection;
  let direct: Connection;

  beforeEach(async () => {
    appName = `t_${randomUUID().slice(0, 8)}`;
    proxy = await MongoProxy.open(Number(new URL(uri).port));
    direct = await mongoose.createConnection(uri, { dbName: appName }).asPromise();
    await direct.collection('rows').insertOne({ a: 1 });
    pod = await mongoose.createConnection(proxy.uri, { dbName: appName, appName }).asPromise();
  });
  afterEach(async () => {
    proxy.become('pass');
    await pod.close(true);
    await proxy.close();
    await abortIdleTransactions(appName);
    await direct.dropDatabase();
    await direct.close();
  });

  it('is aborted long before the MongoDB limit, even if its last command was still running', async () => {
    const session = await pod.startSession();
    session.startTransaction();
    const slow = { $expr: { $function: { body: 'function() { sleep(8000); return true; }', args: [], lang: 'js' } } };
    const last = pod.collection('rows').updateOne(slow, { $set: { b: 1 } }, { session });
    const lost = expect(last).rejects.toThrow();
    const busy = [{ $currentOp: {} }, { $match: { appName, op: 'update' } }];
    const isBusy = async (): Promise<boolean> => {
      return (await direct.getClient().db('admin').aggregate(busy).toArray()).length > 0;
    };
    await waitFor('the slow command to start', isBusy);
    proxy.become('refuse');
    await lost;

    const locks: Locks = { met: false };
    const limit = new TransactionLimit(direct, new RegExp(appName), locks);
    try {
      await waitFor('the abandoned transaction to be detected', () => locks.met, 30_000); // the slow command takes 8 s
      const update = { $set: { c: 1 } };
      const { matchedCount } = await direct.collection('rows').updateOne({ a: 1 }, update, { maxTimeMS: 15_000 });
      expect(matchedCount).toBe(1);
    } finally {
      await limit.stop();
    }
  });
});
