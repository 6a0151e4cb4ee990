/**
 * `ctx.complete`: ends the row in the transaction in which its handler writes its results. If a takeover, a reclaim or
 * an admin has ended the row before, the fence matches nothing and none of the results are kept.
 *
 * After a database failure (error_origin.ts) the transaction is retried until the run is over: the handler has done its work, and
 * only our write is missing. If a commit's reply was lost and the row is gone after that, the handler gets the error of
 * that commit: nobody knows who ended the row.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isDatabaseFailure } from '../../common/error_origin.js';
import { ClaimLostError, CommitUnknownError, SidelaneError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { comesOfDatabaseAway } from '../../common/mongo/unavailable.js';
import { ambientTx, outsideTransaction, type Tx } from '../../common/transactions/transaction.js';
import { HOST_COLLECTIONS, type HostCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { finishIn } from '../store/outcome.store.js';
import type { RegisteredTarget } from '../targets/target_options.js';

const AGAIN_MS = 1_000;

/** Of errors out of `work`: they look the same when a connection to another service breaks. */
const MOST_FAULTS_OF_WORK = 3;

export interface CompletingRun {
  /** The run's time is up, or it was called off. */
  isOver(): boolean;
  /** Whether the handler is at work now; if not, the run waits for the database. */
  onWork(works: boolean): void;
}

@Injectable()
export class Completion {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  async complete(
    target: RegisteredTarget,
    row: JobDoc,
    work: (tx: Tx) => Promise<unknown>,
    run: CompletingRun,
  ): Promise<void> {
    if (ambientTx()?.open) {
      throw new SidelaneError(
        'transaction_open',
        'ctx.complete opens its own transaction: call it outside of yours',
        'tx',
      );
    }
    const finish = async ({ session }: Tx): Promise<void> => {
      const now = this.clock.now();
      const keep = target.keep_done_ms === undefined ? undefined : { now, keep_done_ms: target.keep_done_ms };
      if ((await finishIn(session, this.collections, row, keep)) === 'written') return;
      throw new ClaimLostError(`job ${row._id.toHexString()} is no longer this run's: nothing was written`);
    };
    await this.untilWritten(finish, work, run);
  }

  private async untilWritten(
    finish: (tx: Tx) => Promise<void>,
    work: (tx: Tx) => Promise<unknown>,
    run: CompletingRun,
  ): Promise<void> {
    const both = async (tx: Tx): Promise<void> => {
      run.onWork(false);
      await finish(tx);
      run.onWork(true);
      await work(tx);
      run.onWork(false);
    };
    let unknownCommit: CommitUnknownError | undefined;
    run.onWork(false); // there may not even be a free connection
    for (let faultsOfWork = 0; ;) {
      try {
        return await outsideTransaction(() => this.collections.inTransaction(both, { conflicts_ms: Infinity }));
      } catch (error) {
        if (error instanceof ClaimLostError && unknownCommit) throw unknownCommit;
        if (error instanceof CommitUnknownError) unknownCommit = error;
        const retries =
          isDatabaseFailure(error) || (comesOfDatabaseAway(error) && ++faultsOfWork < MOST_FAULTS_OF_WORK);
        if (!retries) throw error;
        run.onWork(false);
        if (!run.isOver()) await new Promise<void>((resolve) => void this.clock.after(AGAIN_MS, resolve));
        if (run.isOver()) throw error;
      }
    }
  }
}
