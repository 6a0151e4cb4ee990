/**
 * What became of the jobs of one change. A job that succeeds leaves nothing behind, so one that is gone counts as done only
 * where nothing else can have removed it.
 */
import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '../../http/error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import type { JobStatus } from '../../../jobs/jobs.types.js';
import { DEAD_SLOTS } from '../../../jobs/pod/retention.worker.js';
import { countDead } from '../../store/bulk.store.js';
import { readAudit, removalsSince } from '../../../jobs/store/audit.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { statesOf } from '../../../jobs/store/engine_state.store.js';
import type { AuditDoc, AuditedJob } from '../../../jobs/store/jobs.schema.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import { jobId } from './jobs_admin.service.js';

export interface ActionOutcome {
  waiting: number;
  running: number;
  dead: number;
  done: number;
  /** By people, or by the application. */
  removed: number;
  /** Done, or removed since: nobody knows. */
  gone: number;
  /** There were more jobs than are looked at. */
  at_least: boolean;
}

@Injectable()
export class Outcomes {
  constructor(
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  /** Of a bulk action the first 100 jobs. 404 `not_found`. */
  async of(id: string): Promise<ActionOutcome> {
    const row = await readAudit(this.collections, jobId(id));
    if (!row) throw notFound('no change has this id');
    const { jobs = [], count } = row;
    const found = await statesOf(this.collections, jobs.map((job) => job._id)); // prettier-ignore
    const among = (status: JobStatus): number => [...found.values()].filter((each) => each === status).length;
    const left = jobs.filter(({ _id }) => !found.has(_id.toHexString()));
    const { done, removed } = await this.endsOf(left, row);
    return {
      waiting: among('PENDING'),
      running: among('RUNNING'),
      dead: among('DEAD'),
      done: among('DONE') + done,
      removed,
      gone: left.length - done - removed,
      at_least: count > jobs.length,
    };
  }

  /** Of jobs that are no longer there. */
  private async endsOf(
    jobs: readonly AuditedJob[],
    { _id: change, at }: AuditDoc,
  ): Promise<{ done: number; removed: number }> {
    if (jobs.length === 0) return { done: 0, removed: 0 };
    const now = this.clock.now();
    const { named, more } = await removalsSince(this.collections, change);
    const others = jobs.filter(({ _id }) => !named.has(_id.toHexString()));
    const unsure = new Set<string>();
    for (const target of new Set(others.map((job) => job.target)))
      if (more(target) || (await this.forgets(target, at, now))) unsure.add(target);
    const isLate = ({ start_before }: AuditedJob): boolean => start_before !== undefined && start_before <= now;
    const done = others.filter((job) => !unsure.has(job.target) && !isLate(job)).length;
    return { done, removed: jobs.length - others.length };
  }

  /** Whether a job that died again since then may be gone by now. */
  private async forgets(target: string, since: Date, now: Date): Promise<boolean> {
    const known = this.targets.get(target);
    if (!known) return true;
    if (known.keep_dead_ms !== undefined && now.getTime() - since.getTime() >= known.keep_dead_ms) return true;
    if (!target.startsWith('schedule:')) return false;
    const died = { target, from: since, to: new Date(now.getTime() + 1) };
    return (await countDead(this.collections, died, { look: DEAD_SLOTS })).count === DEAD_SLOTS;
  }
}
