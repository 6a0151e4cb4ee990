/** Decides what happens to a job whose pod crashed or stalled while running it. */
import { DeliveryMode } from '../jobs.types.js';

export type TakeoverVerdict =
  | { readonly do: 'dead'; readonly crashes: number; readonly reason: string }
  | { readonly do: 'count'; readonly crashes: number };

/**
 * A job that was running during this many pod crashes is a suspected poison job. Suspected jobs run one at a time.
 * Otherwise a harmless job that always runs together with a poison job would be blamed for the same crashes, and would
 * also become DEAD.
 */
export const SUSPECT_CRASHES = 2;

/** If this many pods have crashed while running a job's `on_end` hook, the job is finalized without the hook. */
export const MAX_ON_END_TRIES = 3;

export const TAKEN_OVER = 'in flight when its partition was taken over';

/**
 * Fast lane: decides whether a job runs again or becomes DEAD after another pod takes over its partition. Applies only
 * to the jobs that the previous owner may have been sending.
 */
export function decideAfterTakeover(mode: DeliveryMode, crashes: number, maxCrashes: number): TakeoverVerdict {
  const counted = crashes + 1;
  // The job may have been sent before the crash, so an at-most-once job must not be sent again.
  if (mode === DeliveryMode.atMostOnce) return { do: 'dead', crashes: counted, reason: TAKEN_OVER };
  if (counted < maxCrashes) return { do: 'count', crashes: counted };
  return {
    do: 'dead',
    crashes: counted,
    reason: `${TAKEN_OVER} (crash ${counted}); the job may be crashing its pods`,
  };
}

export type ReclaimVerdict =
  | { readonly do: 'dead'; readonly crashes: number; readonly reason: string }
  | { readonly do: 'count'; readonly crashes: number; readonly reason: string };

export const LEASE_EXPIRED = 'its lease expired while it ran';

interface LastRun {
  readonly crashes: number;
  readonly started_at?: Date;
  readonly interrupted_at?: Date;
}

/**
 * If the claim expired because its pod shut down during this run, returns the decision to run the job again without
 * counting a crash. Otherwise returns `undefined`.
 */
export function decideAfterShutdown({ crashes, started_at, interrupted_at }: LastRun): ReclaimVerdict | undefined {
  // If the shutdown (`interrupted_at`) came before this run started, it interrupted an earlier run.
  if (!started_at || !interrupted_at || interrupted_at <= started_at) return undefined;
  return { do: 'count', crashes, reason: 'its pod stopped while it ran' };
}

/** Long lane: decides whether a job whose claim expired runs again or becomes DEAD. */
export function decideAfterExpiry(mode: DeliveryMode, crashes: number, maxCrashes: number): ReclaimVerdict {
  const counted = crashes + 1;
  // The handler may have done its work before the crash, so an at-most-once job must not run again.
  if (mode === DeliveryMode.atMostOnce) return { do: 'dead', crashes: counted, reason: LEASE_EXPIRED };
  if (counted < maxCrashes) return { do: 'count', crashes: counted, reason: LEASE_EXPIRED };
  return {
    do: 'dead',
    crashes: counted,
    reason: `${LEASE_EXPIRED} (crash ${counted}); the job may be crashing its pods`,
  };
}
