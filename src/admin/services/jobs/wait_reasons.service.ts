/** Tells why jobs wait: one by one for lists, and how many for each reason. */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../../jobs/jobs.options.js';
import { JobLane, JobStatus } from '../../../jobs/jobs.types.js';
import { groupIn, placeOf } from '../../../jobs/policy/claim_plan.js';
import {
  heldTogether,
  waitReason,
  WAIT_REASONS,
  type Surroundings,
  type Waiting,
  type WaitReason,
} from '../../policy/wait_reason.js';
import type { BoundedCount } from '../../store/job_list.store.js';
import type { ListedJob } from '../../../jobs/store/projections.js';
import type { KeyOf } from '../../../jobs/store/job_change.store.js';
import { namesThatWait } from '../../store/counts.store.js';
import { HOST_COLLECTIONS, type HostCollections } from '../../../jobs/store/collections.js';
import type { ByLane } from '../../../jobs/store/names.store.js';
import {
  countWaitingIn,
  deadHeadsOf,
  headsOf,
  readWaiting,
  takenPlaces,
  type WaitingJob,
} from '../../store/waiting.store.js';
import { JobTargetsRegistry } from '../../../jobs/targets/job_targets.registry.js';
import { SceneReader, type Scene } from '../cluster_snapshot.service.js';

/** Rows that one answer looks at: they tell what holds up most, and reading more of them keeps the pod from its work. */
const MOST_ROWS = 2_000;

export type Reasons = Record<WaitReason, BoundedCount>;

export interface ReasonCounts {
  at: Date;
  reasons: Reasons;
}

const forEach = (count: (reason: WaitReason) => BoundedCount): Reasons =>
  Object.fromEntries(WAIT_REASONS.map((reason) => [reason, count(reason)])) as Reasons;

interface Place {
  readonly target: string;
  readonly lane: JobLane;
}

type Placed = Waiting & Place & { readonly partition: number };

