/**
 * Makes every read of a pod see all writes that the database has acknowledged to this pod, and all that came before them.
 *
 * A majority read alone does not. A new primary answers from its old commit point until a majority has a write of its own
 * term, so it can show a job whose delete was acknowledged. Behind `mongos`, a shard can also answer before it has applied
 * a transaction that committed on several shards.
 *
 * The writes of other pods are covered because a pod writes before it acts: it takes the lease, the claim or the in-flight
 * marker, and that write is ordered after those of the previous owner.
 *
 * One session cannot serve concurrent commands or two clients. So each command has its own, and this clock carries the time.
 */
import type { ClientSession, mongo } from 'mongoose';

export class CausalClock {
  private clusterTime: mongo.ClusterTime | undefined;
  private operationTime: mongo.Timestamp | undefined;

  copy(): CausalClock {
    return Object.assign(new CausalClock(), this);
  }

  /** Orders the session's writes and snapshots after everything observed, also on another shard or router. */
  beforeWrite(session: ClientSession): void {
    if (this.clusterTime) session.advanceClusterTime(this.clusterTime);
  }

  /** The server delays the session's reads until they include everything observed. */
  beforeRead(session: ClientSession): void {
    this.beforeWrite(session);
    if (this.operationTime) session.advanceOperationTime(this.operationTime);
  }

  /** Only for what the majority has acknowledged. Otherwise every read would block while the majority is unavailable. */
  observe({ clusterTime, operationTime }: ClientSession): void {
    if (!clusterTime || !operationTime) return;
    if (isLater(clusterTime.clusterTime, this.clusterTime?.clusterTime)) this.clusterTime = clusterTime;
    if (isLater(operationTime, this.operationTime)) this.operationTime = operationTime;
  }
}

const isLater = (time: mongo.Timestamp, than: mongo.Timestamp | undefined): boolean => !than || time.greaterThan(than);
