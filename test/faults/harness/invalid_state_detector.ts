/**
 * A sampler that reads the engine's collections ten times per second and reports invalid states. It connects directly,
 * not through the proxies that inject faults. It reads one collection after another, so no check may compare documents
 * of different collections.
 *
 * The sampler also keeps a history of two values that the engine overwrites: the lease token of each partition, and the
 * last scheduled time of each schedule.
 */
import type { Locks } from './abort_abandoned_transactions.js';
import type { Connection } from 'mongoose';
import type { JobDoc, PartitionDoc } from '../../../src/jobs/store/jobs.schema.js';
import type { ScheduleDoc } from '../../../src/schedules/schedules.schema.js';
import type { Evidence, ScheduleHistory } from './check_all_invariants.js';
import { monotonicMs } from './event_log.js';
import { isNew } from './pod_settings.js';

const INTERVAL_MS = 100;
/**
 * After a slow read, the sampler waits for about the read's duration multiplied by this factor. Otherwise sampling a
 * large backlog would add significant load.
 */
const BACKOFF_FACTOR = 3;
const MAX_JOBS = 5_000;
/** Use majority reads, so that the sampler never records a lease or a scheduled run that MongoDB later rolls back. */
const COMMITTED = { readConcern: { level: 'majority' } } as const;

type SampledJob = Omit<JobDoc, 'payload'>;

export function validateJob(job: SampledJob): string | undefined {
  const claim = [job.claimed_by, job.claim_token, job.lease_until, job.started_at];
  const claimed = claim.filter((field) => field !== undefined).length;
  if (!['fast', 'long'].includes(job.lane)) return 'unknown lane';
  // Only a RUNNING job may have `cancel_requested`: every write that ends a run filters on that field or removes it.
  if (job.status !== 'RUNNING' && job.cancel_requested !== undefined) return `${job.status} with a cancel request`;
  switch (job.status) {
    case 'RUNNING':
      if (job.lane !== 'long') return 'RUNNING on the fast lane';
      return claimed < claim.length ? 'RUNNING with an incomplete claim' : undefined;
    case 'PENDING':
      if (claimed > 0 || job.running_code !== undefined) return 'PENDING with a claim';
      if (job.closed_at !== undefined) return 'PENDING but closed';
      return job.next_run_at instanceof Date ? undefined : 'PENDING without a due time';
    case 'DEAD':
    case 'DONE':
      if (claimed > 0 || job.running_code !== undefined) return `${job.status} with a claim`;
      return job.closed_at === undefined ? `${job.status} without closed_at` : undefined;
    default:
      return 'unknown status';
  }
}

/**
 * Returns what is invalid about a partition document, if anything.
 *
 * Each marker in `inflight` lists jobs that are being sent. Normally there is at most one marker per target. But if a
 * transaction locks a job, that job keeps a separate marker. So extra markers with a single job are allowed once the
 * test has seen a long transaction (`locks.met`).
 */
export function validatePartition(
  { owner, lease_token, lease_until, inflight }: PartitionDoc,
  locks: Locks = { met: false },
): string | undefined {
  if (owner === null && (lease_token !== undefined || lease_until !== null)) return 'a lease without an owner';
  if (owner !== null && (lease_token === undefined || !lease_until)) return 'an owner without a lease';
  const targets = new Set<string>();
  for (const marker of inflight) {
    if (!marker.target || !marker.mode || !marker.token || !Array.isArray(marker.ids) || !(marker.at instanceof Date)) {
      return 'a malformed in-flight marker';
    }
    if (marker.ids.length === 1 && locks.met) continue;
    if (targets.has(marker.target)) return 'two in-flight markers for one target';
    targets.add(marker.target);
  }
  // A partition without an owner normally lists no jobs as in flight. The exception is a new target: an older
  // application version does not know that target, so it releases the partition and leaves those entries for a newer
  // pod.
  const known = inflight.filter(({ target }) => !isNew(target));
  if (owner === null && known.length > 0) return 'in-flight markers without an owner';
  return undefined;
}

/** Finds RUNNING jobs with the same `running_code`, which must be unique. The jobs must come from one snapshot. */
export function findSharedConcurrencySlots(jobs: readonly SampledJob[]): string[] {
  const seen = new Set<string>();
  return jobs.flatMap(({ status, running_code }) => {
    if (status !== 'RUNNING' || running_code === undefined) return [];
    if (seen.has(running_code)) return [`two RUNNING jobs in concurrency slot ${running_code}`];
    seen.add(running_code);
    return [];
  });
}

/** Records every lease token of every partition, in the order in which they were first seen. */
export class SeenLeases {
  readonly list: { partition: number; leaseToken: string; at: number }[] = [];
  private readonly known = new Set<string>();

