/**
 * The schedules that this pod's code declares, and their sync with the database. The sync inserts and updates rows, but
 * deletes none: a schedule that this pod does not know may be declared by another version of the code.
 *
 * Where versions differ, the newest live pod is right. Each pod writes its declarations when it boots; an old one that
 * restarts in the middle of a deployment thereby brings its own back. Once it is gone, `correct` mends that.
 */
import { Inject, Injectable } from '@nestjs/common';
import { InvalidInputError, SidelaneError, isLocked } from '../common/errors.js';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../common/ports/ids.js';
import { knownNames } from '../common/setup/did_you_mean.js';
import type { TxArgument } from '../common/transactions/callers_transaction.js';
import { SideEffectService } from '../jobs/enqueue/side_effect.service.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { DeliveryMode, JobLane } from '../jobs/jobs.types.js';
import { OwnershipCheck } from '../jobs/observability/ownership_check.js';
import { JobTargetsRegistry } from '../jobs/targets/job_targets.registry.js';
import { parseCron } from './cron.js';
import { nextAfterChange } from './effective_slots.js';
import { checkDeclaration, targetOf, type DeclaredFields, type ScheduleDeclaration } from './schedule_declaration.js';
import { SCHEDULES_CONFIG, type SchedulesConfig } from './schedules.options.js';
import type { ScheduleDoc } from './schedules.schema.js';
import { findSchedule, insertSchedule, SCHEDULES_COLLECTIONS, updateDeclared } from './schedules.store.js';
import type { SchedulesCollections } from './schedules.store.js';
import { DataSchedules, type DataSchedule } from './data_schedules.js';
import { jobOfSlot, type SlotSource } from './slot_jobs.js';
import { SlotRunner } from './slot_runner.js';

/** Pods that boot at once may change the same row; each round one of them succeeds. */
const SYNC_ROUNDS = 10;

/** A run beside the slots. */
export interface ExtraRun {
  readonly code: string;
  readonly slot: Date;
  readonly dedupe_key: string;
}

