/**
 * Waits for the driver to commit or abort an attempt, once the attempt's work has settled.
 *
 * Two faults of the driver make this necessary. A command whose connection is destroyed just before it is written never
 * settles: so this wait has a deadline. And when a connection breaks while the commit is being written, the driver
 * throws a `TypeError` of its own: callers get a `CommitUnknownError` instead, since it is no fault of their work.
 *
 * timeout.ts does not fit: this deadline stands still while the work runs, and begins anew with each attempt.
 */
import { markDatabaseFailure } from '../error_origin.js';
import { CommitUnknownError, TransactionEndedError } from '../errors.js';
import { answerTimers, type Timer } from '../ports/clock.js';
import { isDatabaseAway } from '../mongo/unavailable.js';
import { isCommitUnknown } from '../mongo/write_errors.js';

/** The driver repeats a commit for two minutes, and may then look for a server for half a minute more. */
export const ENDS_WITHIN_MS = 150_000;

const COMMITTING = 'committing';
type Phase = 'working' | typeof COMMITTING | { failed: unknown };

export class TransactionEnd {
  private phase: Phase = 'working';
  private over = false;
  private timer: Timer | undefined;
  private giveUp!: (error: unknown) => void;
  private readonly overdue = new Promise<never>((_, reject) => (this.giveUp = reject));

  constructor(private readonly withinMs: number) {}

  /** Throws once the wait was given up: the driver must not run work again whose caller has an error already. */
  begin(): void {
    if (this.over) throw new TransactionEndedError();
    this.disarm();
    this.phase = 'working';
  }

  workDone(): void {
    this.phase = COMMITTING;
    this.arm();
  }

  workFailed(error: unknown): void {
    this.phase = { failed: error };
    this.arm();
  }

  /**
   * Settles as the driver's `call` does. Past the deadline it rejects: with `CommitUnknownError` when the work had
   * succeeded, with the work's own error when it had failed. What `call` answers later is ignored.
   */
  async of<T>(call: Promise<T>): Promise<T> {
    try {
      return await Promise.race([call, this.overdue]);
    } catch (error) {
      if (typeof this.phase === 'object') throw error;
      // The work has not failed, so the transaction could not start or could not commit.
      throw markDatabaseFailure(this.phase === COMMITTING && leavesUnknown(error) ? unknownBy(error) : error);
    } finally {
      this.over = true;
      this.disarm();
    }
  }

  private arm(): void {
    if (this.over) return;
    this.timer = answerTimers.after(this.withinMs, () => this.giveUp(this.errorOf()));
  }

  private disarm(): void {
    this.timer?.cancel();
  }

  private errorOf(): unknown {
    if (typeof this.phase === 'object') return this.phase.failed;
    return new CommitUnknownError(`nothing came back of the commit within ${this.withinMs} ms: nobody knows its end`);
  }
}

/**
 * Whether the transaction may have committed in spite of the error. Only an answer of the server settles it. "No server
 * found" does not: the driver also throws that when it could not repeat a commit whose reply was lost.
 */
function leavesUnknown(error: unknown): boolean {
  return !isOfDriver(error) || isDatabaseAway(error) || isCommitUnknown(error);
}

/** By shape, not by class: the host may have another copy of the driver. */
function isOfDriver(error: unknown): boolean {
  return typeof (error as { hasErrorLabel?: unknown } | null | undefined)?.hasErrorLabel === 'function';
}

function unknownBy(error: unknown): CommitUnknownError {
  if (error instanceof CommitUnknownError) return error;
  return new CommitUnknownError('the connection broke while the transaction committed: nobody knows its end', {
    cause: error,
  });
}
