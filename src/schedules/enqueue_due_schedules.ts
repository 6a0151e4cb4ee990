/**
 * Enqueues a job for each due slot (scheduled occurrence). All pods compete for this work. The first pod that advances
 * the schedule's `next_run_at` inserts the job in the same transaction. So a slot never gets a second job, even if pods
 * stall or crash (invariant 8). A dedupe key alone would not be enough, because it prevents duplicates only while the
 * job exists.
 *
 * The due slots of one target are enqueued as a batch. If the batch fails, each schedule is retried alone, so that an
 * invalid or locked schedule does not block the others.
 */
import { Inject, Injectable } from '@nestjs/common';
import { fieldOf, InvalidInputError } from '../common/errors.js';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { crashPoint } from '../common/ports/crash_points.js';
import { isCausedByUnavailableDatabase } from '../common/mongo/database_unavailable.js';
import { SideEffectService } from '../jobs/enqueue/enqueue.service.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { RetentionWorker } from '../jobs/pod/retention.worker.js';
import { expressionOf, slotsOf } from './next_run_time.js';
import { planTick, SkipReason, skipDueSlots, type TickPlan } from './run_or_skip_rules.js';
import type { ScheduleDoc } from './schedules.schema.js';
import {
  advance,
  isPaused,
  SCHEDULES_COLLECTIONS,
  hasWaitingSlot,
  findWaitingDedupeKeys,
  type SchedulesCollections,
} from './schedules.store.js';
import { buildSlotJob, type SlotJob } from './build_scheduled_job.js';

/** Give up quickly if another transaction has locked a schedule, because other schedules are waiting. */
const CONFLICTS = { conflicts_ms: 500 } as const;
/** The maximum number of schedules whose jobs are enqueued in one transaction. */
const MAX_BATCH_SIZE = 100;
/**
 * If a schedule's payload fails validation, its due run is retried for this long before it is skipped. During a
 * deployment, a pod with a newer application version may accept the payload.
 */
const DEPLOYMENT_GRACE_MS = 5 * 60_000;

export interface DueSlotsResult {
  readonly next: Date[];
  /**
   * True if a batch was rolled back because another writer changed one of its schedules. The caller must read the due
   * schedules again.
   */
  readonly lostRace: boolean;
}

interface Step {
  readonly schedule: ScheduleDoc;
  readonly plan: TickPlan;
  readonly job: SlotJob | undefined;
}

/** True if the job is invalid, or if the target's payload schema threw an error. A retry would fail in the same way. */
const isValidationError = (error: unknown): boolean =>
  error instanceof InvalidInputError || fieldOf(error, 'code') === 'schema_failed';

/** Thrown to roll back the transaction if another writer changed any of the schedules. */
class LostRace extends Error {}

@Injectable()
export class DueSlots {
  /**
   * The invalid cron expression that was last reported for each schedule. Such a schedule stays due on every poll, and
   * this map ensures that it is reported only once.
   */
  private readonly reportedExpressions = new Map<string, string>();
  /** The names of the schedules that failed in the previous poll. Each is processed alone instead of in a batch. */
  private isolated = new Set<string>();

  constructor(
    @Inject(SCHEDULES_COLLECTIONS) private readonly collections: SchedulesCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(SideEffectService) private readonly sideEffect: SideEffectService,
    @Inject(RetentionWorker) private readonly retention: RetentionWorker,
  ) {}

