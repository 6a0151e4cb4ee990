/**
 * Turns due slots into jobs. Every pod tries: the first one to move `next_run_at` inserts the slot's row in the same
 * transaction, so that each slot gets one row, however many pods tick, stall or crash (invariant 8). A dedupe key alone
 * would protect a slot only while its row exists.
 *
 * The due slots of one target are turned together. Where that fails each goes by itself, so that a faulty schedule, or one
 * whose row somebody else's transaction holds, does not stop the others.
 */
import { Inject, Injectable } from '@nestjs/common';
import { fieldOf, InvalidInputError } from '../common/errors.js';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { crashPoint } from '../common/ports/crash_points.js';
import { comesOfDatabaseAway } from '../common/mongo/unavailable.js';
import { SideEffectService } from '../jobs/enqueue/side_effect.service.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { RetentionWorker } from '../jobs/pod/retention.worker.js';
import { expressionOf, slotsOf } from './effective_slots.js';
import { planTick, SkipReason, withoutSlot, type TickPlan } from './schedule_rules.js';
import type { ScheduleDoc } from './schedules.schema.js';
import {
  advance,
  isPaused,
  SCHEDULES_COLLECTIONS,
  slotWaits,
  waitingJobs,
  type SchedulesCollections,
} from './schedules.store.js';
import { jobOfSlot, type SlotJob } from './slot_jobs.js';

/** Other schedules wait for their turn behind one whose row somebody else's transaction holds. */
const CONFLICTS = { conflicts_ms: 500 } as const;
/** Most slots that one transaction turns into jobs. */
const MOST_AT_ONCE = 100;
/** In a deployment, pods with the new code may take a slot that those with the old code refuse. */
const DEPLOYMENT_MS = 5 * 60_000;

export interface Turned {
  readonly next: Date[];
  /** Somebody else has changed some of several schedules: read them again. */
  readonly lost: boolean;
}

interface Step {
  readonly row: ScheduleDoc;
  readonly plan: TickPlan;
  readonly job: SlotJob | undefined;
}

/** Also of a schema that throws: it will not judge this payload the next time either. */
const isRefusal = (error: unknown): boolean =>
  error instanceof InvalidInputError || fieldOf(error, 'code') === 'schema_failed';

/** Undoes a transaction of which only a part matched. */
class Lost extends Error {}

@Injectable()
export class DueSlots {
  /** What the last report about a faulty schedule was about: it is due at every tick, but reported only once. */
  private readonly complaints = new Map<string, string>();
  /** Schedules that failed last time: they go by themselves. */
  private apart = new Set<string>();

  constructor(
    @Inject(SCHEDULES_COLLECTIONS) private readonly collections: SchedulesCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(SideEffectService) private readonly sideEffect: SideEffectService,
    @Inject(RetentionWorker) private readonly retention: RetentionWorker,
  ) {}

  /** Rows of any targets. Adds to `errors` what went wrong with single ones. */
  async turn(rows: readonly ScheduleDoc[], errors: unknown[]): Promise<Turned> {
    const next: Date[] = [];
    let lost = false;
    const failed = new Set<string>();
    const add = (turned: Turned): void => {
      next.push(...turned.next);
      lost ||= turned.lost;
    };
    const alone = async (row: ScheduleDoc): Promise<void> => {
      try {
        const turned = await this.turnAlone(row, failed.size < MOST_AT_ONCE);
        if (turned === 'refused') failed.add(row.code);
        else add(turned);
      } catch (error) {
        failed.add(row.code);
        errors.push(error);
      }
    };
    for (const batch of this.batches(rows)) {
      if (batch.length === 1) await alone(batch[0]!);
      else {
        try {
          add(await this.turnTogether(batch));
        } catch (error) {
          if (comesOfDatabaseAway(error)) errors.push(error);
          else for (const row of batch) await alone(row);
        }
      }
    }
    this.apart = failed;
    return { next, lost };
  }

  private batches(rows: readonly ScheduleDoc[]): ScheduleDoc[][] {
    const open = new Map<string, ScheduleDoc[]>();
    const batches: ScheduleDoc[][] = [];
    for (const row of rows) {
      const alone = this.apart.has(row.code);
      const batch = alone ? undefined : open.get(row.target);
      if (batch && batch.length < MOST_AT_ONCE) {
        batch.push(row);
        continue;
      }
      const begun = [row];
      batches.push(begun);
      if (!alone) open.set(row.target, begun);
    }
    return batches;
  }

