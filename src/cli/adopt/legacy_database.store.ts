/**
 * Database operations of `npx sidelane adopt`. Collections are read in batches, in `_id` order. Every write is
 * idempotent, so an interrupted command can be run again.
 */
import { mongo } from 'mongoose';
import { createIndexes, isIndexConflict, readIndexes, type IndexSpec } from '../../common/mongo/indexes.js';
import type { HostCollections, JobsCollections } from '../../jobs/store/collections.js';
import type { Change, LegacyPartition, LegacyInflightJob } from './legacy_schema.js';

const BATCH_SIZE = 500;
const BATCH_BYTES = 16 * 1024 * 1024;
/** The legacy engine considered a pod dead if its last heartbeat was older than this. */
const HEARTBEAT_TTL_MS = 30_000;
const MIN_ID: unknown = new mongo.MinKey();

export type Documents = mongo.Collection<mongo.Document>;

export const asDocuments = (collection: unknown): Documents => collection as Documents;

/** Returns `undefined` if Sidelane has never booted on this database. */
export async function readPartitionCount({ meta }: JobsCollections): Promise<number | undefined> {
  return (await meta.findOne({ _id: 'engine' }))?.partitions;
}

/** Reads the matching documents in batches. A batch also has a size limit in bytes, because payloads can be large. */
export async function* readBatches<T extends { _id: unknown }>(
  collection: Documents,
  filter: mongo.Filter<mongo.Document> = {},
): AsyncGenerator<{ doc: T; bytes: number }[]> {
  for (let after = MIN_ID; ;) {
    const afterCursor = { _id: { $gt: after } } as mongo.Filter<mongo.Document>;
    const cursor = collection.find({ $and: [afterCursor, filter] }, { sort: { _id: 1 }, limit: BATCH_SIZE });
    const batch: { doc: T; bytes: number }[] = [];
    let bytesLeft = BATCH_BYTES;
    for (let doc = await cursor.next(); doc; doc = bytesLeft > 0 ? await cursor.next() : null) {
      const bytes = mongo.BSON.calculateObjectSize(doc);
      bytesLeft -= bytes;
      batch.push({ doc: doc as unknown as T, bytes });
    }
    await cursor.close();
    if (batch.length === 0) return;
    yield batch;
    after = batch.at(-1)!.doc._id;
  }
}

/**
 * Applies each change to its document and returns the number of matched documents.
 *
 * The writes run in order, so an interrupted command leaves the newest documents unconverted. This matters for
 * partitions: at startup, Sidelane checks only the oldest and newest partition documents for the legacy format.
 */
export async function applyChanges(
  collection: Documents,
  changes: readonly { _id: unknown; target?: unknown; change: Change }[],
  fence: mongo.Filter<mongo.Document> = {},
): Promise<number> {
  const updates = changes.map(({ _id, target, change: { set, unset } }) => ({
    updateOne: {
      filter: { ...fence, _id, ...(target !== undefined && { target }) } as mongo.Filter<mongo.Document>,
      update: {
        ...(Object.keys(set).length > 0 && { $set: set }),
        ...(unset.length > 0 && { $unset: Object.fromEntries(unset.map((name) => [name, ''])) }),
      },
    },
  }));
  return updates.length === 0 ? 0 : (await collection.bulkWrite(updates)).matchedCount;
}

/** Matches partitions that still have the legacy format (no `rev` field) and are not leased by a legacy pod. */
export const unownedLegacyPartitions = (now: Date): mongo.Filter<mongo.Document> => ({
  rev: { $exists: false },
  lease_until: { $not: { $gt: now } },
});

