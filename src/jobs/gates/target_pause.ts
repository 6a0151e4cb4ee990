/**
 * Pauses targets that cannot be reached, and follows the pauses of admins (invariant 6). A pause costs no row an
 * attempt. The permit for the probe stands on the target's shared row in `job_targets`. An admin's pause is never
 * probed and never changed here.
 *
 * The database decides, and this pod works from a copy. What the pod finds out changes its copy at once and is written
 * in the background, so that no run fails because the database is away. With every heartbeat, `refresh` reads what
 * other pods and admins have written.
 *
 * The engine ends its own pause when the probe is answered, unless somebody has found the target down since the probe
 * began (fences: store/target_pause.store.ts). After the pause, more and more rows may run at once.
 *
 * How a run ended counts for the state it began in. A run of an hour may begin before a pause and end in it, or after it:
 * its answer does not prove that the target is back, nor its failure that the target is down again.
 */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import type { Types } from 'mongoose';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import { fieldOf } from '../../common/errors.js';
import { Signal } from '../../common/async/signal.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { DeliveryMode, JobLane } from '../jobs.types.js';
import { historyErrorText } from '../policy/failure_text.js';
import { targetVerdict, type RunResult } from '../policy/outcome.js';
import * as rules from '../policy/pause_rules.js';
import type { RunResults } from '../runs/job_runner.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { JobDoc, TargetDoc } from '../store/jobs.schema.js';
import * as store from '../store/target_pause.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { Blame } from './blame.js';
import { fromRow, PauseCopy, samePause, type Probe } from './known_pause.js';
import { POD, type Pod } from '../pod/pod.js';

export type Gate = rules.Gate;
export type { Probe } from './known_pause.js';

/** How a run got past the pause: as the target's probe, or because the target was open at that time. */
export type Passed = Probe | Date;

@Injectable()
export class TargetPause implements OnModuleInit {
  /** Sent when this target is open again: its rows are to be looked for. */
  readonly resumed = new Signal<string>((error) => this.report(error));
  /** Sent when more rows of this target may run at once. */
  readonly widened = new Signal<string>((error) => this.report(error));
  private readonly copies = new Map<string, PauseCopy>();
  /** By target, from the first job on that does not get through: that is rare. */
  private readonly blames = new Map<string, Blame>();
  /** Targets that start nothing on this pod, whatever the shared rows say. */
  private readonly closedHere = new Set<string>();
  /** The shared rows were read at least once; until then nothing may run. */
  private known = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  /** Pauses outlive restarts: reads them before the first round. If the database is away now, `pass` asks again. */
  async onModuleInit(): Promise<void> {
    if (this.config.workers !== 'off') await this.refresh().catch(this.report);
  }

  /** Reads the shared rows, with one query per heartbeat. After an error the copies stay as they are. */
  async refresh(): Promise<void> {
    // Not awaited: a row that a transaction has locked must not hold up the heartbeat and its renewals.
    for (const copy of this.copies.values()) void copy.flush();
    const asked = new Map([...this.copies].map(([target, { changes }]) => [target, changes]));
    const rows = new Map((await store.listTargets(this.collections)).map((row) => [row._id, row]));
    this.known = true;
    for (const target of new Set([...rows.keys(), ...this.copies.keys()])) {
      const copy = this.copyOf(target);
      // This copy has changed since the query was sent, or is about to: it is newer than the answer.
      if (copy.asking || !copy.written || copy.changes !== (asked.get(target) ?? 0)) continue;
      this.follow(copy, rows.get(target));
    }
  }

  /**
   * May a run of this target start now? After `probe` this pod holds the permit: end it by `up`, `down` or `unused`.
   * Sends no command while the target is open. Never rejects: when the database is away, the answer is `closed`.
   */
  async pass(target: string): Promise<Gate> {
    if (!this.known) await this.refresh().catch(this.report);
    if (!this.known) return 'closed';
    const gate = this.look(target);
    if (gate !== 'probe') return gate;
    const copy = this.copyOf(target);
    copy.asking = true;
    try {
      return await this.askForPermit(copy);
    } catch (error) {
      this.report(error);
      return 'closed';
    } finally {
      copy.asking = false;
    }
  }

