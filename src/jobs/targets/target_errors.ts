/**
 * Errors that a handler throws to control what happens to its job. An ordinary error counts as a failed attempt. If the
 * error has a `retry_after_ms` field, that delay (at most one day) replaces the target's backoff.
 */
import { errorText, InvalidInputError } from '../../common/errors.js';
import { isDelay } from '../policy/retry_backoff.js';

/**
 * Throw this if the handler's request never reached the external system. The run does not count as an attempt, and the
 * target is paused automatically. If the target's other jobs then succeed, the target resumes and only this job is
 * delayed.
 *
 * An at-least-once handler can also throw this if the request may have arrived. Do that only if the job itself cannot
 * have caused the failure.
 */
export class TargetUnreachable extends Error {
  constructor(message: string, options?: ErrorOptions & { retry_after_ms?: number }) {
    super(message, options);
    this.name = 'TargetUnreachable';
    this.retry_after_ms = options?.retry_after_ms;
  }
  /** How long to wait before trying the target again, in ms. */
  readonly retry_after_ms?: number;
}

/**
 * Throw this if you do not know whether the handler's request reached the external system.
 *
 * An at-most-once job becomes DEAD. An at-least-once job is retried later, normally without using an attempt. The run
 * does count as a failed attempt if the target's other jobs succeed, because this job may then be the cause.
 */
export class TargetOutcomeUnknown extends Error {
  constructor(message: string, options?: ErrorOptions & { target_up?: boolean }) {
    super(message, options);
    this.name = 'TargetOutcomeUnknown';
    this.target_up = options?.target_up ?? false;
  }
  /**
   * Set this to true if the external system responded and therefore is not down. The error then does not pause an
   * at-most-once target. Default: false.
   */
  readonly target_up: boolean;
}

/**
 * Return this in a batch result if several jobs were rejected together and you cannot tell which job caused the
 * failure. Each of these jobs is retried alone. The run counts as an attempt only if the job was alone in its batch.
 */
export class SharedFailure extends Error {
  constructor(override readonly cause: unknown) {
    super(errorText(cause), { cause });
    this.name = 'SharedFailure';
  }
}

/**
 * Return this in a batch result for a job that you did not send because an earlier job with the same ordering key
 * failed. The job does not use an attempt, and runs again after the earlier job. If the batch has no earlier job with
 * that key, this error counts as a failed attempt.
 */
export class JobHeldBack extends Error {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'JobHeldBack';
  }
}

/**
 * Throw this to run the job again after `delay_ms` without using an attempt, for example if its input is not ready. In
 * the fast lane, later jobs with the same key wait too. Throw it only before any work that is not idempotent.
 */
export class JobPostponed extends Error {
  constructor({ delay_ms }: { delay_ms: number }) {
    if (!isDelay(delay_ms)) {
      const message = `JobPostponed: delay_ms: expected a whole number of ms from 1 up to a year, got ${String(delay_ms)}`;
      throw new InvalidInputError('invalid_delay', message, 'delay_ms');
    }
    super(`postponed by ${delay_ms} ms`);
    this.name = 'JobPostponed';
    this.delay_ms = delay_ms;
  }
  /** Delay before the next run, from 1 ms to one year. */
  readonly delay_ms: number;
}

/**
 * Throw this if the job can never succeed. The job becomes DEAD without retries. Any other error with the property
 * `dead_now: true` has the same effect.
 */
export class JobRejected extends Error {
  readonly dead_now = true;
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = 'JobRejected';
  }
}

/** Internal: thrown instead of calling a schedule's handler if the scheduled run is too late and must be skipped. */
export class SlotSkipped extends Error {
  constructor(reason: string) {
    super(reason);
    this.name = 'SlotSkipped';
  }
}
