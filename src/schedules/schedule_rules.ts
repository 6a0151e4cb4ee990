/**
 * Decides which due slots a tick enqueues or skips, and whether a slot that starts late still runs. A slot is one
 * scheduled occurrence. A tick is one iteration of the loop that polls for due slots.
 *
 * These pure functions use only the stored slot and the time, so every pod gets the same result, even after a restart.
 */
import type { CronSlots } from './cron.js';

/**
 * What to do with a slot that is more than 60 s late. `run_once` runs it, or only the newest if several were missed.
 * `skip` does not run it.
 */
export const MissedSlotPolicy = { runOnce: 'run_once', skip: 'skip' } as const;
export type MissedSlotPolicy = (typeof MissedSlotPolicy)[keyof typeof MissedSlotPolicy];

/** Why a slot was skipped. */
export const SkipReason = {
  /** The policy is `skip`, and the slot could not start in time. */
  late: 'late',
  /** No pod enqueued the slot in time, and a newer slot runs instead. */
  missed: 'missed',
  /** The slot would start late, and a newer slot is already waiting. */
  newerSlotWaiting: 'newer_slot_waiting',
  /** The slot is late because the previous run of the schedule was still in progress. */
  previousSlotRunning: 'previous_slot_running',
  /** The schedule was overdue by more than a week, because no running pod declared it. */
  abandoned: 'abandoned',
  /** The target is paused, and another slot is already waiting. */
  targetPaused: 'target_paused',
  /** The job of the previous slot has not started yet. */
  previousSlotWaiting: 'previous_slot_waiting',
  /** The payload no longer passes the target's validation. */
  refused: 'refused',
} as const;
export type SkipReason = (typeof SkipReason)[keyof typeof SkipReason];

/** A slot counts as late if it starts more than this long after its scheduled time. */
export const GRACE_MS = 60_000;
/** The maximum delay between two ticks. */
export const TICK_MS = 15_000;
/** Default number of attempts per slot. */
export const DEFAULT_RETRY_COUNT = 3;
const SKIP_UP_TO_MS = 5 * 60_000;
/** A schedule that is overdue by more than this gets no catch-up run. Long enough to cover a holiday weekend. */
const ABANDONED_MS = 7 * 24 * 3_600_000;

/** A schedule that runs again within 5 minutes does not need a catch-up run. */
export function defaultPolicy(interval_ms: number): MissedSlotPolicy {
  return interval_ms <= SKIP_UP_TO_MS ? MissedSlotPolicy.skip : MissedSlotPolicy.runOnce;
}

export interface SkippedSlots {
  readonly first: Date;
  readonly last: Date;
  readonly reason: SkipReason;
}

export interface TickPlan {
  /** The newest due slot. */
  readonly newest: Date;
  readonly enqueue: boolean;
  readonly skipped?: SkippedSlots;
  /** The first slot after now. */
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
 * Enqueues at most the newest due slot and skips the older ones. After a week without a tick, skips them all: a
 * schedule that is added back to the code starts with its next slot, like a re-enabled schedule.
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

/** Changes a plan so that it skips all due slots. */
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
  /** A newer slot of the schedule is waiting to run. */
  readonly newerWaits: boolean;
  /** The previous run of the schedule. */
  readonly lastRun?: LastRun | undefined;
}

/** Returns the reason to skip a late slot, or `undefined` if it may run. Called only before a slot's first run. */
export function skipLateSlot({ slot, now, policy, newerWaits, lastRun }: LateSlot): SkipReason | undefined {
  if (policy === MissedSlotPolicy.runOnce && !newerWaits) return undefined;
  if (lastRun && wasDelayedBy(lastRun, slot, now)) return SkipReason.previousSlotRunning;
  return policy === MissedSlotPolicy.skip ? SkipReason.late : SkipReason.newerSlotWaiting;
}

/** True when the slot is late because the previous run was still going when the slot came due. */
function wasDelayedBy({ started_at, ms }: LastRun, slot: Date, now: Date): boolean {
  const ended = started_at.getTime() + ms;
  const waited = ended - slot.getTime();
  return waited > 0 && started_at < now && (waited > GRACE_MS || now.getTime() - ended <= GRACE_MS);
}

/** Returns the delay until the earliest of `slots`, at most `TICK_MS`. */
export function tickDelayMs(now: Date, slots: readonly Date[]): number {
  const soonest = Math.min(...slots.map((slot) => slot.getTime() - now.getTime()), TICK_MS);
  return Math.max(1, soonest);
}
