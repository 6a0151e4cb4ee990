// Lists the suites that `npm test` runs, the suites that must run alone, and what each suite needs besides MongoDB. A
// suite's name is its path under test/ without `.spec.ts`. A suite that is in no list runs in `npm run test:rest`,
// concurrently with one other suite.
import { readdirSync } from 'node:fs';
import type { Requirement } from './required_servers.js';

/** `npm test` runs these suites and all unit tests. The list has at least one suite of every kind. */
export const QUICK = [
  // Engine
  'common/transactions/transaction',
  'jobs/enqueue/enqueue',
  'jobs/enqueue/transaction_races',
  'jobs/fast_lane/partition_balancing_and_takeover',
  'jobs/fast_lane/batch_runner',
  'jobs/long_lane/long_lane',
  'jobs/admission/target_pause',
  'jobs/runs/transactional_completion',
  'jobs/runs/on_end_hook',
  // Model-based tests, query plans, races between processes, fault injection and OS signals
  'jobs/engine_matches_model',
  'jobs/store/query_plans',
  'jobs/long_lane/exclusive_jobs',
  'faults/scenarios_quick',
  'jobs/pod/stop_engine_on_signals',
  // Interfaces
  'admin/jobs',
  'admin/security',
  'schedules/dynamic_schedules',
  'admin/schedules',
  'cli/doctor',
  'testing/job_test_harness',
  'examples/delivery_order',
  // Kafka, Redis, a browser
  'kafka/kafka_module',
  'jobs/lossy/lossy',
  'console/navigation',
  // Installing the package, running the demo and upgrading from earlier releases
  'host_apps/install_one_app',
  'demo/demo',
  'compat/public_signatures_unchanged',
  'compat/no_public_api_removed',
  'compat/stored_data_formats',
  'migrations/migrator',
];

/** These suites check real-time deadlines and would fail on a busy machine, so they run last and one at a time. */
export const ALONE = [
  'examples/notifications/crashes_and_outages',
  'faults/scenarios',
  'faults/scenarios_cluster',
  'faults/scenarios_quick',
  'faults/scenarios_redis',
  'jobs/control/races_with_workers',
  'jobs/replication_lag',
  'jobs/pod/shutdown',
  'jobs/pod/stop_engine_on_signals',
];

/** These suites have a small and a large workload. `npm run faults -- large` runs them with the large one. */
export const SIZED = [
  'jobs/control/races_with_workers',
  'jobs/engine_matches_model',
  'jobs/long_lane/exclusive_jobs',
  'schedules/schedules_multi_process',
];

export const REQUIRED_BY: Readonly<Record<Requirement, readonly string[]>> = {
  Kafka: ['bench/bench_smoke', 'kafka/kafka_send_per_partition', 'kafka/kafka_module'],
  'a local Kafka': ['jobs/pod/shutdown', 'kafka/kafka_tls_sasl', 'kafka/kafka_target', 'local_servers/kafka_broker'],
  kcat: ['local_servers/kafka_broker'],
  Redis: [
    'bench/bench_smoke',
    'common/redis/redis_connection',
    'faults/scenarios_redis',
    'jobs/lossy/lossy',
    'jobs/lossy/redis_failures',
    'jobs/wake_up/wake_up',
    'local_servers/redis_server',
  ],
  'a browser': [
    'admin_actions',
    'end_to_end',
    'navigation',
    'polling',
    'race_conditions',
    'sign_in_and_connection',
    'layout_and_accessibility',
  ].map((name) => `console/${name}`),
  'the git history': ['compat/first_release_app', 'compat/rolling_deploy'],
};

export const isUnit = (suite: string): boolean => suite.endsWith('.unit');
export const isQuick = (suite: string): boolean => isUnit(suite) || QUICK.includes(suite);
export const fileOf = (suite: string): string => `test/${suite}.spec.ts`;

export function allSuites(): string[] {
  return readdirSync('test', { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.spec.ts') && !name.includes('node_modules'))
    .map((name) => name.slice(0, -'.spec.ts'.length))
    .sort();
}
