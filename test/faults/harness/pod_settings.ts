/** The settings and IPC messages of a test pod. Leases and timeouts are short, so that recovery takes only seconds. */
import type { JobsModuleOptions } from '../../../src/index.js';

export const LEASE_MS = 3_000;
export const PROBE_MS = 300;
export const PARTITIONS = 8;
/** How long handlers may keep running during a graceful shutdown. */
export const SHUTDOWN_GRACE_MS = 5_000;

export interface PodSettings {
  name: string;
  seed: string;
  uri: string;
  db: string;
  /** The folder for the pod's event log, and for the flag files that mark a target as down. */
  folder: string;
  /** Use long database timeouts, so that a slow machine does not cause connection errors. */
  long_db_timeouts: boolean;
  /** The simulated application version. Version 2 adds four targets and one schedule. */
  version: number;
  /** The skew of the pod's wall clock, in ms. */
  clock_offset_ms: number;
  /** Approximate number of transactions that the pod generates per second. 0 disables the producer. */
  produce_per_s: number;
  max_crashes: number;
  /** The targets that the pod enqueues jobs for. Default: all of its targets. */
  targets?: readonly string[];
  /** Overrides the fraction of jobs that get each handler behaviour. */
  behaviours?: Partial<Record<Behaviour, number>>;
  kafka?: { brokers: string[]; request_timeout_ms: number; topics?: readonly string[] };
  /** Enables wake-up hints through Redis, and a lossy (best-effort) target. */
  redis_url?: string;
  /** Schedules to declare in addition to the default ones. */
  schedules?: readonly { code: string; cron: string; timezone: string }[];
  /** How long each handler runs. Default: a few ms. */
  handler_ms?: number;
  /** Overrides `handler_ms` on the long lane. */
  long_handler_ms?: number;
  /**
   * Handler timeout on the long lane. The default of 2 s is shorter than the lease on a claimed job, so a normal run
   * ends without renewing that lease.
   */
  long_timeout_ms?: number;
  /** Overrides the lease times of partitions and long-lane claims. */
  leases?: { partition_ms: number; claim_ms: number; renew_ms?: number; worker_ms?: number };
  /** Adds one target with `max_running: 2` and one with a rate limit. */
  limits?: boolean;
  /** Lets the test pause the pod at a named place in the engine's code (see pause_at_crash_point.ts). */
  breakpoints?: boolean;
}

export type ToPod =
  | { do: 'produce'; per_s: number }
  /** The pod stops enqueueing jobs, and replies when its last transaction has ended. */
  | { do: 'stop_producing'; call: number }
  | { do: 'read_schedules' }
  | { do: 'block'; ms: number }
  | { do: 'clock'; offset_ms: number }
  /** The pod starts concurrent updates of the `LOCKED` document. The updates block while that document is locked. */
  | { do: 'update_locked'; times: number }
  | { do: 'enqueue'; items: PlannedJob[]; call: number }
  | { do: 'admin'; action: 'retry' | 'skip' | 'cancel' | 'pause' | 'resume'; subject: string; call: number };

export const LOCKED = { collection: 'locked', id: 'one' } as const;

export type FromPod = { is: 'ready' } | { is: 'done'; call: number; error?: string };

/**
 * What the handler does with a job. The less obvious values:
 * - `lengthy`: runs for more than twice the lease time, so it needs a larger `long_timeout_ms`
 * - `hang`: exceeds the timeout on its first run on each pod
 * - `deadly_hook`: rejects the job, and the `on_end` hook then kills the process
 * - `deadly_key`: the rate limit's `key` function kills the process
 */
export type Behaviour =
  | 'ok'
  | 'slow'
  | 'lengthy'
  | 'hang'
  | 'fail_once'
  | 'fail_twice'
  | 'unreachable_once'
  | 'complete'
  | 'reject'
  | 'poison'
  | 'deadly_hook'
  | 'deadly_key';

export interface PlannedJob {
  n: string;
  target: string;
  key?: string;
  code?: string;
  delay_ms?: number;
  /**
   * The name of a pending job whose dedupe key this job reuses. The engine must drop the duplicate, so the test does
   * not record the duplicate in the `produced` collection.
   */
  duplicate_of?: string;
  behaviour: Behaviour;
}

/** The handler timeout on the fast lane. It must be longer than the Kafka client's timeouts. */
export const fastTimeoutMs = ({ kafka }: Pick<PodSettings, 'kafka'>): number =>
  kafka ? kafka.request_timeout_ms + 1_700 : 1_000;

