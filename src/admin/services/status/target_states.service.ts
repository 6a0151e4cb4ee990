/**
 * Lists targets for admins: those that this pod knows, that are or were paused, or that rows name. Pauses and resumes
 * them, each time with an audit row in the same transaction.
 */
import { Inject, Injectable } from '@nestjs/common';
import { adminError, notFound } from '../../http/error.js';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { AdminAudit } from '../audit.service.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import type { JobStatus } from '../../../jobs/jobs.types.js';
import { isTargetUsed, type BoundedCount } from '../../store/job_list.store.js';
import { countByTarget, countOf, countOneTarget, namesThatWait, type Counted } from '../../store/counts.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { oldestDue } from '../../../jobs/store/health.store.js';
import type { TargetDoc } from '../../../jobs/store/jobs.schema.js';
import type { ByLane, LikelyTarget, NamesOnRows } from '../../../jobs/store/names.store.js';
import { pauseByAdmin, readTarget, resumeByAdmin } from '../../../jobs/store/target_pause.store.js';
import { dueAmongOldest } from '../../store/waiting.store.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import { NO_TOTALS, Recent, type Totals } from './history.service.js';
import { SceneReader, type Scene } from '../cluster_snapshot.service.js';

/** Of all that wait, so many are looked at first: mostly the oldest of each target is among them. */
const OLDEST_ROWS = 1_000;

export type StatusCounts = Record<JobStatus, BoundedCount>;

export interface TargetInScene {
  name: string;
  /** False: no live pod knows the target, but rows or a pause name it. */
  known: boolean;
  lane?: string;
  delivery_mode?: string;
  state: 'open' | 'paused';
  paused_by?: 'engine' | 'admin';
  actor?: string;
  reason?: string;
  since?: Date;
  resumed_at?: Date;
  next_probe_at?: Date;
}

export interface TargetState extends TargetInScene {
  oldest_due_at?: Date;
  counts: StatusCounts;
  last_hour: Totals;
}

export interface Stats {
  at: Date;
  statuses: StatusCounts;
  targets: { name: string; known: boolean; counts: StatusCounts }[];
}

export interface PauseWish {
  readonly target: string;
  readonly actor: string;
  readonly reason: string;
}

