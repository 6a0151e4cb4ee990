/**
 * Classifies MongoDB errors by their fields. `instanceof` would fail if the application uses another copy of the
 * driver.
 */
import { fieldOf } from '../errors.js';

const DUPLICATE_KEY = 11000;

interface ServerError {
  code?: unknown;
  message?: string;
  writeErrors?: unknown;
  addErrorLabel?(label: string): void;
  hasErrorLabel?(label: string): boolean;
}

const TRANSIENT = 'TransientTransactionError';

/** Whether all write errors in `error` are duplicate key errors. If `index` is given, all must be on that index. */
export function isDuplicateKey(error: unknown, index?: string): boolean {
  const writeErrors = writeErrorsOf(error);
  const messages =
    writeErrors.length > 0
      ? writeErrors.map((writeError) => writeError.message)
      : [(error as ServerError | null)?.message ?? ''];
  if ((error as ServerError | null)?.code !== DUPLICATE_KEY) return false;
  if (writeErrors.some((writeError) => writeError.code !== DUPLICATE_KEY)) return false;
  return index === undefined || messages.every((message) => message.includes(index));
}

/** Returns the individual errors of a bulk write. `index` is the position of the failed operation. */
export function writeErrorsOf(error: unknown): { index: number; code: number; message: string }[] {
  const raw = (error as ServerError | null)?.writeErrors;
  const list: unknown[] = Array.isArray(raw) ? raw : raw ? [raw] : [];
  return list.map((item) => {
    const writeError = item as { index: number; code: number; errmsg?: string };
    return { index: writeError.index, code: writeError.code, message: writeError.errmsg ?? '' };
  });
}

/**
 * Labels the error as transient, which makes the driver retry the transaction. The retry uses a new snapshot, so it
 * sees any conflicting write that has committed meanwhile.
 */
export function labelTransient(error: unknown): void {
  (error as ServerError).addErrorLabel?.(TRANSIENT);
}

/** Whether the driver retries the transaction after this error. */
export const isTransient = (error: unknown): boolean => hasLabel(error, TRANSIENT);

/** Whether the transaction may have committed despite this error. */
export const isCommitUnknown = (error: unknown): boolean => hasLabel(error, 'UnknownTransactionCommitResult');

function hasLabel(error: unknown, label: string): boolean {
  if (typeof fieldOf(error, 'hasErrorLabel') !== 'function') return false;
  return (error as Required<ServerError>).hasErrorLabel(label);
}
