/**
 * Dynamic schedules are schedules that the application creates at runtime, such as "every Monday at 8 for customer 17".
 * They use the same collection and the same polling loop as schedules that are declared in code.
 *
 * `set()` and `remove()` join the caller's transaction, and that transaction may hold its locks for a minute. So these
 * methods write only the schedule's own document, and no document that other schedules share.
 */
import { jobIdGenerator } from '../common/ports/id_generator.js';
import { Inject, Injectable } from '@nestjs/common';
import { isDeepStrictEqual } from 'node:util';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { inSession, resolveTransaction, type TxArgument } from '../common/transactions/find_transaction_to_join.js';
import { Signal } from '../common/async/in_process_notification.js';
import { afterCommit, outsideTransaction, type ForeignTx, type Tx } from '../common/transactions/transaction.js';
import { buildJob } from '../jobs/enqueue/build_job.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs/jobs.options.js';
import { toJsonValue } from '../jobs/policy/payload_to_json.js';
import { JobTargetsRegistry } from '../jobs/targets/job_targets.registry.js';
import type { JobTargetRef } from '../jobs/targets/define_target.js';
import { didYouMean } from '../common/setup/did_you_mean.js';
import { nextAfterChange, nextSlot } from './next_run_time.js';
import { checkSlots, invalidScheduleError, targetOf, type ScheduleOptions } from './validate_declared_schedule.js';
import { SCHEDULES_CONFIG, type SchedulesConfig } from './schedules.options.js';
import type { ScheduleDoc, DynamicScheduleFields } from './schedules.schema.js';
import {
  findSchedule,
  insertSchedule,
  removeSchedule,
  replaceSchedule,
  SCHEDULES_COLLECTIONS,
  type SchedulesCollections,
} from './schedules.store.js';
import { buildSlotJob } from './build_scheduled_job.js';

/** A dynamic schedule, as passed to `SchedulesService.set()`. */
export interface DataSchedule<Payload = unknown> extends Pick<
  ScheduleOptions,
  'cron' | 'timezone' | 'missed_slot_policy'
> {
  /** The target that receives a job each time the schedule fires. */
  target: string | JobTargetRef<Payload>;
  /** Identifies the schedule within its target. 1 to 200 characters. */
  name: string;
  /** The payload of each job. */
  payload: NoInfer<Payload>;
  /** The ordering key of each job. Default: none. */
  key?: string;
}

const KNOWN_OPTIONS = ['target', 'name', 'cron', 'timezone', 'missed_slot_policy', 'payload', 'key'];
const MAX_NAME_CHARS = 200;
const DECLARED_PREFIX = targetOf('');

@Injectable()
export class DynamicSchedules {
  /**
   * Notifies the polling loop of a schedule's next run time after `set()` commits, so that the loop can wake up in
   * time.
   */
  readonly changed: Signal<Date>;

  constructor(
    @Inject(JOBS_CONFIG) private readonly jobs: JobsConfig,
    @Inject(SCHEDULES_CONFIG) private readonly config: SchedulesConfig,
    @Inject(SCHEDULES_COLLECTIONS) private readonly collections: SchedulesCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(JobsEvents) events: JobsEvents,
  ) {
    this.changed = new Signal((error) => events.emit({ type: 'loop_failed', loop: 'schedules', error }));
  }

  async set(schedule: DataSchedule, tx?: TxArgument): Promise<{ next: Date }> {
    const wanted = this.validate(schedule);
    return this.runInTransaction(tx, async (transaction) => {
      const next = await this.write(wanted, transaction);
      afterCommit(transaction, () => this.changed.send(next));
      return { next };
    });
  }

  async remove({ target, name }: Pick<DataSchedule, 'target' | 'name'>, tx?: TxArgument): Promise<boolean> {
    const schedule = { target: nameOf(target), code: codeOf(nameOf(target), name) };
    return this.runInTransaction(tx, ({ session }) => removeSchedule(this.collections, schedule, session));
  }

