/**
 * Claims as many due jobs as this pod has free concurrency slots, and runs them in the background.
 * policy/choose_jobs_to_claim.ts chooses the jobs, claim_renewal.ts renews their claims, and recover_expired_claims.ts
 * recovers the jobs of crashed pods.
 *
 * A claim takes two commands. An update writes a new token to the chosen jobs that are still unclaimed. A query then
 * reads the jobs that have this token.
 * - If the update's response is lost, the next poll finds the jobs by the token and runs them. If the pod crashes
 *   before that poll, the claims expire and the jobs are reclaimed.
 * - If the pod stalls for so long that a claim may have expired, the pod releases the job without running it. The pod
 *   counts the claim's duration from before it sent the update. If another pod has claimed the job in the meantime, the
 *   release changes nothing.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, machineTimers, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { settlesWithin } from '../../common/async/timeout.js';
import type { HintedCell } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane } from '../jobs.types.js';
import { idleDelayMs, untilDueMs } from '../policy/poll_delay.js';
import { SUSPECT_CRASHES } from '../policy/crash_recovery.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { ClaimRenewal } from './claim_renewal.js';
import { ExpiredClaims } from './recover_expired_claims.js';
import { DueJobs, type OpenTarget } from './read_due_jobs.js';
import { Claims } from './claim_jobs.js';
import { RateLimiter } from '../admission/rate_limiter.js';
import { LongJobRunner, type RunningJob } from './long_job_runner.js';
import { WakeUp } from '../wake_up/wake_up.service.js';
import { EngineLoops } from '../pod/background_loop_registry.js';
import { LivePods } from '../pod/live_pods.js';
import { ABORT_TIMEOUT_MS, FINAL_COMMAND_TIMEOUT_MS } from '../pod/shutdown_timeouts.js';
import { TargetPause, type GatePass } from '../admission/target_pause.js';

/** A pod runs only one suspected poison job at a time. It postpones the other suspected jobs by this delay. */
const SUSPECT_WAIT_MS = 10_000;

/**
 * How long to wait for the write that postpones a suspected poison job. The wait is limited, because another
 * transaction may have locked the job.
 */
const RELEASE_TIMEOUT_MS = 1_000;
/** For tests: how often `runOnce` retries failed outcome writes. */
const TEST_RETRY_MS = 100;