/** How long a partition lease lasts without renewal. */
export const partitionLeaseMs = ({ kafka, leases }: Pick<PodSettings, 'kafka' | 'leases'>): number =>
  leases?.partition_ms ?? LEASE_MS + (kafka ? 1_500 : 0);

/** The engine's timeout for a database command. It is always longer than the driver's own timeouts. */
export const commandMs = ({ long_db_timeouts }: Pick<PodSettings, 'long_db_timeouts'>): number =>
  long_db_timeouts ? 60_000 : 3_000;

type EngineSettings = Pick<PodSettings, 'max_crashes'> &
  Partial<Pick<PodSettings, 'long_db_timeouts' | 'kafka' | 'redis_url' | 'long_timeout_ms' | 'leases'>>;

export function engineOptions({
  max_crashes,
  long_db_timeouts = false,
  kafka,
  redis_url,
  long_timeout_ms = 2_000,
  leases,
}: EngineSettings): JobsModuleOptions {
  return {
    workers: 'on',
    ...(redis_url && { redis: { url: redis_url } }),
    partitions: PARTITIONS,
    max_crashes,
    shutdown_grace_ms: SHUTDOWN_GRACE_MS,
    command_timeout_ms: commandMs({ long_db_timeouts }),
    fast_lane: {
      batch_size: 20,
      timeout_ms: fastTimeoutMs({ kafka }),
      idle_poll_ms: [200, 400],
      error_poll_ms: 100,
      page_max_age_ms: 500,
    },
    long_lane: {
      concurrency: 4,
      lease_ms: leases?.claim_ms ?? LEASE_MS,
      renew_ms: leases ? (leases.renew_ms ?? leases.claim_ms / 5) : 500,
      timeout_ms: long_timeout_ms,
      idle_poll_ms: [200, 400],
      error_poll_ms: 100,
      sweep_ms: 300,
      cancel_check_ms: 500,
    },
    lease: {
      ttl_ms: partitionLeaseMs({ kafka, leases }),
      heartbeat_ms: 500,
      margin_ms: 200,
      worker_ttl_ms: leases?.worker_ms ?? leases?.partition_ms ?? LEASE_MS,
    },
    retry: { delays_ms: [100, 200, 400], jitter: 0.1 },
    pause: { probe_ms: PROBE_MS },
  };
}

export const FAST_TARGETS = [
  'fast:at_most_once',
  'fast:at_least_once',
  'fast:batch',
  'fast:batch:at_most_once',
] as const;
export const LONG_TARGETS = ['long:at_most_once', 'long:at_least_once', 'long:exclusive'] as const;
/** Each target is listed twice, so that the test's producer picks it twice as often. */
export const KAFKA_TARGETS = ['kafka:once', 'kafka:again', 'kafka:once', 'kafka:again'] as const;
/** A target with `max_running: 2`. */
export const PAIR_TARGET = 'long:pair';
/** A target with the rate limit `LIMIT`. */
export const LIMITED_TARGET = 'fast:limited';
export const LIMIT = { limit: 3, window_ms: 6_000 };
export const LENGTHY_MS = 12_500;
/** Targets that exist only in version 2 of the test application. */
export const NEW_TARGETS = ['fast:new', 'fast:new:at_most_once', 'long:new', 'long:new:at_most_once'] as const;
/** Targets with an `on_end` hook. The hook writes a document each time a job becomes DEAD. */
export const ON_END_TARGETS: readonly string[] = [
  'fast:at_most_once',
  'fast:batch:at_most_once',
  'fast:new:at_most_once',
  'long:at_least_once',
  'long:new:at_most_once',
];
export const LOSSY_TARGET = 'lossy:seen';
export const EXCLUSIVE_CODES = ['x1', 'x2'] as const;

/** Whether the target runs only one job of each job type (`code`) at a time. */
export const isExclusive = (target: string): boolean => target === 'long:exclusive';
/** Whether the target's handler receives several jobs in one call. */
export const isBatch = (target: string): boolean => target.startsWith('fast:batch');
export const isNew = (target: string): boolean => (NEW_TARGETS as readonly string[]).includes(target);
/** Whether the target is best-effort: its jobs may be dropped, but each drop must be counted. */
export const isLossy = (target: string): boolean => target === LOSSY_TARGET;
export const isAtMostOnce = (target: string): boolean =>
  target.endsWith(':at_most_once') || target === 'kafka:once' || isLossy(target);
