/**
 * The circuit breaker. It pauses unreachable targets, and enforces the pauses that admins set (invariant 6). Jobs do
 * not use up their attempts while the target is paused.
 *
 * The pause state is stored in `job_targets`, and each pod caches it. A pod updates its cache at once and writes to the
 * database in the background, so an unavailable database does not fail a run. On every heartbeat, `refresh` reads what
 * other pods and admins have changed.
 *
 * A probe is one trial job for a paused target. Only one pod at a time has the permit to send a probe. If the target
 * responds, the automatic pause ends and concurrency ramps up. But the pause continues if a newer failure was recorded
 * during the probe (see store/target_pause.store.ts). This class never probes or changes an admin's pause.
 *
 * The circuit breaker ignores a run's result if the pause state changed during the run. For example, a long run may
 * begin before a pause and end during or after it. Its success does not prove that the target is back, and its failure
 * does not prove a new outage.
 */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import type { Types } from 'mongoose';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/id_generator.js';
import { fieldOf } from '../../common/errors.js';
import { Signal } from '../../common/async/in_process_notification.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { DeliveryMode, JobLane } from '../jobs.types.js';
import { historyErrorText } from '../policy/stored_error_text.js';
import { targetVerdict, type RunResult } from '../policy/job_outcome.js';
import * as rules from '../policy/pause_rules.js';
import type { RunResults } from '../runs/job_runner.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { JobDoc, TargetDoc } from '../store/jobs.schema.js';
import * as store from '../store/target_pause.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { FailureAttribution } from './target_outage_detection.js';
import { pauseFromDoc, PauseCache, isSamePause, type Probe } from './target_pause_cache.js';
import { POD, type Pod } from '../pod/pod_identity.js';

export type Gate = rules.Gate;
export type { Probe } from './target_pause_cache.js';

/**
 * Why the circuit breaker let a run start: either the run is a probe of a paused target, or the target was not paused
 * at the given time.
 */
export type GatePass = Probe | Date;

@Injectable()
export class TargetPause implements OnModuleInit {
  /** Fires when a target resumes, so that the lanes poll for its jobs. */
  readonly resumed = new Signal<string>((error) => this.report(error));
  /** Fires when the ramp-up after a pause raises a target's concurrency. */
  readonly rampedUp = new Signal<string>((error) => this.report(error));
  private readonly caches = new Map<string, PauseCache>();
  /** Each target's recent delivery failures, used to tell an outage from a faulty job. Created on the first failure. */
  private readonly attributions = new Map<string, FailureAttribution>();
  /** Targets whose jobs must not start on this pod, even if they are not paused. Used while their jobs change lanes. */
  private readonly blockedLocally = new Set<string>();
  /** True after the pause state has been read once. No job may run before that. */
  private isLoaded = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  /** Loads the stored pauses at startup. If that fails, the load is retried before the first job starts. */
  async onModuleInit(): Promise<void> {
    if (this.config.workers !== 'off') await this.refresh().catch(this.report);
  }

  /** Reloads the pause state of all targets with one query. On error, the caches stay unchanged. */
  async refresh(): Promise<void> {
    // Retry storing this pod's own changes, but do not wait for that. A transaction may have locked a target's
    // document, and the heartbeat must still renew the leases on time.
    for (const cache of this.caches.values()) void cache.flush();
    const revisionsBefore = new Map([...this.caches].map(([target, { revision }]) => [target, revision]));
    const docs = new Map((await store.listTargets(this.collections)).map((doc) => [doc._id, doc]));
    this.isLoaded = true;
    for (const target of new Set([...docs.keys(), ...this.caches.keys()])) {
      const cache = this.cacheOf(target);
      // Skip a target whose cached state changed after the query was sent, or is about to change. The cached state is
      // newer than the query result.
      if (cache.isRequestingPermit || !cache.isFlushed || cache.revision !== (revisionsBefore.get(target) ?? 0))
        continue;
      this.applyStored(cache, docs.get(target));
    }
  }

