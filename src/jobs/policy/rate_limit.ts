/**
 * Sliding-window rate limits. A job needs a permit, called a ticket, to start. For each rate-limit key, all pods
 * together get at most `limit` tickets in any `window_ms`.
 *
 * A ticket becomes free exactly `window_ms` after it was taken. If the pod knows that the job did not start, it frees
 * the ticket early. If the pod is not sure, the ticket stays taken, so the limit is never exceeded.
 *
 * The database applies these rules in an update (store/rate_limit.store.ts). `takeTickets` implements the same rules in
 * memory, and a test compares the two.
 */
import type { Job, JsonValue } from '../jobs.types.js';

/** Allows at most `limit` job starts per rate-limit key in any `window_ms`, across all pods. */
export interface RateLimit<Payload = JsonValue> {
  /**
   * Returns the key to limit by (1 to 500 characters), such as a recipient, a tenant, or a constant for the whole
   * target. If it throws or returns an invalid key, that counts as a failed attempt of the job.
   */
  key(job: Job<Payload>): string;
  /**
   * Maximum number of jobs that get permission to start in one window, from 1 to 100,000.
   *
   * A job starts up to three database round trips plus one second after it asks for permission. Because of this delay,
   * the target may see more than `limit` starts within `window_ms`. The limit is strict for a period of `window_ms`
   * minus that delay.
   */
  limit: number;
  /** Length of the sliding window, in ms. At most 31 days. */
  window_ms: number;
  /**
   * Targets with the same scope share one limit, for example because they use the same provider account. They must have
   * the same `limit` and `window_ms`. 1 to 100 characters. Default: each target has its own limit.
   */
  scope?: string;
  /**
   * What counts against the limit:
   * - `try` (default): every attempt.
   * - `job`: each job, at most once per window. So during an outage, retries do not use up the limit for new jobs.
   */
  per?: 'try' | 'job';
}

export type RateWindow = Pick<RateLimit, 'limit' | 'window_ms'>;

/** `n` rate-limit tickets that were taken together, at the time `at`. */
export interface TakenTickets {
  readonly at: Date;
  readonly n: number;
}

/**
 * A job must start soon after it asks the rate limiter for a permit: within three database round trips plus this
 * margin.
 */
const START_WITHIN_MS = 1_000;

const MAX_LIMIT = 100_000;
const MAX_WINDOW_MS = 31 * 24 * 3600 * 1000;
const MAX_KEY_CHARS = 500;
const MAX_SCOPE_CHARS = 100;
/** Rate-limited jobs are delayed by at most this time or one window, whichever is longer. */
const MIN_HORIZON_MS = 60_000;

/**
 * Grants as many of the requested permits (tickets) as the rate limit allows. Returns their number, and the updated
 * list of tickets in the window.
 *
 * Pod clocks differ slightly, so the latest ticket may be newer than this pod's current time. The window then ends at
 * the time of that ticket, because the other pod may already have removed older tickets. The latest entry stays in the
 * list even if its count is 0, so that its time is not lost.
 */
export function takeTickets(
  taken: readonly TakenTickets[],
  { limit, window_ms }: RateWindow,
  now: Date,
  want: number,
): { granted: number; taken: TakenTickets[] } {
  const latest = taken.reduce((last, tickets) => Math.max(last, tickets.at.getTime()), -Infinity);
  const at = new Date(Math.max(latest, now.getTime()));
  const live = taken.filter(
    (tickets) => tickets.at.getTime() > at.getTime() - window_ms && (tickets.n > 0 || tickets.at.getTime() === latest),
  );
  const granted = Math.max(0, Math.min(want, limit - count(live)));
  return { granted, taken: granted > 0 ? [...live, { at, n: granted }] : live };
}

/**
 * Returns a new due time for each job that exceeded the rate limit. Call this only if the limit is reached.
 *
 * Each job becomes due when a different permit (ticket) becomes free, so that the jobs do not all compete for the same
 * permit. The due times reach only one window ahead, or one minute if that is longer, because earlier jobs may end
 * without using their permit. If there are more jobs than due times, several jobs share a due time.
 */
export function ticketTimes(
  taken: readonly TakenTickets[],
  { limit, window_ms }: RateWindow,
  now: Date,
  jobCount: number,
): Date[] {
  const queue = taken.map(({ at, n }) => ({ free: at.getTime() + window_ms, n })).sort((a, b) => a.free - b.free);
  const horizon = now.getTime() + Math.max(window_ms, MIN_HORIZON_MS);
  const times: Date[] = [];
  // If the limit was lowered, too many permits are in use. No job can start until the extra permits have expired.
  let excess = count(taken) - limit;
  for (let at = 0; at < queue.length && times.length < jobCount; at++) {
    const { free, n } = queue[at]!;
    const used = Math.min(n, Math.max(0, excess));
    excess -= used;
    const usable = Math.min(n - used, jobCount - times.length);
    if (usable <= 0) continue;
    if (free > horizon && times.length > 0) break;
    for (let ticket = 0; ticket < usable; ticket++) times.push(new Date(free));
    queue.push({ free: free + window_ms, n: usable });
  }
  return Array.from({ length: jobCount }, (_, index) => times[index % times.length]!);
}

