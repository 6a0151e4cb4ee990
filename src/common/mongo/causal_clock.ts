/**
 * Causal consistency for a pod: every read sees all writes that MongoDB has acknowledged to this pod, and all earlier
 * writes.
 *
 * A majority read alone does not guarantee this. After an election, the new primary serves majority reads from an old
 * snapshot until its own first write has reached a majority. So it can return a job whose deletion was already
 * acknowledged. Behind `mongos`, a shard can also reply before it has applied a transaction that committed on several
 * shards.
 *
 * A pod also sees the writes of the previous owner of a partition or job. Before it acts, the pod writes the lease, the
 * claim or the in-flight marker, and MongoDB orders that write after the previous owner's writes.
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

  /**
   * Makes MongoDB order the session's writes and snapshots after every write that this clock has observed, even if the
   * session uses another shard or `mongos` router.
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
