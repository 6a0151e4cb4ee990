/**
 * Calls a target's handler and turns whatever happens into one result per row. Never throws. After the target's
 * `timeout_ms` the handler is no longer waited for, unless it holds one of its code's places.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { SidelaneError } from '../../common/errors.js';
import { outsideTransaction } from '../../common/transactions/transaction.js';
import { JobsEvents, rowRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import type { DeliveryMode, Job, JobContext } from '../jobs.types.js';
import { inRunSpan } from './job_traces.js';
import { afterCallOff, afterTimeout, byOurselves } from '../policy/called_off.js';
import { classifyError, classifyInBatch, targetVerdict, type RunResult } from '../policy/outcome.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { TargetOutcomeUnknown } from '../targets/target_errors.js';
import { Completion, type CompletingRun } from './completion.js';

/** What became of each row of a batch. */
export type RunResults = Map<JobDoc, RunResult>;

/** What the long lane adds to a run: it can be called off, and can report its progress. */
export interface RunControls {
  readonly abort: LazyAbort;
  progress(percent: number, note?: string): void;
  /** The handler ends its row itself. `written`: settles with that. */
  completing?(written: Promise<void>): void;
}

@Injectable()
export class JobRunner {
  /** Running handlers of the fast lane. The long lane calls off its own (`RunningRow`). */
  private readonly short = new Set<LazyAbort>();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(Completion) private readonly completion: Completion,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /** `mayStart` is asked right before each start: the lease may have ended since the rows were read. */
  async run(target: RegisteredTarget, sequences: readonly JobDoc[][], mayStart: () => boolean): Promise<RunResults> {
    const results: RunResults = new Map(sequences.flat().map((row) => [row, { kind: 'not_started' }]));
    if (target.batch_handler)
      await this.runBatch(target, this.leaveOutLate(sequences.flat(), results), results, mayStart);
    else await this.runSequences(target, sequences, results, mayStart);
    return results;
  }

  /**
   * Runs one row. A run that takes too long ends as `timed_out`: one slow job does not pause its target. Where a target
   * limits its running rows, the run ends with its handler: what may still be at work must not run a second time.
   */
  runLong(target: RegisteredTarget, row: JobDoc, run: RunControls): Promise<RunResult> {
    if (this.isLate(row)) return Promise.resolve({ kind: 'too_late' });
    return this.attempt(target, [row], {
      call: ([job], context) => target.handler!(job!, context),
      onValue: succeed,
      timedOut: (error) => ({ kind: 'timed_out', error }),
      holdsPlace: target.max_running !== undefined,
      ...run,
    });
  }

  /** Asked right before a start, however long the row has waited behind others, a limit or a pause. */
  private isLate({ start_before }: JobDoc): boolean {
    return start_before !== undefined && start_before <= this.clock.now();
  }

  private leaveOutLate(rows: JobDoc[], results: RunResults): JobDoc[] {
    const late = rows.filter((row) => this.isLate(row));
    for (const row of late) results.set(row, { kind: 'too_late' });
    return late.length === 0 ? rows : rows.filter((row) => !late.includes(row));
  }

  /** Tells the fast lane's handlers to give up. */
  callOffShort(message: string): void {
    for (const abort of this.short) abort.abort(new RunCalledOff('shutdown', message));
  }

  private async runSequences(
    target: RegisteredTarget,
    sequences: readonly JobDoc[][],
    results: RunResults,
    mayStart: () => boolean,
  ): Promise<void> {
    let halted = false;
    const runOne = async (sequence: JobDoc[]): Promise<void> => {
      for (const row of sequence) {
        if (halted || !mayStart()) return;
        if (this.leaveOutLate([row], results).length === 0) continue;
        const call: Attempt['call'] = ([job], context) => target.handler!(job!, context);
        const result = await this.attempt(target, [row], { call, onValue: succeed });
        results.set(row, result);
        if (targetVerdict(result, target.delivery_mode) === 'down') halted = true;
        if (result.kind !== 'success') return; // later rows of the key must wait
      }
    };
    await Promise.all(sequences.map(runOne));
  }