  /** `at` is the time when the read of these partitions returned. */
  see(partitions: readonly Pick<PartitionDoc, 'partition' | 'lease_token'>[], at: number): void {
    for (const { partition, lease_token } of partitions) {
      if (lease_token === undefined || this.known.has(`${partition} ${lease_token}`)) continue;
      this.known.add(`${partition} ${lease_token}`);
      this.list.push({ partition, leaseToken: lease_token, at });
    }
  }
}

type SeenSchedule = Pick<ScheduleDoc, 'code' | 'last_slot_at' | 'last_skipped_at' | 'next_run_at'>;

/** Records the scheduled times (slots) that each schedule processed or skipped. */
export class SeenSchedules {
  private readonly seen = new Map<string, { slots: Set<string>; skipped: Set<string>; next_run_at?: string }>();

  see(schedules: readonly SeenSchedule[]): void {
    for (const { code, last_slot_at, last_skipped_at, next_run_at } of schedules) {
      const { slots, skipped } = this.seen.get(code) ?? { slots: new Set(), skipped: new Set() };
      if (last_slot_at) slots.add(last_slot_at.toISOString());
      if (last_skipped_at) skipped.add(last_skipped_at.toISOString());
      this.seen.set(code, { slots, skipped, ...(next_run_at && { next_run_at: next_run_at.toISOString() }) });
    }
  }

  get histories(): ScheduleHistory[] {
    return [...this.seen].map(([code, { slots, skipped, ...next }]) => ({
      code,
      slots: [...slots],
      skipped: [...skipped],
      ...next,
    }));
  }
}

export class Sampler {
  readonly found = new Map<string, string>();
  sampleCount = 0;
  /** The error from the most recent failed sample. */
  failure: string | undefined;
  private readonly seenLeases = new SeenLeases();
  private readonly seenSchedules = new SeenSchedules();
  private timer: NodeJS.Timeout | undefined;
  private sampling: Promise<void> = Promise.resolve();
  private busy = false;
  private nextSampleAt = 0;
  private lastMs = 0;

  constructor(
    private readonly connection: Connection,
    private readonly locks: Locks = { met: false },
  ) {}

  get leaseTokens(): Evidence['leaseTokens'] {
    return this.seenLeases.list;
  }

  get schedules(): Evidence['schedules'] {
    return this.seenSchedules.histories;
  }

  start(): void {
    this.timer = setInterval(() => {
      const startedAt = monotonicMs();
      if (this.busy || startedAt < this.nextSampleAt) return; // samples must not overlap
      this.busy = true;
      this.sampling = this.sample()
        .catch((error: unknown) => void (this.failure = String(error)))
        .finally(() => {
          this.busy = false;
          const ms = monotonicMs() - startedAt;
          // Use the shorter of the last two read durations. A large backlog slows every read, so the sampler backs off.
          // An outage slows only one read, so the sampler does not back off.
          this.nextSampleAt = monotonicMs() + BACKOFF_FACTOR * (Math.min(ms, this.lastMs) - INTERVAL_MS);
          this.lastMs = ms;
        });
    }, INTERVAL_MS);
  }

  async stop(): Promise<void> {
    clearInterval(this.timer);
    await this.sampling;
    await this.sample();
  }

  private async sample(): Promise<void> {
    const jobs = await this.readJobs();
    for (const job of jobs) this.recordProblem(validateJob(job as SampledJob), job);
    for (const problem of findSharedConcurrencySlots(jobs as SampledJob[])) this.recordProblem(problem, {});
    const partitions = await this.connection.collection<PartitionDoc>('job_partitions').find({}, COMMITTED).toArray();
    this.seenLeases.see(partitions, monotonicMs());
    for (const partition of partitions) this.recordProblem(validatePartition(partition, this.locks), partition);
    const projection = { code: 1, last_slot_at: 1, last_skipped_at: 1, next_run_at: 1 } as const;
    this.seenSchedules.see(
      await this.connection
        .collection<ScheduleDoc>('schedules')
        .find({}, { projection, ...COMMITTED })
        .toArray(),
    );
    this.sampleCount++;
  }

  /** Reads the jobs from a snapshot. In a normal read, later cursor batches would contain newer data. */
  private async readJobs(): Promise<object[]> {
    const session = await this.connection.startSession({ snapshot: true });
    try {
      const projection = { payload: 0, history: 0, headers: 0 } as const;
      return await this.connection.collection('jobs').find({}, { projection, limit: MAX_JOBS, session }).toArray();
    } finally {
      await session.endSession();
    }
  }

  private recordProblem(problem: string | undefined, document: object): void {
    if (problem !== undefined && !this.found.has(problem)) this.found.set(problem, JSON.stringify(document));
  }
}
