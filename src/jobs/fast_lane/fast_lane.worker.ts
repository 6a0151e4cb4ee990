/**
 * Finds the cells that have due jobs and runs them round-robin, up to each target's `concurrency`. A cell is one target
 * in one partition. It is hot if it is known to have work, and cold otherwise. A round is one turn of a cell: it reads
 * one page of jobs and runs them (see batch_runner.ts).
 *
 * One polling query covers all cold cells, so a lost wake-up hint only delays a job. See partition_lease.service.ts for
 * which partitions this pod owns.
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
import { PendingJobChanges } from './uncommitted_job_updates.js';
import { PartitionLeaseService } from './partition_lease.service.js';
import { EngineLoops } from '../pod/background_loops.js';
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
  /** All cells (one target in one partition) in round-robin order. The cell that has waited longest comes first. */
  private readonly queue = new Set<Cell>();
  /** The rounds in progress, each of which reads and runs one page of jobs. A graceful shutdown waits for them. */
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
   * For tests: polls once, then runs one page of jobs for every cell (one target in one partition) that has work.
   * Returns the number of cells that found work, plus the number of pending job changes (such as cancels) that
   * completed and unblocked their ordering keys.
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
    // Retry failed outcome writes until the shutdown times out, because the partition's next owner treats an unwritten
    // outcome as unknown. Every wait here has a time limit, because a poll, a running batch or a write may hang for a
    // minute.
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
   * Polls the idle cells (one target in one partition) and flags those with due jobs as `hot`. Skips a paused target
   * unless its circuit-breaker probe is due.
   */
  private async coldCheck(): Promise<boolean> {
    if (this.locked.jobs.size > 0) void this.locked.retryAll();
    await this.dropLostCells();
    const open = this.targets.inLane(JobLane.fast).filter((target) => this.pause.peek(target.name) !== 'blocked');
    let foundAny = false;
    // The query result has a size limit. One cell (one target in one partition) with a large backlog can fill it and
    // hide other cells. The next query excludes the cells already found, so repeat until the result is not full.
    //
    // The query also returns jobs that become due within `ahead_ms`. If only such jobs fill the result, repeat the
    // query for due jobs only. Also poll again soon, because the result may have missed the job that becomes due next.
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
   * Groups the targets that are idle in the same partitions, so that one polling query covers each group. The result is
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
   * Starts processing the cells (one target in one partition) that have work, in round-robin order, while their target
   * has a free concurrency slot.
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
      // Store any change to the target's pause state. The concurrency slot is already free, so other jobs do not wait
      // for this write. A graceful shutdown does wait, because this promise is still in `active`.
      await this.pause.flush(cell.target.name);
      if (cell.owned.releasing) await this.releaseIdlePartitions();
      return result;
    });
    this.active.add(run);
    return run.finally(() => this.active.delete(run));
  }

  /**
   * Releases the idle partitions that this pod is giving up, because other pods are waiting for them. After an error,
   * the next heartbeat retries.
   */
  private releaseIdlePartitions(): Promise<void> {
    return this.leases
      .releaseFlagged()
      .catch((error: unknown) => this.events.emit({ type: 'loop_failed', loop: 'fast_lane', error }));
  }

  /**
   * Reads and runs one page of jobs for a cell (one target in one partition). Never throws. After an error, the next
   * poll retries the cell.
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
      // Clear `hot` before reading the jobs, so that a wake-up hint that arrives while they run is not lost.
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
   * Retries a failed outcome write, even if the target is paused. A pause can last for days, and a crash during it
   * would leave the outcome unknown to the next owner. Uses no concurrency slot, because nothing is sent.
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
   * Writes the remaining outcomes of partitions whose lease was lost, then drops their in-memory state. After an error,
   * the next poll retries. If this pod has acquired such a partition again, the recovery of its in-flight jobs has been
   * waiting for these writes, and starts now.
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

  /** Retries all failed outcome writes concurrently. */
  private async flushAllOutcomes(): Promise<void> {
    await Promise.all([
      mapLimit([...this.queue], (cell) => this.flushOutcomeIfIdle(cell), WRITE_CONCURRENCY),
      this.locked.retryAll(),
    ]);
  }

  /** Retries the failed outcome write of a cell (one target in one partition). A running cell does that itself. */
  private async flushOutcomeIfIdle(cell: Cell): Promise<void> {
    if (cell.unwritten && !cell.running) await this.flushOutcome(cell);
  }
}
