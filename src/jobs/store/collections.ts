/** The engine's collections: through a client of its own, and through the host's. */
import type { Connection, mongo } from 'mongoose';
import { engineDatabase, type EngineDatabase } from '../../common/mongo/engine_database.js';
import type { EngineTransaction } from '../../common/mongo/engine_transaction.js';
import type { OwnCollection } from '../../common/mongo/collection_conflicts.store.js';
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

/** For the engine's loops: what keeps leases and writes outcomes never waits behind the host's commands. */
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
 * The same collections through the host's client. Only this one knows the host's sessions, so whatever takes part in a
 * transaction goes this way; and so does what callers and admins ask for, of which there may be any number.
 */
export interface HostCollections extends JobsCollections {
  readonly inTransaction: EngineTransaction;
  /** Runs code of the host as a part of a transaction that is open already. */
  readonly within: EngineDatabase['within'];
  /** False of a server that is neither in a replica set nor the router of a sharded cluster. */
  hasTransactions(): Promise<boolean>;
  readonly findWeakCommits: EngineDatabase['findWeakCommits'];
  readonly shardCatalog: EngineDatabase['shardCatalog'];
  readonly expireAtOnce: EngineDatabase['expireAtOnce'];
  /** Creates the collections that are first written in a transaction: two that create one conflict. */
  createBare(): Promise<void>;
}

export const JOBS_COLLECTIONS = Symbol('sidelane.collections');
export const HOST_COLLECTIONS = Symbol('sidelane.host_collections');

const NAMESPACE_EXISTS = 48;

/** No command is waited for longer than `command_timeout_ms`. */
export async function openHostCollections(connection: Connection, config: Names): Promise<HostCollections> {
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
    expireAtOnce: database.expireAtOnce,
    createBare: async () => {
      for (const name of ['job_counters', 'job_targets', 'job_audit']) {
        await database.createCollection(name).catch((error: unknown) => {
          if ((error as { code?: unknown }).code !== NAMESPACE_EXISTS) throw error;
        });
      }
    },
  };
}

/** The same through the engine's own client. */
export async function openCollections(
  connection: Connection,
  config: Names,
  client: mongo.MongoClient,
): Promise<JobsCollections> {
  return collectionsOf(await engineDatabase(connection, config.command_timeout_ms, config.collection_prefix, client));
}

type Names = Pick<JobsConfig, 'command_timeout_ms' | 'collection_prefix'>;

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
      if (!(localTime instanceof Date)) throw new Error('the database did not tell its time');
      return localTime;
    },
  };
}

/** Fields that every document has had since its first write. */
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

/** To be told from the host's. */
export function ownCollections(collections: JobsCollections): OwnCollection[] {
  return (Object.keys(FIELDS) as (keyof typeof FIELDS)[]).map((name) => ({
    collection: collections[name] as unknown as OwnCollection['collection'],
    fields: FIELDS[name],
    ...(name === 'rateLimits' && { former_names: { tickets: 'slots' } }),
    // Of all its documents, partitions are adopted last: one that is not stands for the whole database. A row without our
    // fields does not: a pod that was forgotten may have written it since.
    ...(name === 'partitions' && { ours_alone: ['rev'] }),
  }));
}
