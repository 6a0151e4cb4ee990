/**
 * Runs lossy jobs, with one try each: a job that fails is dropped and counted. Takes jobs only between `start()` and
 * `stop()`. Waits for Redis in the background, so that a boot need not.
 */
import { InjectQueue } from '@nestjs/bull';
import { Inject, Injectable } from '@nestjs/common';
import type { Job as BullJob, Queue } from 'bull';
import { errorText, SidelaneError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JobsEvents, rowRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobRunner } from '../runs/job_runner.js';
import { LazyAbort, RunCalledOff } from '../runs/job_runner.js';
import { GIVE_UP_MS } from '../pod/shutdown.js';
import type { RunResult } from '../policy/outcome.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { FullRedis } from './full_redis.js';
import { LOSSY_QUEUE, targetOf, toRow } from './lossy_job.js';
import { LossyConnections } from './lossy_connections.js';
import { LossyDrops } from './lossy_drops.js';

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
    @Inject(FullRedis) private readonly fullRedis: FullRedis,
  ) {}

  /** Takes jobs as soon as Redis is there. Opens no connection when no target is lossy. */
  start(): void {
    if (this.targets.hasLossy()) this.connections.whenUp(() => this.take());
  }

  /** Takes no more jobs. Waits up to `graceMs` for running ones, then tells them to give up. True when all ended. */
  async stop(graceMs: number): Promise<boolean> {
    this.stopping = true;
    if (!this.started) return true;
    // Not awaited: `close` ends Bull's loops at once, but then waits for a Redis that may be away.
    void this.queue.close(true).catch(() => undefined);
    this.connections.stopTaking();
    if (await settlesWithin(this.clock, graceMs, Promise.all(this.running.keys()))) return true;
    for (const abort of this.running.values()) abort.abort(new RunCalledOff('shutdown', 'the pod stops'));
    return settlesWithin(this.clock, GIVE_UP_MS, Promise.all(this.running.keys()));
  }

  private take(): void {
    if (this.stopping) return;
    this.started = true;
    // Keeps Bull from naming its connection: Bull does not await that command, so an error would be unhandled.
    this.queue.setWorkerName = () => Promise.resolve();
    // Bull finds jobs whose lock ran out because their pod died. `job` is null when it was removed meanwhile.
    this.queue.on('failed', (job: BullJob<unknown> | null, error: Error) => {
      if (error.message.startsWith('job stalled')) this.drops.add(targetOf(job?.data) ?? 'unknown', 'stalled');
    });
    this.fullRedis.drain(this.queue);
    const ended = this.queue.process(this.config.lossy.concurrency, (job) => this.track(job)) as unknown;
    Promise.resolve(ended).catch((error: unknown) => {
      // Only the text: the error itself may carry the Redis command, with the payload.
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

  /** Rejects when the job failed, so that Bull counts a failure; the job is removed either way. */
  private async process(job: BullJob<unknown>, abort: LazyAbort): Promise<void> {
    if (Number.isNaN(job.timestamp)) {
      job.opts.removeOnFail = true; // its own options are gone, too
      return this.drop('unknown', 'evicted');
    }
    const name = targetOf(job.data);
    const target = name === undefined ? undefined : this.targets.get(name);
    if (!target?.lossy) return this.drop(name ?? 'unknown', name === undefined ? 'malformed' : 'unknown_target');
    const row = toRow(target, String(job.id), new Date(job.timestamp), job.data);
    if (!row) return this.drop(target.name, 'malformed');
    const begun = this.clock.monotonic();
    const result = await this.runner.runLong(withoutCompletion(target), row, {
      abort,
      progress: () => undefined,
    });
    const ms = this.clock.monotonic() - begun;
    this.events.emit({
      type: 'run_ended',
      row: rowRef(row, 0),
      result: result.kind === 'success' ? 'success' : 'dropped',
      ms,
      ...('error' in result && { error: result.error }),
    });
    if (result.kind !== 'success') this.fail(row, result);
  }

  private fail(row: JobDoc, result: RunResult): never {
    this.drops.add(row.target, 'failed');
    throw new Error(errorText('error' in result ? result.error : result.kind));
  }

  private drop(target: string, reason: 'malformed' | 'unknown_target' | 'evicted'): never {
    this.drops.add(target, reason);
    throw new Error(`dropped: ${reason}`);
  }
}

/** A lossy job has no row that `ctx.complete` could end. */
function withoutCompletion(target: RegisteredTarget): RegisteredTarget {
  const complete = (): Promise<never> =>
    Promise.reject(new SidelaneError('not_supported', 'ctx.complete ends a row: a lossy job has none'));
  return { ...target, handler: (job, context) => target.handler!(job, { ...context, complete }) };
}