@Injectable()
export class LongLaneWorker {
  /** Targets that are known to have due jobs. */
  private readonly hot = new Set<string>();
  /** Runs in progress. A run stays here until its outcome is written. */
  private readonly active = new Map<RunningJob, Promise<void>>();
  readonly loop: RunLoop;
  private readonly subscriptions: readonly (() => void)[];
  private emptyChecks = 0;
  private nextColdCheckAt = 0;
  private stopping = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(ClaimRenewal) private readonly renewal: ClaimRenewal,
    @Inject(ExpiredClaims) private readonly sweeper: ExpiredClaims,
    @Inject(DueJobs) private readonly due: DueJobs,
    @Inject(Claims) private readonly claims: Claims,
    @Inject(LongJobRunner) private readonly runs: LongJobRunner,
    @Inject(RateLimiter) private readonly limiter: RateLimiter,
    @Inject(LivePods) private readonly livePods: LivePods,
    @Inject(WakeUp) wakeUp: WakeUp,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.loop = loops.open('long_lane', config.long_lane.error_poll_ms, () => this.check());
    this.subscriptions = [
      wakeUp.hinted.long.on((cells) => this.onHints(cells)),
      claims.backgroundClaimSettled.on(() => this.loop.wake()),
      pause.resumed.on((target) => this.hint(target)),
      pause.rampedUp.on((target) => this.hint(target)),
    ];
  }

  start(): void {
    this.loop.start();
    this.renewal.loop.start();
    this.sweeper.loop.start();
  }

  /**
   * Stops claiming and waits up to `graceMs` for all handlers to finish and their outcomes to be written. Then aborts
   * the remaining handlers and releases the jobs that may run again. Returns true if everything finished in time.
   */
  async stop(graceMs: number): Promise<boolean> {
    this.stopping = true;
    for (const unsubscribe of this.subscriptions) unsubscribe();
    const drained = this.drain();
    const ended = await settlesWithin(this.clock, graceMs, drained);
    if (!ended) await this.abortRemaining(drained);
    // Stop renewals last, because running handlers need their claims until they finish.
    await settlesWithin(this.clock, FINAL_COMMAND_TIMEOUT_MS, this.renewal.loop.stop());
    return ended;
  }

  private async drain(): Promise<void> {
    const swept = this.sweeper.loop.stop();
    await this.loop.stop();
    await this.releaseUnstarted();
    await this.idle();
    await swept;
  }

  private async abortRemaining(drained: Promise<void>): Promise<void> {
    for (const job of this.active.keys()) job.abortRun('shutdown', 'the pod is shutting down');
    if (!(await settlesWithin(this.clock, ABORT_TIMEOUT_MS, drained))) {
      const jobs = [...this.active.keys()];
      // Stop renewing these claims. A renewal would only delay recovery by other pods.
      for (const job of jobs) this.renewal.remove(job);
      await settlesWithin(this.clock, ABORT_TIMEOUT_MS, this.runs.release(jobs));
    }
    this.runs.stopRetryingWrites();
  }

  /**
   * On shutdown, releases jobs that this pod claimed but never started, because the claim's response was lost or late.
   */
  private async releaseUnstarted(): Promise<void> {
    // An unavailable database must not fail the shutdown. The claims will expire anyway.
    const jobs = await this.claims.adoptRemaining().catch(() => []);
    this.startJobs(jobs, false);
  }

  /**
   * For tests: claims and runs jobs, and waits until outcomes and target pauses are stored. Returns the number of jobs.
   */
  async runOnce(): Promise<number> {
    const started = await this.claimAndStart();
    const ended = Promise.all(started.flatMap((job) => this.active.get(job) ?? []));
    // A failed write is retried on a timer, which may never fire with a fake clock. So trigger the retries here.
    while (!(await settlesWithin(machineTimers, TEST_RETRY_MS, ended))) this.runs.retryWritesNow();
    await this.pause.flush();
    return started.length;
  }

  /** For tests that inspect running jobs: like `runOnce`, but does not wait for the jobs to finish. */
  async startOnce(): Promise<number> {
    return (await this.claimAndStart()).length;
  }

  /** Waits until all runs have finished. */
  async idle(): Promise<void> {
    while (this.active.size > 0) await Promise.all(this.active.values());
  }

  private onHints(cells: readonly HintedCell[] | 'all'): void {
    if (cells !== 'all') return cells.forEach(({ target }) => this.hint(target));
    this.emptyChecks = 0;
    this.loop.wake();
  }

  /** Wakes the lane because this target may have jobs that are ready to start. */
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
    if (this.claims.progressed && this.hot.size > 0 && this.countFreeSlots() > 0) return 0;
    const idle = idleDelayMs(Math.max(0, this.emptyChecks - 1), this.config.long_lane.idle_poll_ms);
    return Math.min(idle, this.pause.nextProbeMs(JobLane.long) ?? idle, this.claims.nextCheckMs ?? idle);
  }

  private async claimAndStart(): Promise<RunningJob[]> {
    const adopted = await this.claims.adopt();
    await this.startClaimed(this.fitIntoSlots(adopted));
    const free = this.countFreeSlots();
    const open = this.openTargets();
    this.claims.beginRound();
    if (this.stopping || this.livePods.quiet || free <= 0 || open.length === 0) return adopted;
    await this.coldCheck(open.map(({ target }) => target));
    const hot = open.filter(({ target }) => this.hot.has(target.name));
    // Remove the targets from `hot` before claiming. A wake-up during the claim then adds its target again and is not
    // lost.
    for (const { target } of hot) this.hot.delete(target.name);
    const claimed = hot.length === 0 ? [] : await this.claims.claim(hot, free, this.markHot);
    await this.startClaimed(claimed);
    return [...adopted, ...claimed];
  }

  /**
   * Returns the jobs that fit into the free concurrency slots, and releases the rest. The pod learned late that it had
   * claimed these jobs, so it may have started other jobs in the meantime.
   */
  private fitIntoSlots(adopted: readonly RunningJob[]): RunningJob[] {
    if (adopted.length === 0) return [];
    const slots = new Map(this.openTargets().map(({ target, slots }) => [target.name, slots]));
    let free = this.countFreeSlots();
    const fitting = adopted.filter(({ target: { name } }) => {
      const left = slots.get(name) ?? 0;
      if (left <= 0 || free <= 0) return false;
      slots.set(name, left - 1);
      free--;
      return true;
    });
    const others = adopted.filter((job) => !fitting.includes(job));
    for (const { target } of others) this.markHot(target.name);
    this.startJobs(others, false);
    return fitting;
  }

  private readonly markHot = (target: string): void => void this.hot.add(target);

  /**
   * Checks with one query whether any of the idle targets has due jobs. While other targets are busy, this runs at most
   * once per `idle_poll_ms[0]` (1 s by default).
   */
  private async coldCheck(open: readonly RegisteredTarget[]): Promise<void> {
    const cold = open.map((target) => target.name).filter((name) => !this.hot.has(name));
    const now = this.clock.monotonic();
    if (cold.length === 0) return;
    if (this.hot.size > 0 && now < this.nextColdCheckAt) return this.loop.wakeIn(this.nextColdCheckAt - now);
    const { idle_poll_ms } = this.config.long_lane;
    this.nextColdCheckAt = now + idle_poll_ms[0]!;
    const { withWork, next, unsure } = await this.due.findWork(cold, idle_poll_ms.at(-1)!);
    for (const name of withWork) this.hot.add(name);
    if (next) this.loop.wakeIn(untilDueMs(next, this.clock.now()));
    if (unsure) this.loop.wakeIn(idle_poll_ms[0]!);
  }

  /**
   * Returns the targets with a free concurrency slot on this pod. Includes a paused target only if its circuit-breaker
   * probe is due.
   */
  private openTargets(): OpenTarget[] {
    const running = new Map<string, GatePass[]>();
    for (const { ended, target, passed } of this.active.keys()) {
      if (!ended) running.set(target.name, [...(running.get(target.name) ?? []), passed]);
    }
    return this.targets
      .inLane(JobLane.long)
      .map((target): OpenTarget => ({ target, slots: this.countTargetSlots(running.get(target.name) ?? [], target) }))
      .filter(({ target, slots }) => slots > 0 && this.pause.peek(target.name) !== 'blocked');
  }

  /**
   * Returns the target's free concurrency slots on this pod. After a pause, a ramp-up limit raises the target's
   * concurrency gradually. The ramp-up limit does not apply during the pause, because only the circuit-breaker probe
   * can start then.
   */
  private countTargetSlots(running: readonly GatePass[], { name, concurrency }: RegisteredTarget): number {
    const free = concurrency - running.length;
    return this.pause.peek(name) === 'allowed' ? Math.min(free, this.pause.remainingAllowance(name, running)) : free;
  }

  /**
   * A job frees its concurrency slot when its handler ends, before the outcome is written. To keep unwritten outcomes
   * from piling up, running jobs plus unwritten outcomes are limited to twice the `concurrency`.
   */
  private countFreeSlots(): number {
    const { concurrency } = this.config.long_lane;
    const running = [...this.active.keys()].filter((job) => !job.ended).length;
    return Math.min(concurrency - running, 2 * concurrency - this.active.size);
  }

  /**
   * Lets only one suspected poison job run at a time and delays the others. If that job crashes the pod, the crash is
   * then not counted for the other suspected jobs.
   */
  private delayExtraSuspects(jobs: readonly RunningJob[]): void {
    const isSuspect = ({ doc, ended }: RunningJob): boolean => doc.crashes >= SUSPECT_CRASHES && !ended;
    let busy = [...this.active.keys()].some(isSuspect);
    for (const job of jobs.filter(isSuspect)) {
      if (busy) job.refusal = { kind: 'not_started', until: new Date(this.clock.now().getTime() + SUSPECT_WAIT_MS) };
      busy = true;
    }
  }

  /**
   * Starts the claimed jobs. Jobs with a rate limit come last, because the application's `rate_limit.key` function may
   * crash the process. A crash counts against every job that the pod has claimed. So the pod first starts the other
   * jobs, and releases the suspected poison jobs that must wait.
   *
   * If the rate limiter fails, the pod releases the jobs with a rate limit, so that they do not stay claimed.
   */
  private async startClaimed(jobs: readonly RunningJob[]): Promise<void> {
    this.delayExtraSuspects(jobs);
    const needsTicket = ({ target, refusal }: RunningJob): boolean => target.rate_limit !== undefined && !refusal;
    const rateLimited = jobs.filter(needsTicket);
    const others = jobs.filter((job) => !needsTicket(job));
    // Start renewing these claims now, because the rate limiter can take a long time.
    for (const job of rateLimited) this.renewal.add(job);
    this.startJobs(others, true);
    if (rateLimited.length === 0) return;
    let isAdmitted = false;
    try {
      const releases = others.flatMap((job) => (job.refusal && this.active.get(job)) ?? []);
      if (releases.length > 0) await settlesWithin(this.clock, RELEASE_TIMEOUT_MS, Promise.all(releases));
      await this.limiter.admitClaimed(rateLimited);
      await this.claims.start(rateLimited.filter(({ refusal }) => !refusal));
      isAdmitted = true;
    } finally {
      this.startJobs(rateLimited, isAdmitted);
    }
  }

  private startJobs(jobs: readonly RunningJob[], isAdmitted: boolean): void {
    for (const job of jobs) {
      this.renewal.add(job);
      const mayStart = isAdmitted && !this.stopping;
      const onCompleted = (): void => this.renewal.remove(job); // a completed job has no claim to renew
      const run = this.runs.run(job, { mayStart, onCompleted, onEnded: () => this.onSlotFreed() }).then(() => {
        this.renewal.remove(job);
        // The lane stops claiming when `active` holds twice `concurrency` jobs, so wake it now. Use a timer, so that
        // all jobs whose outcomes were written together leave `active` before the next poll.
        if (this.active.size >= 2 * this.config.long_lane.concurrency) this.loop.wakeIn(0);
        this.active.delete(job);
        // A job counts toward `max_running` until its outcome is written. Another job may start now, so wake the lane.
        if (job.target.max_running !== undefined) this.hint(job.target.name);
      });
      this.active.set(job, run);
    }
  }

  private onSlotFreed(): void {
    this.emptyChecks = 0;
    this.loop.wake();
  }
}
