/** Circuit breaker rules: when to probe a paused target, and how to ramp up after it recovers. All times are in ms. */

export type Gate = 'allowed' | 'blocked' | 'probe';

export interface ProbeTimes {
  /** The earliest time for the next circuit-breaker probe. `Infinity` for an admin pause, which has no probes. */
  readonly probe_at: number;
  /** When the current permit to run a circuit-breaker probe expires. 0 if no pod holds the permit. */
  readonly probe_until: number;
}

/**
 * Returns which of the target's jobs may start:
 * - `allowed`: all, because the target is not paused.
 * - `blocked`: none.
 * - `probe`: one job, as the circuit breaker's trial run. Only one pod gets permission to run it.
 */
export function gateOf(pause: ProbeTimes | undefined, now: number): Gate {
  if (!pause) return 'allowed';
  return now >= nextProbeAt(pause) ? 'probe' : 'blocked';
}

export function nextProbeAt({ probe_at, probe_until }: ProbeTimes): number {
  return Math.max(probe_at, probe_until);
}

/** Caps the pause that a target can request, so that one bad Retry-After header cannot pause the target for days. */
const MAX_RETRY_AFTER_MS = 3_600_000;

/**
 * Returns how long to pause a target that is down. `retry_after_ms` comes from a handler's error and may be invalid.
 */
export function pauseDurationMs(probe_ms: number, retry_after_ms: unknown): number {
  const requestedMs = typeof retry_after_ms === 'number' && retry_after_ms > 0 ? retry_after_ms : 0;
  return Math.max(probe_ms, Math.min(Math.ceil(requestedMs), MAX_RETRY_AFTER_MS));
}

/**
 * Returns how long one pod has the exclusive right to probe a paused target. This is the probe interval or the maximum
 * duration of a fast-lane send, whichever is longer. A long-lane probe may take longer than that. A second probe then
 * runs concurrently, and the first result decides whether the pause ends.
 */
export function permitMs({ probe_ms, send_ms }: { probe_ms: number; send_ms: number }): number {
  return Math.max(probe_ms, send_ms);
}

/** Limits the concurrency of a target that has just recovered, because its full backlog could overload it again. */
export interface Ramp {
  readonly slots: number;
  /** Number of responses from the target since the concurrency limit (`slots`) last grew. */
  readonly responses: number;
  /** When the concurrency limit (`slots`) last grew. */
  readonly since: number;
}

export function startRamp(now: number): Ramp {
  return { slots: 1, responses: 0, since: now };
}

/**
 * Counts a response from a recovering target. Doubles the target's concurrency limit (`slots`) when the number of
 * responses reaches that limit.
 */
export function rampAfterResponse(ramp: Ramp, now: number): Ramp {
  const responses = ramp.responses + 1;
  return responses < ramp.slots ? { ...ramp, responses } : { slots: ramp.slots * 2, responses: 0, since: now };
}

/**
 * Doubles a recovering target's concurrency limit (`slots`) for each `period_ms` that passed without a new pause.
 * `rampAfterResponse` raises the limit too, but only when jobs finish. That is not enough if the target has slow jobs
 * or no jobs.
 */
export function rampAfterTime(ramp: Ramp, now: number, period_ms: number): Ramp {
  const periods = Math.floor((now - ramp.since) / period_ms);
  if (periods < 1) return ramp;
  return { slots: ramp.slots * 2 ** Math.min(periods, 30), responses: 0, since: ramp.since + periods * period_ms };
}

/**
 * Returns the batch size for a recovering target. Divides the current limit on running jobs (`slots`) among the batches
 * that may run concurrently.
 */
export function rampBatchSize(slots: number, target: { concurrency: number; max_in_flight: number }): number {
  return Math.min(target.max_in_flight, Math.max(1, Math.floor(slots / target.concurrency)));
}

/**
 * Orders the jobs that could be the circuit-breaker probe of a paused target. Jobs that may have caused the failure
 * come last.
 *
 * The list of the other jobs starts at a position that is derived from `token`. The token changes after each failed
 * probe, so different jobs get a turn. Otherwise two bad jobs could alternate as probes and keep the target paused.
 */
export function inProbeOrder<T>(jobs: readonly T[], isSuspect: (job: T) => boolean, token = ''): T[] {
  const others = jobs.filter((job) => !isSuspect(job));
  const first = Number.parseInt(token.slice(0, 8), 16) % others.length || 0;
  return [...others.slice(first), ...others.slice(0, first), ...jobs.filter(isSuspect)];
}
