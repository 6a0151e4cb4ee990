/**
 * Runs lossy (best-effort) jobs between `start()` and `stop()`. Each job gets one attempt; a failed job is dropped and
 * counted. Connects to Redis in the background, so startup does not wait for it.
 */
import { InjectQueue } from '@nestjs/bull';
import { Inject, Injectable } from '@nestjs/common';
import type { Job as BullJob, Queue } from 'bull';
import { errorText, SidelaneError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JobsEvents, toJobRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobRunner } from '../runs/job_runner.js';
import { LazyAbort, RunCalledOff } from '../runs/job_runner.js';
import { ABORT_TIMEOUT_MS } from '../pod/shutdown_timeouts.js';
import type { RunResult } from '../policy/job_outcome.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { RedisOomHandler } from './redis_out_of_memory.js';
import { LOSSY_QUEUE, targetOf, fromLossyData } from './redis_job_format.js';
import { LossyConnections } from './bull_redis_connections.js';
import { LossyDrops } from './dropped_job_counter.js';

@Injectable()
export class LossyProcessor {
  private readonly running = new Map<Promise<void>, LazyAbort>();
  private stopping = false;
  private started = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @InjectQueue(LOSSY_QUEUE) private readonly queue: Queue<unknown>,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(JobRunner) private readonly runner: JobRunner,
    @Inject(LossyConnections) private readonly connections: LossyConnections,
    @Inject(LossyDrops) private readonly drops: LossyDrops,
    @Inject(RedisOomHandler) private readonly oomHandler: RedisOomHandler,
  ) {}

  /** Starts processing once Redis is connected. Opens no connection if no target is lossy. */
  start(): void {
    if (this.targets.hasLossy()) this.connections.whenUp(() => this.startProcessing());
  }

  /**
   * Stops fetching jobs, waits up to `graceMs` for the running jobs, and then aborts those that remain. Returns true if
   * all handlers have returned.
   */
  async stop(graceMs: number): Promise<boolean> {
    this.stopping = true;
    if (!this.started) return true;
    // Not awaited: `close` stops Bull's loops immediately, but then waits for Redis, which may be unavailable.
    void this.queue.close(true).catch(() => undefined);
    this.connections.stopFetching();
    if (await settlesWithin(this.clock, graceMs, Promise.all(this.running.keys()))) return true;
    for (const abort of this.running.values()) abort.abort(new RunCalledOff('shutdown', 'the pod is shutting down'));
    return settlesWithin(this.clock, ABORT_TIMEOUT_MS, Promise.all(this.running.keys()));
  }

  private startProcessing(): void {
    if (this.stopping) return;
    this.started = true;
    // Stop Bull from sending `CLIENT SETNAME`. Bull does not await that command, so a failure would be an unhandled
    // rejection.
    this.queue.setWorkerName = () => Promise.resolve();
    // Count the jobs that were lost in a pod crash. When the lock of such a job expires, Bull emits `failed` with a
    // "job stalled" error. The `job` argument is null if Bull has already removed the job.
    this.queue.on('failed', (job: BullJob<unknown> | null, error: Error) => {
      if (error.message.startsWith('job stalled')) this.drops.add(targetOf(job?.data) ?? 'unknown', 'stalled');
    });
    this.oomHandler.installFetchFallback(this.queue);
    const processing = this.queue.process(this.config.lossy.concurrency, (job) => this.track(job)) as unknown;
    Promise.resolve(processing).catch((error: unknown) => {
      // Emit only the message. The error object may contain the Redis command, including the payload.
      if (!this.stopping) this.events.emit({ type: 'loop_failed', loop: 'lossy', error: new Error(errorText(error)) });
    });
  }

  private track(job: BullJob<unknown>): Promise<void> {
    const abort = new LazyAbort();
    const run = this.process(job, abort);
    const settled = run.catch(() => undefined).then(() => void this.running.delete(settled));
    this.running.set(settled, abort);
    return run;
  }

  /**
   * Runs one lossy job. Rejects if the job fails, so that Bull counts a failure. Bull removes the job in both cases.
   */
  private async process(job: BullJob<unknown>, abort: LazyAbort): Promise<void> {
    if (Number.isNaN(job.timestamp)) {
      job.opts.removeOnFail = true; // Redis evicted the job's data, including its options.
      return this.drop('unknown', 'evicted');
    }
    const name = targetOf(job.data);
    const target = name === undefined ? undefined : this.targets.get(name);
    if (!target?.lossy) return this.drop(name ?? 'unknown', name === undefined ? 'malformed' : 'unknown_target');
    const doc = fromLossyData(target, String(job.id), new Date(job.timestamp), job.data);
    if (!doc) return this.drop(target.name, 'malformed');
    const startedAt = this.clock.monotonic();
    const result = await this.runner.runLong(withoutCompletion(target), doc, {
      abort,
      progress: () => undefined,
    });
    const ms = this.clock.monotonic() - startedAt;
    this.events.emit({
      type: 'run_ended',
      row: toJobRef(doc, 0),
      result: result.kind === 'success' ? 'success' : 'dropped',
      ms,
      ...('error' in result && { error: result.error }),
    });
    if (result.kind !== 'success') this.fail(doc, result);
  }

  private fail(doc: JobDoc, result: RunResult): never {
    this.drops.add(doc.target, 'failed');
    throw new Error(errorText('error' in result ? result.error : result.kind));
  }

  private drop(target: string, reason: 'malformed' | 'unknown_target' | 'evicted'): never {
    this.drops.add(target, reason);
    throw new Error(`dropped: ${reason}`);
  }
}

/** Makes `ctx.complete` reject, because a lossy job has no MongoDB document to complete. */
function withoutCompletion(target: RegisteredTarget): RegisteredTarget {
  const complete = (): Promise<never> =>
    Promise.reject(
      new SidelaneError(
        'not_supported',
        'ctx.complete is not supported for lossy jobs because they are not stored in MongoDB; return from the handler instead',
      ),
    );
  return { ...target, handler: (job, context) => target.handler!(job, { ...context, complete }) };
}
