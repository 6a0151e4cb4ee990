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

const DEPLOY = 'rolling-deploy-with-new-targets-or-schedules';
const BOOT = 'what-the-boot-may-say';

export const SECTIONS: Readonly<Record<RunbookTopic, string>> = {
  dead_jobs: 'dead-rows',
  schedule_failed: 'schedule-that-does-not-run',
  schedule_orphaned: 'schedule-that-does-not-run',
  target_paused: 'admin-pause-and-resume',
  target_down: 'target-down',
  unserved: 'lost-pod',
  unknown_target: DEPLOY,
  no_pods: 'lost-pod',
  backlog: 'backlog-grows-nothing-is-paused',
  pod_lost: 'lost-pod',
  retries: 'stuck-key',
  rate_limited: 'backlog-grows-nothing-is-paused',
  stuck_key: 'stuck-key',
  no_replica_set: BOOT,
  collection_taken: 'collections',
  not_adopted: BOOT,
  no_engine: 'first-look',
  migrations_pending: 'pending-migrations',
  indexes: 'indexes',
  lease_in_future: 'clock-skew',
  unfindable_rows: 'first-look',
  unknown_targets: DEPLOY,
  orphaned_schedules: 'schedule-that-does-not-run',
  no_owner: 'lost-pod',
  no_majority: 'no-majority',
  weak_commits: BOOT,
  clock: 'clock-skew',
};
