/**
 * Limits that the database sets to a transaction. It reports them in words of its own, and one that was open for too long
 * like a passing conflict: the driver runs the work again for up to two minutes, which helps a process that had stood
 * still, and then throws what it was told last.
 */
import { fieldOf, TransactionLimitError } from '../errors.js';

/** Default of the server's `transactionLifetimeLimitSeconds`. */
const LIFETIME_MS = 60_000;
const NO_SUCH_TRANSACTION = 251;

/** What to throw in place of `error`, which ended a transaction whose last attempt was of this age. */
export function limitMet(error: unknown, ageMs: number): unknown {
  if (String(fieldOf(error, 'codeName')).startsWith('TransactionTooLarge')) {
    const message = 'the transaction holds more than the database takes in one: divide its work into several';
    return new TransactionLimitError('transaction_too_large', message, undefined, { cause: error });
  }
  if (ageMs < LIFETIME_MS || fieldOf(error, 'code') !== NO_SUCH_TRANSACTION) return error;
  const message = `the transaction was open for ${Math.round(ageMs / 1_000)} s, and the database ends one after ${LIFETIME_MS / 1_000} s (transactionLifetimeLimitSeconds): do slow work before it, or in a job of its own`;
  return new TransactionLimitError('transaction_too_long', message, undefined, { cause: error });
}
