/**
 * Calls a target's handler and produces one result per job. Never throws. It stops waiting for a handler after the
 * target's `timeout_ms`. The exception is a target with `max_running`, whose handler is awaited until it returns.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { SidelaneError } from '../../common/errors.js';
import { outsideTransaction } from '../../common/transactions/transaction.js';
import { JobsEvents, toJobRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import type { DeliveryMode, Job, JobContext } from '../jobs.types.js';
import { inRunSpan } from './opentelemetry_spans.js';
import { resultAfterAbort, resultAfterTimeout, withoutTargetBlame } from '../policy/aborted_run.js';
import { classifyError, classifyInBatch, targetVerdict, type RunResult } from '../policy/job_outcome.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { TargetOutcomeUnknown } from '../targets/target_errors.js';
import { Completion, type CompletingRun } from './transactional_completion.js';

/** The result of each job in a batch. */
export type RunResults = Map<JobDoc, RunResult>;

/** Callbacks that let the long lane abort a run and receive its progress. */
export interface RunControls {
  readonly abort: LazyAbort;
  progress(percent: number, note?: string): void;
  /** Called when the handler calls `ctx.complete`. `written` settles when that transaction ends. */
  completing?(written: Promise<void>): void;
}

@Injectable()
export class JobRunner {
  /** Abort controllers of the running fast-lane handlers. The long lane keeps its own in `RunningJob`. */
  private readonly fastLaneAborts = new Set<LazyAbort>();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(Completion) private readonly completion: Completion,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /**
   * Runs a fast-lane batch. Checks `mayStart` right before each handler call, because the lease may have expired since
   * the jobs were read.
   */
  async run(target: RegisteredTarget, sequences: readonly JobDoc[][], mayStart: () => boolean): Promise<RunResults> {
    const results: RunResults = new Map(sequences.flat().map((doc) => [doc, { kind: 'not_started' }]));
    if (target.batch_handler)
      await this.runBatch(target, this.filterOutLate(sequences.flat(), results), results, mayStart);
    else await this.runSequences(target, sequences, results, mayStart);
    return results;
  }

  /**
   * Runs one long-lane job. A timeout gives the result `timed_out` and does not pause the target. If the target has
   * `max_running`, this method waits for the handler even after the timeout. Otherwise a retry could start while the
   * handler still runs, and exceed that limit.
   */
  runLong(target: RegisteredTarget, doc: JobDoc, run: RunControls): Promise<RunResult> {
    if (this.isLate(doc)) return Promise.resolve({ kind: 'too_late' });
    return this.attempt(target, [doc], {
      call: ([job], context) => target.handler!(job!, context),
      onValue: succeed,
      timedOut: (error) => ({ kind: 'timed_out', error }),
      holdsSlot: target.max_running !== undefined,
      ...run,
    });
  }

  /**
   * Whether the job has missed its start deadline. Checked right before the handler is called, because the job may have
   * waited for other jobs, a rate limit or a pause.
   */
  private isLate({ start_before }: JobDoc): boolean {
    return start_before !== undefined && start_before <= this.clock.now();
  }

  private filterOutLate(docs: JobDoc[], results: RunResults): JobDoc[] {
    const late = docs.filter((doc) => this.isLate(doc));
    for (const doc of late) results.set(doc, { kind: 'too_late' });
    return late.length === 0 ? docs : docs.filter((doc) => !late.includes(doc));
  }

  /** Aborts all running fast-lane handlers on shutdown. */
  abortFastLane(message: string): void {
    for (const abort of this.fastLaneAborts) abort.abort(new RunCalledOff('shutdown', message));
  }

  private async runSequences(
    target: RegisteredTarget,
    sequences: readonly JobDoc[][],
    results: RunResults,
    mayStart: () => boolean,
  ): Promise<void> {
    let halted = false;
    const runOne = async (sequence: JobDoc[]): Promise<void> => {
      for (const doc of sequence) {
        if (halted || !mayStart()) return;
        if (this.filterOutLate([doc], results).length === 0) continue;
        const call: Attempt['call'] = ([job], context) => target.handler!(job!, context);
        const result = await this.attempt(target, [doc], { call, onValue: succeed });
        results.set(doc, result);
        if (targetVerdict(result, target.delivery_mode) === 'down') halted = true;
        if (result.kind !== 'success') return; // later jobs of this ordering key must wait
      }
    };
    await Promise.all(sequences.map(runOne));
  }

