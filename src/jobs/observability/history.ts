/**
 * Counts what happens on this pod, and adds it to `job_history` once a minute, with one command for all targets. A minute
 * in which nothing happened costs none. If that command fails, its numbers are lost: sent again, they might count twice.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { JobsEvents, type JobsEvent } from '../jobs.events.js';
import { EngineLoops } from '../pod/engine_loops.js';
import { add, bucketOf, nothing, type Happened } from '../policy/history.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { addToHistory, type Minute } from '../store/history.store.js';

const MINUTE_MS = 60_000;
/** Who looks at a pod that has just started wants to see its first jobs. */
const FIRST_MS = 10_000;
const SUCCEEDED = new Set(['success', 'completed']);
/** Its handler, its schedule or an admin wanted it so: nothing failed. */
const WANTED = new Set(['postponed', 'skipped', 'cancelled']);

@Injectable()
export class History {
  readonly loop: RunLoop;
  /** By minute, then by target. */
  private minutes = new Map<number, Map<string, Happened>>();
  private begun = false;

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

  /** Writes what is left: the minutes of a deployment are those that people look at. */
  async stop(): Promise<void> {
    await this.loop.stop();
    if (this.begun) await this.write().catch(() => undefined);
  }

  async write(): Promise<void> {
    const minutes = this.minutes;
    this.minutes = new Map();
    const found = [...minutes].flatMap(([at, targets]): Minute[] => {
      const each = [...targets].map(([target, happened]) => ({ target, at: new Date(at), happened }));
      const all = each.reduce((sum, { happened }) => add(sum, happened), nothing());
      return [...each, { target: '', at: new Date(at), happened: all }];
    });
    if (found.length > 0) await addToHistory(this.collections, found);
  }

  private async step(): Promise<number> {
    if (!this.begun) {
      this.begun = true;
      return FIRST_MS;
    }
    await this.write();
    return MINUTE_MS;
  }

  private count(event: JobsEvent): void {
    switch (event.type) {
      case 'enqueued':
        for (const { target } of event.rows) this.of(target).enqueued++;
        return;
      case 'dead':
        this.of(event.row.target).dead++;
        return;
      case 'run_ended': {
        const happened = this.of(event.row.target);
        if (SUCCEEDED.has(event.result)) happened.succeeded++;
        else if (!WANTED.has(event.result)) happened.failed[event.result] = (happened.failed[event.result] ?? 0) + 1;
        happened.run_ms[bucketOf(event.ms)]!++;
        if (event.waited_ms !== undefined) happened.wait_ms[bucketOf(event.waited_ms)]!++;
        return;
      }
      default:
    }
  }

  private of(target: string): Happened {
    const now = this.clock.now().getTime();
    const minute = now - (now % MINUTE_MS);
    let targets = this.minutes.get(minute);
    if (!targets) this.minutes.set(minute, (targets = new Map()));
    let happened = targets.get(target);
    if (!happened) targets.set(target, (happened = nothing()));
    return happened;
  }
}
