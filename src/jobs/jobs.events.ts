/**
 * Typed engine events for logs, metrics, tests and the application. The engine never waits for a listener or depends on
 * one. Internal notifications that affect behaviour use common/async/in_process_notification.ts instead.
 */
import { Injectable } from '@nestjs/common';
import { safeLog } from '../common/non_throwing_logger.js';
import type { JobLane } from './jobs.types.js';
import { logText } from './policy/logged_error_text.js';
import type { JobDoc } from './store/jobs.schema.js';

/** Identifies a job in events and logs. It never includes the payload. */
export interface RowRef {
  id: string;
  target: string;
  code: string;
  dedupe_key: string;
  attempts: number;
}

/**
 * Returns the fields that identify a job in events. Pass `attempts` if the stored attempt count has changed since `job`
 * was read.
 */
export function toJobRef(
  job: Pick<JobDoc, '_id' | 'target' | 'code' | 'dedupe_key' | 'attempts'>,
  attempts = job.attempts,
): RowRef {
  return { id: job._id.toHexString(), target: job.target, code: job.code, dedupe_key: job.dedupe_key, attempts };
}

/**
 * The content of a wake-up hint: a target and a partition that may have due jobs. The long lane ignores the partition.
 */
export interface HintedCell {
  target: string;
  partition: number;
  lane: JobLane;
}

export const cellOf = ({ target, partition, lane }: HintedCell): HintedCell => ({ target, partition, lane });

/**
 * Why a lossy (best-effort) job was dropped.
 * - `unreachable`, `login`, `full`, `refused`: Redis did not accept the job.
 * - `timeout`: Redis did not reply in time, so the job may still run. Also used for a job that was not sent because
 *   Redis has not responded since an earlier timeout.
 * - `busy`: `lossy.max_in_flight` jobs, or too many bytes, were already being sent to Redis.
 * - `stopped`: the pod had shut down.
 * - `failed`: the job's only attempt failed.
 * - `stalled`: the pod crashed while the job was running.
 * - `unknown_target`, `malformed`: the pod that dequeued the job cannot run it.
 * - `evicted`: Redis evicted the job's data to free memory.
 */
export type LossyDropReason =
  | 'unreachable'
  | 'login'
  | 'full'
  | 'refused'
  | 'timeout'
  | 'busy'
  | 'stopped'
  | 'failed'
  | 'stalled'
  | 'unknown_target'
  | 'malformed'
  | 'evicted';

/**
 * A problem that the health check reports.
 * - `no_owner`: a partition has due jobs, but no live pod owns it.
 * - `unknown_target`: jobs exist for a target or schedule that no live pod has registered.
 * - `loop_stalled`: a background loop hangs or keeps failing.
 * - `event_loop_blocked`: the event loop was blocked for longer than `health.blocked_ms`.
 * - `database_unreachable`: MongoDB does not reply.
 * - `no_majority`: a MongoDB member replies, but no majority acknowledges writes.
 */
export type HealthProblem =
  'no_owner' | 'unknown_target' | 'loop_stalled' | 'event_loop_blocked' | 'database_unreachable' | 'no_majority';