@Injectable()
export class WaitReasons {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(SceneReader) private readonly scenes: SceneReader,
  ) {}

  /** Adds the reason to those rows that wait. */
  async mark<Row extends ListedJob>(rows: readonly Row[]): Promise<(Row & { wait_reason?: WaitReason })[]> {
    const waiting = rows.filter(({ status }) => status === JobStatus.pending);
    if (waiting.length === 0) return [...rows];
    const [scene, behind, full] = await Promise.all([
      this.scenes.read(),
      this.behind(waiting),
      this.fullGroups(waiting),
    ]);
    return rows.map((row) => {
      if (row.status !== JobStatus.pending) return row;
      return {
        ...row,
        wait_reason: reasonOf(row, scene, { behind: behind.get(row), full: full.has(this.groupOf(row)) }),
      };
    });
  }

  async count(target?: string): Promise<ReasonCounts> {
    const one = target === undefined ? undefined : { fast: [target], long: [target] };
    const found = await this.byTarget(one ?? namesThatWait(this.collections));
    const sum = (reason: WaitReason): BoundedCount => ({
      count: [...found.values()].reduce((all, counts) => all + counts[reason].count, 0),
      at_least: [...found.values()].some((counts) => counts[reason].at_least),
    });
    return { at: this.clock.now(), reasons: forEach(sum) };
  }

  /** Looks at so many rows of each of these targets; what is beyond them makes a count `at_least`. */
  async byTarget(targets: ByLane | Promise<ByLane>, around = this.scenes.read()): Promise<Map<string, Reasons>> {
    const [waiting, scene] = await Promise.all([targets, around]);
    const names = [...new Set([...waiting.fast, ...waiting.long])];
    const { count_limit } = this.config.admin;
    const share = (most: number): number => Math.ceil(Math.min(most, count_limit) / Math.max(1, names.length));
    const [read, counted] = [share(MOST_ROWS), share(count_limit)];
    const counts = new Map(names.map((name) => [name, new Map<WaitReason, number>()]));
    const add = (target: string, reason: WaitReason, count: number): void => {
      const ofTarget = counts.get(target)!;
      ofTarget.set(reason, (ofTarget.get(reason) ?? 0) + count);
    };
    // Of a backlog that waits for one thing, nobody needs to read a row.
    const among = (held: boolean): ByLane => ({
      fast: waiting.fast.filter((target) => (allHeldBy({ target, lane: 'fast' }, scene) !== undefined) === held),
      long: waiting.long.filter((target) => (allHeldBy({ target, lane: 'long' }, scene) !== undefined) === held),
    });
    const [backlogs, rows] = await Promise.all([
      countWaitingIn(this.collections, among(true), counted),
      readWaiting(this.collections, among(false), read),
    ]);
    for (const { count, ...place } of backlogs) add(place.target, allHeldBy(place, scene)!, count);
    for (const [{ target }, reason] of await this.reasonsOf(rows, scene)) add(target, reason, 1);
    const isCut = (name: string): boolean =>
      backlogs.some(({ target, count }) => target === name && count >= counted) ||
      Object.values(JobLane).some(
        (lane) => rows.filter((row) => row.target === name && row.lane === lane).length >= read,
      );
    return new Map(
      [...counts].map(([name, found]) => {
        const cut = isCut(name);
        return [name, forEach((reason) => ({ count: found.get(reason) ?? 0, at_least: cut && found.has(reason) }))];
      }),
    );
  }

  /** Of the first rows of their targets: whoever comes before one of them is among them. */
  private async reasonsOf(rows: readonly WaitingJob[], scene: Scene): Promise<[WaitingJob, WaitReason][]> {
    const fast = rows.filter(({ lane }) => lane === JobLane.fast);
    const [dead, full] = await Promise.all([this.heldByDead(fast), this.fullGroups(rows)]);
    const heads = new Map<string, WaitingJob>();
    for (const row of fast) {
      const head = heads.get(placeOfKey(row));
      if (!head || comesBefore(row, head)) heads.set(placeOfKey(row), row);
    }
    return rows.map((row) => {
      const key = placeOfKey(row);
      const behindKey = row.lane === JobLane.fast && heads.get(key) !== row;
      const behind = dead.has(key) ? 'dead' : behindKey ? 'key' : undefined;
      return [row, reasonOf(row, scene, { behind, full: full.has(this.groupOf(row)) })];
    });
  }

  /** Those of the rows that another one of their key comes before. */
  private async behind(rows: readonly ListedJob[]): Promise<Map<ListedJob, 'key' | 'dead'>> {
    const keyed = rows.filter(({ lane, key }) => lane === JobLane.fast && key !== undefined);
    const keys = new Map(keyed.map((row) => [placeOfKey(row), row]));
    const [heads, dead] = await Promise.all([
      headsOf(this.collections, [...keys.values()]),
      this.heldByDead([...keys.values()]),
    ]);
    const headOf = new Map([...keys.keys()].map((name, index) => [name, heads[index]]));
    const behind = new Map<ListedJob, 'key' | 'dead'>();
    for (const row of keyed) {
      if (headOf.get(placeOfKey(row)) !== row._id.toHexString()) behind.set(row, 'key');
      if (dead.has(placeOfKey(row))) behind.set(row, 'dead');
    }
    return behind;
  }

  /** Keys that a DEAD job holds up. Asks nothing unless a target of this pod wants that. */
  private async heldByDead(rows: readonly KeyOf[]): Promise<Set<string>> {
    const blocked = rows.filter(({ target }) => this.targets.get(target)?.after_dead === 'block');
    return new Set((await deadHeadsOf(this.collections, blocked)).map(placeOfKey));
  }

  private groupOf(row: Pick<ListedJob, 'target' | 'code' | 'key'>): string {
    return groupIn(this.targets.get(row.target), row);
  }

  /** Codes or keys of which as many jobs run as their target allows, as far as this pod knows the target. */
  private async fullGroups(rows: readonly Pick<ListedJob, 'target' | 'lane' | 'code' | 'key'>[]): Promise<Set<string>> {
    const places = new Map<string, string[]>();
    for (const row of rows) {
      const most = row.lane === JobLane.long ? this.targets.get(row.target)?.max_running : undefined;
      const group = this.groupOf(row);
      if (most !== undefined)
        places.set(
          group,
          Array.from({ length: most }, (_, index) => placeOf(group, index + 1)),
        );
    }
    const taken = new Set(await takenPlaces(this.collections, [...places.values()].flat()));
    return new Set([...places].filter(([, all]) => all.every((place) => taken.has(place))).map(([group]) => group));
  }
}

const placeOfKey = ({ target, order_key }: Pick<KeyOf, 'target' | 'order_key'>): string => `${target} ${order_key}`;

const comesBefore = (a: WaitingJob, b: WaitingJob): boolean =>
  a.version === b.version ? a._id.toHexString() < b._id.toHexString() : a.version < b.version;

const isKnown = ({ target, lane }: Place, { known }: Scene): boolean => !known || known.get(target)?.has(lane) === true;

/** What holds up all jobs of a place; of those that nobody serves, it depends on their partitions. */
function allHeldBy(place: Place, scene: Scene): WaitReason | undefined {
  const served = isKnown(place, scene);
  const differ = served && place.lane === JobLane.fast && scene.unowned.size > 0;
  return differ ? undefined : heldTogether({ served, paused: isPaused(place, scene) });
}

const isPaused = ({ target }: Place, { pauses }: Scene): boolean =>
  pauses.some(({ _id, state }) => _id === target && state === 'paused');

function reasonOf(row: Placed, scene: Scene, of: Pick<Surroundings, 'behind' | 'full'>): WaitReason {
  const served = isKnown(row, scene) && (row.lane === JobLane.long || !scene.unowned.has(row.partition));
  return waitReason(row, { now: scene.now, served, paused: isPaused(row, scene), ...of });
}
