/** Determines why jobs are waiting, either per job or as counts per reason. */
import { Inject, Injectable } from '@nestjs/common';
import type * as Api from '../../contract/index.js';
import { WAIT_REASONS } from '../../contract/index.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobLane, JobStatus } from '../../../jobs/jobs.types.js';
import { concurrencyGroupOf, concurrencySlotName } from '../../../jobs/policy/choose_jobs_to_claim.js';
import { sharedWaitReason, waitReason, type WaitContext, type RetryState } from '../../policy/wait_reason.js';
import type { ListedJob } from '../../../jobs/store/projections.js';
import type { OrderingKeyRef } from '../../../jobs/store/admin_job_actions.store.js';
import { findTargetsWithWaitingJobs } from '../../store/job_counts.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import type { ByLane } from '../../../jobs/store/target_names.store.js';
import {
  countWaitingByTarget,
  findDeadHeads,
  findHeadIds,
  readWaiting,
  findOccupiedSlots,
  type WaitingJob,
} from '../../store/wait_reasons.store.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import { ClusterSnapshotReader, type ClusterSnapshot } from '../cluster_snapshot.service.js';

/**
 * To count wait reasons, a request reads at most this many waiting jobs. This sample is enough to show the main
 * reasons. A larger sample would slow the pod down.
 */
const MAX_SAMPLED_JOBS = 2_000;

const mapReasons = (count: (reason: Api.WaitReason) => Api.Count): Api.WaitReasonCounts =>
  Object.fromEntries(WAIT_REASONS.map((reason) => [reason, count(reason)])) as Api.WaitReasonCounts;

interface TargetLane {
  readonly target: string;
  readonly lane: JobLane;
}

type LocatedJob = RetryState & TargetLane & { readonly partition: number };

@Injectable()
export class WaitReasons {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(ClusterSnapshotReader) private readonly snapshots: ClusterSnapshotReader,
  ) {}

  /** Adds `wait_reason` to each PENDING job. */
  async annotate<T extends ListedJob>(jobs: readonly T[]): Promise<(T & { wait_reason?: Api.WaitReason })[]> {
    const waiting = jobs.filter(({ status }) => status === JobStatus.pending);
    if (waiting.length === 0) return [...jobs];
    const [snapshot, behind, full] = await Promise.all([
      this.snapshots.read(),
      this.findBlockedJobs(waiting),
      this.findFullGroups(waiting),
    ]);
    return jobs.map((job) => {
      if (job.status !== JobStatus.pending) return job;
      return {
        ...job,
        wait_reason: reasonOf(job, snapshot, { behind: behind.get(job), full: full.has(this.groupOf(job)) }),
      };
    });
  }

  async count(target?: string): Promise<Api.WaitReasons<Date>> {
    const selected = target === undefined ? undefined : { fast: [target], long: [target] };
    const found = await this.countByTarget(selected ?? findTargetsWithWaitingJobs(this.collections));
    const sum = (reason: Api.WaitReason): Api.Count => ({
      count: [...found.values()].reduce((all, counts) => all + counts[reason].count, 0),
      at_least: [...found.values()].some((counts) => counts[reason].at_least),
    });
    return { at: this.clock.now(), reasons: mapReasons(sum) };
  }

  /**
   * Counts each target's waiting jobs by wait reason. Only a sample of the jobs is read, and the sample size is the
   * same for every target. If a target has more jobs than its sample, its counts are lower bounds (`at_least`).
   */
  async countByTarget(
    targets: ByLane | Promise<ByLane>,
    pendingSnapshot = this.snapshots.read(),
  ): Promise<Map<string, Api.WaitReasonCounts>> {
    const [waiting, snapshot] = await Promise.all([targets, pendingSnapshot]);
    const names = [...new Set([...waiting.fast, ...waiting.long])];
    const { count_limit } = this.config.admin;
    const perTarget = (limit: number): number => Math.ceil(Math.min(limit, count_limit) / Math.max(1, names.length));
    const [readLimit, countLimit] = [perTarget(MAX_SAMPLED_JOBS), perTarget(count_limit)];
    const counts = new Map(names.map((name) => [name, new Map<Api.WaitReason, number>()]));
    const add = (target: string, reason: Api.WaitReason, count: number): void => {
      const targetCounts = counts.get(target)!;
      targetCounts.set(reason, (targetCounts.get(reason) ?? 0) + count);
    };
    // If all jobs of a target wait for the same reason, such as a pause, count them without reading them.
    const selectTargets = (hasSharedReason: boolean): ByLane => ({
      fast: waiting.fast.filter(
        (target) => (targetWaitReason({ target, lane: 'fast' }, snapshot) !== undefined) === hasSharedReason,
      ),
      long: waiting.long.filter(
        (target) => (targetWaitReason({ target, lane: 'long' }, snapshot) !== undefined) === hasSharedReason,
      ),
    });
    const [backlogs, jobs] = await Promise.all([
      countWaitingByTarget(this.collections, selectTargets(true), countLimit),
      readWaiting(this.collections, selectTargets(false), readLimit),
    ]);
    for (const { count, ...targetLane } of backlogs)
      add(targetLane.target, targetWaitReason(targetLane, snapshot)!, count);
    for (const [{ target }, reason] of await this.reasonsOf(jobs, snapshot)) add(target, reason, 1);
    const isTruncated = (name: string): boolean =>
      backlogs.some(({ target, count }) => target === name && count >= countLimit) ||
      Object.values(JobLane).some(
        (lane) => jobs.filter((job) => job.target === name && job.lane === lane).length >= readLimit,
      );
    return new Map(
      [...counts].map(([name, found]) => {
        const truncated = isTruncated(name);
        return [
          name,
          mapReasons((reason) => ({ count: found.get(reason) ?? 0, at_least: truncated && found.has(reason) })),
        ];
      }),
    );
  }

  /**
   * Returns the wait reason of each job. This method must see the first job of every ordering key. So for each target,
   * the caller must pass the first jobs in index order, without gaps.
   */
  private async reasonsOf(
    jobs: readonly WaitingJob[],
    snapshot: ClusterSnapshot,
  ): Promise<[WaitingJob, Api.WaitReason][]> {
    const fast = jobs.filter(({ lane }) => lane === JobLane.fast);
    const [dead, full] = await Promise.all([this.findKeysBlockedByDead(fast), this.findFullGroups(jobs)]);
    const heads = new Map<string, WaitingJob>();
    for (const job of fast) {
      const head = heads.get(keyIdOf(job));
      if (!head || comesBefore(job, head)) heads.set(keyIdOf(job), job);
    }
    return jobs.map((job) => {
      const key = keyIdOf(job);
      const behindKey = job.lane === JobLane.fast && heads.get(key) !== job;
      const behind = dead.has(key) ? 'dead' : behindKey ? 'key' : undefined;
      return [job, reasonOf(job, snapshot, { behind, full: full.has(this.groupOf(job)) })];
    });
  }

  /** Finds the jobs that are blocked by an earlier waiting or dead job with the same key. */
  private async findBlockedJobs(jobs: readonly ListedJob[]): Promise<Map<ListedJob, 'key' | 'dead'>> {
    const keyed = jobs.filter(({ lane, key }) => lane === JobLane.fast && key !== undefined);
    const keys = new Map(keyed.map((job) => [keyIdOf(job), job]));
    const [heads, dead] = await Promise.all([
      findHeadIds(this.collections, [...keys.values()]),
      this.findKeysBlockedByDead([...keys.values()]),
    ]);
    const headOf = new Map([...keys.keys()].map((name, index) => [name, heads[index]]));
    const behind = new Map<ListedJob, 'key' | 'dead'>();
    for (const job of keyed) {
      if (headOf.get(keyIdOf(job)) !== job._id.toHexString()) behind.set(job, 'key');
      if (dead.has(keyIdOf(job))) behind.set(job, 'dead');
    }
    return behind;
  }

  /**
   * Finds the ordering keys that a dead job blocks. Checks only the targets that are registered on this pod with the
   * option `after_dead: 'block'`.
   */
  private async findKeysBlockedByDead(jobs: readonly OrderingKeyRef[]): Promise<Set<string>> {
    const blocked = jobs.filter(({ target }) => this.targets.get(target)?.after_dead === 'block');
    return new Set((await findDeadHeads(this.collections, blocked)).map(keyIdOf));
  }

  private groupOf(job: Pick<ListedJob, 'target' | 'code' | 'key'>): string {
    return concurrencyGroupOf(this.targets.get(job.target), job);
  }

  /**
   * Finds the job types (`code`) or ordering keys that have reached their target's concurrency limit (`max_running`).
   * Checks only the targets that are registered on this pod.
   */
  private async findFullGroups(
    jobs: readonly Pick<ListedJob, 'target' | 'lane' | 'code' | 'key'>[],
  ): Promise<Set<string>> {
    const slots = new Map<string, string[]>();
    for (const job of jobs) {
      const limit = job.lane === JobLane.long ? this.targets.get(job.target)?.max_running : undefined;
      const group = this.groupOf(job);
      if (limit !== undefined)
        slots.set(
          group,
          Array.from({ length: limit }, (_, index) => concurrencySlotName(group, index + 1)),
        );
    }
    const taken = new Set(await findOccupiedSlots(this.collections, [...slots.values()].flat()));
    return new Set([...slots].filter(([, all]) => all.every((slot) => taken.has(slot))).map(([group]) => group));
  }
}

