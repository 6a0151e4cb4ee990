/** What the engine asks of the host's database, whatever the host's own connection string is content with (invariant 14). */
import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection, type mongo } from 'mongoose';
import { engineDatabase, type EngineDatabase } from '../../../src/common/mongo/engine_database.js';
import { ownClient } from '../../../src/common/mongo/engine_client.js';
import { testDatabase } from '../../../src/testing/test_database.js';

describe('on a connection that reads anywhere and waits for one server only', () => {
  let connection: Connection;
  let database: EngineDatabase;
  let rows: mongo.Collection;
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
    rows = database.collection('rows');
    connection.getClient().on('commandStarted', ({ command }) => void sent.push(command));
  });
  beforeEach(() => void sent.splice(0));
  afterAll(async () => {
    await connection.dropDatabase();
    await connection.close();
  });

  const writeConcern = { w: 'majority' };

  it('a write of the engine is answered once a failover cannot take it back', async () => {
    await rows.insertOne({ a: 1 });
    await rows.updateOne({ a: 1 }, { $set: { a: 2 } });
    await rows.findOneAndUpdate({ a: 2 }, { $set: { a: 3 } });
    await rows.deleteMany({});
    expect(sent).toMatchObject([{ writeConcern }, { writeConcern }, { writeConcern }, { writeConcern }]);
  });

  it('a read of the engine sees nothing that a failover may take back, and asks the primary', async () => {
    await rows.findOne({});
    expect(sent).toMatchObject([{ find: 'rows', readConcern: { level: 'majority' } }]);
    expect(sent[0]).not.toHaveProperty('$readPreference.mode', 'secondaryPreferred');
  });

  it("both hold for the engine's own client, whose commands the host's listeners see", async () => {
    const own = ownClient(connection);
    await own.connect();
    const { collection } = await engineDatabase(connection, 10_000, '', own);
    await collection('rows').insertOne({ a: 1 });
    await collection('rows').findOne({});
    await own.close();
    const [insert, find] = sent;
    expect(insert).toMatchObject({ insert: 'rows', $db: connection.name, writeConcern });
    expect(find).toMatchObject({ find: 'rows', readConcern: { level: 'majority' } });
    expect(find).not.toHaveProperty('$readPreference.mode', 'secondaryPreferred');
  });

  it('a transaction of the engine does both', async () => {
    await database.inTransaction(({ session }) => rows.insertOne({ a: 1 }, { session }));
    expect(sent).toMatchObject([
      { insert: 'rows', readConcern: { level: 'snapshot' } },
      { commitTransaction: 1, writeConcern },
    ]);
  });
});
