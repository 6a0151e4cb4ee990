/**
 * Acquires, renews and releases this pod's share of the partition leases, so that only one pod runs a partition's jobs
 * (invariant 5). Each time a pod acquires a partition, it starts a new lease term with a new fencing token.
 *
 * The database decides who owns a partition and until when. The pod also keeps its own deadline: the monotonic time
 * BEFORE it sent the renewal, plus the TTL. So even after a slow or lost response, the pod never trusts a lease for
 * longer than the database granted it.
 *
 * A pod may miss that deadline, for example because its process was stopped or its event loop was blocked. It then
 * starts no job until a heartbeat confirms that it still owns the partition. If another pod has taken the partition,
 * the lease is lost.
 *
 * Nothing may delay a renewal. So the previous owner's in-flight jobs are recovered in the background, because recovery
 * calls the application's `on_end` hook, which may hang. If a database command never returns, the next heartbeat starts
 * anyway.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/id_generator.js';
import { RANDOM, type Random } from '../../common/ports/random.js';
import { isDatabaseUnavailable } from '../../common/mongo/database_unavailable.js';
import { Signal } from '../../common/async/in_process_notification.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane } from '../jobs.types.js';
import { fairShare } from '../policy/partitions_per_pod.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { PartitionDoc } from '../store/jobs.schema.js';
import * as store from '../store/partition_lease.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { LivePods } from '../pod/live_pods.js';
import { OwnedPartition } from './partition_state.js';
import { PendingJobChanges } from './wait_for_job_updates.js';
import { OutageGrace } from '../pod/outage_grace_period.js';
import { POD, type Pod } from '../pod/pod_identity.js';
import { Presence } from '../pod/pod_registration.js';
import { TakeoverRecovery } from './takeover_recovery.js';

const BEATS_PER_SYNC = 3;

/**
 * How long a heartbeat waits for the recovery of a previous owner's in-flight jobs. Recovery nearly always finishes at
 * once.
 */
const RECOVERY_WAIT_MS = 1_000;

@Injectable()
export class PartitionLeaseService {
  /** Fires when newly acquired partitions are ready to be read. */
  readonly taken = new Signal((error) => this.events.emit({ type: 'loop_failed', loop: 'heartbeat', error }));
  private readonly held = new Map<number, OwnedPartition>();
  /**
   * For each partition, the state of the last lease that this pod lost or released. That state may hold job outcomes
   * that are not in the database yet.
   */
  private readonly ended = new Map<number, OwnedPartition>();
  /**
   * Leases that this pod has given up, but whose release the database has not confirmed. The release is retried, and
   * the pod never uses these leases again.
   */
  private readonly unreleased = new Set<OwnedPartition>();
  /** Partitions that this pod tried to acquire without getting a response. The pod may or may not own them. */
  private unconfirmed: readonly number[] = [];
  private beatsUntilSync = 0;
  private beats = 0;
  /**
   * Sequence number of the latest heartbeat whose response was processed. Responses to earlier heartbeats are ignored.
   * A response is still processed if it arrives after its timeout. Otherwise a slow but working database would make
   * every pod lose its leases.
   */
  private lastAppliedBeat = 0;
  /**
   * Set while this pod recovers the jobs that previous owners left in flight. Only one recovery runs at a time, so that
   * hanging `on_end` hooks cannot use up the connection pool.
   */
  private recovering: Promise<void> | undefined;
  /** True during shutdown, when the pod must not acquire more partitions. */
  private leaving = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(RANDOM) private readonly random: Random,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(TakeoverRecovery) private readonly recovery: TakeoverRecovery,
    @Inject(PendingJobChanges) private readonly changes: PendingJobChanges,
    @Inject(LivePods) private readonly livePods: LivePods,
    @Inject(Presence) private readonly presence: Presence,
    @Inject(OutageGrace) private readonly outage: OutageGrace,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  /**
   * Returns the partitions whose jobs may be read: the previous owner's in-flight jobs are recovered, and this pod does
   * not plan to release the partition.
   */
  readable(): OwnedPartition[] {
    return [...this.held.values()].filter((owned) => !owned.lost && owned.isRecovered && !owned.releasing);
  }

