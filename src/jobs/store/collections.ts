/** Opens the engine's collections, on the engine's own MongoDB client and on the application's. */
import type { Connection, mongo } from 'mongoose';
import { engineDatabase, type EngineDatabase } from '../../common/mongo/engine_database.js';
import type { EngineTransaction } from '../../common/mongo/transaction_with_lock_timeout.js';
import type { OwnCollection } from '../../common/mongo/collection_name_conflicts.store.js';
import type { JobsConfig } from '../jobs.options.js';
import type {
  AuditDoc,
  CounterDoc,
  DebounceDoc,
  HistoryDoc,
  JobDoc,
  MetaDoc,
  PartitionDoc,
  RateLimitDoc,
  TargetDoc,
  WorkerDoc,
} from './jobs.schema.js';

/**
 * The engine's collections, opened on its own MongoDB client so that lease and outcome writes never queue behind
 * application queries.
 */
export interface JobsCollections extends Pick<EngineDatabase, 'writer' | 'majority' | 'isBehindRouter'> {
  readonly jobs: mongo.Collection<JobDoc>;
  readonly partitions: mongo.Collection<PartitionDoc>;
  readonly workers: mongo.Collection<WorkerDoc>;
  readonly meta: mongo.Collection<MetaDoc>;
  readonly counters: mongo.Collection<CounterDoc>;
  readonly debounces: mongo.Collection<DebounceDoc>;
  readonly targets: mongo.Collection<TargetDoc>;
  readonly audit: mongo.Collection<AuditDoc>;
  readonly rateLimits: mongo.Collection<RateLimitDoc>;
  readonly history: mongo.Collection<HistoryDoc>;
  databaseTime(): Promise<Date>;
}

/**
 * The engine's collections, opened on the application's MongoDB client. Transactions must use these, because a session
 * works only with the client that created it. Queries from the application and the admin API use them too, so that a
 * flood of such queries cannot overload the engine's own client.
 */
export interface HostCollections extends JobsCollections {
  readonly inTransaction: EngineTransaction;
  /** Runs application code as part of a transaction that is already open. */
  readonly within: EngineDatabase['within'];
  /** Returns false for a standalone server, and true for a replica set or `mongos`. */
  hasTransactions(): Promise<boolean>;
  readonly findWeakCommits: EngineDatabase['findWeakCommits'];
  readonly shardCatalog: EngineDatabase['shardCatalog'];
  readonly setZeroTtl: EngineDatabase['setZeroTtl'];
  /**
   * Creates the collections that would otherwise be created by a write inside a transaction. Two transactions that both
   * create the same collection would conflict.
   */
  createTransactionalCollections(): Promise<void>;
}

export const JOBS_COLLECTIONS = Symbol('sidelane.collections');
export const HOST_COLLECTIONS = Symbol('sidelane.host_collections');

const NAMESPACE_EXISTS = 48;

/** Opens the collections on the application's client. Each command times out after `command_timeout_ms`. */
export async function openHostCollections(connection: Connection, config: CollectionsConfig): Promise<HostCollections> {
  const database = await engineDatabase(connection, config.command_timeout_ms, config.collection_prefix);
  return {
    ...collectionsOf(database),
    inTransaction: database.inTransaction,
    within: database.within,
    hasTransactions: async () => {
      const { setName, msg } = await database.hello();
      return typeof setName === 'string' || msg === 'isdbgrid';
    },
    findWeakCommits: database.findWeakCommits,
    shardCatalog: database.shardCatalog,
    setZeroTtl: database.setZeroTtl,
    createTransactionalCollections: async () => {
      for (const name of ['job_counters', 'job_targets', 'job_audit']) {
        await database.createCollection(name).catch((error: unknown) => {
          if ((error as { code?: unknown }).code !== NAMESPACE_EXISTS) throw error;
        });
      }
    },
  };
}

/** Opens the collections on the engine's own client. */
export async function openCollections(
  connection: Connection,
  config: CollectionsConfig,
  client: mongo.MongoClient,
): Promise<JobsCollections> {
  return collectionsOf(await engineDatabase(connection, config.command_timeout_ms, config.collection_prefix, client));
}

type CollectionsConfig = Pick<JobsConfig, 'command_timeout_ms' | 'collection_prefix'>;

function collectionsOf(database: EngineDatabase): JobsCollections {
  return {
    jobs: database.collection<JobDoc>('jobs'),
    partitions: database.collection<PartitionDoc>('job_partitions'),
    workers: database.collection<WorkerDoc>('job_workers'),
    meta: database.collection<MetaDoc>('job_meta'),
    counters: database.collection<CounterDoc>('job_counters'),
    debounces: database.collection<DebounceDoc>('job_debounces'),
    targets: database.collection<TargetDoc>('job_targets'),
    audit: database.collection<AuditDoc>('job_audit'),
    rateLimits: database.collection<RateLimitDoc>('job_rate_limits'),
    history: database.collection<HistoryDoc>('job_history'),
    writer: database.writer,
    majority: database.majority,
    isBehindRouter: database.isBehindRouter,
    databaseTime: async () => {
      const { localTime } = await database.hello();
      if (!(localTime instanceof Date))
        throw new Error('cannot read the database time: the response to `hello` has no `localTime`');
      return localTime;
    },
  };
}

/** Fields that every Sidelane document in each collection has. */
const FIELDS = {
  jobs: ['target', 'lane', 'partition', 'dedupe_key'],
  partitions: ['partition', 'inflight'],
  workers: ['pod_id', 'heartbeat_at'],
  meta: ['partitions'],
  counters: ['seq'],
  debounces: ['enqueues', 'expire_at'],
  targets: ['state', 'since'],
  audit: ['actor', 'action', 'subject'],
  rateLimits: ['tickets', 'expire_at'],
  history: ['target', 'step', 'at'],
} as const;

/** Describes the engine's collections, to distinguish them from application collections with the same names. */
export function ownCollections(collections: JobsCollections): OwnCollection[] {
  return (Object.keys(FIELDS) as (keyof typeof FIELDS)[]).map((name) => ({
    collection: collections[name] as unknown as OwnCollection['collection'],
    fields: FIELDS[name],
    ...(name === 'rateLimits' && { former_names: { tickets: 'slots' } }),
    // A partition without `rev` shows that the migration from the legacy engine has not finished, because partitions
    // are converted last. A job in the old format proves nothing: a legacy pod may have written it after the migration.
    ...(name === 'partitions' && { non_legacy_fields: ['rev'] }),
  }));
}
