/**
 * Looks for due slots. One query per round, however many schedules there are, and one more for each target with more due
 * slots than a page holds. Every pod looks; due_slots.ts says what keeps a slot from getting two rows.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import type { RunLoop } from '../common/async/run_loop.js';
import { EngineLoops } from '../jobs/pod/engine_loops.js';
import { DataSchedules } from './data_schedules.js';
import { DueSlots } from './due_slots.js';
import { TICK_MS, tickDelayMs } from './schedule_rules.js';
import type { ScheduleDoc } from './schedules.schema.js';
import { SchedulesService } from './schedules.service.js';
import { SCHEDULES_COLLECTIONS, schedulesAnd, schedulesUpTo, type SchedulesCollections } from './schedules.store.js';

const ERROR_DELAY_MS = 1_000;
/** How often the rows of declared schedules are compared with this pod's code. */
const COMPARE_MS = 60_000;
/** Most schedules that are read at once. */
const PAGE = 500;

@Injectable()
export class SchedulesTick {
  readonly loop: RunLoop;
  private compareAt: number;

  constructor(
    @Inject(SCHEDULES_COLLECTIONS) private readonly collections: SchedulesCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(SchedulesService) private readonly schedules: SchedulesService,
    @Inject(DueSlots) private readonly slots: DueSlots,
    @Inject(DataSchedules) data: DataSchedules,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.compareAt = clock.monotonic() + COMPARE_MS;
    this.loop = loops.open('schedules', ERROR_DELAY_MS, () => this.tickOnce());
    data.changed.on((next) => {
      if (next.getTime() - clock.now().getTime() < TICK_MS) this.wake();
    });
  }

  start(): void {
    this.loop.start();
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  /** Called after an admin's change: the next slot may now come sooner than the tick expects. */
  wake(): void {
    this.loop.wake();
  }

  /** Monotonic time at which the last round ended, for health checks. */
  get lastRoundAt(): number | undefined {
    return this.loop.lastRoundAt;
  }

  /** One round. Returns in how many ms the next one is due: at the next known slot, after 15 s at the latest. */
  async tickOnce(): Promise<number> {
    const upcoming: Date[] = [];
    const errors: unknown[] = [];
    let left = false;
    const compares = this.clock.monotonic() >= this.compareAt;
    for (let targets = this.schedules.ticked(); targets.length > 0;) {
      const until = new Date(this.clock.now().getTime() + TICK_MS);
      const rows = compares
        ? await this.compared(targets, until, errors)
        : await schedulesUpTo(this.collections, targets, until, PAGE);
      const now = this.clock.now();
      const due = rows.filter((row) => row.next_run_at! <= now);
      upcoming.push(...rows.flatMap(({ next_run_at }) => (next_run_at! > now ? [next_run_at!] : [])));
      const turned = await this.slots.turn(due, errors);
      upcoming.push(...turned.next);
      // Of the page's last target, or of any where rows were compared, more may be due.
      if (turned.lost || (rows.length >= PAGE && due.includes(compares ? due[0]! : rows.at(-1)!))) left = true;
      const seen = new Set(rows.map(({ target }) => target));
      targets = compares || rows.length < PAGE ? [] : targets.filter((target) => !seen.has(target));
    }
    if (errors.length > 0) throw errors[0]; // only now, when every schedule had its turn
    return left ? 0 : tickDelayMs(this.clock.now(), upcoming);
  }

  /** Once a minute the declared schedules are read whole, to compare them with the code: still one query. */
  private async compared(targets: readonly string[], until: Date, errors: unknown[]): Promise<ScheduleDoc[]> {
    const codes = this.schedules.codes();
    const rows = await schedulesAnd(this.collections, codes, { targets, until, limit: PAGE });
    this.compareAt = this.clock.monotonic() + COMPARE_MS;
    const declared = rows.filter(({ code }) => this.schedules.has(code));
    await this.schedules.correct(declared).catch((error: unknown) => errors.push(error));
    return rows.filter(({ enabled, next_run_at }) => enabled && next_run_at && next_run_at <= until);
  }
}
