/**
 * The host's database as the engine uses it.
 *
 * Every collection has majority concerns (invariant 14): a failover could undo a claim or an outcome written with less.
 * Reads go to the primary, whatever the connection string says, because they decide who owns what. Inside a transaction
 * its own concerns apply.
 */
import type { Connection, mongo } from 'mongoose';
import { CausalClock } from './causal_clock.js';
import { CommandRunner } from './command_runner.js';
import { engineCollection } from './engine_collection.js';
import { engineTransaction, type EngineTransaction } from './engine_transaction.js';
import { MajorityCheck } from './majority_check.store.js';
import { PrimaryWatch } from './primary_watch.js';
import { StoreWriter } from './store_writer.js';
import { joinTransaction, type ForeignTx, type Tx } from '../transactions/transaction.js';
import { findWeakCommits } from './weak_commits.js';

const MAJORITY: mongo.CollectionOptions = {
  writeConcern: { w: 'majority' },
  readConcern: { level: 'majority' },
  readPreference: 'primary',
};

/** Together these are on every shard that the engine uses. */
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
  /** Lets a TTL index remove documents at the time that they name. Locks the whole collection. */
  expireAtOnce(collection: { readonly collectionName: string }, index: string): Promise<unknown>;
  hello(): Promise<mongo.Document>;
  /** Whether the client talks to `mongos`. Known after the first `hello`, which every boot sends. */
  isBehindRouter(): boolean;
  findWeakCommits(): Promise<string | undefined>;
  readonly shardCatalog: mongo.Collection<ShardCatalogEntry>;
  readonly majority: MajorityCheck;
  readonly writer: StoreWriter;
  readonly inTransaction: EngineTransaction;
  readonly within: <T>(caller: Tx | ForeignTx, work: (tx: Tx) => Promise<T>) => Promise<T>;
}

/** Shared by the host's client and the engine's: a job can be deleted through one and read through the other. */
const deployments = new WeakMap<mongo.MongoClient, { readonly clock: CausalClock; behindRouter: boolean }>();

/** `prefix` goes before each collection name. The collections use `ownClient` if it is given, else the host's client. */
export async function engineDatabase(
  connection: Connection,
  timeout_ms: number,
  prefix = '',
  ownClient?: mongo.MongoClient,
): Promise<EngineDatabase> {
  const { db: hostDb } = await connection.asPromise();
  if (!hostDb) throw new Error('the Mongoose connection has no database');
  const hostClient = connection.getClient();
  const deployment = deployments.get(hostClient) ?? { clock: new CausalClock(), behindRouter: false };
  deployments.set(hostClient, deployment);

  const client = ownClient ?? hostClient;
  const db = ownClient?.db(hostDb.databaseName) ?? hostDb;
  const runner = new CommandRunner(timeout_ms, PrimaryWatch.of(client));
  // Only the lanes' reads: they are all short, while an admin query may be slow.
  const retriesReads = (): boolean => ownClient !== undefined && deployment.behindRouter;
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
    expireAtOnce: ({ collectionName: name }, index) => {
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
    findWeakCommits: () => runner.wait({ name: 'getDefaultRWConcern' }, findWeakCommits(hostClient)),
    within: (caller, work) => joinTransaction(connection, caller, work),
    inTransaction: engineTransaction(connection, deployment.clock, timeout_ms),
  };
}