  /** Like `pass`, but reads only the copy and takes no permit. */
  look(target: string): Gate {
    const copy = this.copies.get(target);
    if (copy?.asking || this.closedHere.has(target)) return 'closed';
    return copy?.pause ? rules.gateOf(copy.pause, this.nowMs()) : 'open';
  }

  /** These targets, and no others, start nothing on this pod until `openHere` or the next call. */
  closeHere(targets: readonly string[]): void {
    for (const target of this.closedHere) if (!targets.includes(target)) this.openHere(target);
    for (const target of targets) this.closedHere.add(target);
  }

  openHere(target: string): void {
    if (this.closedHere.delete(target)) this.resumed.send(target);
  }

  /** The permit that this pod got last. Call it right after `pass` has returned `probe`. */
  heldProbe(target: string): Probe | undefined {
    return this.copies.get(target)?.held;
  }

  /** The first of these is to probe the target. */
  inProbeOrder<Row>(target: string, rows: readonly Row[], idOf: (row: Row) => Types.ObjectId): Row[] {
    const { cause, token } = this.copies.get(target)?.pause ?? {};
    const blame = this.blames.get(target);
    const mayBeTheTrouble = (id: string): boolean => id === cause || blame?.isAtFault(id) === true;
    return rules.inProbeOrder(rows, (row) => mayBeTheTrouble(idOf(row).toHexString()), token);
  }

  /** How many rows may run at once: one while the target is paused, a few after it came back, else `Infinity`. */
  allowance(target: string): number {
    const copy = this.copies.get(target);
    if (!copy || (!copy.pause && !copy.ramp)) return Infinity;
    if (copy.pause || !copy.ramp) return 1;
    this.setRamp(copy, rules.rampAfterTime(copy.ramp, this.nowMs(), this.config.pause.probe_ms));
    return this.placesOf(copy);
  }

  /**
   * How many rows of an open target may start beside these. After a pause only those count that began since: the others
   * are no burden that came back with the target, and may run for hours.
   */
  allowanceBeside(target: string, running: readonly Passed[]): number {
    const copy = this.copies.get(target);
    return this.allowance(target) - running.filter((passed) => !copy || isOfNow(copy, passed)).length;
  }

  /** Rows of one batch of the fast lane, so that all cells of the target together stay within its allowance. */
  rowsAtOnce(target: RegisteredTarget): number {
    const places = this.allowance(target.name);
    return places === Infinity ? target.max_in_flight : rules.rowsAtOnce(places, target);
  }

  /**
   * Learns from the results of runs whether their target can be reached. `down`: it cannot.
   *
   * A job that is at fault itself (`Blame`) says nothing about its target, and must not pause it again and again. Where it
   * may be one of several, these are returned in `alone`, and run alone next time.
   */
  learn(target: RegisteredTarget, results: RunResults, passed: Passed): { down: boolean; alone: JobDoc[] } {
    const { name, delivery_mode } = target;
    const alone: JobDoc[] = [];
    let down = false;
    let up = false;
    const excused = passed instanceof Date && this.excusesBrokenOff(target, results); // a probe has to find out
    for (const [row, result] of results) {
      const id = row._id.toHexString();
      const verdict = targetVerdict(result, delivery_mode);
      const final = result.kind === 'unknown' && delivery_mode === DeliveryMode.atMostOnce; // it has no next time
      if (verdict === 'down' && !final) {
        const at_fault = this.blameOf(name).of(id, { alone: results.size === 1, charged: result.kind === 'unknown' });
        if (at_fault === 'one of them') alone.push(row);
        if (at_fault === 'job') results.set(row, this.ownTrouble(result));
        if (at_fault !== 'target') continue;
      }
      if (excused && isBrokenOff(result)) continue;
      if (verdict === 'up' && !down) {
        up = true;
        this.up(name, passed);
      }
      if (verdict === 'down' && !down) {
        down = true;
        this.down(name, id, 'error' in result ? result.error : undefined, passed);
      }
      if (result.kind === 'success') this.blames.get(name)?.forget(id);
    }
    if (!up && !down && !(passed instanceof Date)) this.unused(name, passed);
    return { down, alone };
  }

