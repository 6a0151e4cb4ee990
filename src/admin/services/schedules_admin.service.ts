/**
 * What admins see and change of schedules. A change and its audit row are written in one transaction. Admins may change
 * every schedule in the database, but a "run now" needs a live pod that declares the schedule. Of one from data this pod
 * itself must know the target: its lane, and the schema of its payloads.
 */
import { errorText } from '../../common/errors.js';
import { adminError, notFound, type AdminError } from '../http/error.js';
import type { Clock } from '../../common/ports/clock.js';
import type { Tx } from '../../common/transactions/transaction.js';
import type { JobsConfig } from '../../jobs/jobs.options.js';
import type { AdminAudit } from './audit.service.js';
import type { OwnershipCheck } from '../../jobs/observability/ownership_check.js';
import { expressionOf, nextAfterChange, nextSlot, slotsOf } from '../../schedules/effective_slots.js';
import type { ScheduleDoc, SlotRunDoc } from '../../schedules/schedules.schema.js';
import type { ExtraRun, SchedulesService } from '../../schedules/schedules.service.js';
import {
  allDeclared,
  changeSchedule,
  findSchedule,
  podsWith,
  runningSince,
  schedulesOf,
} from '../../schedules/schedules.store.js';
import type { ScheduleChange, SchedulesCollections } from '../../schedules/schedules.store.js';
import type { SchedulesTick } from '../../schedules/schedules_tick.js';

type JudgedSchedule = ScheduleDoc & {
  runs: SlotRunDoc[];
  /** No live pod declares it: it never runs. */
  orphaned: boolean;
};

export type ScheduleView = Omit<JudgedSchedule, 'payload'> & {
  /** The slots of the next 24 hours, `MOST_SLOTS` at most. None while it is off. */
  next_slots: Date[];
  running_since?: Date;
  /** Why its slots cannot be computed. */
  error?: string;
};

export interface ScheduleRuns {
  code: string;
  /** The newest first. */
  data: SlotRunDoc[];
  last_success_at?: Date;
  disabled?: ScheduleDoc['disabled'];
}

const MOST_SLOTS = 24;
/** Most that an answer names. */
const MOST_PODS = 3;
const DAY_MS = 24 * 3_600_000;

/** Tries per change: a tick, a boot or another admin may change the row between our read and our write. */
const ROUNDS = 5;

/** Who wants a change, and why. */
interface Wish {
  readonly code: string;
  readonly actor: string;
  readonly reason: string | undefined;
}

