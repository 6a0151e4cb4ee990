/**
 * The engine's access to the application's database.
 *
 * Every collection uses majority read and write concerns (invariant 14 in docs/how-it-works.md). Otherwise a failover
 * could roll back a pod's claim on a job, or a job's result. Inside a transaction, the transaction's concerns apply.
 *
 * The connection string's read preference is ignored. The engine always reads from the primary, because its reads
 * decide which pod owns a job.
 */
import type { Connection, mongo } from 'mongoose';
import { CausalClock } from './causal_consistency.js';
import { CommandRunner } from './command_timeout.js';
import { engineCollection } from './collection_with_timeouts.js';
import { engineTransaction, type EngineTransaction } from './transaction_with_lock_timeout.js';
import { MajorityCheck } from './replication_lag_check.store.js';
import { PrimaryWatch } from './primary_change_detector.js';
import { StoreWriter } from './write_with_lock_timeout.js';
import { joinTransaction, type ForeignTx, type Tx } from '../transactions/transaction.js';
import { findWeakCommits } from './detect_weak_write_concern.js';

const MAJORITY: mongo.CollectionOptions = {
  writeConcern: { w: 'majority' },
  readConcern: { level: 'majority' },
  readPreference: 'primary',
};

/** Querying these two collections reaches every shard that holds engine data. */
const ON_EVERY_SHARD = ['jobs', 'job_partitions'];

/** An entry of `config.collections`. `_id` is the namespace. */
interface ShardCatalogEntry {
  readonly _id: string;
  readonly key: mongo.Document;
  readonly unsplittable?: boolean;
}

export interface EngineDatabase {
  collection<Doc extends mongo.Document>(name: string): mongo.Collection<Doc>;
  createCollection(name: string): Promise<unknown>;
  /**
   * Sets `expireAfterSeconds: 0` on a TTL index, so documents expire at their stored date. Locks the whole collection.
   */
  setZeroTtl(collection: { readonly collectionName: string }, index: string): Promise<unknown>;
  hello(): Promise<mongo.Document>;
  /** Whether the client is connected to `mongos`. Valid after the first `hello`, which is sent at startup. */
  isBehindRouter(): boolean;
  findWeakCommits(): Promise<string | undefined>;
  readonly shardCatalog: mongo.Collection<ShardCatalogEntry>;
  readonly majority: MajorityCheck;
  readonly writer: StoreWriter;
  readonly inTransaction: EngineTransaction;
  readonly within: <T>(caller: Tx | ForeignTx, work: (tx: Tx) => Promise<T>) => Promise<T>;
}

/**
 * State that is shared by the application's MongoDB client and the engine's client. Both use the same `CausalClock`, so
 * that each client sees the other's writes. For example, if one client deletes a job, the other must not find it.
 */
const deployments = new WeakMap<mongo.MongoClient, { readonly clock: CausalClock; behindRouter: boolean }>();

/**
 * `prefix` is prepended to each collection name. Commands use `engineClient` if given, else the application's client.
 */
export async function engineDatabase(
  connection: Connection,
  timeout_ms: number,
  prefix = '',
  engineClient?: mongo.MongoClient,
): Promise<EngineDatabase> {
  const { db: appDb } = await connection.asPromise();
  if (!appDb) throw new Error('the Mongoose connection has no database');
  const appClient = connection.getClient();
  const deployment = deployments.get(appClient) ?? { clock: new CausalClock(), behindRouter: false };
  deployments.set(appClient, deployment);

  const client = engineClient ?? appClient;
  const db = engineClient?.db(appDb.databaseName) ?? appDb;
  const runner = new CommandRunner(timeout_ms, PrimaryWatch.of(client));
  // Behind `mongos`, retry each read after a short timeout. Do this only on the engine's own client, where all queries
  // are fast. The application's client also runs admin queries, which may be slow.
  const retriesReads = (): boolean => engineClient !== undefined && deployment.behindRouter;
  const context = { client, runner, clock: deployment.clock, retriesReads };
  const collection = <Doc extends mongo.Document>(name: string): mongo.Collection<Doc> =>
    engineCollection(db.collection<Doc>(prefix + name, MAJORITY), context);
  const isBehindRouter = (): boolean => deployment.behindRouter;
  const majority = new MajorityCheck(
    ON_EVERY_SHARD.map((name) => collection(name)),
    context,
  );
  const writer = new StoreWriter({ isBehindRouter, waitForMajority: () => majority.wait() });
  return {
    collection,
    isBehindRouter,
    shardCatalog: engineCollection(client.db('config').collection<ShardCatalogEntry>('collections', MAJORITY), context),
    majority,
    writer,
    createCollection: (name) => runner.wait({ name: `create ${name}` }, db.createCollection(prefix + name)),
    setZeroTtl: ({ collectionName: name }, index) => {
      const command = { collMod: name, index: { name: index, expireAfterSeconds: 0 } };
      return writer.write((options) =>
        runner.wait({ name: `collMod ${name}` }, db.command({ ...command, ...options })),
      );
    },
    hello: async () => {
      const abort = new AbortController();
      const options = { readPreference: 'primary', signal: abort.signal } as const;
      const reply = await runner.wait({ name: 'hello', abort }, db.admin().command({ hello: 1 }, options));
      deployment.behindRouter = reply['msg'] === 'isdbgrid';
      return reply;
    },
    findWeakCommits: () => runner.wait({ name: 'getDefaultRWConcern' }, findWeakCommits(appClient)),
    within: (caller, work) => joinTransaction(connection, caller, work),
    inTransaction: engineTransaction(connection, deployment.clock, timeout_ms),
  };
}
