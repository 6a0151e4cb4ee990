/**
 * Reads the jobs that this pod may try to claim: the most urgent due jobs of each target. Reading reserves nothing. If
 * another pod claims one of the jobs first, this pod's conditional update does not match that job.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { LockWait } from '../../common/mongo/write_with_lock_timeout.js';
import { TargetPause, type Probe } from '../admission/target_pause.js';
import { concurrencyGroupOf, groupOf, orderFairly, keysOf, selectOwnShare } from '../policy/choose_jobs_to_claim.js';
import { LivePods } from '../pod/live_pods.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { findTargetsWithWork, readDue, readOtherKeys, type DueJob } from '../store/long_lane.store.js';
import type { RegisteredTarget } from '../targets/target_options.js';

export interface OpenTarget {
  readonly target: RegisteredTarget;
  /** How many more jobs of the target may start on this pod. */
  readonly slots: number;
  /** Set if the target is paused and this pod may run one job as the circuit-breaker probe. */
  readonly probe?: Probe;
  /** How many extra jobs to claim. They do not run. The pod only postpones them if they exceed their rate limit. */
  readonly lookahead?: number;
}

/** A target that may have more due jobs than were read. */
interface Backlog {
  readonly target: string;
  readonly limit: number;
}

/** Maximum number of jobs that one query reads to find out which idle targets have work. */
const COLD_CHECK_LIMIT = 256;

/**
 * How long to skip a job that another transaction has locked. A claim on that job would wait for the lock and delay
 * other jobs.
 */
export const LOCKED_MS = 10_000;
/**
 * After a claim hits a locked job, further claims use a short lock timeout for this long. The transaction of a killed
 * client keeps its locks for a minute, and the lane may hit several of those locks one after another.
 */
const FAIL_FAST_PERIOD_MS = 60_000;

/** How many jobs of a paused target are read in order to choose one as the circuit-breaker probe. */
const PROBE_CANDIDATES = 100;

/** Maximum number of jobs read per target for one claim. */
const MAX_CANDIDATES = 1_000;

@Injectable()
export class DueJobs {
  private readonly ahead: ReadAhead;
  /** Maps the id of a locked job to the monotonic time until which it is skipped. */
  private readonly locked = new Map<string, number>();
  private failFastUntil = -Infinity;
  /**
   * For each target with `running_per: 'key'`, the ordering key at which the last read stopped. The next read starts at
   * the following key, so that every key gets its turn.
   */
  private readonly keyCursors = new Map<string, string>();

  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(LivePods) private readonly pods: LivePods,
  ) {
    this.ahead = new ReadAhead(clock);
  }

  /**
   * Excludes the locked jobs (`ids`) from reads for `LOCKED_MS`. After a retried claim, pass all jobs of that claim as
   * `tried`. This ends the exclusion of the jobs that are no longer locked.
   */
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
   * Finds out which targets have due jobs. Returns:
   * - `withWork`: the targets that have due jobs.
   * - `next`: the next due time, if it is at most `ahead_ms` from now.
   * - `unsure`: true if a query reached its limit, so a job may become due earlier than the returned time.
   *
   * Normally sends one query. If the jobs of some targets fill the whole result, repeats the query for the other
   * targets.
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
      // The result is full, but none of its jobs is due. Due jobs may have been cut off, so query only those from now
      // on.
      unsure = true;
      ahead = 0;
    }
    return { withWork, next, unsure };
  }

  /**
   * Reads the due jobs that this pod may try to claim. Calls `markHot` for each target that may have more due jobs.
   * After claiming, call the returned `readAhead` function to prefetch the next jobs.
   *
   * The `running` map is used to check `max_running`. It holds the number of running jobs on all pods, per job type
   * (`code`) or per ordering key.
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
    // Pods divide the due jobs among themselves to avoid claim conflicts. But a rate limit may let only a few jobs
    // start, and those should be the most urgent ones. So in that case, also take urgent jobs from other pods' shares.
    const mine = lookahead > 0 ? [...new Set([...jobs.slice(0, wanted), ...own])] : own;
    // A prefetched result (`ahead`) may miss jobs that were enqueued later, and those jobs will not wake the lane a
    // second time. So only a fresh read can show that the target has no more work.
    if (ahead || jobs.length >= limit || jobs.length > wanted || mine.length < jobs.length) markHot(target.name);
    return mine;
  }

  /**
   * Picks one job as the circuit-breaker probe of a paused target. Skips jobs whose job type (`code`) or `key` has
   * already reached `max_running`.
   */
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
   * Reads due jobs for a target with `running_per: 'key'`, so that the backlog of one ordering key cannot starve the
   * other keys. The first query reads the most urgent jobs. If these jobs belong to only a few keys, a second query
   * reads jobs of other keys. The second query goes through the keys round-robin, and continues where the previous call
   * stopped.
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

  /**
   * Returns how many jobs to read: as many as all pods together can start. Pods divide the due jobs among themselves,
   * so this pod then finds enough of its own jobs in the result.
   */
  private limitFor(target: RegisteredTarget, wanted: number, free: number): number {
    // The most urgent jobs may all have the same job type (`code`), and `max_running` may block most of them. So read
    // one job for each free concurrency slot of the whole pod, even if this target may use fewer slots.
    if (target.max_running !== undefined) return free;
    return Math.min(wanted * this.pods.share.count, MAX_CANDIDATES);
  }
}

/**
 * Maximum age of prefetched jobs. Also, the pod prefetches jobs for a target only if at most this much time passed
 * between the target's last two claims.
 */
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

  /** Returns the prefetched jobs. Returns undefined if the prefetch is missing, too old, or used a smaller limit. */
  async take(target: string, limit: number): Promise<DueJob[] | undefined> {
    const ahead = this.reads.get(target);
    this.reads.delete(target);
    if (!ahead || ahead.limit < limit || this.clock.monotonic() - ahead.at > FRESH_MS) return undefined;
    return ahead.jobs;
  }

  /**
   * Call after a claim that left some due jobs unclaimed. Prefetches the next due jobs, but only if the target's
   * previous claim was recent.
   */
  begin(target: string, limit: number, read: () => Promise<DueJob[]>): void {
    const at = this.clock.monotonic();
    const before = this.claimedAt.get(target);
    this.claimedAt.set(target, at);
    if (before === undefined || at - before > FRESH_MS) return;
    // Ignore errors: the next claim then runs its own query and reports any error.
    this.reads.set(target, { limit, at, jobs: read().catch(() => undefined) });
  }
}
