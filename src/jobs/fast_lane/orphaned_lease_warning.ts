/**
 * Warns once at boot if a dead process on this machine still holds partition leases. This is common in development and
 * after a container restart. The jobs of those partitions appear stuck until the leases expire.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { hasPodExited, POD, type Pod } from '../pod/pod_identity.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { listPartitions } from '../store/admin_pod_queries.store.js';

@Injectable()
export class OrphanedLeases {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  async warnIfAny(): Promise<void> {
    const now = this.clock.now().getTime();
    const orphaned = (await listPartitions(this.collections)).flatMap(({ owner, lease_until }) =>
      owner !== null && lease_until !== null && lease_until.getTime() > now && hasPodExited(owner, this.pod)
        ? [{ owner, until: lease_until.getTime() }]
        : [],
    );
    if (orphaned.length === 0) return;
    const until = Math.max(...orphaned.map((lease) => lease.until));
    const { heartbeat_ms } = this.config.lease; // expired leases are acquired on the next heartbeat
    const ms = Math.ceil((until - now) / heartbeat_ms) * heartbeat_ms;
    const owners = [...new Set(orphaned.map(({ owner }) => owner))].join(', ');
    this.events.emit({
      type: 'setup_warned',
      code: 'leases_held',
      off: `${orphaned.length} of ${this.config.partitions} partitions are leased to ${owners} until ${new Date(until).toISOString()}, though that process has ended`,
      causes: `their jobs start in ${Math.ceil(ms / 1_000)} s`,
      cure: 'Stop pods with SIGTERM or Ctrl-C so that they release their leases',
    });
  }
}
