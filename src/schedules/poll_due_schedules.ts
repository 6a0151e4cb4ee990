/**
 * The loop that polls for due schedules. One poll (a tick) normally makes one query. If the result fills a whole page,
 * the poll queries again for the remaining targets.
 *
 * Every worker pod runs this loop. enqueue_due_schedules.ts ensures that each scheduled occurrence gets only one job.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../common/ports/clock.js';
import type { RunLoop } from '../common/async/run_loop.js';
import { EngineLoops } from '../jobs/pod/background_loop_registry.js';
import { DynamicSchedules } from './dynamic_schedules.js';
import { DueSlots } from './enqueue_due_schedules.js';
import { TICK_MS, tickDelayMs } from './run_or_skip_rules.js';
import type { ScheduleDoc } from './schedules.schema.js';
import { SchedulesService } from './schedules.service.js';
import {
  SCHEDULES_COLLECTIONS,
  findDeclaredAndDueSchedules,
  findSchedulesDueBy,
  type SchedulesCollections,
} from './schedules.store.js';

const ERROR_DELAY_MS = 1_000;
/** How often the stored schedules are compared with this pod's declarations. */
const COMPARE_MS = 60_000;
/** The maximum number of schedules per query. */
const PAGE_SIZE = 500;

@Injectable()
export class SchedulesTick {
  readonly loop: RunLoop;
  private compareAt: number;

  constructor(
    @Inject(SCHEDULES_COLLECTIONS) private readonly collections: SchedulesCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(SchedulesService) private readonly schedules: SchedulesService,
    @Inject(DueSlots) private readonly slots: DueSlots,
    @Inject(DynamicSchedules) dynamic: DynamicSchedules,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.compareAt = clock.monotonic() + COMPARE_MS;
    this.loop = loops.open('schedules', ERROR_DELAY_MS, () => this.tickOnce());
    dynamic.changed.on((next) => {
      if (next.getTime() - clock.now().getTime() < TICK_MS) this.wake();
    });
  }

  start(): void {
    this.loop.start();
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  /**
   * Starts a poll now. Call it after changing a schedule: that schedule may now be due before the next planned poll.
   */
  wake(): void {
    this.loop.wake();
  }

  /** Monotonic time at which the last poll ended, for health checks. */
  get lastRoundAt(): number | undefined {
    return this.loop.lastRoundAt;
  }

  /**
   * Polls once and enqueues the jobs of due schedules. Returns the delay in ms until the next known scheduled time, at
   * most 15 s.
   */
  async tickOnce(): Promise<number> {
    const upcoming: Date[] = [];
    const errors: unknown[] = [];
    let hasMore = false;
    const shouldCompare = this.clock.monotonic() >= this.compareAt;
    for (let targets = this.schedules.ticked(); targets.length > 0;) {
      const until = new Date(this.clock.now().getTime() + TICK_MS);
      const docs = shouldCompare
        ? await this.readAndCompare(targets, until, errors)
        : await findSchedulesDueBy(this.collections, targets, until, PAGE_SIZE);
      const now = this.clock.now();
      const due = docs.filter((doc) => doc.next_run_at! <= now);
      upcoming.push(...docs.flatMap(({ next_run_at }) => (next_run_at! > now ? [next_run_at!] : [])));
      const result = await this.slots.enqueueDue(due, errors);
      upcoming.push(...result.next);
      // Poll again immediately in two cases:
      // - Another writer changed one of the schedules first.
      // - The query hit its limit, so it may have left out due schedules. `findSchedulesDueBy` sorts by due time within
      //   each target, so that matters only if its last result is due. `readAndCompare` does not sort, so any due
      //   result counts.
      if (result.lostRace || (docs.length >= PAGE_SIZE && due.includes(shouldCompare ? due[0]! : docs.at(-1)!)))
        hasMore = true;
      const seen = new Set(docs.map(({ target }) => target));
      targets = shouldCompare || docs.length < PAGE_SIZE ? [] : targets.filter((target) => !seen.has(target));
    }
    // Throw only at the end, so that one failure does not block the other schedules.
    if (errors.length > 0) throw errors[0];
    return hasMore ? 0 : tickDelayMs(this.clock.now(), upcoming);
  }

  /**
   * Reads the due schedules and this pod's declared schedules in one query. Corrects stored schedules that differ from
   * their declarations. Returns the enabled schedules with `next_run_at <= until`.
   */
  private async readAndCompare(targets: readonly string[], until: Date, errors: unknown[]): Promise<ScheduleDoc[]> {
    const codes = this.schedules.codes();
    const docs = await findDeclaredAndDueSchedules(this.collections, codes, { targets, until, limit: PAGE_SIZE });
    this.compareAt = this.clock.monotonic() + COMPARE_MS;
    const declared = docs.filter(({ code }) => this.schedules.has(code));
    await this.schedules.correct(declared).catch((error: unknown) => errors.push(error));
    return docs.filter(({ enabled, next_run_at }) => enabled && next_run_at && next_run_at <= until);
  }
}
