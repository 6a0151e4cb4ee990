/** Why a waiting job does not run at this moment. Pure. */
import { SUSPECT_CRASHES } from '../../jobs/policy/crashes.js';

export const WAIT_REASONS = [
  /** Nothing holds it up: it starts when it is its turn. */
  'due',
  /** It failed, or lost its pods, and is tried again later. */
  'retry',
  /** Its caller asked for a later start. */
  'scheduled',
  /** Its rate limit was used up. */
  'rate_limited',
  'target_paused',
  /** Another job of its key comes first. */
  'behind_key',
  /** One of its key went DEAD, and its target lets none pass it (`after_dead: 'block'`). */
  'behind_dead',
  /** As many jobs of its code run as its target allows. */
  'max_running',
  /** No live pod knows its target, or owns its partition. */
  'no_owner',
] as const;
export type WaitReason = (typeof WAIT_REASONS)[number];

export interface Waiting {
  readonly attempts: number;
  readonly crashes: number;
  readonly run_at: Date;
  readonly next_run_at: Date;
  readonly retried_at?: Date | undefined;
  readonly last_error?: string | undefined;
}

export interface Surroundings {
  readonly now: Date;
  readonly served: boolean;
  readonly paused: boolean;
  /** What comes before it: a job of its key that waits, or one that is DEAD. */
  readonly behind?: 'key' | 'dead' | undefined;
  readonly full: boolean;
}

/** What holds up all jobs of a place, whatever they are. */
export function heldTogether({ served, paused }: Pick<Surroundings, 'served' | 'paused'>): WaitReason | undefined {
  if (!served) return 'no_owner';
  return paused ? 'target_paused' : undefined;
}

export function waitReason(job: Waiting, { now, served, paused, behind, full }: Surroundings): WaitReason {
  const together = heldTogether({ served, paused });
  if (together) return together;
  if (behind) return `behind_${behind}`;
  if (job.next_run_at > now) return whyLater(job);
  return full ? 'max_running' : 'due';
}

/** Of a job that comes due later, and is the first of its key. */
export function whyLater({ attempts, crashes, run_at, next_run_at, retried_at, last_error }: Waiting): WaitReason {
  if (next_run_at <= run_at && !retried_at) return 'scheduled'; // a retry at a pace asks for a time as well
  // Of rows that have lost several pods one runs at a time. An admin may bring many back at a certain pace.
  const failed = attempts > 0 || last_error !== undefined; // a run that reached nobody spends no attempt
  return failed || crashes >= SUSPECT_CRASHES || retried_at ? 'retry' : 'rate_limited';
}