  get(partition: number): OwnedPartition | undefined {
    return this.held.get(partition);
  }

  /**
   * Whether the lease will outlast a run of `ms` milliseconds. Called before each job starts.
   *
   * The lease must be valid by both the monotonic clock and the database's clock. After a failover, the new primary's
   * clock may be ahead, so the lease may expire earlier than the monotonic clock predicts.
   */
  mayStart(owned: OwnedPartition, ms: number): boolean {
    if (owned.lost || !owned.isRecovered) return false;
    const remainingMs = Math.min(
      owned.deadline - this.clock.monotonic(),
      owned.until.getTime() - this.clock.now().getTime(),
    );
    return remainingMs - this.config.lease.margin_ms >= ms;
  }

  /** Marks the lease as lost on this pod, so that no more jobs of the partition start. */
  lose(owned: OwnedPartition): void {
    if (owned.lost) return;
    this.endTerm(owned);
    this.events.emit({ type: 'partitions_lost', partitions: [owned.partition] });
  }

  private endTerm(owned: OwnedPartition): void {
    owned.lost = true;
    this.held.delete(owned.partition);
    this.ended.set(owned.partition, owned);
  }

  /**
   * Renews the leases, reads which partitions this pod owns, records that the pod is alive, and rebalances. This costs
   * four database commands. Syncing the clock adds one command, and acquiring partitions adds three.
   *
   * The leases are renewed first, and the pod uses the new expiry at once. If that waited for the other commands, a
   * slow database could leave too little lease time to start a job.
   *
   * Throws if the database fails or does not respond within a third of the lease TTL. A later response is still
   * processed.
   */
  async heartbeat(): Promise<void> {
    const beat = ++this.beats;
    const ms = Math.ceil(this.config.lease.ttl_ms / 3);
    const started = this.clock.monotonic();
    let timedOut = false;
    try {
      timedOut = !(await settlesWithin(this.clock, ms, this.beat(beat)));
      if (timedOut) throw new Error(`lease heartbeat timed out after ${ms} ms without a response from MongoDB`);
    } catch (error) {
      if (timedOut || isDatabaseUnavailable(error)) this.outage.failed('heartbeat', started);
      this.beatsUntilSync = 0; // sync the clock next time, because a new primary may have a different time
      throw error;
    }
  }

  /** Syncs with the database's clock on every third heartbeat. The drift in between is at most a few milliseconds. */
  private async syncClockIfDue(): Promise<void> {
    if (this.beatsUntilSync > 0) {
      this.beatsUntilSync--;
      return;
    }
    await this.clock.sync();
    this.beatsUntilSync = BEATS_PER_SYNC - 1;
  }

  private async beat(beat: number): Promise<void> {
    const { ttl_ms, worker_ttl_ms } = this.config.lease;
    const sentAt = this.clock.monotonic();
    const now = this.clock.now();
    const until = new Date(now.getTime() + ttl_ms);
    const terms = [...this.held.values()];
    const leaseSet = { owner: this.pod.id, partitions: [...this.held.keys(), ...this.unconfirmed], now };
    if (leaseSet.partitions.length > 0) await store.renewLeases(this.collections, leaseSet, until);
    const owned = leaseSet.partitions.length > 0 ? await store.readOwned(this.collections, leaseSet) : [];
    if (beat < this.lastAppliedBeat) return;
    this.lastAppliedBeat = beat;
    this.unconfirmed = await this.reconcile(terms, owned, { deadline: sentAt + ttl_ms, until });
    this.livePods.quiet = await this.presence.announce(this.targets.all(), now);
    this.outage.succeeded('heartbeat');
    const since = new Date(now.getTime() - worker_ttl_ms);
    const pods = await store.livePods(this.collections, JobLane.fast, since);
    this.livePods.update(pods, this.pod.id);
    await this.releaseAndRecover();
    // Sync the clock after the renewal, so that a failed sync does not lose the leases. Sync before rebalancing, so
    // that the pod never takes over a lease based on a wrong clock.
    await this.syncClockIfDue();
    if (beat < this.lastAppliedBeat || this.leaving) return;
    const share = this.livePods.quiet ? 0 : fairShare(this.config.partitions, pods, this.pod.id);
    if (await this.balance(share)) await this.releaseAndRecover();
  }

