/** The answer to "does anything need me?", over all pods. */
import { Inject, Injectable, Optional } from '@nestjs/common';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { sortOut, type Matter } from '../../../jobs/policy/needs.js';
import type { BoundedCount } from '../../store/job_list.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import { readRunning } from '../../../jobs/store/engine_state.store.js';
import { ownerlessPartitions } from '../../../jobs/store/health.store.js';
import { countWaitingIn } from '../../store/waiting.store.js';
import { DeadGroups, type EachOnes } from '../jobs/dead_groups.service.js';
import { EngineState } from './engine_state.service.js';
import { mattersOf, sum, type Glance, type ScheduleFacts } from './issues.js';
import { Recent, type Totals } from './history.service.js';
import { SceneReader, type Scene } from '../cluster_snapshot.service.js';
import { TargetStates, type TargetInScene, type TargetState } from './target_states.service.js';
import { WaitReasons } from '../jobs/wait_reasons.service.js';

/** A page that is open asks every few seconds: it tells that there are many, not how many. */
const MOST_COUNTED = 1_000;
const MOST_RUNNING = 1_000;

export const SCHEDULE_FACTS = Symbol('sidelane.admin.schedules');
export type AskSchedules = () => Promise<readonly ScheduleFacts[]>;

export interface Overview {
  at: Date;
  needs: Matter[];
  handled: Matter[];
  targets: {
    name: string;
    state: TargetState['state'];
    waiting: BoundedCount;
    running: BoundedCount;
    dead: BoundedCount;
    oldest_due_at?: Date;
  }[];
  pods: { pod: string; live: boolean; heartbeat_at: Date; partitions: number; running: number; quiet: boolean }[];
  /** `pod`: null where nobody serves it. */
  partitions: { partition: number; pod: string | null; sending: number }[];
  last_hour: Totals;
}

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
    @Inject(Recent) private readonly recent: Recent,
    @Inject(SceneReader) private readonly scenes: SceneReader,
    @Optional() @Inject(SCHEDULE_FACTS) private readonly schedules?: AskSchedules,
  ) {}

  async read(): Promise<Overview> {
    const most = Math.min(MOST_COUNTED, this.config.admin.count_limit);
    const around = this.scenes.read();
    const names = around.then((scene) => this.targets.namesThatWait(scene));
    const [scene, { fast }, waiting, oldest, dead, reasons, partitions, pods, running, last_hour, schedules] =
      await Promise.all([
        around,
        names,
        names.then((targets) => countWaitingIn(this.collections, targets, most + 1)),
        names.then((targets) => this.targets.oldestDue(targets, this.clock.now())),
        this.groups.ofEach(most),
        this.reasons.byTarget(names, around),
        this.engine.partitions(around),
        this.engine.pods(around),
        readRunning(this.collections, MOST_RUNNING),
        this.recent.lastHourInAll(),
        this.schedules?.() ?? [],
      ]);
    const { now, unowned } = scene;
    const targets = this.glance(scene, { waiting, running, dead, oldest }, most);
    const ownerless = unowned.size === 0 ? [] : await ownerlessPartitions(this.collections, fast, now);
    const facts = { now, targets, dead, reasons, partitions, pods, schedules, ownerless };
    return {
      at: now,
      ...sortOut(mattersOf(facts), now),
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

  private glance(scene: Scene, jobs: Jobs, most: number): Glance[] {
    const names = [
      ...this.targets.known(scene).map(({ name }) => name),
      ...scene.pauses.map(({ _id }) => _id),
      ...[...jobs.waiting, ...jobs.running, ...jobs.dead.groups].map(({ target }) => target),
    ];
    const inScene = this.targets.inScene(scene);
    return [...new Set(names)].sort().map((name) => ({ ...inScene(name), ...numbersOf(name, jobs, most) }));
  }
}

interface Jobs {
  readonly waiting: readonly { readonly target: string; readonly count: number }[];
  readonly running: readonly { readonly target: string }[];
  readonly dead: EachOnes;
  readonly oldest: ReadonlyMap<string, Date>;
}

function numbersOf(
  name: string,
  { waiting, running, dead, oldest }: Jobs,
  most: number,
): Omit<Glance, keyof TargetInScene> {
  const own = <Row extends { readonly target: string }>(rows: readonly Row[]): Row[] =>
    rows.filter(({ target }) => target === name);
  const waits = own(waiting).reduce((all, { count }) => all + count, 0);
  const died = sum(own(dead.groups).map(({ count }) => count), dead.cut.has(name) || !dead.complete); // prettier-ignore
  return {
    waiting: { count: Math.min(waits, most), at_least: waits > most },
    running: { count: own(running).length, at_least: running.length === MOST_RUNNING },
    dead: { count: Math.min(died.count, most), at_least: died.at_least || died.count > most },
    ...(oldest.has(name) && { oldest_due_at: oldest.get(name)! }),
  };
}
