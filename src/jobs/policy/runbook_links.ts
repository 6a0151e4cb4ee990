/**
 * Maps each problem to its section in docs/operations.md. The console and `npx sidelane doctor` link to these sections.
 */
import type { Issue } from './alert_rules.js';

/** All problems that have a runbook section: those shown in the console and those that only `doctor` detects. */
export type RunbookTopic =
  | Issue['kind']
  | 'stuck_key'
  | 'no_replica_set'
  | 'collection_taken'
  | 'not_adopted'
  | 'no_engine'
  | 'migrations_pending'
  | 'indexes'
  | 'lease_in_future'
  | 'unfindable_rows'
  | 'unknown_targets'
  | 'orphaned_schedules'
  | 'no_owner'
  | 'no_majority'
  | 'weak_commits'
  | 'clock';

/**
 * The runbook section of each problem. The keys are public API: `sidelane doctor` reports them as codes, and the
 * `runbook` option of `ConsoleModule` accepts them.
 */
export const SECTIONS: Readonly<Record<RunbookTopic, string>> = {
  dead_jobs: 'dead-jobs',
  schedule_failed: 'schedule-fails-or-does-not-run',
  schedule_orphaned: 'schedule-fails-or-does-not-run',
  target_paused: 'target-paused-by-an-admin',
  target_down: 'target-down',
  unserved: 'crashed-or-stalled-pod',
  unknown_target: 'unknown-target',
  no_pods: 'crashed-or-stalled-pod',
  backlog: 'growing-backlog',
  pod_lost: 'crashed-or-stalled-pod',
  retries: 'blocked-key',
  rate_limited: 'growing-backlog',
  stuck_key: 'blocked-key',
  no_replica_set: 'startup-errors',
  collection_taken: 'collection-name-conflicts',
  not_adopted: 'startup-errors',
  no_engine: 'first-steps',
  migrations_pending: 'pending-migrations',
  indexes: 'index-problems',
  lease_in_future: 'clock-skew',
  unfindable_rows: 'first-steps',
  unknown_targets: 'unknown-target',
  orphaned_schedules: 'schedule-fails-or-does-not-run',
  no_owner: 'crashed-or-stalled-pod',
  no_majority: 'no-majority',
  weak_commits: 'startup-errors',
  clock: 'clock-skew',
};
