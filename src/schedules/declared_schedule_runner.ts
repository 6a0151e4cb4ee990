/**
 * Runs the job of a declared schedule by calling its handler. If the job is late, `missed_slot_policy` may skip it
 * instead. A skipped job is deleted but does not count as a success. So an alert such as "no recent successful run"
 * still fires.
 *
 * The schedule's history records each run and each skip. If that write fails, the job's outcome stays the same.
 */
import { Inject, Injectable } from '@nestjs/common';
import { fieldOf } from '../common/errors.js';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { DeliveryMode, type Job, type JobContext } from '../jobs/jobs.types.js';
import { historyErrorText } from '../jobs/policy/stored_error_text.js';
import { classifyError } from '../jobs/policy/job_outcome.js';
import { JobPostponed, SlotSkipped } from '../jobs/targets/target_errors.js';
import { targetOf, type DeclaredFields, type ScheduleHandler } from './validate_declared_schedule.js';
import { isLate, MissedSlotPolicy, skipLateSlot, type SkipReason } from './run_or_skip_rules.js';
import { findSchedule, recordRun, recordSkip, SCHEDULES_COLLECTIONS, hasWaitingSlot } from './schedules.store.js';
import type { FinishedSlotRun, SchedulesCollections } from './schedules.store.js';
import type { SlotPayload } from './build_scheduled_job.js';

const RETRY_DELAY_MS = 1_000;

/** True if the job has started before: it failed, was interrupted or postponed, or was retried after being DEAD. */
const hasStarted = ({ attempts, interrupted_at, retried_at }: Job): boolean =>
  attempts > 0 || interrupted_at !== undefined || retried_at !== undefined;

/**
 * True if the run counts as a failed attempt. Returns false for a postponed or interrupted run, because the job runs
 * again later. If the history showed such a run as failed, an operator might start a manual run, and the work would be
 * done twice.
 */
function hasFailed(error: unknown, { aborted, reason }: AbortSignal): boolean {
  const { kind } = classifyError(error, DeliveryMode.atLeastOnce);
  if (kind === 'rejected') return true;
  const why = fieldOf(reason, 'why');
  if (why === 'shutdown' || why === 'claim_lost') return false;
  // Any other abort is a timeout or a cancellation by an admin. Both count as failures, whatever the handler threw.
  return aborted || kind === 'answered';
}

@Injectable()
export class SlotRunner {
  constructor(
    @Inject(SCHEDULES_COLLECTIONS) private readonly collections: SchedulesCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  async run(declared: DeclaredFields, handler: ScheduleHandler, job: Job, ctx: JobContext): Promise<void> {
    const payload = job.payload as unknown as SlotPayload;
    const slot = new Date(payload.slot);
    // A job can be skipped as late only before its first run. Manual runs ("Run now") are never skipped.
    const isExempt = payload.run_now || hasStarted(job);
    const reason = isExempt ? undefined : await this.skipReason(declared, slot);
    if (reason) return this.skip(declared.code, slot, reason);
    const started_at = this.clock.now();
    const began = this.clock.monotonic();
    const record = (outcome: Pick<FinishedSlotRun, 'result' | 'error'>): Promise<void> => {
      const ms = Math.round(this.clock.monotonic() - began);
      const run = { slot, ...(payload.run_now && { run_now: true as const }), started_at, ms, attempts: ctx.attempt };
      return this.tryRecord(declared.code, recordRun(this.collections, declared.code, { ...run, ...outcome }));
    };
    try {
      await handler({ slot, job, ctx });
    } catch (error) {
      if (hasFailed(error, ctx.signal)) await record({ result: 'failure', error: historyErrorText(error) });
      throw error;
    }
    await record({ result: 'success' });
  }

  private async skipReason(
    { code, missed_slot_policy: policy }: DeclaredFields,
    slot: Date,
  ): Promise<SkipReason | undefined> {
    const now = this.clock.now();
    if (!isLate(slot, now)) return undefined;
    try {
      const newerWaits =
        policy === MissedSlotPolicy.runOnce && (await hasWaitingSlot(this.collections, targetOf(code), slot));
      const schedule = await findSchedule(this.collections, code);
      return skipLateSlot({ slot, now, policy, newerWaits, lastRun: schedule?.last_run });
    } catch (error) {
      // The database read failed before the handler was called, so postpone the job without counting an attempt. A
      // postponed job is not checked for lateness again, so it runs on the next try.
      this.reportFailure(code, error);
      throw new JobPostponed({ delay_ms: RETRY_DELAY_MS });
    }
  }

  private async skip(code: string, slot: Date, reason: SkipReason): Promise<never> {
    await this.tryRecord(code, recordSkip(this.collections, code, slot, reason));
    this.events.emit({ type: 'slot_skipped', target: targetOf(code), code, slot, at: 'run', reason });
    throw new SlotSkipped(reason);
  }

  private async tryRecord(code: string, write: Promise<void>): Promise<void> {
    try {
      await write;
    } catch (error) {
      this.reportFailure(code, error);
    }
  }

  private reportFailure(code: string, error: unknown): void {
    this.events.emit({ type: 'loop_failed', loop: `notes of schedule ${code}`, error });
  }
}
