import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import mongoose, { type Connection } from 'mongoose';
import { randomUUID } from 'node:crypto';
import { MongoProxy, type Command } from './harness/mongo_fault_proxy.js';

describe('MongoProxy', () => {
  let proxy: MongoProxy;
  let proxied: Connection;
  let direct: Connection;

  beforeEach(async () => {
    const uri = process.env['MONGO_URI']!;
    const dbName = `t_${randomUUID().slice(0, 8)}`;
    proxy = await MongoProxy.open(Number(new URL(uri).port));
    const timeouts = { serverSelectionTimeoutMS: 10_000, socketTimeoutMS: 3_000, heartbeatFrequencyMS: 500 };
    proxied = await mongoose.createConnection(proxy.uri, { dbName, retryWrites: false, ...timeouts }).asPromise();
    direct = await mongoose.createConnection(uri, { dbName }).asPromise();
    await direct.createCollection('rows');
  });
  afterEach(async () => {
    await proxied.close(true);
    await direct.dropDatabase();
    await direct.close();
    await proxy.close();
  });

  it('drops only the reply to the matching command, which is still applied', async () => {
    proxy.loseReplies({
      name: 'insert',
      matches: ({ name, collection }) => name === 'insert' && collection === 'rows',
    });
    await expect(proxied.collection('rows').insertOne({ a: 1 })).rejects.toThrow();
    expect(await direct.collection('rows').countDocuments()).toBe(1);
    await proxied.collection('rows').insertOne({ a: 2 });
    expect(await direct.collection('rows').countDocuments()).toBe(2);
    expect(proxy.lost).toEqual(['insert']);
  });

  it('matches a command by its content', async () => {
    proxy.loseReplies({ name: 'b', matches: (command) => command.name === 'insert' && command.contains('second') });
    await proxied.collection('rows').insertOne({ first: 1 });
    await expect(proxied.collection('rows').insertOne({ second: 1 })).rejects.toThrow();
    expect(proxy.lost).toEqual(['b']);
  });

  it('delivers messages after a stall, but drops them in a black hole', async () => {
    const docs = proxied.collection('rows');
    await docs.insertOne({ warm: 1 });
    const arrived = new Promise<void>((resolve) => {
      const matches = ({ name }: Command): boolean => (name === 'insert' && resolve(), false);
      proxy.loseReplies({ name: 'none', matches });
    });
    proxy.become('stall');
    let acknowledged = false;
    const stalled = docs.insertOne({ stalled: 1 }).then(() => void (acknowledged = true));
    await arrived;
    // Read 20 times. If the proxy had forwarded the insert, one of these reads would find the document.
    for (let n = 0; n < 20; n++) expect(await direct.collection('rows').countDocuments({ stalled: 1 })).toBe(0);
    expect(acknowledged).toBe(false);
    proxy.become('pass');
    await stalled;
    expect(await direct.collection('rows').countDocuments({ stalled: 1 })).toBe(1);
    proxy.become('hole');
    await expect(docs.insertOne({ lost: 1 })).rejects.toThrow();
    proxy.become('pass');
    expect(await direct.collection('rows').countDocuments({ lost: 1 })).toBe(0);
  });

  it('refuses connections, then accepts them again', async () => {
    proxy.become('refuse');
    await expect(proxied.collection('rows').insertOne({ a: 1 })).rejects.toThrow();
    proxy.become('pass');
    await proxied.collection('rows').insertOne({ a: 1 });
    expect(await direct.collection('rows').countDocuments()).toBe(1);
  });

  it('shifts the server clock', async () => {
    const day = 86_400_000;
    proxy.clockMs = day;
    const shifted = (await proxied.db!.command({ hello: 1 }))['localTime'] as Date;
    const real = (await direct.db!.command({ hello: 1 }))['localTime'] as Date;
    expect(Math.abs(shifted.getTime() - day - real.getTime())).toBeLessThan(60_000);
  });
});
