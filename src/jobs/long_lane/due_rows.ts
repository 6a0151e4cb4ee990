/**
 * Finds the rows that are worth a claim: the most urgent due ones of each target. Another pod may win them first; then
 * the claim's fence does not match.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { LockWait } from '../../common/mongo/store_writer.js';
import { TargetPause, type Probe } from '../gates/target_pause.js';
import { groupIn, groupOf, inTurn, keysOf, ownShare } from '../policy/claim_plan.js';
import { LivePods } from '../pod/live_pods.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { findTargetsWithWork, readDue, readOtherKeys, type DueRow } from '../store/long_lane.store.js';
import type { RegisteredTarget } from '../targets/target_options.js';

export interface OpenTarget {
  readonly target: RegisteredTarget;
  /** How many of its rows may start on this pod. */
  readonly places: number;
  /** Set when the target is paused and this pod may probe it. */
  readonly probe?: Probe;
  /** How many more are to be claimed, only to learn their rate keys. */
  readonly beyond?: number;
}

/** A target that may have more due rows than were read. */
interface Backlog {
  readonly target: string;
  readonly limit: number;
}

/** Rows a cold check reads to find the targets that have work. */
const COLD_CHECK_LIMIT = 256;

/** How long a row that could not be claimed, because a transaction holds it, is left out: each try holds up the lane. */
export const LOCKED_MS = 10_000;
/** A client that was killed keeps its locks for as long, and may have several that the lane meets one after the other. */
const LOCKS_ABOUT_MS = 60_000;

/** Among so many rows of a paused target one is chosen to probe it. */
const PROBE_CANDIDATES = 100;

/** Most rows of one target that are read for one claim. */
const MOST_CANDIDATES = 1_000;

