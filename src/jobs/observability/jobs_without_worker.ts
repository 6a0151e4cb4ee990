/**
 * Finds jobs that no pod will run, for the health check. There are two cases:
 * - The jobs are due, but no live pod owns their partition.
 * - No live pod runs the jobs' target in the lane where the jobs are stored.
 *
 * Both cases occur briefly during a startup, deployment or rebalance, so they are reported only if they persist for
 * `CONFIRM_MS`. A check needs only a few database commands, regardless of the backlog size.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { LaneChange } from '../admission/move_jobs_between_lanes.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { namedTargets, unknownTargets, type NamedTarget } from '../policy/targets_without_worker.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import * as store from '../store/health.store.js';
import { findWaitingTargetNames } from '../store/target_names.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { POD, type Pod } from '../pod/pod_identity.js';

/** Returns the names of targets that will get jobs later, such as the targets of enabled schedules. */
export type TargetNameSource = () => Promise<readonly string[]>;

export interface Ownership {
  /** Partitions with due jobs and no live owner. */
  readonly ownerless: readonly number[];
  /**
   * Targets that no live pod has registered. Also lists a target if its jobs wait in one lane, but all live pods run
   * the target in the other lane.
   */
  readonly unknown: readonly string[];
  /** True if the check found a problem that is too recent to report, so the check should be repeated soon. */
  readonly hasUnconfirmed: boolean;
}

/** The maximum number of target names that one check reads. */
const MAX_TARGET_NAMES = 200;
/**
 * How long a problem must persist before it is reported. This is longer than a heartbeat interval, so that a new pod
 * has time to publish its targets and acquire free partitions.
 */
const CONFIRM_MS = 15_000;

@Injectable()
export class OwnershipCheck {
  private readonly sources: TargetNameSource[] = [];
  private readonly ownerless = new FindingTracker<number>();
  private readonly unknown = new FindingTracker<string>();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(POD) private readonly pod: Pod,
    @Inject(LaneChange) private readonly laneChange: LaneChange,
  ) {}

  addSource(source: TargetNameSource): void {
    this.sources.push(source);
  }

  async check(): Promise<Ownership> {
    const now = this.clock.now();
    const abandonedBefore = new Date(now.getTime() - 2 * this.config.long_lane.sweep_ms);
    const likely = this.targets.all();
    const names = await findWaitingTargetNames(this.collections, {
      maxUnexpected: MAX_TARGET_NAMES,
      likely,
      abandonedBefore,
    });
    const upcoming = (await Promise.all(this.sources.map((source) => source()))).flat();
    const unknown = await this.findUnknownTargets([...namedTargets(names), ...upcoming.map((name) => ({ name }))], now);
    const ownerless = await store.findUnownedWithDueJobs(this.collections, names.fast, now);
    const at = this.clock.monotonic();
    const confirmed = { ownerless: this.ownerless.confirm(ownerless, at), unknown: this.unknown.confirm(unknown, at) };
    const hasUnconfirmed = confirmed.ownerless.length < ownerless.length || confirmed.unknown.length < unknown.length;
    return { ...confirmed, hasUnconfirmed };
  }

  /**
   * Returns the given targets, except those that a newer live pod has registered. A pod is newer if it started after
   * this pod. For the returned targets, this pod is assumed to have the latest application version. Returns an empty
   * list before this pod's first heartbeat.
   */
  async newestFor(names: readonly string[]): Promise<string[]> {
    const pods = await store.readLivePods(this.collections, this.heartbeatCutoff(this.clock.now()));
    const self = pods.find(({ pod_id }) => pod_id === this.pod.id);
    if (!self) return [];
    const newer = pods.filter((pod) => pod !== self && pod.started_at >= self.started_at);
    return names.filter((name) => !newer.some(({ targets }) => !targets || targets.includes(name)));
  }

  /** Returns the targets in `names` that this pod or another live pod has registered. */
  async filterRegistered(names: readonly string[]): Promise<Set<string>> {
    if (names.every((name) => this.targets.get(name))) return new Set(names);
    const live = await store.knownTargets(this.collections, this.heartbeatCutoff(this.clock.now()));
    // `live` is undefined if some pod has too many targets to list. Then assume that every target is registered.
    return new Set(names.filter((name) => this.targets.get(name) || !live || live.has(name)));
  }

  private heartbeatCutoff(now: Date): Date {
    return new Date(now.getTime() - this.config.lease.worker_ttl_ms);
  }

  private async findUnknownTargets(named: readonly NamedTarget[], now: Date): Promise<string[]> {
    // A pod with `workers: 'off'` runs no jobs, so its registered targets do not count.
    const runsHere = ({ name, lane }: NamedTarget): boolean => {
      const target = this.config.workers === 'off' ? undefined : this.targets.get(name);
      return target !== undefined && (lane ?? target.lane) === target.lane;
    };
    const notRunHere = named.filter((each) => !runsHere(each));
    if (notRunHere.some(({ name }) => this.targets.get(name))) this.laneChange.wake();
    if (notRunHere.length === 0) return [];
    const known = await store.knownTargets(this.collections, this.heartbeatCutoff(now));
    return known ? unknownTargets(notRunHere, known) : [];
  }
}

/** Tracks when each problem was first seen. A problem is forgotten as soon as one check does not find it. */
class FindingTracker<T> {
  private firstSeenAt = new Map<T, number>();

  confirm(found: readonly T[], at: number): T[] {
    this.firstSeenAt = new Map(found.map((each) => [each, this.firstSeenAt.get(each) ?? at]));
    return found.filter((each) => at - this.firstSeenAt.get(each)! >= CONFIRM_MS);
  }
}
