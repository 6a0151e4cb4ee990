/**
 * Detects when a MongoDB client's primary changes. A client that is connected to `mongos` cannot see elections, so the
 * engine's correctness must never depend on this detection.
 */
import type { mongo } from 'mongoose';
import { replyTimers } from '../ports/clock.js';

/** A primary that steps down gracefully replies to its pending commands within this time. */
const STEP_DOWN_MS = 500;
/** If the driver detects that the primary is down, it retries pending commands within this time after the election. */
const DRIVER_RETRY_MS = 3_000;

const watches = new WeakMap<mongo.MongoClient, PrimaryWatch>();

export class PrimaryWatch {
  /** The number of times that the client has lost a primary or a `mongos` router. */
  interruptions = 0;
  /**
   * Each command that waits for a reply registers a callback here. Shortly after a new primary is elected, the callback
   * is called if the reply is still missing. The command can then fail early. Otherwise the driver would wait 30 to 40
   * seconds for an unresponsive primary, and possibly forever for a crashed one.
   */
  readonly onReplaced = new Set<() => void>();
  private lost: { readonly address: string; readonly pending: readonly (() => void)[] } | undefined;

  private constructor(client: mongo.MongoClient) {
    client.on('topologyDescriptionChanged', ({ previousDescription, newDescription }) => {
      const writable = writableServers(newDescription);
      const address = writableServers(previousDescription).find((before) => !writable.includes(before));
      if (address) {
        this.interruptions++;
        this.lost = { address, pending: [...this.onReplaced] };
      }
      if (!this.lost || newDescription.type !== 'ReplicaSetWithPrimary') return;
      if (!writable.includes(this.lost.address))
        this.abandon(this.lost.pending, address ? STEP_DOWN_MS : DRIVER_RETRY_MS);
      this.lost = undefined;
    });
  }

  /** Returns the shared instance for this client, so that each client gets only one listener. */
  static of(client: mongo.MongoClient): PrimaryWatch {
    const watch = watches.get(client) ?? new PrimaryWatch(client);
    watches.set(client, watch);
    return watch;
  }

  private abandon(pending: readonly (() => void)[], after_ms: number): void {
    replyTimers.after(after_ms, () => {
      for (const callback of pending) if (this.onReplaced.has(callback)) callback();
    });
  }
}

const writableServers = ({ servers }: mongo.TopologyDescription): string[] =>
  [...servers.values()].filter(({ isWritable }) => isWritable).map(({ address }) => address);
