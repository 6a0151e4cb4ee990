/**
 * Claims as many due rows as this pod has free places for, and runs them in the background. policy/claim_plan.ts
 * chooses the rows, claim_renewal.ts renews their claims, expired_claims.ts finds the rows of dead pods.
 *
 * A claim is one update that writes a new token into the chosen rows that are still free, and one read of the rows with
 * this token.
 * - The update's reply is lost: the next round reads the rows by the token and runs them. If the pod dies before that,
 *   their claims run out and the rows are reclaimed.
 * - The pod stalls past its deadline, which counts from before the update: the row does not start. If another pod has
 *   claimed the row since, giving it back matches nothing.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, machineTimers, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { settlesWithin } from '../../common/async/timeout.js';
import type { HintedCell } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane } from '../jobs.types.js';
import { idleDelayMs, untilDueMs } from '../policy/poll_delay.js';
import { SUSPECT_CRASHES } from '../policy/crashes.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { ClaimRenewal } from './claim_renewal.js';
import { ExpiredClaims } from './expired_claims.js';
import { DueRows } from './due_rows.js';
import { Claims } from './claims.js';
import { RateLimiter } from '../gates/rate_limiter.js';
import { LongRuns, type RunningRow } from './long_run.js';
import { WakeUp } from '../wake_up/wake_up.service.js';
import { EngineLoops } from '../pod/engine_loops.js';
import { LivePods } from '../pod/live_pods.js';
import { GIVE_UP_MS, LAST_WORD_MS } from '../pod/shutdown.js';
import { TargetPause, type Passed } from '../gates/target_pause.js';

/** How long a suspect waits while another one runs. */
const SUSPECT_WAIT_MS = 10_000;

/** Most that the lane waits until they are given back: somebody else's transaction may hold one. */
const GIVEN_BACK_MS = 1_000;
/** Of a test that waits for its runs. */
const HURRY_MS = 100;