  private runInTransaction<T>(tx: TxArgument, work: (transaction: Tx | ForeignTx) => Promise<T>): Promise<T> {
    const transaction = resolveTransaction(tx);
    if (!transaction) return outsideTransaction(() => this.collections.inTransaction(work));
    return inSession(transaction, () => work(transaction));
  }

  /**
   * Inserts or updates the schedule, and returns its next run time. No compare-and-set is needed: if the polling loop
   * changes the schedule after this transaction's snapshot, MongoDB reports a write conflict.
   */
  private async write(wanted: DynamicScheduleFields, { session }: Tx | ForeignTx): Promise<Date> {
    const now = this.clock.now();
    const stored = await findSchedule(this.collections, wanted.code, session);
    if (!stored) {
      const next = nextSlot(wanted, now);
      await insertSchedule(this.collections, wanted, next, now, session);
      return next;
    }
    // A schedule's unique `code` is `<target>/<name>`, so target `reports` with name `eu/17` collides with target
    // `reports/eu` with name `17`. One schedule must not silently replace the other.
    if (stored.target !== wanted.target)
      throw invalidScheduleError(
        wanted.code,
        'name',
        `target ${stored.target} already has a schedule with this code; choose another name`,
      );
    const next = nextAfterChange(stored, { ...stored, ...wanted }, now);
    if (next !== stored.next_run_at || !isDeepStrictEqual(setFieldsOf(stored), wanted))
      await replaceSchedule(this.collections, stored, { fields: wanted, next, now }, session);
    return next;
  }

  private validate(schedule: DataSchedule): DynamicScheduleFields {
    const { name, timezone = this.config.timezone, missed_slot_policy, cron, key } = schedule;
    const target = this.targets.require(nameOf(schedule.target));
    const code = codeOf(target.name, name);
    for (const option of Object.keys(schedule))
      if (!KNOWN_OPTIONS.includes(option))
        throw invalidScheduleError(code, option, `unknown option${didYouMean(option, KNOWN_OPTIONS)}`);
    if (target.name.startsWith(DECLARED_PREFIX))
      throw invalidScheduleError(
        code,
        'target',
        'this target belongs to a declared schedule; use an ordinary job target',
      );
    const payload = toJsonValue(schedule.payload, 'payload');
    const wanted = {
      code,
      target: target.name,
      name,
      payload,
      ...checkSlots(code, { cron, timezone, missed_slot_policy }),
    };
    const fields: DynamicScheduleFields = key === undefined ? wanted : { ...wanted, key };
    this.validateJob(fields);
    return fields;
  }

  /** Builds a sample job to validate it now. Otherwise an invalid job would fail only later, in the polling loop. */
  private validateJob(schedule: DynamicScheduleFields): void {
    const now = this.clock.now();
    const { partitions, max_payload_bytes } = this.jobs;
    const facts = { now, partitions, max_payload_bytes, trace_id: '', jobId: jobIdGenerator(), sortable: () => '' };
    buildJob(this.targets.require(schedule.target), buildSlotJob(schedule, now), facts, 'schedule');
  }
}

const nameOf = (target: string | JobTargetRef): string => (typeof target === 'object' ? target?.name : target);

/**
 * Returns the unique `code` of a dynamic schedule: `<target>/<name>`. The `code` of a declared schedule never contains
 * "/", so the two kinds cannot collide.
 */
function codeOf(target: string, name: unknown): string {
  const hasValidLength = typeof name === 'string' && name.length > 0 && name.length <= MAX_NAME_CHARS;
  if (!hasValidLength || name.includes('\0') || !name.isWellFormed())
    throw invalidScheduleError(target, 'name', `expected a string of 1 to ${MAX_NAME_CHARS} characters without NUL`);
  return `${target}/${name}`;
}

function setFieldsOf({ code, target, cron, timezone, missed_slot_policy, name, payload, key }: ScheduleDoc): object {
  const fields = { code, target, cron, timezone, missed_slot_policy, name, payload };
  return key === undefined ? fields : { ...fields, key };
}
