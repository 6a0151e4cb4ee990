/**
 * The lane is the target's, not the row's: when a deploy moves a target into the other lane, its waiting rows follow.
 *
 * They follow once no live pod runs the target in their lane any more. During a rolling deploy the old pods still do, and
 * an old pod that boots late finds the new ones alive: it moves nothing back. A rollback is a change like any other.
 *
 * The target starts nothing on this pod until its rows are there, so that newer ones do not overtake them. It does not wait
 * for those that somebody else's transaction holds. If the pod dies half way, the next one finds what is left.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import { RowLockedError, isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane } from '../jobs.types.js';
import { EngineLoops } from '../pod/engine_loops.js';
import { Presence } from '../pod/presence.js';
import {
  HOST_COLLECTIONS,
  JOBS_COLLECTIONS,
  type HostCollections,
  type JobsCollections,
} from '../store/collections.js';
import { knownTargets } from '../store/health.store.js';
import type { CellId } from '../store/fast_lane.store.js';
import * as store from '../store/lane_change.store.js';
import { readMarks } from '../store/row_change.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { RowChanges } from './row_changes.js';
import { TargetPause } from './target_pause.js';

/** The health check sees every minute what waits in which lane, and calls `look`: an idle pod sends nothing for it. */
const LOOK_MS = 3_600_000;
const ERROR_MS = 1_000;
/** Rows of one command or transaction. */
const SLICE_ROWS = 500;
/** How long such a transaction tries again against others that write the same rows. */
const CONFLICTS = { conflicts_ms: 1_000 } as const;
/** Each stands on its partition's row for as long as it is held. Where there are more, their target waits. */
const MOST_HELD = 100;
/** How long a boot waits for the rows. After that only their targets wait. */
const BOOT_MS = 5_000;

/** The target's rows have to leave this lane. */
interface Move {
  readonly target: string;
  readonly lane: JobLane;
}

@Injectable()
export class LaneChange {
  private readonly loop: RunLoop;
  private following: Promise<void> | undefined;
  private stopping = false;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(HOST_COLLECTIONS) private readonly host: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(Presence) private readonly presence: Presence,
    @Inject(RowChanges) private readonly changes: RowChanges,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.loop = loops.open('lane_change', ERROR_MS, async () => {
      await this.follow();
      return LOOK_MS;
    });
  }

  /** Call it before the lanes start. */
  async atBoot(): Promise<void> {
    const first = this.follow().catch((error: unknown) =>
      this.events.emit({ type: 'loop_failed', loop: 'lane_change', error }),
    );
    await settlesWithin(this.clock, BOOT_MS, first);
  }

  start(): void {
    this.loop.start();
  }

  /** Rows were seen in a lane that their target has left. */
  look(): void {
    this.loop.wake();
  }

  async stop(): Promise<void> {
    this.stopping = true;
    await this.loop.stop();
  }

  /** One look, and the moves that it finds to be due. Two queries while no row waits in the wrong lane. */
  follow(): Promise<void> {
    this.following ??= this.moveAll().finally(() => (this.following = undefined));
    return this.following;
  }

  private async moveAll(): Promise<void> {
    const moves = await this.due();
    // All at once, before the first move: a large backlog of one target must not let another one start too early.
    this.pause.closeHere(moves.map(({ target }) => target));
    let locked: unknown;
    for (const move of moves) {
      try {
        await this.move(move);
      } catch (error) {
        if (!isLocked(error)) throw error;
        locked = error; // this target stays closed, and is tried again after the others had their turn
        continue;
      }
      if (this.stopping) return;
      this.pause.openHere(move.target);
    }
    if (locked) throw locked;
  }

  private async due(): Promise<Move[]> {
    const left = [...(await this.leftIn(JobLane.fast)), ...(await this.leftIn(JobLane.long))];
    if (left.length === 0) return [];
    const now = this.clock.now();
    await this.presence.tell(this.targets.all(), now);
    const known = await knownTargets(this.collections, new Date(now.getTime() - this.config.lease.worker_ttl_ms));
    return known ? left.filter(({ target, lane }) => !known.get(target)?.has(lane)) : [];
  }

  /** Targets with rows in this lane that are in the other one now. */
  private async leftIn(lane: JobLane): Promise<Move[]> {
    const now = lane === JobLane.fast ? JobLane.long : JobLane.fast;
    const names = this.targets.inLane(now).map(({ name }) => name);
    return (await store.findWaitingIn(this.collections, lane, names)).map((target) => ({ target, lane }));
  }

  private async move({ target, lane }: Move): Promise<void> {
    const rows = lane === JobLane.long ? await this.outOfLongLane(target) : await this.outOfFastLane(target);
    if (rows > 0) this.events.emit({ type: 'lane_changed', target, left: lane, rows });
  }

  /** A row that is held comes later, and its key waits for it. */
  private async outOfLongLane(target: string): Promise<number> {
    let rows = 0;
    let found = SLICE_ROWS;
    const held: Types.ObjectId[] = [];
    while (found === SLICE_ROWS && !this.stopping) {
      const slice = await store.toFastLane(this.collections, target, { limit: SLICE_ROWS, except: held });
      found = slice.found;
      rows += found - slice.locked.length;
      held.push(...slice.locked);
      if (held.length > MOST_HELD) throw new RowLockedError(`${held.length} jobs of ${target}`);
    }
    if (held.length > 0) await this.changes.announceComing(await store.readPlaces(this.collections, held));
    return rows;
  }

  /** A row that is held follows when the health check has seen it: the long lane promises no order. */
  private async outOfFastLane(target: string): Promise<number> {
    let rows = 0;
    let from = 0;
    const held: Types.ObjectId[] = [];
    while (!this.stopping) {
      const partition = await store.findPartitionToLeave(this.host, target, from);
      if (partition === undefined) break;
      const cell = { target, partition };
      const slice = { ...cell, limit: SLICE_ROWS, except: [...held, ...(await this.marked(cell))] };
      try {
        const { found, moved } = await this.takeOut(slice);
        rows += moved;
        from = found < SLICE_ROWS ? partition + 1 : partition;
      } catch (error) {
        const locked = isLocked(error) ? await store.findLocked(this.collections, slice) : [];
        if (locked.length === 0) throw error;
        held.push(...locked); // the next slice goes without them
      }
    }
    return rows;
  }

  /**
   * A pod that stalled may wake up as the partition's owner, and go on with a page that it has read. So the rows leave as an
   * admin's change does (row_changes.ts): nothing but they is locked. Those in a mark may be on their way: they stay until
   * their outcome or a takeover has ended the mark.
   */
  private takeOut(slice: store.Slice): Promise<{ found: number; moved: number }> {
    return this.host.inTransaction(async (tx) => {
      const rows = await store.toLongLane(tx.session, this.host, slice);
      if (rows.length === 0) return { found: 0, moved: 0 };
      await this.changes.announceLeaving(tx, { partition: slice.partition, ...rows[0]! });
      // Marked after the first look: from the announcement on, none can be.
      const marked = await this.marked(slice);
      const late = rows.filter(({ _id }) => marked.some((id) => id.equals(_id)));
      if (late.length > 0) await store.backToFastLane(tx.session, this.host, late);
      return { found: rows.length, moved: rows.length - late.length };
    }, CONFLICTS);
  }

  private async marked({ target, partition }: CellId): Promise<Types.ObjectId[]> {
    const marks = await readMarks(this.collections, [partition]);
    return marks.filter((mark) => mark.target === target).flatMap(({ ids }) => ids);
  }
}
