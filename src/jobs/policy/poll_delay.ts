/** Computes how long a lane waits before it polls for due jobs again. */

/** Backs off by one step after each empty poll, up to the last step. */
export function idleDelayMs(emptyChecks: number, steps: readonly number[]): number {
  return steps[Math.min(emptyChecks, steps.length - 1)]!;
}

/** Minimum delay between polls, so that jobs that become due at almost the same time share one query. */
const MIN_WAIT_MS = 20;

export function untilDueMs(next: Date, now: Date): number {
  return Math.max(MIN_WAIT_MS, next.getTime() - now.getTime());
}
