/**
 * Runs a read with a short timeout, and retries it after each timeout. Without this, the read would hang if a shard's
 * primary stopped responding: `mongos` does not report an election to the client, and does not resend a pending read.
 * The first retry after the election reaches the new primary.
 */
import { fieldOf } from '../errors.js';

const READ_ATTEMPT = { maxTimeMS: 2_000 } as const;
/**
 * How many attempts use the short timeout in `READ_ATTEMPT`. Together they last longer than an election. If all of them
 * time out, the query may simply be slow, so one last attempt runs without that timeout.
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
