/** Pure functions that determine why a waiting job is not running. */
import type * as Api from '../contract/index.js';
import { SUSPECT_CRASHES } from '../../jobs/policy/crash_recovery.js';

export interface RetryState {
  readonly attempts: number;
  readonly crashes: number;
  readonly run_at: Date;
  readonly next_run_at: Date;
  readonly retried_at?: Date | undefined;
  readonly last_error?: string | undefined;
}

export interface WaitContext {
  readonly now: Date;
  readonly served: boolean;
  readonly paused: boolean;
  /** Set if an earlier job with the same key blocks this job: `key` if that job is waiting, `dead` if it is DEAD. */
  readonly behind?: 'key' | 'dead' | undefined;
  readonly full: boolean;
}

/** Returns the wait reason that applies regardless of a job's own state: no pod serves the target, or it is paused. */
export function sharedWaitReason({
  served,
  paused,
}: Pick<WaitContext, 'served' | 'paused'>): Api.WaitReason | undefined {
  if (!served) return 'no_owner';
  return paused ? 'target_paused' : undefined;
}

export function waitReason(job: RetryState, { now, served, paused, behind, full }: WaitContext): Api.WaitReason {
  const shared = sharedWaitReason({ served, paused });
  if (shared) return shared;
  if (behind) return `behind_${behind}`;
  if (job.next_run_at > now) return delayReason(job);
  return full ? 'max_running' : 'due';
}

/** Returns the wait reason of a job that is first in its key but not due yet. */
export function delayReason({
  attempts,
  crashes,
  run_at,
  next_run_at,
  retried_at,
  last_error,
}: RetryState): Api.WaitReason {
  if (next_run_at <= run_at && !retried_at) return 'scheduled'; // a throttled bulk retry also sets `run_at`
  const failed = attempts > 0 || last_error !== undefined; // an unreachable target sets an error but uses no attempt
  // Suspected poison jobs are delayed to run one at a time, and a bulk retry can be throttled. Both count as `retry`.
  return failed || crashes >= SUSPECT_CRASHES || retried_at ? 'retry' : 'rate_limited';
}