/** Returns the ids of the running legacy pods. Their documents lack the `lanes` field that Sidelane pods write. */
export async function findLiveLegacyPods({ workers, partitions }: HostCollections, now: Date): Promise<string[]> {
  const since = new Date(now.getTime() - HEARTBEAT_TTL_MS);
  const liveWorkers = await workers.find({ heartbeat_at: { $gt: since }, lanes: { $exists: false } }).toArray();
  const leasedPartitions = await partitions.find({ rev: { $exists: false }, lease_until: { $gt: now } }).toArray();
  return [
    ...new Set([...liveWorkers.map(({ pod_id }) => pod_id), ...leasedPartitions.map(({ owner }) => String(owner))]),
  ];
}

/** Finds a job that lacks one of `fields`. Returns that field and the number of jobs without it, up to `limit`. */
export async function findMissingField(
  { jobs }: HostCollections,
  fields: readonly string[],
  limit: number,
): Promise<{ field: string; count: number } | undefined> {
  const found = await asDocuments(jobs).findOne({ $or: fields.map((field) => ({ [field]: null })) });
  const field = found && fields.find((name) => (found[name] ?? null) === null);
  if (!field) return undefined;
  return { field, count: await asDocuments(jobs).countDocuments({ [field]: null }, { limit }) };
}

export async function readPartitions({ partitions }: HostCollections): Promise<LegacyPartition[]> {
  const docs = await partitions.find({ rev: { $exists: false } }, { sort: { _id: 1 } }).toArray();
  return docs as unknown as LegacyPartition[];
}

/**
 * Reads the jobs that a legacy pod was sending in this partition. The partition's `inflight` field holds their ids.
 * Returns only PENDING jobs, because the other jobs already have an outcome.
 */
export async function readInflightJobs(
  { jobs }: HostCollections,
  { inflight }: Pick<LegacyPartition, 'inflight'>,
): Promise<LegacyInflightJob[]> {
  const ids = (inflight ?? []).filter((id) => typeof id === 'string').map((id) => new mongo.ObjectId(id));
  if (ids.length === 0) return [];
  const projection = { target: 1, outcome_token: 1 };
  return jobs.find({ _id: { $in: ids }, status: 'PENDING' }, { projection }).toArray();
}

/** Matches legacy version counters, which store their name in a `key` field. Sidelane stores the name in `_id`. */
export const LEGACY_COUNTERS = {
  _id: { $not: { $type: 'string' } },
  key: { $type: 'string' },
} as mongo.Filter<mongo.Document>;

/**
 * Copies legacy version counters to the new format, then deletes the legacy documents. Never lowers a counter: if a
 * version number were issued twice, jobs with the same ordering key could run out of order.
 */
export async function moveCounters(
  { counters }: HostCollections,
  docs: readonly { _id: unknown; key: string; seq: number }[],
): Promise<void> {
  const upserts = docs.map(({ key, seq }) => ({
    updateOne: { filter: { _id: key }, update: { $max: { seq } }, upsert: true },
  }));
  await counters.bulkWrite(upserts);
  await asDocuments(counters).deleteMany({ _id: { $in: docs.map(({ _id }) => _id as mongo.ObjectId) } });
}

export async function removeLegacyWorkers({ workers }: HostCollections): Promise<void> {
  await workers.deleteMany({ lanes: { $exists: false } });
}

/** Returns the index names in `names` that exist on the collection. */
export async function findIndexes(collection: Documents, names: readonly string[]): Promise<string[]> {
  return (await readIndexes(collection)).map((index) => String(index['name'])).filter((name) => names.includes(name));
}

/**
 * Replaces the legacy indexes (`old`) with Sidelane's indexes (`specs`). The new indexes are created first, so that
 * dedupe keys always have a unique index. If a new index conflicts with a legacy index, it is created after the legacy
 * indexes are dropped.
 */
export async function replaceIndexes(
  collection: Documents,
  old: readonly string[],
  specs: readonly IndexSpec[],
): Promise<void> {
  for (const spec of specs) {
    await collection.createIndexes([spec]).catch((error: unknown) => {
      if (!isIndexConflict(error)) throw error;
    });
  }
  for (const name of await findIndexes(collection, old)) await collection.dropIndex(name);
  await createIndexes(collection, specs);
}
