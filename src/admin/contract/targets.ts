/** Response types of `/targets` and of the job statistics in `/jobs/stats` and `/stats/history`. */
import type { Count } from './common.js';
import type { Status, WaitReasonCounts } from './jobs.js';

export type StatusCounts = Record<Status, Count>;

export interface Totals {
  enqueued: number;
  succeeded: number;
  failed: number;
  dead: number;
}

/** A target's registration and pause state. */
export interface TargetStatus<Time = string> {
  name: string;
  /** False if no live pod has registered the target. Its name is then known only from stored jobs or a stored pause. */
  known: boolean;
  lane?: string;
  delivery_mode?: string;
  state: 'open' | 'paused';
  paused_by?: 'engine' | 'admin';
  actor?: string;
  reason?: string;
  since?: Time;
  resumed_at?: Time;
  next_probe_at?: Time;
}

export interface Target<Time = string> extends TargetStatus<Time> {
  oldest_due_at?: Time;
  counts: StatusCounts;
  last_hour: Totals;
}

export interface RateLimit {
  limit: number;
  window_ms: number;
}

export interface TargetSettings {
  max_attempts: number;
  retry_delays_ms: readonly number[];
  timeout_ms: number;
  max_in_flight: number;
  max_running?: number;
  rate_limit?: RateLimit;
  keep_done_ms?: number;
  keep_dead_ms?: number;
}

export interface TargetDetail<Time = string> extends Target<Time> {
  pods: string[];
  /** Absent if the target is not registered on the pod that handles the request. */
  settings?: TargetSettings;
  wait_reasons: WaitReasonCounts;
}

export type TargetCounts = Pick<Target, 'name' | 'known' | 'counts'>;

export interface Stats<Time = string> {
  at: Time;
  statuses: StatusCounts;
  targets: TargetCounts[];
}

export interface HistoryBin<Time = string> {
  at: Time;
  enqueued: number;
  succeeded: number;
  /** The number of failed runs by failure class. */
  failed: Record<string, number>;
  dead: number;
  run_ms: number[];
  wait_ms: number[];
}

export interface History<Time = string> {
  step: 'minute' | 'hour';
  from: Time;
  to: Time;
  /** The upper bucket bounds of the `run_ms` and `wait_ms` histograms. */
  bounds_ms: readonly number[];
  /** Intervals without activity are omitted. */
  data: HistoryBin<Time>[];
}
