/**
 * Prepares the database at boot: indexes, partition rows, the partition count. Safe to run from any number of pods at
 * once.
 */
import { BootError, isLocked } from '../../common/errors.js';
import { isDatabaseAway } from '../../common/mongo/unavailable.js';
import { createIndexes, findIndexFaults, type IndexedCollection, type IndexSpec } from '../../common/mongo/indexes.js';
import { isDuplicateKey } from '../../common/mongo/write_errors.js';
import type { BootConfig } from '../jobs.options.js';
import type { HostCollections, JobsCollections } from './collections.js';
import {
  AUDIT_INDEXES,
  DEBOUNCE_INDEXES,
  HISTORY_INDEXES,
  PARTITION_INDEXES,
  RATE_LIMIT_INDEXES,
  WORKER_INDEXES,
} from './jobs.schema.js';
import { jobIndexesFor } from './sharding.store.js';

const INITIATE = "mongosh --eval \"rs.initiate({ _id: 'rs0', members: [{ _id: 0, host: 'localhost:27017' }] })\"";

/** Without transactions the first enqueue would fail, with the driver's advice to set `retryWrites=false`: no cure. */
export async function refuseStandalone({ hasTransactions }: HostCollections): Promise<void> {
  if (await hasTransactions()) return;
  throw new BootError(
    'no_replica_set',
    `MongoDB is no replica set, and has no transactions: no job could be written together with your own change.
Make it one, a single member is enough. Start the server with --replSet rs0 (the data stays):
    mongod --replSet rs0 --dbpath <its data>
    docker run -p 27017:27017 mongo --replSet rs0
and then, once:
    ${INITIATE}`,
  );
}

/** Longer than any test's clock is behind. A server takes no delay that is longer than its own time since 1970. */
const PUT_OFF_S = 40 * 365 * 24 * 3_600;

export async function ensureIndexes(collections: HostCollections, config: Expiry = {}): Promise<void> {
  const create = (collection: IndexedCollection, specs: readonly IndexSpec[]): Promise<void> =>
    createExpiring(collections, config, collection, specs);
  await create(collections.jobs, await jobIndexesFor(collections));
  await createIndexes(collections.partitions, PARTITION_INDEXES);
  await createIndexes(collections.workers, WORKER_INDEXES);
  await create(collections.rateLimits, RATE_LIMIT_INDEXES);
  await createIndexes(collections.audit, AUDIT_INDEXES);
  await create(collections.history, HISTORY_INDEXES);
  await create(collections.debounces, DEBOUNCE_INDEXES);
  await collections.createBare();
}

type Expiry = Pick<BootConfig, 'expires'>;

/**
 * Where nothing is to expire, a TTL index is made with a delay, and one that is there stays as it is: a change needs the
 * collection for itself, and waits for a minute behind a test that was killed in a transaction. The next usual boot takes the
 * delay away, but from no other index: that may be the host's, and would delete its documents.
 */
async function createExpiring(
  { expireAtOnce }: HostCollections,
  { expires }: Expiry,
  collection: IndexedCollection,
  specs: readonly IndexSpec[],
): Promise<void> {
  const never = expires === 'never';
  try {
    await createIndexes(collection, never ? specs.map(putOff) : specs);
  } catch (error) {
    if (!(error instanceof BootError) || error.code !== 'index_conflict') throw error;
    if (!never && (await findIndexFaults(collection, specs.filter(isExpiry).map(putOff))).length === 0) {
      const setRight = (): Promise<unknown> => expireAtOnce(collection, 'expiry');
      // Twice: a slow database is no wrong index.
      await setRight()
        .catch((late: unknown) => (isLocked(late) ? setRight() : Promise.reject(late)))
        .catch(unlessAway);
    }
    await createIndexes(collection, specs); // says what is still wrong
  }
}

const isExpiry = ({ expireAfterSeconds }: IndexSpec): boolean => expireAfterSeconds !== undefined;
const putOff = (spec: IndexSpec): IndexSpec => (isExpiry(spec) ? { ...spec, expireAfterSeconds: PUT_OFF_S } : spec);

function unlessAway(error: unknown): void {
  if (isDatabaseAway(error)) throw error;
}

/**
 * Throws when this database was set up with another partition count: pods that disagree would put one key into two
 * partitions, and run its rows out of order.
 */
export async function agreeOnPartitions({ meta }: JobsCollections, partitions: number): Promise<void> {
  const filter = { _id: 'engine' };
  const update = { $setOnInsert: { partitions } };
  const options = { upsert: true, returnDocument: 'after' } as const;
  const agreed = await meta.findOneAndUpdate(filter, update, options).catch((error: unknown) => {
    if (!isDuplicateKey(error)) throw error; // two pods at an empty database: one inserts, the other reads
    return meta.findOne(filter);
  });
  if (agreed?.partitions !== partitions) {
    throw new BootError(
      'partition_count',
      `jobs.partitions: this database was set up with ${agreed?.partitions} partitions, this pod is configured with ${partitions}: one key would be in two partitions, and its jobs out of order. Configure ${agreed?.partitions}; how to change the number: docs/operations.md, "Number of partitions"`,
      'jobs.partitions',
    );
  }
}

export async function seedPartitions({ partitions }: JobsCollections, count: number): Promise<void> {
  if ((await partitions.countDocuments()) >= count) return;
  const upserts = Array.from({ length: count }, (_, partition) => ({
    updateOne: {
      filter: { partition },
      update: { $setOnInsert: { owner: null, lease_until: null, inflight: [], rev: 0 } },
      upsert: true,
    },
  }));
  try {
    await partitions.bulkWrite(upserts, { ordered: false });
  } catch (error) {
    if (!isDuplicateKey(error)) throw error; // another pod seeded the same row between our look and our insert
  }
}
