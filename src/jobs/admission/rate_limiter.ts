/**
 * Takes rate-limit tickets (permits to start) for jobs that are about to run. Sends one database command per rate-limit
 * key in a batch. Returns which jobs must wait, and until when.
 *
 * The limit counts when tickets are taken, not when jobs start. So a job must start soon after it gets its ticket, by
 * `start_by` at the latest.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { JobsEvents } from '../jobs.events.js';
import { byUrgency } from '../policy/choose_jobs_to_claim.js';
import { cutAtRefused, hasTicket, rateKeyOf, startBy, ticketScopeOf, ticketTimes } from '../policy/rate_limit.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { freeRateTickets, takeRateTickets } from '../store/rate_limit.store.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { toJob, type RunResults } from '../runs/job_runner.js';
import { wasCalled, type RunResult } from '../policy/job_outcome.js';

/** The rate-limit key of each job. Undefined for a job whose ticket from an earlier attempt is still valid. */
export type RateKeys = Map<JobDoc, string | undefined>;

export interface Admission {
  readonly batch: JobDoc[][];
  readonly rest: (readonly JobDoc[])[];
  /** The rate-limited jobs and their results. Jobs with the same ordering keys are removed from `rest`. */
  readonly refused: RunResults;
  /** Monotonic time after which the rate-limit tickets are too old to use, so no job of the batch may start. */
  readonly start_by: number;
}

/** The next batch and the remaining jobs of the page, both grouped by ordering key. */
export interface BatchSplit {
  readonly batch: JobDoc[][];
  readonly rest: (readonly JobDoc[])[];
}

/** A claimed long-lane job that needs a rate-limit ticket. */
export interface TicketCandidate {
  readonly doc: JobDoc;
  readonly target: RegisteredTarget;
  /** If set, the job does not run. Its claim is released, and this value is recorded as its result. */
  refusal: RunResult | undefined;
  /** Monotonic time after which the job's rate-limit ticket is too old to use. */
  startBy: number;
  /**
   * True if the job was claimed without a free concurrency slot, so it will not run now. If it is over its rate limit,
   * it is postponed, so that the lane reaches the jobs behind it (see `isThrottled`).
   */
  readonly lookahead: boolean;
}

@Injectable()
export class RateLimiter {
  /** Long-lane targets for which the rate limit refused some of the most recently claimed jobs. */
  private readonly throttled = new Set<string>();
  /** The rate-limit ticket of each job. Jobs that got their tickets in the same request share one object. */
  private readonly tickets = new WeakMap<JobDoc, Ticket>();

  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /**
   * Calls the target's `rate_limit.key` function for each job and adds the results to `keys`. The jobs must already be
   * claimed or marked in flight, so that a crash in this application code is counted for them.
   *
   * Returns a failure for each job without a valid rate-limit key. That failure uses an attempt; otherwise the job
   * would be retried forever.
   */
  computeKeys(target: RegisteredTarget, jobs: readonly JobDoc[], keys: RateKeys): RunResults {
    const failures: RunResults = new Map();
    for (const job of jobs) {
      try {
        const limit = target.rate_limit!;
        keys.set(job, hasTicket(limit, job, this.clock.now()) ? undefined : rateKeyOf(limit, toJob(job)));
      } catch (error) {
        failures.set(job, { kind: 'answered', error });
      }
    }
    return failures;
  }

  /**
   * Fast lane: takes rate-limit tickets and reduces the batch to the jobs that may start. If a rate-limit key has no
   * tickets left, this also refuses its jobs that are next in line after the batch (in `split.rest`). So a page of jobs
   * that share one rate-limit key needs only one database request.
   */
  async admit(target: RegisteredTarget, split: BatchSplit, keys: RateKeys): Promise<Admission> {
    const running = new Set(split.batch.map(([head]) => head!.order_key));
    const waiting = split.rest.flatMap(([head]) => (running.has(head!.order_key) ? [] : [head!]));
    const { results, start_by } = await this.takeTickets(target, split.batch.flat(), waiting, keys);
    const { start, heads } = cutAtRefused(split.batch, (job) => results.has(job));
    const starting = new Set(start.flat());
    // Give back the tickets of jobs that cannot start because an earlier job of the same ordering key was refused.
    void this.releaseUnused(notStartedResults(split.batch.flat().filter((job) => !starting.has(job))));
    const refused = [...heads, ...waiting.filter((job) => results.has(job))];
    const blockedKeys = new Set(refused.map((job) => job.order_key));
    return {
      batch: start,
      rest: split.rest.filter(([head]) => !blockedKeys.has(head!.order_key)),
      refused: new Map(refused.map((job) => [job, results.get(job)!])),
      start_by,
    };
  }

  /**
   * Whether the rate limit refused some of the target's most recently claimed jobs. If so, the jobs of one rate-limit
   * key may fill the front of the backlog. The long lane then claims extra jobs, so that it postpones that key's jobs
   * quickly and reaches the jobs of other keys.
   */
  isThrottled(target: string): boolean {
    return this.throttled.has(target);
  }

