/**
 * What happens in the engine, as typed events for onlookers: logs, metrics, tests and hosts. Nothing in the engine
 * waits for a listener or depends on one; parts of the engine that steer each other use common/async/signal.ts.
 */
import { Injectable } from '@nestjs/common';
import { say } from '../common/host_log.js';
import type { JobLane } from './jobs.types.js';
import { logText } from './policy/log_text.js';
import type { JobDoc } from './store/jobs.schema.js';

/** What events and logs say of a row: never its payload. */
export interface RowRef {
  id: string;
  target: string;
  code: string;
  dedupe_key: string;
  attempts: number;
}

/** `attempts`: to be given where they have changed since the row was read. */
export function rowRef(
  row: Pick<JobDoc, '_id' | 'target' | 'code' | 'dedupe_key' | 'attempts'>,
  attempts = row.attempts,
): RowRef {
  return { id: row._id.toHexString(), target: row.target, code: row.code, dedupe_key: row.dedupe_key, attempts };
}

/** Rows of a target in one partition; the long lane ignores the partition. */
export interface HintedCell {
  target: string;
  partition: number;
  lane: JobLane;
}

export const cellOf = ({ target, partition, lane }: HintedCell): HintedCell => ({ target, partition, lane });

/**
 * Why a lossy job was dropped. `unreachable`, `login`, `full`, `refused`: Redis did not take it. `timeout`: Redis did
 * not answer in time (the job may still run), or has yet to answer an earlier job. `busy`: too many jobs are on their
 * way to Redis. `stopped`: the pod had stopped. `failed`: its one run failed. `stalled`: its pod died while it ran.
 * `unknown_target`, `malformed`: the pod that took it from the queue cannot run it. `evicted`: Redis had removed what
 * it held, to make room.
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
 * `no_owner`: due rows of a partition that no live pod owns. `unknown_target`: rows of a target or schedule that no
 * live pod knows. `loop_stalled`: a background loop only fails, or hangs. `event_loop_blocked`: the process could do
 * nothing for too long. `no_majority`: a MongoDB member answers, but no majority acknowledges writes.
 */
export type HealthProblem =
  'no_owner' | 'unknown_target' | 'loop_stalled' | 'event_loop_blocked' | 'database_unreachable' | 'no_majority';

