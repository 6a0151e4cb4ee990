/**
 * Waits for work until a deadline. The work itself goes on: to stop it is the caller's business. If it fails later, the
 * error is ignored.
 */
import type { Clock } from '../ports/clock.js';

export const LATE = Symbol('late');

/** What the work answers, or `LATE` when it has not settled within `ms`. Rejects as the work does. */
export async function unlessLate<T>(
  clock: Pick<Clock, 'after'>,
  ms: number,
  work: Promise<T>,
): Promise<T | typeof LATE> {
  let cancel = (): void => undefined;
  const late = new Promise<typeof LATE>((resolve) => {
    const timer = clock.after(ms, () => resolve(LATE));
    cancel = () => timer.cancel();
  });
  try {
    return await Promise.race([work, late]);
  } finally {
    cancel();
  }
}