  private async runBatch(
    target: RegisteredTarget,
    rows: JobDoc[],
    results: RunResults,
    mayStart: () => boolean,
  ): Promise<void> {
    if (rows.length === 0 || !mayStart()) return;
    let answer: readonly (Error | undefined)[] = [];
    const abort = new LazyAbort();
    this.short.add(abort);
    const whole = await this.attempt(target, rows, {
      abort,
      call: (jobs, context) => target.batch_handler!(jobs, withoutCompletion(context)),
      onValue: (value) => {
        answer = Array.isArray(value) ? (value as readonly (Error | undefined)[]) : [];
        return succeed();
      },
    });
    rows.forEach((row, index) => {
      const error = answer[index];
      if (whole.kind === 'answered') results.set(row, { ...whole, speaks_for_many: rows.length > 1 });
      // Thrown for one of them: alone, each shows whether it was the one.
      else if (whole.kind === 'rejected' && rows.length > 1)
        results.set(row, { kind: 'answered', error: whole.error, speaks_for_many: true });
      else if (whole.kind === 'success' && error) {
        const first_of_key = rows.findIndex(({ order_key }) => order_key === row.order_key) === index;
        const result = classifyInBatch(error, { alone: rows.length === 1, first_of_key, mode: target.delivery_mode });
        results.set(row, judgedBy(abort.reason, result, target.delivery_mode));
      } else results.set(row, whole);
    });
  }

  private attempt(target: RegisteredTarget, rows: readonly JobDoc[], run: Attempt): Promise<RunResult> {
    this.events.emit({ type: 'run_started', target: target.name, rows: rows.length });
    return inRunSpan(target.name, rows, (traceparent) => this.call(target, rows, { ...run, traceparent }));
  }

  /**
   * Calls the handler outside of any transaction. Its end or the deadline, whichever comes first, decides the result.
   * Makes a single promise for all of this, because a busy pod makes thousands of calls a second.
   */
  private call(target: RegisteredTarget, rows: readonly JobDoc[], run: Traced<Attempt>): Promise<RunResult> {
    const row = rows[0]!;
    const { traceparent = row.traceparent, abort = new LazyAbort() } = run;
    const jobs = rows.length === 1 ? [continued(toJob(row), traceparent)] : rows.map(toJob);
    if (!run.abort) this.short.add(abort);
    let completed = false;
    let over = false;
    /** `ctx.complete` waits for the database. */
    let unwritten = false;
    const context: JobContext = {
      get signal() {
        return abort.signal;
      },
      attempt: row.attempts + 1,
      ...(row.trace_id !== undefined && { trace_id: row.trace_id }),
      ...(traceparent !== undefined && { traceparent }),
      progress: run.progress ?? noProgress,
      complete: async (work) => {
        const isOver = (): boolean => over || abort.reason !== undefined;
        const completing: CompletingRun = { isOver, onWork: (works) => void (unwritten = !works) };
        const written = this.completion.complete(target, row, work, completing).finally(() => (unwritten = false));
        run.completing?.(written);
        await written;
        completed = true;
      },
    };
    return new Promise((resolve) => {
      let overTime: RunResult | undefined;
      const timer = this.clock.after(target.timeout_ms, () => {
        const error = new TargetOutcomeUnknown(`no answer within ${target.timeout_ms} ms`);
        abort.abort(error);
        const result = run.timedOut?.(error) ?? classifyError(error, target.delivery_mode);
        if (!run.holdsPlace) return end(result);
        overTime = result;
        this.events.emit({ type: 'run_over_time', row: rowRef(row), ms: target.timeout_ms });
      });
      const end = (result: RunResult): void => {
        this.short.delete(abort);
        timer.cancel();
        crashPoint('after_answer');
        over = true;
        if (completed) resolve({ kind: 'completed' });
        // Our write failed, not the handler: as if it had been called off, since it cannot end while we wait.
        else if (unwritten) resolve(afterCallOff({ kind: 'answered', error: notWritten() }, target.delivery_mode));
        else resolve(judgedBy(abort.reason, result, target.delivery_mode));
      };
      const answered = (result: () => RunResult): void => {
        crashPoint('before_answer');
        end(overTime ? afterTimeout(result(), overTime) : result());
      };
      const follow = (work: Promise<unknown>): void =>
        void work.then(
          (value) => answered(() => run.onValue(value)),
          (error: unknown) => answered(() => classifyError(error, target.delivery_mode)),
        );
      let called: Promise<unknown> | undefined;
      const begin = (): Promise<unknown> => (called = (async () => run.call(jobs, context))());
      const opened = { trace_id: row.trace_id, traceparent, actor: { ...row.actor, via: 'system' } };
      crashPoint('before_send');
      try {
        const work = outsideTransaction(() => this.config.context.run(opened, begin));
        crashPoint('after_send');
        follow(work);
      } catch (error) {
        // The host's context store threw. If it had called the handler, the handler's end is the result; if not, the
        // error counts as the handler's. Thrown on, it would cost the other running rows their outcomes.
        follow(called ?? Promise.reject(error as Error));
      }
    });
  }
}

