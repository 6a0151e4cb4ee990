/** Finds the transaction that an API call such as `enqueue` joins, and runs the engine's writes in it. */
import { errorText, fieldOf, InvalidInputError, TransactionEndedError } from '../errors.js';
import { resolveImplicitTransaction, resolveExplicitTransaction } from './track_application_transactions.js';
import { queueInTransaction, Tx, type ForeignTx } from './transaction.js';

/**
 * The transaction in which a call writes.
 * - A `Tx` or `{ session }`: that transaction.
 * - `undefined`: the transaction that the calling code runs in, if there is one.
 * - `null`: no transaction, even if the calling code runs in one.
 */
export type TxArgument = Tx | ForeignTx | null | undefined;

/** Returns the transaction that a call joins, if any. Throws `transaction_ended` if that transaction has ended. */
export function resolveTransaction(tx: TxArgument): Tx | ForeignTx | undefined {
  if (tx === null) return undefined;
  if (tx && !('session' in tx)) throw new InvalidInputError('invalid_options', 'tx: expected { session }', 'tx');
  // Treat a `tx` whose `session` is null or undefined as if no `tx` was passed. Such a session can come from an
  // optional parameter or from `doc.$session()`.
  const chosen = tx?.session ? resolveExplicitTransaction(tx) : resolveImplicitTransaction();
  if (chosen instanceof Tx) chosen.assertOpen();
  else if (chosen && !chosen.session.inTransaction()) throw new TransactionEndedError();
  return chosen;
}

/**
 * Runs `operation` in the transaction. If `tx` comes from `inTransaction`, a failed operation aborts the transaction,
 * even if the caller catches the error.
 */
export async function inSession<T>(tx: Tx | ForeignTx, operation: () => Promise<T>): Promise<T> {
  try {
    return await queueInTransaction(tx, operation);
  } catch (thrown) {
    const error = isWrongClientError(thrown) ? otherConnectionError(thrown) : thrown;
    if (tx instanceof Tx) tx.failWith(error);
    throw error;
  }
}

/**
 * Matches the driver's "ClientSession must be from the same MongoClient" by its message, because it has no error code.
 */
function isWrongClientError(error: unknown): boolean {
  return fieldOf(error, 'name') === 'MongoInvalidArgumentError' && errorText(error).includes('same MongoClient');
}

function otherConnectionError(cause: unknown): InvalidInputError {
  return new InvalidInputError(
    'other_connection',
    'jobs cannot join this transaction, because the engine uses another Mongoose connection. Run the engine on the same connection with JobsModule.forRoot({ connectionName }), or pass `tx: null` to enqueue outside of the transaction',
    'tx',
    { cause },
  );
}
