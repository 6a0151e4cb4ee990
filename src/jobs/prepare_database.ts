/**
 * Prepares the database at startup: indexes, partitions, migrations and the clock. Every step is idempotent and safe to
 * run on several pods concurrently.
 *
 * Mongoose makes the first connection, using the `retryAttempts` and `retryDelay` options of `MongooseModule`. If the
 * database becomes unavailable after that (an election, a restart), startup waits up to `boot_wait_ms`.
 */
import type { Connection, mongo } from 'mongoose';
import { BootError } from '../common/errors.js';
import { DatabaseClock, type Clock } from '../common/ports/clock.js';
import { retryWhileUnavailable } from '../common/mongo/database_unavailable.js';
import { createEngineClient } from '../common/mongo/dedicated_mongo_client.js';
import { assertNoCollectionConflicts } from '../common/mongo/collection_name_conflicts.store.js';
import { watchTransactions } from '../common/transactions/track_application_transactions.js';
import { openMigrationDatabase } from '../migrations/data_format_version.store.js';
import { Migrator } from '../migrations/migrator.js';
import type { JobsEvent, JobsEvents } from './jobs.events.js';
import type { BootConfig, JobsConfig } from './jobs.options.js';
import { ensurePartitionCount, ensureIndexes, refuseStandalone, seedPartitions } from './store/database_setup.store.js';
import {
  openHostCollections,
  ownCollections,
  type HostCollections,
  type JobsCollections,
} from './store/collections.js';

/**
 * The Mongoose connections that an engine in this process already uses. A second engine on the same connection is
 * rejected, because it would act as a separate pod.
 */
const engines = new WeakSet<Connection>();

const RETRY_MS = 1_000;
/**
 * Lower bound for `lease.margin_ms` when the pod reads the database's time. The pod rejects a reply that takes longer
 * than twice the margin, so a margin of 0 would reject every reply.
 */
const MIN_MARGIN_MS = 100;

const weakCommitsWarning = (cause: string): JobsEvent => ({
  type: 'setup_warned',
  code: 'weak_commits',
  off: cause,
  causes: 'a failover can undo what connection.transaction() has committed, jobs included',
  cure: 'Add w=majority to the connection string, or use inTransaction()',
});

/**
 * Checks and migrates the database, and creates the indexes before any job is written. A `BootError` aborts the
 * startup.
 */
export async function prepareDatabase(
  connection: Connection,
  config: BootConfig,
  events: JobsEvents,
): Promise<HostCollections> {
  if (engines.has(connection)) {
    throw new BootError(
      'two_engines',
      'two applications in this process share one Mongoose connection, so the second engine would act as another pod. Give each application its own connection',
    );
  }
  engines.add(connection);
  try {
    const collections = await openHostCollections(connection, config);
    watchTransactions(connection.getClient());
    const migrator = new Migrator(await openMigrationDatabase(connection, config));
    const prepare = async (): Promise<void> => {
      await refuseStandalone(collections);
      await migrator.refuseNewerFormat();
      await assertNoCollectionConflicts(connection, ownCollections(collections));
      await migrator.migrate({
        manual: false,
        worker_ttl_ms: config.lease.worker_ttl_ms,
        max_wait_ms: config.boot_wait_ms,
        prepare: () => prepareCollections(collections, config),
        onWait: (error, left_ms) => events.emit({ type: 'boot_waits', error, left_ms }),
        onStep: ({ id, format }) => events.emit({ type: 'migration_started', step: id, format }),
      });
      const cause = await collections.findWeakCommits();
      if (cause) events.emit(weakCommitsWarning(cause));
    };
    await waitForDatabase(prepare, new DatabaseClock(collections.databaseTime), config, events);
    return collections;
  } catch (error) {
    unregisterEngine(connection); // otherwise a second startup attempt would fail with `two_engines`
    throw error;
  }
}

async function prepareCollections(collections: HostCollections, config: BootConfig): Promise<void> {
  await ensureIndexes(collections, config);
  await ensurePartitionCount(collections, config.partitions);
  await seedPartitions(collections, config.partitions);
}

/**
 * Creates the engine's own `MongoClient` and connects it explicitly. The driver could connect automatically on the
 * first command, but it never tries again if that fails.
 */
export async function openClient(
  connection: Connection,
  { databaseTime }: HostCollections,
  config: JobsConfig,
  events: JobsEvents,
): Promise<mongo.MongoClient> {
  const client = createEngineClient(connection);
  await waitForDatabase(() => client.connect(), new DatabaseClock(databaseTime), config, events);
  return client;
}

export async function openClock(
  { databaseTime }: JobsCollections,
  config: JobsConfig,
  events: JobsEvents,
): Promise<DatabaseClock> {
  // A time read from the database can be wrong by half the duration of the query. The lease checks allow for an error
  // of `lease.margin_ms`. So accept the time only if the query took at most twice that long.
  const clock = new DatabaseClock(databaseTime, undefined, 2 * Math.max(config.lease.margin_ms, MIN_MARGIN_MS));
  await waitForDatabase(() => clock.sync(), clock, config, events);
  return clock;
}

export function unregisterEngine(connection: Connection): void {
  engines.delete(connection);
}

/** Retries `work` for up to `boot_wait_ms` while the database is unavailable. Emits `boot_waits` before each retry. */
export function waitForDatabase<T>(
  work: () => Promise<T>,
  clock: Pick<Clock, 'monotonic'>,
  config: JobsConfig,
  events: JobsEvents,
): Promise<T> {
  return retryWhileUnavailable(work, {
    clock,
    timeoutMs: config.boot_wait_ms,
    intervalMs: RETRY_MS,
    onUnavailable: (error, left_ms) => events.emit({ type: 'boot_waits', error, left_ms }),
  });
}