  /** `patient`: a slot that this pod refuses may wait for another one. */
  private async turnAlone(row: ScheduleDoc, patient: boolean): Promise<Turned | 'refused'> {
    try {
      return await this.turnTogether([row]);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      // The target's schema may have changed since the schedule was set, or is about to change here.
      if (!this.apart.has(row.code))
        this.events.emit({ type: 'schedule_broken', target: row.target, code: row.code, error });
      if (patient && this.clock.now().getTime() < row.next_run_at!.getTime() + DEPLOYMENT_MS) return 'refused';
      // Left due for ever, it would be in the way of others.
      return this.turnTogether([row], SkipReason.refused);
    }
  }

  /** All of these schedules of one target, or none. */
  private async turnTogether(rows: readonly ScheduleDoc[], refused?: SkipReason): Promise<Turned> {
    const now = this.clock.now();
    const steps = await this.stepsOf(rows, now, refused);
    if (steps.length === 0) return { next: [], lost: false };
    crashPoint('before_slot');
    const won = await this.write(steps, now);
    crashPoint('after_slot');
    if (won) for (const step of steps) this.announce(step);
    for (const { row } of won ? steps : [])
      if (row.last_run?.result === 'failure') await this.retention.trimSlots(row.target);
    return { next: steps.map(({ plan }) => plan.next), lost: !won && steps.length > 1 };
  }

  private async write(steps: readonly Step[], now: Date): Promise<boolean> {
    const advances = steps.map(({ row, plan, job }) => ({ row, ...plan, job: job?.dedupe_key }));
    const jobs = steps.flatMap(({ job }) => job ?? []);
    try {
      await this.collections.inTransaction(async (tx) => {
        if ((await advance(this.collections, advances, now, tx.session)) < steps.length) throw new Lost();
        if (jobs.length > 0) await this.sideEffect.enqueueMany(jobs, tx);
      }, CONFLICTS);
      return true;
    } catch (error) {
      if (error instanceof Lost) return false;
      throw error;
    }
  }

  private async stepsOf(rows: readonly ScheduleDoc[], now: Date, refused?: SkipReason): Promise<Step[]> {
    const plans = this.plansOf(rows, now);
    const wanted = rows.filter((row) => plans.get(row)?.enqueue);
    const reasons = refused ? new Map(wanted.map((row) => [row, refused])) : await this.pileUps(wanted);
    return [...plans].map(([row, first]) => {
      const reason = reasons.get(row);
      const plan = reason ? withoutSlot(first, reason) : first;
      return { row, plan, job: plan.enqueue ? jobOfSlot(row, plan.newest) : undefined };
    });
  }

  /** Leaves out schedules that cannot be read. */
  private plansOf(rows: readonly ScheduleDoc[], now: Date): Map<ScheduleDoc, TickPlan> {
    const plans = new Map<ScheduleDoc, TickPlan>();
    /** Thousands may run on Mondays at 8, and to read an expression takes milliseconds. */
    const known = new Map<string, TickPlan>();
    for (const row of rows) {
      const expression = JSON.stringify(expressionOf(row));
      const like = `${expression} ${row.next_run_at!.getTime()} ${row.missed_slot_policy}`;
      try {
        const plan =
          known.get(like) ??
          planTick({ stored: row.next_run_at!, now, policy: row.missed_slot_policy, slots: slotsOf(row) });
        known.set(like, plan);
        plans.set(row, plan);
        this.complaints.delete(row.code);
      } catch (error) {
        const { target, code } = row;
        if (this.complaints.get(code) !== expression)
          this.events.emit({ type: 'schedule_broken', target, code, error });
        this.complaints.set(code, expression);
      }
    }
    return plans;
  }

  /** Schedules whose slots would pile up, and why: one run is enough when their target goes on. */
  private async pileUps(rows: readonly ScheduleDoc[]): Promise<Map<ScheduleDoc, SkipReason>> {
    const reasons = new Map<ScheduleDoc, SkipReason>();
    const last = rows.flatMap(({ last_job }) => last_job ?? []);
    const waiting = last.length > 0 ? await waitingJobs(this.collections, last) : new Set<string>();
    for (const row of rows) {
      const { name, target, last_job } = row;
      if (last_job !== undefined && waiting.has(last_job)) reasons.set(row, SkipReason.previousSlotWaiting);
      // Of a declared one a late slot is also judged when it starts (slot_runner.ts).
      if (
        name === undefined &&
        (await isPaused(this.collections, target)) &&
        (await slotWaits(this.collections, target))
      )
        reasons.set(row, SkipReason.targetPaused);
    }
    return reasons;
  }

  private announce({ row: { target, code }, plan: { enqueue, newest, skipped } }: Step): void {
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