  /**
   * Decides whether a job of this target may start now. Returns `allowed`, `blocked` or `probe`.
   *
   * `probe` means that the target is paused, and that this pod was chosen to send one trial job. The caller must then
   * call `reportUp`, `reportDown` or `releaseProbe`.
   *
   * Sends no database command if the target is not paused. Never rejects: after a database error it returns `blocked`.
   */
  async pass(target: string): Promise<Gate> {
    if (!this.isLoaded) await this.refresh().catch(this.report);
    if (!this.isLoaded) return 'blocked';
    const gate = this.peek(target);
    if (gate !== 'probe') return gate;
    const cache = this.cacheOf(target);
    cache.isRequestingPermit = true;
    try {
      return await this.requestPermit(cache);
    } catch (error) {
      this.report(error);
      return 'blocked';
    } finally {
      cache.isRequestingPermit = false;
    }
  }

  /**
   * Returns whether a job of this target may start now, according to the cache. Unlike `pass()`, this method never
   * queries the database and never reserves the trial run of a paused target.
   */
  peek(target: string): Gate {
    const cache = this.caches.get(target);
    if (cache?.isRequestingPermit || this.blockedLocally.has(target)) return 'blocked';
    return cache?.pause ? rules.gateOf(cache.pause, this.nowMs()) : 'allowed';
  }

  /** Stops jobs of these targets from starting on this pod, and unblocks the targets that are no longer listed. */
  blockLocally(targets: readonly string[]): void {
    for (const target of this.blockedLocally) if (!targets.includes(target)) this.unblockLocally(target);
    for (const target of targets) this.blockedLocally.add(target);
  }

  unblockLocally(target: string): void {
    if (this.blockedLocally.delete(target)) this.resumed.send(target);
  }

  /**
   * Returns this pod's permit to send a trial job to a paused target. Call this right after `pass()` returns `probe`.
   */
  heldProbe(target: string): Probe | undefined {
    return this.caches.get(target)?.permit;
  }

  /** Sorts the jobs that could serve as the circuit-breaker probe. Jobs that may have caused the pause come last. */
  inProbeOrder<Item>(target: string, docs: readonly Item[], idOf: (item: Item) => Types.ObjectId): Item[] {
    const { cause, token } = this.caches.get(target)?.pause ?? {};
    const attribution = this.attributions.get(target);
    const mayBeCause = (id: string): boolean => id === cause || attribution?.isAtFault(id) === true;
    return rules.inProbeOrder(docs, (item) => mayBeCause(idOf(item).toHexString()), token);
  }

  /**
   * Returns how many jobs of the target may run at once on this pod: 1 during a pause, a growing number during the
   * ramp-up after a pause, and otherwise `Infinity`.
   */
  allowance(target: string): number {
    const cache = this.caches.get(target);
    if (!cache || (!cache.pause && !cache.ramp)) return Infinity;
    if (cache.pause || !cache.ramp) return 1;
    this.setRamp(cache, rules.rampAfterTime(cache.ramp, this.nowMs(), this.config.pause.probe_ms));
    return this.slotsOf(cache);
  }

  /**
   * Returns how many more jobs may start while concurrency ramps up after a pause. `running` has one entry per current
   * run. Runs that began before the pause ended are not counted, because they add no new load and may last for hours.
   */
  remainingAllowance(target: string, running: readonly GatePass[]): number {
    const cache = this.caches.get(target);
    return this.allowance(target) - running.filter((gatePass) => !cache || beganInCurrentState(cache, gatePass)).length;
  }

  /** Returns a fast-lane batch size that keeps the target within its allowed concurrency across all partitions. */
  maxBatchSize(target: RegisteredTarget): number {
    const places = this.allowance(target.name);
    return places === Infinity ? target.max_in_flight : rules.rampBatchSize(places, target);
  }