/** A change and its name in the audit; nothing when the row is already as wanted. */
type Decide = (row: ScheduleDoc, now: Date) => { action: string; change: ScheduleChange } | undefined;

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

  /** The declared ones: of those from data there may be a million. */
  async list(): Promise<ScheduleView[]> {
    return this.views(await allDeclared(this.collections));
  }

  /** Whether the declared ones go well. Their next slots would take longer to compute than all of them to read. */
  async facts(): Promise<JudgedSchedule[]> {
    return this.factsOf(await allDeclared(this.collections));
  }

  /** Those from data, by code, behind the code `after`. */
  async listOf(target: string, page: { after: string | undefined; limit: number }): Promise<ScheduleView[]> {
    return this.views(await schedulesOf(this.collections, target, page));
  }

  async one(code: string): Promise<ScheduleView> {
    return this.view(await this.require(code));
  }

  async runs(code: string): Promise<ScheduleRuns> {
    const row = await this.require(code);
    const { last_success_at, disabled } = row;
    return {
      code,
      data: inOrder(row.runs).reverse(),
      ...(last_success_at && { last_success_at }),
      ...(disabled && { disabled }),
    };
  }

  /** The schedule goes on with the next slot after now: slots missed while it was disabled do not run. */
  enable(code: string, actor: string, reason?: string): Promise<ScheduleView> {
    return this.change({ code, actor, reason }, (row, now) =>
      row.enabled
        ? undefined
        : { action: 'schedule.enable', change: { enabled: true, next_run_at: nextSlot(row, now) } },
    );
  }

  /** No further slots get a row; one that has its row still runs. */
  disable(code: string, actor: string, reason?: string): Promise<ScheduleView> {
    return this.change({ code, actor, reason }, (row, at) => {
      if (!row.enabled) return undefined;
      const disabled = { at, actor, ...(reason !== undefined && { reason }) };
      return { action: 'schedule.disable', change: { enabled: false, disabled } };
    });
  }

  /** Throws `invalid_cron`, before anything is written. */
  override(code: string, cron_override: string, actor: string, reason?: string): Promise<ScheduleView> {
    return this.change({ code, actor, reason }, (row, now) => {
      const wanted = { cron_override, override_timezone: row.timezone };
      const next_run_at = nextAfterChange(row, { ...row, ...wanted }, now);
      return { action: 'schedule.override', change: { ...wanted, next_run_at } };
    });
  }

  clearOverride(code: string, actor: string, reason?: string): Promise<ScheduleView> {
    return this.change({ code, actor, reason }, (row, now) => {
      if (row.cron_override === undefined) return undefined;
      const { cron_override: _, ...rest } = row;
      const next_run_at = nextAfterChange(row, rest, now);
      return { action: 'schedule.clear_override', change: { cron_override: null, next_run_at } };
    });
  }

  async runNow(code: string, actor: string, reason?: string): Promise<ExtraRun> {
    const row = await findSchedule(this.collections, code);
    const known = row && (await this.ownership.known([row.target])).size > 0;
    if (!known) throw notFound(`no live pod declares ${code}`);
    if (row.name !== undefined && !this.schedules.ticked().includes(row.target)) throw await this.otherPod(row.target);
    return this.collections.inTransaction(async (tx) => {
      const run = await this.schedules.runBeside(row, this.clock.now(), tx);
      await this.audit.record(tx, { actor, action: 'schedule.run_now', subject: code, reason });
      return run;
    });
  }

  private async otherPod(target: string): Promise<AdminError> {
    const since = new Date(this.clock.now().getTime() - this.config.lease.worker_ttl_ms);
    const pods = await podsWith(this.collections, target, since);
    const names = pods.slice(0, MOST_PODS).join(', ');
    return adminError(409, 'other_pod', `this pod does not know the target ${target}: ask one that does, ${names}`);
  }

  /** The next slots, as if the schedule were enabled and stayed as it is. */
  async preview(code: string, count: number): Promise<SchedulePreview> {
    const row = await this.require(code);
    const { next, either_day } = slotsOf(row);
    const slots = [nextSlot(row, this.clock.now())];
    while (slots.length < count) slots.push(next(slots.at(-1)!));
    return { code, ...expressionOf(row), slots, ...(either_day && { note: EITHER_DAY }) };
  }

  private async require(code: string): Promise<ScheduleDoc> {
    const row = await findSchedule(this.collections, code);
    if (!row) throw notFound(`no schedule is called ${code}`);
    return row;
  }

  private async change(wish: Wish, decide: Decide): Promise<ScheduleView> {
    const { code } = wish;
    for (let round = 0; round < ROUNDS; round++) {
      const row = await this.require(code);
      const now = this.clock.now();
      const decision = decide(row, now);
      if (!decision) return this.view(row);
      const changed = await this.collections.inTransaction(async (tx) => this.write(tx, row, decision, wish, now));
      if (!changed) continue;
      this.tick.wake();
      return this.view(changed);
    }
    throw adminError(409, 'conflict', `schedule ${code} keeps being changed by others, try again`);
  }

  private async write(
    tx: Tx,
    row: ScheduleDoc,
    { action, change }: NonNullable<ReturnType<Decide>>,
    { actor, reason }: Wish,
    now: Date,
  ): Promise<ScheduleDoc | null> {
    const changed = await changeSchedule(this.collections, row, change, now, tx.session);
    const detail = change.cron_override ?? undefined;
    if (changed) await this.audit.record(tx, { actor, action, subject: row.code, reason, detail });
    return changed;
  }

  private async view(row: ScheduleDoc): Promise<ScheduleView> {
    const [view] = await this.views([row]);
    return view!;
  }

  private async views(rows: readonly ScheduleDoc[]): Promise<ScheduleView[]> {
    const codes = rows.map(({ code }) => code);
    const [facts, running] = await Promise.all([this.factsOf(rows), runningSince(this.collections, codes)]);
    const now = this.clock.now();
    return facts.map(({ payload: _, ...row }) => {
      const running_since = running.get(row.code);
      return { ...row, ...upcoming(row, now), ...(running_since && { running_since }) };
    });
  }

  private async factsOf(rows: readonly ScheduleDoc[]): Promise<JudgedSchedule[]> {
    const known = await this.ownership.known(rows.map(({ target }) => target));
    return rows.map((row) => ({ ...row, runs: inOrder(row.runs), orphaned: !known.has(row.target) }));
  }
}

/** A note that was carried out late stands behind newer ones. */
const inOrder = (runs: readonly SlotRunDoc[] = []): SlotRunDoc[] =>
  [...runs].sort((a, b) => a.slot.getTime() - b.slot.getTime());

function upcoming(row: ScheduleDoc, now: Date): Pick<ScheduleView, 'next_slots' | 'error'> {
  try {
    const { next } = slotsOf(row);
    const next_slots: Date[] = [];
    const until = new Date(now.getTime() + DAY_MS);
    for (let slot = nextSlot(row, now); row.enabled && slot <= until; slot = next(slot)) {
      if (next_slots.push(slot) === MOST_SLOTS) break;
    }
    return { next_slots };
  } catch (error) {
    return { next_slots: [], error: errorText(error) };
  }
}

export interface SchedulePreview {
  code: string;
  /** The expression that counts, and the zone in which it is read. */
  cron: string;
  timezone: string;
  slots: Date[];
  /** What is easily misread in the expression. */
  note?: string;
}

const EITHER_DAY =
  'the expression names dates and weekdays: a day counts if either fits. Write "+" before the weekday to ask for both';
