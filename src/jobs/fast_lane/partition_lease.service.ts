/**
 * Keeps this pod's share of the partitions (invariant 5).
 *
 * The database decides who owns a partition and until when. This pod's monotonic clock only decides when to stop
 * trusting the last answer: `deadline = monotonic time BEFORE the renewal was sent + ttl`. So a slow or lost answer
 * never makes the pod trust a lease for longer than the database grants it. A pod that sleeps past the deadline
 * (stopped process, blocked event loop) starts nothing until a heartbeat has read that the term is still its own. If
 * another pod has taken the partition, the term is lost.
 *
 * Renewals wait for nothing else. Judgements call the host's `on_end`, which may hang, so they run beside the
 * heartbeats. If a command never comes back, the next heartbeat starts without it.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import { RANDOM, type Random } from '../../common/ports/random.js';
import { isDatabaseAway } from '../../common/mongo/unavailable.js';
import { Signal } from '../../common/async/signal.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane } from '../jobs.types.js';
import { fairShare } from '../policy/fair_share.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { PartitionDoc } from '../store/jobs.schema.js';
import * as store from '../store/partition_lease.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { LivePods } from '../pod/live_pods.js';
import { OwnedPartition } from './cell.js';
import { OpenChanges } from './open_changes.js';
import { OutageGrace } from '../pod/outage_grace.js';
import { POD, type Pod } from '../pod/pod.js';
import { Presence } from '../pod/presence.js';
import { TakeoverJudge } from './takeover_judge.js';

const BEATS_PER_SYNC = 3;

/** How long a heartbeat waits for judgements, which nearly always end at once. */
const JUDGE_PATIENCE_MS = 1_000;

@Injectable()
export class PartitionLeaseService {
  /** Sent when more partitions of this pod may be read. */
  readonly taken = new Signal((error) => this.events.emit({ type: 'loop_failed', loop: 'heartbeat', error }));
  private readonly held = new Map<number, OwnedPartition>();
  /** The last term that ended here, of each partition: this pod may know more of its marks than the database. */
  private readonly ended = new Map<number, OwnedPartition>();
  /** Terms that this pod has ended, and gives back until the database answers. They are never taken up again. */
  private readonly unreleased = new Set<OwnedPartition>();
  /** Partitions that this pod tried to take without getting an answer: they may be ours. */
  private unanswered: readonly number[] = [];
  private beatsUntilSync = 0;
  private beats = 0;
  /**
   * Number of the latest heartbeat that was told what this pod owns: answers to earlier ones are out of date. One that was
   * given up still counts. Otherwise a slow database, which answers everything, would cost all pods all their leases.
   */
  private toldBeat = 0;
  /** The judgements under way, one at a time: hooks that hang must not use up the connections for renewals. */
  private judging: Promise<void> | undefined;
  /** The pod stops and gives everything back: it must take no more partitions. */
  private leaving = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(RANDOM) private readonly random: Random,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(TakeoverJudge) private readonly judge: TakeoverJudge,
    @Inject(OpenChanges) private readonly changes: OpenChanges,
    @Inject(LivePods) private readonly livePods: LivePods,
    @Inject(Presence) private readonly presence: Presence,
    @Inject(OutageGrace) private readonly outage: OutageGrace,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  /** Partitions whose rows may be read: judged, and not about to be given back. */
  readable(): OwnedPartition[] {
    return [...this.held.values()].filter((owned) => !owned.lost && owned.judged && !owned.releasing);
  }

  get(partition: number): OwnedPartition | undefined {
    return this.held.get(partition);
  }

  /**
   * The check before every start: will the lease outlive a run of `ms`? Also by the database's time: after a failover
   * its clock may be ahead of the one by which the lease was written.
   */
  mayStart(owned: OwnedPartition, ms: number): boolean {
    if (owned.lost || !owned.judged) return false;
    const left = Math.min(owned.deadline - this.clock.monotonic(), owned.until.getTime() - this.clock.now().getTime());
    return left - this.config.lease.margin_ms >= ms;
  }

  /** Ends the term here: none of its rows may start any more. */
  lose(owned: OwnedPartition): void {
    if (owned.lost) return;
    this.end(owned);
    this.events.emit({ type: 'partitions_lost', partitions: [owned.partition] });
  }

  private end(owned: OwnedPartition): void {
    owned.lost = true;
    this.held.delete(owned.partition);
    this.ended.set(owned.partition, owned);
  }

