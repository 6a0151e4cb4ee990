/**
 * Prepares the database at boot: indexes, partition documents and the partition count. Any number of pods may run this
 * concurrently.
 */
import { BootError, isLocked } from '../../common/errors.js';
import { isDatabaseUnavailable } from '../../common/mongo/database_unavailable.js';
import {
  createIndexes,
  findIndexProblems,
  type IndexedCollection,
  type IndexSpec,
} from '../../common/mongo/indexes.js';
import { isDuplicateKey } from '../../common/mongo/driver_errors.js';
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
import { jobIndexesFor } from './sharding_check.store.js';

const INITIATE = "mongosh --eval \"rs.initiate({ _id: 'rs0', members: [{ _id: 0, host: 'localhost:27017' }] })\"";

/** Fails early on a standalone server. The driver's own error would wrongly advise setting `retryWrites=false`. */
export async function refuseStandalone({ hasTransactions }: HostCollections): Promise<void> {
  if (await hasTransactions()) return;
  throw new BootError(
    'no_replica_set',
    `MongoDB is not a replica set, so it has no transactions: jobs cannot be committed together with your data.
A single-member replica set is enough. Restart the server with --replSet rs0 (existing data is kept):
  mongod --replSet rs0 --dbpath <data directory>
  docker run -p 27017:27017 mongo --replSet rs0
Then run this once:
  ${INITIATE}`,
  );
}

/**
 * A TTL for tests. It is so long that no document expires, even if a fake clock wrote an old date. It cannot be much
 * longer, because MongoDB rejects a TTL that is longer than the time since 1970.
 */
const NEVER_EXPIRE_S = 40 * 365 * 24 * 3_600;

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
  await collections.createTransactionalCollections();
}

type Expiry = Pick<BootConfig, 'expires'>;

/**
 * Creates indexes, including TTL indexes.
 *
 * Tests pass `expires: 'never'`. A new TTL index then gets a TTL of 40 years. An existing index stays unchanged,
 * because changing its TTL needs an exclusive lock. If a killed test left a transaction open, getting that lock can
 * take a minute.
 *
 * A boot without that option changes a TTL of exactly 40 years back to 0. It never changes any other TTL: such an index
 * may belong to the application, and a TTL of 0 would delete the application's data.
 */
async function createExpiring(
  { setZeroTtl }: HostCollections,
  { expires }: Expiry,
  collection: IndexedCollection,
  specs: readonly IndexSpec[],
): Promise<void> {
  const never = expires === 'never';
  try {
    await createIndexes(collection, never ? specs.map(withExpiryDisabled) : specs);
  } catch (error) {
    if (!(error instanceof BootError) || error.code !== 'index_conflict') throw error;
    if (
      !never &&
      (await findIndexProblems(collection, specs.filter(isTtlIndex).map(withExpiryDisabled))).length === 0
    ) {
      const restoreExpiry = (): Promise<unknown> => setZeroTtl(collection, 'expiry');
      // Retry once after a lock timeout. If the TTL stays unchanged, `createIndexes` below reports an index conflict,
      // although the database was only slow.
      await restoreExpiry()
        .catch((firstError: unknown) => (isLocked(firstError) ? restoreExpiry() : Promise.reject(firstError)))
        .catch(rethrowIfUnavailable);
    }
    await createIndexes(collection, specs); // throws if a conflict remains
  }
}

const isTtlIndex = ({ expireAfterSeconds }: IndexSpec): boolean => expireAfterSeconds !== undefined;
const withExpiryDisabled = (spec: IndexSpec): IndexSpec =>
  isTtlIndex(spec) ? { ...spec, expireAfterSeconds: NEVER_EXPIRE_S } : spec;

function rethrowIfUnavailable(error: unknown): void {
  if (isDatabaseUnavailable(error)) throw error;
}

/**
 * Throws if the database was set up with a different partition count. Pods with different counts would map one key to
 * two partitions and run its jobs out of order.
 */
export async function ensurePartitionCount({ meta }: JobsCollections, partitions: number): Promise<void> {
  const filter = { _id: 'engine' };
  const update = { $setOnInsert: { partitions } };
  const options = { upsert: true, returnDocument: 'after' } as const;
  const stored = await meta.findOneAndUpdate(filter, update, options).catch((error: unknown) => {
    if (!isDuplicateKey(error)) throw error; // another pod inserted the document first, so read it
    return meta.findOne(filter);
  });
  if (stored?.partitions !== partitions) {
    throw new BootError(
      'partition_count',
      `jobs.partitions: this database was set up with ${stored?.partitions} partitions, this pod is configured with ${partitions}. Different counts would run the jobs of a key out of order. Set it to ${stored?.partitions}, or see "Change the partition count" in docs/deployment.md`,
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
    if (!isDuplicateKey(error)) throw error; // another pod seeded the same partition concurrently
  }
}
