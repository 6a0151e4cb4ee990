/** Claims jobs for the long lane. See long_lane.worker.ts for how lost responses and stalled pods are handled. */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { Signal } from '../../common/async/in_process_notification.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/id_generator.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { byUrgency, listFreeSlots, groupOf, groupOfSlot, planClaims } from '../policy/choose_jobs_to_claim.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import * as store from '../store/long_lane.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { POD, type Pod } from '../pod/pod_identity.js';
import { DueJobs, type OpenTarget } from './read_due_jobs.js';
import { RunningJob } from './long_job_runner.js';
import { RateLimiter } from '../admission/rate_limiter.js';
import { TargetPause, type Probe } from '../admission/target_pause.js';
import { ShardedConcurrencyGuard } from './sharded_max_running_check.js';
import { CLAIM_CHECK_MS, UnconfirmedClaims, type OpenClaim } from './unconfirmed_claims.js';

/** Maximum number of extra jobs that the pod claims only to postpone them if they exceed their rate limit. */
const MAX_LOOKAHEAD_JOBS = 100;

/**
 * If another transaction has locked a job, the pod retries the claim in the background. The worker waits this long for
 * the retry. That is enough time to claim the jobs that are not locked.
 */
const BACKGROUND_WAIT_MS = 50;

