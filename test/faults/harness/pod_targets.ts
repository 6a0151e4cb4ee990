/**
 * The targets of a test pod. Their handlers write each run to the event log. The payload's `behaviour` field tells the
 * handler what to do.
 */
import type { Connection, mongo } from 'mongoose';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import {
  JobRejected,
  type SideEffectService,
  TargetUnreachable,
  type BatchJobHandler,
  type Job,
  type JobContext,
  type JobHandler,
  type JobTargetOptions,
  type Tx,
} from '../../../src/index.js';
import { partitionOf } from '../../../src/jobs/enqueue/build_job.js';
import type { ClaimRenewal } from '../../../src/jobs/long_lane/claim_renewal.js';
import type { PartitionLeaseService } from '../../../src/jobs/fast_lane/partition_lease.service.js';
import type { RunResult, EventLog } from './event_log.js';
import {
  fastTimeoutMs,
  isAtMostOnce,
  isLossy,
  LENGTHY_MS,
  LIMIT,
  LIMITED_TARGET,
  LOSSY_TARGET,
  ON_END_TARGETS,
  NEW_TARGETS,
  PAIR_TARGET,
  PARTITIONS,
  type Behaviour,
  type PodSettings,
} from './pod_settings.js';

/** The maximum number of at-most-once jobs in a batch. The engine's default is 1. */
const MAX_BATCH_SIZE = 20;

export interface Payload {
  n: string;
  behaviour: Behaviour;
}

export interface PodContext {
  readonly settings: PodSettings;
  readonly eventLog: EventLog;
  readonly connection: Connection;
  /** Returns one of the application's collections, with the same command timeout that the engine uses. */
  collection(name: string): mongo.Collection;
  readonly sideEffect: SideEffectService;
  readonly leases: PartitionLeaseService;
  readonly claimRenewal: ClaimRenewal;
}

export class TestTargets {
  private runs = 0;
  private readonly unreachableOnce = new Set<string>();
  private readonly hungOnce = new Set<string>();

  constructor(private readonly pod: PodContext) {}

  all(): JobTargetOptions[] {
    const handler: JobHandler = (job, context) => this.handle(job, context);
    const batch_handler: BatchJobHandler = (jobs) => this.handleBatch(jobs);
    return [
      this.defineTarget('fast:at_most_once', { handler }),
      this.defineTarget('fast:at_least_once', { handler }),
      this.defineTarget('fast:batch', { batch_handler }),
      this.defineTarget('fast:batch:at_most_once', { batch_handler, max_in_flight: MAX_BATCH_SIZE }),
      this.defineTarget('long:at_most_once', { handler }),
      this.defineTarget('long:at_least_once', { handler }),
      this.defineTarget('long:exclusive', { handler, exclusive: true }),
      ...(this.pod.settings.limits ? this.defineLimitedTargets(handler) : []),
      ...(this.pod.settings.version >= 2 ? NEW_TARGETS.map((name) => this.defineTarget(name, { handler })) : []),
      ...(this.pod.settings.redis_url ? [{ name: LOSSY_TARGET, lane: 'fast', lossy: true, handler } as const] : []),
    ];
  }

  /** Derives the lane and the delivery mode from the target name. */
  private defineTarget(name: string, rest: Partial<JobTargetOptions>): JobTargetOptions {
    return {
      name,
      lane: name.startsWith('fast:') ? 'fast' : 'long',
      delivery_mode: isAtMostOnce(name) ? 'at_most_once' : 'at_least_once',
      ...(ON_END_TARGETS.includes(name) && {
        on_end: async (job, { state }, tx) => state === 'dead' && this.recordOnEnd(job, tx),
      }),
      ...rest,
    };
  }

  private defineLimitedTargets(handler: JobHandler): JobTargetOptions[] {
    const key = (job: Job): string => {
      this.crashIf(job, 'deadly_key');
      return LIMITED_TARGET;
    };
    const rate_limit = { key, ...LIMIT };
    return [
      { name: PAIR_TARGET, lane: 'long', delivery_mode: 'at_least_once', max_running: 2, handler },
      { name: LIMITED_TARGET, lane: 'fast', delivery_mode: 'at_least_once', rate_limit, handler },
    ];
  }

  /** The handler of all schedules. It writes the start and the end of the run to the event log. */
  async slot(job: Job, slot: Date): Promise<void> {
    const run = this.logStart(job, `${job.code}@${slot.toISOString()}`, slot.toISOString());
    await pause(5);
    this.logEnd(run, 'ok');
  }

  private async handle(job: Job, context: JobContext): Promise<void> {
    const { n, behaviour } = job.payload as unknown as Payload;
    const run = this.logStart(job, n);
    const error = this.plannedError(job, n, behaviour);
    if (!error) this.crashIf(job, 'poison');
    if (behaviour === 'hang' && !error && !this.hungOnce.has(n)) return this.hang(run, context);
    await pause(this.runTime(job, behaviour, error));
    if (!error && behaviour === 'complete') await this.complete(run, job, context);
    this.logEnd(run, error ? resultOf(error) : 'ok');
    if (error) throw error;
  }

