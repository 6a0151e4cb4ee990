/**
 * Translates MongoDB's errors about transaction size and lifetime into `TransactionLimitError`.
 *
 * The server reports an expired transaction as a transient error. So the driver retries the transaction for up to two
 * minutes, and only the last error is translated. The retries are useful: if the transaction expired only because the
 * process stalled, a retry can succeed.
 */
import { fieldOf, TransactionLimitError } from '../errors.js';

/** Default of the server's `transactionLifetimeLimitSeconds`. */
const LIFETIME_MS = 60_000;
const NO_SUCH_TRANSACTION = 251;

/**
 * Returns a `TransactionLimitError` if the transaction was too large or open too long. Otherwise returns `error`.
 * `ageMs` is how long the transaction's last attempt was open.
 */
export function translateLimitError(error: unknown, ageMs: number): unknown {
  if (String(fieldOf(error, 'codeName')).startsWith('TransactionTooLarge')) {
    const message = 'the transaction is too large for MongoDB: split its work into several transactions';
    return new TransactionLimitError('transaction_too_large', message, undefined, { cause: error });
  }
  if (ageMs < LIFETIME_MS || fieldOf(error, 'code') !== NO_SUCH_TRANSACTION) return error;
  const message = `the transaction was open for ${Math.round(ageMs / 1_000)} s, and MongoDB aborts transactions after ${LIFETIME_MS / 1_000} s (transactionLifetimeLimitSeconds): do slow work before the transaction, or in a separate job`;
  return new TransactionLimitError('transaction_too_long', message, undefined, { cause: error });
}
