/**
 * Records which errors came out of the engine's own calls to the database. When such an error passes through a handler or a
 * hook, it is not the failure of that code. Its name and code do not tell: drivers, Mongoose and hosted clusters all have
 * their own, and a socket to another service breaks with the same error as a socket to MongoDB.
 */
import { fieldOf, InvalidInputError } from './errors.js';

const MAX_CAUSES = 10;
const NO_SUCH_TRANSACTION = 251;

const databaseFailures = new WeakSet<object>();

/** Returns the same error. */
export function markDatabaseFailure<E>(error: E): E {
  if (typeof error === 'object' && error !== null && !isTransactionMisuse(error)) databaseFailures.add(error);
  return error;
}

/** Also looks at the error's causes. */
export function isDatabaseFailure(error: unknown): boolean {
  let at = error;
  for (let depth = 0; depth < MAX_CAUSES && typeof at === 'object' && at !== null; depth++) {
    if (fieldOf(at, 'name') === InvalidInputError.name) return false;
    if (databaseFailures.has(at)) return true;
    at = fieldOf(at, 'cause');
  }
  return false;
}

/** The caller made its transaction too large or too long, or went on after an error had aborted it. No retry helps. */
function isTransactionMisuse(error: object): boolean {
  return (
    fieldOf(error, 'code') === NO_SUCH_TRANSACTION ||
    String(fieldOf(error, 'codeName')).startsWith('TransactionTooLarge')
  );
}
