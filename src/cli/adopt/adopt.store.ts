/**
 * Reads and writes of `npx sidelane adopt`. Goes through collections in slices, in the order of `_id`; every write may be
 * repeated, so after a kill at any point the next call does what is left.
 */
import { mongo } from 'mongoose';
import { createIndexes, isIndexConflict, readIndexes, type IndexSpec } from '../../common/mongo/indexes.js';
import type { HostCollections, JobsCollections } from '../../jobs/store/collections.js';
import type { Change, EarlierPartition, MarkedRow } from './earlier_system.js';

const SLICE_ROWS = 500;
const SLICE_BYTES = 16 * 1024 * 1024;
/** The earlier system took a pod for dead when its heartbeat was older. */
const HEARTBEAT_MS = 30_000;
const FIRST: unknown = new mongo.MinKey();

export type Documents = mongo.Collection<mongo.Document>;

export const asDocuments = (collection: unknown): Documents => collection as Documents;

/** `undefined`: no engine has booted here. */
export async function readPartitionCount({ meta }: JobsCollections): Promise<number | undefined> {
  return (await meta.findOne({ _id: 'engine' }))?.partitions;
}

/** Collection by collection in slices, of a bounded number of bytes as well: some payloads are large. */
export async function* slicesOf<T extends { _id: unknown }>(
  collection: Documents,
  filter: mongo.Filter<mongo.Document> = {},
): AsyncGenerator<{ row: T; bytes: number }[]> {
  for (let after = FIRST; ;) {
    const behind = { _id: { $gt: after } } as mongo.Filter<mongo.Document>;
    const cursor = collection.find({ $and: [behind, filter] }, { sort: { _id: 1 }, limit: SLICE_ROWS });
    const slice: { row: T; bytes: number }[] = [];
    let room = SLICE_BYTES;
    for (let row = await cursor.next(); row; row = room > 0 ? await cursor.next() : null) {
      const bytes = mongo.BSON.calculateObjectSize(row);
      room -= bytes;
      slice.push({ row: row as unknown as T, bytes });
    }
    await cursor.close();
    if (slice.length === 0) return;
    yield slice;
    after = slice.at(-1)!.row._id;
  }
}

/** In order: what is left after a kill is the end, which a boot looks at. Answers how many documents matched. */
export async function change(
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

/** Of a partition that is not adopted, and that no pod of the earlier system holds. */
export const unowned = (now: Date): mongo.Filter<mongo.Document> => ({
  rev: { $exists: false },
  lease_until: { $not: { $gt: now } },
});

/** Pods of the earlier system: ours tell their lanes. */
export async function livePodsOfEarlier({ workers, partitions }: HostCollections, now: Date): Promise<string[]> {
  const since = new Date(now.getTime() - HEARTBEAT_MS);
  const beating = await workers.find({ heartbeat_at: { $gt: since }, lanes: { $exists: false } }).toArray();
  const owning = await partitions.find({ rev: { $exists: false }, lease_until: { $gt: now } }).toArray();
  return [...new Set([...beating.map(({ pod_id }) => pod_id), ...owning.map(({ owner }) => String(owner))])];
}

/** Documents that lack one of these fields: which one the first of them lacks, and how many lack it, up to `most`. */
export async function findLacking(
  { jobs }: HostCollections,
  fields: readonly string[],
  most: number,
): Promise<{ field: string; count: number } | undefined> {
  const found = await asDocuments(jobs).findOne({ $or: fields.map((field) => ({ [field]: null })) });
  const field = found && fields.find((name) => (found[name] ?? null) === null);
  if (!field) return undefined;
  return { field, count: await asDocuments(jobs).countDocuments({ [field]: null }, { limit: most }) };
}

export async function readPartitions({ partitions }: HostCollections): Promise<EarlierPartition[]> {
  const rows = await partitions.find({ rev: { $exists: false } }, { sort: { _id: 1 } }).toArray();
  return rows as unknown as EarlierPartition[];
}

/** The rows of a mark that still wait; the others had their outcome. */
export async function readMarked(
  { jobs }: HostCollections,
  { inflight }: Pick<EarlierPartition, 'inflight'>,
): Promise<MarkedRow[]> {
  const ids = (inflight ?? []).filter((id) => typeof id === 'string').map((id) => new mongo.ObjectId(id));
  if (ids.length === 0) return [];
  const projection = { target: 1, outcome_token: 1 };
  return jobs.find({ _id: { $in: ids }, status: 'PENDING' }, { projection }).toArray();
}

/** Counters whose key stands in a field of its own. Ours have it as their `_id`. */
export const KEY_ASIDE = {
  _id: { $not: { $type: 'string' } },
  key: { $type: 'string' },
} as mongo.Filter<mongo.Document>;

/** Copies them before it removes them. Never makes a counter smaller: a number given twice would break its key's order. */
export async function moveCounters(
  { counters }: HostCollections,
  rows: readonly { _id: unknown; key: string; seq: number }[],
): Promise<void> {
  const upserts = rows.map(({ key, seq }) => ({
    updateOne: { filter: { _id: key }, update: { $max: { seq } }, upsert: true },
  }));
  await counters.bulkWrite(upserts);
  await asDocuments(counters).deleteMany({ _id: { $in: rows.map(({ _id }) => _id as mongo.ObjectId) } });
}

export async function removeWorkersOfEarlier({ workers }: HostCollections): Promise<void> {
  await workers.deleteMany({ lanes: { $exists: false } });
}

/** Those of these indexes that are there. */
export async function findIndexes(collection: Documents, names: readonly string[]): Promise<string[]> {
  return (await readIndexes(collection)).map((index) => String(index['name'])).filter((name) => names.includes(name));
}

/** New ones come first where the old ones let them: `dedupe` then never lacks an index that keeps doubles out. */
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