@Injectable()
export class Claims {
  /**
   * True if the last poll claimed a job, or lost a job to another pod. More jobs may be due, so the worker polls again
   * immediately. A claim that failed only because of `max_running` does not set this flag.
   */
  progressed = false;
  /** Fires when a claim that was retried in the background finishes, so that the worker picks up the claimed jobs. */
  readonly backgroundClaimSettled = new Signal((error) =>
    this.events.emit({ type: 'loop_failed', loop: 'long_lane', error }),
  );
  private readonly unconfirmed = new UnconfirmedClaims();
  /** Claims that were blocked by a lock and are being retried in the background. */
  private readonly background = new Set<Promise<void>>();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(DueJobs) private readonly due: DueJobs,
    @Inject(RateLimiter) private readonly limiter: RateLimiter,
    @Inject(ShardedConcurrencyGuard) private readonly shardedGuard: ShardedConcurrencyGuard,
  ) {}

  beginRound(): void {
    this.progressed = false;
  }

  /**
   * Milliseconds until the worker should call `adopt` again to check the claims whose result is still unknown.
   * Undefined if there are no such claims.
   */
  get nextCheckMs(): number | undefined {
    return this.unconfirmed.isEmpty ? undefined : CLAIM_CHECK_MS;
  }

  /**
   * Finds jobs that this pod claimed but did not start. This happens after a lost response, after an error that
   * followed the claim, or after a wait for a lock. Sends at most one query, and none if the results of all claims are
   * known.
   */
  adopt(): Promise<RunningJob[]> {
    return this.adoptFrom(this.unconfirmed.due(this.clock.monotonic()));
  }

  /**
   * Called on shutdown, after the last poll. Waits for the claims that are being retried in the background, then
   * returns all jobs that this pod claimed but did not start.
   */
  async adoptRemaining(): Promise<RunningJob[]> {
    await Promise.all(this.background);
    return this.adoptFrom(this.unconfirmed.due(Infinity));
  }

  private async adoptFrom(due: readonly OpenClaim[]): Promise<RunningJob[]> {
    if (due.length === 0) return [];
    const now = this.clock.monotonic();
    // If this is the last query for some claim, first wait until a majority of the replica set is available. Without a
    // majority, the query could miss a claim that the primary has already applied.
    if (due.some(({ checkUntil }) => checkUntil <= now)) await this.collections.majority.wait();
    const ids = due.flatMap((claim) => claim.ids);
    const found = await store.readClaimed(this.collections, ids, ...due.map(({ token }) => token));
    // This pod may have tried to claim the same job twice. Compare both the job id and the claim token, so that a job
    // that has already started does not start again.
    const open = new Set(due.flatMap(({ ids, token }) => ids.map((_id) => store.claimId({ _id, claim_token: token }))));
    const jobs = found.filter((job) => open.has(store.claimId(job)));
    const claims = new Map(due.map((claim) => [claim.token, claim]));
    const adopted = jobs.flatMap((job) => this.toRunning([job], claims.get(job.claim_token!)!));
    await this.shardedGuard.refuseConflicts(adopted);
    this.unconfirmed.markChecked(due, now);
    this.unconfirmed.handOver(jobs);
    return adopted;
  }

  /** Claims the most urgent jobs of these targets. Calls `markHot` for each target that may have more due jobs. */
  async claim(open: readonly OpenTarget[], slots: number, markHot: (target: string) => void): Promise<RunningJob[]> {
    const permitted = await this.takePermits(open);
    const probes = new Map(permitted.flatMap(({ target, probe }) => (probe ? [[target.name, probe]] : [])));
    let claimed: RunningJob[] = [];
    try {
      const limited = permitted.some(({ target }) => target.max_running !== undefined);
      const takenSlots = limited ? await store.findUsedSlots(this.collections) : [];
      const running = countByGroup(takenSlots);
      const { jobs, readAhead } = await this.due.read(permitted, slots, running, markHot);
      const chosen = planClaims(jobs, {
        slots,
        perTarget: new Map(permitted.map(({ target, slots }) => [target.name, slots])),
        maxRunning: new Map(
          permitted.flatMap(({ target }) => (target.max_running ? [[target.name, target.max_running]] : [])),
        ),
        running,
      });
      const taken = new Set(takenSlots);
      claimed = await this.claimChosen(chosen, this.selectLookahead(permitted, jobs, new Set(chosen)), taken, probes);
      readAhead();
    } finally {
      // Release unused permits for circuit-breaker probes, even after an error. Otherwise no pod can probe the target
      // until the permit expires.
      for (const [name, probe] of probes) {
        if (!claimed.some((job) => job.target.name === name)) this.pause.releaseProbe(name, probe);
      }
    }
    return claimed;
  }

  /**
   * Filters out paused targets. A paused target stays in the list if this pod wins the right to probe it. The pod may
   * then run one job as the circuit breaker's trial run.
   */
  private async takePermits(open: readonly OpenTarget[]): Promise<OpenTarget[]> {
    const permitted: OpenTarget[] = [];
    for (const each of open) {
      const gate = await this.pause.pass(each.target.name);
      const probe = gate === 'probe' ? this.pause.heldProbe(each.target.name) : undefined;
      if (gate !== 'blocked') permitted.push(probe ? { ...each, slots: 1, probe } : this.withLookahead(each));
    }
    return permitted;
  }

  private withLookahead(open: OpenTarget): OpenTarget {
    const { target } = open;
    const crowded = target.rate_limit && target.running_per !== 'key' && this.limiter.isThrottled(target.name);
    return crowded ? { ...open, lookahead: MAX_LOOKAHEAD_JOBS } : open;
  }

  /**
   * Selects extra jobs to claim for targets that have hit their rate limit. The pod has no capacity for these jobs and
   * does not run them. It postpones each job that exceeds its rate limit, so that later polls reach the jobs further
   * back in the queue.
   */
  private selectLookahead(
    open: readonly OpenTarget[],
    jobs: readonly store.DueJob[],
    chosen: ReadonlySet<store.DueJob>,
  ): store.DueJob[] {
    const crowded = open.filter(({ lookahead }) => lookahead).map(({ target }) => target.name);
    if (crowded.length === 0) return [];
    return jobs.filter((job) => crowded.includes(job.target) && !chosen.has(job)).slice(0, MAX_LOOKAHEAD_JOBS);
  }

  private async claimChosen(
    chosen: readonly store.DueJob[],
    lookahead: readonly store.DueJob[],
    taken: Set<string>,
    probes: ReadonlyMap<string, Probe>,
  ): Promise<RunningJob[]> {
    const isLimited = (job: store.DueJob): boolean => this.targets.get(job.target)?.max_running !== undefined;
    const claimed = await this.claimBatch(
      chosen.filter((job) => !isLimited(job)),
      probes,
    );
    let busy = 0;
    for (const job of chosen.filter(isLimited)) {
      const won = await this.claimLimited(job, taken, probes);
      if (won === 'busy') busy++;
      else claimed.push(...won);
    }
    const won = claimed.length;
    claimed.push(...(await this.claimBatch(lookahead, new Map(), true)));
    await this.shardedGuard.refuseConflicts(claimed);
    // Remove the jobs from the unconfirmed claims only after all claims above have succeeded. If one claim throws, no
    // job starts now. The next poll must then still find the jobs that were already claimed.
    this.unconfirmed.handOver(claimed.map((job) => job.doc));
    const conflicts = chosen.length - won;
    this.progressed = won > 0 || conflicts > busy;
    if (chosen.length > 0) this.events.emit({ type: 'claimed', rows: won, conflicts });
    return claimed;
  }

  private async claimBatch(
    jobs: readonly store.DueJob[],
    probes: ReadonlyMap<string, Probe>,
    lookahead = false,
  ): Promise<RunningJob[]> {
    if (jobs.length === 0) return [];
    const { claim, open } = this.newClaim(jobs, lookahead);
    const retry = async (): Promise<Types.ObjectId[]> =>
      (await store.claimEach(this.collections, jobs, claim)).locked.map(({ _id }) => _id);
    crashPoint('before_claim');
    const matched = await this.claimOrRetryInBackground(
      open,
      store.claimJobs(this.collections, jobs, claim, this.due.lockWait),
      retry,
    );
    crashPoint('after_claim');
    const won = await store.readClaimed(this.collections, open.ids, open.token);
    // If the query did not return all claimed jobs yet, the claim stays unconfirmed and is queried again later.
    open.confirmed = matched !== 'late' && won.length >= matched;
    return this.toRunning(won.sort(byUrgency), open, probes);
  }

  /**
   * Awaits a claim. If another transaction has locked one of the jobs, returns 'late' and calls `retry()` in the
   * background. `adopt()` later finds the claimed jobs by their claim token.
   *
   * The `retry` callback must return the ids of the jobs that are still locked, or throw if all jobs are locked.
   */
  private async claimOrRetryInBackground<Won>(
    open: OpenClaim,
    won: Promise<Won>,
    retry: () => Promise<readonly Types.ObjectId[]>,
  ): Promise<Won | 'late'> {
    try {
      return await won;
    } catch (error) {
      if (!isLocked(error)) throw error;
    }
    const { ids } = open;
    this.due.skipLocked(ids);
    const background = retry().then(
      (locked) => this.due.skipLocked(locked, ids),
      // After any error except a lock timeout, the claim may have been applied. `adopt()` checks that later.
      (error: unknown) => this.due.skipLocked(isLocked(error) ? ids : [], ids),
    );
    this.background.add(background);
    void background.then(() => this.background.delete(background));
    if (!(await settlesWithin(this.clock, BACKGROUND_WAIT_MS, background))) {
      void background.then(() => {
        open.checkAt = 0;
        this.backgroundClaimSettled.send();
      });
    }
    return 'late';
  }

  private async claimLimited(
    job: store.DueJob,
    taken: Set<string>,
    probes: ReadonlyMap<string, Probe>,
  ): Promise<RunningJob[] | 'busy'> {
    const maxRunning = this.targets.get(job.target)?.max_running ?? 1;
    for (const slot of listFreeSlots(groupOf(job), maxRunning, taken)) {
      const { claim, open } = this.newClaim([job]);
      crashPoint('before_claim');
      const write = store.claimExclusive.bind(undefined, this.collections, job, slot, claim);
      const won = await this.claimOrRetryInBackground(open, write(this.due.lockWait), () =>
        write('single').then(() => []),
      );
      crashPoint('after_claim');
      if (won === 'late') return [];
      open.confirmed = true;
      if (won === 'taken') return [];
      taken.add(slot);
      if (won !== 'busy') return this.toRunning([won], open, probes);
    }
    return 'busy';
  }

  private newClaim(jobs: readonly store.DueJob[], lookahead = false): { claim: store.Claim; open: OpenClaim } {
    const { lease_ms } = this.config.long_lane;
    const deadline = this.clock.monotonic() + lease_ms;
    const now = this.clock.now();
    const token = this.ids.token();
    const open = this.unconfirmed.add({ ids: jobs.map((job) => job._id), token, deadline, lookahead });
    const limited = [...new Set(jobs.map(({ target }) => target))].filter((name) => this.targets.get(name)?.rate_limit);
    return { claim: { pod: this.pod.id, token, now, until: new Date(now.getTime() + lease_ms), limited }, open };
  }

  /**
   * Stores `started_at` on jobs that passed the rate limiter. If the pod crashes after this write, crash recovery
   * assumes that the jobs may have run. If the write does not update a job, that job must not start, so this method
   * sets its `refusal` field.
   */
  async start(running: readonly RunningJob[]): Promise<void> {
    if (running.length === 0) return;
    const jobs = running.map((job) => job.doc);
    const now = this.clock.now();
    const { matched, locked } = await store.startClaimed(this.collections, jobs, now);
    if (matched === jobs.length) return;
    const owned = await store.findStarted(this.collections, jobs);
    for (const claimed of running) {
      if (locked.includes(claimed.doc) || !owned.has(store.claimId(claimed.doc)))
        claimed.refusal = { kind: 'not_started' };
    }
  }

  private toRunning(
    jobs: readonly JobDoc[],
    { deadline, lookahead }: Pick<OpenClaim, 'deadline' | 'lookahead'>,
    probes: ReadonlyMap<string, Probe> = new Map(),
  ): RunningJob[] {
    const now = this.clock.now();
    return jobs.map((job) => {
      return new RunningJob(job, this.targets.get(job.target)!, deadline, probes.get(job.target) ?? now, lookahead);
    });
  }
}

function countByGroup(slots: readonly string[]): Map<string, number> {
  const counts = new Map<string, number>();
  for (const group of slots.map(groupOfSlot)) counts.set(group, (counts.get(group) ?? 0) + 1);
  return counts;
}
