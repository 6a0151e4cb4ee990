/**
 * Applies rate limits to jobs that are about to run, and returns which jobs must wait and until when. Each job needs a
 * ticket, which is a permit to start. A batch costs one database command per rate-limit key.
 *
 * The database records when a job got its ticket, but not when the job started. So the job must start soon after it
 * gets the ticket, or the real rate could exceed the limit.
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

/** The rate-limit key of each job. Undefined if the job still has a valid permit to start from an earlier attempt. */
export type RateKeys = Map<JobDoc, string | undefined>;

export interface Admission {
  readonly batch: JobDoc[][];
  readonly rest: (readonly JobDoc[])[];
  /** The jobs that the rate limit refused, with their results. `rest` contains no job of their ordering keys. */
  readonly refused: RunResults;
  /** Monotonic time at which the batch's rate-limit permits expire. No job of the batch may start later. */
  readonly start_by: number;
}

/** The next batch and the remaining jobs of the page, both grouped by ordering key. */
export interface BatchSplit {
  readonly batch: JobDoc[][];
  readonly rest: (readonly JobDoc[])[];
}

/** A claimed long-lane job that must pass the rate limit before it starts. */
export interface TicketCandidate {
  readonly doc: JobDoc;
  readonly target: RegisteredTarget;
  /** If set, the job does not run. Its claim is released, and this value is recorded as its result. */
  refusal: RunResult | undefined;
  /** Monotonic time at which the job's rate-limit permit expires. */
  startBy: number;
  /**
   * True if the job was claimed only to check its rate limit. The pod has no capacity to run it now. If the job is over
   * the limit, it is postponed and no longer hides the jobs behind it (see `isThrottled`).
   */
  readonly lookahead: boolean;
}

@Injectable()
export class RateLimiter {
  /** Long-lane targets for which the rate limit refused some of the most recently claimed jobs. */
  private readonly throttled = new Set<string>();
  /** The rate-limit permit of each job. Jobs that got their permits in the same request share one object. */
  private readonly tickets = new WeakMap<JobDoc, Ticket>();

  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /**
   * Computes each job's rate-limit key with the application's `rate_limit.key` function, and stores it in `keys`. That
   * function may crash the process. So the jobs must already be claimed or marked as in flight, or the crash would not
   * increase their crash count.
   *
   * Returns a failure for each job that has no valid rate-limit key. The failure counts as an attempt, so that the job
   * is not retried forever.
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
   * Fast lane: applies the rate limit to a batch, and keeps only the jobs that may start. If a rate-limit key has
   * reached its limit, jobs with that key are also refused when they are next in line after the batch. This saves a
   * database request for each later batch of the page.
   */
  async admit(target: RegisteredTarget, split: BatchSplit, keys: RateKeys): Promise<Admission> {
    const running = new Set(split.batch.map(([head]) => head!.order_key));
    const waiting = split.rest.flatMap(([head]) => (running.has(head!.order_key) ? [] : [head!]));
    const { results, start_by } = await this.takeTickets(target, split.batch.flat(), waiting, keys);
    const { start, heads } = cutAtRefused(split.batch, (job) => results.has(job));
    const starting = new Set(start.flat());
    // A job cannot start if an earlier job of its ordering key was refused. Release the rate-limit permits of such
    // jobs.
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
   * Whether the rate limit refused any of the target's most recently claimed jobs. If so, the front of the queue may be
   * full of jobs that share one rate-limit key. The long lane then claims more jobs than it can run. This lets it
   * postpone those jobs quickly and reach the jobs of other keys.
   */
  isThrottled(target: string): boolean {
    return this.throttled.has(target);
  }

  /** Long lane: applies the rate limit to claimed jobs, and sets `refusal` on each job that must not start. */
  async admitClaimed(jobs: readonly TicketCandidate[]): Promise<void> {
    const byTarget = new Map<RegisteredTarget, TicketCandidate[]>();
    for (const running of jobs) byTarget.set(running.target, [...(byTarget.get(running.target) ?? []), running]);
    await awaitAll(
      [...byTarget].map(async ([target, unsorted]) => {
        const claimed = unsorted.sort((a, b) => byUrgency(a.doc, b.doc));
        // Some jobs were claimed only to check their rate limit. If one of them has crashed a pod before, it may do so
        // again, and that would increase the crash count of every claimed job. So release all claims of this target,
        // and claim no extra jobs next time.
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
   * Releases the rate-limit permits of jobs whose handler was not called. For example, the pod began to shut down, a
   * claim or permit expired, or an admin changed a job. Without the release, a job that is limited to one run per day
   * would run a day late. Call this before another pod can start the jobs.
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
    // Ignore errors. The jobs then count toward the rate limit as if they had started.
    await Promise.all(
      [...unused].map(([ticket, n]) => freeRateTickets(this.collections, { ...ticket, n }).catch(() => undefined)),
    );
  }

  /**
   * Requests a rate-limit permit for each job, and returns a result for each job that was refused. No permits are
   * requested for the jobs in the `waiting` list. Such a job is refused only if its rate-limit key reaches the limit.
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
      await this.releaseUnused(notStartedResults(jobs)); // the requests for other rate-limit keys may have succeeded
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
  /** When the rate-limit permit was granted, as stored in the database. */
  readonly at: Date;
}

/**
 * Like `Promise.all`, but rejects only after every promise has settled. The caller can then undo those that succeeded.
 */
async function awaitAll<T>(work: readonly Promise<T>[]): Promise<T[]> {
  await Promise.allSettled(work);
  return Promise.all(work);
}

export const notStartedResults = (jobs: readonly JobDoc[]): RunResults =>
  new Map(jobs.map((job) => [job, { kind: 'not_started' }]));

/**
 * Groups jobs by rate-limit key. Omits a job if it already has a permit to start, or if its key is not computed yet.
 */
function groupByRateKey(jobs: readonly JobDoc[], keys: RateKeys): Map<string, JobDoc[]> {
  const groups = new Map<string, JobDoc[]>();
  for (const job of jobs) {
    const key = keys.get(job);
    if (key !== undefined) groups.set(key, [...(groups.get(key) ?? []), job]);
  }
  return groups;
}
