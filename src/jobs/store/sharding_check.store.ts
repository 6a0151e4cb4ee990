/** Checks whether the engine's collections are sharded. Only `jobs` may be sharded, with the key `{ target: 1 }`. */
import type { mongo } from 'mongoose';
import { BootError, fieldOf } from '../../common/errors.js';
import { readIndexes, type IndexSpec } from '../../common/mongo/indexes.js';
import { ownCollections, type HostCollections } from './collections.js';
import { JOB_INDEXES, SHARD_KEY, SHARDED_JOB_INDEXES } from './jobs.schema.js';

const UNAUTHORIZED = 13;

const sameKey = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

/**
 * Returns true if `jobs` is sharded by `{ target: 1 }`. Throws `unsupported_shard_key` if `jobs` has a different shard
 * key, or if another collection of the engine is sharded.
 */
export async function isJobsSharded(collections: HostCollections): Promise<boolean> {
  if (!collections.isBehindRouter()) return false;
  let sharded = false;
  for (const own of ownCollections(collections)) {
    const collection = own.collection as mongo.Collection;
    const key = await readShardKey(collections, collection);
    if (!key) continue;
    const { collectionName: name } = collection;
    if (name !== collections.jobs.collectionName || !sameKey(key, SHARD_KEY)) throw unsupportedKey(name, key);
    sharded = true;
  }
  return sharded;
}

export async function jobIndexesFor(collections: HostCollections): Promise<readonly IndexSpec[]> {
  return (await isJobsSharded(collections)) ? SHARDED_JOB_INDEXES : JOB_INDEXES;
}

type ShardKey = mongo.Document | 'unknown';

async function readShardKey(
  { shardCatalog }: HostCollections,
  collection: mongo.Collection,
): Promise<ShardKey | undefined> {
  try {
    const entry = await shardCatalog.findOne({ _id: collection.namespace });
    // MongoDB's `moveCollection` command adds an unsharded collection to the catalog, marked as `unsplittable`.
    return entry && !entry.unsplittable ? entry.key : undefined;
  } catch (error) {
    if (fieldOf(error, 'code') !== UNAUTHORIZED) throw error;
    return inferShardKey(collection);
  }
}

/**
 * Infers the shard key from the indexes. This is needed if the database user has only the `readWrite` role, which
 * cannot read the sharding catalog.
 *
 * MongoDB requires every unique index to begin with the shard key. The unique indexes in `SHARDED_JOB_INDEXES` have
 * only `target` as a common prefix. So if they all exist, the shard key is `target`.
 */
async function inferShardKey(collection: mongo.Collection): Promise<ShardKey | undefined> {
  const indexes = await readIndexes(collection);
  if (indexes.length === 0) return undefined;
  // In MongoDB 6.0, `explain` does not support the read concern `majority`.
  const plan = await collection.find({}, { readConcern: { level: 'local' } }).explain('queryPlanner');
  if (!JSON.stringify(plan['queryPlanner']).includes('"SHARDING_FILTER"')) return undefined;
  const has = ({ key }: IndexSpec): boolean => indexes.some((index) => index['unique'] && sameKey(index['key'], key));
  return SHARDED_JOB_INDEXES.filter(({ unique }) => unique).every(has) ? SHARD_KEY : 'unknown';
}

function unsupportedKey(collection: string, key: ShardKey): BootError {
  const how = key === 'unknown' ? ', but not by `npx sidelane shard`' : ` by ${JSON.stringify(key)}`;
  return new BootError(
    'unsupported_shard_key',
    `The collection ${collection} is sharded${how}. Sidelane supports only the shard key {"target":1}, and only on jobs: ` +
      'with any other, jobs can be duplicated. Unshard the collection, then run `npx sidelane shard` (docs/deployment.md).',
  );
}
