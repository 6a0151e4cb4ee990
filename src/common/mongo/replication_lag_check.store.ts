/**
 * Checks whether a majority of the replica set has replicated all writes that the primary has applied. The check only
 * reads, so it waits for no lock and works for a read-only user. It also works behind `mongos`, which hides the state
 * of a shard's members.
 */
import mongoose, { type ClientSession, type mongo } from 'mongoose';
import { replyTimers } from '../ports/clock.js';
import { TIMED_OUT, withTimeout } from '../async/timeout.js';
import type { CommandContext } from './collection_with_timeouts.js';
import { retryRead } from './read_retry.js';

export const MAJORITY_TIMEOUT_MS = 5_000;

/** Options for a read that any member can serve, even while there is no primary. */
const LATEST = { readConcern: { level: 'local' }, readPreference: 'primaryPreferred' } as const;

export class MajorityCheck {
  /** The check covers every shard that holds a part of these collections. */
  constructor(
    private readonly collections: readonly mongo.Collection[],
    private readonly context: CommandContext,
  ) {}

  /**
   * Waits until a majority has replicated all writes that the primary has applied so far. Afterwards, each of these
   * writes is either visible to reads or rolled back. This includes writes that were never acknowledged.
   */
  async wait(): Promise<void> {
    await this.afterLatest(async (collection, session) => {
      await readNothing(collection, { session });
      this.context.clock.observe(session);
    });
  }

  /**
   * Reads the time of the latest write from one replica set member, and returns whether a majority replicates that
   * write within `MAJORITY_TIMEOUT_MS`. Throws if no member replies.
   */
  async isAvailable(): Promise<boolean> {
    const results = await this.afterLatest(async (collection, session) => {
      const read = readNothing(collection, { session, maxTimeMS: MAJORITY_TIMEOUT_MS });
      return (await withTimeout(replyTimers, MAJORITY_TIMEOUT_MS, read).catch(() => TIMED_OUT)) !== TIMED_OUT;
    });
    return results.every(Boolean);
  }

  private afterLatest<T>(work: (collection: mongo.Collection, session: ClientSession) => Promise<T>): Promise<T[]> {
    return Promise.all(
      this.collections.map((collection) =>
        this.context.client.withSession({ causalConsistency: true }, async (session) => {
          await retryRead((timeout) => readNothing(collection, { session, ...LATEST, ...timeout }));
          return work(collection, session);
        }),
      ),
    );
  }
}

/** Runs a query that matches no document. Its filter has no shard key, so it goes to every shard of the collection. */
const readNothing = (collection: mongo.Collection, options: mongo.FindOptions): Promise<unknown> =>
  collection.findOne({ _id: new mongoose.mongo.ObjectId() }, options);
