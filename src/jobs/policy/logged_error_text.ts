/** Truncates error messages for logs and spans, because handlers may put payload data in their errors. */
import { truncateText, errorText } from '../../common/errors.js';

const MAX_CHARS = 200;

export const logText = (error: unknown): string => truncateText(errorText(error), MAX_CHARS);