  /**
   * At most once, a job whose call broke off has no next time that could tell whose fault it was. Where many receivers stand
   * behind one target, one of them must not pause it: only a second run in a row without an answer does.
   */
  private excusesBrokenOff({ name, delivery_mode }: RegisteredTarget, results: RunResults): boolean {
    if (delivery_mode !== DeliveryMode.atMostOnce) return false;
    const ends = [...results.values()];
    if (!ends.some(isBrokenOff)) return false;
    return ends.some((end) => targetVerdict(end, delivery_mode) === 'up') || !this.blameOf(name).brokenOffAgain();
  }

  /**
   * How a job ends that is at fault itself. If nothing was sent, it waits as long as its target would have rested. If nobody
   * knows, the job may be what silences the target: it spends an attempt.
   */
  private ownTrouble(result: RunResult): RunResult {
    if (result.kind === 'unknown') return { kind: 'answered', error: result.error };
    if (result.kind !== 'unreachable') return result;
    const rest_ms = rules.restMs(this.config.pause.probe_ms, fieldOf(result.error, 'retry_after_ms'));
    return { ...result, until: new Date(this.nowMs() + rest_ms) };
  }

  /** Targets that are paused, as far as this pod knows: by whom, and for how long. */
  paused(): { target: string; by: TargetDoc['by']; ms: number }[] {
    const now = this.nowMs();
    return [...this.copies.values()].flatMap(({ target, pause }) =>
      pause ? [{ target, by: pause.by, ms: Math.max(0, now - pause.since) }] : [],
    );
  }

  /** Milliseconds until the next probe comes due; undefined when there is none to wait for. */
  nextProbeMs(lane?: JobLane): number | undefined {
    const now = this.nowMs();
    const waits = [...this.copies.values()]
      .filter(({ pause, target }) => pause && (!lane || this.targets.get(target)?.lane === lane))
      .map(({ pause }) => rules.nextProbeAt(pause!) - now)
      .filter((wait) => wait > 0 && wait < Infinity);
    return waits.length === 0 ? undefined : Math.min(...waits);
  }

  /** The target could not be reached. `passed` defaults to the permit, if this pod holds it. */
  down(target: string, row: string, error: unknown, passed: Passed = this.heldProbe(target) ?? this.clock.now()): void {
    const copy = this.copyOf(target);
    if (!isOfNow(copy, passed)) return;
    const ms = rules.restMs(this.config.pause.probe_ms, fieldOf(error, 'retry_after_ms'));
    const now = this.clock.now();
    const reason = historyErrorText(error);
    const probe_at = new Date(now.getTime() + ms);
    const finding = { token: this.ids.token(), reason, cause: row, now, probe_at };
    const since = copy.pause?.since ?? now.getTime();
    const rest = { probe_at: probe_at.getTime(), probe_until: 0 };
    copy.set({ by: 'engine', since, reason, token: finding.token, cause: row, ...rest });
    this.events.emit({ type: 'target_paused', target, by: 'engine', reason, ms });
    this.write(copy, () =>
      passed instanceof Date
        ? store.pauseByEngine(this.collections, target, passed, finding)
        : store.extendPause(this.collections, target, passed.token, finding),
    );
  }

  /** The target answered. Writes nothing, unless this run was the probe of a paused target. */
  up(target: string, passed: Passed = this.heldProbe(target) ?? this.clock.now()): void {
    this.blames.get(target)?.answered();
    const copy = this.copies.get(target);
    if (!copy || !isOfNow(copy, passed)) return;
    if (passed instanceof Date) return this.widen(copy);
    const opened = { reason: 'a probe was answered', now: this.clock.now() };
    this.open(copy, opened.now);
    this.write(copy, () => store.openAfterProbe(this.collections, target, passed.token, opened));
  }

  /** Gives back a permit without a result: another cell or pod may probe. Does nothing after `up` or `down`. */
  unused(target: string, probe: Probe | undefined = this.heldProbe(target)): void {
    const copy = this.copies.get(target);
    if (!probe || !copy?.pause || copy.held !== probe) return;
    copy.held = undefined;
    copy.set({ ...copy.pause, probe_until: 0 });
    this.write(copy, () => store.giveBackProbe(this.collections, target, { ...probe, pod: this.pod.id }));
  }

