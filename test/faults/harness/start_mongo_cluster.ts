/** Starts a dedicated replica set or sharded cluster for one run of a scenario. */
import { startReplicaSet, type ReplicaSet, type ReplicaSetOptions } from '../../support/cluster/replica_set.js';
import { startShardedCluster } from '../../support/cluster/sharded_cluster.js';
import { JobChunks } from './move_shard_chunks.js';
import type { Topology } from './mongo_topologies.js';

/**
 * The network delay between replica set members. With this delay, the client knows that a write is majority-committed
 * noticeably earlier than the secondaries do.
 */
export const MEMBER_DELAY_MS = 40;
/** Frequent heartbeats let a restarted member rejoin quickly. The election timeout stays at MongoDB's 10 s. */
const FOR_FAILOVERS: ReplicaSetOptions = { delay_ms: MEMBER_DELAY_MS, heartbeat_ms: 500 };

export interface Cluster {
  readonly db: string;
  readonly uri: string;
  /** `host:port` of mongos or of the first primary. */
  readonly host: string;
  /** The only replica set, or one replica set per shard. The first one stores the unsharded collections. */
  readonly sets: readonly ReplicaSet[];
  /** Moves the chunks of the `jobs` collection between shards. Set only on a sharded cluster. */
  readonly chunks?: JobChunks;
  close(): Promise<void>;
}

const db = 'faults';

export async function startCluster(topology: Exclude<Topology, 'single'>, failovers: boolean): Promise<Cluster> {
  if (topology === 'sharded') return startSharded(failovers ? FOR_FAILOVERS : { size: 1 });
  const set = await startReplicaSet({ arbiter: topology === 'arbiter', ...(failovers && FOR_FAILOVERS) });
  return { db, uri: set.uri(db), host: set.members[0]!.host, sets: [set], close: () => set.close() };
}

async function startSharded(shard: ReplicaSetOptions): Promise<Cluster> {
  // Sharding a collection takes hundreds of majority writes, so add the network delay between members only afterwards.
  const undelayed = { ...shard, ...(shard.delay_ms && { delay_ms: 0 }) };
  const cluster = await startShardedCluster({ shards: [undelayed, undelayed] });
  try {
    const { router, shards } = cluster;
    const uri = await cluster.database(db);
    const chunks = await JobChunks.create(router, db, uri);
    if (shard.delay_ms) for (const { link } of shards.flatMap(({ members }) => members)) link.delay_ms = shard.delay_ms;
    return { db, uri, host: router.host, sets: shards, chunks, close: () => cluster.close() };
  } catch (error) {
    await cluster.close();
    throw error;
  }
}
