/**
 * Runs one round of a cell (one target in one partition). A round reads a page of jobs. For each batch it then writes
 * an in-flight marker, runs the handlers and writes the outcome.
 *
 * The delivery guarantees depend on the order of these steps:
 * - A cell with an unwritten outcome writes it before it runs anything else.
 * - No job starts without a marker, and no marker is sent unless the lease outlasts the handler timeout.
 * - With a rate limit, the `key` function runs under its own marker. Then the ticket is taken, then the batch is
 *   marked.
 * - The lease is checked again right before each job starts, because the marker write may have been slow.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import { TargetPause, type Probe } from '../gates/target_pause.js';
import {
  RateLimiter,
  notStartedResults,
  type Admission,
  type BatchSplit,
  type RateKeys,
} from '../gates/rate_limiter.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { DeliveryMode } from '../jobs.types.js';
import { takeBatch } from '../policy/ordering.js';
import { cutAtRefused } from '../policy/rate_limit.js';
import { SUSPECT_CRASHES } from '../policy/crash_recovery.js';
import { JobRunner, type RunResults } from '../runs/job_runner.js';
import { JobOutcome, type PreparedOutcome } from '../runs/outcome.service.js';
import { LockedJobs } from './locked_jobs.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { Cell, LockedJob } from './partition_state.js';
import { PageReader, type Page } from './page_reader.js';
import { InflightMarkers } from './inflight_markers.js';
import { PartitionLeaseService } from './partition_lease.service.js';

/** `again`: more jobs may be due. `empty`: no job is due. `stopped`: no more jobs may start now. */
export type RoundResult = 'again' | 'empty' | 'stopped';

interface Round {
  /** Set if the target's circuit breaker is open and this round sends the probe. */
  readonly probe?: Probe | undefined;
  /** Monotonic time right before the page was read. */
  readonly readAt: number;
  /** The partition's revision before the page was read. The marker write fails if an admin has changed jobs since. */
  readonly rev: number;
  /** The rate-limit keys computed so far for the jobs of this page. */
  readonly keys: RateKeys;
  /**
   * The in-flight marker written before computing rate-limit keys, and its jobs that have no outcome yet. Cleared when
   * another marker replaces it.
   */
  rateKeyMarker?: { readonly token: string; readonly open: Set<JobDoc> } | undefined;
  stopping(): boolean;
}

/** Either ends the round, or lists the keys whose remaining jobs on this page must not start. */
type BatchRunResult = { readonly end: RoundResult } | { readonly blocked: ReadonlySet<string> };

/** Returns the batch's suspected poison job, if any. `takeBatch` puts each such job in its own batch. */
const findSuspect = (batch: readonly (readonly JobDoc[])[]): JobDoc | undefined =>
  batch[0]?.find(({ crashes }) => crashes >= SUSPECT_CRASHES);

/** A job runs in its own batch if it may have crashed a pod or made a whole batch fail. */
const runsAlone = (cell: Cell, job: JobDoc): boolean => job.crashes > 0 || cell.isIsolated(job);

@Injectable()
export class BatchRunner {
  /** The cell that is running a suspected poison job. A pod runs at most one such job at a time. */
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
    // Capture `rev` before the read. Another cell may refresh it during the read, and the marker write would then
    // accept jobs that an admin has cancelled.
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
    // This page had nothing to run. If it ends a scan that made progress on earlier pages, read again at once.
    // Otherwise wait for the next poll.
    return page.fromScan && cell.scanMadeProgress ? 'again' : 'empty';
  }

  /** Aborts the running handlers. Called when the shutdown grace period has expired. */
  abortHandlers(message: string): void {
    this.runner.abortFastLane(message);
  }

  /** Whether the cell must wait until another cell finishes its suspected poison job. */
  mustWait(cell: Cell): boolean {
    return cell.hasWaitingSuspect && this.cellRunningSuspect !== undefined;
  }

  /**
   * Writes the cell's unwritten outcome, if any. The write is fenced, so it is safe after the lease has ended: it
   * overrides the next owner's recovery only for jobs whose outcome was recorded as unknown. Jobs that another
   * transaction has locked are handed to `LockedJobs`.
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
      // The first write was batched with other cells, so the locked job may not be ours. Retry this outcome alone.
      await this.outcome.write(outcome, 'fail_fast');
    }
  }

  private mayStart(cell: Cell): boolean {
    return this.leases.mayStart(cell.owned, cell.target.timeout_ms);
  }

  /** The target can be paused in the middle of a page. After that, only a probe may start. */
  private mayRun(cell: Cell, probe: Probe | undefined): boolean {
    return this.mayStart(cell) && (probe !== undefined || this.pause.peek(cell.target.name) === 'open');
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
      // Jobs of one key run sequentially. Only the first starts at once, so only it may take a rate-limit ticket.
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
      // Reread a stale page: an earlier version may have been enqueued, or an admin may have changed a job.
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
   * Computes the rate-limit keys for the batch, and for the first job of each other ordering key on the page.
   *
   * This calls application code, which may crash the process. An in-flight marker is written first, so that the next
   * owner counts the crash for these jobs. Nothing is sent yet, so the marker is at-least-once and recovery does not
   * treat the jobs as possibly delivered. A job without a valid key fails at once and uses an attempt.
   */
  private async computeRateKeys(
    cell: Cell,
    { batch, rest }: BatchSplit,
    round: Round,
  ): Promise<BatchSplit | { end: RoundResult }> {
    const { target } = cell;
    const running = new Set(batch.map(([head]) => head!.order_key));
    // Compute an isolated job's key alone. If that crashes the pod, the crash is not counted for other jobs.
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
    round.rateKeyMarker = undefined; // the batch's marker has replaced it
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
      // Write the outcome even after an error. Otherwise the next round would send these jobs again.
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

  /** Returns the keys of the jobs that did not succeed. Later jobs of those keys must not start from this page. */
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

  /** Records the jobs that remain in the rate-key marker as not sent. Otherwise they would appear to be in flight. */
  private async closeRateKeyMarker(cell: Cell, { rateKeyMarker }: Round): Promise<void> {
    if (!rateKeyMarker || rateKeyMarker.open.size === 0) return;
    await this.recordOutcome(cell, notStartedResults([...rateKeyMarker.open]), { token: rateKeyMarker.token, ms: 0 });
  }

  /** If the write fails, the cell keeps the outcome and runs nothing else until it is written. */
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