  /** Resolves when this pod's findings are written, or a write has failed. Never rejects. */
  async written(target?: string): Promise<void> {
    if (target !== undefined) await this.copies.get(target)?.flush();
    else await Promise.all([...this.copies.values()].map((copy) => copy.flush()));
  }

  private async askForPermit(copy: PauseCopy): Promise<Gate> {
    if (!copy.written) {
      void copy.flush();
      return 'closed'; // the shared row, which holds the permit, is not written yet
    }
    const { probe_ms } = this.config.pause;
    const send_ms = this.config.fast_lane.timeout_ms + this.config.lease.margin_ms;
    const now = this.clock.now();
    const until = new Date(now.getTime() + rules.permitMs({ probe_ms, send_ms }));
    const row = await store.takeProbe(this.collections, copy.target, { pod: this.pod.id, now, until });
    if (row) {
      copy.set(fromRow(row));
      copy.held = { token: row.token!, until };
      this.events.emit({ type: 'target_probed', target: copy.target });
      return 'probe';
    }
    this.follow(copy, await store.readTarget(this.collections, copy.target));
    return copy.pause ? 'closed' : 'open';
  }

  /** Writes a finding in the background. If the shared row has changed meanwhile, the copy follows the row. */
  private write(copy: PauseCopy, send: () => Promise<store.Change>): void {
    copy.write(async () => {
      if ((await send()) === 'changed') return;
      const row = await store.readTarget(this.collections, copy.target);
      if (copy.lastWrite) this.follow(copy, row);
    });
  }

  private follow(copy: PauseCopy, row: TargetDoc | undefined): void {
    const { target, pause: before } = copy;
    const after = fromRow(row);
    if (row?.state === 'open') copy.openSince = row.since.getTime();
    if (samePause(before, after)) return;
    if (!after) {
      if (row?.by === 'engine') this.blames.get(target)?.answered(); // the probe, on another pod
      return this.open(copy, row?.since ?? this.clock.now());
    }
    copy.set(after);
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

  private open(copy: PauseCopy, since: Date): void {
    copy.set(undefined);
    copy.openSince = since.getTime();
    this.setRamp(copy, rules.startRamp(this.nowMs()));
    this.events.emit({ type: 'target_resumed', target: copy.target });
    this.resumed.send(copy.target);
  }

  /** A target that came back has answered once more: tells the lanes when more of its rows may run. */
  private widen(copy: PauseCopy): void {
    if (!copy.ramp) return;
    const before = copy.ramp.places;
    this.setRamp(copy, rules.rampAfterAnswer(copy.ramp, this.nowMs()));
    const places = this.placesOf(copy);
    if (places <= before) return;
    this.events.emit({ type: 'target_ramping', target: copy.target, places });
    this.widened.send(copy.target);
  }

  private setRamp(copy: PauseCopy, ramp: rules.Ramp): void {
    copy.ramp = ramp.places >= this.fullPlaces(copy.target) ? undefined : ramp;
  }

  private placesOf(copy: PauseCopy): number {
    return copy.ramp?.places ?? Infinity;
  }

  /** Rows of the target that this pod runs at once when nothing holds them back. */
  private fullPlaces(name: string): number {
    const target = this.targets.get(name);
    if (!target) return 1;
    return target.lane === JobLane.fast ? target.concurrency * target.max_in_flight : target.concurrency;
  }

  private copyOf(target: string): PauseCopy {
    const copy = this.copies.get(target) ?? new PauseCopy(target, this.report);
    this.copies.set(target, copy);
    return copy;
  }

  private blameOf(target: string): Blame {
    const blame = this.blames.get(target) ?? new Blame();
    this.blames.set(target, blame);
    return blame;
  }

  private nowMs(): number {
    return this.clock.now().getTime();
  }

  private readonly report = (error: unknown): void =>
    this.events.emit({ type: 'loop_failed', loop: 'target_pause', error });
}

const isBrokenOff = (result: RunResult): boolean => result.kind === 'unknown' && result.broken_off === true;

/** Did the run begin in the state that the target is in now: open since then, or paused with nobody's later finding? */
function isOfNow({ pause, openSince }: PauseCopy, passed: Passed): boolean {
  if (passed instanceof Date) return !pause && passed.getTime() >= openSince;
  return pause !== undefined && passed.token === pause.token;
}
