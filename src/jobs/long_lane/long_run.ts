/** Runs a claimed row: calls its handler, tells the pause how the run ended, and has the outcome written. */
import { Inject, Injectable } from '@nestjs/common';
import { InvalidInputError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { RateLimiter } from '../gates/rate_limiter.js';
import { TargetPause, type Passed } from '../gates/target_pause.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { DeliveryMode } from '../jobs.types.js';
import { SHUTDOWN_MARGIN_MS } from '../pod/shutdown.js';
import type { RunResult } from '../policy/outcome.js';
import { LazyAbort, RunCalledOff } from '../runs/job_runner.js';
import { JobRunner, type RunResults } from '../runs/job_runner.js';
import { JobOutcome, type PreparedOutcome } from '../runs/outcome.service.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { JobDoc, JobProgress } from '../store/jobs.schema.js';
import { letClaimsEnd } from '../store/long_lane.store.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { OutcomeBatch } from './outcome_batch.js';

const MAX_NOTE_CHARS = 500;
/** How long the outcome of a row that did not start waits until its ticket is free: a pod that stops has little time. */
const FREED_MS = 500;

/** A claimed row, from its claim until its outcome is written. */
export class RunningRow {
  readonly abort = new LazyAbort();
  /** The handler was called. */
  began = false;
  /** The handler has ended; only the outcome is still to be written. */
  ended = false;
  /** `ctx.complete` is under way: the row may be gone already, though nobody here has heard of it. */
  completing = false;
  calledOff: RunCalledOff['why'] | undefined;
  /** Why the row is given back without a run: another suspect runs, or the rate limiter refused it. */
  refusal: RunResult | undefined;
  /** Monotonic time after which its ticket is stale. */
  startBy = Infinity;
  private report: Omit<JobProgress, 'at'> | undefined;

  constructor(
    readonly row: JobDoc,
    readonly target: RegisteredTarget,
    /** Monotonic time until which this pod trusts the claim, counted from before the database was asked. */
    public deadline: number,
    /** Whether the row runs as the probe of a paused target, or because the target was open when it was claimed. */
    readonly passed: Passed,
    readonly beyond = false,
  ) {}

  get id(): string {
    return this.row._id.toHexString();
  }

  callOff(why: RunCalledOff['why'], message: string): void {
    if (this.ended || this.calledOff === 'claim_lost') return;
    this.calledOff = why;
    this.abort.abort(new RunCalledOff(why, message));
  }

  /** Kept in memory until the claim keeper's next look: a handler may report as often as it likes. */
  progress(percent: number, note?: string): void {
    if (typeof percent !== 'number' || !(percent >= 0 && percent <= 100)) {
      throw new InvalidInputError(
        'invalid_progress',
        `progress: expected a number from 0 to 100, got ${percent}`,
        'percent',
      );
    }
    const text = note?.toWellFormed().replaceAll('\0', '').slice(0, MAX_NOTE_CHARS).toWellFormed();
    this.report = { percent, ...(text !== undefined && { note: text }) };
  }

  /** The progress that was reported since the last call. */
  takeReport(): Omit<JobProgress, 'at'> | undefined {
    const { report } = this;
    this.report = undefined;
    return report;
  }
}

interface Run {
  readonly mayStart: boolean;
  /** The handler has ended its row by `ctx.complete`, and may go on. */
  onCompleted(): void;
  /** The handler has ended. */
  onEnded(): void;
}

@Injectable()
export class LongRuns {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobRunner) private readonly runner: JobRunner,
    @Inject(JobOutcome) private readonly outcome: JobOutcome,
    @Inject(OutcomeBatch) private readonly outcomes: OutcomeBatch,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(RateLimiter) private readonly limiter: RateLimiter,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /** Resolves once the outcome is written. Never rejects. */
  async run(running: RunningRow, { mayStart, onCompleted, onEnded }: Run): Promise<void> {
    const { row, target } = running;
    const started = this.clock.monotonic();
    let result: RunResult = { kind: 'not_started' };
    if (mayStart && this.isTrusted(running) && !running.refusal && !running.calledOff) {
      running.began = true;
      result = await this.runner.runLong(target, row, {
        abort: running.abort,
        progress: (percent, note) => running.progress(percent, note),
        completing: (written) => {
          running.completing = true;
          const over = (): void => void (running.completing = false);
          void written.then(onCompleted, () => undefined).then(over);
        },
      });
    }
    try {
      const ended: RunResults = new Map([[row, result]]);
      this.pause.learn(target, ended, running.passed);
      result = ended.get(row)!; // `learn` may have turned an unknown end into a charged one
    } catch (error) {
      // Go on to the outcome: without it, this pod would renew the claim for ever. Rethrown, the error would end this
      // process, and then the next one that claims the row.
      this.events.emit({ type: 'loop_failed', loop: 'long_lane', error });
    }
    result = running.refusal ?? result; // only now: the pause must not learn from a refusal
    running.ended = true;
    onEnded();
    if (target.rate_limit) await settlesWithin(this.clock, FREED_MS, this.limiter.free(new Map([[row, result]])));
    await this.outcomes.submit(this.prepare(running, result, this.clock.monotonic() - started));
  }

  /**
   * Asked right before the start, because time has passed since the claim. If the claim could run out before its first
   * renewal, another pod could start the row beside this run.
   */
  private isTrusted({ deadline, startBy }: RunningRow): boolean {
    const { lease, long_lane } = this.config;
    const now = this.clock.monotonic();
    return deadline - lease.margin_ms - long_lane.renew_ms > now && startBy >= now;
  }

  /**
   * For handlers that do not give up in a shutdown: makes their at-least-once rows due again, at no charge. Where few rows of a
   * code may run at once, that waits until this process, and with it the handler, is gone.
   */
  async giveBack(rows: readonly RunningRow[]): Promise<void> {
    // Nobody knows how far the others got: an at-most-once row keeps its claim until it runs out, and then goes DEAD.
    const again = rows.filter(({ ended, target }) => !ended && target.delivery_mode === DeliveryMode.atLeastOnce);
    const limited = again.filter(({ target }) => target.max_running !== undefined);
    const others = again.filter((row) => !limited.includes(row));
    await Promise.all([
      this.letEnd(limited.map(({ row }) => row)),
      ...others.map((row) => this.outcomes.submit(this.prepare(row, { kind: 'not_started' }, 0))),
    ]);
  }

  private async letEnd(rows: readonly JobDoc[]): Promise<void> {
    if (rows.length === 0) return;
    const interrupted_at = this.clock.now();
    const lease_until = new Date(interrupted_at.getTime() + SHUTDOWN_MARGIN_MS);
    // If the database is away, the claims run out later, and count as a crash.
    await letClaimsEnd(this.collections, rows, { lease_until, interrupted_at }).catch((error: unknown) =>
      this.events.emit({ type: 'loop_failed', loop: 'long_lane', error }),
    );
  }

  /** Outcomes whose write has failed are written now, and not after a wait. */
  hurry(): void {
    this.outcomes.hurry();
  }

  /** The connections are about to close: rows whose outcome cannot be written now are reclaimed later. */
  giveUp(): void {
    this.outcomes.giveUp();
  }

  private prepare({ row, target, calledOff, began }: RunningRow, result: RunResult, ms: number): PreparedOutcome {
    const scope = { target: target.name };
    const succeeded = result.kind === 'success' || result.kind === 'completed';
    if (calledOff === 'cancelled' && !succeeded) {
      const started = result.kind !== 'not_started' && result.kind !== 'too_late';
      return this.outcome.prepareRemoval(scope, row, started ? ms : undefined);
    }
    return this.outcome.prepare(scope, target, new Map([[row, result]]), { ms, began });
  }
}
