/**
 * Causal consistency for a pod: every read sees all writes that MongoDB has acknowledged to this pod, and all earlier
 * writes.
 *
 * A majority read alone does not guarantee this. A new primary serves reads from its old commit point until a majority
 * has a write of its own term, so it can return a job whose delete was acknowledged. Behind `mongos`, a shard can also
 * reply before it has applied a transaction that committed on several shards.
 *
 * The writes of other pods are covered because a pod writes before it acts: it takes the lease, the claim or the
 * in-flight marker, and that write is ordered after the writes of the previous owner.
 *
 * One session cannot serve concurrent commands or two clients. So each command gets its own session, and this clock
 * passes the cluster time between the sessions.
 */
import type { ClientSession, mongo } from 'mongoose';

export class CausalClock {
  private clusterTime: mongo.ClusterTime | undefined;
  private operationTime: mongo.Timestamp | undefined;

  copy(): CausalClock {
    return Object.assign(new CausalClock(), this);
  }

  /** Orders the session's writes and snapshots after all observed writes, even on another shard or router. */
  beforeWrite(session: ClientSession): void {
    if (this.clusterTime) session.advanceClusterTime(this.clusterTime);
  }

  /** Makes the server delay the session's reads until they include all observed writes. */
  beforeRead(session: ClientSession): void {
    this.beforeWrite(session);
    if (this.operationTime) session.advanceOperationTime(this.operationTime);
  }

  /**
   * Advances the clock to the session's time. Call it only after the majority has acknowledged the session's writes.
   * Otherwise every read would block while the majority is unavailable.
   */
  observe({ clusterTime, operationTime }: ClientSession): void {
    if (!clusterTime || !operationTime) return;
    if (isLater(clusterTime.clusterTime, this.clusterTime?.clusterTime)) this.clusterTime = clusterTime;
    if (isLater(operationTime, this.operationTime)) this.operationTime = operationTime;
  }
}

const isLater = (time: mongo.Timestamp, than: mongo.Timestamp | undefined): boolean => !than || time.greaterThan(than);
