/**
 * Reads the candidates for a claim: the most urgent due jobs of each target. If another pod claims a candidate first,
 * this pod's conditional update does not match it.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { LockWait } from '../../common/mongo/store_writer.js';
import { TargetPause, type Probe } from '../gates/target_pause.js';
import { concurrencyGroupOf, groupOf, orderFairly, keysOf, selectOwnShare } from '../policy/claim_plan.js';
import { LivePods } from '../pod/live_pods.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { findTargetsWithWork, readDue, readOtherKeys, type DueJob } from '../store/long_lane.store.js';
import type { RegisteredTarget } from '../targets/target_options.js';

export interface OpenTarget {
  readonly target: RegisteredTarget;
  /** How many more jobs of the target may start on this pod. */
  readonly slots: number;
  /** Set when the target is paused and this pod may probe it. */
  readonly probe?: Probe;
  /** How many extra jobs to claim, only to check their rate limits. */
  readonly lookahead?: number;
}

/** A target that may have more due jobs than were read. */
interface Backlog {
  readonly target: string;
  readonly limit: number;
}

/** How many jobs an idle poll reads to find the targets that have work. */
const COLD_CHECK_LIMIT = 256;

/** How long to skip a job that another transaction has locked. Each attempt to claim it would delay the lane. */
export const LOCKED_MS = 10_000;
/**
 * After hitting a lock, claims use a short lock timeout for this long. A killed client keeps its locks for a minute,
 * and the lane may hit several of them one after another.
 */
const FAIL_FAST_PERIOD_MS = 60_000;

/** How many jobs of a paused target are read to choose the one that probes it. */
const PROBE_CANDIDATES = 100;

/** Maximum number of jobs read per target for one claim. */
const MAX_CANDIDATES = 1_000;

