/**
 * Finds due fast-lane jobs in the partitions that this pod owns (see partition_lease.service.ts), and runs them.
 *
 * Each pair of a target and a partition is called a cell. A cell is "hot" if it may have due jobs, and "cold"
 * otherwise. Hot cells take turns, up to each target's `concurrency`. In each turn (a "round"), the worker reads one
 * page of jobs and runs them (see batch_runner.ts).
 *
 * The worker polls all cold cells with one query. So if a wake-up hint is lost, the job is only delayed.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { mapLimit, WRITE_CONCURRENCY } from '../../common/async/map_limit.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JobsEvents, type HintedCell } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane } from '../jobs.types.js';
import { idleDelayMs, untilDueMs } from '../policy/poll_delay.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { findCellsWithWork } from '../store/fast_lane.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import { Cell, type OwnedPartition } from './partition_state.js';
import { BatchRunner, type RoundResult } from './batch_runner.js';
import { LockedJobs } from './jobs_locked_by_transactions.js';
import { PendingJobChanges } from './wait_for_job_updates.js';
import { PartitionLeaseService } from './partition_lease.service.js';
import { EngineLoops } from '../pod/background_loop_registry.js';
import { ABORT_TIMEOUT_MS } from '../pod/shutdown_timeouts.js';
import { TargetPause, type Probe } from '../admission/target_pause.js';
import { WakeUp } from '../wake_up/wake_up.service.js';

/** The scope of one polling query for due jobs: every combination of these targets and partitions. */
interface ColdGroup {
  readonly targets: string[];
  readonly partitions: number[];
}

