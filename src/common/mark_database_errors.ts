/**
 * Records which errors were thrown by the engine's own database calls. If such an error propagates through a handler or
 * hook, it must not count as a failure of that handler or hook.
 *
 * An error's name and code do not show where the error came from. Names and codes differ between drivers, Mongoose and
 * hosted clusters. Also, a socket error from MongoDB looks the same as a socket error from any other service.
 */
import { fieldOf, InvalidInputError } from './errors.js';

const MAX_CAUSES = 10;
const NO_SUCH_TRANSACTION = 251;

const databaseFailures = new WeakSet<object>();

/**
 * Records `error` as a database failure and returns it. The error is not recorded if it means that the caller's
 * transaction was too large, was open too long, or was already aborted.
 */
export function markDatabaseFailure<E>(error: E): E {
  if (typeof error === 'object' && error !== null && !isTransactionMisuse(error)) databaseFailures.add(error);
  return error;
}

/** Whether `markDatabaseFailure` recorded this error or one of its causes. */
export function isDatabaseFailure(error: unknown): boolean {
  let current = error;
  for (let depth = 0; depth < MAX_CAUSES && typeof current === 'object' && current !== null; depth++) {
    if (fieldOf(current, 'name') === InvalidInputError.name) return false;
    if (databaseFailures.has(current)) return true;
    current = fieldOf(current, 'cause');
  }
  return false;
}

/**
 * Whether the caller's transaction was too large, was open too long, or was used after an abort. A retry cannot help.
 */
function isTransactionMisuse(error: object): boolean {
  return (
    fieldOf(error, 'code') === NO_SUCH_TRANSACTION ||
    String(fieldOf(error, 'codeName')).startsWith('TransactionTooLarge')
  );
}
