/** Which transaction a call of business code joins, and how the engine writes in it. */
import { errorText, fieldOf, InvalidInputError, TransactionEndedError } from '../errors.js';
import { joinedTransaction, namedTransaction } from './host_transactions.js';
import { queueInTransaction, Tx, type ForeignTx } from './transaction.js';

/** `undefined` joins the transaction that the call runs in, if there is one; `null` stays outside of it on purpose. */
export type TxArgument = Tx | ForeignTx | null | undefined;

/** The transaction that a call joins. Throws `transaction_ended` for one that is over. */
export function openTransaction(tx: TxArgument): Tx | ForeignTx | undefined {
  if (tx === null) return undefined;
  if (tx && !('session' in tx)) throw new InvalidInputError('invalid_options', 'tx: expected { session }', 'tx');
  // A helper's optional session, or `doc.$session()` of a document that is saved without one: no transaction was given.
  const chosen = tx?.session ? namedTransaction(tx) : joinedTransaction();
  if (chosen instanceof Tx) chosen.assertOpen();
  else if (chosen && !chosen.session.inTransaction()) throw new TransactionEndedError();
  return chosen;
}

/** A transaction with a failed write must not commit, even if the caller swallows the error. */
export async function inSession<T>(tx: Tx | ForeignTx, operation: () => Promise<T>): Promise<T> {
  try {
    return await queueInTransaction(tx, operation);
  } catch (thrown) {
    const error = isOfAnotherClient(thrown) ? otherConnection(thrown) : thrown;
    if (tx instanceof Tx) tx.failWith(error);
    throw error;
  }
}

/** The driver has no code for it, and its "ClientSession must be from the same MongoClient" helps nobody. */
function isOfAnotherClient(error: unknown): boolean {
  return fieldOf(error, 'name') === 'MongoInvalidArgumentError' && errorText(error).includes('same MongoClient');
}

function otherConnection(cause: unknown): InvalidInputError {
  return new InvalidInputError(
    'other_connection',
    'this transaction is on another Mongoose connection than the engine, and jobs cannot join it. Let the engine run on that one: JobsModule.forRoot({ connectionName }). Or enqueue outside of the transaction, on purpose, with `tx: null`',
    'tx',
    { cause },
  );
}
