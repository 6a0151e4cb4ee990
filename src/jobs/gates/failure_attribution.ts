/**
 * Decides whether a delivery failed because the target is down or because of the job itself, so that one bad job cannot
 * keep its target paused. The state is in memory only. Losing it causes one extra pause.
 */

/** Maximum number of failed jobs tracked per target. The oldest entry is evicted first. */
const MAX_TRACKED_JOBS = 1000;

/** `batch`: some job of the batch caused the failure, but it is not known which. */
export type DeliveryFailureCause = 'target' | 'job' | 'batch';

interface Failure {
  /** The target's response count at the time of the failure. */
  readonly responses: number;
  readonly cause: DeliveryFailureCause;
}

/** Tracks the delivery failures of one target. */
export class FailureAttribution {
  private responses = 0;
  /** The most recent delivery failure, by job id. */
  private readonly failures = new Map<string, Failure>();
  /** The response count when a failure was last attributed to a job. */
  private responsesAtLastJobFault = -1;
  /** The response count when a connection was last dropped during a call. */
  private responsesAtLastDisconnect = -1;

  recordResponse(): void {
    this.responses++;
  }

  /**
   * Records a delivery failure and returns its cause. The job is the cause if it failed before and the target has
   * responded to other jobs since. If that applies to two jobs in a row, the target is down. `usesAttempt` means that
   * the job would lose an attempt, so an earlier attribution is not reused.
   */
  attribute(jobId: string, { alone, usesAttempt }: { alone: boolean; usesAttempt: boolean }): DeliveryFailureCause {
    const { responses } = this;
    const previous = this.failures.get(jobId);
    const wasAtFault = this.isAtFault(jobId) && !usesAttempt;
    const hasRespondedSince = previous !== undefined && responses > previous.responses;
    const isJobFault = wasAtFault || (hasRespondedSince && !(alone && this.responsesAtLastJobFault === responses));
    const cause = !isJobFault ? 'target' : alone ? 'job' : 'batch';
    if (!wasAtFault && cause === 'job') this.responsesAtLastJobFault = responses;
    this.remember(jobId, { responses, cause });
    return cause;
  }

  /** Records a dropped connection. Returns true if the target has not responded since the previous one. */
  recordDisconnect(): boolean {
    const again = this.responsesAtLastDisconnect === this.responses;
    this.responsesAtLastDisconnect = this.responses;
    return again;
  }

  /** Whether the job's most recent delivery failure was attributed to the job itself. */
  isAtFault(jobId: string): boolean {
    return this.failures.get(jobId)?.cause === 'job';
  }

  get empty(): boolean {
    return this.failures.size === 0;
  }

  forget(jobId: string): void {
    this.failures.delete(jobId);
  }

  private remember(jobId: string, failure: Failure): void {
    this.failures.delete(jobId);
    this.failures.set(jobId, failure);
    if (this.failures.size > MAX_TRACKED_JOBS) this.failures.delete(this.failures.keys().next().value!);
  }
}
