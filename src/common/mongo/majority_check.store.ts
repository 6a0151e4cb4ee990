/**
 * Finds out whether the majority has everything that the primary has applied. It only reads, so it waits for no lock, works
 * for a read-only user, and works behind `mongos`, where the state of a shard's members is hidden.
 */
import mongoose, { type ClientSession, type mongo } from 'mongoose';
import { answerTimers } from '../ports/clock.js';
import { TIMED_OUT, withTimeout } from '../async/timeout.js';
import type { CommandContext } from './engine_collection.js';
import { retryRead } from './read_retry.js';

export const MAJORITY_TIMEOUT_MS = 5_000;

/** Any member can answer, also while there is no primary. */
const LATEST = { readConcern: { level: 'local' }, readPreference: 'primaryPreferred' } as const;

export class MajorityCheck {
  /** The check covers every shard that holds a part of these collections. */
  constructor(
    private readonly collections: readonly mongo.Collection[],
    private readonly context: CommandContext,
  ) {}

  /** Afterwards, reads show every earlier write that was applied and not rolled back, acknowledged or not. */
  async wait(): Promise<void> {
    await this.afterLatest(async (collection, session) => {
      await readNothing(collection, { session });
      this.context.clock.observe(session);
    });
  }

  /** False if a member answers, but no majority catches up with it in time. Throws if no member answers. */
  async isAvailable(): Promise<boolean> {
    const results = await this.afterLatest(async (collection, session) => {
      const read = readNothing(collection, { session, maxTimeMS: MAJORITY_TIMEOUT_MS });
      return (await withTimeout(answerTimers, MAJORITY_TIMEOUT_MS, read).catch(() => TIMED_OUT)) !== TIMED_OUT;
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

/** Matches no document. Without a shard key, the query goes to every shard. */
const readNothing = (collection: mongo.Collection, options: mongo.FindOptions): Promise<unknown> =>
  collection.findOne({ _id: new mongoose.mongo.ObjectId() }, options);
