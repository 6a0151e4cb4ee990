/** Follows a client's view of the primary. No guarantee depends on it: behind `mongos` it cannot see an election. */
import type { mongo } from 'mongoose';
import { answerTimers } from '../ports/clock.js';

/** A primary that stepped down in order answers its pending commands within this time. */
const STEP_DOWN_MS = 500;

const watches = new WeakMap<mongo.MongoClient, PrimaryWatch>();

export class PrimaryWatch {
  /** How often the client has lost a primary or a router. */
  interruptions = 0;
  /**
   * One callback per pending command, called if another member takes over while the client still believes in the old
   * primary. The old one is then frozen or cut off, and the driver would wait for it for 30 to 40 seconds.
   */
  readonly onReplaced = new Set<() => void>();

  private constructor(client: mongo.MongoClient) {
    client.on('topologyDescriptionChanged', ({ previousDescription, newDescription }) => {
      const writable = writableServers(newDescription);
      if (writableServers(previousDescription).every((address) => writable.includes(address))) return;
      this.interruptions++;
      if (newDescription.type === 'ReplicaSetWithPrimary') this.replaced();
    });
  }

  /** Adds one listener per client, however often it is called. */
  static of(client: mongo.MongoClient): PrimaryWatch {
    const watch = watches.get(client) ?? new PrimaryWatch(client);
    watches.set(client, watch);
    return watch;
  }

  private replaced(): void {
    const pending = [...this.onReplaced];
    answerTimers.after(STEP_DOWN_MS, () => {
      for (const callback of pending) if (this.onReplaced.has(callback)) callback();
    });
  }
}

const writableServers = ({ servers }: mongo.TopologyDescription): string[] =>
  [...servers.values()].filter(({ isWritable }) => isWritable).map(({ address }) => address);
