/** Computes how long a lane waits before it polls for due jobs again. */

/**
 * Returns the delay before the next poll. After each poll that finds no jobs, the lane uses the next value in `steps`.
 * The last value repeats.
 */
export function idleDelayMs(emptyChecks: number, steps: readonly number[]): number {
  return steps[Math.min(emptyChecks, steps.length - 1)]!;
}

/** Minimum delay between polls, so that jobs that become due at almost the same time share one query. */
const MIN_WAIT_MS = 20;

export function untilDueMs(next: Date, now: Date): number {
  return Math.max(MIN_WAIT_MS, next.getTime() - now.getTime());
}
