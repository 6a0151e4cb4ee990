/**
 * Reads and changes schedules for the admin API. Each change shares a transaction with its audit entry.
 *
 * Any stored schedule can be changed, but "run now" requires a live pod that declares the schedule. For a dynamic
 * schedule (one created at runtime), "run now" also requires the target to be registered on this pod. This pod needs
 * the target's lane and payload schema to enqueue the job.
 */
import type { Types } from 'mongoose';
import type * as Api from '../contract/index.js';
import { errorText } from '../../common/errors.js';
import { adminError, notFound, type AdminError } from '../http/admin_error.js';
import type { Clock } from '../../common/ports/clock.js';
import type { Tx } from '../../common/transactions/transaction.js';
import type { JobsConfig } from '../../jobs/jobs.options.js';
import type { AdminAudit } from './audit_writer.service.js';
import type { OwnershipCheck } from '../../jobs/observability/jobs_without_worker.js';
import { expressionOf, nextAfterChange, nextSlot, slotsOf } from '../../schedules/next_run_time.js';
import type { ScheduleDoc, SlotRunDoc } from '../../schedules/schedules.schema.js';
import type { SchedulesService } from '../../schedules/schedules.service.js';
import {
  listDeclaredSchedules,
  changeSchedule,
  findSchedule,
  findPodsWithTarget,
  runningSince,
  listDynamicSchedules,
} from '../../schedules/schedules.store.js';
import type { ScheduleChange, SchedulesCollections } from '../../schedules/schedules.store.js';
import type { SchedulesTick } from '../../schedules/poll_due_schedules.js';

type CheckedSchedule = ScheduleDoc & {
  runs: SlotRunDoc[];
  /** True if no live pod declares the schedule, so it cannot run. */
  orphaned: boolean;
};

const MAX_NEXT_SLOTS = 24;
/** The maximum number of pods listed in an `other_pod` error. */
const MAX_LISTED_PODS = 3;
const DAY_MS = 24 * 3_600_000;

/**
 * How many times a change to a schedule is attempted. An attempt fails if the scheduler, a starting pod or another
 * admin writes the schedule after the attempt has read it.
 */
const MAX_CHANGE_ATTEMPTS = 5;

interface ChangeRequest {
  readonly code: string;
  readonly actor: string;
  readonly reason: string | undefined;
}

/** Returns the change to apply and its audit action, or undefined if the schedule is already in the requested state. */
type PlanChange = (schedule: ScheduleDoc, now: Date) => { action: string; change: ScheduleChange } | undefined;

export class SchedulesAdmin {
  constructor(
    private readonly config: JobsConfig,
    private readonly collections: SchedulesCollections,
    private readonly clock: Clock,
    private readonly schedules: SchedulesService,
    private readonly ownership: OwnershipCheck,
    private readonly tick: SchedulesTick,
    private readonly audit: AdminAudit,
  ) {}

  /**
   * Lists the schedules declared in code. Dynamic schedules (created at runtime) are omitted: there can be a million.
   */
  async list(): Promise<Api.Schedule<Date, Types.ObjectId>[]> {
    return this.views(await listDeclaredSchedules(this.collections));
  }

  /**
   * Lists the schedules declared in code, for the overview. Omits their next run times, because computing those takes
   * longer than the database query.
   */
  async listForOverview(): Promise<CheckedSchedule[]> {
    return this.checkOwnership(await listDeclaredSchedules(this.collections));
  }

  /** Returns a page of the target's dynamic schedules (those created at runtime), sorted by their `code` field. */
  async listDynamic(
    target: string,
    page: { after: string | undefined; limit: number },
  ): Promise<Api.Schedule<Date, Types.ObjectId>[]> {
    return this.views(await listDynamicSchedules(this.collections, target, page));
  }

