import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { DurableDatabase } from './harness/durable_database.js';

describe('the database server of a scenario', () => {
  let server: DurableDatabase;
  let client: Connection;

  beforeAll(async () => {
    server = await DurableDatabase.open();
    client = await mongoose.createConnection(server.uri, { dbName: 't', heartbeatFrequencyMS: 500 }).asPromise();
    await client.createCollection('rows');
  }, 240_000);
  afterAll(async () => {
    await client?.close(true);
    await server?.close();
  });

  it('has everything that was answered before it was killed', async () => {
    const rows = client.collection<{ _id: string }>('rows');
    const answered: string[] = [];
    let killed = false;
    const writer = async (name: string): Promise<void> => {
      for (let n = 0; !killed; n++) {
        const _id = `${name} ${n}`;
        await rows.insertOne({ _id }).then(
          () => answered.push(_id),
          () => undefined,
        );
      }
    };
    const writers = ['a', 'b', 'c'].map(writer);
    while (answered.length < 100) await new Promise((resolve) => setImmediate(resolve));
    await server.kill();
    killed = true;
    await server.start();
    await Promise.all(writers);
    const there = new Set((await rows.find().toArray()).map(({ _id }) => _id));
    expect(answered.filter((id) => !there.has(id))).toEqual([]);
  });
});
