/**
 * Reports the current state of the jobs that an admin action affected.
 *
 * The engine usually deletes a job when the job succeeds. But a missing job may also have been cancelled or skipped, or
 * it may have expired. So a missing job is reported as done only if these other causes can be ruled out.
 */
import { Inject, Injectable } from '@nestjs/common';
import type * as Api from '../../contract/index.js';
import { notFound } from '../../http/admin_error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import type { JobStatus } from '../../../jobs/jobs.types.js';
import { MAX_DEAD_SLOTS } from '../../../jobs/pod/retention.worker.js';
import { countDead } from '../../store/bulk_actions.store.js';
import { readAudit, removalsSince } from '../../../jobs/store/audit.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { readJobStatuses } from '../../../jobs/store/admin_pod_queries.store.js';
import type { AuditDoc, AuditedJob } from '../../../jobs/store/jobs.schema.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import { parseJobId } from './single_job_actions.service.js';

@Injectable()
export class ActionResults {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  /**
   * Counts the jobs of the audit entry `id` by their current state. For a bulk action, only the first 100 jobs are
   * counted. Throws 404 `not_found`.
   */
  async read(id: string): Promise<Api.ActionOutcome> {
    const entry = await readAudit(this.collections, parseJobId(id));
    if (!entry) throw notFound('no audit entry has this id');
    const { jobs = [], count } = entry;
    const statuses = await readJobStatuses(this.collections, jobs.map((job) => job._id)); // prettier-ignore
    const countWithStatus = (status: JobStatus): number =>
      [...statuses.values()].filter((each) => each === status).length;
    const deleted = jobs.filter(({ _id }) => !statuses.has(_id.toHexString()));
    const { done, removed } = await this.classifyDeleted(deleted, entry);
    return {
      waiting: countWithStatus('PENDING'),
      running: countWithStatus('RUNNING'),
      dead: countWithStatus('DEAD'),
      done: countWithStatus('DONE') + done,
      removed,
      gone: deleted.length - done - removed,
      at_least: count > jobs.length,
    };
  }

  /** Returns two counts for the deleted jobs: how many certainly succeeded, and how many were cancelled or skipped. */
  private async classifyDeleted(
    jobs: readonly AuditedJob[],
    { _id: auditId, at }: AuditDoc,
  ): Promise<{ done: number; removed: number }> {
    if (jobs.length === 0) return { done: 0, removed: 0 };
    const now = this.clock.now();
    const { listedIds: named, mayHaveUnlisted: more } = await removalsSince(this.collections, auditId);
    const others = jobs.filter(({ _id }) => !named.has(_id.toHexString()));
    const uncertainTargets = new Set<string>();
    for (const target of new Set(others.map((job) => job.target)))
      if (more(target) || (await this.mayHaveExpired(target, at, now))) uncertainTargets.add(target);
    const isLate = ({ start_before }: AuditedJob): boolean => start_before !== undefined && start_before <= now;
    const done = others.filter((job) => !uncertainTargets.has(job.target) && !isLate(job)).length;
    return { done, removed: jobs.length - others.length };
  }

  /**
   * Old dead jobs are deleted automatically. Returns true if this cleanup could already have deleted a job of this
   * target that became DEAD after the time `since`.
   */
  private async mayHaveExpired(target: string, since: Date, now: Date): Promise<boolean> {
    const registered = this.targets.get(target);
    if (!registered) return true;
    if (registered.keep_dead_ms !== undefined && now.getTime() - since.getTime() >= registered.keep_dead_ms)
      return true;
    if (!target.startsWith('schedule:')) return false;
    const filter = { target, from: since, to: new Date(now.getTime() + 1) };
    return (await countDead(this.collections, filter, { scan_limit: MAX_DEAD_SLOTS })).count === MAX_DEAD_SLOTS;
  }
}