  /** Blocks until the signal aborts. By then the engine has timed out the run and treats its outcome as unknown. */
  private async hang(run: Run, { signal }: JobContext): Promise<void> {
    this.hungOnce.add(run.n);
    await new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
    this.logEnd(run, 'failed');
    throw new Error('the run was aborted');
  }

  private runTime({ target }: Job, behaviour: Behaviour, error: Error | undefined): number {
    const { handler_ms, long_handler_ms } = this.pod.settings;
    if (behaviour === 'lengthy') return LENGTHY_MS;
    if (long_handler_ms !== undefined && target.startsWith('long:')) return long_handler_ms;
    return error ? 1 : (handler_ms ?? (behaviour === 'slow' ? 250 : 5));
  }

  private async handleBatch(jobs: readonly Job[]): Promise<(Error | undefined)[]> {
    const runs = jobs.map((job) => this.logStart(job, (job.payload as unknown as Payload).n));
    const errors = jobs.map((job) => {
      const { n, behaviour } = job.payload as unknown as Payload;
      this.crashIf(job, 'poison');
      return this.plannedError(job, n, behaviour);
    });
    await pause(this.pod.settings.handler_ms ?? 10);
    runs.forEach((run, index) => this.logEnd(run, errors[index] ? resultOf(errors[index]) : 'ok'));
    return errors;
  }

  /** Completes the job and enqueues a follow-up job, in one transaction. */
  private async complete(run: Run, job: Job, context: JobContext): Promise<void> {
    const { n } = job.payload as unknown as Payload;
    const next: Payload = { n: `${n}+`, behaviour: 'ok' };
    try {
      await context.complete(async (tx) => {
        const doc = { n: next.n, target: 'fast:at_least_once', behaviour: 'ok', chained: true };
        await this.pod.collection('produced').insertOne(doc, { session: tx.session });
        await this.pod.sideEffect.enqueue('fast:at_least_once', next, { dedupe_key: next.n }, tx);
      });
    } catch (error) {
      this.logEnd(run, 'failed');
      throw error;
    }
  }

  /** Kills this process if the job has the given behaviour. */
  private crashIf(job: Job, kind: Behaviour): void {
    const { n, behaviour } = job.payload as unknown as Payload;
    if (behaviour !== kind) return;
    this.pod.eventLog.write({ what: 'poisoned', n });
    process.kill(process.pid, 'SIGKILL');
  }

  private plannedError(job: Job, n: string, behaviour: Behaviour): Error | undefined {
    if (existsSync(join(this.pod.settings.folder, `down ${job.target.replace(':', ' ')}`))) {
      return new TargetUnreachable('the target is down');
    }
    if (behaviour === 'fail_once' && job.attempts < 1) return new Error('simulated failure');
    if (behaviour === 'fail_twice' && job.attempts < 2) return new Error('simulated failure');
    if (behaviour === 'reject' || behaviour === 'deadly_hook') return new JobRejected('never');
    if (behaviour === 'unreachable_once' && !this.unreachableOnce.has(n)) {
      this.unreachableOnce.add(n);
      return new TargetUnreachable('simulated outage');
    }
    return undefined;
  }

  private logStart(job: Job, n: string, slot?: string): Run {
    const run = { n, run: ++this.runs };
    const fast = job.target.startsWith('fast:');
    const claimed = !fast && !isLossy(job.target); // a lossy job has no document to claim
    this.pod.eventLog.write({
      what: 'start',
      ...run,
      id: job.id,
      target: job.target,
      key: job.key ?? (['long:exclusive', PAIR_TARGET].includes(job.target) ? job.code : undefined),
      version: job.version,
      attempt: job.attempts + 1,
      ...(fast && this.lease(job)),
      ...(claimed && { leaseLeftMs: this.claimRemainingMs(job) }),
      ...(slot && { slot }),
    });
    return run;
  }

  private lease(job: Job): { partition: number; leaseToken: string; leaseLeftMs: number } {
    const partition = partitionOf(job.key ?? job.dedupe_key, PARTITIONS);
    const owned = this.pod.leases.get(partition);
    const leaseLeftMs = owned ? owned.deadline - performance.now() - fastTimeoutMs(this.pod.settings) : 0;
    return { partition, leaseToken: owned?.term.lease_token ?? 'none', leaseLeftMs: Math.round(leaseLeftMs) };
  }

  /**
   * Returns the time left on the job's claim, in ms. Returns -1, which fails the invariant check, if this pod has no
   * claim.
   */
  private claimRemainingMs({ id }: Job): number {
    const claim = this.pod.claimRenewal.claimedJobs().find((job) => job.id === id);
    return claim ? Math.round(claim.deadline - performance.now()) : -1;
  }

  private logEnd(run: Run, result: RunResult): void {
    this.pod.eventLog.write({ what: 'end', ...run, result });
  }

  private async recordOnEnd(job: Job, tx: Tx): Promise<unknown> {
    this.crashIf(job, 'deadly_hook');
    return this.pod.collection('on_end_calls').insertOne({ job: job.id }, { session: tx.session });
  }
}

interface Run {
  n: string;
  run: number;
}

const resultOf = (error: Error): RunResult => (error instanceof TargetUnreachable ? 'unreachable' : 'failed');

const pause = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