  /**
   * Updates the circuit breaker with the results of a run. Returns `down: true` if the target is unreachable.
   *
   * One faulty job must not pause the target again and again (see `FailureAttribution`). If a batch seems to contain
   * such a job, its jobs are returned in the `alone` list. Each of them must run in its own batch next time.
   */
  recordResults(target: RegisteredTarget, results: RunResults, gatePass: GatePass): { down: boolean; alone: JobDoc[] } {
    const { name, delivery_mode } = target;
    const alone: JobDoc[] = [];
    let down = false;
    let up = false;
    // A single dropped connection may be ignored for a normal run, but never for a circuit-breaker probe. The probe
    // must decide whether the target is back.
    const isTolerated = gatePass instanceof Date && this.toleratesDisconnect(target, results);
    for (const [job, result] of results) {
      const id = job._id.toHexString();
      const verdict = targetVerdict(result, delivery_mode);
      // An at-most-once job with an unknown outcome is never retried.
      const isFinal = result.kind === 'unknown' && delivery_mode === DeliveryMode.atMostOnce;
      if (verdict === 'down' && !isFinal) {
        const cause = this.attributionOf(name).attribute(id, {
          alone: results.size === 1,
          usesAttempt: result.kind === 'unknown',
        });
        if (cause === 'batch') alone.push(job);
        if (cause === 'job') results.set(job, this.toJobFailure(result));
        if (cause !== 'target') continue;
      }
      if (isTolerated && isDisconnect(result)) continue;
      if (verdict === 'up' && !down) {
        up = true;
        this.reportUp(name, gatePass);
      }
      if (verdict === 'down' && !down) {
        down = true;
        this.reportDown(name, id, 'error' in result ? result.error : undefined, gatePass);
      }
      if (result.kind === 'success') this.attributions.get(name)?.forget(id);
    }
    if (!up && !down && !(gatePass instanceof Date)) this.releaseProbe(name, gatePass);
    return { down, alone };
  }

  /**
   * Whether to ignore a dropped connection instead of pausing the target. Applies only to at-most-once targets.
   *
   * Their jobs are not retried after a dropped connection, so no retry can show whether the job or the target was at
   * fault. A target may send to many receivers, and one bad receiver must not stop all of them. So the target is paused
   * only if two runs lose their connection and the target sends no response in between.
   */
  private toleratesDisconnect({ name, delivery_mode }: RegisteredTarget, results: RunResults): boolean {
    if (delivery_mode !== DeliveryMode.atMostOnce) return false;
    const runResults = [...results.values()];
    if (!runResults.some(isDisconnect)) return false;
    return (
      runResults.some((result) => targetVerdict(result, delivery_mode) === 'up') ||
      !this.attributionOf(name).recordDisconnect()
    );
  }

  /**
   * Converts the result of a job that caused its own delivery failure. If nothing was sent, the job is delayed by the
   * length of one automatic pause. If the outcome is unknown, the job may be making the target hang, so the run counts
   * as a failed attempt.
   */
  private toJobFailure(result: RunResult): RunResult {
    if (result.kind === 'unknown') return { kind: 'answered', error: result.error };
    if (result.kind !== 'unreachable') return result;
    const pause_ms = rules.pauseDurationMs(this.config.pause.probe_ms, fieldOf(result.error, 'retry_after_ms'));
    return { ...result, until: new Date(this.nowMs() + pause_ms) };
  }

  /** Lists the paused targets in this pod's cache, with who paused each one and how many milliseconds ago. */
  paused(): { target: string; by: TargetDoc['by']; ms: number }[] {
    const now = this.nowMs();
    return [...this.caches.values()].flatMap(({ target, pause }) =>
      pause ? [{ target, by: pause.by, ms: Math.max(0, now - pause.since) }] : [],
    );
  }

