/**
 * Sends lossy (best-effort) jobs to Redis, or drops and counts them. Never throws and never buffers a job for later. A
 * commit waits at most `lossy.handover_timeout_ms` for all of its jobs together.
 *
 * A job that Redis has not acknowledged by then counts as dropped (`timeout`), although it may have arrived. Until
 * Redis responds again, new jobs are dropped immediately, so that later commits do not wait.
 */
import { InjectQueue } from '@nestjs/bull';
import { Inject, Injectable, type OnApplicationBootstrap, type OnApplicationShutdown } from '@nestjs/common';
import type { Queue } from 'bull';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { errorText } from '../../common/errors.js';
import type { RedisConnection } from '../../common/redis/redis_connection.js';
import { settlesWithin } from '../../common/async/timeout.js';
import type { LossyDropReason } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { RedisOomHandler, isOutOfMemory } from './redis_out_of_memory.js';
import { LOSSY_QUEUE, type LossyJob } from './redis_job_format.js';
import { LossyConnections } from './bull_redis_connections.js';
import { LossyDrops } from './dropped_job_counter.js';

/** Caps the total size of unacknowledged jobs. A limit on their number alone would not bound memory use. */
const MAX_BYTES_IN_FLIGHT = 32 * 1024 * 1024;

@Injectable()
export class LossyQueue implements OnApplicationBootstrap, OnApplicationShutdown {
  private inFlight = 0;
  private bytesInFlight = 0;
  /** True if a send timed out and Redis has not responded since. */
  private isUnresponsive = false;
  private stopped = false;
  private hasReadyListener = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @InjectQueue(LOSSY_QUEUE) private readonly queue: Queue<unknown>,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(LossyConnections) private readonly connections: LossyConnections,
    @Inject(LossyDrops) private readonly drops: LossyDrops,
    @Inject(RedisOomHandler) private readonly oomHandler: RedisOomHandler,
  ) {
    // Ignore Bull's error events. The same errors are already reported as connection state changes or dropped jobs.
    queue.on('error', () => undefined);
  }

  /** Connects early, so that the first job need not wait. Opens no connection when no target is lossy. */
  onApplicationBootstrap(): void {
    if (this.targets.hasLossy()) this.connect();
  }

  /** Resolves when every job is queued or dropped, within `lossy.handover_timeout_ms`. Never rejects. */
  async handOver(jobs: readonly LossyJob[]): Promise<void> {
    const admitted = jobs.filter((job) => this.admit(job));
    if (admitted.length === 0) return;
    const pending = new Set(admitted);
    const sends = admitted.map((job) => this.send(job, pending));
    const settled = await this.settlesInTime(Promise.all(sends));
    if (settled) return;
    this.isUnresponsive = true;
    for (const job of pending) this.drops.add(job.data.target, 'timeout');
    pending.clear();
  }

  /**
   * Closes the Redis connections. This happens in the last shutdown phase, because requests may enqueue jobs until the
   * HTTP server has closed.
   */
  async onApplicationShutdown(): Promise<void> {
    this.stopped = true;
    await this.connections.close((reply) => this.settlesInTime(reply));
  }

  private connect(): RedisConnection {
    const { main } = this.connections;
    if (!this.hasReadyListener) main.client.on('ready', () => void (this.isUnresponsive = false));
    this.hasReadyListener = true;
    return main;
  }

  private admit(job: LossyJob): boolean {
    const reason = this.findDropReason(job);
    if (reason) {
      this.drops.add(job.data.target, reason);
      return false;
    }
    this.inFlight++;
    this.bytesInFlight += job.bytes;
    return true;
  }

  private findDropReason(job: LossyJob): LossyDropReason | undefined {
    if (this.stopped) return 'stopped';
    const main = this.connect();
    if (main.state === 'down') return toDropReason(main.lastError);
    if (this.isUnresponsive) return 'timeout';
    if (this.inFlight >= this.config.lossy.max_in_flight) return 'busy';
    return this.bytesInFlight > 0 && this.bytesInFlight + job.bytes > MAX_BYTES_IN_FLIGHT ? 'busy' : undefined;
  }

  /**
   * Sends one job to Redis. The job counts toward the limits on unacknowledged jobs until Redis responds or the
   * connection breaks. It counts even if the caller has stopped waiting.
   */
  private async send(job: LossyJob, pending: Set<LossyJob>): Promise<void> {
    try {
      const main = this.connect();
      await main.firstAttempt;
      if (!pending.has(job)) return; // The job already counts as dropped, so it must not be sent.
      if (!main.up) throw main.lastError;
      await this.queue.add(job.data, { attempts: 1, removeOnComplete: true, removeOnFail: true, jobId: job.id });
      this.isUnresponsive = false;
      this.oomHandler.recordResult(false);
      pending.delete(job);
    } catch (error) {
      const reason = toDropReason(error);
      if (reason !== 'unreachable') this.isUnresponsive = false; // An error reply shows that Redis responds.
      if (reason === 'full') this.oomHandler.recordResult(true);
      if (pending.delete(job)) this.drops.add(job.data.target, reason);
    } finally {
      this.inFlight--;
      this.bytesInFlight -= job.bytes;
    }
  }

  private settlesInTime(work: Promise<unknown>): Promise<boolean> {
    return settlesWithin(this.clock, this.config.lossy.handover_timeout_ms, work);
  }
}

function toDropReason(error: unknown): LossyDropReason {
  if (isOutOfMemory(error)) return 'full';
  if (/NOAUTH|WRONGPASS|NOPERM|invalid password/i.test(errorText(error))) return 'login';
  return (error as { name?: unknown } | undefined)?.name === 'ReplyError' ? 'refused' : 'unreachable';
}
