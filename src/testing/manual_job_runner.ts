/**
 * Runs the engine's background work on demand, because the background loops are off in tests (`workers: 'manual'`). The
 * runner first refreshes target pauses, recovers expired claims, deletes expired jobs and enqueues the jobs of due
 * schedules. Then it runs both lanes until no job is due.
 */
import type { INestApplicationContext } from '@nestjs/common';
import { SidelaneError } from '../common/errors.js';
import { FastLaneWorker } from '../jobs/fast_lane/fast_lane.worker.js';
import { PartitionLeaseService } from '../jobs/fast_lane/partition_lease.service.js';
import { TargetPause } from '../jobs/admission/target_pause.js';
import { ExpiredClaims } from '../jobs/long_lane/recover_expired_claims.js';
import { LongLaneWorker } from '../jobs/long_lane/long_lane.worker.js';
import { RetentionWorker } from '../jobs/pod/retention.worker.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../jobs/store/collections.js';
import type { ManualScheduler } from './manual_scheduler.js';
import type { TestClock } from './test_clock.js';
import { dueTargets, resetPods, findNextDueTimes } from './test_queries.store.js';

/**
 * Both lanes are polled until this many consecutive rounds of polling run no job. One empty round is not enough,
 * because a lane may check only some of its targets in each poll.
 */
const EMPTY_ROUNDS_UNTIL_IDLE = 2;

export interface DrainControl {
  /** The maximum number of rounds. In one round, each lane polls once and runs the due jobs that it finds. */
  readonly rounds: number;
  /** Called each time both lanes have run once. It may throw to stop running further jobs. */
  afterRound(): void;
}

/** Runs the lanes until no job is due. Returns false if the round limit is reached first. */
export async function runUntilIdle(
  lanes: readonly { runOnce(): Promise<number> }[],
  { rounds, afterRound }: DrainControl,
): Promise<boolean> {
  for (let round = 0, empty = 0; empty < EMPTY_ROUNDS_UNTIL_IDLE; round++) {
    if (round === rounds) return false;
    let worked = 0;
    for (const lane of lanes) worked += await lane.runOnce();
    afterRound();
    empty = worked === 0 ? empty + 1 : 0;
  }
  return true;
}

export class ManualRunner {
  private readonly collections: JobsCollections;
  private readonly leases: PartitionLeaseService;
  private readonly pause: TargetPause;
  private readonly fastLane: FastLaneWorker;
  private readonly longLane: LongLaneWorker;
  private readonly claims: ExpiredClaims;
  private readonly retention: RetentionWorker;

  constructor(
    app: INestApplicationContext,
    private readonly clock: TestClock,
    private readonly schedules: ManualScheduler | undefined,
  ) {
    this.collections = app.get(JOBS_COLLECTIONS);
    this.leases = app.get(PartitionLeaseService);
    this.pause = app.get(TargetPause);
    this.fastLane = app.get(FastLaneWorker);
    this.longLane = app.get(LongLaneWorker);
    this.claims = app.get(ExpiredClaims);
    this.retention = app.get(RetentionWorker);
  }

  /** Acquires all partitions for the test's only pod. Then recomputes each schedule's next run from the test clock. */
  async begin(): Promise<void> {
    await resetPods(this.collections);
    await this.leases.heartbeat();
    await this.schedules?.begin();
  }

  /** Runs all jobs that are due now. */
  async drain(drain: DrainControl): Promise<void> {
    await this.catchUp();
    if (!(await runUntilIdle([this.fastLane, this.longLane], drain))) throw await this.roundLimitError(drain.rounds);
  }

  /**
   * Advances the clock by `ms`. Stops at every time at which work becomes due, and runs that work before continuing.
   */
  async advance(ms: number, drain: DrainControl): Promise<void> {
    const end = new Date(this.clock.now().getTime() + ms);
    await this.drain(drain);
    while (this.clock.now() < end) {
      const next = await this.nextEventTime(end);
      this.clock.advance(next.getTime() - this.clock.now().getTime());
      await this.drain(drain);
    }
  }

  private async catchUp(): Promise<void> {
    await this.pause.refresh();
    while ((await this.claims.sweep()) > 0);
    await this.retention.runOnce();
    await this.schedules?.tick();
  }

  private async roundLimitError(rounds: number): Promise<SidelaneError> {
    const targets = (await dueTargets(this.collections, this.clock.now())).join(', ');
    const text = `after ${rounds} rounds there are still jobs to run: does a handler enqueue its own target again?`;
    return new SidelaneError('never_dry', `${targets}: ${text}`);
  }

  /**
   * Returns the next time at which work becomes due, or `end` if that is earlier. The work can be a job, a schedule, a
   * timer, the expiry of a claim, or a circuit breaker's trial run.
   */
  private async nextEventTime(end: Date): Promise<Date> {
    const now = this.clock.now();
    const probe_ms = this.pause.nextProbeMs();
    const times = [
      ...(await findNextDueTimes(this.collections, now)),
      await this.schedules?.next(end),
      this.clock.nextTimer(),
      probe_ms === undefined ? undefined : new Date(now.getTime() + probe_ms),
    ];
    return times.reduce<Date>((first, time) => (time && time > now && time < first ? time : first), end);
  }
}
