/**
 * Rules for scheduled occurrences (slots). They decide which due occurrences are enqueued or skipped, and whether a job
 * that starts late still runs. "Tick" in a name means one poll for due schedules.
 *
 * These pure functions use only the stored schedule and the time, so every pod gets the same result, even after a
 * restart.
 */
import type { CronSlots } from './cron.js';

/**
 * What to do with a scheduled occurrence (slot) that is more than 60 s late. `run_once` still runs it. If several
 * occurrences were missed, only the newest runs. `skip` does not run late occurrences.
 */
export const MissedSlotPolicy = { runOnce: 'run_once', skip: 'skip' } as const;
export type MissedSlotPolicy = (typeof MissedSlotPolicy)[keyof typeof MissedSlotPolicy];

/** Why a scheduled occurrence (slot) was skipped. */
export const SkipReason = {
  /** The occurrence could not start in time, and `missed_slot_policy` is `skip`. */
  late: 'late',
  /** No pod enqueued the occurrence in time, and a newer occurrence runs instead. */
  missed: 'missed',
  /** The occurrence would start late, and the job of a newer occurrence is already waiting. */
  newerSlotWaiting: 'newer_slot_waiting',
  /** The occurrence is late because the previous run of the schedule was still in progress. */
  previousSlotRunning: 'previous_slot_running',
  /** The schedule was overdue by more than a week, because no running pod declared it. */
  abandoned: 'abandoned',
  /** The target is paused, and the job of another occurrence is already waiting. */
  targetPaused: 'target_paused',
  /** The job of the previous occurrence has not started yet. */
  previousSlotWaiting: 'previous_slot_waiting',
  /** The payload no longer passes the target's validation. */
  refused: 'refused',
} as const;
export type SkipReason = (typeof SkipReason)[keyof typeof SkipReason];

/** A scheduled run counts as late if it starts more than this long after its scheduled time. */
export const GRACE_MS = 60_000;
/** The maximum delay between two polls (ticks) for due schedules. */
export const TICK_MS = 15_000;
/** Default number of attempts per scheduled occurrence. */
export const DEFAULT_RETRY_COUNT = 3;
const SKIP_UP_TO_MS = 5 * 60_000;
/**
 * A schedule that is overdue by more than this gets no catch-up run. The limit is a week, so that schedules still catch
 * up after the application was stopped for a holiday weekend.
 */
const ABANDONED_MS = 7 * 24 * 3_600_000;

/** Returns the default `missed_slot_policy`. A schedule that runs again within 5 minutes needs no catch-up run. */
export function defaultPolicy(interval_ms: number): MissedSlotPolicy {
  return interval_ms <= SKIP_UP_TO_MS ? MissedSlotPolicy.skip : MissedSlotPolicy.runOnce;
}

export interface SkippedSlots {
  readonly first: Date;
  readonly last: Date;
  readonly reason: SkipReason;
}

export interface TickPlan {
  /** The most recent scheduled time that is due. */
  readonly newest: Date;
  readonly enqueue: boolean;
  readonly skipped?: SkippedSlots;
  /** The first scheduled time in the future. */
  readonly next: Date;
}

export interface TickInput {
  /** The schedule's `next_run_at`, which is due. */
  readonly stored: Date;
  readonly now: Date;
  readonly policy: MissedSlotPolicy;
  readonly slots: CronSlots;
}

/**
 * Decides which due occurrences of a schedule to enqueue or skip. Only the newest occurrence can be enqueued.
 *
 * If the schedule is more than a week overdue, all due occurrences are skipped. This happens when a schedule is removed
 * from the application and later added back. It then starts with its next occurrence, like a re-enabled schedule.
 */
export function planTick({ stored, now, policy, slots }: TickInput): TickPlan {
  const newest = slots.latest(stored, now) ?? stored;
  const next = slots.next(now);
  const skipAll = (reason: SkipReason): TickPlan => {
    return { newest, enqueue: false, skipped: { first: stored, last: newest, reason }, next };
  };
  if (now.getTime() - stored.getTime() > ABANDONED_MS) return skipAll(SkipReason.abandoned);
  if (policy === MissedSlotPolicy.skip && isLate(newest, now)) return skipAll(SkipReason.late);
  if (newest <= stored) return { newest, enqueue: true, next };
  const last = slots.latest(stored, new Date(newest.getTime() - 1)) ?? stored;
  return { newest, enqueue: true, skipped: { first: stored, last, reason: SkipReason.missed }, next };
}

/** Returns a copy of the plan that skips all due occurrences instead of enqueuing the newest. */
export function skipDueSlots(plan: TickPlan, reason: SkipReason): TickPlan {
  const first = plan.skipped?.first ?? plan.newest;
  return { ...plan, enqueue: false, skipped: { first, last: plan.newest, reason } };
}

export function isLate(slot: Date, now: Date): boolean {
  return now.getTime() - slot.getTime() > GRACE_MS;
}

export interface LastRun {
  readonly started_at: Date;
  readonly ms: number;
}

export interface LateSlot {
  readonly slot: Date;
  readonly now: Date;
  readonly policy: MissedSlotPolicy;
  /** True if the job of a newer occurrence of this schedule is waiting to run. */
  readonly newerWaits: boolean;
  /** The previous run of the schedule. */
  readonly lastRun?: LastRun | undefined;
}

/**
 * Returns the reason to skip a late occurrence, or `undefined` if the occurrence may run. This check happens only
 * before a job's first run, never before a retry.
 */
export function skipLateSlot({ slot, now, policy, newerWaits, lastRun }: LateSlot): SkipReason | undefined {
  if (policy === MissedSlotPolicy.runOnce && !newerWaits) return undefined;
  if (lastRun && wasDelayedBy(lastRun, slot, now)) return SkipReason.previousSlotRunning;
  return policy === MissedSlotPolicy.skip ? SkipReason.late : SkipReason.newerSlotWaiting;
}

/** True if the occurrence is late because the schedule's previous run was still in progress at the scheduled time. */
function wasDelayedBy({ started_at, ms }: LastRun, slot: Date, now: Date): boolean {
  const ended = started_at.getTime() + ms;
  const waited = ended - slot.getTime();
  return waited > 0 && started_at < now && (waited > GRACE_MS || now.getTime() - ended <= GRACE_MS);
}

/** Returns the delay before the next poll: until the earliest scheduled time in `slots`, but at most `TICK_MS`. */
export function tickDelayMs(now: Date, slots: readonly Date[]): number {
  const soonest = Math.min(...slots.map((slot) => slot.getTime() - now.getTime()), TICK_MS);
  return Math.max(1, soonest);
}
