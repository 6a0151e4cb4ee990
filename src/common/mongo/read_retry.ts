/**
 * Retries reads with a short timeout, so that they do not hang on a shard's unresponsive primary. `mongos` does not
 * tell the client about an election and does not resend a pending read. With retries, the first attempt after the
 * election reaches the new primary.
 */
import { fieldOf } from '../errors.js';

const READ_ATTEMPT = { maxTimeMS: 2_000 } as const;
/**
 * The number of read attempts with the short timeout. Together they last longer than an election. If all of them time
 * out, the read may simply be slow, so one last attempt runs without the short timeout.
 */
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
