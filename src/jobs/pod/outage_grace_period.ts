/**
 * Delays takeovers after a database outage. During the outage no pod could renew, so a lease that expired in it does not
 * show that its owner died. Only the owner knows which of its jobs were sent: another pod would have to mark unsent
 * at-most-once jobs as DEAD. So the owners get one heartbeat interval to renew their leases and return their claims.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';

/** Tracked separately, because on a sharded cluster the heartbeat can fail while the sweep works, or the reverse. */
type Source = 'heartbeat' | 'sweep';

@Injectable()
export class OutageGrace {
  // All times are monotonic.
  private readonly failingSince = new Map<Source, number>();
  private readonly succeededAt = new Map<Source, number>();
  private grace = { since: Infinity, until: -Infinity };

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: Pick<JobsConfig, 'lease'>,
    @Inject(CLOCK) private readonly clock: Clock,
  ) {}

  get isFailing(): boolean {
    return this.failingSince.size > 0;
  }

  /**
   * Records a failed request that began at `started`. Ignored if another one succeeded since: the database is only
   * slow.
   */
  failed(source: Source, started: number): void {
    if (this.failingSince.has(source) || started < (this.succeededAt.get(source) ?? -Infinity)) return;
    this.failingSince.set(source, started);
  }

  succeeded(source: Source): void {
    const now = this.clock.monotonic();
    if (this.isOutage(this.failingSince.get(source) ?? now, now)) {
      this.grace = { since: this.outageStart(now), until: now + this.config.lease.heartbeat_ms };
    }
    this.failingSince.delete(source);
    this.succeededAt.set(source, now);
  }

  /** A lease may be taken over if it expired by this time: now, or the start of a current or recent outage. */
  takeoverCutoff(): Date {
    const now = this.clock.monotonic();
    return new Date(this.clock.now().getTime() - (now - this.outageStart(now)));
  }

  private outageStart(now: number): number {
    const current = [...this.failingSince.values()].filter((since) => this.isOutage(since, now));
    return Math.min(now < this.grace.until ? this.grace.since : now, ...current);
  }

  /**
   * Failures count as an outage after a third of the lease TTL. Shorter ones cannot make a healthy pod lose a lease.
   */
  private isOutage(since: number, now: number): boolean {
    return now - since >= this.config.lease.ttl_ms / 3;
  }
}
