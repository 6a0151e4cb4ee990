/**
 * Waits for the driver to commit or abort after the transaction's callback has finished. Works around two driver bugs:
 * - If a connection is destroyed just before a command is sent, the driver waits forever. This file adds a timeout.
 * - If the connection breaks while the commit is being sent, the driver throws an internal `TypeError`. This file
 *   throws a `CommitUnknownError` instead.
 *
 * The `withTimeout` helper does not fit here: this timeout must exclude the callback's run time, and must restart each
 * time that the driver retries the transaction.
 */
import { markDatabaseFailure } from '../mark_database_errors.js';
import { CommitUnknownError, TransactionEndedError } from '../errors.js';
import { replyTimers, type Timer } from '../ports/clock.js';
import { isDatabaseUnavailable } from '../mongo/database_unavailable.js';
import { isCommitUnknown } from '../mongo/driver_errors.js';

/** The driver retries a commit for two minutes, and may then spend 30 more seconds on server selection. */
export const COMMIT_TIMEOUT_MS = 150_000;

const COMMITTING = 'committing';
type Phase = 'working' | typeof COMMITTING | { failed: unknown };

export class CommitTimeout {
  private phase: Phase = 'working';
  private isSettled = false;
  private timer: Timer | undefined;
  private rejectTimeout!: (error: unknown) => void;
  private readonly timeout = new Promise<never>((_, reject) => (this.rejectTimeout = reject));

  constructor(private readonly timeoutMs: number) {}

  /**
   * Records the start of a transaction attempt. Throws if the previous attempt's commit or abort has timed out. The
   * caller has then already received an error, so the driver must not retry the transaction.
   */
  begin(): void {
    if (this.isSettled) throw new TransactionEndedError();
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
   * Waits for the driver's promise for the whole transaction. If the commit times out, throws `CommitUnknownError`. If
   * the abort times out, throws the error of the transaction's callback. After a timeout, the driver's result is
   * ignored.
   */
  async wait<T>(call: Promise<T>): Promise<T> {
    try {
      return await Promise.race([call, this.timeout]);
    } catch (error) {
      if (typeof this.phase === 'object') throw error;
      // The callback did not fail, so the error comes from starting or committing the transaction.
      throw markDatabaseFailure(
        this.phase === COMMITTING && mayHaveCommitted(error) ? toCommitUnknownError(error) : error,
      );
    } finally {
      this.isSettled = true;
      this.disarm();
    }
  }

  private arm(): void {
    if (this.isSettled) return;
    this.timer = replyTimers.after(this.timeoutMs, () => this.rejectTimeout(this.timeoutError()));
  }

  private disarm(): void {
    this.timer?.cancel();
  }

  private timeoutError(): unknown {
    if (typeof this.phase === 'object') return this.phase.failed;
    return new CommitUnknownError(
      `commit timed out after ${this.timeoutMs} ms and may still be applied; check your data before retrying`,
    );
  }
}

/**
 * True unless the error proves that the commit failed. Only an error reply from the server is such a proof. A "no
 * server found" error is not: the driver may have sent the commit, lost the reply, and then found no server for the
 * retry.
 */
function mayHaveCommitted(error: unknown): boolean {
  return !isDriverError(error) || isDatabaseUnavailable(error) || isCommitUnknown(error);
}

/** Avoids `instanceof`, because the application may use another copy of the driver. */
function isDriverError(error: unknown): boolean {
  return typeof (error as { hasErrorLabel?: unknown } | null | undefined)?.hasErrorLabel === 'function';
}

function toCommitUnknownError(error: unknown): CommitUnknownError {
  if (error instanceof CommitUnknownError) return error;
  return new CommitUnknownError(
    'the connection broke during the commit, which may have been applied; check your data before retrying',
    {
      cause: error,
    },
  );
}