  /**
   * One heartbeat: renews the leases, reads which partitions are its own, writes that this pod lives, and moves towards
   * its fair share. The renewal comes first, and counts before anything else is asked: where answers take seconds, too
   * little of the lease would be left to send anything. Four commands; one more for the clock, three more to take
   * partitions. Throws when the database fails, or does not answer within a third of the lease; answers that come later
   * still count.
   */
  async heartbeat(): Promise<void> {
    const beat = ++this.beats;
    const ms = Math.ceil(this.config.lease.ttl_ms / 3);
    const started = this.clock.monotonic();
    let timedOut = false;
    try {
      timedOut = !(await settlesWithin(this.clock, ms, this.beat(beat)));
      if (timedOut) throw new Error(`no answer to a heartbeat within ${ms} ms`);
    } catch (error) {
      if (timedOut || isDatabaseAway(error)) this.outage.failed('heartbeat', started);
      this.beatsUntilSync = 0; // whoever answers next may be another server, with another clock
      throw error;
    }
  }

  /** Asks for the database's time with every third heartbeat: in between, the pod's clock drifts by some ms at most. */
  private async followClock(): Promise<void> {
    if (this.beatsUntilSync > 0) {
      this.beatsUntilSync--;
      return;
    }
    await this.clock.sync();
    this.beatsUntilSync = BEATS_PER_SYNC - 1;
  }

  private async beat(beat: number): Promise<void> {
    const { ttl_ms, worker_ttl_ms } = this.config.lease;
    const asked = this.clock.monotonic();
    const now = this.clock.now();
    const until = new Date(now.getTime() + ttl_ms);
    const terms = [...this.held.values()];
    const mine = { owner: this.pod.id, partitions: [...this.held.keys(), ...this.unanswered], now };
    if (mine.partitions.length > 0) await store.renewLeases(this.collections, mine, until);
    const owned = mine.partitions.length > 0 ? await store.readOwned(this.collections, mine) : [];
    if (beat < this.toldBeat) return;
    this.toldBeat = beat;
    this.unanswered = await this.reconcile(terms, owned, { deadline: asked + ttl_ms, until });
    this.livePods.quiet = await this.presence.tell(this.targets.all(), now);
    this.outage.succeeded('heartbeat');
    const since = new Date(now.getTime() - worker_ttl_ms);
    const pods = await store.livePods(this.collections, JobLane.fast, since);
    this.livePods.tell(pods, this.pod.id);
    await this.settle();
    // Only now: answers that are too slow to tell the time must not cost the pod its leases. But it takes nothing by a
    // clock that may be wrong.
    await this.followClock();
    if (beat < this.toldBeat || this.leaving) return;
    const share = this.livePods.quiet ? 0 : fairShare(this.config.partitions, pods, this.pod.id);
    if (await this.balance(share)) await this.settle();
  }

  private async settle(): Promise<void> {
    await this.releaseDry();
    this.announce();
    await this.judgeTaken();
  }

  private announce(): void {
    const taken = this.readable().filter((partition) => !partition.announced);
    for (const partition of taken) partition.announced = true;
    if (taken.length === 0) return;
    this.events.emit({ type: 'partitions_taken', partitions: taken.map((each) => each.partition) });
    this.taken.send();
  }

  /**
   * Gives back the idle partitions that are to be released. A stopping pod gives back unjudged ones as well, with their
   * marks: the next owner can judge them at once instead of waiting for the lease to run out. If this pod's judgement
   * still runs, whoever comes second finds the rows judged.
   */
  async releaseDry(): Promise<void> {
    const open = (owned: OwnedPartition): boolean => owned.judged || this.leaving;
    const ready = [...this.held.values()].filter((owned) => owned.releasing && owned.dry && open(owned));
    for (const owned of ready) {
      this.end(owned); // first: nothing of it may start while the release is under way
      this.unreleased.add(owned);
    }
    const released: number[] = [];
    const release = async (owned: OwnedPartition): Promise<void> => {
      const marks = [...owned.foreign, ...owned.unjudged.map(({ token }) => token)];
      if (await store.releasePartition(this.collections, owned.term, marks)) released.push(owned.partition);
      this.unreleased.delete(owned);
    };
    const answers = await Promise.allSettled([...this.unreleased].map(release));
    if (released.length > 0) this.events.emit({ type: 'partitions_released', partitions: released });
    for (const answer of answers) if (answer.status === 'rejected') throw answer.reason;
  }

  private async releaseIdle(): Promise<void> {
    for (const owned of this.held.values()) owned.releasing = true;
    await this.releaseDry();
  }

  /**
   * Clean stop: gives back every idle partition, takes this pod off the list of live pods, and takes no more
   * partitions. Called when the stop begins, so that other pods serve the idle partitions while the last handlers run,
   * and again when these have ended. Judges the marks of earlier owners first, because no other pod may be left to do
   * it; marks that it cannot judge stay on their partition. The leases of busy partitions run out by themselves.
   */
  async leave({ sending = false } = {}): Promise<void> {
    this.leaving = true;
    try {
      await this.giveBack();
    } finally {
      await (sending ? this.presence.stepBack() : this.presence.leave(this.clock.now()));
    }
  }

  private async giveBack(): Promise<void> {
    try {
      await this.judgeTaken();
    } finally {
      await this.releaseIdle();
    }
  }

