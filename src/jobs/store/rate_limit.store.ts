/**
 * Stores the state of rate limits. A job needs a permit, called a ticket, to start. There is one document for each
 * rate-limit key of a target or scope. One atomic update drops expired tickets and grants new ones, so concurrent pods
 * cannot exceed the limit.
 *
 * If a job does not start, its ticket is released. After a crash or a lost MongoDB response, the ticket stays used.
 * Fewer jobs than the limit may then run in that time window, but never more. The TTL index deletes unused documents.
 */
import { isDuplicateKey } from '../../common/mongo/driver_errors.js';
import { takeTickets, type RateWindow, type TakenTickets } from '../policy/rate_limit.js';
import type { JobsCollections } from './collections.js';

/** Keeps a document this long after its time window has ended, in case the database server's clock is ahead. */
const KEEP_LONGER_MS = 60_000;
/**
 * Maximum number of upserts per request. If two pods upsert the same new document concurrently, one gets a duplicate
 * key error and tries again.
 */
const MAX_TRIES = 5;

export interface RateTicketGrant {
  readonly granted: number;
  /** All permits that were granted in the current time window, including the new ones. */
  readonly taken: readonly TakenTickets[];
}

export async function takeRateTickets(
  { rateLimits }: JobsCollections,
  request: { target: string; key: string; window: RateWindow; now: Date; want: number },
): Promise<RateTicketGrant> {
  const { window, now, want } = request;
  const options = { returnDocument: 'before', upsert: true } as const;
  for (let tries = 1; ; tries++) {
    try {
      const before = await rateLimits.findOneAndUpdate({ _id: idOf(request) }, pipeline(window, now, want), options);
      // MongoDB does not report how many permits the update granted. So repeat the same calculation here, on the old
      // version of the document.
      return takeTickets(before?.tickets ?? [], window, now, want);
    } catch (error) {
      if (!isDuplicateKey(error) || tries === MAX_TRIES) throw error;
    }
  }
}

/**
 * Releases the rate-limit permits of jobs that did not start. Has no effect after their time window has ended. Do not
 * retry this after an error: the first write may have been applied, and a second could release the permits of other
 * jobs.
 */
export async function freeRateTickets(
  { rateLimits, writer }: JobsCollections,
  { at, n, ...rateKey }: { target: string; key: string } & TakenTickets,
): Promise<void> {
  const filter = { _id: idOf(rateKey), tickets: { $elemMatch: { at, n: { $gte: n } } } };
  await writer.write((options) => rateLimits.updateOne(filter, { $inc: { 'tickets.$.n': -n } }, options), {
    once: true,
  });
}

const keptUntil = (now: Date, { window_ms }: RateWindow): Date => new Date(now.getTime() + window_ms + KEEP_LONGER_MS);

/** Target and scope names contain no spaces, so the id is unambiguous. */
function idOf({ target, key }: { target: string; key: string }): string {
  return `${target} ${key}`;
}

/** Implements `takeTickets` (policy/rate_limit.ts) as an update pipeline. */
function pipeline(window: RateWindow, now: Date, want: number): object[] {
  const { limit, window_ms } = window;
  const keepUntil = keptUntil(now, window);
  const latest = { $max: '$tickets.at' };
  const at = { $max: [now, latest] };
  const windowStart = { $subtract: [at, window_ms] };
  const counts = { $or: [{ $gt: ['$$this.n', 0] }, { $eq: ['$$this.at', latest] }] };
  const cond = { $and: [{ $gt: ['$$this.at', windowStart] }, counts] };
  const live = { $filter: { input: { $ifNull: ['$tickets', []] }, cond } };
  const granted = { $max: [0, { $min: [want, { $subtract: [limit, { $sum: '$tickets.n' }] }] }] };
  const added = { $cond: [{ $gt: [granted, 0] }, [{ at, n: granted }], []] };
  return [
    { $set: { tickets: live } },
    { $set: { tickets: { $concatArrays: ['$tickets', added] }, expire_at: { $max: ['$expire_at', keepUntil] } } },
  ];
}
