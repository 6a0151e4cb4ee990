/**
 * Delays takeovers after a database outage. No pod can renew its leases during an outage, so an expired lease does not
 * prove that its owner died. After the outage, the owners get one heartbeat interval to renew their leases and release
 * their claims.
 *
 * A needless takeover does harm, because only the owner knows which jobs it really sent. Another pod would have to mark
 * at-most-once jobs as DEAD, even if they were never sent.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';

/**
 * The loop that made a database request: the heartbeat, or the sweep for expired claims. Their failures are tracked
 * separately, because on a sharded cluster one can fail while the other works.
 */
type Source = 'heartbeat' | 'sweep';

@Injectable()
export class OutageGrace {
  // All times in this class come from the monotonic clock.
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
   * Records a failed database request. `started` is the time at which the request began. The failure is ignored if
   * another request from the same loop has succeeded since then, because the database is then only slow.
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

  /**
   * Returns the cutoff time for takeovers: a pod may take over only leases that had expired by then. Normally the
   * cutoff is the current time. During and shortly after a database outage, the cutoff is the start of the outage.
   */
  takeoverCutoff(): Date {
    const now = this.clock.monotonic();
    return new Date(this.clock.now().getTime() - (now - this.outageStart(now)));
  }

  private outageStart(now: number): number {
    const current = [...this.failingSince.values()].filter((since) => this.isOutage(since, now));
    return Math.min(now < this.grace.until ? this.grace.since : now, ...current);
  }

  /**
   * Database failures count as an outage once they have lasted a third of the lease duration. A shorter interruption
   * cannot make a healthy pod lose a lease.
   */
  private isOutage(since: number, now: number): boolean {
    return now - since >= this.config.lease.ttl_ms / 3;
  }
}