  /**
   * Judges the marks of earlier owners, and waits a moment for that. No partition is read before it is judged; after an
   * error the next heartbeat tries again. If this pod itself was the last owner, its runs must have ended and their
   * outcomes must be written before: it would otherwise judge as unknown what it knows.
   */
  async judgeTaken(): Promise<void> {
    if ([...this.held.values()].every((owned) => owned.judged)) return;
    this.judging ??= this.judgeEach().finally(() => (this.judging = undefined));
    await settlesWithin(this.clock, JUDGE_PATIENCE_MS, this.judging);
  }

  private async judgeEach(): Promise<void> {
    const failures: unknown[] = [];
    for (const owned of this.held.values()) {
      if (owned.judged || owned.earlier?.dry === false) continue;
      try {
        if ((await this.judge.judge(owned)) === 'lost') this.lose(owned);
      } catch (error) {
        failures.push(error);
      }
    }
    this.announce();
    if (failures.length > 0) throw failures[0];
  }

  /**
   * Compares the terms that this pod had when it asked with the database's rows. Returns the partitions that are ours, but
   * have no term here before the next heartbeat.
   */
  private async reconcile(
    terms: readonly OwnedPartition[],
    rows: PartitionDoc[],
    { deadline, until }: { deadline: number; until: Date },
  ): Promise<number[]> {
    const renewed = ({ lease_until }: PartitionDoc): boolean => lease_until !== null && lease_until >= until;
    const byPartition = new Map(rows.map((row) => [row.partition, row]));
    for (const owned of terms) {
      const row = byPartition.get(owned.partition);
      if (row?.lease_token !== owned.term.lease_token) this.lose(owned);
      else if (renewed(row)) Object.assign(owned, { deadline, until });
      if (!owned.lost) this.changes.learn(owned, row?.changes);
    }
    if (this.leaving) return []; // partitions being given back may still look like ours
    // Rows without a term here: the answer to a take was lost, but the take succeeded. Begin the term now, or nobody
    // serves the partition until its lease runs out. If the take came after this renewal, the next heartbeat does it.
    const found = rows.filter((row) => !this.held.has(row.partition));
    const unknown = found.filter(renewed);
    const partitions = unknown.map((row) => row.partition);
    for (const lease_token of new Set(unknown.map((row) => row.lease_token!))) {
      this.adopt(await store.readTerm(this.collections, { partitions, owner: this.pod.id, lease_token }), deadline);
    }
    return found.filter((row) => !renewed(row)).map((row) => row.partition);
  }

  /** True when partitions are to be given back, or were taken. */
  private async balance(share: number): Promise<boolean> {
    const staying = [...this.held.values()].filter((owned) => !owned.releasing);
    for (const owned of staying.sort((a, b) => a.running - b.running).slice(0, Math.max(0, staying.length - share))) {
      owned.releasing = true;
    }
    const missing = share - staying.length;
    if (missing <= 0) return missing < 0;
    const free = await store.readFree(this.collections, this.outage.takeoverCutoff());
    if (free.length > 0) await this.take(this.pick(free, missing));
    return free.length > 0;
  }

  private async take(partitions: number[]): Promise<void> {
    const asked = this.clock.monotonic();
    const now = this.clock.now();
    const until = new Date(now.getTime() + this.config.lease.ttl_ms);
    const lease_token = this.ids.token();
    const before = this.unanswered;
    const unanswered = (this.unanswered = [...before, ...partitions]);
    const won = await store.takePartitions(this.collections, {
      partitions,
      owner: this.pod.id,
      lease_token,
      now,
      until,
    });
    if (this.unanswered === unanswered) this.unanswered = before;
    this.adopt(won, asked + this.config.lease.ttl_ms);
    if (this.leaving) await this.giveBack(); // the stop began meanwhile, and has not seen these partitions
  }

  private adopt(rows: PartitionDoc[], deadline: number): void {
    const givenUp = new Set([...this.unreleased].map(({ term }) => `${term.partition} ${term.lease_token}`));
    for (const { partition, lease_token, lease_until, inflight, rev, changes } of rows) {
      // A partition may be held already: the late answer to a take can arrive after a heartbeat has found what it won.
      if (givenUp.has(`${partition} ${lease_token}`) || this.held.has(partition)) continue;
      const term = { partition, owner: this.pod.id, lease_token: lease_token! };
      const earlier = inflight.length > 0 ? this.ended.get(partition) : undefined;
      const owned = new OwnedPartition(term, deadline, lease_until!, inflight, rev, earlier);
      this.changes.learn(owned, changes);
      this.held.set(partition, owned);
    }
  }

  /** Picks at random, so that pods that boot together do not all try the same partitions. */
  private pick(free: number[], count: number): number[] {
    const shuffled = free.map((partition) => ({ partition, at: this.random() })).sort((a, b) => a.at - b.at);
    return shuffled.slice(0, count).map(({ partition }) => partition);
  }
}