  /**
   * Enqueues the jobs of these due schedules, which may belong to different targets. If a schedule fails, appends the
   * error to `errors` and continues with the other schedules.
   */
  async enqueueDue(schedules: readonly ScheduleDoc[], errors: unknown[]): Promise<DueSlotsResult> {
    const next: Date[] = [];
    let lostRace = false;
    const failed = new Set<string>();
    const add = (result: DueSlotsResult): void => {
      next.push(...result.next);
      lostRace ||= result.lostRace;
    };
    const tryAlone = async (schedule: ScheduleDoc): Promise<void> => {
      try {
        const result = await this.enqueueOne(schedule, failed.size < MAX_BATCH_SIZE);
        if (result === 'refused') failed.add(schedule.code);
        else add(result);
      } catch (error) {
        failed.add(schedule.code);
        errors.push(error);
      }
    };
    for (const batch of this.batches(schedules)) {
      if (batch.length === 1) await tryAlone(batch[0]!);
      else {
        try {
          add(await this.enqueueBatch(batch));
        } catch (error) {
          if (isCausedByUnavailableDatabase(error)) errors.push(error);
          else for (const schedule of batch) await tryAlone(schedule);
        }
      }
    }
    this.isolated = failed;
    return { next, lostRace };
  }

  private batches(schedules: readonly ScheduleDoc[]): ScheduleDoc[][] {
    const open = new Map<string, ScheduleDoc[]>();
    const batches: ScheduleDoc[][] = [];
    for (const schedule of schedules) {
      const alone = this.isolated.has(schedule.code);
      const batch = alone ? undefined : open.get(schedule.target);
      if (batch && batch.length < MAX_BATCH_SIZE) {
        batch.push(schedule);
        continue;
      }
      const newBatch = [schedule];
      batches.push(newBatch);
      if (!alone) open.set(schedule.target, newBatch);
    }
    return batches;
  }

  /**
   * Enqueues the due job of one schedule. If the payload fails validation on this pod, skips the occurrence. If
   * `canDefer` is true, the skip is delayed until the occurrence is overdue by `DEPLOYMENT_GRACE_MS`. This gives
   * another pod time to enqueue the job.
   */
  private async enqueueOne(schedule: ScheduleDoc, canDefer: boolean): Promise<DueSlotsResult | 'refused'> {
    try {
      return await this.enqueueBatch([schedule]);
    } catch (error) {
      if (!isValidationError(error)) throw error;
      // A stored payload can become invalid for two reasons: the target's payload schema has changed, or this pod runs
      // an outdated application version.
      if (!this.isolated.has(schedule.code))
        this.events.emit({ type: 'schedule_broken', target: schedule.target, code: schedule.code, error });
      if (canDefer && this.clock.now().getTime() < schedule.next_run_at!.getTime() + DEPLOYMENT_GRACE_MS)
        return 'refused';
      // Skip this occurrence. If the schedule stayed due forever, it would delay other schedules.
      return this.enqueueBatch([schedule], SkipReason.refused);
    }
  }

  /**
   * Advances `next_run_at` of these schedules and enqueues their jobs, in one transaction. The schedules must have the
   * same target.
   */
  private async enqueueBatch(schedules: readonly ScheduleDoc[], refused?: SkipReason): Promise<DueSlotsResult> {
    const now = this.clock.now();
    const steps = await this.stepsOf(schedules, now, refused);
    if (steps.length === 0) return { next: [], lostRace: false };
    crashPoint('before_slot');
    const won = await this.write(steps, now);
    crashPoint('after_slot');
    if (won) for (const step of steps) this.emitEvents(step);
    for (const { schedule } of won ? steps : [])
      if (schedule.last_run?.result === 'failure') await this.retention.trimSlots(schedule.target);
    return { next: steps.map(({ plan }) => plan.next), lostRace: !won && steps.length > 1 };
  }

  private async write(steps: readonly Step[], now: Date): Promise<boolean> {
    const advances = steps.map(({ schedule, plan, job }) => ({ schedule, ...plan, job: job?.dedupe_key }));
    const jobs = steps.flatMap(({ job }) => job ?? []);
    try {
      await this.collections.inTransaction(async (tx) => {
        if ((await advance(this.collections, advances, now, tx.session)) < steps.length) throw new LostRace();
        if (jobs.length > 0) await this.sideEffect.enqueueMany(jobs, tx);
      }, CONFLICTS);
      return true;
    } catch (error) {
      if (error instanceof LostRace) return false;
      throw error;
    }
  }