@Injectable()
export class FastLaneWorker {
  private readonly cells = new Map<OwnedPartition, Map<string, Cell>>();
  /** All target-partition pairs in round-robin order. The pair that has waited longest comes first. */
  private readonly queue = new Set<Cell>();
  /** One promise for each page of jobs that is being read or run. A graceful shutdown waits for these promises. */
  private readonly active = new Set<Promise<RoundResult>>();
  private readonly runningByTarget = new Map<string, number>();
  readonly loop: RunLoop;
  private readonly subscriptions: readonly (() => void)[];
  /**
   * Runs a function in this worker's own async context. A wake-up hint arrives in the context of the code that enqueued
   * the job, but handlers must not run inside that code's transaction or request.
   */
  private readonly inOwnContext = AsyncLocalStorage.snapshot();
  private emptyPolls = 0;
  private stopping = false;
  private shutdownTimedOut = false;
  /** True after `start`. Until then, jobs run only when a test calls `runOnce`. */
  private background = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(BatchRunner) private readonly rounds: BatchRunner,
    @Inject(LockedJobs) private readonly locked: LockedJobs,
    @Inject(PendingJobChanges) private readonly changes: PendingJobChanges,
    @Inject(WakeUp) wakeUp: WakeUp,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.loop = loops.open('fast_lane', config.fast_lane.error_poll_ms, () => this.poll());
    this.subscriptions = [
      wakeUp.hinted.fast.on((cells) => this.onHint(cells)),
      locked.unlocked.on(({ target, partition }) => this.hint(target, partition)),
      leases.taken.on(() => this.loop.wake()),
      pause.resumed.on(() => this.loop.wake()),
      pause.rampedUp.on(() => void (this.background && this.startRounds())),
    ];
  }

  start(): void {
    this.background = true;
    this.loop.start();
  }

  /**
   * Stops starting jobs, and waits up to `graceMs` for the handlers to finish and their outcomes to be written. Then
   * aborts the remaining handlers. Returns true if all finished in time. If a handler is still running, its job stays
   * marked as in flight and its partition is not released. The next owner recovers the job.
   */
  async stop(graceMs: number): Promise<boolean> {
    this.stopping = true;
    for (const unsubscribe of this.subscriptions) unsubscribe();
    const drained = this.drain();
    if (await settlesWithin(this.clock, graceMs, drained)) return true;
    this.rounds.abortHandlers('the pod is shutting down');
    await settlesWithin(this.clock, ABORT_TIMEOUT_MS, drained);
    this.shutdownTimedOut = true;
    return false;
  }

  /**
   * For tests: polls once, then runs one page of jobs for each target-partition pair that has due jobs. Returns a count
   * of the work done. It counts each pair that found work, and each change to a job (such as a cancellation) that has
   * stopped blocking its ordering key.
   */
  async runOnce(): Promise<number> {
    await this.coldCheck();
    const before = this.background;
    this.background = false;
    let worked = 0;
    for (const cell of this.hotCells()) {
      if (!cell.unwritten && this.pause.peek(cell.target.name) === 'blocked') continue;
      if ((await this.runRound(cell)) === 'again') worked++;
      this.moveToEndOfQueue(cell);
    }
    this.background = before;
    await this.pause.flush(); // no circuit-breaker probe can start until the pause is stored
    const changing = this.leases.readable().filter(({ changes }) => changes.size > 0);
    return changing.length === 0 ? worked : worked + (await this.changes.countCompleted(changing));
  }

  private onHint(cells: readonly HintedCell[] | 'all'): void {
    if (cells !== 'all') return cells.forEach(({ target, partition }) => this.hint(target, partition));
    this.emptyPolls = 0;
    this.loop.wake();
  }

  /** Handles a wake-up hint: jobs were committed for this target and partition, so read them now. */
  hint(target: string, partition: number): void {
    const owned = this.leases.get(partition);
    const registered = this.targets.get(target);
    if (!owned || owned.lost || registered?.lane !== JobLane.fast) return;
    this.cellOf(owned, registered).hot = true;
    this.emptyPolls = 0;
    if (this.background) this.startRounds();
  }

  private async drain(): Promise<void> {
    let running = true;
    const ended = Promise.all([this.loop.stop(), this.waitForRounds()]).finally(() => (running = false));
    // Keep trying to store the remaining outcomes until the shutdown times out. The partition's next owner would treat
    // a missing outcome as unknown. Every wait below has a time limit, because a poll, a batch or a write may hang for
    // a minute.
    while (!this.shutdownTimedOut) {
      const before = running; // a batch that ends during this iteration may leave a new unwritten outcome
      const wait = new Promise<void>((resolve) => void this.clock.after(this.config.fast_lane.error_poll_ms, resolve));
      await Promise.race([this.flushAllOutcomes(), wait]);
      const written = this.locked.jobs.size === 0 && ![...this.queue].some((cell) => cell.unwritten);
      if (written && !before) return;
      if (running) await Promise.race([ended, wait]);
      else if (!written) await wait;
    }
    await ended;
  }

  private async waitForRounds(): Promise<void> {
    while (this.active.size > 0) await Promise.all(this.active);
  }

  private async poll(): Promise<number> {
    const found = await this.coldCheck();
    this.emptyPolls = found || this.hotCells().length > 0 ? 0 : this.emptyPolls + 1;
    this.startRounds();
    const { idle_poll_ms, error_poll_ms } = this.config.fast_lane;
    const idle = idleDelayMs(Math.max(0, this.emptyPolls - 1), idle_poll_ms);
    if (this.locked.jobs.size > 0) return Math.min(idle, error_poll_ms);
    return Math.min(idle, this.pause.nextProbeMs(JobLane.fast) ?? idle);
  }

  /**
   * Queries the database for target-partition pairs that have new due jobs, and sets their `hot` flag. Skips a paused
   * target unless its circuit-breaker probe is due.
   */
  private async coldCheck(): Promise<boolean> {
    if (this.locked.jobs.size > 0) void this.locked.retryAll();
    await this.dropLostCells();
    const open = this.targets.inLane(JobLane.fast).filter((target) => this.pause.peek(target.name) !== 'blocked');
    let foundAny = false;
    // The query returns a limited number of jobs. The backlog of one target in one partition can fill the result and
    // hide other due jobs. So repeat the query, without the pairs already found, until the result is not full.
    //
    // The query also returns jobs that will be due soon. If the result is full and holds only such jobs, query again
    // for due jobs only. In that case also poll again soon, because the result may have missed the job that is due
    // next.
    const { idle_poll_ms } = this.config.fast_lane;
    for (let ahead_ms = idle_poll_ms.at(-1)!, again = true; again;) {
      again = false;
      let pollSoon = false;
      for (const group of this.coldGroups(open)) {
        const { found, full } = await this.findWork(group, ahead_ms);
        foundAny ||= found;
        again ||= full && (found || ahead_ms > 0);
        pollSoon ||= full && !found && ahead_ms > 0;
      }
      if (!pollSoon) continue;
      ahead_ms = 0;
      this.loop.wakeIn(idle_poll_ms[0]!);
    }
    return foundAny;
  }

  private async findWork(group: ColdGroup, ahead_ms: number): Promise<{ found: boolean; full: boolean }> {
    const limit = this.config.fast_lane.cold_check_limit;
    const now = this.clock.now();
    const { found, full, next } = await findCellsWithWork(this.collections, group, now, limit, ahead_ms);
    if (next) this.pollAgainAt(next);
    let foundNew = false;
    for (const { target, partition } of found) {
      const owned = this.leases.get(partition);
      const registered = this.targets.get(target);
      if (!owned || !registered) continue;
      this.cellOf(owned, registered).hot = true;
      foundNew = true;
    }
    return { found: foundNew, full };
  }

  /** Wakes the polling loop when the next job is due, because the normal poll interval may end later. */
  private pollAgainAt(next: Date): void {
    this.loop.wakeIn(untilDueMs(next, this.clock.now()));
  }

  /**
   * Groups the targets that must be polled in the same partitions, so that each group needs only one query. There is
   * nearly always a single group.
   */
  private coldGroups(targets: readonly RegisteredTarget[]): ColdGroup[] {
    const readable = this.leases.readable();
    const groups = new Map<string, ColdGroup>();
    for (const target of targets) {
      const cold = readable.filter((owned) => !this.cells.get(owned)?.get(target.name)?.hot);
      if (cold.length === 0) continue;
      const partitions = cold.map((owned) => owned.partition);
      const group = groups.get(partitions.join()) ?? { targets: [], partitions };
      group.targets.push(target.name);
      groups.set(partitions.join(), group);
    }
    return [...groups.values()];
  }

  private hotCells(): Cell[] {
    return [...this.queue].filter((cell) => cell.hot);
  }

  /**
   * Starts work on the target-partition pairs that may have due jobs, in round-robin order. Skips a pair if its target
   * has reached its concurrency limit.
   */
  private startRounds(): void {
    for (const cell of this.hotCells()) {
      if (this.stopping) return;
      const { name, concurrency } = cell.target;
      if (cell.running || (!cell.unwritten && (this.pause.peek(name) === 'blocked' || this.rounds.mustWait(cell))))
        continue;
      if (!cell.unwritten && (this.runningByTarget.get(name) ?? 0) >= Math.min(concurrency, this.pause.allowance(name)))
        continue;
      void this.inOwnContext(() => this.runRound(cell)).then((result) => {
        this.moveToEndOfQueue(cell);
        if (result !== 'stopped') this.startRounds();
      });
    }
  }

  private moveToEndOfQueue(cell: Cell): void {
    if (this.queue.delete(cell)) this.queue.add(cell);
  }

  private runRound(cell: Cell): Promise<RoundResult> {
    const run = this.tryRound(cell).then(async (result) => {
      // Store any change to the target's pause state. This run no longer counts toward the concurrency limit, so other
      // jobs do not wait for the write. A graceful shutdown still waits for it.
      await this.pause.flush(cell.target.name);
      if (cell.owned.releasing) await this.releaseIdlePartitions();
      return result;
    });
    this.active.add(run);
    return run.finally(() => this.active.delete(run));
  }

  /**
   * Releases the idle partitions that this pod is giving up, so that other pods can take them without delay. After an
   * error, the next heartbeat retries.
   */
  private releaseIdlePartitions(): Promise<void> {
    return this.leases
      .releaseFlagged()
      .catch((error: unknown) => this.events.emit({ type: 'loop_failed', loop: 'fast_lane', error }));
  }

  /**
   * Reads and runs one page of jobs for one target in one partition. Never throws. After an error, the next poll
   * retries.
   */
  private async tryRound(cell: Cell): Promise<RoundResult> {
    const { name } = cell.target;
    if (cell.owned.lost || cell.running) return 'stopped';
    if (cell.unwritten) return this.flushOutcome(cell);
    // Set `running` before the `await` below, which may query the database. Otherwise a second call could start the
    // same target and partition in the meantime.
    cell.running = true;
    cell.owned.running++;
    this.runningByTarget.set(name, (this.runningByTarget.get(name) ?? 0) + 1);
    let probe: Probe | undefined;
    let result: RoundResult = 'stopped';
    try {
      const gate = await this.pause.pass(name);
      if (gate === 'blocked') return 'stopped';
      if (gate === 'probe') probe = this.pause.heldProbe(name);
      // Clear the flag before reading the jobs, not afterwards. A wake-up hint may set it again while the jobs run, and
      // that hint must not be lost.
      cell.hot = false;
      result = await this.rounds.run(cell, { probe, stopping: () => this.stopping });
      if (result !== 'empty') cell.hot = true;
      else if (cell.nextDueAt) this.pollAgainAt(cell.nextDueAt);
    } catch (error) {
      cell.hot = true;
      this.events.emit({ type: 'round_failed', ...cell.id, error });
    } finally {
      if (probe) this.pause.releaseProbe(name, probe);
      cell.running = false;
      cell.owned.running--;
      this.runningByTarget.set(name, this.runningByTarget.get(name)! - 1);
    }
    return result;
  }

  /**
   * Tries again to store a batch's outcome, even if the target is paused. A pause can last for days, and the outcome
   * would be lost if the pod crashed in that time. This sends no job, so it does not count toward the concurrency
   * limit.
   */
  private async flushOutcome(cell: Cell): Promise<RoundResult> {
    cell.running = true;
    cell.owned.running++;
    try {
      await this.rounds.flushOutcome(cell);
      return 'again';
    } catch (error) {
      this.events.emit({ type: 'round_failed', ...cell.id, error });
      return 'stopped';
    } finally {
      cell.running = false;
      cell.owned.running--;
    }
  }

  private cellOf(owned: OwnedPartition, target: RegisteredTarget): Cell {
    const cells = this.cells.get(owned) ?? new Map<string, Cell>();
    this.cells.set(owned, cells);
    const cell = cells.get(target.name) ?? new Cell(target, owned, this.config.fast_lane.batch_size);
    cells.set(target.name, cell);
    this.queue.add(cell);
    return cell;
  }

  /**
   * Cleans up after lost leases: stores the remaining outcomes, then drops the in-memory state. After an error, the
   * next poll retries.
   *
   * This pod may have acquired such a partition again. Its in-flight jobs can be recovered only after these outcomes
   * are stored, so this method then starts the recovery.
   */
  private async dropLostCells(): Promise<void> {
    const ended = [...this.cells].filter(([owned]) => owned.lost && owned.running === 0);
    for (const [owned, cells] of ended) {
      for (const cell of cells.values()) await this.flushOutcomeIfIdle(cell);
      if (owned.unwrittenOutcomes > 0) continue;
      for (const cell of cells.values()) this.queue.delete(cell);
      this.cells.delete(owned);
    }
    if (ended.length > 0) await this.leases.recoverAcquired();
  }

  /** Tries again to store all outcomes that could not be written. The writes run concurrently. */
  private async flushAllOutcomes(): Promise<void> {
    await Promise.all([
      mapLimit([...this.queue], (cell) => this.flushOutcomeIfIdle(cell), WRITE_CONCURRENCY),
      this.locked.retryAll(),
    ]);
  }

  /** Tries again to store a batch's outcome. Does nothing if the run that will store it is still in progress. */
  private async flushOutcomeIfIdle(cell: Cell): Promise<void> {
    if (cell.unwritten && !cell.running) await this.flushOutcome(cell);
  }
}
