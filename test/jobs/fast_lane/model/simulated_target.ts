/** A model of the job target. It sees every job start and records violations of the guarantees. */
import { DeliveryMode } from '../../../../src/jobs/jobs.types.js';
import type { RunResult } from '../../../../src/jobs/policy/job_outcome.js';
import { inOrder, SECOND, type Database, type ModelJob } from './simulated_database.js';

export const LONGEST_SEND_MS = 12 * SECOND;

export type Failure = 'answered' | 'unreachable' | 'unknown';

/** The logical times at which the pod read a job, and at which it recorded the job as in flight. */
export interface BatchTicks {
  readonly read: number;
  readonly marked: number;
}

export class Target {
  readonly violations: string[] = [];
  /** Ids of the jobs that had a successful run. */
  readonly succeeded = new Set<number>();
  /** Ids of the jobs that were started and have no recorded outcome yet. */
  private readonly unsettled = new Set<number>();
  private sending: { readonly pod: string; readonly until: number } | undefined;
  private failure: { after: number; readonly kind: Failure } | undefined;

  constructor(
    private readonly database: Database,
    private readonly mode: DeliveryMode,
  ) {}

  /** Plans one failed run. The parameter `after` is the number of runs that succeed first. */
  failRun(after: number, kind: Failure): void {
    this.failure = { after, kind };
  }

  /**
   * Checks that starting `job` violates no guarantee, and returns the result of the run. `done` lists the earlier jobs
   * with the same ordering key that succeeded in this batch.
   */
  run(pod: string, job: ModelJob, done: readonly ModelJob[], seen: BatchTicks): RunResult {
    this.checkAtMostOnce(job);
    this.checkOrder(job, done, seen);
    this.checkOneOwner(pod);
    this.unsettled.add(job.id);
    this.sending = { pod, until: this.database.now + LONGEST_SEND_MS };
    if (!this.failure || this.failure.after-- > 0) {
      this.succeeded.add(job.id);
      return { kind: 'success' };
    }
    const { kind } = this.failure;
    this.failure = undefined;
    return kind === 'unknown' ? { kind, error: kind, target_up: true } : { kind, error: kind };
  }

  /** Records that the pod has no more sends in progress. */
  finishSending(pod: string): void {
    if (this.sending?.pod === pod) this.sending = undefined;
  }

  /** Records that the job may run again, because its outcome was written or an admin retried it. */
  settled(job: ModelJob): void {
    this.unsettled.delete(job.id);
  }

  private checkAtMostOnce({ id }: ModelJob): void {
    if (this.mode === DeliveryMode.atMostOnce && this.unsettled.has(id))
      this.violations.push(`at most once: job ${id} started again although its last outcome is unknown`);
  }

  private checkOrder(job: ModelJob, done: readonly ModelJob[], { read, marked }: BatchTicks): void {
    const before = this.database.waiting().find(
      (other) =>
        other.order_key === job.order_key &&
        inOrder(other, job) < 0 &&
        // Ignore a job that appeared too late to run first. A new job is too late if the pod had already read the
        // batch. A retried job is too late if the pod had already recorded the batch as in flight.
        other.since < (other.retried ? marked : read) &&
        !done.some(({ id }) => id === other.id),
    );
    if (before) this.violations.push(`order: job ${job.id} started while the earlier job ${before.id} was waiting`);
  }

  private checkOneOwner(pod: string): void {
    if (this.sending && this.sending.pod !== pod && this.sending.until > this.database.now)
      this.violations.push(`one owner: pod ${pod} sent a job while pod ${this.sending.pod} may still be sending`);
  }
}
