/** Calls the `on_end` hooks of the rows that one piece of work ends, and finds out who is at fault when it fails. */
import { isDatabaseFailure } from '../../common/error_origin.js';
import { fieldOf, RowLockedError } from '../../common/errors.js';
import type { Clock } from '../../common/ports/clock.js';
import { comesOfDatabaseAway } from '../../common/mongo/unavailable.js';
import type { Tx } from '../../common/transactions/transaction.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { isTransient } from '../../common/mongo/write_errors.js';
import { toJobEnd, type Ended } from '../policy/job_end.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { toJob } from './job_runner.js';

/** Enough to get through write conflicts with the hooks of other rows: the driver waits longer before each new try. */
const MOST_CALLS = 20;
const MOST_MS = 10_000;
/** `mongos` hides the election of a shard, and holds a hook's query until it is over. */
const MOST_MS_BEHIND_ROUTER = 30_000;

class OnEndFailed extends Error {
  constructor(
    readonly call: HookCall,
    cause: unknown,
  ) {
    super('on_end failed', { cause });
  }
}

/** What one row's hook has used, over all attempts of its transaction. */
interface HookCall {
  readonly row: JobDoc;
  calls: number;
  ms: number;
  failed?: { readonly error: unknown };
}

export class EndHooks {
  private readonly ofRow = new Map<string, HookCall>();
  /** Those of this attempt. */
  private called: HookCall[] = [];
  private readonly timeout_ms: number;

  constructor(
    private readonly clock: Clock,
    private readonly targets: Pick<JobTargetsRegistry, 'get'>,
    behindRouter: boolean,
  ) {
    this.timeout_ms = behindRouter ? MOST_MS_BEHIND_ROUTER : MOST_MS;
  }

  /** A new attempt of the transaction begins. */
  begin(): void {
    this.called = [];
  }

  failed(): { row: JobDoc; error: unknown }[] {
    return [...this.ofRow.values()].flatMap(({ row, failed }) => (failed ? [{ row, error: failed.error }] : []));
  }

  /** Throws `OnEndFailed`, or the error that makes the driver run the whole transaction again. */
  async tell(rows: readonly JobDoc[], ended: Ended, tx: Tx): Promise<void> {
    const began = this.clock.monotonic();
    for (const row of rows) {
      if (!this.targets.get(row.target)?.on_end) continue;
      const id = row._id.toHexString();
      const call = this.ofRow.get(id) ?? { row, calls: 0, ms: 0 };
      this.ofRow.set(id, call);
      if (call.failed) continue;
      // A bulk action then goes on with fewer rows at a time: the server aborts what takes a minute.
      if (this.called.length > 0 && this.clock.monotonic() - began > MOST_MS)
        throw new RowLockedError('too many hooks');
      await this.call(call, ended, tx);
    }
  }

  private async call(call: HookCall, ended: Ended, tx: Tx): Promise<void> {
    const { row } = call;
    if (call.calls >= MOST_CALLS) {
      throw new OnEndFailed(call, new Error(`the transaction of on_end was aborted ${call.calls} times`));
    }
    call.calls++;
    this.called.push(call);
    const began = this.clock.monotonic();
    let cameBack: boolean;
    try {
      const hook = this.targets.get(row.target)!;
      const work = (async () => hook.on_end!(toJob(row), toJobEnd(ended, row), tx))();
      cameBack = await settlesWithin(this.clock, Math.max(0, this.timeout_ms - call.ms), work);
    } catch (error) {
      // Write conflicts are thrown as they are: the driver then runs the whole transaction again.
      throw isTransient(error) ? error : new OnEndFailed(call, error);
    } finally {
      call.ms += this.clock.monotonic() - began;
    }
    if (!cameBack) throw new OnEndFailed(call, new Error(`on_end did not come back within ${this.timeout_ms} ms`));
    // The hook caught an error that had aborted the transaction, so the hook is at fault. (If that error was a write
    // conflict, `inTransaction` throws the conflict instead, and the driver tries again.)
    if (tx.doomedBy) throw new OnEndFailed(call, tx.doomedBy.error);
  }

  /**
   * Whether to run the transaction again after this error: because a connection broke in a hook, or without the hook
   * whose fault it was. Otherwise it is not the hooks' fault.
   */
  mayGoOn(error: unknown): boolean {
    if (isDatabaseFailure(error)) return false;
    if (error instanceof OnEndFailed) {
      const { call, cause } = error;
      // The connection may be that of our database, or of a service that the hook calls. Try again: if it is our
      // database, the write before the hook fails next time, which is no `OnEndFailed`.
      const again = comesOfDatabaseAway(cause) && call.calls < MOST_CALLS && call.ms < this.timeout_ms;
      if (!again) call.failed = { error: cause };
      return true;
    }
    // A hook has 10 s: a transaction that was open for too long is that of a process that stood still.
    const passing = [error, fieldOf(error, 'cause')].some(isTransient);
    if (this.called.length === 0 || passing || error instanceof RowLockedError) return false;
    for (const call of this.called) call.failed = { error };
    return true;
  }
}
