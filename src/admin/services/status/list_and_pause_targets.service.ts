/**
 * Lists, pauses and resumes targets. The list includes every target that is registered on a live pod, was ever paused,
 * or has jobs. A pause or resume shares a transaction with its audit entry.
 */
import { Inject, Injectable } from '@nestjs/common';
import type * as Api from '../../contract/index.js';
import { adminError, notFound } from '../../http/admin_error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { AdminAudit } from '../audit_writer.service.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import type { JobStatus } from '../../../jobs/jobs.types.js';
import { isTargetUsed } from '../../store/job_list.store.js';
import {
  countByTarget,
  countOf,
  countOneTarget,
  findTargetsWithWaitingJobs,
  type JobCounts,
} from '../../store/job_counts.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { oldestDue } from '../../../jobs/store/health.store.js';
import type { TargetDoc } from '../../../jobs/store/jobs.schema.js';
import type { ByLane, LikelyTarget, StoredTargetNames } from '../../../jobs/store/target_names.store.js';
import { pauseByAdmin, readTarget, resumeByAdmin } from '../../../jobs/store/target_pause.store.js';
import { sampleOldestDue } from '../../store/wait_reasons.store.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import { NO_TOTALS, HistoryReader } from './job_statistics.service.js';
import { ClusterSnapshotReader, type ClusterSnapshot } from '../cluster_snapshot.service.js';

/**
 * To find each target's most overdue job, the service first reads this many of the oldest waiting jobs. This sample
 * usually contains the most overdue job.
 */
const OLDEST_SAMPLE_SIZE = 1_000;

export interface TargetPauseRequest {
  readonly target: string;
  readonly actor: string;
  readonly reason: string;
}

export interface TargetResumeRequest extends TargetPauseRequest {
  /**
   * Identifies the pause that the admin wants to end, by its start time. If a newer pause has replaced that pause, the
   * target stays paused.
   */
  readonly since?: Date | undefined;
}

