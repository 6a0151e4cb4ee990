/**
 * Keeps reads from waiting for a frozen shard primary. `mongos` hides the election and does not resend a pending read. So each
 * attempt has a short timeout, and the first attempt after the election reaches the new primary.
 */
import { fieldOf } from '../errors.js';

const READ_ATTEMPT = { maxTimeMS: 2_000 } as const;
/** These attempts together outlast an election. After them, a slow read gets one attempt without the short timeout. */
const SHORT_ATTEMPTS = 12;
const MAX_TIME_EXPIRED = 50;

export async function retryRead<T>(read: (timeout?: typeof READ_ATTEMPT) => Promise<T>): Promise<T> {
  for (let attempt = 0; attempt < SHORT_ATTEMPTS; attempt++) {
    try {
      return await read(READ_ATTEMPT);
    } catch (error) {
      if (fieldOf(error, 'code') !== MAX_TIME_EXPIRED) throw error;
    }
  }
  return read();
}