  /** Long lane: takes rate-limit tickets for claimed jobs, and sets `refusal` on the jobs that got none. */
  async admitClaimed(jobs: readonly TicketCandidate[]): Promise<void> {
    const byTarget = new Map<RegisteredTarget, TicketCandidate[]>();
    for (const running of jobs) byTarget.set(running.target, [...(byTarget.get(running.target) ?? []), running]);
    await awaitAll(
      [...byTarget].map(async ([target, unsorted]) => {
        const claimed = unsorted.sort((a, b) => byUrgency(a.doc, b.doc));
        // A job that was claimed only for the rate-limit check (`lookahead`) has been in a crash, so it may be a poison
        // job. Release all these claims and claim no extra jobs next time, so that a new crash counts for fewer jobs.
        if (claimed.some(({ doc: job, lookahead }) => lookahead && job.crashes > 0)) {
          this.throttled.delete(target.name);
          for (const running of claimed) running.refusal = { kind: 'not_started' };
          return;
        }
        const selectJobs = (lookahead: boolean): JobDoc[] =>
          claimed.flatMap((candidate) => (candidate.lookahead === lookahead ? [candidate.doc] : []));
        const keys: RateKeys = new Map();
        const failures = this.computeKeys(target, [...selectJobs(false), ...selectJobs(true)], keys);
        const { results, start_by } = await this.takeTickets(target, selectJobs(false), selectJobs(true), keys);
        if (results.size > 0) this.throttled.add(target.name);
        else this.throttled.delete(target.name);
        for (const running of claimed) {
          const { doc: job, lookahead } = running;
          running.refusal = failures.get(job) ?? results.get(job) ?? (lookahead ? { kind: 'not_started' } : undefined);
          running.startBy = start_by;
        }
      }),
    );
  }

  /**
   * Gives back the rate-limit tickets of jobs whose handler was not called. That happens, for example, on shutdown,
   * when a claim or ticket is too old, or after an admin's change. Without this, a job limited to one run per day would
   * be a day late. Call this before another pod can start the jobs.
   */
  async releaseUnused(results: RunResults): Promise<void> {
    const unused = new Map<Ticket, number>();
    for (const [job, result] of results) {
      const ticket = wasCalled(result) ? undefined : this.tickets.get(job);
      if (!ticket) continue;
      this.tickets.delete(job);
      delete job.ticket_at;
      unused.set(ticket, (unused.get(ticket) ?? 0) + 1);
    }
    // If this write fails, the rate-limit tickets stay used, as if the jobs had started.
    await Promise.all(
      [...unused].map(([ticket, n]) => freeRateTickets(this.collections, { ...ticket, n }).catch(() => undefined)),
    );
  }

  /**
   * Takes rate-limit tickets for `jobs`. The returned `results` list the jobs that must not start. The `waiting` jobs
   * take no tickets, but they are also refused if their rate-limit key has no tickets left.
   */
  private async takeTickets(
    target: RegisteredTarget,
    jobs: readonly JobDoc[],
    waiting: readonly JobDoc[],
    keys: RateKeys,
  ): Promise<{ results: RunResults; start_by: number }> {
    const results: RunResults = new Map();
    const startingByKey = groupByRateKey(jobs, keys);
    const waitingByKey = groupByRateKey(waiting, keys);
    const now = this.clock.now();
    const sentAt = this.clock.monotonic();
    const refusals = [...startingByKey].map(async ([key, wanted]) => {
      const window = target.rate_limit!;
      const tickets = { target: ticketScopeOf(target), key, window, now, want: wanted.length };
      const { granted, taken } = await takeRateTickets(this.collections, tickets);
      const ticket = { target: tickets.target, key, at: taken.at(-1)?.at ?? now };
      for (const job of wanted.slice(0, granted)) {
        job.ticket_at = now;
        this.tickets.set(job, ticket);
      }
      if (granted === wanted.length) return 0;
      const refused = [...wanted.slice(granted), ...(waitingByKey.get(key) ?? [])];
      const times = ticketTimes(taken, window, now, refused.length);
      refused.forEach((job, index) => results.set(job, { kind: 'not_started', until: times[index]! }));
      return refused.length;
    });
    const counts = await awaitAll(refusals).catch(async (error: unknown) => {
      await this.releaseUnused(notStartedResults(jobs)); // other rate-limit keys may have got their tickets
      throw error;
    });
    const count = counts.reduce((sum, refused) => sum + refused, 0);
    if (count > 0) this.events.emit({ type: 'rate_limited', target: target.name, rows: count });
    return { results, start_by: startingByKey.size === 0 ? Infinity : startBy(sentAt, this.clock.monotonic()) };
  }
}

interface Ticket {
  readonly target: string;
  readonly key: string;
  /** The ticket's timestamp as stored in the database. */
  readonly at: Date;
}

/** Like `Promise.all`, but waits for every promise before it rejects, so that all granted tickets can be released. */
async function awaitAll<T>(work: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(work);
  return Promise.all(work);
}

export const notStartedResults = (jobs: readonly JobDoc[]): RunResults =>
  new Map(jobs.map((job) => [job, { kind: 'not_started' }]));

/** Omits jobs that need no rate-limit ticket, or whose rate-limit key has not been computed yet. */
function groupByRateKey(jobs: readonly JobDoc[], keys: RateKeys): Map<string, JobDoc[]> {
  const groups = new Map<string, JobDoc[]>();
  for (const job of jobs) {
    const key = keys.get(job);
    if (key !== undefined) groups.set(key, [...(groups.get(key) ?? []), job]);
  }
  return groups;
}