@Injectable()
export class DueJobs {
  private readonly ahead: ReadAhead;
  /** Maps the id of a locked job to the monotonic time until which it is skipped. */
  private readonly locked = new Map<string, number>();
  private failFastUntil = -Infinity;
  /** Round-robin cursor for each target with `running_per: 'key'`: the last key that `readFairly` read. */
  private readonly keyCursors = new Map<string, string>();

  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(LivePods) private readonly pods: LivePods,
  ) {
    this.ahead = new ReadAhead(clock);
  }

  /** Skips these locked jobs for `LOCKED_MS`. `tried` lists jobs that were skipped so far and have now been retried. */
  skipLocked(ids: readonly Types.ObjectId[], tried: readonly Types.ObjectId[] = []): void {
    for (const id of tried) this.locked.delete(id.toHexString());
    if (ids.length === 0) return;
    const now = this.clock.monotonic();
    for (const id of ids) this.locked.set(id.toHexString(), now + LOCKED_MS);
    this.failFastUntil = now + FAIL_FAST_PERIOD_MS;
  }

  /** The lock timeout to use for the next claim. */
  get lockWait(): LockWait {
    return this.clock.monotonic() < this.failFastUntil ? 'fail_fast' : 'normal';
  }

  /**
   * Returns the targets that have due jobs, and the next due time if it is within `ahead_ms`. `unsure` means that the
   * query hit its limit, so a job may be due before `next`. Sends one query, plus one for each backlog that is large
   * enough to hide other targets.
   */
  async findWork(
    targets: readonly string[],
    ahead_ms: number,
  ): Promise<{ withWork: string[]; next: Date | undefined; unsure: boolean }> {
    const withWork: string[] = [];
    let next: Date | undefined;
    let unsure = false;
    for (let unseen = targets, ahead = ahead_ms; unseen.length > 0;) {
      const result = await findTargetsWithWork(this.collections, unseen, this.clock.now(), COLD_CHECK_LIMIT, ahead);
      withWork.push(...result.found);
      if (result.next && !(next && next <= result.next)) next = result.next;
      if (!result.full) break;
      unseen = unseen.filter((name) => !result.found.includes(name));
      if (result.found.length > 0) continue;
      // Future jobs filled the result and may hide due ones, so query only due jobs from now on.
      unsure = true;
      ahead = 0;
    }
    return { withWork, next, unsure };
  }

  /**
   * Reads the candidates of all targets. `running` counts the running jobs per code across all pods. Calls `markHot`
   * for each target that may have more due jobs. Call `readAhead` after claiming the jobs.
   */
  async read(
    open: readonly OpenTarget[],
    slots: number,
    running: ReadonlyMap<string, number>,
    markHot: (target: string) => void,
  ): Promise<{ jobs: readonly DueJob[]; readAhead(): void }> {
    const backlogs: Backlog[] = [];
    const reads = open.map((each) => this.readTarget(each, slots, running, markHot, backlogs));
    const jobs = (await Promise.all(reads)).flat();
    const readAhead = (): void => {
      for (const { target, limit } of backlogs) this.ahead.begin(target, limit, () => this.readDue(target, [], limit));
    };
    return { jobs, readAhead };
  }

  private async readTarget(
    { target, slots, probe, lookahead = 0 }: OpenTarget,
    free: number,
    running: ReadonlyMap<string, number>,
    markHot: (target: string) => void,
    backlogs: Backlog[],
  ): Promise<readonly DueJob[]> {
    const maxRunning = target.max_running;
    if (probe) return this.readProbe(target, running, markHot);
    const wanted = Math.min(free, slots);
    if (maxRunning !== undefined && target.running_per === 'key')
      return this.readFairly({ target, maxRunning }, { wanted, limit: free }, running, markHot);
    const busy =
      maxRunning === undefined ? [] : [...running].filter(([, count]) => count >= maxRunning).map(([code]) => code);
    const limit = this.limitFor(target, wanted, free) + lookahead;
    const isUnlimited = maxRunning === undefined;
    const ahead = isUnlimited ? await this.ahead.take(target.name, limit) : undefined;
    const jobs = ahead ?? (await this.readDue(target.name, busy, limit));
    if (isUnlimited && jobs.length >= limit) backlogs.push({ target: target.name, limit });
    const own = isUnlimited ? selectOwnShare(jobs, wanted, this.pods.share) : jobs;
    // If rate-limit tickets are scarce, the most urgent jobs should get them, even those in another pod's share.
    const mine = lookahead > 0 ? [...new Set([...jobs.slice(0, wanted), ...own])] : own;
    // A read-ahead result may miss newer jobs, whose wake-up hints are not repeated. So only a fresh read can show that
    // the target has no more work.
    if (ahead || jobs.length >= limit || jobs.length > wanted || mine.length < jobs.length) markHot(target.name);
    return mine;
  }

  /** Picks one job to probe a paused target. Its code or key must have a free concurrency slot. */
  private async readProbe(
    target: RegisteredTarget,
    running: ReadonlyMap<string, number>,
    markHot: (target: string) => void,
  ): Promise<readonly DueJob[]> {
    const { name, max_running: maxRunning = Infinity } = target;
    const full = [...running].filter(([, count]) => count >= maxRunning).map(([group]) => group);
    const due = await this.readDue(name, full, PROBE_CANDIDATES, true);
    if (due.length > 1) markHot(name);
    const jobs = due.map((job) => ({ ...job, group: concurrencyGroupOf(target, job) }));
    const free = jobs.filter(({ group }) => !full.includes(group));
    return this.pause.inProbeOrder(target.name, free, ({ _id }) => _id).slice(0, 1);
  }

  /**
   * Reads candidates so that one key's backlog cannot starve the other keys. The first query reads the most urgent
   * jobs. If they belong to only a few keys, a second query reads jobs of other keys, continuing after the key where
   * the previous claim stopped.
   */
  private async readFairly(
    { target, maxRunning }: { target: RegisteredTarget; maxRunning: number },
    { wanted, limit }: { wanted: number; limit: number },
    running: ReadonlyMap<string, number>,
    markHot: (target: string) => void,
  ): Promise<readonly DueJob[]> {
    const { name } = target;
    const grouped = (jobs: readonly DueJob[]): DueJob[] =>
      jobs.map((job) => ({ ...job, group: concurrencyGroupOf(target, job) }));
    const front = grouped(await this.readDue(name, [], limit, true));
    const keys = new Set(front.map(({ key }) => key ?? ''));
    if (front.length >= limit || front.length > wanted) markHot(name);
    const chosen = orderFairly(front, running, maxRunning);
    if (front.length < limit || new Set(chosen.map(groupOf)).size >= wanted) return chosen.slice(0, wanted);
    const busy = [...running].filter(([, count]) => count >= maxRunning).map(([group]) => group);
    const range = { target: name, without: [...keys, ...keysOf(name, busy)], now: this.clock.now(), limit: wanted };
    const after = this.keyCursors.get(name);
    let others = await readOtherKeys(this.collections, { ...range, after });
    if (others.length === 0 && after !== undefined) others = await readOtherKeys(this.collections, range);
    const last = others.at(-1);
    if (last) this.keyCursors.set(name, last.key ?? '');
    else this.keyCursors.delete(name);
    return orderFairly([...front, ...grouped(this.withoutLocked(others))], running, maxRunning).slice(0, wanted);
  }

  private withoutLocked(jobs: readonly DueJob[]): DueJob[] {
    return jobs.filter(({ _id }) => !this.locked.has(_id.toHexString()));
  }

  private async readDue(target: string, busy: readonly string[], limit: number, keys = false): Promise<DueJob[]> {
    for (const [id, until] of this.locked) if (until <= this.clock.monotonic()) this.locked.delete(id);
    const more = this.locked.size;
    const jobs = await readDue(this.collections, { target, busy, now: this.clock.now(), limit: limit + more, keys });
    return more === 0 ? jobs : this.withoutLocked(jobs).slice(0, limit);
  }

  /** Reads as many jobs as all pods together can start, so that each pod finds its own share among them. */
  private limitFor(target: RegisteredTarget, wanted: number, free: number): number {
    // The first jobs may all share a code that `max_running` limits, so read more than this target can start.
    if (target.max_running !== undefined) return free;
    return Math.min(wanted * this.pods.share.count, MAX_CANDIDATES);
  }
}

