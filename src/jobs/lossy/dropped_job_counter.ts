/**
 * Reports dropped lossy (best-effort) jobs. Metrics count each job immediately, but the log gets only totals, at most
 * once per second. One line per job would flood the log during a Redis outage.
 */
import { Inject, Injectable, type OnApplicationShutdown } from '@nestjs/common';
import { CLOCK, type Clock, type Timer } from '../../common/ports/clock.js';
import { JobsEvents, type LossyDropReason } from '../jobs.events.js';

const FLUSH_INTERVAL_MS = 1_000;

@Injectable()
export class LossyDrops implements OnApplicationShutdown {
  private readonly counts = new Map<string, { target: string; reason: LossyDropReason; count: number }>();
  private flushTimer: Timer | undefined;

  constructor(
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  add(target: string, reason: LossyDropReason, count = 1): void {
    this.events.emit({ type: 'lossy_dropped', target, count, reason });
    const existing = this.counts.get(`${reason} ${target}`);
    if (existing) existing.count += count;
    else this.counts.set(`${reason} ${target}`, { target, reason, count });
    if (!this.flushTimer) this.flush();
  }

  onApplicationShutdown(): void {
    this.flushTimer?.cancel();
    this.flush();
  }

  private flush(): void {
    this.flushTimer = undefined;
    if (this.counts.size === 0) return;
    const drops = [...this.counts.values()];
    this.counts.clear();
    this.flushTimer = this.clock.after(FLUSH_INTERVAL_MS, () => this.flush());
    this.events.emit({ type: 'lossy_drops_summed', drops });
  }
}
