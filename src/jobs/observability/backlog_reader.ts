/**
 * Reads the backlog's numbers when metrics are scraped, once per `FRESH_MS` at most. A scrape waits for them no longer
 * than `PATIENCE_MS`: while the database is away, it gets the last numbers with their age, and all other metrics.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import { PartitionLeaseService } from '../fast_lane/partition_lease.service.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import * as store from '../store/health.store.js';
import { namesOnRows } from '../store/names.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';

export interface Backlog {
  readonly states: ReadonlyMap<JobStatus, number>;
  /** Age of the oldest due row by target, in ms; 0 where nothing is due. */
  readonly oldestMs: ReadonlyMap<string, number>;
  /** Monotonic time of the read. */
  readonly readAt: number;
}

const FRESH_MS = 15_000;
const PATIENCE_MS = 2_000;
/** Targets whose ages one read asks for; the others keep theirs until their turn comes. */
const TARGETS_PER_READ = 20;
const MOST_NAMES = 200;

@Injectable()
export class BacklogReader {
  private last: Backlog | undefined;
  private reading: Promise<void> | undefined;
  private triedAt = -Infinity;
  private turn = 0;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
  ) {}

  /** The last numbers; `undefined` before the database's first answer. Never rejects. */
  async current(): Promise<Backlog | undefined> {
    if (this.clock.monotonic() - this.triedAt >= FRESH_MS) {
      this.triedAt = this.clock.monotonic();
      this.reading ??= this.read()
        // The age of the numbers shows that a read failed; the health check tells why.
        .catch(() => undefined)
        .finally(() => (this.reading = undefined));
    }
    if (this.reading) await settlesWithin(this.clock, PATIENCE_MS, this.reading);
    return this.last;
  }

  private async read(): Promise<void> {
    const now = this.clock.now();
    const names = await namesOnRows(this.collections, { most: MOST_NAMES, likely: this.targets.all() });
    const states = await store.countStates(this.collections, Object.values(JobStatus), this.config.admin.count_limit);
    const oldestMs = await this.ages(names, now);
    this.last = { states, oldestMs, readAt: this.clock.monotonic() };
  }

  /** By the lane in which rows wait: when their target changes its lane, they follow a little later. */
  private async ages(waiting: Record<JobLane, readonly string[]>, now: Date): Promise<Map<string, number>> {
    const known = this.targets.all().map(({ name }) => name);
    const lanesOf = (name: string): JobLane[] => Object.values(JobLane).filter((lane) => waiting[lane].includes(name));
    const busy = known.filter((name) => lanesOf(name).length > 0);
    const ages = new Map(known.map((name) => [name, busy.includes(name) ? (this.last?.oldestMs.get(name) ?? 0) : 0]));
    const start = busy.length > TARGETS_PER_READ ? this.turn % busy.length : 0;
    this.turn = start + TARGETS_PER_READ;
    const turn = [...busy.slice(start), ...busy.slice(0, start)].slice(0, TARGETS_PER_READ);
    const partitions = this.leases.readable().map(({ partition }) => partition);
    const asked = {
      fast: turn.filter((name) => waiting.fast.includes(name)),
      long: turn.filter((name) => waiting.long.includes(name)),
    };
    const oldest = await store.oldestDue(this.collections, asked, { partitions, now });
    for (const name of turn) ages.set(name, now.getTime() - (oldest.get(name) ?? now).getTime());
    return ages;
  }
}