export type JobsEvent =
  /** Callers' rows were committed. */
  | { type: 'enqueued'; rows: HintedCell[] }
  /** This pod's lanes were told that these cells may have work, by a commit here or on another pod. */
  | { type: 'hinted'; cells: HintedCell[] | 'all' }
  /** A hint of another pod could not be read, and was ignored. */
  | { type: 'hint_ignored' }
  /** Jobs of a lossy target that will not run, or whose one run failed. */
  | { type: 'lossy_dropped'; target: string; count: number; reason: LossyDropReason }
  /** The drops since the last such event, summed up; once a second at most. */
  | { type: 'lossy_drops_summed'; drops: { target: string; count: number; reason: LossyDropReason }[] }
  /** Redis went up or down for one of its two uses. */
  | { type: 'redis_state'; use: 'lossy' | 'wake_up'; state: 'up' | 'down'; error?: unknown }
  /** The memory of the Redis for lossy jobs is full: it takes none, and those that wait in it are run and removed. */
  | { type: 'redis_full'; state: 'began' | 'ended' }
  /** Rows did not start because their rate limit was used up; they come due when tickets free. */
  | { type: 'rate_limited'; target: string; rows: number }
  /** A handler was called with rows of its target: one, or a whole batch. */
  | { type: 'run_started'; target: string; rows: number }
  /** `waited_ms`: how long the row had been due before. `error`: whatever the handler threw, where it failed. */
  | { type: 'run_ended'; row: RowRef; result: string; ms: number; waited_ms?: number; error?: unknown }
  /**
   * Long lane: a handler was told that its time (`ms`) is up. It is waited for, because its target runs only so many
   * rows of a code at once: until it ends, its place is taken.
   */
  | { type: 'run_over_time'; row: RowRef; ms: number }
  | { type: 'dead'; row: RowRef; reason: string }
  /** A takeover had judged this row DEAD, because nobody knew its end. Its last pod did, and has removed it. */
  | { type: 'delivered_after_all'; row: RowRef }
  /**
   * A write that ends runs matched fewer rows than it named: somebody else had ended them. `partition` is missing where
   * several cells shared the write.
   */
  | { type: 'outcome_lost'; target: string; partition?: number; count: number }
  /**
   * An outcome could not be written: it is kept and tried again. Fast lane: nothing else of its cell runs before; where
   * somebody else's transaction holds the row, nothing else of its key.
   */
  | { type: 'outcome_kept'; target: string; partition?: number; error: unknown }
  /** Long lane: this pod lost its claims of rows that it runs or ran. Their late outcomes change nothing. */
  | { type: 'claim_lost'; target: string; count: number; rows: RowRef[]; where: 'renewal' | 'outcome' }
  /** Long lane: `rows` were claimed; `conflicts` were chosen too, but another pod won them or their code was busy. */
  | { type: 'claimed'; rows: number; conflicts: number }
  /** Long lane: what became of rows whose lease had expired while they ran. */
  | { type: 'reclaimed'; again: number; dead: number; cancelled: number }
  /**
   * Long lane: this row's claim has expired, and this pod does not know its target. It no longer holds a place of its
   * code, and waits for a pod that knows it or for an admin.
   */
  | { type: 'left_behind'; row: RowRef }
  /** A deploy moved this target into the other lane, and this pod brought its waiting rows along. */
  | { type: 'lane_changed'; target: string; left: JobLane; rows: number }
  /** An admin cancelled this RUNNING row. */
  | { type: 'cancel_requested'; id: string; actor: string }
  /** DEAD rows were removed because an admin skipped them. */
  | { type: 'skipped'; rows: RowRef[]; actor: string }
  /** DEAD rows wait again, with all their attempts, because an admin or the application retried them. */
  | { type: 'retried'; rows: RowRef[]; actor: string }
  /** This pod removed rows whose `expire_at` was over. The database's TTL monitor removes some too, and tells nobody. */
  | { type: 'expired'; rows: number }
  /** A row was removed because it could not start before its `start_before`. */
  | { type: 'too_late'; row: RowRef }
  /**
   * A row was removed because an admin or the application cancelled it. `actor`: missing where it ran and its lane removed
   * it.
   */
  | { type: 'cancelled'; row: RowRef; actor?: string }
  /** A target's `on_end` threw, did not come back or aborted its transaction: the row ended without it. */
  | { type: 'on_end_failed'; row: RowRef; error: unknown }
  /** @deprecated Use `on_end_failed`. Emitted in addition to it for targets that have `on_dead`. */
  | { type: 'on_dead_failed'; row: RowRef; error: unknown }
  | { type: 'round_failed'; target: string; partition: number; error: unknown }
  | { type: 'loop_failed'; loop: string; error: unknown }
  /** The boot waits, for at most `left_ms` more: the database is unavailable, or an older pod blocks a migration. */
  | { type: 'boot_waits'; error: unknown; left_ms: number }
  /** The boot started a migration step that leads to this format of stored data. */
  | { type: 'migration_started'; step: string; format: number }
  /** The engine works, but not as well as it could: what is `off`, what that `causes`, and the `cure`. Once per pod. */
  | {
      type: 'setup_warned';
      code: 'weak_commits' | 'redis_evicts' | 'leases_held';
      off: string;
      causes: string;
      cure: string;
    }
  /** At boot: these schedules name no time zone, and neither does the module: they are read in the default one. */
  | { type: 'zone_assumed'; timezone: string; codes: readonly string[] }
  | { type: 'partitions_taken'; partitions: number[] }
  | { type: 'partitions_released'; partitions: number[] }
  | { type: 'partitions_lost'; partitions: number[] }
  | { type: 'taken_over'; partition: number; target: string; dead: number; counted: number }
  /** This pod found the target down, or learned of its pause. `ms`: until the next probe; not for an admin's pause. */
  | { type: 'target_paused'; target: string; by: 'engine' | 'admin'; reason: string; ms?: number }
  | { type: 'target_resumed'; target: string }
  /** This pod got the permit to probe a paused target. */
  | { type: 'target_probed'; target: string }
  /** A target that is back may run more rows at once. `Infinity`: as many as its options allow. */
  | { type: 'target_ramping'; target: string; places: number }
  /** Told when a problem begins, every few minutes while it lasts, and when it is over. */
  | { type: 'health_changed'; problem: HealthProblem; state: 'began' | 'lasts' | 'ended'; detail: string }
  /** A slot of a schedule got no run: at the tick (nothing was enqueued) or at its run (the handler was not called). */
  | {
      type: 'slot_skipped';
      target: string;
      code: string;
      slot: Date;
      /** Where several slots were skipped at once: the oldest. `slot` is the newest. */
      first?: Date;
      at: 'tick' | 'run';
      reason: string;
    }
  | { type: 'slot_enqueued'; target: string; code: string; slot: Date }
  /** One schedule cannot be used (a bad stored expression or zone); the others go on. */
  | { type: 'schedule_broken'; target: string; code: string; error: unknown };

/** An error of a listener is logged and changes nothing. */
export type JobsListener = (event: JobsEvent) => unknown;

@Injectable()
export class JobsEvents {
  private readonly listeners = new Set<JobsListener>();

  /** Returns the function that ends the subscription. */
  on(listener: JobsListener): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  emit(event: JobsEvent): void {
    for (const listener of this.listeners) {
      try {
        const answer = listener(event);
        // Unhandled, the rejection of an async listener would end the process.
        if (answer instanceof Promise) answer.catch((error: unknown) => this.complain(event, error));
      } catch (error) {
        this.complain(event, error);
      }
    }
  }

  private complain({ type }: JobsEvent, error: unknown): void {
    say('error', `a listener of ${type} failed: ${logText(error)}`);
  }
}
