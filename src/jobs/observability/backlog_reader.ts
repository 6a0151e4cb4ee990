/**
 * Reads backlog statistics when metrics are scraped, and caches them for `CACHE_TTL_MS`. A scrape waits at most
 * `READ_TIMEOUT_MS`. If the database is unavailable, the scrape still succeeds and reports the cached values with their
 * age.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import { PartitionLeaseService } from '../fast_lane/partition_lease.service.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import * as store from '../store/health.store.js';
import { findWaitingTargetNames } from '../store/target_names.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';

export interface Backlog {
  readonly states: ReadonlyMap<JobStatus, number>;
  /** Age of the oldest due job per target, in ms. 0 if no job is due. */
  readonly oldestMs: ReadonlyMap<string, number>;
  /** Monotonic time of the read. */
  readonly readAt: number;
}

const CACHE_TTL_MS = 15_000;
const READ_TIMEOUT_MS = 2_000;
/**
 * Each read refreshes the age of the oldest due job for at most this many targets, round-robin. The other targets keep
 * their previous value.
 */
const TARGETS_PER_READ = 20;
const MAX_TARGET_NAMES = 200;

@Injectable()
export class BacklogReader {
  private last: Backlog | undefined;
  private reading: Promise<void> | undefined;
  private triedAt = -Infinity;
  private nextOffset = 0;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
  ) {}

  /** Returns the latest statistics, or `undefined` before the first successful read. Never rejects. */
  async current(): Promise<Backlog | undefined> {
    if (this.clock.monotonic() - this.triedAt >= CACHE_TTL_MS) {
      this.triedAt = this.clock.monotonic();
      this.reading ??= this.read()
        // Ignore the error. The metric `sidelane_backlog_read_age_seconds` grows, and the health check reports the
        // cause.
        .catch(() => undefined)
        .finally(() => (this.reading = undefined));
    }
    if (this.reading) await settlesWithin(this.clock, READ_TIMEOUT_MS, this.reading);
    return this.last;
  }

  private async read(): Promise<void> {
    const now = this.clock.now();
    const names = await findWaitingTargetNames(this.collections, {
      maxUnexpected: MAX_TARGET_NAMES,
      likely: this.targets.all(),
    });
    const states = await store.countStates(this.collections, Object.values(JobStatus), this.config.admin.count_limit);
    const oldestMs = await this.readOldestAges(names, now);
    this.last = { states, oldestMs, readAt: this.clock.monotonic() };
  }

  /**
   * Returns the age of each target's oldest due job, in ms. Queries the lanes in which the jobs are stored, not the
   * target's configured lane: after a lane change, jobs stay in the old lane for a while.
   */
  private async readOldestAges(waiting: Record<JobLane, readonly string[]>, now: Date): Promise<Map<string, number>> {
    const registered = this.targets.all().map(({ name }) => name);
    const lanesOf = (name: string): JobLane[] => Object.values(JobLane).filter((lane) => waiting[lane].includes(name));
    const busy = registered.filter((name) => lanesOf(name).length > 0);
    const ages = new Map(
      registered.map((name) => [name, busy.includes(name) ? (this.last?.oldestMs.get(name) ?? 0) : 0]),
    );
    const start = busy.length > TARGETS_PER_READ ? this.nextOffset % busy.length : 0;
    this.nextOffset = start + TARGETS_PER_READ;
    const batch = [...busy.slice(start), ...busy.slice(0, start)].slice(0, TARGETS_PER_READ);
    const partitions = this.leases.readable().map(({ partition }) => partition);
    const targetsByLane = {
      fast: batch.filter((name) => waiting.fast.includes(name)),
      long: batch.filter((name) => waiting.long.includes(name)),
    };
    const oldest = await store.oldestDue(this.collections, targetsByLane, { partitions, now });
    for (const name of batch) ages.set(name, now.getTime() - (oldest.get(name) ?? now).getTime());
    return ages;
  }
}
