/** Types, defaults and validation of the engine's options. Services inject the resolved `JobsConfig`. */
import { BootError } from '../common/errors.js';
import type { ContextStore } from '../common/request_context.js';
import { requestContext } from '../common/request_context.js';
import {
  withDeprecatedDefaults,
  withoutDeprecatedOptions,
  type DeprecatedAdminOptions,
  type DeprecatedDefaults,
  type DeprecatedLongLaneOptions,
} from '../compat/deprecated_options.js';
import { checkOptions, type Rules } from '../common/setup/validate_options.js';

/**
 * `on`: this pod runs jobs. `off`: it only enqueues. `manual` (for tests): nothing runs until `runOnce()` is called.
 */
export type WorkersMode = 'on' | 'off' | 'manual';

/** The options of `JobsModule` with all defaults applied. Options that end in `_ms` are in milliseconds. */
export interface JobsConfig {
  /** Whether this pod runs jobs. Default: `on`, or `off` if the environment variable `JOBS_WORKERS` is `off`. */
  readonly workers: WorkersMode;
  /**
   * Number of fast-lane partitions. It is stored at the first startup and must be the same on all pods. Default: 64.
   */
  readonly partitions: number;
  /** Prefix for the engine's collection names. Set it if you already use `jobs` or `schedules`. Default: none. */
  readonly collection_prefix: string;
  /** Maximum BSON size of a job, including its payload, in bytes. Default: 1 MiB. */
  readonly max_payload_bytes: number;
  /** A job becomes DEAD after its pod has crashed or lost its lease this many times while running it. Default: 5. */
  readonly max_crashes: number;
  /** How long running handlers may continue during a graceful shutdown. Default: 25 s. */
  readonly shutdown_grace_ms: number;
  /** Whether SIGTERM and SIGINT stop the engine gracefully, even without Nest's shutdown hooks. Default: `on`. */
  readonly signals: 'on' | 'off';
  /** How long startup waits if the database becomes unavailable after Mongoose has connected. Default: 2 min. */
  readonly boot_wait_ms: number;
  /** Timeout for each database command of the engine. A command that times out may still be applied. Default: 1 min. */
  readonly command_timeout_ms: number;
  /** Number of failed runs that are kept in a job's `history`. Default: 10. */
  readonly history_size: number;
  /** Options of the fast lane, which runs short jobs. Jobs with the same ordering key run in order. */
  readonly fast_lane: {
    /** Maximum number of jobs per read and per batch. Default: 100. */
    readonly batch_size: number;
    /** Maximum size of a batch in bytes. A larger job runs alone. Default: 4 MiB. */
    readonly batch_bytes: number;
    /** Number of partitions per target that a pod processes concurrently. Default: 8. */
    readonly concurrency: number;
    /** Handler timeout. A run starts only if the partition lease is valid for at least this long. Default: 15 s. */
    readonly timeout_ms: number;
    /** Backoff between polls that find no due jobs. The last value repeats. Default: 1, 2 and 5 s. */
    readonly idle_poll_ms: readonly number[];
    /** Delay before the next poll after a database error. Default: 1 s. */
    readonly error_poll_ms: number;
    /** Maximum number of jobs that a poll reads to find the targets and partitions with work. Default: 256. */
    readonly cold_check_limit: number;
    /** How long a fetched job may wait in memory. After that, it is read again before it starts. Default: 2 s. */
    readonly page_max_age_ms: number;
  };
  /** The long lane runs slow jobs independently of each other. */
  readonly long_lane: DeprecatedLongLaneOptions & {
    /** Maximum number of long-lane jobs that this pod runs concurrently. Default: 10. */
    readonly concurrency: number;
    /** How long a pod's claim on a job stays valid without renewal. Default: 5 min. */
    readonly lease_ms: number;
    /** Interval at which the claims of all running jobs are renewed. At most a third of `lease_ms`. Default: 1 min. */
    readonly renew_ms: number;
    /** Handler timeout for targets that do not set their own. Default: 1 h. */
    readonly timeout_ms: number;
    /** Backoff between polls that find no due jobs. The last value repeats. Default: 1, 2, 5 and 10 s. */
    readonly idle_poll_ms: readonly number[];
    /** Delay before the next poll after a database error. Default: 1 s. */
    readonly error_poll_ms: number;
    /** Interval between scans for running jobs whose claim has expired. Default: 30 s. */
    readonly sweep_ms: number;
    /** Interval between checks for cancel requests while jobs are running. Default: 5 s. */
    readonly cancel_check_ms: number;
  };
  /** Leases on fast-lane partitions, and pod heartbeats. */
  readonly lease: {
    /** How long a partition lease stays valid without renewal. Default: 30 s. */
    readonly ttl_ms: number;
    /** Interval at which a pod renews its leases. At most half of `ttl_ms`. Default: 10 s. */
    readonly heartbeat_ms: number;
    /** A pod treats its lease as expired this much earlier, to allow for clock error. Default: 1 s. */
    readonly margin_ms: number;
    /** A pod counts as live for this long after its last heartbeat. Default: 30 s. */
    readonly worker_ttl_ms: number;
  };
  /** The retry policy for targets that do not set their own. */
  readonly retry: {
    /**
     * Backoff after each failed attempt. When the list is used up, the next failure makes the job DEAD. Default: 1, 2,
     * 4, 8 and 16 min.
     */
    readonly delays_ms: readonly number[];
    /** Maximum random addition to each delay, as a fraction from 0 to 1. It spreads out retries. Default: 0.1. */
    readonly jitter: number;
  };
  /** The circuit breaker, which automatically pauses unreachable targets. */
  readonly pause: {
    /** How long an unreachable target stays paused before a trial run (probe). Default: 30 s. */
    readonly probe_ms: number;
  };
  /** Limits for bulk actions on jobs (such as retrying many dead jobs) and for job counts. */
  readonly admin: DeprecatedAdminOptions & {
    /** Maximum number of jobs that one bulk action changes. Default: 10,000. */
    readonly bulk_limit: number;
    /** Counting stops at this number of jobs, and the result is then reported as "at least". Default: 10,000. */
    readonly count_limit: number;
  };
  /** Intervals and thresholds of the health check. */
  readonly health: {
    /** Interval at which the health check queries the database. Default: 1 min. */
    readonly check_ms: number;
    /**
     * The health check reports a background loop as stalled if its next successful iteration is late by more than this.
     * Default: 1 min.
     */
    readonly late_ms: number;
    /** The health check reports a problem if the event loop is blocked for longer than this. Default: 2 s. */
    readonly blocked_ms: number;
    /** Interval at which an ongoing problem is reported again. Default: 5 min. */
    readonly repeat_ms: number;
  };
  /** Redis is optional. It is used to wake up other pods after an enqueue, and to queue lossy (best-effort) jobs. */
  readonly redis: {
    /**
     * `redis[s]://user:password@host:port/db`, or empty for no Redis. Default: the environment variable
     * `QUEUE_REDIS_URL`.
     */
    readonly url: string;
  };
  /** Lossy (best-effort) jobs, which are queued in Redis instead of MongoDB. */
  readonly lossy: {
    /**
     * After a commit, how long to wait for Redis to accept the transaction's lossy jobs. Jobs that are not accepted in
     * time count as dropped. Default: 200 ms.
     */
    readonly handover_timeout_ms: number;
    /** Maximum number of jobs that this pod is sending to Redis at a time. Further jobs are dropped. Default: 1,000. */
    readonly max_in_flight: number;
    /** Maximum number of lossy jobs that this pod runs concurrently. Default: 10. */
    readonly concurrency: number;
  };
  /** Whether a commit wakes up the workers. With `off` (for tests), jobs wait for the next poll. Default: `on`. */
  readonly hints: 'on' | 'off';
  /** Provides the trace and actor that are stored with each job. Default: `requestContext`. */
  readonly context: ContextStore;
}

