/** A sharded cluster with one config server and one mongos. The shards are named `shard0`, `shard1` and so on. */
import { startReplicaSet, type ReplicaSet, type ReplicaSetOptions } from './replica_set.js';
import { parameters, Server } from './mongo_process.js';
import { closeAll, startAll } from './start_and_close_servers.js';

/**
 * Makes a shard delete its leftover (orphaned) documents immediately after a chunk has moved away. The chunk cannot
 * move back until those documents are deleted, which by default takes 15 minutes or more.
 */
const SHARD_ARGS = ['--shardsvr', ...parameters({ orphanCleanupDelaySecs: 0 })];

export class ShardedCluster {
  constructor(
    readonly config: ReplicaSet,
    readonly shards: readonly ReplicaSet[],
    readonly router: Server,
  ) {}

  /** Creates a database whose unsharded collections are on `shard0`, and returns its URI. */
  async database(name: string): Promise<string> {
    await this.router.command({ enableSharding: name, primaryShard: 'shard0' });
    return `mongodb://${this.router.host}/${name}?retryWrites=true`;
  }

  close(): Promise<void> {
    return closeAll([this.router, this.config, ...this.shards]);
  }
}

export async function startShardedCluster({
  shards = [{ size: 1 }, { size: 1 }],
}: { shards?: readonly ReplicaSetOptions[] } = {}): Promise<ShardedCluster> {
  const config = startReplicaSet({ name: 'config', size: 1, args: ['--configsvr'] });
  const router = config.then((set) => Server.open('mongos', ['--configdb', seedList(set)]));
  const sets = shards.map(({ args = [], ...options }, index) =>
    startReplicaSet({ ...options, name: `shard${index}`, args: [...SHARD_ARGS, ...args] }),
  );
  await startAll<ReplicaSet | Server>([config, router, ...sets]);
  const cluster = new ShardedCluster(await config, await Promise.all(sets), await router);
  try {
    for (const shard of cluster.shards) await cluster.router.command({ addShard: seedList(shard) });
    return cluster;
  } catch (error) {
    await cluster.close();
    throw error;
  }
}

const seedList = ({ name, hosts }: ReplicaSet): string => `${name}/${hosts}`;
