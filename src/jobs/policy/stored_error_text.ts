/** Truncates error messages before they are stored, so that an outcome is never too large to write. */
import { truncateText, errorText } from '../../common/errors.js';

export const LAST_ERROR_CHARS = 2000;
const HISTORY_ERROR_CHARS = 500;

export const lastErrorText = (error: unknown): string => toStoredText(error, LAST_ERROR_CHARS);
export const historyErrorText = (error: unknown): string => toStoredText(error, HISTORY_ERROR_CHARS);

const toStoredText = (error: unknown, chars: number): string =>
  truncateText(errorText(error).replaceAll('\0', ''), chars);
