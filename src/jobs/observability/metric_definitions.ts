/**
 * Defines all engine metrics. Tests check `docs/metrics.md`, the dashboard and the alert rules against this table.
 * Every label must have a bounded set of values, so never use an ordering key, an id, a job type (`code`) or an error
 * message as a label value.
 */
export interface MetricSpec {
  readonly name: string;
  readonly kind: 'counter' | 'gauge' | 'histogram';
  readonly help: string;
  readonly labels: readonly string[];
}

const counter = (name: string, help: string, ...labels: string[]): MetricSpec => ({
  name: `sidelane_${name}_total`,
  kind: 'counter',
  help,
  labels,
});
const gauge = (name: string, help: string, ...labels: string[]): MetricSpec => ({
  name: `sidelane_${name}`,
  kind: 'gauge',
  help,
  labels,
});

/**
 * Histogram buckets for run durations, in seconds. The range is wide because a Kafka send takes milliseconds and a long
 * job can take an hour.
 */
export const DURATION_BUCKETS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1_800];

export const METRICS = {
  enqueued: counter('jobs_enqueued', 'Jobs enqueued and committed on this pod', 'target', 'lane'),
  started: counter('runs_started', 'Jobs passed to a handler', 'target', 'lane'),
  ended: counter('runs_ended', 'Finished runs, by outcome', 'target', 'lane', 'outcome'),
  duration: {
    name: 'sidelane_run_duration_seconds',
    kind: 'histogram',
    help: 'Run duration; each job in a batch counts the duration of the whole batch',
    labels: ['target', 'lane'],
  },
  dead: counter('jobs_dead', 'Jobs that became DEAD', 'target'),
  tooLate: counter('jobs_too_late', 'Jobs deleted because they missed their start_before deadline', 'target'),
  cancelled: counter('jobs_cancelled', 'Jobs deleted because they were cancelled', 'target'),
  skipped: counter('jobs_skipped', 'Dead jobs that an admin skipped (deleted)', 'target'),
  retried: counter('jobs_retried', 'Dead jobs that were retried', 'target'),
  expired: counter('jobs_expired', 'Finished jobs that this pod deleted after their retention period'),
  onEndFailed: counter('on_end_failed', 'Failed on_end hooks; their jobs were finalized anyway', 'target'),
  rateLimited: counter('rate_limited', 'Jobs delayed by a rate limit', 'target'),
  pauses: counter('target_pauses', 'Target pauses that this pod started or observed', 'target', 'by'),
  paused: gauge(
    'target_paused_seconds',
    'How long the target has been paused, as seen by this pod; absent if it is not paused',
    'target',
    'by',
  ),
  probes: counter('target_probes', 'Trial runs that this pod was allowed to make against a paused target', 'target'),
  takeovers: counter('takeovers', 'Jobs found in flight when this pod took over a partition', 'target', 'verdict'),
  reclaimed: counter('reclaimed', 'Long-lane jobs recovered after their lease expired during a run', 'verdict'),
  claims: counter('claims', 'Long-lane jobs claimed'),
  claimConflicts: counter(
    'claim_conflicts',
    'Long-lane claims that failed because another pod was first or a concurrency limit was reached',
  ),
  claimsLost: counter(
    'claims_lost',
    'Long-lane runs that lost the claim on their job before they finished',
    'target',
    'at',
  ),
  outcomesLost: counter(
    'outcomes_lost',
    'Fast-lane outcomes discarded because the job had already been finalized elsewhere',
    'target',
  ),
  outcomesKept: counter('outcomes_kept', 'Outcome writes that failed and were kept in memory for a retry', 'target'),
  roundsFailed: counter('rounds_failed', 'Fast-lane processing rounds that failed with an error', 'target'),
  loopFailures: counter('loop_failures', 'Background loop iterations that failed with an error', 'loop'),
  partitionsTaken: counter('partitions_taken', 'Partitions that this pod acquired'),
  partitionsReleased: counter('partitions_released', 'Partitions that this pod released'),
  partitionsLost: counter('partitions_lost', 'Partitions that another pod took over from this pod'),
  slotsEnqueued: counter('slots_enqueued', 'Scheduled occurrences enqueued as jobs', 'target'),
  slotsSkipped: counter('slots_skipped', 'Scheduled occurrences that were skipped', 'target', 'at'),
  schedulesBroken: counter('schedules_broken', 'Times that a schedule was found to be invalid', 'target'),
  lossyDropped: counter('lossy_dropped', 'Lossy (best-effort) jobs that were dropped or failed', 'target', 'reason'),
  redisUp: gauge('redis_up', '1 if this Redis connection is up, otherwise 0', 'use'),
  partitionsOwned: gauge('partitions_owned', 'Partitions that this pod owns'),
  loopAge: gauge('loop_age_seconds', 'Time since a background loop finished its last iteration', 'loop'),
  loopLate: gauge('loop_late_seconds', 'How long a successful iteration of a background loop is overdue', 'loop'),
  eventLoopBlocked: gauge('event_loop_blocked_seconds', 'Longest block of the event loop in the last 30 to 60 s'),
  health: gauge(
    'health_problems',
    'Partitions, targets or loops affected by a health problem; 0 if healthy',
    'problem',
  ),
  backlog: gauge('backlog', 'Jobs by state, counted up to admin.count_limit', 'state'),
  oldestDue: gauge(
    'oldest_due_age_seconds',
    'Age of the oldest due job; for the fast lane, only in partitions that this pod owns',
    'target',
  ),
  backlogAge: gauge('backlog_read_age_seconds', 'Time since the backlog metrics were last read from the database'),
} as const satisfies Record<string, MetricSpec>;

export type MetricName = keyof typeof METRICS;
