/** Runs a claimed job: calls its handler, reports the result to the circuit breaker, and writes the outcome. */
import { Inject, Injectable } from '@nestjs/common';
import { InvalidInputError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { RateLimiter } from '../admission/rate_limiter.js';
import { TargetPause, type GatePass } from '../admission/target_pause.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { DeliveryMode } from '../jobs.types.js';
import { SHUTDOWN_MARGIN_MS } from '../pod/shutdown_timeouts.js';
import type { RunResult } from '../policy/job_outcome.js';
import { LazyAbort, RunCalledOff } from '../runs/job_runner.js';
import { JobRunner, type RunResults } from '../runs/job_runner.js';
import { JobOutcome, type PreparedOutcome } from '../runs/outcome.service.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { JobDoc, JobProgress } from '../store/jobs.schema.js';
import { expireClaimsAt } from '../store/long_lane.store.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { OutcomeBatch } from './batch_outcome_writer.js';

const MAX_NOTE_CHARS = 500;
/** Timeout for giving an unused permit back to the rate limiter. It is short because the pod may be shutting down. */
const TICKET_RETURN_TIMEOUT_MS = 500;

/** The in-memory state of a long-lane job, from its claim until its outcome is written. */
export class RunningJob {
  readonly abort = new LazyAbort();
  /** True once the handler has been called. */
  began = false;
  /** True once the handler has ended and only the outcome remains to be written. */
  ended = false;
  /** True while `ctx.complete` is in progress. The job may already be deleted before the commit is acknowledged. */
  completing = false;
  abortReason: RunCalledOff['why'] | undefined;
  /**
   * If set, the job does not run, and this value becomes its result. It is set, for example, if the job exceeds its
   * rate limit, or if the job is a suspected poison job and must wait for its turn.
   */
  refusal: RunResult | undefined;
  /** Monotonic time by which the job must start. After that, its permit from the rate limiter is too old. */
  startBy = Infinity;
  private report: Omit<JobProgress, 'at'> | undefined;

  constructor(
    readonly doc: JobDoc,
    readonly target: RegisteredTarget,
    /**
     * Earliest monotonic time at which the claim can expire: `lease_ms` after the pod sent the claim or its renewal.
     */
    public deadline: number,
    /**
     * Why the circuit breaker let the job start. A `Probe` means that the job is the trial run of a paused target. A
     * `Date` means that the target was not paused at that time.
     */
    readonly passed: GatePass,
    /** True if the job will not run. The pod claimed it only to postpone it if it exceeds its rate limit. */
    readonly lookahead = false,
  ) {}

  get id(): string {
    return this.doc._id.toHexString();
  }

  abortRun(why: RunCalledOff['why'], message: string): void {
    if (this.ended || this.abortReason === 'claim_lost') return;
    this.abortReason = why;
    this.abort.abort(new RunCalledOff(why, message));
  }

  /** Keeps the latest progress in memory, and a background loop stores it. So a handler may call this at any rate. */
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

  /** Returns and clears the progress reported since the last call. */
  takeProgress(): Omit<JobProgress, 'at'> | undefined {
    const { report } = this;
    this.report = undefined;
    return report;
  }
}

interface RunOptions {
  readonly mayStart: boolean;
  /** Called when `ctx.complete` has committed. The handler may still be running. */
  onCompleted(): void;
  /** Called when the handler has ended. */
  onEnded(): void;
}

@Injectable()
export class LongJobRunner {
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

  /** Runs the job if it may still start, and writes its outcome. Resolves after that write. Never rejects. */
  async run(running: RunningJob, { mayStart, onCompleted, onEnded }: RunOptions): Promise<void> {
    const { doc, target } = running;
    const started = this.clock.monotonic();
    let result: RunResult = { kind: 'not_started' };
    if (mayStart && this.canStartSafely(running) && !running.refusal && !running.abortReason) {
      running.began = true;
      result = await this.runner.runLong(target, doc, {
        abort: running.abort,
        progress: (percent, note) => running.progress(percent, note),
        completing: (written) => {
          running.completing = true;
          const onSettled = (): void => void (running.completing = false);
          void written.then(onCompleted, () => undefined).then(onSettled);
        },
      });
    }
    try {
      const ended: RunResults = new Map([[doc, result]]);
      this.pause.recordResults(target, ended, running.passed);
      result = ended.get(doc)!; // The circuit breaker changes the result if it blames the job, not the target.
    } catch (error) {
      // Report the error and continue, because the outcome must still be written. Without that write, this pod would
      // renew the claim forever. Rethrowing would crash this process, and later each process that claims the job.
      this.events.emit({ type: 'loop_failed', loop: 'long_lane', error });
    }
    // Set this only now, because the circuit breaker must not see the result of a job that did not run.
    result = running.refusal ?? result;
    running.ended = true;
    onEnded();
    if (target.rate_limit)
      await settlesWithin(this.clock, TICKET_RETURN_TIMEOUT_MS, this.limiter.releaseUnused(new Map([[doc, result]])));
    await this.outcomes.submit(this.prepare(running, result, this.clock.monotonic() - started));
  }

  /**
   * Returns true if the job's permit from the rate limiter is not too old, and the job's claim will last until the
   * first renewal. If the claim expired before that renewal, another pod could run the job concurrently.
   */
  private canStartSafely({ deadline, startBy }: RunningJob): boolean {
    const { lease, long_lane } = this.config;
    const now = this.clock.monotonic();
    return deadline - lease.margin_ms - long_lane.renew_ms > now && startBy >= now;
  }

  /**
   * On shutdown, releases the claims of at-least-once jobs whose handlers ignore the abort signal. The interrupted run
   * does not count as an attempt. If the target has `max_running`, the job keeps its claim until this process has
   * exited, because the running handler must still count toward that limit.
   */
  async release(jobs: readonly RunningJob[]): Promise<void> {
    // An at-most-once job may already have had its effect. It keeps its claim and becomes DEAD when the claim expires.
    const retryable = jobs.filter(({ ended, target }) => !ended && target.delivery_mode === DeliveryMode.atLeastOnce);
    const limited = retryable.filter(({ target }) => target.max_running !== undefined);
    const others = retryable.filter((job) => !limited.includes(job));
    await Promise.all([
      this.expireClaimsAfterExit(limited.map(({ doc }) => doc)),
      ...others.map((job) => this.outcomes.submit(this.prepare(job, { kind: 'not_started' }, 0))),
    ]);
  }

  private async expireClaimsAfterExit(jobs: readonly JobDoc[]): Promise<void> {
    if (jobs.length === 0) return;
    const interrupted_at = this.clock.now();
    const lease_until = new Date(interrupted_at.getTime() + SHUTDOWN_MARGIN_MS);
    // If this write fails, the claims expire at their normal time, and a crash is counted for each job.
    await expireClaimsAt(this.collections, jobs, { lease_until, interrupted_at }).catch((error: unknown) =>
      this.events.emit({ type: 'loop_failed', loop: 'long_lane', error }),
    );
  }

  /** Retries failed outcome writes now, without waiting for the retry delay. */
  retryWritesNow(): void {
    this.outcomes.retryNow();
  }

  /** Call before the connections close. Jobs whose outcome cannot be written now are reclaimed later. */
  stopRetryingWrites(): void {
    this.outcomes.stopRetrying();
  }

  private prepare({ doc, target, abortReason, began }: RunningJob, result: RunResult, ms: number): PreparedOutcome {
    const scope = { target: target.name };
    const succeeded = result.kind === 'success' || result.kind === 'completed';
    if (abortReason === 'cancelled' && !succeeded) {
      const started = result.kind !== 'not_started' && result.kind !== 'too_late';
      return this.outcome.prepareRemoval(scope, doc, started ? ms : undefined);
    }
    return this.outcome.prepare(scope, target, new Map([[doc, result]]), { ms, began });
  }
}