  async get(code: string): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.view(await this.require(code));
  }

  async runs(code: string): Promise<Api.ScheduleRuns<Date>> {
    const schedule = await this.require(code);
    const { last_success_at, disabled } = schedule;
    return {
      code,
      data: sortBySlot(schedule.runs).reverse(),
      ...(last_success_at && { last_success_at }),
      ...(disabled && { disabled }),
    };
  }

  /**
   * Enables a schedule. It continues at its next future run time. Occurrences that it missed while disabled do not run.
   */
  enable(code: string, actor: string, reason?: string): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.change({ code, actor, reason }, (schedule, now) =>
      schedule.enabled
        ? undefined
        : { action: 'schedule.enable', change: { enabled: true, next_run_at: nextSlot(schedule, now) } },
    );
  }

  /** Disables a schedule, so that it enqueues no more jobs. A job that is already enqueued still runs. */
  disable(code: string, actor: string, reason?: string): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.change({ code, actor, reason }, (schedule, at) => {
      if (!schedule.enabled) return undefined;
      const disabled = { at, actor, ...(reason !== undefined && { reason }) };
      return { action: 'schedule.disable', change: { enabled: false, disabled } };
    });
  }

  /**
   * Overrides the schedule's cron expression. If the new expression is invalid, throws `invalid_cron` and writes
   * nothing.
   */
  override(
    code: string,
    cron_override: string,
    actor: string,
    reason?: string,
  ): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.change({ code, actor, reason }, (schedule, now) => {
      const override = { cron_override, override_timezone: schedule.timezone };
      const next_run_at = nextAfterChange(schedule, { ...schedule, ...override }, now);
      return { action: 'schedule.override', change: { ...override, next_run_at } };
    });
  }

  clearOverride(code: string, actor: string, reason?: string): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.change({ code, actor, reason }, (schedule, now) => {
      if (schedule.cron_override === undefined) return undefined;
      const { cron_override: _, ...rest } = schedule;
      const next_run_at = nextAfterChange(schedule, rest, now);
      return { action: 'schedule.clear_override', change: { cron_override: null, next_run_at } };
    });
  }

  async runNow(code: string, actor: string, reason?: string): Promise<Api.ManualRun<Date>> {
    const schedule = await findSchedule(this.collections, code);
    const known = schedule && (await this.ownership.filterRegistered([schedule.target])).size > 0;
    if (!known) throw notFound(`no live pod declares ${code}`);
    if (schedule.name !== undefined && !this.schedules.ticked().includes(schedule.target))
      throw await this.otherPodError(schedule.target);
    return this.collections.inTransaction(async (tx) => {
      const run = await this.schedules.runBeside(schedule, this.clock.now(), tx);
      await this.audit.record(tx, { actor, action: 'schedule.run_now', subject: code, reason });
      return run;
    });
  }

  private async otherPodError(target: string): Promise<AdminError> {
    const since = new Date(this.clock.now().getTime() - this.config.lease.worker_ttl_ms);
    const pods = await findPodsWithTarget(this.collections, target, since);
    const names = pods.slice(0, MAX_LISTED_PODS).join(', ');
    return adminError(
      409,
      'other_pod',
      `the target ${target} is not registered on this pod; send the request to one of these pods: ${names}`,
    );
  }

  /** Computes the schedule's next `count` run times, even if the schedule is disabled. */
  async preview(code: string, count: number): Promise<Api.SchedulePreview<Date>> {
    const schedule = await this.require(code);
    const { next, either_day } = slotsOf(schedule);
    const slots = [nextSlot(schedule, this.clock.now())];
    while (slots.length < count) slots.push(next(slots.at(-1)!));
    return { code, ...expressionOf(schedule), slots, ...(either_day && { note: EITHER_DAY_NOTE }) };
  }

  private async require(code: string): Promise<ScheduleDoc> {
    const schedule = await findSchedule(this.collections, code);
    if (!schedule) throw notFound(`no schedule has the code ${code}`);
    return schedule;
  }

  private async change(request: ChangeRequest, planChange: PlanChange): Promise<Api.Schedule<Date, Types.ObjectId>> {
    const { code } = request;
    for (let attempt = 0; attempt < MAX_CHANGE_ATTEMPTS; attempt++) {
      const schedule = await this.require(code);
      const now = this.clock.now();
      const decision = planChange(schedule, now);
      if (!decision) return this.view(schedule);
      const changed = await this.collections.inTransaction(async (tx) =>
        this.write(tx, schedule, decision, request, now),
      );
      if (!changed) continue;
      this.tick.wake();
      return this.view(changed);
    }
    throw adminError(409, 'conflict', `schedule ${code} is being changed concurrently; try again`);
  }

  private async write(
    tx: Tx,
    schedule: ScheduleDoc,
    { action, change }: NonNullable<ReturnType<PlanChange>>,
    { actor, reason }: ChangeRequest,
    now: Date,
  ): Promise<ScheduleDoc | null> {
    const changed = await changeSchedule(this.collections, schedule, change, now, tx.session);
    const detail = change.cron_override ?? undefined;
    if (changed) await this.audit.record(tx, { actor, action, subject: schedule.code, reason, detail });
    return changed;
  }

  private async view(schedule: ScheduleDoc): Promise<Api.Schedule<Date, Types.ObjectId>> {
    const [view] = await this.views([schedule]);
    return view!;
  }

  private async views(docs: readonly ScheduleDoc[]): Promise<Api.Schedule<Date, Types.ObjectId>[]> {
    const codes = docs.map(({ code }) => code);
    const [facts, running] = await Promise.all([this.checkOwnership(docs), runningSince(this.collections, codes)]);
    const now = this.clock.now();
    return facts.map(({ payload: _, ...schedule }) => {
      const running_since = running.get(schedule.code);
      return { ...schedule, ...computeNextSlots(schedule, now), ...(running_since && { running_since }) };
    });
  }

  private async checkOwnership(docs: readonly ScheduleDoc[]): Promise<CheckedSchedule[]> {
    const known = await this.ownership.filterRegistered(docs.map(({ target }) => target));
    return docs.map((schedule) => ({
      ...schedule,
      runs: sortBySlot(schedule.runs),
      orphaned: !known.has(schedule.target),
    }));
  }
}

/**
 * Sorts runs by their scheduled time (`slot`). The stored order is not reliable, because a delayed write can append a
 * run after newer runs.
 */
const sortBySlot = (runs: readonly SlotRunDoc[] = []): SlotRunDoc[] =>
  [...runs].sort((a, b) => a.slot.getTime() - b.slot.getTime());

function computeNextSlots(
  schedule: ScheduleDoc,
  now: Date,
): Pick<Api.Schedule<Date, Types.ObjectId>, 'next_slots' | 'error'> {
  try {
    const { next } = slotsOf(schedule);
    const next_slots: Date[] = [];
    const until = new Date(now.getTime() + DAY_MS);
    for (let slot = nextSlot(schedule, now); schedule.enabled && slot <= until; slot = next(slot)) {
      if (next_slots.push(slot) === MAX_NEXT_SLOTS) break;
    }
    return { next_slots };
  } catch (error) {
    return { next_slots: [], error: errorText(error) };
  }
}

const EITHER_DAY_NOTE =
  'the expression restricts both day of month and weekday, so a day matches if either does. Put "+" before the weekday to require both';
