/**
 * Decides whether a delivery failed because the target is down or because of the job itself, so that one bad job cannot
 * keep its target paused. The state is in memory only. If a restart loses it, the target is paused one extra time.
 */

/** Maximum number of failed jobs tracked per target. The oldest entry is evicted first. */
const MAX_TRACKED_JOBS = 1000;

/** What caused a delivery to fail: the target is down, this job is faulty, or an unknown job in its batch is faulty. */
export type DeliveryFailureCause = 'target' | 'job' | 'batch';

interface Failure {
  /** How many responses this pod had counted from the target when the delivery failed. */
  readonly responses: number;
  readonly cause: DeliveryFailureCause;
}

/** Tracks the delivery failures of one target. */
export class FailureAttribution {
  private responses = 0;
  /** The most recent delivery failure, by job id. */
  private readonly failures = new Map<string, Failure>();
  /** The target's response count at the last time that a failure was newly blamed on a job. */
  private responsesAtLastJobFault = -1;
  /** How many responses the target had sent when a connection was last dropped during a call. */
  private responsesAtLastDisconnect = -1;

  recordResponse(): void {
    this.responses++;
  }

  /**
   * Records that a job could not be delivered, and returns the cause:
   * - `job`: the job has failed before, and the target has responded to other jobs since then. But if two jobs fail
   *   like this with no response in between, the second failure is blamed on the target.
   * - `batch`: the job seems to be the cause, but it shared its batch with other jobs, so any of them may be faulty.
   * - `target`: all other cases.
   *
   * A job that was the cause last time is blamed again without these checks, unless the failure would count as an
   * attempt.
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

  /** Records a dropped connection. Returns true if the target has not responded since the last dropped connection. */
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
