/**
 * Holds this pod's declared schedules and syncs them to the database. The sync never deletes a schedule, because
 * another version of the application may declare it.
 *
 * Each pod writes its declarations at startup. So if pods declare different options for a schedule, the live pod that
 * started last wins. This can be an old pod that restarts during a deployment and writes the old options. After that
 * pod has stopped, a remaining pod writes the new options again (see `correct()`).
 */
import { Inject, Injectable } from '@nestjs/common';
import { InvalidInputError, SidelaneError, isLocked } from '../common/errors.js';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../common/ports/id_generator.js';
import { formatKnownNames } from '../common/setup/did_you_mean.js';
import type { TxArgument } from '../common/transactions/find_transaction_to_join.js';
import { SideEffectService } from '../jobs/enqueue/enqueue.service.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { DeliveryMode, JobLane } from '../jobs/jobs.types.js';
import { OwnershipCheck } from '../jobs/observability/jobs_without_worker.js';
import { JobTargetsRegistry } from '../jobs/targets/job_targets.registry.js';
import { parseCron } from './cron.js';
import { nextAfterChange } from './next_run_time.js';
import {
  checkDeclaration,
  targetOf,
  type DeclaredFields,
  type ScheduleDeclaration,
} from './validate_declared_schedule.js';
import { SCHEDULES_CONFIG, type SchedulesConfig } from './schedules.options.js';
import type { ScheduleDoc } from './schedules.schema.js';
import { findSchedule, insertSchedule, SCHEDULES_COLLECTIONS, updateDeclared } from './schedules.store.js';
import type { SchedulesCollections } from './schedules.store.js';
import { DynamicSchedules, type DataSchedule } from './dynamic_schedules.js';
import { buildSlotJob, type SlotSource } from './build_scheduled_job.js';
import { SlotRunner } from './declared_schedule_runner.js';

/**
 * The maximum number of attempts to store one schedule. If several starting pods update the same schedule at once, only
 * one update succeeds, and the other pods try again.
 */
const SYNC_ROUNDS = 10;

/** Identifies a manual run, which was enqueued in addition to the scheduled runs. */
export interface ExtraRun {
  readonly code: string;
  readonly slot: Date;
  readonly dedupe_key: string;
}

/** Declares schedules, manages dynamic schedules, and runs a schedule on demand. */
@Injectable()
export class SchedulesService {
  private readonly declared = new Map<string, DeclaredFields>();
  /** The names of the schedules whose stored options differed from this pod's declaration at the last comparison. */
  private mismatched = new Set<string>();
  private synced = false;
  /** The names of the schedules that have no time zone, neither in their own options nor in the module's options. */
  private readonly defaultZoneCodes: string[] = [];

  constructor(
    @Inject(SCHEDULES_CONFIG) private readonly config: SchedulesConfig,
    @Inject(SCHEDULES_COLLECTIONS) private readonly collections: SchedulesCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(SlotRunner) private readonly runner: SlotRunner,
    @Inject(OwnershipCheck) private readonly ownership: OwnershipCheck,
    @Inject(SideEffectService) private readonly sideEffect: SideEffectService,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(DynamicSchedules) private readonly dynamic: DynamicSchedules,
  ) {}

  /**
   * Declares a schedule without the `@Schedule` decorator. Call it from `onModuleInit`. Throws:
   * - `invalid_schedule`, `invalid_cron`, `invalid_timezone` or `invalid_target` for an invalid option;
   * - `duplicate_schedule` if a schedule with this name (`code`) is already declared;
   * - `declared_too_late` if the application has already started.
   */
  declare(declaration: ScheduleDeclaration): void {
    const declared = checkDeclaration(declaration, this.config.timezone);
    const { code, retry_count } = declared;
    if (this.declared.has(code))
      throw new SidelaneError('duplicate_schedule', `schedule ${code} is declared twice`, 'code');
    // Schedules are stored at startup. A schedule that is declared later would silently never run.
    if (this.synced)
      throw new SidelaneError(
        'declared_too_late',
        `schedule ${code} was declared after startup; declare it in onModuleInit`,
        'code',
      );
    const { handler, timeout_ms, keep_dead_ms } = declaration;
    this.targets.register({
      name: targetOf(code),
      lane: JobLane.long,
      exclusive: true,
      delivery_mode: DeliveryMode.atLeastOnce,
      max_attempts: retry_count,
      ...(timeout_ms !== undefined && { timeout_ms }),
      ...(keep_dead_ms !== undefined && { keep_dead_ms }),
      handler: (job, ctx) => this.runner.run(declared, handler, job, ctx),
    });
    this.declared.set(code, declared);
    if (declaration.timezone === undefined && this.config.usesDefaultZone) this.defaultZoneCodes.push(code);
  }

  /** Returns the names (`code`) of the schedules that this pod declares. */
  codes(): string[] {
    return [...this.declared.keys()];
  }

  /** Returns the names of the targets whose schedules this pod polls. */
  ticked(): string[] {
    return this.targets.all().map(({ name }) => name);
  }

  /**
   * Creates or updates the dynamic schedule with this target and name, and returns its next run time. At each scheduled
   * time, the target receives a job with the given payload.
   *
   * Like `enqueue`, this method joins the caller's transaction. It writes nothing if the schedule is unchanged. It
   * throws `invalid_schedule`, `invalid_cron`, `invalid_timezone`, or any validation error of `enqueue`.
   */
  set<Payload = unknown>(schedule: DataSchedule<Payload>, tx?: TxArgument): Promise<{ next: Date }> {
    return this.dynamic.set(schedule, tx);
  }