@Injectable()
export class LongLaneWorker {
  /** Targets known to have due rows. */
  private readonly hot = new Set<string>();
  /** Runs under way, until their outcome is written. */
  private readonly active = new Map<RunningRow, Promise<void>>();
  readonly loop: RunLoop;
  private readonly subscriptions: readonly (() => void)[];
  private emptyChecks = 0;
  private lookAt = 0;
  private stopping = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(ClaimRenewal) private readonly keeper: ClaimRenewal,
    @Inject(ExpiredClaims) private readonly sweeper: ExpiredClaims,
    @Inject(DueRows) private readonly due: DueRows,
    @Inject(Claims) private readonly claims: Claims,
    @Inject(LongRuns) private readonly runs: LongRuns,
    @Inject(RateLimiter) private readonly limiter: RateLimiter,
    @Inject(LivePods) private readonly livePods: LivePods,
    @Inject(WakeUp) wakeUp: WakeUp,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.loop = loops.open('long_lane', config.long_lane.error_poll_ms, () => this.check());
    this.subscriptions = [
      wakeUp.hinted.long.on((cells) => this.hinted(cells)),
      claims.answered.on(() => this.loop.wake()),
      pause.resumed.on((target) => this.hint(target)),
      pause.widened.on((target) => this.hint(target)),
    ];
  }

  start(): void {
    this.loop.start();
    this.keeper.loop.start();
    this.sweeper.loop.start();
  }

  /**
   * Starts nothing more and waits, up to `graceMs`, until all handlers have ended and their outcomes are written. Then
   * tells the remaining handlers to give up, and gives back the rows that may run again. True when all ended in time.
   */
  async stop(graceMs: number): Promise<boolean> {
    this.stopping = true;
    for (const unsubscribe of this.subscriptions) unsubscribe();
    const drained = this.drain();
    const ended = await settlesWithin(this.clock, graceMs, drained);
    if (!ended) await this.giveUp(drained);
    // Last, because running handlers need their claims renewed until they end.
    await settlesWithin(this.clock, LAST_WORD_MS, this.keeper.loop.stop());
    return ended;
  }

  private async drain(): Promise<void> {
    const swept = this.sweeper.loop.stop();
    await this.loop.stop();
    await this.giveBackUnstarted();
    await this.idle();
    await swept;
  }

  private async giveUp(drained: Promise<void>): Promise<void> {
    for (const row of this.active.keys()) row.callOff('shutdown', 'the pod stops');
    if (!(await settlesWithin(this.clock, GIVE_UP_MS, drained))) {
      const rows = [...this.active.keys()];
      for (const row of rows) this.keeper.remove(row); // a renewal would only make the others wait
      await settlesWithin(this.clock, GIVE_UP_MS, this.runs.giveBack(rows));
    }
    this.runs.giveUp();
  }

  /** Gives back the rows of claims whose reply was lost, or is late: this pod starts nothing any more. */
  private async giveBackUnstarted(): Promise<void> {
    // A database that is away must not fail the stop: the leases run out by themselves.
    const rows = await this.claims.adoptLast().catch(() => []);
    this.startRows(rows, false);
  }

  /** For tests: claims rows, runs them, writes their outcomes and pauses. Returns how many rows these were. */
  async runOnce(): Promise<number> {
    const started = await this.claimAndStart();
    const ended = Promise.all(started.flatMap((row) => this.active.get(row) ?? []));
    // A write that failed waits by the clock, which may be a test's, and stand still.
    while (!(await settlesWithin(machineTimers, HURRY_MS, ended))) this.runs.hurry();
    await this.pause.written();
    return started.length;
  }

  /** For tests that look at rows while they run: like `runOnce`, but does not wait for the runs. */
  async startOnce(): Promise<number> {
    return (await this.claimAndStart()).length;
  }

  /** Waits until nothing runs any more. */
  async idle(): Promise<void> {
    while (this.active.size > 0) await Promise.all(this.active.values());
  }

  private hinted(cells: readonly HintedCell[] | 'all'): void {
    if (cells !== 'all') return cells.forEach(({ target }) => this.hint(target));
    this.emptyChecks = 0;
    this.loop.wake();
  }

  /** Rows of this target may be ready to start: look now. */
  hint(target: string): void {
    if (this.targets.get(target)?.lane !== JobLane.long) return;
    this.hot.add(target);
    this.emptyChecks = 0;
    this.loop.wake();
  }

  private async check(): Promise<number> {
    const started = await this.claimAndStart();
    if (started.length > 0) this.emptyChecks = 0;
    else this.emptyChecks++;
    if (this.claims.progressed && this.hot.size > 0 && this.freePlaces() > 0) return 0;
    const idle = idleDelayMs(Math.max(0, this.emptyChecks - 1), this.config.long_lane.idle_poll_ms);
    return Math.min(idle, this.pause.nextProbeMs(JobLane.long) ?? idle, this.claims.nextLookMs ?? idle);
  }

  private async claimAndStart(): Promise<RunningRow[]> {
    const adopted = await this.claims.adopt();
    await this.startClaimed(this.withPlace(adopted));
    const free = this.freePlaces();
    const open = this.openTargets();
    this.claims.begin(); // forgets the progress of the last round
    if (this.stopping || this.livePods.quiet || free <= 0 || open.length === 0) return adopted;
    await this.coldCheck(open.map(({ target }) => target));
    const hot = open.filter(({ target }) => this.hot.has(target.name));
    for (const { target } of hot) this.hot.delete(target.name); // cleared first, to keep hints that come meanwhile
    const claimed = hot.length === 0 ? [] : await this.claims.claim(hot, free, this.stillHot);
    await this.startClaimed(claimed);
    return [...adopted, ...claimed];
  }

  /** Rows that were claimed late may find their places taken: these are given back. */
  private withPlace(adopted: readonly RunningRow[]): RunningRow[] {
    if (adopted.length === 0) return [];
    const places = new Map(this.openTargets().map(({ target, places }) => [target.name, places]));
    let free = this.freePlaces();
    const placed = adopted.filter(({ target: { name } }) => {
      const left = places.get(name) ?? 0;
      if (left <= 0 || free <= 0) return false;
      places.set(name, left - 1);
      free--;
      return true;
    });
    const others = adopted.filter((row) => !placed.includes(row));
    for (const { target } of others) this.stillHot(target.name);
    this.startRows(others, false);
    return placed;
  }

  private readonly stillHot = (target: string): void => void this.hot.add(target);

  /** One query for all targets that are not hot. While others are hot, it is sent once a second at most, by default. */
  private async coldCheck(open: readonly RegisteredTarget[]): Promise<void> {
    const cold = open.map((target) => target.name).filter((name) => !this.hot.has(name));
    const now = this.clock.monotonic();
    if (cold.length === 0) return;
    if (this.hot.size > 0 && now < this.lookAt) return this.loop.wakeIn(this.lookAt - now);
    const { idle_poll_ms } = this.config.long_lane;
    this.lookAt = now + idle_poll_ms[0]!;
    const { withWork, next, unsure } = await this.due.findWork(cold, idle_poll_ms.at(-1)!);
    for (const name of withWork) this.hot.add(name);
    if (next) this.loop.wakeIn(untilDueMs(next, this.clock.now()));
    if (unsure) this.loop.wakeIn(idle_poll_ms[0]!);
  }

  /** Targets with a free place on this pod. Leaves out paused ones, unless their probe is due. */
  private openTargets(): { target: RegisteredTarget; places: number }[] {
    const running = new Map<string, Passed[]>();
    for (const { ended, target, passed } of this.active.keys()) {
      if (!ended) running.set(target.name, [...(running.get(target.name) ?? []), passed]);
    }
    return this.targets
      .inLane(JobLane.long)
      .map((target) => ({ target, places: this.placesBeside(running.get(target.name) ?? [], target) }))
      .filter(({ target, places }) => places > 0 && this.pause.look(target.name) !== 'closed');
  }

  /** A target that just came back starts with a few rows. For a paused one the permit decides, not the places. */
  private placesBeside(running: readonly Passed[], { name, concurrency }: RegisteredTarget): number {
    const free = concurrency - running.length;
    return this.pause.look(name) === 'open' ? Math.min(free, this.pause.allowanceBeside(name, running)) : free;
  }

  /**
   * A handler frees its place when it ends, before its outcome is written. So that unwritten outcomes do not pile up,
   * they and the running rows together are at most twice the `concurrency`.
   */
  private freePlaces(): number {
    const { concurrency } = this.config.long_lane;
    const running = [...this.active.keys()].filter((row) => !row.ended).length;
    return Math.min(concurrency - running, 2 * concurrency - this.active.size);
  }

  /** Postpones all suspects but one: a row that kills its pods must not take other suspects down with it. */
  private holdSuspects(rows: readonly RunningRow[]): void {
    const suspect = ({ row, ended }: RunningRow): boolean => row.crashes >= SUSPECT_CRASHES && !ended;
    let busy = [...this.active.keys()].some(suspect);
    for (const row of rows.filter(suspect)) {
      if (busy) row.refusal = { kind: 'not_started', until: new Date(this.clock.now().getTime() + SUSPECT_WAIT_MS) };
      busy = true;
    }
  }

  /**
   * Rows without a rate limit start first, and suspects that must wait are given back: a rate key is asked of a function of
   * the host, which may end this process, and that is charged to every row that it holds.
   *
   * If the rate limiter fails, the rows are given back without a run: they would otherwise stay claimed.
   */
  private async startClaimed(rows: readonly RunningRow[]): Promise<void> {
    this.holdSuspects(rows);
    const asks = ({ target, refusal }: RunningRow): boolean => target.rate_limit !== undefined && !refusal;
    const asking = rows.filter(asks);
    const others = rows.filter((row) => !asks(row));
    for (const row of asking) this.keeper.add(row); // their tickets may take long, and nobody else may have them meanwhile
    this.startRows(others, true);
    if (asking.length === 0) return;
    let judged = false;
    try {
      const givenBack = others.flatMap((row) => (row.refusal && this.active.get(row)) ?? []);
      if (givenBack.length > 0) await settlesWithin(this.clock, GIVEN_BACK_MS, Promise.all(givenBack));
      await this.limiter.judgeClaimed(asking);
      await this.claims.start(asking.filter(({ refusal }) => !refusal));
      judged = true;
    } finally {
      this.startRows(asking, judged);
    }
  }

  private startRows(rows: readonly RunningRow[], judged: boolean): void {
    for (const row of rows) {
      this.keeper.add(row);
      const mayStart = judged && !this.stopping;
      const onCompleted = (): void => this.keeper.remove(row); // there is no claim to keep any more
      const run = this.runs.run(row, { mayStart, onCompleted, onEnded: () => this.placeFreed() }).then(() => {
        this.keeper.remove(row);
        // The lane takes nothing more while too many outcomes wait to be written. A whole batch of them leaves in this turn.
        if (this.active.size >= 2 * this.config.long_lane.concurrency) this.loop.wakeIn(0);
        this.active.delete(row);
        // Its place among the running rows of its code is free only now, and others of the code may wait for it.
        if (row.target.max_running !== undefined) this.hint(row.target.name);
      });
      this.active.set(row, run);
    }
  }

  private placeFreed(): void {
    this.emptyChecks = 0;
    this.loop.wake();
  }
}