@Injectable()
export class DueRows {
  private readonly ahead: ReadAhead;
  /** Ids of locked rows, and until when they are left out. */
  private readonly locked = new Map<string, number>();
  private locksAboutUntil = -Infinity;
  /** Per target that counts by key: the key whose rows were read last behind a crowded front. */
  private readonly turns = new Map<string, string>();

  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(LivePods) private readonly pods: LivePods,
  ) {
    this.ahead = new ReadAhead(clock);
  }

  /** Somebody else's transaction holds these rows: others come first for a while. `tried`: rows that were left out. */
  leaveOut(ids: readonly Types.ObjectId[], tried: readonly Types.ObjectId[] = []): void {
    for (const id of tried) this.locked.delete(id.toHexString());
    if (ids.length === 0) return;
    const now = this.clock.monotonic();
    for (const id of ids) this.locked.set(id.toHexString(), now + LOCKED_MS);
    this.locksAboutUntil = now + LOCKS_ABOUT_MS;
  }

  /** How long the lane may wait for a claim. */
  get lockWait(): LockWait {
    return this.clock.monotonic() < this.locksAboutUntil ? 'fail_fast' : 'normal';
  }

  /**
   * Returns the targets that have due rows, and when the next row comes due, if that is within `ahead_ms`. `unsure`: so many
   * rows come due soon that they may hide an earlier one. One query, and one more for each large backlog that may hide
   * others.
   */
  async findWork(
    targets: readonly string[],
    ahead_ms: number,
  ): Promise<{ withWork: string[]; next: Date | undefined; unsure: boolean }> {
    const withWork: string[] = [];
    let next: Date | undefined;
    let unsure = false;
    for (let unseen = targets, ahead = ahead_ms; unseen.length > 0;) {
      const answer = await findTargetsWithWork(this.collections, unseen, this.clock.now(), COLD_CHECK_LIMIT, ahead);
      withWork.push(...answer.found);
      if (answer.next && !(next && next <= answer.next)) next = answer.next;
      if (!answer.full) break;
      unseen = unseen.filter((name) => !answer.found.includes(name));
      if (answer.found.length > 0) continue;
      // Rows that are not yet due may have hidden due ones: from here on they are left out.
      unsure = true;
      ahead = 0;
    }
    return { withWork, next, unsure };
  }

  /**
   * `running`: how many rows of each code run, over all pods. Calls `stillHot` for targets that may have more due rows.
   * The caller calls `readAhead` once the rows are claimed.
   */
  async read(
    open: readonly OpenTarget[],
    places: number,
    running: ReadonlyMap<string, number>,
    stillHot: (target: string) => void,
  ): Promise<{ rows: readonly DueRow[]; readAhead(): void }> {
    const backlogs: Backlog[] = [];
    const reads = open.map((each) => this.readTarget(each, places, running, stillHot, backlogs));
    const rows = (await Promise.all(reads)).flat();
    const readAhead = (): void => {
      for (const { target, limit } of backlogs) this.ahead.begin(target, limit, () => this.readDue(target, [], limit));
    };
    return { rows, readAhead };
  }

  private async readTarget(
    { target, places, probe, beyond = 0 }: OpenTarget,
    free: number,
    running: ReadonlyMap<string, number>,
    stillHot: (target: string) => void,
    backlogs: Backlog[],
  ): Promise<readonly DueRow[]> {
    const most = target.max_running;
    if (probe) return this.readProbe(target, running, stillHot);
    const wanted = Math.min(free, places);
    if (most !== undefined && target.running_per === 'key')
      return this.readInTurn({ target, most }, { wanted, limit: free }, running, stillHot);
    const busy = most === undefined ? [] : [...running].filter(([, count]) => count >= most).map(([code]) => code);
    const limit = this.limitFor(target, wanted, free) + beyond;
    const plain = most === undefined;
    const ahead = plain ? await this.ahead.take(target.name, limit) : undefined;
    const rows = ahead ?? (await this.readDue(target.name, busy, limit));
    if (plain && rows.length >= limit) backlogs.push({ target: target.name, limit });
    const own = plain ? ownShare(rows, wanted, this.pods.share) : rows;
    // Where tickets are scarce the most urgent rows get them, whichever pod asks.
    const mine = beyond > 0 ? [...new Set([...rows.slice(0, wanted), ...own])] : own;
    // Rows read ahead may lack newer ones, which get no second hint: only a fresh read lets a target go cold.
    if (ahead || rows.length >= limit || rows.length > wanted || mine.length < rows.length) stillHot(target.name);
    return mine;
  }

  /** One row, of a group with a free place. */
  private async readProbe(
    target: RegisteredTarget,
    running: ReadonlyMap<string, number>,
    stillHot: (target: string) => void,
  ): Promise<readonly DueRow[]> {
    const { name, max_running: most = Infinity } = target;
    const full = [...running].filter(([, count]) => count >= most).map(([group]) => group);
    const due = await this.readDue(name, full, PROBE_CANDIDATES, true);
    if (due.length > 1) stillHot(name);
    const rows = due.map((row) => ({ ...row, group: groupIn(target, row) }));
    const free = rows.filter(({ group }) => !full.includes(group));
    return this.pause.inProbeOrder(target.name, free, ({ _id }) => _id).slice(0, 1);
  }

  /**
   * Two reads, however many rows one key has: the most urgent rows, and where few keys crowd the front of the backlog, rows
   * of others. Where these are many as well, the next claim begins behind them.
   */
  private async readInTurn(
    { target, most }: { target: RegisteredTarget; most: number },
    { wanted, limit }: { wanted: number; limit: number },
    running: ReadonlyMap<string, number>,
    stillHot: (target: string) => void,
  ): Promise<readonly DueRow[]> {
    const { name } = target;
    const grouped = (rows: readonly DueRow[]): DueRow[] => rows.map((row) => ({ ...row, group: groupIn(target, row) }));
    const front = grouped(await this.readDue(name, [], limit, true));
    const keys = new Set(front.map(({ key }) => key ?? ''));
    if (front.length >= limit || front.length > wanted) stillHot(name);
    const chosen = inTurn(front, running, most);
    if (front.length < limit || new Set(chosen.map(groupOf)).size >= wanted) return chosen.slice(0, wanted);
    const busy = [...running].filter(([, count]) => count >= most).map(([group]) => group);
    const range = { target: name, without: [...keys, ...keysOf(name, busy)], now: this.clock.now(), limit: wanted };
    const after = this.turns.get(name);
    let others = await readOtherKeys(this.collections, { ...range, after });
    if (others.length === 0 && after !== undefined) others = await readOtherKeys(this.collections, range);
    const last = others.at(-1);
    if (last) this.turns.set(name, last.key ?? '');
    else this.turns.delete(name);
    return inTurn([...front, ...grouped(this.withoutLocked(others))], running, most).slice(0, wanted);
  }

  private withoutLocked(rows: readonly DueRow[]): DueRow[] {
    return rows.filter(({ _id }) => !this.locked.has(_id.toHexString()));
  }

  private async readDue(target: string, busy: readonly string[], limit: number, keys = false): Promise<DueRow[]> {
    for (const [id, until] of this.locked) if (until <= this.clock.monotonic()) this.locked.delete(id);
    const more = this.locked.size;
    const rows = await readDue(this.collections, { target, busy, now: this.clock.now(), limit: limit + more, keys });
    return more === 0 ? rows : this.withoutLocked(rows).slice(0, limit);
  }

  /** Reads as many rows as all pods together can start, so that each pod finds its own share among them. */
  private limitFor(target: RegisteredTarget, wanted: number, free: number): number {
    // The first rows may all be of one code, of which few may run: read more than can start.
    if (target.max_running !== undefined) return free;
    return Math.min(wanted * this.pods.share.count, MOST_CANDIDATES);
  }
}

/** Rows are read ahead when a target's claims are at most this far apart, and thrown away when they are older. */
const FRESH_MS = 200;

interface Ahead {
  readonly limit: number;
  readonly at: number;
  readonly rows: Promise<DueRow[] | undefined>;
}

/** Reads a busy target's next rows while the claimed ones run: a backlog of short rows must not wait for each read. */
export class ReadAhead {
  private readonly reads = new Map<string, Ahead>();
  private readonly claimedAt = new Map<string, number>();

  constructor(private readonly clock: Clock) {}

  /** The rows that were read ahead for this target; undefined when there are none, or only old ones. */
  async take(target: string, limit: number): Promise<DueRow[] | undefined> {
    const ahead = this.reads.get(target);
    this.reads.delete(target);
    if (!ahead || ahead.limit < limit || this.clock.monotonic() - ahead.at > FRESH_MS) return undefined;
    return ahead.rows;
  }

  /** Call after a claim that left rows behind. Reads them now if claims of this target follow one another fast. */
  begin(target: string, limit: number, read: () => Promise<DueRow[]>): void {
    const at = this.clock.monotonic();
    const before = this.claimedAt.get(target);
    this.claimedAt.set(target, at);
    if (before === undefined || at - before > FRESH_MS) return;
    // Errors are not reported here: the next claim then reads for itself, and reports its own.
    this.reads.set(target, { limit, at, rows: read().catch(() => undefined) });
  }
}
