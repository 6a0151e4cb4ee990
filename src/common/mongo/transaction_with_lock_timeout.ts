/** The transactions that the engine starts itself, on the application's connection. */
import type { Connection } from 'mongoose';
import { isDatabaseFailure, markDatabaseFailure } from '../mark_database_errors.js';
import { ClaimLostError, fieldOf, RowLockedError, TransactionInterruptedError } from '../errors.js';
import { systemTime } from '../ports/clock.js';
import type { CausalClock } from './causal_consistency.js';
import { PrimaryWatch } from './primary_change_detector.js';
import { inTransaction, type Tx } from '../transactions/transaction.js';

/**
 * Like `inTransaction`, but throws `RowLockedError` if another transaction locks a document for longer than
 * `conflicts_ms`. Without this limit, the driver would retry for two minutes.
 *
 * If the client loses its primary during the transaction, any error from `work` is reported as a database failure, not
 * as an application error. `work` can contain the application's own queries, and the engine cannot recognize the errors
 * that they throw during a failover.
 */
export type EngineTransaction = <T>(
  work: (tx: Tx) => Promise<T>,
  options?: { readonly conflicts_ms: number },
) => Promise<T>;

/**
 * How long a transaction is retried after write conflicts, by default. This is long enough to succeed on a document
 * that other transactions update frequently.
 */
const CONFLICTS_MS = 10_000;
const WRITE_CONFLICT = 112;

export function engineTransaction(connection: Connection, clock: CausalClock, timeout_ms: number): EngineTransaction {
  const primary = PrimaryWatch.of(connection.getClient());
  return async (work, { conflicts_ms } = { conflicts_ms: CONFLICTS_MS }) => {
    const { interruptions } = primary;
    const attempt = limitConflicts(conflicts_ms, (tx) => {
      clock.beforeWrite(tx.session);
      tx.afterCommit(() => clock.observe(tx.session));
      return work(tx);
    });
    try {
      return await inTransaction(connection, attempt, { endsWithinMs: timeout_ms });
    } catch (error) {
      const hasKnownCause = error instanceof ClaimLostError || isDatabaseFailure(error);
      if (hasKnownCause || primary.interruptions === interruptions) throw error;
      throw markDatabaseFailure(new TransactionInterruptedError({ cause: error }));
    }
  };
}

function limitConflicts<T>(ms: number, work: (tx: Tx) => Promise<T>): (tx: Tx) => Promise<T> {
  const started = systemTime.monotonic();
  let conflict: unknown;
  return async (tx) => {
    if (conflict && systemTime.monotonic() - started > ms) throw new RowLockedError('a document', { cause: conflict });
    conflict = undefined;
    try {
      return await work(tx);
    } catch (error) {
      if (fieldOf(error, 'code') === WRITE_CONFLICT) conflict = error;
      throw error;
    }
  };
}