  /**
   * Removes a dynamic schedule. Jobs that are already enqueued still run. Returns false if the schedule does not exist.
   */
  remove(schedule: Pick<DataSchedule, 'target' | 'name'>, tx?: TxArgument): Promise<boolean> {
    return this.dynamic.remove(schedule, tx);
  }

  /** Returns whether this pod declares a schedule with this name (`code`). */
  has(code: string): boolean {
    return this.declared.has(code);
  }

  /**
   * Enqueues one extra run of a declared schedule, even if the schedule is disabled. The run is never skipped as late.
   * `slot` is the scheduled time that the handler receives (default: now). Joins the caller's transaction, like
   * `enqueue`. Throws `unknown_schedule` if this pod declares no schedule with this name (`code`).
   */
  async runNow(code: string, slot = this.clock.now(), tx?: TxArgument): Promise<ExtraRun> {
    if (!this.has(code)) {
      const message = `schedule ${JSON.stringify(code)} is not declared on this pod${formatKnownNames(String(code), this.codes())}`;
      throw new InvalidInputError('unknown_schedule', message, 'code');
    }
    if (!(slot instanceof Date && Number.isFinite(slot.getTime())))
      throw new InvalidInputError('invalid_slot', 'slot: expected a valid Date', 'slot');
    return this.runBeside({ code, target: targetOf(code) }, slot, tx);
  }

  /**
   * Enqueues one extra run. Unlike `runNow`, this method also accepts two kinds of schedule that this pod does not
   * declare:
   * - a schedule that another live pod declares;
   * - a dynamic schedule, if its target is registered on this pod.
   */
  async runBeside(schedule: SlotSource, slot: Date, tx?: TxArgument): Promise<ExtraRun> {
    const { code, target } = schedule;
    if (!this.targets.get(target)) this.targets.runsElsewhere(target, JobLane.long);
    const job = buildSlotJob(schedule, slot, { run_now: this.ids.sortable() });
    await this.sideEffect.enqueueMany([job], tx);
    return { code, slot, dedupe_key: job.dedupe_key };
  }

  /** Writes the declared schedules to the database. The module calls it after all modules are initialised. */
  async sync(): Promise<void> {
    const { timezone } = this.config;
    // Warn about the default time zone only on the first call. This method is called again if the database is
    // unavailable.
    if (!this.synced && this.defaultZoneCodes.length > 0)
      this.events.emit({ type: 'zone_assumed', timezone, codes: this.defaultZoneCodes });
    this.synced = true;
    for (const declared of this.declared.values()) await this.syncUnlessLocked(declared);
  }

  /**
   * Overwrites stored schedules that differ from this pod's declarations. Leaves a schedule unchanged if another live
   * pod declares it and started later than this pod.
   *
   * A starting pod stores its declarations before its first heartbeat, so for a moment other pods cannot see that pod.
   * To avoid undoing its write, this method overwrites a schedule only if the previous call also found a difference.
   */
  async correct(rows: readonly ScheduleDoc[]): Promise<void> {
    const mismatched = rows
      .filter((stored) => differs(stored, this.declared.get(stored.code)!))
      .map(({ code }) => code);
    const stillMismatched = mismatched.filter((code) => this.mismatched.has(code));
    this.mismatched = new Set(mismatched);
    if (stillMismatched.length === 0) return;
    const ownTargets = new Set(await this.ownership.newestFor(stillMismatched.map(targetOf)));
    for (const code of stillMismatched)
      if (ownTargets.has(targetOf(code))) await this.syncUnlessLocked(this.declared.get(code)!);
  }

  /**
   * Stores a declared schedule. If another transaction has locked the document, returns without storing it, so that the
   * other schedules are not delayed. A later call of `correct()` tries again.
   */
  private async syncUnlessLocked(declared: DeclaredFields): Promise<void> {
    try {
      await this.syncOne(declared);
    } catch (error) {
      if (!isLocked(error)) throw error;
      this.mismatched.add(declared.code);
    }
  }

  private async syncOne(declared: DeclaredFields): Promise<void> {
    for (let round = 0; round < SYNC_ROUNDS; round++) {
      const now = this.clock.now();
      const stored = await findSchedule(this.collections, declared.code);
      if (!stored) {
        const next = parseCron(declared.cron, declared.timezone).next(now);
        if (await insertSchedule(this.collections, declared, next, now)) return;
      } else {
        const next = this.nextAfterBoot(stored, declared, now);
        if (!next && !differs(stored, declared)) return;
        if (await updateDeclared(this.collections, stored, declared, next, now)) return;
      }
    }
    throw new SidelaneError(
      'schedule_contended',
      `cannot sync schedule ${declared.code}: other pods keep changing it; check that all pods declare the same options`,
    );
  }

  /**
   * Returns a new `next_run_at` if the cron expression or time zone has changed and no run is due. Returns `undefined`
   * to keep the stored time.
   */
  private nextAfterBoot(stored: ScheduleDoc, declared: DeclaredFields, now: Date): Date | undefined {
    try {
      const next = nextAfterChange(stored, { ...stored, ...declared }, now);
      return next === stored.next_run_at ? undefined : next;
    } catch (error) {
      this.events.emit({ type: 'schedule_broken', target: declared.target, code: declared.code, error });
      return undefined;
    }
  }
}

function differs(stored: ScheduleDoc, declared: DeclaredFields): boolean {
  return (Object.keys(declared) as (keyof DeclaredFields)[]).some((field) => stored[field] !== declared[field]);
}