  /** Returns the milliseconds until the next circuit-breaker probe is due, or undefined if none is scheduled. */
  nextProbeMs(lane?: JobLane): number | undefined {
    const now = this.nowMs();
    const waits = [...this.caches.values()]
      .filter(({ pause, target }) => pause && (!lane || this.targets.get(target)?.lane === lane))
      .map(({ pause }) => rules.nextProbeAt(pause!) - now)
      .filter((wait) => wait > 0 && wait < Infinity);
    return waits.length === 0 ? undefined : Math.min(...waits);
  }

  /**
   * Pauses an unreachable target. If the failed run was a circuit-breaker probe, extends the pause instead. By default,
   * the run counts as a probe if this pod holds the permit to send one.
   */
  reportDown(
    target: string,
    jobId: string,
    error: unknown,
    gatePass: GatePass = this.heldProbe(target) ?? this.clock.now(),
  ): void {
    const cache = this.cacheOf(target);
    if (!beganInCurrentState(cache, gatePass)) return;
    const ms = rules.pauseDurationMs(this.config.pause.probe_ms, fieldOf(error, 'retry_after_ms'));
    const now = this.clock.now();
    const reason = historyErrorText(error);
    const probe_at = new Date(now.getTime() + ms);
    const failure = { token: this.ids.token(), reason, cause: jobId, now, probe_at };
    const since = cache.pause?.since ?? now.getTime();
    const probeTimes = { probe_at: probe_at.getTime(), probe_until: 0 };
    cache.set({ by: 'engine', since, reason, token: failure.token, cause: jobId, ...probeTimes });
    this.events.emit({ type: 'target_paused', target, by: 'engine', reason, ms });
    this.write(cache, () =>
      gatePass instanceof Date
        ? store.pauseByEngine(this.collections, target, gatePass, failure)
        : store.extendPause(this.collections, target, gatePass.token, failure),
    );
  }

  /**
   * Records that the target responded. If the run was a circuit-breaker probe, this ends the pause. Other runs cause no
   * database write.
   */
  reportUp(target: string, gatePass: GatePass = this.heldProbe(target) ?? this.clock.now()): void {
    this.attributions.get(target)?.recordResponse();
    const cache = this.caches.get(target);
    if (!cache || !beganInCurrentState(cache, gatePass)) return;
    if (gatePass instanceof Date) return this.rampUp(cache);
    const opened = { reason: 'the target responded to a probe', now: this.clock.now() };
    this.open(cache, opened.now);
    this.write(cache, () => store.openAfterProbe(this.collections, target, gatePass.token, opened));
  }

  /**
   * Gives up this pod's right to send a trial job to a paused target, so that another worker may send one. Does nothing
   * if the result of the trial job was already reported.
   */
  releaseProbe(target: string, probe: Probe | undefined = this.heldProbe(target)): void {
    const cache = this.caches.get(target);
    if (!probe || !cache?.pause || cache.permit !== probe) return;
    cache.permit = undefined;
    cache.set({ ...cache.pause, probe_until: 0 });
    this.write(cache, () => store.releaseProbePermit(this.collections, target, { ...probe, pod: this.pod.id }));
  }

  /** Waits until this pod has stored its changes to the pause state, or until a write fails. Never rejects. */
  async flush(target?: string): Promise<void> {
    if (target !== undefined) await this.caches.get(target)?.flush();
    else await Promise.all([...this.caches.values()].map((cache) => cache.flush()));
  }

  private async requestPermit(cache: PauseCache): Promise<Gate> {
    if (!cache.isFlushed) {
      void cache.flush();
      return 'blocked'; // the database grants a trial run only after the pause is stored
    }
    const { probe_ms } = this.config.pause;
    const send_ms = this.config.fast_lane.timeout_ms + this.config.lease.margin_ms;
    const now = this.clock.now();
    const until = new Date(now.getTime() + rules.permitMs({ probe_ms, send_ms }));
    const doc = await store.takeProbe(this.collections, cache.target, { pod: this.pod.id, now, until });
    if (doc) {
      cache.set(pauseFromDoc(doc));
      cache.permit = { token: doc.token!, until };
      this.events.emit({ type: 'target_probed', target: cache.target });
      return 'probe';
    }
    this.applyStored(cache, await store.readTarget(this.collections, cache.target));
    return cache.pause ? 'blocked' : 'allowed';
  }

