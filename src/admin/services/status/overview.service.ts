/** Builds the `/overview` response: the cluster's issues and a summary of its targets, pods and partitions. */
import { Inject, Injectable, Optional } from '@nestjs/common';
import type * as Api from '../../contract/index.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { triageIssues } from '../../../jobs/policy/alert_rules.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { readRunning } from '../../../jobs/store/admin_pod_queries.store.js';
import { findUnownedWithDueJobs } from '../../../jobs/store/health.store.js';
import { countWaitingByTarget } from '../../store/wait_reasons.store.js';
import { DeadGroups, type DeadGroupSample } from '../jobs/dead_job_groups.service.js';
import { EngineState } from './workers_and_audit_log.service.js';
import { findIssues, sumCounts, type TargetWithCounts, type ScheduleHealth } from './health_issues.js';
import { HistoryReader } from './job_statistics.service.js';
import { ClusterSnapshotReader, type ClusterSnapshot } from '../cluster_snapshot.service.js';
import { TargetStates } from './list_and_pause_targets.service.js';
import { WaitReasons } from '../jobs/wait_reasons.service.js';

/** The overview stops counting jobs at this number. The limit is low, because the console polls every few seconds. */
const MAX_COUNT = 1_000;
const MAX_RUNNING = 1_000;

export const SCHEDULE_HEALTH = Symbol('sidelane.admin.schedules');
export type ReadScheduleHealth = () => Promise<readonly ScheduleHealth[]>;

@Injectable()
export class OverviewReader {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(TargetStates) private readonly targets: TargetStates,
    @Inject(DeadGroups) private readonly groups: DeadGroups,
    @Inject(WaitReasons) private readonly reasons: WaitReasons,
    @Inject(EngineState) private readonly engine: EngineState,
    @Inject(HistoryReader) private readonly history: HistoryReader,
    @Inject(ClusterSnapshotReader) private readonly snapshots: ClusterSnapshotReader,
    @Optional() @Inject(SCHEDULE_HEALTH) private readonly schedules?: ReadScheduleHealth,
  ) {}

  async read(): Promise<Api.Overview<Date>> {
    const maxCount = Math.min(MAX_COUNT, this.config.admin.count_limit);
    const pendingSnapshot = this.snapshots.read();
    const names = pendingSnapshot.then((snapshot) => this.targets.targetsWithWaitingJobs(snapshot));
    const [snapshot, { fast }, waiting, oldest, dead, reasons, partitions, pods, running, last_hour, schedules] =
      await Promise.all([
        pendingSnapshot,
        names,
        names.then((targets) => countWaitingByTarget(this.collections, targets, maxCount + 1)),
        names.then((targets) => this.targets.oldestDue(targets, this.clock.now())),
        this.groups.samplePerTarget(maxCount),
        this.reasons.countByTarget(names, pendingSnapshot),
        this.engine.partitions(pendingSnapshot),
        this.engine.pods(pendingSnapshot),
        readRunning(this.collections, MAX_RUNNING),
        this.history.lastHourTotals(),
        this.schedules?.() ?? [],
      ]);
    const { now, unowned } = snapshot;
    const targets = this.summarizeTargets(snapshot, { waiting, running, dead, oldest }, maxCount);
    const ownerless = unowned.size === 0 ? [] : await findUnownedWithDueJobs(this.collections, fast, now);
    const inputs = { now, targets, dead, reasons, partitions, pods, schedules, ownerless };
    return {
      at: now,
      ...triageIssues(findIssues(inputs), now),
      targets: targets.map(({ name, state, waiting, running, dead, oldest_due_at }) => ({
        name,
        state,
        waiting,
        running,
        dead,
        ...(oldest_due_at && { oldest_due_at }),
      })),
      pods: pods.map(({ pod, live, heartbeat_at, quiet }) => ({
        pod,
        live,
        heartbeat_at,
        partitions: partitions.filter(({ owned, owner }) => owned && owner === pod).length,
        running: running.filter(({ claimed_by }) => claimed_by === pod).length,
        quiet: quiet !== undefined,
      })),
      partitions: partitions.map(({ partition, owned, owner, inflight }) => ({
        partition,
        pod: owned ? owner : null,
        sending: inflight.reduce((sum, { jobs }) => sum + jobs, 0),
      })),
      last_hour,
    };
  }

  private summarizeTargets(snapshot: ClusterSnapshot, jobs: JobSamples, maxCount: number): TargetWithCounts[] {
    const names = [
      ...this.targets.registeredTargets(snapshot).map(({ name }) => name),
      ...snapshot.pauses.map(({ _id }) => _id),
      ...[...jobs.waiting, ...jobs.running, ...jobs.dead.groups].map(({ target }) => target),
    ];
    const statusOf = this.targets.statusLookup(snapshot);
    return [...new Set(names)].sort().map((name) => ({ ...statusOf(name), ...countsOf(name, jobs, maxCount) }));
  }
}

interface JobSamples {
  readonly waiting: readonly { readonly target: string; readonly count: number }[];
  readonly running: readonly { readonly target: string }[];
  readonly dead: DeadGroupSample;
  readonly oldest: ReadonlyMap<string, Date>;
}

function countsOf(
  name: string,
  { waiting, running, dead, oldest }: JobSamples,
  maxCount: number,
): Omit<TargetWithCounts, keyof Api.TargetStatus<Date>> {
  const forTarget = <T extends { readonly target: string }>(items: readonly T[]): T[] =>
    items.filter(({ target }) => target === name);
  const waitingCount = forTarget(waiting).reduce((all, { count }) => all + count, 0);
  const deadCount = sumCounts(forTarget(dead.groups).map(({ count }) => count), dead.truncated.has(name) || !dead.complete); // prettier-ignore
  return {
    waiting: { count: Math.min(waitingCount, maxCount), at_least: waitingCount > maxCount },
    running: { count: forTarget(running).length, at_least: running.length === MAX_RUNNING },
    dead: { count: Math.min(deadCount.count, maxCount), at_least: deadCount.at_least || deadCount.count > maxCount },
    ...(oldest.has(name) && { oldest_due_at: oldest.get(name)! }),
  };
}
