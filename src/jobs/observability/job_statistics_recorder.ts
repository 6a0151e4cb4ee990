/**
 * Counts this pod's enqueues and run outcomes, and adds them to `job_history` once a minute with one command for all
 * targets. An idle minute sends no command. A failed write is not retried, because a retry might count twice.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { JobsEvents, type JobsEvent } from '../jobs.events.js';
import { EngineLoops } from '../pod/background_loop_registry.js';
import {
  addHistoryCounts,
  bucketOf,
  emptyHistoryCounts,
  type HistoryCounts,
} from '../policy/job_statistics_counters.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { addToHistory, type TargetMinuteStats } from '../store/job_statistics.store.js';

const MINUTE_MS = 60_000;
/** A new pod writes its first counters after this delay instead of a full minute, so that its jobs show up quickly. */
const FIRST_WRITE_DELAY_MS = 10_000;
const SUCCEEDED = new Set(['success', 'completed']);
/** Run results that do not count as failures, because a handler, a schedule or an admin caused them on purpose. */
const INTENTIONAL_RESULTS = new Set(['postponed', 'skipped', 'cancelled']);

@Injectable()
export class History {
  readonly loop: RunLoop;
  /** Counters that are not written yet, by minute and then by target. */
  private minutes = new Map<number, Map<string, HistoryCounts>>();
  private started = false;

  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) events: JobsEvents,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    events.on((event) => this.count(event));
    this.loop = loops.open('history', MINUTE_MS, () => this.step());
  }

  start(): void {
    this.loop.start();
  }

  /** Flushes the remaining counters, so that the history has no gaps during a deployment. */
  async stop(): Promise<void> {
    await this.loop.stop();
    if (this.started) await this.write().catch(() => undefined);
  }

  async write(): Promise<void> {
    const minutes = this.minutes;
    this.minutes = new Map();
    const entries = [...minutes].flatMap(([at, targets]): TargetMinuteStats[] => {
      const perTarget = [...targets].map(([target, happened]) => ({ target, at: new Date(at), happened }));
      const total = perTarget.reduce((sum, { happened }) => addHistoryCounts(sum, happened), emptyHistoryCounts());
      return [...perTarget, { target: '', at: new Date(at), happened: total }];
    });
    if (entries.length > 0) await addToHistory(this.collections, entries);
  }

  private async step(): Promise<number> {
    if (!this.started) {
      this.started = true;
      return FIRST_WRITE_DELAY_MS;
    }
    await this.write();
    return MINUTE_MS;
  }

  private count(event: JobsEvent): void {
    switch (event.type) {
      case 'enqueued':
        for (const { target } of event.rows) this.countersFor(target).enqueued++;
        return;
      case 'dead':
        this.countersFor(event.row.target).dead++;
        return;
      case 'run_ended': {
        const happened = this.countersFor(event.row.target);
        if (SUCCEEDED.has(event.result)) happened.succeeded++;
        else if (!INTENTIONAL_RESULTS.has(event.result))
          happened.failed[event.result] = (happened.failed[event.result] ?? 0) + 1;
        happened.run_ms[bucketOf(event.ms)]!++;
        if (event.waited_ms !== undefined) happened.wait_ms[bucketOf(event.waited_ms)]!++;
        return;
      }
      default:
    }
  }

  private countersFor(target: string): HistoryCounts {
    const now = this.clock.now().getTime();
    const minute = now - (now % MINUTE_MS);
    let targets = this.minutes.get(minute);
    if (!targets) this.minutes.set(minute, (targets = new Map()));
    let happened = targets.get(target);
    if (!happened) targets.set(target, (happened = emptyHistoryCounts()));
    return happened;
  }
}