  private async runBatch(
    target: RegisteredTarget,
    docs: JobDoc[],
    results: RunResults,
    mayStart: () => boolean,
  ): Promise<void> {
    if (docs.length === 0 || !mayStart()) return;
    let errors: readonly (Error | undefined)[] = [];
    const abort = new LazyAbort();
    this.fastLaneAborts.add(abort);
    const batchResult = await this.attempt(target, docs, {
      abort,
      call: (jobs, context) => target.batch_handler!(jobs, withoutCompletion(context)),
      onValue: (value) => {
        errors = Array.isArray(value) ? (value as readonly (Error | undefined)[]) : [];
        return succeed();
      },
    });
    docs.forEach((doc, index) => {
      const error = errors[index];
      if (batchResult.kind === 'answered') results.set(doc, { ...batchResult, speaks_for_many: docs.length > 1 });
      // The handler threw a non-retryable error, but we do not know which job caused it. Record a failure of the whole
      // batch. Each job is then retried in a batch of its own.
      else if (batchResult.kind === 'rejected' && docs.length > 1)
        results.set(doc, { kind: 'answered', error: batchResult.error, speaks_for_many: true });
      else if (batchResult.kind === 'success' && error) {
        const first_of_key = docs.findIndex(({ order_key }) => order_key === doc.order_key) === index;
        const result = classifyInBatch(error, { alone: docs.length === 1, first_of_key, mode: target.delivery_mode });
        results.set(doc, adjustForAbort(abort.reason, result, target.delivery_mode));
      } else results.set(doc, batchResult);
    });
  }

  private attempt(target: RegisteredTarget, docs: readonly JobDoc[], run: Attempt): Promise<RunResult> {
    this.events.emit({ type: 'run_started', target: target.name, rows: docs.length });
    return inRunSpan(target.name, docs, (traceparent) => this.call(target, docs, { ...run, traceparent }));
  }

  /**
   * Calls the handler outside any transaction and races it against the timeout. The race uses a single promise to keep
   * the overhead low, because a busy pod makes thousands of calls per second.
   */
  private call(target: RegisteredTarget, docs: readonly JobDoc[], run: Traced<Attempt>): Promise<RunResult> {
    const doc = docs[0]!;
    const { traceparent = doc.traceparent, abort = new LazyAbort() } = run;
    const jobs = docs.length === 1 ? [withTraceparent(toJob(doc), traceparent)] : docs.map(toJob);
    if (!run.abort) this.fastLaneAborts.add(abort);
    let completed = false;
    let hasEnded = false;
    /** True while `ctx.complete` is waiting for the database. */
    let isAwaitingDatabase = false;
    const context: JobContext = {
      get signal() {
        return abort.signal;
      },
      attempt: doc.attempts + 1,
      ...(doc.trace_id !== undefined && { trace_id: doc.trace_id }),
      ...(traceparent !== undefined && { traceparent }),
      progress: run.progress ?? noProgress,
      complete: async (work) => {
        const isOver = (): boolean => hasEnded || abort.reason !== undefined;
        const completing: CompletingRun = { isOver, onWork: (isWorking) => void (isAwaitingDatabase = !isWorking) };
        const written = this.completion
          .complete(target, doc, work, completing)
          .finally(() => (isAwaitingDatabase = false));
        run.completing?.(written);
        await written;
        completed = true;
      },
    };
    return new Promise((resolve) => {
      let timeoutResult: RunResult | undefined;
      const timer = this.clock.after(target.timeout_ms, () => {
        const error = new TargetOutcomeUnknown(`job timed out after ${target.timeout_ms} ms`);
        abort.abort(error);
        const result = run.timedOut?.(error) ?? classifyError(error, target.delivery_mode);
        if (!run.holdsSlot) return end(result);
        timeoutResult = result;
        this.events.emit({ type: 'run_over_time', row: toJobRef(doc), ms: target.timeout_ms });
      });
      const end = (result: RunResult): void => {
        this.fastLaneAborts.delete(abort);
        timer.cancel();
        crashPoint('after_answer');
        hasEnded = true;
        if (completed) resolve({ kind: 'completed' });
        // The run ended while `ctx.complete` was waiting for the database. That is not the handler's fault, so treat
        // the run as aborted, not as failed.
        else if (isAwaitingDatabase)
          resolve(resultAfterAbort({ kind: 'answered', error: completionTimeoutError() }, target.delivery_mode));
        else resolve(adjustForAbort(abort.reason, result, target.delivery_mode));
      };
      const onHandlerSettled = (result: () => RunResult): void => {
        crashPoint('before_answer');
        end(timeoutResult ? resultAfterTimeout(result(), timeoutResult) : result());
      };
      const awaitHandler = (work: Promise<unknown>): void =>
        void work.then(
          (value) => onHandlerSettled(() => run.onValue(value)),
          (error: unknown) => onHandlerSettled(() => classifyError(error, target.delivery_mode)),
        );
      let called: Promise<unknown> | undefined;
      const begin = (): Promise<unknown> => (called = (async () => run.call(jobs, context))());
      const runContext = { trace_id: doc.trace_id, traceparent, actor: { ...doc.actor, via: 'system' } };
      crashPoint('before_send');
      try {
        const work = outsideTransaction(() => this.config.context.run(runContext, begin));
        crashPoint('after_send');
        awaitHandler(work);
      } catch (error) {
        // The application's `context.run` function threw. If it had already called the handler, use the handler's
        // result. Otherwise treat the error as a handler failure. Rethrowing would lose the outcomes of the other
        // running jobs.
        awaitHandler(called ?? Promise.reject(error as Error));
      }
    });
  }
}