type DeepPartial<T> = {
  [K in keyof T]?: T[K] extends readonly unknown[] | ContextStore
    ? T[K]
    : T[K] extends object
      ? DeepPartial<T[K]>
      : T[K];
};

/** The options of `JobsModule.forRoot()`. Every option has a default. */
export type JobsModuleOptions = DeepPartial<JobsConfig>;

/** `JobsConfig` plus an internal setting that only `sidelane/testing` uses. */
export interface BootConfig extends JobsConfig {
  /**
   * If set, MongoDB's TTL index deletes no jobs. The index uses the server's clock, which may be years ahead of a
   * test's fake clock.
   */
  readonly expires?: 'never';
}

const MINUTE = 60_000;

/** The default values of the `JobsModule` options. */
export const JOBS_DEFAULTS: JobsConfig & DeprecatedDefaults = withDeprecatedDefaults<JobsConfig>({
  workers: 'on',
  partitions: 64,
  collection_prefix: '',
  max_payload_bytes: 1024 * 1024,
  max_crashes: 5,
  shutdown_grace_ms: 25_000,
  signals: 'on',
  boot_wait_ms: 2 * MINUTE,
  command_timeout_ms: MINUTE,
  history_size: 10,
  fast_lane: {
    batch_size: 100,
    batch_bytes: 4 * 1024 * 1024,
    concurrency: 8,
    timeout_ms: 15_000,
    idle_poll_ms: [1_000, 2_000, 5_000],
    error_poll_ms: 1_000,
    cold_check_limit: 256,
    page_max_age_ms: 2_000,
  },
  long_lane: {
    concurrency: 10,
    lease_ms: 5 * MINUTE,
    renew_ms: MINUTE,
    timeout_ms: 60 * MINUTE,
    idle_poll_ms: [1_000, 2_000, 5_000, 10_000],
    error_poll_ms: 1_000,
    sweep_ms: 30_000,
    cancel_check_ms: 5_000,
  },
  lease: { ttl_ms: 30_000, heartbeat_ms: 10_000, margin_ms: 1_000, worker_ttl_ms: 30_000 },
  retry: { delays_ms: [1, 2, 4, 8, 16].map((minutes) => minutes * MINUTE), jitter: 0.1 },
  pause: { probe_ms: 30_000 },
  admin: { bulk_limit: 10_000, count_limit: 10_000 },
  health: { check_ms: MINUTE, late_ms: MINUTE, blocked_ms: 2_000, repeat_ms: 5 * MINUTE },
  redis: { url: '' },
  lossy: { handover_timeout_ms: 200, max_in_flight: 1_000, concurrency: 10 },
  hints: 'on',
  context: requestContext,
});