/** Read-ahead is used if a target's claims are at most this far apart. Results older than this are discarded. */
const FRESH_MS = 200;

interface Prefetch {
  readonly limit: number;
  readonly at: number;
  readonly jobs: Promise<DueJob[] | undefined>;
}

/** Prefetches a busy target's next jobs while the claimed ones run, so that short jobs do not wait for each query. */
export class ReadAhead {
  private readonly reads = new Map<string, Prefetch>();
  private readonly claimedAt = new Map<string, number>();

  constructor(private readonly clock: Clock) {}

  /**
   * Returns the prefetched jobs. Undefined if there are none, they are stale, or they were read with a smaller limit.
   */
  async take(target: string, limit: number): Promise<DueJob[] | undefined> {
    const ahead = this.reads.get(target);
    this.reads.delete(target);
    if (!ahead || ahead.limit < limit || this.clock.monotonic() - ahead.at > FRESH_MS) return undefined;
    return ahead.jobs;
  }

  /** Call after a claim that left due jobs unclaimed. Prefetches them if the target's previous claim was recent. */
  begin(target: string, limit: number, read: () => Promise<DueJob[]>): void {
    const at = this.clock.monotonic();
    const before = this.claimedAt.get(target);
    this.claimedAt.set(target, at);
    if (before === undefined || at - before > FRESH_MS) return;
    // Ignore errors: the next claim then runs its own query and reports any error.
    this.reads.set(target, { limit, at, jobs: read().catch(() => undefined) });
  }
}
