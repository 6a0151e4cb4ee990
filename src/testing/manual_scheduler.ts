/** Drives schedules from the test clock. */
import type { INestApplicationContext } from '@nestjs/common';
import type { Clock } from '../common/ports/clock.js';
import { SchedulesService } from '../schedules/schedules.service.js';
import { SCHEDULES_COLLECTIONS, findSchedulesDueBy, type SchedulesCollections } from '../schedules/schedules.store.js';
import { SchedulesTick } from '../schedules/poll_due_schedules.js';
import { resetSchedules } from './test_queries.store.js';

/** A query limit far above the number of schedules in any test. */
const MAX_SCHEDULES = 10_000;

export class ManualScheduler {
  private readonly collections: SchedulesCollections;
  private readonly schedules: SchedulesService;
  private readonly ticks: SchedulesTick;

  constructor(
    app: INestApplicationContext,
    private readonly clock: Clock,
  ) {
    this.collections = app.get(SCHEDULES_COLLECTIONS);
    this.schedules = app.get(SchedulesService);
    this.ticks = app.get(SchedulesTick);
  }

  begin(): Promise<void> {
    return resetSchedules(this.collections, this.clock.now());
  }

  /** Enqueues a job for each schedule that is due. */
  async tick(): Promise<void> {
    await this.ticks.tickOnce();
  }

  /** Returns the next time when any schedule is due, or undefined if none is due by `end`. */
  async next(end: Date): Promise<Date | undefined> {
    const now = this.clock.now();
    const docs = await findSchedulesDueBy(this.collections, this.schedules.ticked(), end, MAX_SCHEDULES);
    const times = docs.map(({ next_run_at }) => next_run_at!).filter((time) => time > now);
    return times.sort((a, b) => a.getTime() - b.getTime())[0];
  }
}
