/**
 * Schedules that business code keeps as data: "every Monday at 8 for customer 17". They are rows beside those of declared
 * schedules, and the same tick turns their slots into jobs.
 *
 * A caller's transaction may stay open for a minute: it locks the schedule's own row, and nothing else.
 */
import { rowIds } from '../common/ports/ids.js';
import { Inject, Injectable } from '@nestjs/common';
import { isDeepStrictEqual } from 'node:util';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import { inSession, openTransaction, type TxArgument } from '../common/transactions/callers_transaction.js';
import { Signal } from '../common/async/signal.js';
import { afterCommit, outsideTransaction, type ForeignTx, type Tx } from '../common/transactions/transaction.js';
import { toRow } from '../jobs/enqueue/enqueue_row.js';
import { JobsEvents } from '../jobs/jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs/jobs.options.js';
import { toJsonValue } from '../jobs/policy/payload.js';
import { JobTargetsRegistry } from '../jobs/targets/job_targets.registry.js';
import type { JobTargetRef } from '../jobs/targets/target_ref.js';
import { didYouMean } from '../common/setup/did_you_mean.js';
import { nextAfterChange, nextSlot } from './effective_slots.js';
import { checkSlots, invalid, targetOf, type ScheduleOptions } from './schedule_declaration.js';
import { SCHEDULES_CONFIG, type SchedulesConfig } from './schedules.options.js';
import type { ScheduleDoc, SetFields } from './schedules.schema.js';
import {
  findSchedule,
  insertSchedule,
  removeSchedule,
  replaceSchedule,
  SCHEDULES_COLLECTIONS,
  type SchedulesCollections,
} from './schedules.store.js';
import { jobOfSlot } from './slot_jobs.js';

export interface DataSchedule<Payload = unknown> extends Pick<
  ScheduleOptions,
  'cron' | 'timezone' | 'missed_slot_policy'
> {
  /** Whose jobs the slots are. */
  target: string | JobTargetRef<Payload>;
  /** Tells it from the other schedules of the target: 1 to 200 characters. */
  name: string;
  payload: NoInfer<Payload>;
  /** Ordering key of its jobs. */
  key?: string;
}

const KNOWN = ['target', 'name', 'cron', 'timezone', 'missed_slot_policy', 'payload', 'key'];
const MAX_NAME_CHARS = 200;
const DECLARED = targetOf('');

@Injectable()
export class DataSchedules {
  /** Sent after the commit, with the next slot: it may come sooner than the tick expects. */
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
    const wanted = this.check(schedule);
    return this.within(tx, async (transaction) => {
      const next = await this.write(wanted, transaction);
      afterCommit(transaction, () => this.changed.send(next));
      return { next };
    });
  }

  async remove({ target, name }: Pick<DataSchedule, 'target' | 'name'>, tx?: TxArgument): Promise<boolean> {
    const schedule = { target: nameOf(target), code: codeOf(nameOf(target), name) };
    return this.within(tx, ({ session }) => removeSchedule(this.collections, schedule, session));
  }

  private within<T>(tx: TxArgument, work: (transaction: Tx | ForeignTx) => Promise<T>): Promise<T> {
    const transaction = openTransaction(tx);
    if (!transaction) return outsideTransaction(() => this.collections.inTransaction(work));
    return inSession(transaction, () => work(transaction));
  }

  /** The transaction's snapshot is the fence: a tick that has changed the row since makes the write a conflict. */
  private async write(wanted: SetFields, { session }: Tx | ForeignTx): Promise<Date> {
    const now = this.clock.now();
    const row = await findSchedule(this.collections, wanted.code, session);
    if (!row) {
      const next = nextSlot(wanted, now);
      await insertSchedule(this.collections, wanted, next, now, session);
      return next;
    }
    // `reports` with the name `eu/17`, and `reports/eu` with `17`: replaced, the first one's customer would hear nothing.
    if (row.target !== wanted.target)
      throw invalid(wanted.code, 'name', `target ${row.target} has a schedule of this code: choose another name`);
    const next = nextAfterChange(row, { ...row, ...wanted }, now);
    if (next !== row.next_run_at || !isDeepStrictEqual(setFieldsOf(row), wanted))
      await replaceSchedule(this.collections, row, { wanted, next, now }, session);
    return next;
  }

  private check(schedule: DataSchedule): SetFields {
    const { name, timezone = this.config.timezone, missed_slot_policy, cron, key } = schedule;
    const target = this.targets.require(nameOf(schedule.target));
    const code = codeOf(target.name, name);
    for (const option of Object.keys(schedule))
      if (!KNOWN.includes(option)) throw invalid(code, option, `unknown option${didYouMean(option, KNOWN)}`);
    if (target.name.startsWith(DECLARED)) throw invalid(code, 'target', 'a declared schedule has slots of its own');
    const payload = toJsonValue(schedule.payload, 'payload');
    const wanted = {
      code,
      target: target.name,
      name,
      payload,
      ...checkSlots(code, { cron, timezone, missed_slot_policy }),
    };
    const fields: SetFields = key === undefined ? wanted : { ...wanted, key };
    this.tryEnqueue(fields);
    return fields;
  }

  /** Throws what the enqueue of a slot would throw: by then, nobody would be there to be told. */
  private tryEnqueue(schedule: SetFields): void {
    const now = this.clock.now();
    const { partitions, max_payload_bytes } = this.jobs;
    const facts = { now, partitions, max_payload_bytes, trace_id: '', rowId: rowIds(), sortable: () => '' };
    toRow(this.targets.require(schedule.target), jobOfSlot(schedule, now), facts, 'schedule');
  }
}

const nameOf = (target: string | JobTargetRef): string => (typeof target === 'object' ? target?.name : target);

/** Codes of declared schedules hold no "/". */
function codeOf(target: string, name: unknown): string {
  const usable = typeof name === 'string' && name.length > 0 && name.length <= MAX_NAME_CHARS;
  if (!usable || name.includes('\0') || !name.isWellFormed())
    throw invalid(target, 'name', `expected a string of 1 to ${MAX_NAME_CHARS} characters without NUL`);
  return `${target}/${name}`;
}

function setFieldsOf({ code, target, cron, timezone, missed_slot_policy, name, payload, key }: ScheduleDoc): object {
  const fields = { code, target, cron, timezone, missed_slot_policy, name, payload };
  return key === undefined ? fields : { ...fields, key };
}