  private async stepsOf(schedules: readonly ScheduleDoc[], now: Date, refused?: SkipReason): Promise<Step[]> {
    const plans = this.plansOf(schedules, now);
    const toEnqueue = schedules.filter((schedule) => plans.get(schedule)?.enqueue);
    const reasons = refused
      ? new Map(toEnqueue.map((schedule) => [schedule, refused]))
      : await this.findBacklogged(toEnqueue);
    return [...plans].map(([schedule, first]) => {
      const reason = reasons.get(schedule);
      const plan = reason ? skipDueSlots(first, reason) : first;
      return { schedule, plan, job: plan.enqueue ? buildSlotJob(schedule, plan.newest) : undefined };
    });
  }

  /**
   * Decides for each schedule which due occurrences to enqueue or skip. Reports and omits schedules whose cron
   * expression or time zone is invalid.
   */
  private plansOf(schedules: readonly ScheduleDoc[], now: Date): Map<ScheduleDoc, TickPlan> {
    const plans = new Map<ScheduleDoc, TickPlan>();
    /** Caches the plans. Thousands of schedules may share a cron expression, and parsing it takes milliseconds. */
    const planCache = new Map<string, TickPlan>();
    for (const schedule of schedules) {
      const expression = JSON.stringify(expressionOf(schedule));
      const cacheKey = `${expression} ${schedule.next_run_at!.getTime()} ${schedule.missed_slot_policy}`;
      try {
        const plan =
          planCache.get(cacheKey) ??
          planTick({
            stored: schedule.next_run_at!,
            now,
            policy: schedule.missed_slot_policy,
            slots: slotsOf(schedule),
          });
        planCache.set(cacheKey, plan);
        plans.set(schedule, plan);
        this.reportedExpressions.delete(schedule.code);
      } catch (error) {
        const { target, code } = schedule;
        if (this.reportedExpressions.get(code) !== expression)
          this.events.emit({ type: 'schedule_broken', target, code, error });
        this.reportedExpressions.set(code, expression);
      }
    }
    return plans;
  }

  /**
   * Finds the schedules that must skip their due occurrence because the job of an earlier occurrence is still waiting.
   * This keeps jobs from piling up while a target is not processing them. One waiting job is enough to catch up.
   */
  private async findBacklogged(schedules: readonly ScheduleDoc[]): Promise<Map<ScheduleDoc, SkipReason>> {
    const reasons = new Map<ScheduleDoc, SkipReason>();
    const last = schedules.flatMap(({ last_job }) => last_job ?? []);
    const waiting = last.length > 0 ? await findWaitingDedupeKeys(this.collections, last) : new Set<string>();
    for (const schedule of schedules) {
      const { name, target, last_job } = schedule;
      if (last_job !== undefined && waiting.has(last_job)) reasons.set(schedule, SkipReason.previousSlotWaiting);
      // A schedule without a `name` is declared in code. It skips the occurrence here only if its target is paused and
      // already has a waiting job. In all other cases the job is enqueued. When the job starts, `SlotRunner` checks
      // whether it is too late to run.
      if (
        name === undefined &&
        (await isPaused(this.collections, target)) &&
        (await hasWaitingSlot(this.collections, target))
      )
        reasons.set(schedule, SkipReason.targetPaused);
    }
    return reasons;
  }

  private emitEvents({ schedule: { target, code }, plan: { enqueue, newest, skipped } }: Step): void {
    if (skipped) {
      const { first, last: slot, reason } = skipped;
      this.events.emit({
        type: 'slot_skipped',
        target,
        code,
        slot,
        at: 'tick',
        reason,
        ...(first < slot && { first }),
      });
    }
    if (enqueue) this.events.emit({ type: 'slot_enqueued', target, code, slot: newest });
  }
}
