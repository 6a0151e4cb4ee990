/**
 * Stores rate-limit tickets (permits to start a job), in one document per target (or scope) and rate-limit key. One
 * atomic update drops expired tickets and grants new ones, so concurrent pods cannot exceed the limit.
 *
 * Tickets of jobs that did not start are released. After a crash or a lost response the tickets stay used, so fewer
 * jobs than the limit may run in that window, but never more. The TTL index deletes unused documents.
 */
import { isDuplicateKey } from '../../common/mongo/driver_errors.js';
import { takeTickets, type RateWindow, type TakenTickets } from '../policy/rate_limit.js';
import type { JobsCollections } from './collections.js';

/**
 * How long a document is kept after its last rate-limit ticket expires, in case the database server's clock is ahead.
 */
const KEEP_LONGER_MS = 60_000;
/**
 * Maximum number of tries to take tickets. If two pods upsert the same new document concurrently, one gets a duplicate
 * key error and tries again.
 */
const MAX_TRIES = 5;

export interface RateTicketGrant {
  readonly granted: number;
  /** All tickets in the current window, including those just granted. */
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
      // The response does not say how many tickets the update granted. So repeat the update's calculation on the
      // document from before the update.
      return takeTickets(before?.tickets ?? [], window, now, want);
    } catch (error) {
      if (!isDuplicateKey(error) || tries === MAX_TRIES) throw error;
    }
  }
}

/**
 * Releases unused rate-limit tickets. Has no effect after their window has ended. Must not be retried after an error or
 * a lost response, because a second write could release the tickets of other jobs.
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