/** An event of this pod's engine. Subscribe with `JobsEvents.on`. The fields `row` and `rows` refer to jobs. */
export type JobsEvent =
  /** Enqueued jobs were committed. */
  | { type: 'enqueued'; rows: HintedCell[] }
  /** This pod received a wake-up hint after a commit on any pod: these targets and partitions may have due jobs. */
  | { type: 'hinted'; cells: HintedCell[] | 'all' }
  /** A malformed wake-up hint from another pod was ignored. */
  | { type: 'hint_ignored' }
  /** Lossy (best-effort) jobs were dropped, or their only attempt failed. */
  | { type: 'lossy_dropped'; target: string; count: number; reason: LossyDropReason }
  /** Counts the lossy jobs dropped since the previous `lossy_drops_summed` event. Emitted at most once per second. */
  | { type: 'lossy_drops_summed'; drops: { target: string; count: number; reason: LossyDropReason }[] }
  /** A Redis connection went up or down. `use` says if it carries best-effort jobs or wake-up notifications. */
  | { type: 'redis_state'; use: 'lossy' | 'wake_up'; state: 'up' | 'down'; error?: unknown }
  /** Redis is out of memory and rejects new lossy (best-effort) jobs. Jobs that are already queued still run. */
  | { type: 'redis_full'; state: 'began' | 'ended' }
  /** Jobs were delayed by their rate limit. They become due when the limit allows more starts. */
  | { type: 'rate_limited'; target: string; rows: number }
  /** A handler was called. `rows` is the number of jobs passed to it. */
  | { type: 'run_started'; target: string; rows: number }
  /** A run finished. `waited_ms` is how long the job was due before it started. `error` is what the handler threw. */
  | { type: 'run_ended'; row: RowRef; result: string; ms: number; waited_ms?: number; error?: unknown }
  /**
   * Long lane: a handler is still running after its timeout (`ms`). Emitted only for targets with `max_running`. The
   * engine waits for such a handler, and the job counts toward `max_running` until the handler returns.
   */
  | { type: 'run_over_time'; row: RowRef; ms: number }
  /** A job became DEAD. */
  | { type: 'dead'; row: RowRef; reason: string }
  /**
   * A DEAD job turned out to have succeeded, so it is no longer DEAD. The job's pod seemed to have crashed, and another
   * pod made the job DEAD because the outcome was unknown. Later, the first pod reported the success.
   */
  | { type: 'delivered_after_all'; row: RowRef }
  /**
   * This pod could not store the outcomes of `count` jobs, because another pod or an admin had already finalized those
   * jobs. `partition` is omitted if one database write covered several partitions or targets.
   */
  | { type: 'outcome_lost'; target: string; partition?: number; count: number }
  /**
   * Writing a run's outcome to the database failed and will be retried. In the fast lane, the target's other jobs in
   * this partition wait until the write succeeds. If the write failed because another transaction has locked the job,
   * only jobs with the same ordering key wait.
   */
  | { type: 'outcome_kept'; target: string; partition?: number; error: unknown }
  /** Long lane: this pod lost its claim on jobs that it had started. Their outcomes are ignored. */
  | { type: 'claim_lost'; target: string; count: number; rows: RowRef[]; where: 'renewal' | 'outcome' }
  /**
   * Long lane: this pod claimed jobs, and `rows` is their number. `conflicts` counts the claims that failed because
   * another pod was faster or because `max_running` was reached.
   */
  | { type: 'claimed'; rows: number; conflicts: number }
  /**
   * Long lane: this pod recovered running jobs whose claim had expired. The three fields count the jobs that will run
   * again, the jobs that became DEAD, and the jobs that were cancelled.
   */
  | { type: 'reclaimed'; again: number; dead: number; cancelled: number }
  /**
   * Long lane: this job's claim has expired, but this pod cannot recover the job because its target is not registered
   * here. The job no longer counts toward `max_running`. It waits for an admin or for a pod that has the target.
   */
  | { type: 'left_behind'; row: RowRef }
  /**
   * A deployment changed this target's lane, so this pod moved its waiting jobs to the new lane. `left` is the old
   * lane, and `rows` is the number of moved jobs.
   */
  | { type: 'lane_changed'; target: string; left: JobLane; rows: number }
  /** An admin requested the cancellation of this running job. */
  | { type: 'cancel_requested'; id: string; actor: string }
  /** An admin skipped (deleted) these dead jobs. */
  | { type: 'skipped'; rows: RowRef[]; actor: string }
  /** An admin or the application retried these dead jobs. They are waiting again, with the attempt count reset. */
  | { type: 'retried'; rows: RowRef[]; actor: string }
  /** This pod deleted jobs whose `expire_at` had passed. Deletions by MongoDB's TTL monitor emit no event. */
  | { type: 'expired'; rows: number }
  /** A job was deleted because it missed its `start_before` deadline. */
  | { type: 'too_late'; row: RowRef }
  /**
   * A job was deleted because an admin or the application cancelled it. The `actor` field names who cancelled it, and
   * is set only if the job was not running.
   */
  | { type: 'cancelled'; row: RowRef; actor?: string }
  /** A target's `on_end` hook threw, timed out or aborted its transaction. The job was finalized without the hook. */
  | { type: 'on_end_failed'; row: RowRef; error: unknown }
  /** @deprecated Use `on_end_failed`. Emitted in addition to it for targets that have `on_dead`. */
  | { type: 'on_dead_failed'; row: RowRef; error: unknown }
  /** Fast lane: processing of this target and partition failed and will be retried. */
  | { type: 'round_failed'; target: string; partition: number; error: unknown }
  /** One iteration of a background loop failed. The loop continues. */
  | { type: 'loop_failed'; loop: string; error: unknown }
  /**
   * Startup is waiting, because the database is unavailable or a pod with an older version blocks a migration.
   * `left_ms` is the time that remains until startup fails.
   */
  | { type: 'boot_waits'; error: unknown; left_ms: number }
  /** A migration step started. `format` is the data format version that it produces. */
  | { type: 'migration_started'; step: string; format: number }
  /**
   * A warning about the setup, emitted once per pod. Three fields describe it: the problem (`off`), its effect
   * (`causes`) and the fix (`cure`).
   */
  | {
      type: 'setup_warned';
      code: 'weak_commits' | 'redis_evicts' | 'leases_held';
      off: string;
      causes: string;
      cure: string;
    }
  /** At startup: these schedules use the default time zone, because neither they nor `SchedulesModule` set one. */
  | { type: 'zone_assumed'; timezone: string; codes: readonly string[] }
  /** This pod acquired the leases on these partitions. */
  | { type: 'partitions_taken'; partitions: number[] }
  /** This pod released the leases on these partitions. */
  | { type: 'partitions_released'; partitions: number[] }
  /** This pod lost the leases on these partitions. */
  | { type: 'partitions_lost'; partitions: number[] }
  /**
   * This pod took over a partition and recovered the jobs that the previous owner had in flight. `dead` is the number
   * of jobs that became DEAD. `counted` is the number of jobs that will run again, with their crash count increased.
   */
  | { type: 'taken_over'; partition: number; target: string; dead: number; counted: number }
  /**
   * This pod paused a target or saw that it is paused. For an automatic pause (circuit breaker), `ms` is the time until
   * the next trial run.
   */
  | { type: 'target_paused'; target: string; by: 'engine' | 'admin'; reason: string; ms?: number }
  /** A target's pause ended. */
  | { type: 'target_resumed'; target: string }
  /**
   * This pod was chosen to make the trial run (circuit-breaker probe) that tests whether a paused target has recovered.
   */
  | { type: 'target_probed'; target: string }
  /**
   * After an automatic pause, a target's concurrency is raised in steps. `places` is the new concurrency limit.
   * `Infinity` means that the ramp-up is over and only the target's normal limits apply.
   */
  | { type: 'target_ramping'; target: string; places: number }
  /** Emitted when a health problem begins, every `health.repeat_ms` while it lasts, and when it ends. */
  | { type: 'health_changed'; problem: HealthProblem; state: 'began' | 'lasts' | 'ended'; detail: string }
  /**
   * An occurrence of a schedule was skipped. The `at` field says at which stage:
   * - `tick`: no job was enqueued for the occurrence.
   * - `run`: a job was enqueued, but its handler was not called.
   */
  | {
      type: 'slot_skipped';
      target: string;
      code: string;
      slot: Date;
      /**
       * If several occurrences were skipped together, the time of the oldest one. The `slot` field holds the newest.
       */
      first?: Date;
      at: 'tick' | 'run';
      reason: string;
    }
  /** A job was enqueued for a scheduled occurrence (slot). */
  | { type: 'slot_enqueued'; target: string; code: string; slot: Date }
  /** A schedule's stored cron expression, time zone or payload is invalid. Other schedules are not affected. */
  | { type: 'schedule_broken'; target: string; code: string; error: unknown };

/** Receives engine events. The engine does not await the listener, and only logs its errors. */
export type JobsListener = (event: JobsEvent) => unknown;

/** The event stream of this pod's engine. Inject it to add your own logging, metrics or alerts. */
@Injectable()
export class JobsEvents {
  private readonly listeners = new Set<JobsListener>();

  /** Subscribes `listener` to all events. Returns a function that unsubscribes it. */
  on(listener: JobsListener): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Calls every listener synchronously. Never throws. */
  emit(event: JobsEvent): void {
    for (const listener of this.listeners) {
      try {
        const result = listener(event);
        // An unhandled rejection of an async listener would crash the process.
        if (result instanceof Promise) result.catch((error: unknown) => this.logListenerError(event, error));
      } catch (error) {
        this.logListenerError(event, error);
      }
    }
  }

  private logListenerError({ type }: JobsEvent, error: unknown): void {
    safeLog('error', `a listener of ${type} failed: ${logText(error)}`);
  }
}
