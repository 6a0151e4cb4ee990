/**
 * Finds the cells that have work and runs their rounds, in turn and up to each target's `concurrency` side by side.
 * cell_round.ts says what a round does, partition_lease.service.ts which partitions are ours.
 *
 * One query, the cold check, asks for all idle cells at once. Without hints, work is only found later.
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
import { Cell, type OwnedPartition } from './cell.js';
import { CellRound, type RoundEnd } from './cell_round.js';
import { LockedRows } from './locked_rows.js';
import { OpenChanges } from './open_changes.js';
import { PartitionLeaseService } from './partition_lease.service.js';
import { EngineLoops } from '../pod/engine_loops.js';
import { GIVE_UP_MS } from '../pod/shutdown.js';
import { TargetPause, type Probe } from '../gates/target_pause.js';
import { WakeUp } from '../wake_up/wake_up.service.js';

/** Cells that are not hot: each of these targets in each of these partitions. */
interface ColdGroup {
  readonly targets: string[];
  readonly partitions: number[];
}

@Injectable()
export class FastLaneWorker {
  private readonly cells = new Map<OwnedPartition, Map<string, Cell>>();
  /** The same cells: who has waited longest for a round comes first. */
  private readonly queue = new Set<Cell>();
  /** Rounds under way: a clean stop waits for them. */
  private readonly active = new Set<Promise<RoundEnd>>();
  private readonly runningOf = new Map<string, number>();
  readonly loop: RunLoop;
  private readonly subscriptions: readonly (() => void)[];
  /** A hint arrives in the async context of its sender: rounds must not join the sender's transaction or request. */
  private readonly inOwnContext = AsyncLocalStorage.snapshot();
  private emptyChecks = 0;
  private stopping = false;
  private givenUp = false;
  /** Hot cells run by themselves; otherwise only `runOnce` runs them. */
  private background = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(CellRound) private readonly rounds: CellRound,
    @Inject(LockedRows) private readonly locked: LockedRows,
    @Inject(OpenChanges) private readonly changes: OpenChanges,
    @Inject(WakeUp) wakeUp: WakeUp,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.loop = loops.open('fast_lane', config.fast_lane.error_poll_ms, () => this.check());
    this.subscriptions = [
      wakeUp.hinted.fast.on((cells) => this.hinted(cells)),
      locked.freed.on(({ target, partition }) => this.hint(target, partition)),
      leases.taken.on(() => this.loop.wake()),
      pause.resumed.on(() => this.loop.wake()),
      pause.widened.on(() => void (this.background && this.pump())),
    ];
  }

  start(): void {
    this.background = true;
    this.loop.start();
  }

  /**
   * Starts nothing more and waits, up to `graceMs`, until all handlers have ended and their outcomes are written. Then
   * tells the remaining handlers to give up. True when all ended in time. Rows whose handler still runs stay marked,
   * and their partition is not given back: the next owner judges them.
   */
  async stop(graceMs: number): Promise<boolean> {
    this.stopping = true;
    for (const unsubscribe of this.subscriptions) unsubscribe();
    const drained = this.drain();
    if (await settlesWithin(this.clock, graceMs, drained)) return true;
    this.rounds.callOff('the pod stops');
    await settlesWithin(this.clock, GIVE_UP_MS, drained);
    this.givenUp = true;
    return false;
  }

  /**
   * For tests: one cold check, then one round of every hot cell. Returns how many rounds found work, and how many open changes
   * of rows have ended: their keys may go on.
   */
  async runOnce(): Promise<number> {
    await this.coldCheck();
    const before = this.background;
    this.background = false;
    let worked = 0;
    for (const cell of this.hotCells()) {
      if (!cell.kept && this.pause.look(cell.target.name) === 'closed') continue;
      if ((await this.round(cell)) === 'again') worked++;
      this.toEndOfQueue(cell);
    }
    this.background = before;
    await this.pause.written(); // until then, no cell is given the permit to probe
    const changing = this.leases.readable().filter(({ changes }) => changes.size > 0);
    return changing.length === 0 ? worked : worked + (await this.changes.ended(changing));
  }

  private hinted(cells: readonly HintedCell[] | 'all'): void {
    if (cells !== 'all') return cells.forEach(({ target, partition }) => this.hint(target, partition));
    this.emptyChecks = 0;
    this.loop.wake();
  }

  /** Rows were committed for this cell: read it now. */
  hint(target: string, partition: number): void {
    const owned = this.leases.get(partition);
    const known = this.targets.get(target);
    if (!owned || owned.lost || known?.lane !== JobLane.fast) return;
    this.cellOf(owned, known).hot = true;
    this.emptyChecks = 0;
    if (this.background) this.pump();
  }

  private async drain(): Promise<void> {
    let running = true;
    const ended = Promise.all([this.loop.stop(), this.roundsEnd()]).finally(() => (running = false));
    // Try until the pod gives up: the next owner judges rows without a written outcome as if nobody knew their end. Wait for
    // nothing meanwhile: the check, a round or one of the writes may hang for a minute.
    while (!this.givenUp) {
      const before = running; // a round that ends meanwhile may keep an outcome as well
      const wait = new Promise<void>((resolve) => void this.clock.after(this.config.fast_lane.error_poll_ms, resolve));
      await Promise.race([this.writeKeptOutcomes(), wait]);
      const written = this.locked.rows.size === 0 && ![...this.queue].some((cell) => cell.kept);
      if (written && !before) return;
      if (running) await Promise.race([ended, wait]);
      else if (!written) await wait;
    }
    await ended;
  }

  private async roundsEnd(): Promise<void> {
    while (this.active.size > 0) await Promise.all(this.active);
  }

  private async check(): Promise<number> {
    const found = await this.coldCheck();
    this.emptyChecks = found || this.hotCells().length > 0 ? 0 : this.emptyChecks + 1;
    this.pump();
    const { idle_poll_ms, error_poll_ms } = this.config.fast_lane;
    const idle = idleDelayMs(Math.max(0, this.emptyChecks - 1), idle_poll_ms);
    if (this.locked.rows.size > 0) return Math.min(idle, error_poll_ms);
    return Math.min(idle, this.pause.nextProbeMs(JobLane.fast) ?? idle);
  }

  /** Makes cells with due rows hot. Leaves out paused targets, unless their probe is due. */
  private async coldCheck(): Promise<boolean> {
    if (this.locked.rows.size > 0) void this.locked.again();
    await this.endLostCells();
    const open = this.targets.inLane(JobLane.fast).filter((target) => this.pause.look(target.name) !== 'closed');
    let any = false;
    // A cell with many rows can fill the whole answer and hide other cells. Hot cells are left out of the next query, so
    // ask again until nothing is hidden. Rows that are not yet due make no cell hot: where they fill the answer, ask without
    // them, and look again soon, because they may hide one that comes due before them.
    const { idle_poll_ms } = this.config.fast_lane;
    for (let ahead_ms = idle_poll_ms.at(-1)!, again = true; again;) {
      again = false;
      let soon = false;
      for (const group of this.coldGroups(open)) {
        const { found, full } = await this.findWork(group, ahead_ms);
        any ||= found;
        again ||= full && (found || ahead_ms > 0);
        soon ||= full && !found && ahead_ms > 0;
      }
      if (!soon) continue;
      ahead_ms = 0;
      this.loop.wakeIn(idle_poll_ms[0]!);
    }
    return any;
  }

  private async findWork(group: ColdGroup, ahead_ms: number): Promise<{ found: boolean; full: boolean }> {
    const limit = this.config.fast_lane.cold_check_limit;
    const now = this.clock.now();
    const { found, full, next } = await findCellsWithWork(this.collections, group, now, limit, ahead_ms);
    if (next) this.lookAgainAt(next);
    let fresh = false;
    for (const { target, partition } of found) {
      const owned = this.leases.get(partition);
      const known = this.targets.get(target);
      if (!owned || !known) continue;
      this.cellOf(owned, known).hot = true;
      fresh = true;
    }
    return { found: fresh, full };
  }

  /** The loop may be about to wait for longer than that. */
  private lookAgainAt(next: Date): void {
    this.loop.wakeIn(untilDueMs(next, this.clock.now()));
  }

  /** Groups the cold cells so that few queries cover them: nearly always one group. */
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

  /** Starts rounds of hot cells while their target has a free place. Cells take turns. */
  private pump(): void {
    for (const cell of this.hotCells()) {
      if (this.stopping) return;
      const { name, concurrency } = cell.target;
      if (cell.running || (!cell.kept && (this.pause.look(name) === 'closed' || this.rounds.mustWait(cell)))) continue;
      if (!cell.kept && (this.runningOf.get(name) ?? 0) >= Math.min(concurrency, this.pause.allowance(name))) continue;
      void this.inOwnContext(() => this.round(cell)).then((end) => {
        this.toEndOfQueue(cell);
        if (end !== 'stopped') this.pump();
      });
    }
  }

  private toEndOfQueue(cell: Cell): void {
    if (this.queue.delete(cell)) this.queue.add(cell);
  }

  private round(cell: Cell): Promise<RoundEnd> {
    const run = this.guardedRound(cell).then(async (end) => {
      // The cell has freed its place by now, so other cells do not wait for this write. A clean stop does, because the
      // round is still in `active`.
      await this.pause.written(cell.target.name);
      if (cell.owned.releasing) await this.giveBack();
      return end;
    });
    this.active.add(run);
    return run.finally(() => this.active.delete(run));
  }

  /** Gives idle partitions back at once: other pods wait for them. After an error the next heartbeat tries again. */
  private giveBack(): Promise<void> {
    return this.leases
      .releaseDry()
      .catch((error: unknown) => this.events.emit({ type: 'loop_failed', loop: 'fast_lane', error }));
  }

  /** One round; never throws. A cell stays hot after an error and is tried again with the next check. */
  private async guardedRound(cell: Cell): Promise<RoundEnd> {
    const { name } = cell.target;
    if (cell.owned.lost || cell.running) return 'stopped';
    if (cell.kept) return this.writeKept(cell);
    // Set before `pause.pass`, which may have to ask the database: nobody else may start this cell meanwhile.
    cell.running = true;
    cell.owned.running++;
    this.runningOf.set(name, (this.runningOf.get(name) ?? 0) + 1);
    let probe: Probe | undefined;
    let end: RoundEnd = 'stopped';
    try {
      const gate = await this.pause.pass(name);
      if (gate === 'closed') return 'stopped';
      if (gate === 'probe') probe = this.pause.heldProbe(name);
      // Cleared before the round: a hint that arrives meanwhile keeps the cell hot, even if this round finds nothing.
      cell.hot = false;
      end = await this.rounds.run(cell, { probe, stopping: () => this.stopping });
      if (end !== 'empty') cell.hot = true;
      else if (cell.next) this.lookAgainAt(cell.next);
    } catch (error) {
      cell.hot = true;
      this.events.emit({ type: 'round_failed', ...cell.id, error });
    } finally {
      if (probe) this.pause.unused(name, probe);
      cell.running = false;
      cell.owned.running--;
      this.runningOf.set(name, this.runningOf.get(name)! - 1);
    }
    return end;
  }

  /**
   * Writes a kept outcome even while its target is paused: a pause may last for days, and if this pod died in it, the
   * next owner would judge the rows without knowing their end. Takes no place of the target, because nothing is sent.
   */
  private async writeKept(cell: Cell): Promise<RoundEnd> {
    cell.running = true;
    cell.owned.running++;
    try {
      await this.rounds.writeKept(cell);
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
   * Writes what the cells of ended terms still know, and forgets them; after an error the next check tries again. If this
   * pod has taken such a partition again, it could not judge its marks before.
   */
  private async endLostCells(): Promise<void> {
    const ended = [...this.cells].filter(([owned]) => owned.lost && owned.running === 0);
    for (const [owned, cells] of ended) {
      for (const cell of cells.values()) await this.writeIfKept(cell);
      if (owned.kept > 0) continue;
      for (const cell of cells.values()) this.queue.delete(cell);
      this.cells.delete(owned);
    }
    if (ended.length > 0) await this.leases.judgeTaken();
  }

  /** Tries to write every unwritten outcome, side by side. */
  private async writeKeptOutcomes(): Promise<void> {
    await Promise.all([
      mapLimit([...this.queue], (cell) => this.writeIfKept(cell), WRITE_CONCURRENCY),
      this.locked.again(),
    ]);
  }

  /** Does nothing while somebody else writes it. */
  private async writeIfKept(cell: Cell): Promise<void> {
    if (cell.kept && !cell.running) await this.writeKept(cell);
  }
}
