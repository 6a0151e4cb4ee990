/**
 * Reads one page of jobs for one target in one partition, and runs the jobs in batches. Each batch has three steps:
 * store the list of its jobs (the in-flight marker), call the handlers, and store the outcome.
 *
 * The delivery guarantees depend on these rules:
 * - If the outcome of a batch is not stored yet, no other job of that target and partition runs.
 * - A job starts only after its marker is stored. A marker is written only if the lease outlasts the handler timeout.
 * - If the target has a rate limit, the application's `rate_limit.key` function runs first, with a marker of its own.
 *   Next, the rate limit is applied. The batch's marker is written last.
 * - The lease is checked again right before each job starts, because writing the marker may have been slow.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/id_generator.js';
import { TargetPause, type Probe } from '../admission/target_pause.js';
import {
  RateLimiter,
  notStartedResults,
  type Admission,
  type BatchSplit,
  type RateKeys,
} from '../admission/rate_limiter.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { DeliveryMode } from '../jobs.types.js';
import { takeBatch } from '../policy/per_key_ordering.js';
import { cutAtRefused } from '../policy/rate_limit.js';
import { SUSPECT_CRASHES } from '../policy/crash_recovery.js';
import { JobRunner, type RunResults } from '../runs/job_runner.js';
import { JobOutcome, type PreparedOutcome } from '../runs/outcome.service.js';
import { LockedJobs } from './jobs_locked_by_transactions.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { Cell, LockedJob } from './partition_state.js';
import { PageReader, type Page } from './job_page_reader.js';
import { InflightMarkers } from './inflight_markers.js';
import { PartitionLeaseService } from './partition_lease.service.js';

/**
 * What the worker should do after it has processed a page of jobs.
 * - `again`: read another page, because more jobs may be due.
 * - `empty`: wait, because no job is due.
 * - `stopped`: wait, because no more jobs may start now.
 */
export type RoundResult = 'again' | 'empty' | 'stopped';

interface Round {
  /** Set if the target is paused and this pod may run one trial job (the circuit-breaker probe). */
  readonly probe?: Probe | undefined;
  /** Monotonic time right before the page was read. */
  readonly readAt: number;
  /**
   * The partition's revision number from before the page was read. The number increases when an admin changes a job.
   * The database then refuses to mark the jobs of this page as in flight.
   */
  readonly rev: number;
  /** The rate-limit keys computed so far for the jobs of this page. */
  readonly keys: RateKeys;
  /**
   * Jobs are marked as in flight before the application's `rate_limit.key` function is called for them. This field
   * holds the id of that marker, and those of its jobs that have no outcome yet. It is cleared when another marker
   * replaces that one.
   */
  rateKeyMarker?: { readonly token: string; readonly open: Set<JobDoc> } | undefined;
  stopping(): boolean;
}

/**
 * The result of one batch. If it has an `end` field, the worker abandons the current page of jobs. Otherwise the worker
 * continues with the page, but skips the blocked ordering keys.
 */
type BatchRunResult = { readonly end: RoundResult } | { readonly blocked: ReadonlySet<string> };

/** Returns the batch's suspected poison job, if any. `takeBatch` puts each such job in its own batch. */
const findSuspect = (batch: readonly (readonly JobDoc[])[]): JobDoc | undefined =>
  batch[0]?.find(({ crashes }) => crashes >= SUSPECT_CRASHES);

/** A job runs in its own batch if it may have crashed a pod, or may have caused a whole batch to fail. */
const runsAlone = (cell: Cell, job: JobDoc): boolean => job.crashes > 0 || cell.isIsolated(job);

