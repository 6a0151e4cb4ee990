/** Calls the `on_end` hooks within one transaction. If the transaction fails, decides whether a hook caused it. */
import { isDatabaseFailure } from '../../common/error_origin.js';
import { fieldOf, RowLockedError } from '../../common/errors.js';
import type { Clock } from '../../common/ports/clock.js';
import { isCausedByUnavailableDatabase } from '../../common/mongo/database_unavailable.js';
import type { Tx } from '../../common/transactions/transaction.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { isTransient } from '../../common/mongo/write_errors.js';
import { toJobEnd, type Ended } from '../policy/on_end_reasons.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { toJob } from './job_runner.js';

/**
 * Maximum calls of one job's hook. With the driver's backoff, this is enough to outlast write conflicts with other
 * hooks.
 */
const MAX_HOOK_CALLS = 20;
const HOOK_TIMEOUT_MS = 10_000;
/**
 * A longer timeout for sharded clusters: during a shard election, `mongos` blocks the hook's query instead of failing
 * it.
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

/** The calls and time that one job's hook has used, across all attempts of the transaction. */
interface HookCall {
  readonly job: JobDoc;
  calls: number;
  ms: number;
  failed?: { readonly error: unknown };
}

export class EndHooks {
  private readonly callsByJob = new Map<string, HookCall>();
  /** The hooks called in the current attempt of the transaction. */
  private called: HookCall[] = [];
  private readonly timeout_ms: number;

  constructor(
    private readonly clock: Clock,
    private readonly targets: Pick<JobTargetsRegistry, 'get'>,
    behindRouter: boolean,
  ) {
    this.timeout_ms = behindRouter ? SHARDED_HOOK_TIMEOUT_MS : HOOK_TIMEOUT_MS;
  }

  /** Call at the start of each attempt of the transaction. */
  begin(): void {
    this.called = [];
  }

  failed(): { job: JobDoc; error: unknown }[] {
    return [...this.callsByJob.values()].flatMap(({ job, failed }) => (failed ? [{ job, error: failed.error }] : []));
  }

  /** Calls each job's hook. Throws `OnEndFailed`, or a transient error that makes the driver retry the transaction. */
  async callAll(jobs: readonly JobDoc[], ended: Ended, tx: Tx): Promise<void> {
    const began = this.clock.monotonic();
    for (const job of jobs) {
      if (!this.targets.get(job.target)?.on_end) continue;
      const id = job._id.toHexString();
      const call: HookCall = this.callsByJob.get(id) ?? { job, calls: 0, ms: 0 };
      this.callsByJob.set(id, call);
      if (call.failed) continue;
      // The server aborts a transaction after a minute. This error makes a bulk action retry with fewer jobs instead.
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
    // The hook swallowed an error that aborted the transaction, so it counts as failed. If that error was a write
    // conflict, `inTransaction` throws the conflict instead and the driver retries.
    if (tx.failure) throw new OnEndFailed(call, tx.failure.error);
  }

  /**
   * Returns true if the transaction should be retried: with the same hook after a connection error in it, or without a
   * hook that failed. Returns false if no hook caused the error.
   */
  shouldRetry(error: unknown): boolean {
    if (isDatabaseFailure(error)) return false;
    if (error instanceof OnEndFailed) {
      const { call, cause } = error;
      // The broken connection may lead to our database or to a service that the hook calls. A retry shows which: if our
      // database is down, the write before the hook fails, and that is not an `OnEndFailed`.
      const canRetry = isCausedByUnavailableDatabase(cause) && call.calls < MAX_HOOK_CALLS && call.ms < this.timeout_ms;
      if (!canRetry) call.failed = { error: cause };
      return true;
    }
    // Do not blame the hooks for transient errors. Hooks have a timeout, so an expired transaction means that the
    // process stalled.
    const transient = [error, fieldOf(error, 'cause')].some(isTransient);
    if (this.called.length === 0 || transient || error instanceof RowLockedError) return false;
    for (const call of this.called) call.failed = { error };
    return true;
  }
}