@Injectable()
export class SchedulesService {
  private readonly declared = new Map<string, DeclaredFields>();
  /** Schedules whose rows said otherwise than this pod's code when they were last compared. */
  private strange = new Set<string>();
  private synced = false;
  /** Schedules that are read in a zone which nobody named. */
  private readonly zoneless: string[] = [];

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
    @Inject(DataSchedules) private readonly data: DataSchedules,
  ) {}

  /**
   * Declares a schedule of this pod; call it from `onModuleInit`. Throws `invalid_schedule`, `invalid_cron`,
   * `invalid_timezone` or, for a rule of its target, `invalid_target` (each with the field), `duplicate_schedule` for a
   * code declared before, `declared_too_late` once the application has started.
   */
  declare(declaration: ScheduleDeclaration): void {
    const declared = checkDeclaration(declaration, this.config.timezone);
    const { code, retry_count } = declared;
    if (this.declared.has(code))
      throw new SidelaneError('duplicate_schedule', `schedule ${code} is declared twice`, 'code');
    // After the sync it would get no row and never run, and nobody would notice.
    if (this.synced)
      throw new SidelaneError('declared_too_late', `schedule ${code}: declare it in onModuleInit`, 'code');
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
    if (declaration.timezone === undefined && this.config.assumed) this.zoneless.push(code);
  }

  /** Codes this pod declared; of declared schedules it ticks and runs no others. */
  codes(): string[] {
    return [...this.declared.keys()];
  }

  /** Whose slots this pod turns into jobs. */
  ticked(): string[] {
    return this.targets.all().map(({ name }) => name);
  }

  /**
   * Makes a schedule from data, or changes the one of this target and name: each slot is a job of the target with this
   * payload. Joins the caller's transaction as an enqueue does. What stands already is not written again. Answers the next
   * slot. Throws `invalid_schedule`, `invalid_cron`, `invalid_timezone`, or what an enqueue of the payload would throw.
   */
  set<Payload = unknown>(schedule: DataSchedule<Payload>, tx?: TxArgument): Promise<{ next: Date }> {
    return this.data.set(schedule, tx);
  }

  /** No further slots; one that has its job still runs. False: there is no such schedule. */
  remove(schedule: Pick<DataSchedule, 'target' | 'name'>, tx?: TxArgument): Promise<boolean> {
    return this.data.remove(schedule, tx);
  }

  has(code: string): boolean {
    return this.declared.has(code);
  }

  /**
   * Enqueues one run beside the slots, also of a disabled schedule; it never counts as late. `slot`: the time that the
   * handler is told. Joins the caller's transaction as an enqueue does. Throws `unknown_schedule`.
   */
  async runNow(code: string, slot = this.clock.now(), tx?: TxArgument): Promise<ExtraRun> {
    if (!this.has(code)) {
      const message = `schedule ${JSON.stringify(code)} is not declared on this pod${knownNames(String(code), this.codes())}`;
      throw new InvalidInputError('unknown_schedule', message, 'code');
    }
    if (!(slot instanceof Date && Number.isFinite(slot.getTime())))
      throw new InvalidInputError('invalid_slot', 'slot: expected a valid Date', 'slot');
    return this.runBeside({ code, target: targetOf(code) }, slot, tx);
  }

  /** The same for any declared schedule that a live pod knows, and for one from data whose target this pod knows. */
  async runBeside(schedule: SlotSource, slot: Date, tx?: TxArgument): Promise<ExtraRun> {
    const { code, target } = schedule;
    if (!this.targets.get(target)) this.targets.runsElsewhere(target, JobLane.long);
    const job = jobOfSlot(schedule, slot, { run_now: this.ids.sortable() });
    await this.sideEffect.enqueueMany([job], tx);
    return { code, slot, dedupe_key: job.dedupe_key };
  }

  /** Brings the rows in line with the code. Once, when every module is initialised. */
  async sync(): Promise<void> {
    const { timezone } = this.config;
    // A sync that met no database is repeated, and the zone is told once.
    if (!this.synced && this.zoneless.length > 0)
      this.events.emit({ type: 'zone_assumed', timezone, codes: this.zoneless });
    this.synced = true;
    for (const declared of this.declared.values()) await this.syncUnlocked(declared);
  }

  /**
   * Compares the rows of declared schedules with the code, and mends those for which no newer pod lives. Only what was
   * strange the last time as well: a newer pod writes its declarations before its first heartbeat tells of it.
   */
  async correct(rows: readonly ScheduleDoc[]): Promise<void> {
    const strange = rows.filter((row) => differs(row, this.declared.get(row.code)!)).map(({ code }) => code);
    const again = strange.filter((code) => this.strange.has(code));
    this.strange = new Set(strange);
    if (again.length === 0) return;
    const mine = new Set(await this.ownership.newestFor(again.map(targetOf)));
    for (const code of again) if (mine.has(targetOf(code))) await this.syncUnlocked(this.declared.get(code)!);
  }

  /** A row that somebody else's transaction holds is left to the next comparison: no other schedule waits for it. */
  private async syncUnlocked(declared: DeclaredFields): Promise<void> {
    try {
      await this.syncOne(declared);
    } catch (error) {
      if (!isLocked(error)) throw error;
      this.strange.add(declared.code);
    }
  }

  private async syncOne(declared: DeclaredFields): Promise<void> {
    for (let round = 0; round < SYNC_ROUNDS; round++) {
      const now = this.clock.now();
      const row = await findSchedule(this.collections, declared.code);
      if (!row) {
        const next = parseCron(declared.cron, declared.timezone).next(now);
        if (await insertSchedule(this.collections, declared, next, now)) return;
      } else {
        const next = this.nextAfterBoot(row, declared, now);
        if (!next && !differs(row, declared)) return;
        if (await updateDeclared(this.collections, row, declared, next, now)) return;
      }
    }
    throw new SidelaneError('schedule_contended', `schedule ${declared.code}: other pods keep changing its row`);
  }

  /** The new `next_run_at`, when the code changed the expression or the zone, and no slot is due. */
  private nextAfterBoot(row: ScheduleDoc, declared: DeclaredFields, now: Date): Date | undefined {
    try {
      const next = nextAfterChange(row, { ...row, ...declared }, now);
      return next === row.next_run_at ? undefined : next;
    } catch (error) {
      this.events.emit({ type: 'schedule_broken', target: declared.target, code: declared.code, error });
      return undefined;
    }
  }
}

function differs(row: ScheduleDoc, declared: DeclaredFields): boolean {
  return (Object.keys(declared) as (keyof DeclaredFields)[]).some((field) => row[field] !== declared[field]);
}
