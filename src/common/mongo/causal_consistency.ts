/**
 * Gives a pod causal consistency. After MongoDB has acknowledged a write to this pod, every read of the pod sees that
 * write. The read also sees all writes that MongoDB ordered before it.
 *
 * A majority read alone does not guarantee this, for two reasons:
 * - After an election, the new primary serves majority reads from an old snapshot until its own first write has reached
 *   a majority. So it can return a job whose deletion was already acknowledged.
 * - In a sharded cluster, a transaction can commit on several shards. One of those shards can reply to a read before it
 *   has applied the transaction.
 *
 * A pod that takes over a partition or job also sees everything that the previous owner wrote. This works because the
 * pod always writes before it acts: it takes the lease, claims the job, or records the jobs that it will send. MongoDB
 * orders that write after the writes of the previous owner.
 *
 * One MongoDB session cannot serve concurrent commands or two clients. So each command gets its own session, and this
 * clock passes the cluster time between the sessions.
 */
import type { ClientSession, mongo } from 'mongoose';

export class CausalClock {
  private clusterTime: mongo.ClusterTime | undefined;
  private operationTime: mongo.Timestamp | undefined;

  copy(): CausalClock {
    return Object.assign(new CausalClock(), this);
  }

  /**
   * Ensures that the session's writes and snapshots come after every write that this clock has observed. This holds
   * even if the session uses another shard or another `mongos` router.
   */
  beforeWrite(session: ClientSession): void {
    if (this.clusterTime) session.advanceClusterTime(this.clusterTime);
  }

  /** Makes the server delay the session's reads until they can see every write that this clock has observed. */
  beforeRead(session: ClientSession): void {
    this.beforeWrite(session);
    if (this.operationTime) session.advanceOperationTime(this.operationTime);
  }

  /**
   * Advances this clock to the session's time. Call it only after a majority has acknowledged the session's writes.
   * Otherwise every later read would wait for those writes, and would block while no majority is available.
   */
  observe({ clusterTime, operationTime }: ClientSession): void {
    if (!clusterTime || !operationTime) return;
    if (isLater(clusterTime.clusterTime, this.clusterTime?.clusterTime)) this.clusterTime = clusterTime;
    if (isLater(operationTime, this.operationTime)) this.operationTime = operationTime;
  }
}

const isLater = (time: mongo.Timestamp, than: mongo.Timestamp | undefined): boolean => !than || time.greaterThan(than);
