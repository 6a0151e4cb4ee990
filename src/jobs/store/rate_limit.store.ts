/**
 * The tickets of rate limits: one document per target (or scope) and rate key. One atomic update drops tickets whose window is
 * over, grants what is free and stores what it granted, so pods that ask at the same moment cannot get the same ticket.
 *
 * Tickets of rows that did not start are freed again. If we die before that, or a reply is lost, they are spent: fewer rows
 * run in this window, never too many. The TTL index deletes documents that nobody asks for any more.
 */
import { isDuplicateKey } from '../../common/mongo/write_errors.js';
import { takeTickets, type RateWindow, type TakenTickets } from '../policy/rate_limit.js';
import type { JobsCollections } from './collections.js';

/** Documents outlive their last ticket by this much: the clock of the server that deletes them may be fast. */
const KEEP_LONGER_MS = 60_000;
/** Two pods may create a document at once: one of them asks again. */
const MAX_TRIES = 5;

export interface SlotsAnswer {
  readonly granted: number;
  /** All tickets that count now, with those just granted. */
  readonly taken: readonly TakenTickets[];
}

export async function takeRateTickets(
  { rateLimits }: JobsCollections,
  ask: { target: string; key: string; window: RateWindow; now: Date; want: number },
): Promise<SlotsAnswer> {
  const { window, now, want } = ask;
  const options = { returnDocument: 'before', upsert: true } as const;
  for (let tries = 1; ; tries++) {
    try {
      const before = await rateLimits.findOneAndUpdate({ _id: idOf(ask) }, pipeline(window, now, want), options);
      // The same rule, applied to the document as it was before the update, tells what the update granted.
      return takeTickets(before?.tickets ?? [], window, now, want);
    } catch (error) {
      if (!isDuplicateKey(error) || tries === MAX_TRIES) throw error;
    }
  }
}

/**
 * Frees tickets whose rows have not started, and never will with them. Once their window is over this matches nothing. If it
 * fails, or its reply is lost, it must not be sent again: it could free the tickets of others.
 */
export async function freeRateTickets(
  { rateLimits, writer }: JobsCollections,
  { at, n, ...whose }: { target: string; key: string } & TakenTickets,
): Promise<void> {
  const filter = { _id: idOf(whose), tickets: { $elemMatch: { at, n: { $gte: n } } } };
  await writer.write((options) => rateLimits.updateOne(filter, { $inc: { 'tickets.$.n': -n } }, options), {
    once: true,
  });
}

const keptUntil = (now: Date, { window_ms }: RateWindow): Date => new Date(now.getTime() + window_ms + KEEP_LONGER_MS);

/** Names of targets and scopes hold no blanks, so no two pairs share an id. */
function idOf({ target, key }: { target: string; key: string }): string {
  return `${target} ${key}`;
}

/** `takeTickets` (policy/rate_limit.ts) as an update. */
function pipeline(window: RateWindow, now: Date, want: number): object[] {
  const { limit, window_ms } = window;
  const keepUntil = keptUntil(now, window);
  const latest = { $max: '$tickets.at' };
  const at = { $max: [now, latest] };
  const over = { $subtract: [at, window_ms] };
  const counts = { $or: [{ $gt: ['$$this.n', 0] }, { $eq: ['$$this.at', latest] }] };
  const cond = { $and: [{ $gt: ['$$this.at', over] }, counts] };
  const live = { $filter: { input: { $ifNull: ['$tickets', []] }, cond } };
  const granted = { $max: [0, { $min: [want, { $subtract: [limit, { $sum: '$tickets.n' }] }] }] };
  const more = { $cond: [{ $gt: [granted, 0] }, [{ at, n: granted }], []] };
  return [
    { $set: { tickets: live } },
    { $set: { tickets: { $concatArrays: ['$tickets', more] }, expire_at: { $max: ['$expire_at', keepUntil] } } },
  ];
}
