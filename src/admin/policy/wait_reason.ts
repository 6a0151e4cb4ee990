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

/** Returns the wait reason that does not depend on the job itself: no pod runs the target, or the target is paused. */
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

/**
 * Returns why a job is not due yet. Assumes that the job is not waiting for an earlier job with the same ordering key.
 */
export function delayReason({
  attempts,
  crashes,
  run_at,
  next_run_at,
  retried_at,
  last_error,
}: RetryState): Api.WaitReason {
  // A future `run_at` normally means that the job was enqueued with a delay. But a throttled bulk retry also sets
  // `run_at`, so a job that an admin retried (`retried_at`) is never reported as `scheduled`.
  if (next_run_at <= run_at && !retried_at) return 'scheduled';
  // If the target was unreachable, the job has a `last_error` although no attempt was counted.
  const failed = attempts > 0 || last_error !== undefined;
  // The reason is also `retry` in two cases where the job has no recorded failure:
  // - The job was running during several pod crashes. The engine delays such jobs, so that they run one at a time.
  // - An admin retried the job, and the bulk retry was throttled.
  return failed || crashes >= SUSPECT_CRASHES || retried_at ? 'retry' : 'rate_limited';
}
