/** The engine's options: types, defaults and rules. Code injects the resolved `JobsConfig`, never the raw options. */
import { BootError } from '../common/errors.js';
import type { ContextStore } from '../common/request_context.js';
import { requestContext } from '../common/request_context.js';
import {
  withDeprecatedDefaults,
  withoutDeprecatedOptions,
  type DeprecatedAdminOptions,
  type DeprecatedDefaults,
  type DeprecatedLongLaneOptions,
} from '../compat/options.js';
import { checkOptions, type Rules } from '../common/setup/options_check.js';

/** `on`: loops run. `off`: this pod only enqueues. `manual`: nothing runs until `runOnce()` is called (tests). */
export type WorkersMode = 'on' | 'off' | 'manual';

export interface JobsConfig {
  /** Default: the environment's `JOBS_WORKERS` (`off`), else `on`. */
  readonly workers: WorkersMode;
  /** Number of fast-lane partitions. Stored in the database at the first boot; all pods must have the same. */
  readonly partitions: number;
  /** Stands before the names of the engine's collections, `jobs`, `schedules`, …, where the host uses these itself. */
  readonly collection_prefix: string;
  /** Largest row, in bytes of BSON. */
  readonly max_payload_bytes: number;
  /** Crashes that make a row DEAD: takeovers and expired leases that found it running. */
  readonly max_crashes: number;
  /** How long running handlers may go on after a shutdown began, in ms. */
  readonly shutdown_grace_ms: number;
  /** `on`: SIGTERM and SIGINT stop the engine in order, also where the host does not listen to them. */
  readonly signals: 'on' | 'off';
  /** How long a boot waits for a database that went away after Mongoose had connected, in ms. */
  readonly boot_wait_ms: number;
  /** How long the engine waits for the reply to a command, in ms. Then the reply counts as lost. */
  readonly command_timeout_ms: number;
  /** Failed runs that are kept in a row's `history`. */
  readonly history_size: number;
  readonly fast_lane: {
    /** Rows of one read, and of one send. */
    readonly batch_size: number;
    /** Bytes of one batch; a single larger row still runs, alone. */
    readonly batch_bytes: number;
    /** Cells of one target that run side by side. */
    readonly concurrency: number;
    /** Longest run of a handler. A run starts only while its lease lasts at least this long. */
    readonly timeout_ms: number;
    /** Waits between searches for due rows, while they find none. */
    readonly idle_poll_ms: readonly number[];
    /** Wait after an error of the database. */
    readonly error_poll_ms: number;
    /** Most rows that such a search reads to find the cells that have work. */
    readonly cold_check_limit: number;
    /** Rows read longer ago than this are read again before they start. */
    readonly page_max_age_ms: number;
  };
  readonly long_lane: DeprecatedLongLaneOptions & {
    /** Rows this pod runs at once. */
    readonly concurrency: number;
    /** How long a claim holds without a renewal. */
    readonly lease_ms: number;
    /** Interval of the one update that renews every running row. */
    readonly renew_ms: number;
    /** Longest run of a handler, where its target says nothing else. */
    readonly timeout_ms: number;
    /** Waits between searches for due rows, while they find none. */
    readonly idle_poll_ms: readonly number[];
    /** Wait after an error of the database. */
    readonly error_poll_ms: number;
    /** Interval of the search for rows whose lease expired. */
    readonly sweep_ms: number;
    /** Interval of the look for cancel requests, while something runs. */
    readonly cancel_check_ms: number;
  };
  readonly lease: {
    readonly ttl_ms: number;
    readonly heartbeat_ms: number;
    /** A pod stops trusting its lease this much before the end, because its clock may be a little off. */
    readonly margin_ms: number;
    /** A pod counts as live while its heartbeat is newer than this. */
    readonly worker_ttl_ms: number;
  };
  readonly retry: {
    /** Waits after the first, second, … answered failure. A failure after the last wait makes the row DEAD. */
    readonly delays_ms: readonly number[];
    /** Share of the delay added at random, so that rows that failed together do not return together. */
    readonly jitter: number;
  };
  readonly pause: {
    /** How long an unreachable target rests before it is probed. */
    readonly probe_ms: number;
  };
  readonly admin: DeprecatedAdminOptions & {
    /** Most rows one bulk action changes. */
    readonly bulk_limit: number;
    /** Most rows that a count looks at. If there are more, it answers "at least" this many. */
    readonly count_limit: number;
  };
  readonly health: {
    /** How often the health check asks the database, in ms. */
    readonly check_ms: number;
    /** A background loop without a successful round for this long has stalled. */
    readonly late_ms: number;
    /** If the process can do nothing for this long, its event loop counts as blocked. */
    readonly blocked_ms: number;
    /** How often a problem that lasts is told again, in ms. */
    readonly repeat_ms: number;
  };
  readonly redis: {
    /** `redis[s]://user:password@host:port/db`. Default: the environment's `QUEUE_REDIS_URL`. Empty: no Redis. */
    readonly url: string;
  };
  readonly lossy: {
    /** How long a commit may wait for Redis to take all its lossy jobs. Jobs that are not taken by then are dropped. */
    readonly handover_timeout_ms: number;
    /** Most lossy jobs of this pod that are on their way to Redis at the same time. Further ones are dropped. */
    readonly max_in_flight: number;
    /** Lossy jobs this pod runs at once. */
    readonly concurrency: number;
  };
  /** `off`: commits wake no lane, here or on other pods. Rows wait for the next poll (for tests and measurements). */
  readonly hints: 'on' | 'off';
  /** Where trace and actor come from. */
  readonly context: ContextStore;
}

type DeepPartial<T> = {
  [K in keyof T]?: T[K] extends readonly unknown[] | ContextStore
    ? T[K]
    : T[K] extends object
      ? DeepPartial<T[K]>
      : T[K];
};

export type JobsModuleOptions = DeepPartial<JobsConfig>;

/** With what is no option: only `sidelane/testing` sets it. */
export interface BootConfig extends JobsConfig {
  /** The clock of the server may be years ahead of the engine's: it must remove nothing. */
  readonly expires?: 'never';
}

const MINUTE = 60_000;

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

/** Fills in the defaults and checks everything. Throws `BootError('invalid_options')` that lists every fault. */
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
  // A send starts only while its lease outlives it. Right before a heartbeat a healthy lease has ttl - heartbeat left.
  const room = lease.ttl_ms - lease.heartbeat_ms - lease.margin_ms;
  if (fast_lane.timeout_ms > room) {
    errors.push(
      `jobs.fast_lane.timeout_ms: expected at most lease.ttl_ms - lease.heartbeat_ms - lease.margin_ms (${room}), got ${fast_lane.timeout_ms}`,
    );
  }
  // Two renewals in a row may fail before a claim is lost.
  if (long_lane.renew_ms > long_lane.lease_ms / 3) {
    errors.push(
      `jobs.long_lane.renew_ms: expected at most a third of long_lane.lease_ms (${long_lane.lease_ms / 3}), got ${long_lane.renew_ms}`,
    );
  }
  // A row starts only while its claim outlives the first renewal; a shorter lease could start none.
  if (long_lane.renew_ms + lease.margin_ms >= long_lane.lease_ms) {
    errors.push(
      `jobs.long_lane.lease_ms: expected more than long_lane.renew_ms + lease.margin_ms (${long_lane.renew_ms + lease.margin_ms}), got ${long_lane.lease_ms}`,
    );
  }
  return errors;
}
