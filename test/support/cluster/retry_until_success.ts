import { setTimeout as sleep } from 'node:timers/promises';

const INTERVAL_MS = 50;

/**
 * Retries `check` until it returns a value. Errors are retried too, because servers reject commands during elections.
 */
export async function poll<T>(what: string, check: () => Promise<T | false | undefined>, ms = 90_000): Promise<T> {
  let cause: unknown;
  for (const deadline = performance.now() + ms; performance.now() < deadline; await sleep(INTERVAL_MS)) {
    try {
      const value = await check();
      if (value) return value;
    } catch (error) {
      cause = error;
    }
  }
  throw new Error(`timed out after ${ms} ms waiting for ${what}`, { cause });
}
