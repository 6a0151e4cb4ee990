/** What the bench tells a pod, at its start and later. Times are short, so that everything heals within seconds. */
import type { JobsModuleOptions } from '../../../src/index.js';

export const LEASE_MS = 3_000;
export const PROBE_MS = 300;
export const PARTITIONS = 8;
/** How long handlers may go on at a clean stop. */
export const SHUTDOWN_GRACE_MS = 5_000;

export interface PodSettings {
  name: string;
  seed: string;
  uri: string;
  db: string;
  /** For its ledger, and for the files that say which targets are down. */
  folder: string;
  /** For calm rounds: the driver waits so long that a slow machine breaks no connection. */
  patient: boolean;
  /** Version of its code: 2 has four more targets and one more schedule. */
  version: number;
  /** How far its wall clock is off, in ms. */
  clock_offset_ms: number;
  /** About how many transactions a second it makes by itself; 0: none. */
  produce_per_s: number;
  max_crashes: number;
  /** The targets that it enqueues for. Default: all it has. */
  targets?: readonly string[];
  /** Shares of its rows with these behaviours, where a scenario needs more of them than usual. */
  behaviours?: Partial<Record<Behaviour, number>>;
  kafka?: { brokers: string[]; request_timeout_ms: number; topics?: readonly string[] };
  /** Redis, for hints and for a lossy target. */
  redis_url?: string;
  /** Schedules besides those that every pod has. */
  schedules?: readonly { code: string; cron: string; timezone: string }[];
  /** How long its handlers take, instead of a few ms. */
  handler_ms?: number;
  /** The same for the long lane. */
  long_handler_ms?: number;
  /** Longest run on the long lane. Default 2 s, less than a lease: no undisturbed run needs its claim renewed. */
  long_timeout_ms?: number;
  /** Longer leases, for partitions and for claims of the long lane. */
  leases?: { partition_ms: number; claim_ms: number; renew_ms?: number; worker_ms?: number };
  /** Adds a target with two places per code, and one with a rate limit. */
  limits?: boolean;
  /** The pod pauses at an armed crash point (breakpoint.ts). */
  breakpoints?: boolean;
}

export type ToPod =
  | { do: 'produce'; per_s: number }
  /** Replies when the producer's last transaction has ended. */
  | { do: 'stop_producing'; call: number }
  | { do: 'read_schedules' }
  | { do: 'block'; ms: number }
  | { do: 'clock'; offset_ms: number }
  /** So many updates of the host at once, all of the document `LOCKED`: whoever holds its lock makes them wait. */
  | { do: 'update_locked'; times: number }
  | { do: 'enqueue'; items: PlannedRow[]; call: number }
  | { do: 'admin'; action: 'retry' | 'skip' | 'cancel' | 'pause' | 'resume'; subject: string; call: number };

export const LOCKED = { collection: 'locked', id: 'one' } as const;

export type FromPod = { is: 'ready' } | { is: 'done'; call: number; error?: string };

/**
 * What a row's handler does. `hang`: its first run on each pod takes longer than its timeout. `lengthy`: takes more
 * than two leases, and needs a `long_timeout_ms` to match. `deadly_hook`, `deadly_key`: rejected, and its `on_end` kills
 * the process; so does its rate limit's `key`.
 */
export type Behaviour =
  | 'ok'
  | 'slow'
  | 'lengthy'
  | 'hang'
  | 'fail_once'
  | 'fail_twice'
  | 'away_once'
  | 'complete'
  | 'reject'
  | 'poison'
  | 'deadly_hook'
  | 'deadly_key';

export interface PlannedRow {
  n: string;
  target: string;
  key?: string;
  code?: string;
  delay_ms?: number;
  /** Uses the dedupe key of this pending job. The engine must drop it, so it is not recorded as produced. */
  duplicate_of?: string;
  behaviour: Behaviour;
}

/** Longest run on the fast lane: Kafka's own deadlines must fit in. */
export const fastTimeoutMs = ({ kafka }: Pick<PodSettings, 'kafka'>): number =>
  kafka ? kafka.request_timeout_ms + 1_700 : 1_000;

/** How long a pod that renews nothing keeps its partitions. */
export const termMs = ({ kafka, leases }: Pick<PodSettings, 'kafka' | 'leases'>): number =>
  leases?.partition_ms ?? LEASE_MS + (kafka ? 1_500 : 0);

/** How long the engine waits for a command: always longer than the driver tries by itself. */
export const commandMs = ({ patient }: Pick<PodSettings, 'patient'>): number => (patient ? 60_000 : 3_000);

type Told = Pick<PodSettings, 'max_crashes'> &
  Partial<Pick<PodSettings, 'patient' | 'kafka' | 'redis_url' | 'long_timeout_ms' | 'leases'>>;

export function engineOptions({
  max_crashes,
  patient = false,
  kafka,
  redis_url,
  long_timeout_ms = 2_000,
  leases,
}: Told): JobsModuleOptions {
  return {
    workers: 'on',
    ...(redis_url && { redis: { url: redis_url } }),
    partitions: PARTITIONS,
    max_crashes,
    shutdown_grace_ms: SHUTDOWN_GRACE_MS,
    command_timeout_ms: commandMs({ patient }),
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
      ttl_ms: termMs({ kafka, leases }),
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
/** Twice, so that they get a good share of the rows. */
export const KAFKA_TARGETS = ['kafka:once', 'kafka:again', 'kafka:once', 'kafka:again'] as const;
/** Each code has two places. */
export const PAIR_TARGET = 'long:pair';
/** Has the rate limit `LIMIT`. */
export const LIMITED_TARGET = 'fast:limited';
export const LIMIT = { limit: 3, window_ms: 6_000 };
export const LENGTHY_MS = 12_500;
/** Targets that only version 2 has. */
export const NEW_TARGETS = ['fast:new', 'fast:new:at_most_once', 'long:new', 'long:new:at_most_once'] as const;
/** Targets whose `on_end` writes a document. */
export const MOURNED_TARGETS: readonly string[] = [
  'fast:at_most_once',
  'fast:batch:at_most_once',
  'fast:new:at_most_once',
  'long:at_least_once',
  'long:new:at_most_once',
];
export const LOSSY_TARGET = 'lossy:seen';
export const EXCLUSIVE_CODES = ['x1', 'x2'] as const;

/** Of each code one runs at a time. */
export const isExclusive = (target: string): boolean => target === 'long:exclusive';
/** Several of its rows go in one call, under one mark. */
export const isBatch = (target: string): boolean => target.startsWith('fast:batch');
export const isNew = (target: string): boolean => (NEW_TARGETS as readonly string[]).includes(target);
/** Its jobs may be lost, but must be counted then. */
export const isLossy = (target: string): boolean => target === LOSSY_TARGET;
export const isAtMostOnce = (target: string): boolean =>
  target.endsWith(':at_most_once') || target === 'kafka:once' || isLossy(target);