type Traced<T> = T & { traceparent: string | undefined };

interface Attempt {
  call(jobs: readonly Job[], context: JobContext): Promise<unknown>;
  onValue(value: unknown): RunResult;
  /** Builds the result for a timeout. By default, the result is `unknown`, which pauses the target. */
  timedOut?(error: unknown): RunResult;
  /**
   * If true, wait for the handler even after the timeout, because a running handler must count toward `max_running`.
   */
  holdsSlot?: boolean;
  abort?: LazyAbort;
  progress?(percent: number, note?: string): void;
  completing?(written: Promise<void>): void;
}

/** Gives the job the `traceparent` of its run, so that the handler's requests are children of the run span. */
const withTraceparent = (job: Job, traceparent: string | undefined): Job =>
  traceparent === undefined ? job : { ...job, traceparent };

/**
 * Adjusts the result if the engine aborted the handler. An abort must not count as an outage of the target or as a
 * failed attempt. If an admin cancelled the job, the attempt count does not matter, because the job is removed anyway.
 */
function adjustForAbort(reason: unknown, result: RunResult, mode: DeliveryMode): RunResult {
  if (!(reason instanceof RunCalledOff)) return result;
  return reason.why === 'cancelled' ? withoutTargetBlame(result) : resultAfterAbort(withoutTargetBlame(result), mode);
}

const succeed = (): RunResult => ({ kind: 'success' });

const completionTimeoutError = (): Error =>
  new Error('the handler reached ctx.complete, but the database did not confirm its writes in time');

/** The fast lane reports no progress. */
const noProgress = (): void => undefined;

const noCompletion = (): Promise<never> =>
  Promise.reject(
    new SidelaneError(
      'not_supported',
      'ctx.complete is not supported in a batch handler, because it completes a single job',
    ),
  );

/**
 * Returns a context for batch handlers, in which `complete` rejects. It inherits from `context` instead of copying it,
 * because a copy would read the lazy `signal` getter and so create an `AbortController`.
 */
function withoutCompletion(context: JobContext): JobContext {
  return Object.create(context, { complete: { value: noCompletion, enumerable: true } }) as JobContext;
}

/** Converts a stored document to the `Job` that handlers receive. */
export function toJob(doc: JobDoc): Job {
  return {
    id: doc._id.toHexString(),
    target: doc.target,
    code: doc.code,
    ...(doc.key !== undefined && { key: doc.key }),
    version: doc.version,
    payload: doc.payload,
    dedupe_key: doc.dedupe_key,
    headers: doc.headers ?? {},
    attempts: doc.attempts,
    crashes: doc.crashes,
    ...(doc.retried_at !== undefined && { retried_at: doc.retried_at }),
    ...(doc.interrupted_at !== undefined && { interrupted_at: doc.interrupted_at }),
    ...(doc.trace_id !== undefined && { trace_id: doc.trace_id }),
    ...(doc.traceparent !== undefined && { traceparent: doc.traceparent }),
    ...(doc.actor !== undefined && { actor: doc.actor }),
    created_at: doc.created_at,
  };
}

/** The `signal.reason` that a handler sees when the engine aborts its run. */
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
 * Creates its `AbortController` only when a handler reads the signal. Most handlers never do, and creating one costs
 * more than all other overhead of a short run.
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

  /** The reason passed to the first `abort` call, or undefined if there was none. */
  get reason(): unknown {
    return this.called?.reason;
  }

  /** Aborts the signal. Only the first call has an effect. */
  abort(reason: unknown): void {
    if (this.called) return;
    this.called = { reason };
    this.controller?.abort(reason);
  }
}
