/** Follows a client's view of the primary. No guarantee depends on it: behind `mongos` it cannot see an election. */
import type { mongo } from 'mongoose';
import { answerTimers } from '../ports/clock.js';

/** A primary that stepped down in order answers its pending commands within this time. */
const STEP_DOWN_MS = 500;
/** If the driver noticed the loss of the primary, it retries commands on the new one within this time. */
const DRIVER_RETRY_MS = 3_000;

const watches = new WeakMap<mongo.MongoClient, PrimaryWatch>();

export class PrimaryWatch {
  /** How often the client has lost a primary or a router. */
  interruptions = 0;
  /**
   * One callback per pending command, called if the command is still pending after another member has replaced its primary.
   * The driver waits 30 to 40 seconds for a frozen primary, and can lose a command for good when a primary crashes.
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

  /** Adds one listener per client, however often it is called. */
  static of(client: mongo.MongoClient): PrimaryWatch {
    const watch = watches.get(client) ?? new PrimaryWatch(client);
    watches.set(client, watch);
    return watch;
  }

  private abandon(pending: readonly (() => void)[], after_ms: number): void {
    answerTimers.after(after_ms, () => {
      for (const callback of pending) if (this.onReplaced.has(callback)) callback();
    });
  }
}

const writableServers = ({ servers }: mongo.TopologyDescription): string[] =>
  [...servers.values()].filter(({ isWritable }) => isWritable).map(({ address }) => address);
