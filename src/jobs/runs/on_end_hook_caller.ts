/** Calls the `on_end` hooks within one transaction. If the transaction fails, decides whether a hook caused it. */
import { isDatabaseFailure } from '../../common/mark_database_errors.js';
import { fieldOf, RowLockedError } from '../../common/errors.js';
import type { Clock } from '../../common/ports/clock.js';
import { isCausedByUnavailableDatabase } from '../../common/mongo/database_unavailable.js';
import type { Tx } from '../../common/transactions/transaction.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { isTransient } from '../../common/mongo/driver_errors.js';
import { toJobEnd, type Ended } from '../policy/job_end_reasons.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { toJob } from './job_runner.js';

/**
 * Maximum number of `on_end` calls for one job, across retries of the transaction. The driver backs off between
 * retries, so write conflicts with other hooks normally end before this limit is reached.
 */
const MAX_HOOK_CALLS = 20;
const HOOK_TIMEOUT_MS = 10_000;
/**
 * The `on_end` timeout on sharded clusters. It is longer than on a replica set, because during a shard's election
 * `mongos` blocks the hook's query instead of failing it.
 */
const SHARDED_HOOK_TIMEOUT_MS = 30_000;

class OnEndFailed extends Error {
  constructor(
    readonly call: HookCall,
    cause: unknown,
  ) {
    super('on_end failed', { cause });
  }
}

/** How often and for how long `on_end` has run for one job, across all attempts of the transaction. */
interface HookCall {
  readonly job: JobDoc;
  calls: number;
  ms: number;
  failed?: { readonly error: unknown };
}

export class EndHooks {
  private readonly callsByJob = new Map<string, HookCall>();
  /** The `on_end` calls made in the current attempt of the transaction. */
  private called: HookCall[] = [];
  private readonly timeout_ms: number;

  constructor(
    private readonly clock: Clock,
    private readonly targets: Pick<JobTargetsRegistry, 'get'>,
    behindRouter: boolean,
  ) {
    this.timeout_ms = behindRouter ? SHARDED_HOOK_TIMEOUT_MS : HOOK_TIMEOUT_MS;
  }

  /** Forgets the hooks that were called so far. Call it whenever the hooks' transaction starts or is retried. */
  begin(): void {
    this.called = [];
  }

  failed(): { job: JobDoc; error: unknown }[] {
    return [...this.callsByJob.values()].flatMap(({ job, failed }) => (failed ? [{ job, error: failed.error }] : []));
  }

  /**
   * Calls `on_end` for each job. Throws `OnEndFailed` if a hook fails. Transient errors are rethrown unchanged, so that
   * the driver retries the transaction.
   */
  async callAll(jobs: readonly JobDoc[], ended: Ended, tx: Tx): Promise<void> {
    const began = this.clock.monotonic();
    for (const job of jobs) {
      if (!this.targets.get(job.target)?.on_end) continue;
      const id = job._id.toHexString();
      const call: HookCall = this.callsByJob.get(id) ?? { job, calls: 0, ms: 0 };
      this.callsByJob.set(id, call);
      if (call.failed) continue;
      // Stop early if the hooks together take too long, because MongoDB aborts a transaction after a minute. When a
      // bulk admin action gets a `RowLockedError`, it retries with fewer jobs.
      if (this.called.length > 0 && this.clock.monotonic() - began > HOOK_TIMEOUT_MS)
        throw new RowLockedError('too many hooks');
      await this.call(call, ended, tx);
    }
  }

  private async call(call: HookCall, ended: Ended, tx: Tx): Promise<void> {
    const { job } = call;
    if (call.calls >= MAX_HOOK_CALLS) {
      throw new OnEndFailed(call, new Error(`the transaction of on_end was aborted ${call.calls} times`));
    }
    call.calls++;
    this.called.push(call);
    const began = this.clock.monotonic();
    let finished: boolean;
    try {
      const hook = this.targets.get(job.target)!;
      const work = (async () => hook.on_end!(toJob(job), toJobEnd(ended, job), tx))();
      finished = await settlesWithin(this.clock, Math.max(0, this.timeout_ms - call.ms), work);
    } catch (error) {
      // Rethrow write conflicts unchanged, so that the driver retries the whole transaction.
      throw isTransient(error) ? error : new OnEndFailed(call, error);
    } finally {
      call.ms += this.clock.monotonic() - began;
    }
    if (!finished) throw new OnEndFailed(call, new Error(`on_end did not finish within ${this.timeout_ms} ms`));
    // The hook may have caught an error that aborted the transaction. Treat that as a failure of the hook. If the error
    // was a write conflict, `inTransaction` replaces this error with the conflict, and the driver retries.
    if (tx.failure) throw new OnEndFailed(call, tx.failure.error);
  }

  /**
   * Returns true if an `on_end` hook caused the error. The caller should then retry the transaction, and the retry
   * skips the failed hook. After a connection error, the retry calls the hook again instead, unless the hook has
   * reached its maximum number of calls or its timeout.
   */
  shouldRetry(error: unknown): boolean {
    if (isDatabaseFailure(error)) return false;
    if (error instanceof OnEndFailed) {
      const { call, cause } = error;
      // A connection error may come from our database or from a service that the hook calls. Retry to find out. If our
      // database is down, the retry fails when it writes the job. That happens before the hook is called, so the hook
      // is not blamed.
      const canRetry = isCausedByUnavailableDatabase(cause) && call.calls < MAX_HOOK_CALLS && call.ms < this.timeout_ms;
      if (!canRetry) call.failed = { error: cause };
      return true;
    }
    // Do not blame the hooks for transient errors. One example is a transaction that exceeded MongoDB's time limit. The
    // hooks have a shorter timeout, so that happens only if the process stalled.
    const transient = [error, fieldOf(error, 'cause')].some(isTransient);
    if (this.called.length === 0 || transient || error instanceof RowLockedError) return false;
    for (const call of this.called) call.failed = { error };
    return true;
  }
}