  private async releaseAndRecover(): Promise<void> {
    await this.releaseFlagged();
    this.announce();
    await this.recoverAcquired();
  }

  private announce(): void {
    const taken = this.readable().filter((partition) => !partition.announced);
    for (const partition of taken) partition.announced = true;
    if (taken.length === 0) return;
    this.events.emit({ type: 'partitions_taken', partitions: taken.map((each) => each.partition) });
    this.taken.send();
  }

  /**
   * Releases the idle partitions that this pod is giving up.
   *
   * During shutdown, a partition is released even if the previous owner's in-flight jobs are not recovered yet. Those
   * jobs stay marked as in flight, so the next owner can recover them without waiting for the lease to expire. This pod
   * may still be recovering them too. That is safe, because recovery is idempotent.
   */
  async releaseFlagged(): Promise<void> {
    const mayRelease = (owned: OwnedPartition): boolean => owned.isRecovered || this.leaving;
    const ready = [...this.held.values()].filter((owned) => owned.releasing && owned.isIdle && mayRelease(owned));
    for (const owned of ready) {
      this.endTerm(owned); // stop using the lease first, so that no job starts during the release
      this.unreleased.add(owned);
    }
    const released: number[] = [];
    const release = async (owned: OwnedPartition): Promise<void> => {
      const markerTokens = [...owned.unknownTargetTokens, ...owned.unrecovered.map(({ token }) => token)];
      if (await store.releasePartition(this.collections, owned.term, markerTokens)) released.push(owned.partition);
      this.unreleased.delete(owned);
    };
    const results = await Promise.allSettled([...this.unreleased].map(release));
    if (released.length > 0) this.events.emit({ type: 'partitions_released', partitions: released });
    for (const result of results) if (result.status === 'rejected') throw result.reason;
  }

  private async releaseAllIdle(): Promise<void> {
    for (const owned of this.held.values()) owned.releasing = true;
    await this.releaseFlagged();
  }

  /**
   * Releases the idle partitions during a graceful shutdown, and announces that this pod takes no new work. The pod
   * acquires no more partitions. Busy partitions are not released.
   *
   * This method is called twice. The first call comes when the shutdown begins, so that other pods can serve the idle
   * partitions. The second comes after the handlers have finished. Leases that remain after that expire.
   *
   * Before the release, the pod tries to recover the jobs that previous owners left in flight, because it may be the
   * last pod. Jobs that it cannot recover stay marked as in flight.
   */
  async leave({ sending = false } = {}): Promise<void> {
    this.leaving = true;
    try {
      await this.recoverAndReleaseAll();
    } finally {
      await (sending ? this.presence.announceShutdown() : this.presence.leave(this.clock.now()));
    }
  }

  private async recoverAndReleaseAll(): Promise<void> {
    try {
      await this.recoverAcquired();
    } finally {
      await this.releaseAllIdle();
    }
  }

  /**
   * Starts to recover the jobs that previous owners left in flight, and waits briefly for the result. No job of a
   * partition is read until its recovery is done. After an error, the next heartbeat retries.
   *
   * The previous owner may be this pod. Recovery then waits until the old handlers have finished and their outcomes are
   * stored. Otherwise it would record known outcomes as unknown.
   */
  async recoverAcquired(): Promise<void> {
    if ([...this.held.values()].every((owned) => owned.isRecovered)) return;
    this.recovering ??= this.recoverEach().finally(() => (this.recovering = undefined));
    await settlesWithin(this.clock, RECOVERY_WAIT_MS, this.recovering);
  }

  private async recoverEach(): Promise<void> {
    const failures: unknown[] = [];
    for (const owned of this.held.values()) {
      if (owned.isRecovered || owned.previousTerm?.isIdle === false) continue;
      try {
        if ((await this.recovery.recover(owned)) === 'lost') this.lose(owned);
      } catch (error) {
        failures.push(error);
      }
    }
    this.announce();
    if (failures.length > 0) throw failures[0];
  }

