/**
 * Implements `ctx.complete`, which completes a job in the same transaction as the handler's own writes. If crash
 * recovery or an admin has changed the job first, the transaction is rolled back.
 *
 * If the database fails (see mark_database_errors.ts), the transaction is retried, because the handler has already done
 * its work. The retries stop when the run times out or is aborted.
 *
 * The response to a commit can be lost. If the retry then finds that this run no longer owns the job, there are two
 * possible causes: the commit succeeded, or another pod ended the job. So the handler gets a `CommitUnknownError`.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isDatabaseFailure } from '../../common/mark_database_errors.js';
import { ClaimLostError, CommitUnknownError, SidelaneError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { isCausedByUnavailableDatabase } from '../../common/mongo/database_unavailable.js';
import { ambientTx, outsideTransaction, type Tx } from '../../common/transactions/transaction.js';
import { HOST_COLLECTIONS, type HostCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { finishInTransaction } from '../store/outcome.store.js';
import type { RegisteredTarget } from '../targets/target_options.js';

const RETRY_DELAY_MS = 1_000;

/**
 * Maximum number of tries if the callback passed to `ctx.complete` throws connection errors. Database failures have no
 * such limit, but these errors may come from another service.
 */
const MAX_WORK_FAILURES = 3;

export interface CompletingRun {
  /** Returns true if the run has timed out or was aborted. */
  isOver(): boolean;
  /**
   * Called with true when the callback passed to `ctx.complete` starts, and with false whenever the engine starts
   * waiting for the database.
   */
  onWork(isWorking: boolean): void;
}

@Injectable()
export class Completion {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  async complete(
    target: RegisteredTarget,
    job: JobDoc,
    work: (tx: Tx) => Promise<unknown>,
    run: CompletingRun,
  ): Promise<void> {
    if (ambientTx()?.open) {
      throw new SidelaneError(
        'transaction_open',
        'ctx.complete opens its own transaction; call it outside any other transaction',
        'tx',
      );
    }
    const finish = async ({ session }: Tx): Promise<void> => {
      const now = this.clock.now();
      const keep = target.keep_done_ms === undefined ? undefined : { now, keep_done_ms: target.keep_done_ms };
      if ((await finishInTransaction(session, this.collections, job, keep)) === 'written') return;
      throw new ClaimLostError(
        `ctx.complete failed: this run no longer owns job ${job._id.toHexString()}, so nothing was written`,
      );
    };
    await this.commitWithRetry(finish, work, run);
  }

  private async commitWithRetry(
    finish: (tx: Tx) => Promise<void>,
    work: (tx: Tx) => Promise<unknown>,
    run: CompletingRun,
  ): Promise<void> {
    const finishAndWork = async (tx: Tx): Promise<void> => {
      run.onWork(false);
      await finish(tx);
      run.onWork(true);
      await work(tx);
      run.onWork(false);
    };
    let unknownCommit: CommitUnknownError | undefined;
    run.onWork(false); // the wait for a free connection is time spent on the database, not in the callback
    for (let workFailures = 0; ;) {
      try {
        return await outsideTransaction(() =>
          this.collections.inTransaction(finishAndWork, { conflicts_ms: Infinity }),
        );
      } catch (error) {
        if (error instanceof ClaimLostError && unknownCommit) throw unknownCommit;
        if (error instanceof CommitUnknownError) unknownCommit = error;
        const shouldRetry =
          isDatabaseFailure(error) || (isCausedByUnavailableDatabase(error) && ++workFailures < MAX_WORK_FAILURES);
        if (!shouldRetry) throw error;
        run.onWork(false);
        if (!run.isOver()) await new Promise<void>((resolve) => void this.clock.after(RETRY_DELAY_MS, resolve));
        if (run.isOver()) throw error;
      }
    }
  }
}