export interface ResumeWish extends PauseWish {
  /** When the pause began, as this admin has seen it. */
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
    @Inject(Recent) private readonly recent: Recent,
    @Inject(SceneReader) private readonly scenes: SceneReader,
  ) {}

  async stats(): Promise<Stats> {
    const scene = await this.scenes.read();
    const asked = this.known(scene);
    const counted = await countByTarget(this.collections, asked, this.most);
    const known = new Set(asked.map(({ name }) => name));
    return {
      at: scene.now,
      statuses: countsOf((status) => counted.statuses.get(status)!),
      targets: namesIn(asked, counted).map((name) => ({
        name,
        known: known.has(name),
        counts: countsOf((status) => countOf(counted, status, name)),
      })),
    };
  }

  async list(): Promise<TargetState[]> {
    const scene = await this.scenes.read();
    const names = await this.namesThatWait(scene);
    const asked = this.likely(scene);
    const [counted, oldest, last_hour] = await Promise.all([
      countByTarget(this.collections, asked, this.most, names),
      this.oldestDue(names, scene.now),
      this.recent.lastHour(),
    ]);
    const inScene = this.inScene(scene);
    return namesIn(asked, counted).map((name) => ({
      ...inScene(name),
      ...(oldest.has(name) && { oldest_due_at: oldest.get(name)! }),
      counts: countsOf((status) => countOf(counted, status, name)),
      last_hour: last_hour.get(name) ?? NO_TOTALS,
    }));
  }

  /** Targets that rows wait for, whoever knows them. */
  namesThatWait(scene: Scene): Promise<NamesOnRows> {
    return namesThatWait(this.collections, this.likely(scene));
  }

  /** Also those that are paused, though no live pod may know them. */
  private likely(scene: Scene): LikelyTarget[] {
    const paused = scene.pauses.map(({ _id: name }) => ({ name, lane: undefined }));
    return [...new Map([...paused, ...this.known(scene)].map((target) => [target.name, target])).values()];
  }

  /** Since when the first job of each of these targets should have run. */
  async oldestDue(targets: ByLane, now: Date): Promise<Map<string, Date>> {
    const known = await dueAmongOldest(this.collections, now, OLDEST_ROWS);
    return oldestDue(this.collections, targets, { partitions: this.partitions, now, known });
  }

  async one(name: string): Promise<TargetState> {
    await this.requireTarget(name);
    return this.stateOf(name);
  }

  /** Nothing of the target starts until it is resumed; what runs, runs on. 404 `not_found`, 409 `invalid_status`. */
  async pause(wish: PauseWish): Promise<TargetState> {
    await this.change('target.pause', wish, pauseByAdmin);
    return this.stateOf(wish.target);
  }

  /** Opens the target, whoever paused it; with `since` that pause alone. 404 `not_found`, 409 `invalid_status`. */
  async resume(wish: ResumeWish): Promise<TargetState> {
    await this.change('target.resume', wish, resumeByAdmin);
    return this.stateOf(wish.target);
  }

  private async change(
    action: string,
    { target, actor, reason, since }: ResumeWish,
    apply: typeof resumeByAdmin,
  ): Promise<void> {
    await this.requireTarget(target);
    await this.collections.inTransaction(async (tx) => {
      const wish = { target, actor, reason, since, now: this.clock.now() };
      if ((await apply(tx.session, this.collections, wish)) === 'unchanged') {
        throw adminError(409, 'invalid_status', whoseState(await readTarget(this.collections, target)));
      }
      await this.audit.record(tx, { actor, action, subject: target, reason });
    });
  }

  /** A misspelt name must not be paused silently. */
  private async requireTarget(name: string): Promise<void> {
    if (this.registry.get(name)) return;
    const scene = await this.scenes.read();
    if (scene.known?.has(name) || scene.pauses.some(({ _id }) => _id === name)) return;
    if (!(await isTargetUsed(this.collections, name))) throw notFound('no target has this name');
  }

  private async stateOf(name: string): Promise<TargetState> {
    const scene = await this.scenes.read();
    const [counted, last_hour, oldest] = await Promise.all([
      countOneTarget(this.collections, name, this.most),
      this.recent.lastHour(),
      oldestDue(this.collections, { fast: [name], long: [name] }, { partitions: this.partitions, now: scene.now }),
    ]);
    return {
      ...this.inScene(scene)(name),
      ...(oldest.has(name) && { oldest_due_at: oldest.get(name)! }),
      counts: countsOf((status) => countOf(counted, status, name)),
      last_hour: last_hour.get(name) ?? NO_TOTALS,
    };
  }

  /** The targets that a live pod knows, so that every pod answers the same. */
  known({ known }: Scene): LikelyTarget[] {
    // In two lanes: a deploy is moving the target.
    const live = [...(known ?? [])].map(([name, lanes]) => ({
      name,
      lane: lanes.size === 1 ? [...lanes][0] : undefined,
    }));
    const own = this.registry.all().map(({ name, lane }) => ({ name, lane }));
    return [...new Map([...live, ...own].map((target) => [target.name, target])).values()];
  }

  /** What is known of each without looking at its jobs. */
  inScene(scene: Scene): (name: string) => TargetInScene {
    const known = new Map(this.known(scene).map((target) => [target.name, target]));
    const pauses = new Map(scene.pauses.map((row) => [row._id, row]));
    return (name) => {
      const target = known.get(name);
      const own = this.registry.get(name);
      const row = pauses.get(name);
      return {
        name,
        known: target !== undefined,
        ...(target?.lane && { lane: target.lane }),
        ...(own && { delivery_mode: own.delivery_mode }),
        state: row?.state ?? 'open',
        ...(row?.state === 'paused' && { paused_by: row.by }),
        ...(row && { reason: row.reason, since: row.since }),
        ...(row?.resumed_at && { resumed_at: row.resumed_at }),
        ...(row?.probe_at && { next_probe_at: row.probe_at }),
        ...(row?.actor !== undefined && { actor: row.actor }),
      };
    };
  }

  private get partitions(): number[] {
    return Array.from({ length: this.config.partitions }, (_, partition) => partition);
  }

  private get most(): number {
    return this.config.admin.count_limit;
  }
}

/** To whoever was slower: the other may have a reason that this one does not know. */
const whoseState = (row: TargetDoc | undefined): string =>
  row?.state === 'paused' ? `${row.actor ?? 'the engine'} has paused it: ${row.reason}` : 'the target is open already';

/** Those that were asked for, and others that rows name. */
function namesIn(asked: readonly LikelyTarget[], { targets }: Counted): string[] {
  const used = [...targets.values()].flatMap((byName) => [...byName.keys()]);
  return [...new Set([...asked.map(({ name }) => name), ...used])].sort();
}

function countsOf(find: (status: JobStatus) => BoundedCount): StatusCounts {
  return { PENDING: find('PENDING'), RUNNING: find('RUNNING'), DEAD: find('DEAD'), DONE: find('DONE') };
}
