/** Entry point of `sidelane/testing`: helpers for testing an application's jobs. */
export { testDatabase, type TestDatabase } from './test_database.js';
export {
  testJobs,
  type DrainOptions,
  type EnqueuedJob,
  type TestJobs,
  type TestJobsOptions,
} from './job_test_harness.js';
export type { Duration } from './parse_time.js';