type Traced<T> = T & { traceparent: string | undefined };

interface Attempt {
  call(jobs: readonly Job[], context: JobContext): Promise<unknown>;
  onValue(value: unknown): RunResult;
  /** Default: an unknown end, which pauses the target. */
  timedOut?(error: unknown): RunResult;
  /** Its handler is waited for, however long it takes. */
  holdsPlace?: boolean;
  abort?: LazyAbort;
  progress?(percent: number, note?: string): void;
  completing?(written: Promise<void>): void;
}

/** Gives the job the `traceparent` of its run: what the handler sends belongs to the run, not to the enqueue. */
const continued = (job: Job, traceparent: string | undefined): Job =>
  traceparent === undefined ? job : { ...job, traceparent };

/**
 * The engine told the handler to give up, so its failure says nothing about the job. An admin's cancel does not count:
 * its row is removed however the run ends.
 */
function judgedBy(reason: unknown, result: RunResult, mode: DeliveryMode): RunResult {
  if (!(reason instanceof RunCalledOff)) return result;
  return reason.why === 'cancelled' ? byOurselves(result) : afterCallOff(byOurselves(result), mode);
}

const succeed = (): RunResult => ({ kind: 'success' });

const notWritten = (): Error =>
  new Error('no answer from the database when ctx.complete wrote the results: the handler had come that far');

/** The fast lane reports no progress. */
const noProgress = (): void => undefined;

const noCompletion = (): Promise<never> =>
  Promise.reject(new SidelaneError('not_supported', 'ctx.complete ends one row: a batch handler answers for many'));

/** Inherits from the context: a copy would read, and so build, the lazy `signal`. */
function withoutCompletion(context: JobContext): JobContext {
  return Object.create(context, { complete: { value: noCompletion, enumerable: true } }) as JobContext;
}

/** A row as its handler sees it. */
export function toJob(row: JobDoc): Job {
  return {
    id: row._id.toHexString(),
    target: row.target,
    code: row.code,
    ...(row.key !== undefined && { key: row.key }),
    version: row.version,
    payload: row.payload,
    dedupe_key: row.dedupe_key,
    headers: row.headers ?? {},
    attempts: row.attempts,
    crashes: row.crashes,
    ...(row.retried_at !== undefined && { retried_at: row.retried_at }),
    ...(row.interrupted_at !== undefined && { interrupted_at: row.interrupted_at }),
    ...(row.trace_id !== undefined && { trace_id: row.trace_id }),
    ...(row.traceparent !== undefined && { traceparent: row.traceparent }),
    ...(row.actor !== undefined && { actor: row.actor }),
    created_at: row.created_at,
  };
}

/** Why a run was called off; `signal.reason` of the handler. */
export class RunCalledOff extends Error {
  constructor(
    readonly why: 'claim_lost' | 'cancelled' | 'shutdown',
    message: string,
  ) {
    super(message);
    this.name = 'RunCalledOff';
  }
}

/**
 * An abort controller that is built when a handler looks at its signal: most never do, and building one costs more than
 * the rest of a short run's bookkeeping.
 */
export class LazyAbort {
  private controller: AbortController | undefined;
  private called: { reason: unknown } | undefined;

  get signal(): AbortSignal {
    if (!this.controller) {
      this.controller = new AbortController();
      if (this.called) this.controller.abort(this.called.reason);
    }
    return this.controller.signal;
  }

  /** The reason of the first `abort`; undefined before. */
  get reason(): unknown {
    return this.called?.reason;
  }

  /** Only the first call counts. */
  abort(reason: unknown): void {
    if (this.called) return;
    this.called = { reason };
    this.controller?.abort(reason);
  }
}
