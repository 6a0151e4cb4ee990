/** Timeouts for promises. A timeout does not cancel the work, and a rejection after the timeout is ignored. */
import type { Clock } from '../ports/clock.js';

type Timers = Pick<Clock, 'after'>;

export const TIMED_OUT = Symbol('timed out');

/** Settles like `work`, or resolves to `TIMED_OUT` after `ms`. */
export async function withTimeout<T>(timers: Timers, ms: number, work: Promise<T>): Promise<T | typeof TIMED_OUT> {
  let cancel = (): void => undefined;
  const timeout = new Promise<typeof TIMED_OUT>((resolve) => {
    const timer = timers.after(ms, () => resolve(TIMED_OUT));
    cancel = () => timer.cancel();
  });
  try {
    return await Promise.race([work, timeout]);
  } finally {
    cancel();
  }
}

/**
 * Resolves to true if `work` resolves within `ms`, and to false if it is still running. Rejects if `work` rejects
 * within `ms`.
 */
export async function settlesWithin(timers: Timers, ms: number, work: Promise<unknown>): Promise<boolean> {
  return (await withTimeout(timers, ms, work)) !== TIMED_OUT;
}

/** Settles like `work`, or rejects with the result of `createError` after `ms`. */
export async function rejectOnTimeout<T>(
  timers: Timers,
  ms: number,
  work: Promise<T>,
  createError: (ms: number) => Error,
): Promise<T> {
  const result = await withTimeout(timers, ms, work);
  if (result === TIMED_OUT) throw createError(ms);
  return result;
}
