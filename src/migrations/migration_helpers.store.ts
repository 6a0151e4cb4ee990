/** Building blocks for migration steps. Each one is idempotent and safe to run from several pods at once. */
import type { mongo } from 'mongoose';
import { fieldOf } from '../common/errors.js';
import { readIndexes } from '../common/mongo/indexes.js';
import { oneBatch } from '../common/mongo/find_in_one_batch.js';
import { MAX_COUNT, type MigrationDatabase, type StepAction } from './migration.types.js';

export const BATCH_SIZE = 500;

const INDEX_NOT_FOUND = 27;
const QUERY_PLAN_KILLED = 175;

type CollectionName = Exclude<keyof MigrationDatabase, 'databaseTime' | 'writer' | 'majority' | 'isBehindRouter'>;

/** Returns the collection without its document type, because documents in an older format do not match that type. */
const untyped = (database: MigrationDatabase, name: CollectionName): mongo.Collection =>
  database[name] as unknown as mongo.Collection;

interface DocumentUpdate<Doc> {
  readonly collection: CollectionName;
  /**
   * Selects the documents to update. It must not match a document that is already updated. Each write uses this filter
   * again, in case the document has changed since it was read.
   */
  readonly filter: mongo.Document;
  /** An index that returns the matching documents in `_id` order. */
  readonly index?: string;
  /** The fields that `update` reads. */
  readonly fields?: readonly (keyof Doc & string)[];
  update(document: Doc): mongo.Document | mongo.Document[];
}

export function updateInBatches<Doc = object>(change: DocumentUpdate<Doc>): StepAction {
  const { filter, index = '_id_', fields = [], update } = change;
  const key = change.collection === 'jobs' ? ['_id', 'target'] : ['_id']; // `target` is the shard key
  const keyOf = (document: mongo.Document): mongo.Document =>
    Object.fromEntries(key.map((field) => [field, document[field]]));
  const projection = Object.fromEntries([...key, ...fields].map((field) => [field, 1]));
  const options = { projection, sort: { _id: 1 }, hint: index, ...oneBatch(BATCH_SIZE) } as const;
  return {
    count: (database) => countMatching(untyped(database, change.collection), filter),
    async apply(database): Promise<void> {
      const collection = untyped(database, change.collection);
      let batch = await collection.find(filter, options).toArray();
      while (batch.length > 0) {
        const updates = batch.map((document) => ({
          updateOne: { filter: { ...filter, ...keyOf(document) }, update: update(document as Doc) },
        }));
        await collection.bulkWrite(updates, { ordered: false });
        batch = await collection.find({ ...filter, _id: { $gt: batch.at(-1)!._id } }, options).toArray();
      }
    },
  };
}

/** Counts matching documents, up to `MAX_COUNT`. The query has no index hint, because the indexes may not exist yet. */
async function countMatching(collection: mongo.Collection, filter: mongo.Document): Promise<number> {
  try {
    return await collection.countDocuments(filter, { limit: MAX_COUNT });
  } catch (error) {
    if (fieldOf(error, 'code') !== QUERY_PLAN_KILLED) throw error;
    return countMatching(collection, filter); // another pod's migration dropped the index that the query used
  }
}

/**
 * Returns a migration action that drops an index. An index with the same name but a different key belongs to the
 * application and is kept.
 */
export function dropIndex(collection: CollectionName, name: string, key: Record<string, 1 | -1>): StepAction {
  const count = async (database: MigrationDatabase): Promise<number> => {
    const indexes = await readIndexes(untyped(database, collection));
    return indexes.filter((index) => index['name'] === name && JSON.stringify(index['key']) === JSON.stringify(key))
      .length;
  };
  return {
    count,
    async apply(database): Promise<void> {
      if ((await count(database)) === 0) return;
      try {
        await untyped(database, collection).dropIndex(name);
      } catch (error) {
        if (fieldOf(error, 'code') !== INDEX_NOT_FOUND) throw error; // another pod dropped it first
      }
    },
  };
}