function count(tickets: readonly TakenTickets[]): number {
  return tickets.reduce((sum, { n }) => sum + n, 0);
}

/**
 * Returns the time by which a job must start after the rate limiter has granted its permit. Before the job starts, the
 * pod makes one more database write. That write may take twice as long as the request for the permit took. With a fixed
 * deadline, no job could start while the network or replication is slow.
 */
export function startBy(requestedAt: number, grantedAt: number): number {
  return grantedAt + 2 * (grantedAt - requestedAt) + START_WITHIN_MS;
}

/** Returns a job's rate-limit key by calling the application's `key` function. Throws if the key is invalid. */
export function rateKeyOf({ key }: RateLimit, job: Job): string {
  const value: unknown = key(job);
  if (typeof value !== 'string' || value.length === 0 || value.length > MAX_KEY_CHARS) {
    const got = typeof value === 'string' ? `${value.length} characters` : typeof value;
    throw new TypeError(`rate_limit.key: expected a string of 1 to ${MAX_KEY_CHARS} characters, got ${got}`);
  }
  if (value.includes('\0') || !value.isWellFormed()) {
    throw new TypeError('rate_limit.key: expected a string without NUL characters or unpaired surrogates');
  }
  return value;
}

/**
 * Returns the name under which the state of a target's rate limit is stored. This is the limit's `scope` if it has one,
 * and otherwise the target's name. A scope gets the prefix "$", which no target name can have.
 */
export function ticketScopeOf(target: { readonly name: string; readonly rate_limit?: RateLimit | undefined }): string {
  const scope = target.rate_limit?.scope;
  return scope === undefined ? target.name : `$${scope}`;
}

/**
 * Returns true if the job needs no new rate-limit permit (ticket), because its permit from an earlier attempt is still
 * valid. This applies only to limits with `per: 'job'`.
 */
export function hasTicket({ per, window_ms }: RateLimit, { ticket_at }: { ticket_at?: Date }, now: Date): boolean {
  return per === 'job' && ticket_at !== undefined && now.getTime() < ticket_at.getTime() + window_ms;
}

/** Returns a validation error message, or `undefined` if the rate limit is valid. */
export function validateRateLimit(raw: RateLimit): string | undefined {
  if (typeof raw !== 'object' || raw === null) return 'expected {key, limit, window_ms}';
  const { key, limit, window_ms, scope, per = 'try', ...rest } = raw;
  const unknown = Object.keys(rest)[0];
  if (unknown !== undefined) return `${unknown}: unknown option`;
  if (typeof key !== 'function') return `key: expected a function of the job, got ${typeof key}`;
  const isIntegerUpTo = (value: unknown, max: number): boolean =>
    Number.isSafeInteger(value) && (value as number) >= 1 && (value as number) <= max;
  if (!isIntegerUpTo(limit, MAX_LIMIT)) return `limit: expected a whole number from 1 to ${MAX_LIMIT}, got ${limit}`;
  if (!isIntegerUpTo(window_ms, MAX_WINDOW_MS)) {
    return `window_ms: expected a whole number from 1 to ${MAX_WINDOW_MS}, got ${window_ms}`;
  }
  if (
    scope !== undefined &&
    !(typeof scope === 'string' && scope.length <= MAX_SCOPE_CHARS && /^[^\s\0]+$/.test(scope))
  ) {
    return `scope: expected 1 to ${MAX_SCOPE_CHARS} characters without whitespace`;
  }
  if (per !== 'try' && per !== 'job') return `per: expected try or job, got ${String(per)}`;
  return undefined;
}

/**
 * Splits each list of jobs (one list per ordering key) at the first job that exceeds the rate limit. That job blocks
 * the later jobs of its list. Returns the jobs that may start (`start`) and the blocking jobs (`heads`).
 */
export function cutAtRefused<T>(
  sequences: readonly (readonly T[])[],
  isRefused: (job: T) => boolean,
): { start: T[][]; heads: T[] } {
  const start: T[][] = [];
  const heads: T[] = [];
  for (const sequence of sequences) {
    const first = sequence.findIndex(isRefused);
    const free = first < 0 ? [...sequence] : sequence.slice(0, first);
    if (free.length > 0) start.push(free);
    if (first >= 0) heads.push(sequence[first]!);
  }
  return { start, heads };
}
