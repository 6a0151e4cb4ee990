/** Database dumps, one per storage format. Each has jobs in every state and was taken after its pod was killed. */
import mongoose, { type mongo } from 'mongoose';
import { readFileSync } from 'node:fs';

export const HOUR = 3_600_000;
export const DUMPS: Record<number, string> = {
  1: 'stored-3b865df.ejson',
  2: 'stored-1025ff6.ejson',
  3: 'stored-format-3.ejson',
};

export interface Dump {
  taken_at: Date;
  collections: Record<string, { indexes: mongo.Document[]; documents: mongo.Document[] }>;
}

const parse = (text: string) => mongoose.mongo.BSON.EJSON.parse(text) as Dump;

/**
 * Restores a dump as if the pod that wrote it had been killed one to two hours ago. All timestamps are shifted,
 * including those inside strings and ObjectIds. The shift is a whole number of hours, so that scheduled times still
 * match their cron expressions.
 */
export async function restoreDump(db: mongo.Db, format: number, prefix = ''): Promise<Dump> {
  const text = readFileSync(new URL(`../fixtures/${DUMPS[format]}`, import.meta.url), 'utf8');
  const shift = (Math.floor((Date.now() - parse(text).taken_at.getTime()) / HOUR) - 1) * HOUR;
  const dump = parse(
    text
      .replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, (time) => new Date(Date.parse(time) + shift).toISOString())
      .replace(
        /\b([0-9a-f]{8})([0-9a-f]{16})\b/g,
        (_, seconds, rest) => (parseInt(seconds, 16) + shift / 1000).toString(16) + rest,
      ),
  );
  for (const [name, { indexes, documents }] of Object.entries(dump.collections)) {
    const collection = await db.createCollection(prefix + name);
    if (indexes.length > 0) await db.command({ createIndexes: prefix + name, indexes });
    if (documents.length > 0) await collection.insertMany(documents);
  }
  return dump;
}

/** Returns the indexes and documents of every collection, in a stable order. */
export async function readCollections(db: mongo.Db): Promise<Dump['collections']> {
  const collections: Dump['collections'] = {};
  for (const name of (await db.listCollections().toArray()).map((each) => each.name).sort()) {
    const indexes = (await db.collection(name).indexes()).filter((index) => index.name !== '_id_');
    collections[name] = {
      indexes: indexes.sort((a, b) => a.name!.localeCompare(b.name!)),
      documents: await db.collection(name).find().sort({ _id: 1 }).toArray(),
    };
  }
  return collections;
}