  /**
   * Stores the new pause state in the background. If another pod or an admin changed the stored state first, that state
   * replaces the cached one.
   */
  private write(cache: PauseCache, send: () => Promise<store.PauseWriteResult>): void {
    cache.write(async () => {
      if ((await send()) === 'changed') return;
      const doc = await store.readTarget(this.collections, cache.target);
      if (cache.isLastWrite) this.applyStored(cache, doc);
    });
  }

  private applyStored(cache: PauseCache, doc: TargetDoc | undefined): void {
    const { target, pause: before } = cache;
    const after = pauseFromDoc(doc);
    if (doc?.state === 'open') cache.openSince = doc.since.getTime();
    if (isSamePause(before, after)) return;
    if (!after) {
      if (doc?.by === 'engine') this.attributions.get(target)?.recordResponse(); // another pod's probe succeeded
      return this.open(cache, doc?.since ?? this.clock.now());
    }
    cache.set(after);
    if (before?.by === after.by) return;
    const ms = after.by === 'engine' ? Math.max(0, after.probe_at - this.nowMs()) : undefined;
    this.events.emit({
      type: 'target_paused',
      target,
      by: after.by,
      reason: after.reason,
      ...(ms !== undefined && { ms }),
    });
  }

  private open(cache: PauseCache, since: Date): void {
    cache.set(undefined);
    cache.openSince = since.getTime();
    this.setRamp(cache, rules.startRamp(this.nowMs()));
    this.events.emit({ type: 'target_resumed', target: cache.target });
    this.resumed.send(cache.target);
  }

  /** After a pause, raises the allowed concurrency as the target responds. Notifies the lanes of each increase. */
  private rampUp(cache: PauseCache): void {
    if (!cache.ramp) return;
    const before = cache.ramp.slots;
    this.setRamp(cache, rules.rampAfterResponse(cache.ramp, this.nowMs()));
    const places = this.slotsOf(cache);
    if (places <= before) return;
    this.events.emit({ type: 'target_ramping', target: cache.target, places });
    this.rampedUp.send(cache.target);
  }

  private setRamp(cache: PauseCache, ramp: rules.Ramp): void {
    cache.ramp = ramp.slots >= this.fullConcurrency(cache.target) ? undefined : ramp;
  }

  private slotsOf(cache: PauseCache): number {
    return cache.ramp?.slots ?? Infinity;
  }

  /** Returns the target's normal concurrency on this pod, counted in jobs. */
  private fullConcurrency(name: string): number {
    const target = this.targets.get(name);
    if (!target) return 1;
    return target.lane === JobLane.fast ? target.concurrency * target.max_in_flight : target.concurrency;
  }

  private cacheOf(target: string): PauseCache {
    const cache = this.caches.get(target) ?? new PauseCache(target, this.report);
    this.caches.set(target, cache);
    return cache;
  }

  private attributionOf(target: string): FailureAttribution {
    const attribution = this.attributions.get(target) ?? new FailureAttribution();
    this.attributions.set(target, attribution);
    return attribution;
  }

  private nowMs(): number {
    return this.clock.now().getTime();
  }

  private readonly report = (error: unknown): void =>
    this.events.emit({ type: 'loop_failed', loop: 'target_pause', error });
}

const isDisconnect = (result: RunResult): boolean => result.kind === 'unknown' && result.broken_off === true;

/** Whether the target's pause state is unchanged since the run began. */
function beganInCurrentState({ pause, openSince }: PauseCache, gatePass: GatePass): boolean {
  if (gatePass instanceof Date) return !pause && gatePass.getTime() >= openSince;
  return pause !== undefined && gatePass.token === pause.token;
}