const RULES: Rules = {
  workers: { oneOf: ['on', 'off', 'manual'] },
  partitions: { int: [1, 4096] },
  collection_prefix: { text: [/^[\w-]{0,64}$/, 'at most 64 letters, digits, _ and -'] },
  max_payload_bytes: { int: [1024, 15 * 1024 * 1024] },
  max_crashes: { int: [1, 100] },
  shutdown_grace_ms: { int: [0, 3_600_000] },
  signals: { oneOf: ['on', 'off'] },
  boot_wait_ms: { int: [0, 3_600_000] },
  command_timeout_ms: { int: [100, 3_600_000] },
  history_size: { int: [0, 100] },
  'fast_lane.batch_size': { int: [1, 1000] },
  'fast_lane.batch_bytes': { int: [1024, 16 * 1024 * 1024] },
  'fast_lane.concurrency': { int: [1, 1000] },
  'fast_lane.timeout_ms': { int: [10, 600_000] },
  'fast_lane.idle_poll_ms': { ints: [10, 600_000] },
  'fast_lane.error_poll_ms': { int: [10, 600_000] },
  'fast_lane.cold_check_limit': { int: [1, 10_000] },
  'fast_lane.page_max_age_ms': { int: [1, 600_000] },
  'long_lane.concurrency': { int: [1, 10_000] },
  'long_lane.lease_ms': { int: [100, 24 * 3_600_000] },
  'long_lane.renew_ms': { int: [10, 24 * 3_600_000] },
  'long_lane.timeout_ms': { int: [10, 30 * 24 * 3_600_000] },
  'long_lane.idle_poll_ms': { ints: [10, 600_000] },
  'long_lane.error_poll_ms': { int: [10, 600_000] },
  'long_lane.sweep_ms': { int: [10, 3_600_000] },
  'long_lane.cancel_check_ms': { int: [10, 3_600_000] },
  'lease.ttl_ms': { int: [100, 3_600_000] },
  'lease.heartbeat_ms': { int: [10, 3_600_000] },
  'lease.margin_ms': { int: [0, 60_000] },
  'lease.worker_ttl_ms': { int: [100, 3_600_000] },
  'retry.delays_ms': { ints: [0, 365 * 24 * 60 * MINUTE] },
  'retry.jitter': { number: [0, 1] },
  'pause.probe_ms': { int: [10, 3_600_000] },
  'admin.bulk_limit': { int: [1, 1_000_000] },
  'admin.count_limit': { int: [1, 1_000_000] },
  'health.check_ms': { int: [10, 3_600_000] },
  'health.late_ms': { int: [10, 3_600_000] },
  'health.blocked_ms': { int: [10, 3_600_000] },
  'health.repeat_ms': { int: [10, 24 * 3_600_000] },
  'redis.url': { secretUrl: ['redis:', 'rediss:'] },
  'lossy.handover_timeout_ms': { int: [1, 60_000] },
  'lossy.max_in_flight': { int: [1, 1_000_000] },
  'lossy.concurrency': { int: [1, 1_000] },
  hints: { oneOf: ['on', 'off'] },
  context: { object: ['current', 'run'] },
};

