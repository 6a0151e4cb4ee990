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
  /**
   * Set if an earlier job with the same ordering key blocks this job. The value is `'key'` if the earlier job is
   * waiting, and `'dead'` if it is DEAD.
   */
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

/** Returns the wait reason of a job that is not due yet, and that no earlier job with the same ordering key blocks. */
export function delayReason({
  attempts,
  crashes,
  run_at,
  next_run_at,
  retried_at,
  last_error,
}: RetryState): Api.WaitReason {
  // Exclude jobs that an admin retried (`retried_at`), because a throttled bulk retry also sets a future `run_at`.
  if (next_run_at <= run_at && !retried_at) return 'scheduled';
  // If the target was unreachable, the job has a `last_error` although no attempt was counted.
  const failed = attempts > 0 || last_error !== undefined;
  // Two other delays also count as `retry`. A job that was running during several pod crashes is delayed, so that such
  // jobs run one at a time. A job that an admin retried is delayed if the bulk retry was throttled.
  return failed || crashes >= SUSPECT_CRASHES || retried_at ? 'retry' : 'rate_limited';
}
