/** `npx sidelane shard`: shards `jobs` by target. Idempotent: after an interruption, run it again. */
import type { Connection } from 'mongoose';
import { SidelaneError } from '../../common/errors.js';
import { createIndexes, readIndexes } from '../../common/mongo/indexes.js';
import { assertNoCollectionConflicts } from '../../common/mongo/collection_name_conflicts.store.js';
import { JOBS_DEFAULTS } from '../../jobs/jobs.options.js';
import { openHostCollections, ownCollections, type HostCollections } from '../../jobs/store/collections.js';
import { readLivePods } from '../../jobs/store/health.store.js';
import { JOB_INDEXES, SHARD_KEY, SHARDED_JOB_INDEXES } from '../../jobs/store/jobs.schema.js';
import { isJobsSharded } from '../../jobs/store/sharding_check.store.js';
import { openMigrationDatabase, readMeta } from '../../migrations/data_format_version.store.js';
import type { MigrationDatabase } from '../../migrations/migration.types.js';
import { Migrator } from '../../migrations/migrator.js';

export interface ShardResult {
  readonly collection: string;
  readonly key: typeof SHARD_KEY;
  /** False if the collection was already sharded. */
  readonly changed: boolean;
}

/** The timeout is long because dropping an index waits for open transactions. */
const COMMAND_TIMEOUT_MS = 10 * 60_000;

export async function shard(connection: Connection, prefix: string): Promise<ShardResult> {
  const config = { command_timeout_ms: COMMAND_TIMEOUT_MS, collection_prefix: prefix };
  const collections = await openHostCollections(connection, config);
  const now = await collections.databaseTime();
  if (!collections.isBehindRouter()) {
    throw new SidelaneError(
      'not_sharded_cluster',
      'MONGO_URI is not a sharded cluster. Set it to the address of mongos.',
    );
  }
  const result = { collection: collections.jobs.namespace, key: SHARD_KEY };
  if (await isJobsSharded(collections)) return { ...result, changed: false };
  await assertNoCollectionConflicts(connection, ownCollections(collections));
  await refusePendingMigrations(await openMigrationDatabase(connection, config));
  await refuseLivePods(collections, now);
  await replaceUniqueIndexes(collections);
  await connection.db!.admin().command({ shardCollection: result.collection, key: SHARD_KEY });
  return { ...result, changed: true };
}

export const shardReport = ({ collection, key, changed }: ShardResult): string =>
  `${collection} is ${changed ? 'now' : 'already'} sharded by ${JSON.stringify(key)}.\n`;

async function refusePendingMigrations(database: MigrationDatabase): Promise<void> {
  const migrator = new Migrator(database);
  await migrator.refuseNewerFormat();
  if (!(await readMeta(database)) || (await migrator.status()).pending.length === 0) return;
  throw new SidelaneError('migrations_pending', 'Migration steps are pending. Run `npx sidelane migrate` first.');
}

/**
 * Throws if any pod is running. Pods need the indexes that this command rebuilds, and pods of older releases do not
 * include the shard key in their write filters.
 */
async function refuseLivePods(collections: HostCollections, now: Date): Promise<void> {
  const { worker_ttl_ms } = JOBS_DEFAULTS.lease;
  const pods = await readLivePods(collections, new Date(now.getTime() - worker_ttl_ms));
  if (pods.length === 0) return;
  throw new SidelaneError(
    'pods_running',
    `Cannot shard jobs while pods are running: ${pods.map(({ pod_id }) => pod_id).join(', ')}. Stop all pods, including ` +
      `those that only enqueue. A killed pod counts as running for ${worker_ttl_ms / 1_000} s.`,
  );
}

/** Creates the new unique indexes before dropping the old ones, so that duplicates are rejected at all times. */
async function replaceUniqueIndexes({ jobs }: HostCollections): Promise<void> {
  await createIndexes(
    jobs,
    SHARDED_JOB_INDEXES.filter(({ unique }) => unique),
  );
  const present = await readIndexes(jobs);
  for (const { name } of JOB_INDEXES) {
    if (present.some((index) => index['name'] === name && index['unique'])) await jobs.dropIndex(name);
  }
  await createIndexes(jobs, SHARDED_JOB_INDEXES);
}