export const JOBS_CONFIG = Symbol('sidelane.config');

/** Applies the defaults and validates the options. Throws one `BootError` (`invalid_options`) that lists all errors. */
export function resolveJobsOptions(
  raw: JobsModuleOptions = {},
  env: Readonly<Record<string, string | undefined>> = process.env,
): JobsConfig {
  const options = withoutDeprecatedOptions(raw, JOBS_DEFAULTS);
  const { value, errors } = checkOptions<JobsConfig>('jobs', options, { ...JOBS_DEFAULTS, ...fromEnv(env) }, RULES);
  if (errors.length === 0) errors.push(...crossFieldErrors(value));
  if (errors.length > 0) throw new BootError('invalid_options', errors.join('\n'), errors[0]?.split(':')[0]);
  return value;
}

function fromEnv(env: Readonly<Record<string, string | undefined>>): Pick<JobsConfig, 'workers' | 'redis'> {
  return {
    workers: env['JOBS_WORKERS'] === 'off' ? 'off' : 'on',
    redis: { url: env['QUEUE_REDIS_URL'] ?? '' },
  };
}

function crossFieldErrors({ lease, fast_lane, long_lane }: JobsConfig): string[] {
  const errors: string[] = [];
  if (lease.heartbeat_ms > lease.ttl_ms / 2) {
    errors.push(
      `jobs.lease.heartbeat_ms: expected at most half of lease.ttl_ms (${lease.ttl_ms / 2}), got ${lease.heartbeat_ms}`,
    );
  }
  // A job starts only if the remaining lease time is longer than the handler timeout. That must be true even just
  // before a heartbeat, when only `ttl_ms - heartbeat_ms` remains.
  const maxTimeoutMs = lease.ttl_ms - lease.heartbeat_ms - lease.margin_ms;
  if (fast_lane.timeout_ms > maxTimeoutMs) {
    errors.push(
      `jobs.fast_lane.timeout_ms: expected at most lease.ttl_ms - lease.heartbeat_ms - lease.margin_ms (${maxTimeoutMs}), got ${fast_lane.timeout_ms}`,
    );
  }
  // A claim must survive two consecutive failed renewals.
  if (long_lane.renew_ms > long_lane.lease_ms / 3) {
    errors.push(
      `jobs.long_lane.renew_ms: expected at most a third of long_lane.lease_ms (${long_lane.lease_ms / 3}), got ${long_lane.renew_ms}`,
    );
  }
  // A job starts only if its claim stays valid until the first renewal. So the claim must last longer than the renewal
  // interval plus the safety margin, or no job would ever start.
  if (long_lane.renew_ms + lease.margin_ms >= long_lane.lease_ms) {
    errors.push(
      `jobs.long_lane.lease_ms: expected more than long_lane.renew_ms + lease.margin_ms (${long_lane.renew_ms + lease.margin_ms}), got ${long_lane.lease_ms}`,
    );
  }
  return errors;
}