@Injectable()
export class TargetStates {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(AdminAudit) private readonly audit: AdminAudit,
    @Inject(JobTargetsRegistry) private readonly registry: JobTargetsRegistry,
    @Inject(HistoryReader) private readonly history: HistoryReader,
    @Inject(ClusterSnapshotReader) private readonly snapshots: ClusterSnapshotReader,
  ) {}

  async stats(): Promise<Api.Stats<Date>> {
    const snapshot = await this.snapshots.read();
    const expected = this.registeredTargets(snapshot);
    const counted = await countByTarget(this.collections, expected, this.maxCount);
    const known = new Set(expected.map(({ name }) => name));
    return {
      at: snapshot.now,
      statuses: countsOf((status) => counted.statuses.get(status)!),
      targets: allTargetNames(expected, counted).map((name) => ({
        name,
        known: known.has(name),
        counts: countsOf((status) => countOf(counted, status, name)),
      })),
    };
  }

  async list(): Promise<Api.Target<Date>[]> {
    const snapshot = await this.snapshots.read();
    const names = await this.targetsWithWaitingJobs(snapshot);
    const expected = this.expectedTargets(snapshot);
    const [counted, oldest, last_hour] = await Promise.all([
      countByTarget(this.collections, expected, this.maxCount, names),
      this.oldestDue(names, snapshot.now),
      this.history.lastHourByTarget(),
    ]);
    const statusOf = this.statusLookup(snapshot);
    return allTargetNames(expected, counted).map((name) => ({
      ...statusOf(name),
      ...(oldest.has(name) && { oldest_due_at: oldest.get(name)! }),
      counts: countsOf((status) => countOf(counted, status, name)),
      last_hour: last_hour.get(name) ?? NO_TOTALS,
    }));
  }

  /** Finds the targets that have waiting jobs, even if no pod has registered them. */
  targetsWithWaitingJobs(snapshot: ClusterSnapshot): Promise<StoredTargetNames> {
    return findTargetsWithWaitingJobs(this.collections, this.expectedTargets(snapshot));
  }

  /** Returns the registered targets and all targets that were ever paused. */
  private expectedTargets(snapshot: ClusterSnapshot): LikelyTarget[] {
    const paused = snapshot.pauses.map(({ _id: name }) => ({ name, lane: undefined }));
    return [
      ...new Map([...paused, ...this.registeredTargets(snapshot)].map((target) => [target.name, target])).values(),
    ];
  }

  /** Returns the due time of each target's most overdue job. */
  async oldestDue(targets: ByLane, now: Date): Promise<Map<string, Date>> {
    const known = await sampleOldestDue(this.collections, now, OLDEST_SAMPLE_SIZE);
    return oldestDue(this.collections, targets, { partitions: this.partitions, now, known });
  }

  async get(name: string): Promise<Api.Target<Date>> {
    await this.requireTarget(name);
    return this.stateOf(name);
  }

  /** Stops new jobs from starting; running jobs continue. Throws 404 `not_found` or 409 `invalid_status`. */
  async pause(request: TargetPauseRequest): Promise<Api.Target<Date>> {
    await this.change('target.pause', request, pauseByAdmin);
    return this.stateOf(request.target);
  }

  /** Ends an admin pause or an automatic pause. Throws 404 `not_found` or 409 `invalid_status`. */
  async resume(request: TargetResumeRequest): Promise<Api.Target<Date>> {
    await this.change('target.resume', request, resumeByAdmin);
    return this.stateOf(request.target);
  }

  private async change(
    action: string,
    { target, actor, reason, since }: TargetResumeRequest,
    apply: typeof resumeByAdmin,
  ): Promise<void> {
    await this.requireTarget(target);
    await this.collections.inTransaction(async (tx) => {
      const request = { target, actor, reason, since, now: this.clock.now() };
      if ((await apply(tx.session, this.collections, request)) === 'unchanged') {
        throw adminError(409, 'invalid_status', conflictMessage(await readTarget(this.collections, target)));
      }
      await this.audit.record(tx, { actor, action, subject: target, reason });
    });
  }

  /** Throws 404 for an unknown target, so that pausing a misspelled name does not appear to succeed. */
  private async requireTarget(name: string): Promise<void> {
    if (this.registry.get(name)) return;
    const snapshot = await this.snapshots.read();
    if (snapshot.known?.has(name) || snapshot.pauses.some(({ _id }) => _id === name)) return;
    if (!(await isTargetUsed(this.collections, name))) throw notFound('no target has this name');
  }

  private async stateOf(name: string): Promise<Api.Target<Date>> {
    const snapshot = await this.snapshots.read();
    const [counted, last_hour, oldest] = await Promise.all([
      countOneTarget(this.collections, name, this.maxCount),
      this.history.lastHourByTarget(),
      oldestDue(this.collections, { fast: [name], long: [name] }, { partitions: this.partitions, now: snapshot.now }),
    ]);
    return {
      ...this.statusLookup(snapshot)(name),
      ...(oldest.has(name) && { oldest_due_at: oldest.get(name)! }),
      counts: countsOf((status) => countOf(counted, status, name)),
      last_hour: last_hour.get(name) ?? NO_TOTALS,
    };
  }

  /** Returns the targets that this pod or any other live pod has registered. All pods thus report the same targets. */
  registeredTargets({ known }: ClusterSnapshot): LikelyTarget[] {
    // A target appears in both lanes while a deployment moves it from one to the other.
    const live = [...(known ?? [])].map(([name, lanes]) => ({
      name,
      lane: lanes.size === 1 ? [...lanes][0] : undefined,
    }));
    const local = this.registry.all().map(({ name, lane }) => ({ name, lane }));
    return [...new Map([...live, ...local].map((target) => [target.name, target])).values()];
  }

  /** Returns a lookup for each target's registration and pause state. Reads no jobs. */
  statusLookup(snapshot: ClusterSnapshot): (name: string) => Api.TargetStatus<Date> {
    const known = new Map(this.registeredTargets(snapshot).map((target) => [target.name, target]));
    const pauses = new Map(snapshot.pauses.map((pause) => [pause._id, pause]));
    return (name) => {
      const target = known.get(name);
      const local = this.registry.get(name);
      const pause = pauses.get(name);
      return {
        name,
        known: target !== undefined,
        ...(target?.lane && { lane: target.lane }),
        ...(local && { delivery_mode: local.delivery_mode }),
        state: pause?.state ?? 'open',
        ...(pause?.state === 'paused' && { paused_by: pause.by }),
        ...(pause && { reason: pause.reason, since: pause.since }),
        ...(pause?.resumed_at && { resumed_at: pause.resumed_at }),
        ...(pause?.probe_at && { next_probe_at: pause.probe_at }),
        ...(pause?.actor !== undefined && { actor: pause.actor }),
      };
    };
  }

  private get partitions(): number[] {
    return Array.from({ length: this.config.partitions }, (_, partition) => partition);
  }

  private get maxCount(): number {
    return this.config.admin.count_limit;
  }
}

/**
 * Builds the error message for a pause or resume that was rejected. It says who paused the target and why, because the
 * admin may not have seen that pause yet.
 */
const conflictMessage = (pause: TargetDoc | undefined): string =>
  pause?.state === 'paused'
    ? `the target was paused by ${pause.actor ?? 'the engine'}: ${pause.reason}`
    : 'the target is not paused';

/** Returns the sorted names of the targets in `expected` and of any other target that has jobs. */
function allTargetNames(expected: readonly LikelyTarget[], { targets }: JobCounts): string[] {
  const used = [...targets.values()].flatMap((byName) => [...byName.keys()]);
  return [...new Set([...expected.map(({ name }) => name), ...used])].sort();
}

function countsOf(find: (status: JobStatus) => Api.Count): Api.StatusCounts {
  return { PENDING: find('PENDING'), RUNNING: find('RUNNING'), DEAD: find('DEAD'), DONE: find('DONE') };
}