const keyIdOf = ({ target, order_key }: Pick<OrderingKeyRef, 'target' | 'order_key'>): string =>
  `${target} ${order_key}`;

const comesBefore = (a: WaitingJob, b: WaitingJob): boolean =>
  a.version === b.version ? a._id.toHexString() < b._id.toHexString() : a.version < b.version;

const isKnown = ({ target, lane }: TargetLane, { known }: ClusterSnapshot): boolean =>
  !known || known.get(target)?.has(lane) === true;

/**
 * Returns the wait reason that all jobs of a target share in one lane, or undefined if they share none.
 *
 * A fast-lane job also waits if its partition has no owner. So while any partition has no owner, the jobs of a
 * registered fast-lane target can have different reasons, and the result is undefined.
 */
function targetWaitReason(targetLane: TargetLane, snapshot: ClusterSnapshot): Api.WaitReason | undefined {
  const served = isKnown(targetLane, snapshot);
  const dependsOnPartition = served && targetLane.lane === JobLane.fast && snapshot.unowned.size > 0;
  return dependsOnPartition ? undefined : sharedWaitReason({ served, paused: isPaused(targetLane, snapshot) });
}

const isPaused = ({ target }: TargetLane, { pauses }: ClusterSnapshot): boolean =>
  pauses.some(({ _id, state }) => _id === target && state === 'paused');

function reasonOf(
  job: LocatedJob,
  snapshot: ClusterSnapshot,
  blockers: Pick<WaitContext, 'behind' | 'full'>,
): Api.WaitReason {
  const served = isKnown(job, snapshot) && (job.lane === JobLane.long || !snapshot.unowned.has(job.partition));
  return waitReason(job, { now: snapshot.now, served, paused: isPaused(job, snapshot), ...blockers });
}