@Injectable()
export class BatchRunner {
  /**
   * The target and partition of the suspected poison job that is running now. The fast lane of a pod runs at most one
   * such job at a time.
   */
  private cellRunningSuspect: Cell | undefined;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(PageReader) private readonly reader: PageReader,
    @Inject(InflightMarkers) private readonly markers: InflightMarkers,
    @Inject(LockedJobs) private readonly locked: LockedJobs,
    @Inject(JobRunner) private readonly runner: JobRunner,
    @Inject(JobOutcome) private readonly outcome: JobOutcome,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(RateLimiter) private readonly limiter: RateLimiter,
  ) {}

  async run(cell: Cell, { probe, stopping }: Pick<Round, 'probe' | 'stopping'>): Promise<RoundResult> {
    if (stopping() || cell.owned.releasing || !this.mayStart(cell)) return 'stopped';
    const now = this.clock.now();
    // Save the partition's revision number before reading the jobs. During the read, a batch of another target may load
    // a newer number. With the newer number, the database would let this pod send jobs that an admin has just
    // cancelled.
    const round: Round = {
      probe,
      stopping,
      readAt: this.clock.monotonic(),
      rev: cell.owned.rev,
      keys: new Map(),
    };
    const page = await this.reader.next(cell, now);
    if (!page) return 'empty';
    const end = await this.runPage(cell, page, round);
    await this.closeRateKeyMarker(cell, round);
    if (end !== 'again') return end;
    if (page.deferred || page.sequences.length > 0) {
      cell.scanMadeProgress = true;
      return 'again';
    }
    if (cell.scanCursor !== undefined) return 'again';
    // This page had no job to run. Read again at once if a backlog scan has just ended and that scan ran or postponed
    // any job. Otherwise wait for the next poll.
    return page.fromScan && cell.scanMadeProgress ? 'again' : 'empty';
  }

  /** Aborts the running handlers. Called when the shutdown grace period has expired. */
  abortHandlers(message: string): void {
    this.runner.abortFastLane(message);
  }

  /**
   * Whether the target has a suspected poison job in this partition that must wait. A pod runs only one such job at a
   * time.
   */
  mustWait(cell: Cell): boolean {
    return cell.hasWaitingSuspect && this.cellRunningSuspect !== undefined;
  }

  /**
   * Writes the outcome of the last batch, if it is not stored yet. If another transaction has locked some of the jobs,
   * `LockedJobs` writes their outcomes later.
   *
   * The write is conditional, so it is safe even after the lease has ended. The partition's next owner may already have
   * recovered the jobs. In that case, the write changes a job only if its outcome was recorded as unknown.
   */
  async flushOutcome(cell: Cell): Promise<void> {
    const { unwritten, owned } = cell;
    if (!unwritten) return;
    try {
      await this.writeBatchOutcome(unwritten.outcome);
    } catch (error) {
      if (!isLocked(error)) throw error;
      await this.locked.writeIndividually(owned, unwritten.splitByJob());
    }
    cell.unwritten = undefined;
    owned.unwrittenOutcomes--;
  }

  private async writeBatchOutcome(outcome: PreparedOutcome): Promise<void> {
    try {
      await this.outcome.write(outcome);
    } catch (error) {
      if (!isLocked(error)) throw error;
      // A job was locked. The failed command may have included other batches, so that job may not belong to this batch.
      // Try again with this batch alone.
      await this.outcome.write(outcome, 'fail_fast');
    }
  }

  private mayStart(cell: Cell): boolean {
    return this.leases.mayStart(cell.owned, cell.target.timeout_ms);
  }

  /**
   * Checks the lease and the target's pause state. The target can become paused between two jobs of a page. After that,
   * only a circuit-breaker probe may start.
   */
  private mayRun(cell: Cell, probe: Probe | undefined): boolean {
    return this.mayStart(cell) && (probe !== undefined || this.pause.peek(cell.target.name) === 'allowed');
  }

  private async runPage(cell: Cell, page: Page, round: Round): Promise<RoundResult> {
    const { target } = cell;
    let rest = round.probe
      ? this.pause.inProbeOrder(target.name, page.sequences, ([head]) => head!._id)
      : page.sequences;
    cell.hasWaitingSuspect = false;
    while (rest.length > 0) {
      if (round.stopping() || cell.owned.releasing || !this.mayRun(cell, round.probe)) return 'stopped';
      const max_rows = round.probe ? 1 : this.pause.maxBatchSize(target);
      // Jobs of one ordering key run one after another, but a job must start soon after it passes the rate limit. So a
      // rate-limited batch takes only one job per ordering key, unless a batch handler receives all jobs at once.
      const max_per_key = target.rate_limit && target.handler ? 1 : Infinity;
      const taken = takeBatch(rest, { max_rows, max_bytes: target.batch_bytes, max_per_key }, (job) =>
        runsAlone(cell, job),
      );
      const suspect = findSuspect(taken.batch);
      if (suspect && this.cellRunningSuspect) {
        cell.hasWaitingSuspect = true;
        rest = taken.rest.filter((sequence) => sequence[0]!.order_key !== suspect.order_key);
        continue;
      }
      if (suspect) this.cellRunningSuspect = cell;
      const { next, batch } = await this.admitAndRun(cell, taken, round).finally(() => {
        if (suspect) this.cellRunningSuspect = undefined;
      });
      if ('end' in batch) return batch.end;
      await this.recordRateLimited(cell, next.refused, round);
      if (round.probe) return 'again';
      const locked = cell.lockedKeys();
      rest = next.rest.filter(([head]) => !batch.blocked.has(head!.order_key) && !locked.has(head!.order_key));
      // If the page of jobs is too old, read it again. A job with a lower `version` may have been enqueued since, or an
      // admin may have changed a job.
      if (this.clock.monotonic() - round.readAt > this.config.fast_lane.page_max_age_ms) return 'again';
    }
    return cell.hasWaitingSuspect ? 'stopped' : 'again';
  }

  private async admitAndRun(
    cell: Cell,
    taken: BatchSplit,
    round: Round,
  ): Promise<{ next: Admission; batch: BatchRunResult }> {
    const unlimited = { ...taken, refused: new Map(), start_by: Infinity };
    if (!cell.target.rate_limit) return { next: unlimited, batch: await this.runBatch(cell, unlimited, round) };
    const keyed = await this.computeRateKeys(cell, taken, round);
    if ('end' in keyed) return { next: unlimited, batch: keyed };
    const next = await this.limiter.admit(cell.target, keyed, round.keys);
    return { next, batch: await this.runBatch(cell, next, round) };
  }

  /**
   * Computes the rate-limit keys of the jobs in `batch`. It also computes them for the jobs that are next in line: the
   * first job of every ordering key in `rest`. A job without a valid rate-limit key fails at once, and that counts as
   * an attempt.
   *
   * Application code computes a rate-limit key, and it may crash the process. So the jobs are first recorded as in
   * flight. After a crash, the partition's next owner then increases their crash count. The record treats every job as
   * at-least-once, because nothing is sent yet and it is safe to run the jobs again.
   */
  private async computeRateKeys(
    cell: Cell,
    { batch, rest }: BatchSplit,
    round: Round,
  ): Promise<BatchSplit | { end: RoundResult }> {
    const { target } = cell;
    const running = new Set(batch.map(([head]) => head!.order_key));
    // If this batch is a job that must run alone, compute no rate-limit keys for other jobs. If the job crashes the
    // pod, only its own crash count then increases.
    const others = runsAlone(cell, batch[0]![0]!) ? [] : rest.map(([head]) => head!);
    const upcoming = others.filter((job) => !running.has(job.order_key) && !runsAlone(cell, job));
    const jobs = [...batch.flat(), ...upcoming].filter((job) => !round.keys.has(job));
    if (jobs.length === 0) return { batch, rest };
    const marker = await this.markers.set(cell, jobs, round.rev, DeliveryMode.atLeastOnce);
    if (marker === 'lost') return { end: 'stopped' };
    if (marker === 'outdated') return { end: 'again' };
    round.rateKeyMarker = { token: marker.token, open: new Set(jobs) };
    const failures = this.limiter.computeKeys(target, jobs, round.keys);
    if (failures.size === 0) return { batch, rest };
    const cut = cutAtRefused(batch, (job) => failures.has(job));
    const failedJobs = [...cut.heads, ...upcoming.filter((job) => failures.has(job))];
    for (const job of failedJobs) {
      const result = new Map([[job, failures.get(job)!]]);
      await this.recordOutcome(cell, result, { token: marker.token, ms: 0 });
      round.rateKeyMarker.open.delete(job);
    }
    const blockedKeys = new Set(failedJobs.map((job) => job.order_key));
    return { batch: cut.start, rest: rest.filter(([head]) => !blockedKeys.has(head!.order_key)) };
  }

  private async runBatch(cell: Cell, { batch, start_by }: Admission, round: Round): Promise<BatchRunResult> {
    if (batch.length === 0) return { blocked: new Set() };
    const { target } = cell;
    const marker = await this.markAdmitted(cell, batch.flat(), round.rev);
    if (marker === 'lost') return { end: 'stopped' };
    if (marker === 'outdated') return { end: 'again' }; // an admin changed jobs, so reread the page
    round.rateKeyMarker = undefined; // the write above replaced the stored list of in-flight jobs
    const started = this.clock.monotonic();
    const gatePass = round.probe ?? this.clock.now();
    const mayStart = (): boolean =>
      !round.stopping() && this.clock.monotonic() <= start_by && this.mayRun(cell, round.probe);
    const results = await this.runner.run(target, batch, mayStart);
    const ms = this.clock.monotonic() - started;
    const ticketsReleased = target.rate_limit && this.limiter.releaseUnused(results);
    try {
      const { down, alone } = this.pause.recordResults(target, results, gatePass);
      for (const job of alone) cell.isolate(job);
      const blocked = this.isolateAndBlock(cell, results);
      return down ? { end: 'stopped' } : { blocked };
    } finally {
      // Write the outcome even after an error. Otherwise these jobs would be read and sent again.
      await this.recordOutcome(cell, results, { token: marker.token, ms });
      await ticketsReleased;
    }
  }

  private async markAdmitted(cell: Cell, jobs: readonly JobDoc[], rev: number): ReturnType<InflightMarkers['set']> {
    let marker: Awaited<ReturnType<InflightMarkers['set']>> | undefined;
    try {
      return (marker = await this.markers.set(cell, jobs, rev));
    } finally {
      if (typeof marker !== 'object') await this.limiter.releaseUnused(notStartedResults(jobs));
    }
  }

  /**
   * Returns the ordering keys of the jobs that did not succeed. Later jobs of those keys on the current page must not
   * start. Also flags the jobs of a batch that failed as a whole, so that each runs alone next time.
   */
  private isolateAndBlock(cell: Cell, results: RunResults): Set<string> {
    const blocked = new Set<string>();
    for (const [job, result] of results) {
      if (result.kind === 'answered' && result.speaks_for_many) cell.isolate(job);
      else if (result.kind === 'success' || result.kind === 'answered') cell.endIsolation(job);
      if (result.kind !== 'success') blocked.add(job.order_key);
    }
    return blocked;
  }

  /** Stores the new due times of the jobs that the rate limiter refused. */
  private async recordRateLimited(cell: Cell, refused: RunResults, { rateKeyMarker }: Round): Promise<void> {
    if (refused.size === 0) return;
    const marker = rateKeyMarker && { token: rateKeyMarker.token };
    await this.recordOutcome(cell, refused, { ...marker, ms: 0 });
    for (const job of refused.keys()) rateKeyMarker?.open.delete(job);
  }

  /**
   * Records a "not sent" outcome for jobs that were marked as in flight only to compute their rate-limit keys. Without
   * an outcome, those jobs would still appear to be in flight.
   */
  private async closeRateKeyMarker(cell: Cell, { rateKeyMarker }: Round): Promise<void> {
    if (!rateKeyMarker || rateKeyMarker.open.size === 0) return;
    await this.recordOutcome(cell, notStartedResults([...rateKeyMarker.open]), { token: rateKeyMarker.token, ms: 0 });
  }

  /**
   * Writes the outcome of these jobs. If the write fails, the outcome stays in memory, and no other job of this target
   * and partition runs until it is written.
   */
  private async recordOutcome(cell: Cell, results: RunResults, run: { token?: string; ms: number }): Promise<void> {
    const now = this.clock.now();
    const prepare = (subset: RunResults): PreparedOutcome =>
      this.outcome.prepare(cell.id, cell.target, subset, { ...run, now });
    const marker = cell.marker?.token === run.token ? cell.marker : undefined;
    const splitByJob = (): LockedJob[] =>
      [...results].map(([job, result]) => {
        const outcome = { ...prepare(new Map([[job, result]])), repeated: true };
        return {
          target: cell.target.name,
          order_key: job.order_key,
          marker: marker && { ...marker, ids: [job._id] },
          write: (wait) => this.outcome.write(outcome, wait),
        };
      });
    cell.unwritten = { outcome: prepare(results), splitByJob };
    cell.owned.unwrittenOutcomes++;
    try {
      await this.flushOutcome(cell);
    } catch (error) {
      this.events.emit({ type: 'outcome_kept', ...cell.id, error });
      throw error;
    }
  }
}
