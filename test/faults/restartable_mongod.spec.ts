import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { RestartableMongod } from './harness/restartable_mongod.js';

describe('RestartableMongod', () => {
  let server: RestartableMongod;
  let client: Connection;

  beforeAll(async () => {
    server = await RestartableMongod.open();
    client = await mongoose.createConnection(server.uri, { dbName: 't', heartbeatFrequencyMS: 500 }).asPromise();
    await client.createCollection('rows');
  }, 240_000);
  afterAll(async () => {
    await client?.close(true);
    await server?.close();
  });

  it('keeps every acknowledged write after a kill and restart', async () => {
    const docs = client.collection<{ _id: string }>('rows');
    const acknowledged: string[] = [];
    let killed = false;
    const writer = async (name: string): Promise<void> => {
      for (let n = 0; !killed; n++) {
        const _id = `${name} ${n}`;
        await docs.insertOne({ _id }).then(
          () => acknowledged.push(_id),
          () => undefined,
        );
      }
    };
    const writers = ['a', 'b', 'c'].map(writer);
    while (acknowledged.length < 100) await new Promise((resolve) => setImmediate(resolve));
    await server.kill();
    killed = true;
    await server.start();
    await Promise.all(writers);
    const stored = new Set((await docs.find().toArray()).map(({ _id }) => _id));
    expect(acknowledged.filter((id) => !stored.has(id))).toEqual([]);
  });
});