  /**
   * Compares the partition documents with the leases that this pod held when the heartbeat began. Extends the leases
   * that were renewed, and drops those that were lost. Returns the partitions that this pod owns but cannot serve until
   * the next heartbeat.
   */
  private async reconcile(
    terms: readonly OwnedPartition[],
    docs: PartitionDoc[],
    { deadline, until }: { deadline: number; until: Date },
  ): Promise<number[]> {
    const isRenewed = ({ lease_until }: PartitionDoc): boolean => lease_until !== null && lease_until >= until;
    const byPartition = new Map(docs.map((doc) => [doc.partition, doc]));
    for (const owned of terms) {
      const doc = byPartition.get(owned.partition);
      if (doc?.lease_token !== owned.term.lease_token) this.lose(owned);
      else if (isRenewed(doc)) Object.assign(owned, { deadline, until });
      if (!owned.lost) this.changes.track(owned, doc?.changes);
    }
    if (this.leaving) return []; // skip the step below, which could take back a partition that is being released
    // This pod may own a partition without knowing it, if the response to its request for the lease was lost. Start
    // serving such a partition now, or its jobs would stall until the lease expires. If this heartbeat did not renew
    // that lease, leave the partition for the next heartbeat.
    const found = docs.filter((doc) => !this.held.has(doc.partition));
    const unknown = found.filter(isRenewed);
    const partitions = unknown.map((doc) => doc.partition);
    for (const lease_token of new Set(unknown.map((doc) => doc.lease_token!))) {
      this.adopt(await store.readTerm(this.collections, { partitions, owner: this.pod.id, lease_token }), deadline);
    }
    return found.filter((doc) => !isRenewed(doc)).map((doc) => doc.partition);
  }

  /**
   * Moves the number of this pod's partitions toward its fair share. Acquires partitions if the pod has too few, and
   * flags some for release if it has too many. Returns true if it flagged or tried to acquire any partition.
   */
  private async balance(share: number): Promise<boolean> {
    const staying = [...this.held.values()].filter((owned) => !owned.releasing);
    for (const owned of staying.sort((a, b) => a.running - b.running).slice(0, Math.max(0, staying.length - share))) {
      owned.releasing = true;
    }
    const missing = share - staying.length;
    if (missing <= 0) return missing < 0;
    const free = await store.readFree(this.collections, this.outage.takeoverCutoff());
    if (free.length > 0) await this.acquire(this.pick(free, missing));
    return free.length > 0;
  }

  private async acquire(partitions: number[]): Promise<void> {
    const sentAt = this.clock.monotonic();
    const now = this.clock.now();
    const until = new Date(now.getTime() + this.config.lease.ttl_ms);
    const lease_token = this.ids.token();
    const before = this.unconfirmed;
    const unconfirmed = (this.unconfirmed = [...before, ...partitions]);
    const won = await store.takePartitions(this.collections, {
      partitions,
      owner: this.pod.id,
      lease_token,
      now,
      until,
    });
    if (this.unconfirmed === unconfirmed) this.unconfirmed = before;
    this.adopt(won, sentAt + this.config.lease.ttl_ms);
    // If a shutdown began while these partitions were being acquired, it has not released them. Do that now.
    if (this.leaving) await this.recoverAndReleaseAll();
  }

  private adopt(docs: PartitionDoc[], deadline: number): void {
    const releasingTerms = new Set([...this.unreleased].map(({ term }) => `${term.partition} ${term.lease_token}`));
    for (const { partition, lease_token, lease_until, inflight, rev, changes } of docs) {
      // The partition may already be held: a heartbeat can discover it before the acquisition's response arrives.
      if (releasingTerms.has(`${partition} ${lease_token}`) || this.held.has(partition)) continue;
      const term = { partition, owner: this.pod.id, lease_token: lease_token! };
      const previousTerm = inflight.length > 0 ? this.ended.get(partition) : undefined;
      const owned = new OwnedPartition(term, deadline, lease_until!, inflight, rev, previousTerm);
      this.changes.track(owned, changes);
      this.held.set(partition, owned);
    }
  }

  /** Picks `count` free partitions at random, so that pods that boot together do not all try the same ones. */
  private pick(free: number[], count: number): number[] {
    const shuffled = free.map((partition) => ({ partition, at: this.random() })).sort((a, b) => a.at - b.at);
    return shuffled.slice(0, count).map(({ partition }) => partition);
  }
}
