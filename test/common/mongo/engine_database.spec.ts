/**
 * Tests that the engine reads from the primary and uses `majority` as its read and write concern, regardless of the
 * connection's settings (invariant 14, durability).
 */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection, type mongo } from 'mongoose';
import { engineDatabase, type EngineDatabase } from '../../../src/common/mongo/engine_database.js';
import { createEngineClient } from '../../../src/common/mongo/dedicated_mongo_client.js';
import { testDatabase } from '../../../src/testing/test_database.js';

describe('on a connection with secondary reads and w:1', () => {
  let connection: Connection;
  let database: EngineDatabase;
  let docs: mongo.Collection;
  const sent: mongo.Document[] = [];

  beforeAll(async () => {
    connection = await mongoose
      .createConnection(process.env['MONGO_URI']!, {
        dbName: testDatabase().name,
        monitorCommands: true,
        readPreference: 'secondaryPreferred',
        readConcern: { level: 'local' },
        writeConcern: { w: 1 },
      })
      .asPromise();
    database = await engineDatabase(connection, 10_000);
    await database.createCollection('rows');
    docs = database.collection('rows');
    connection.getClient().on('commandStarted', ({ command }) => void sent.push(command));
  });
  beforeEach(() => void sent.splice(0));
  afterAll(async () => {
    await connection.dropDatabase();
    await connection.close();
  });

  const writeConcern = { w: 'majority' };

  it('writes with the majority write concern', async () => {
    await docs.insertOne({ a: 1 });
    await docs.updateOne({ a: 1 }, { $set: { a: 2 } });
    await docs.findOneAndUpdate({ a: 2 }, { $set: { a: 3 } });
    await docs.deleteMany({});
    expect(sent).toMatchObject([{ writeConcern }, { writeConcern }, { writeConcern }, { writeConcern }]);
  });

  it('reads from the primary with the majority read concern', async () => {
    await docs.findOne({});
    expect(sent).toMatchObject([{ find: 'rows', readConcern: { level: 'majority' } }]);
    expect(sent[0]).not.toHaveProperty('$readPreference.mode', 'secondaryPreferred');
  });

  it("uses the same concerns on the engine's client, and forwards its command events", async () => {
    const engineClient = createEngineClient(connection);
    await engineClient.connect();
    const { collection } = await engineDatabase(connection, 10_000, '', engineClient);
    await collection('rows').insertOne({ a: 1 });
    await collection('rows').findOne({});
    await engineClient.close();
    const [insert, find] = sent;
    expect(insert).toMatchObject({ insert: 'rows', $db: connection.name, writeConcern });
    expect(find).toMatchObject({ find: 'rows', readConcern: { level: 'majority' } });
    expect(find).not.toHaveProperty('$readPreference.mode', 'secondaryPreferred');
  });

  it('runs transactions with snapshot reads and a majority commit', async () => {
    await database.inTransaction(({ session }) => docs.insertOne({ a: 1 }, { session }));
    expect(sent).toMatchObject([
      { insert: 'rows', readConcern: { level: 'snapshot' } },
      { commitTransaction: 1, writeConcern },
    ]);
  });
});
