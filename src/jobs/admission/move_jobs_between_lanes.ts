/**
 * Moves a target's waiting jobs to the other lane after a deploy has changed the target's `lane` option.
 *
 * The jobs move only when no live pod uses the old lane for the target. In a rolling deploy, they move after the last
 * old pod has stopped. If an old pod boots late, it sees the new pods and does not move the jobs back. A rollback works
 * like any other lane change.
 *
 * This pod starts no job of the target until the move is done, so that newer jobs cannot overtake older ones. The move
 * does not wait for jobs that another transaction has locked. If the pod crashes, the next pod moves the rest.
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
import { EngineLoops } from '../pod/background_loop_registry.js';
import { Presence } from '../pod/pod_registration.js';
import {
  HOST_COLLECTIONS,
  JOBS_COLLECTIONS,
  type HostCollections,
  type JobsCollections,
} from '../store/collections.js';
import { knownTargets } from '../store/health.store.js';
import type { CellId } from '../store/fast_lane.store.js';
import * as store from '../store/move_jobs_between_lanes.store.js';
import { readMarkers } from '../store/block_jobs_being_updated.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { JobChangeCoordinator } from './block_jobs_being_updated.js';
import { TargetPause } from './target_pause.js';

/**
 * How often to look for jobs in the wrong lane. This is only a fallback, because the health check also looks for such
 * jobs every minute.
 */
const POLL_INTERVAL_MS = 3_600_000;
const ERROR_DELAY_MS = 1_000;
/** Number of jobs moved per command or transaction. */
const SLICE_SIZE = 500;
/** How long a transaction that moves jobs to the long lane is retried after write conflicts. */
const CONFLICT_RETRY = { conflicts_ms: 1_000 } as const;
/**
 * Maximum number of locked jobs that a move to the fast lane may leave for later. Each needs an entry on its partition
 * document. With more locked jobs, the whole target stays blocked and the move is retried.
 */
const MAX_LOCKED_JOBS = 100;
/**
 * How long the boot waits for jobs to move to their new lane. After that the boot continues, and only the targets whose
 * jobs are still moving stay blocked.
 */
const BOOT_WAIT_MS = 5_000;

/** A target, and the lane that its jobs must leave. */
interface Move {
  readonly target: string;
  readonly lane: JobLane;
}

@Injectable()
export class LaneChange {
  private readonly loop: RunLoop;
  private moving: Promise<void> | undefined;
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
    @Inject(JobChangeCoordinator) private readonly changes: JobChangeCoordinator,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.loop = loops.open('lane_change', ERROR_DELAY_MS, async () => {
      await this.moveMisplacedJobs();
      return POLL_INTERVAL_MS;
    });
  }

  /** Moves the jobs that are in the wrong lane. Must be called before the lane workers start. */
  async atBoot(): Promise<void> {
    const first = this.moveMisplacedJobs().catch((error: unknown) =>
      this.events.emit({ type: 'loop_failed', loop: 'lane_change', error }),
    );
    await settlesWithin(this.clock, BOOT_WAIT_MS, first);
  }

  start(): void {
    this.loop.start();
  }

  /** Starts moving jobs now. Called when jobs were found in a lane that their target no longer uses. */
  wake(): void {
    this.loop.wake();
  }

  async stop(): Promise<void> {
    this.stopping = true;
    await this.loop.stop();
  }

  /** Finds the jobs that are in the wrong lane and moves them. Costs two queries if there are none. */
  moveMisplacedJobs(): Promise<void> {
    this.moving ??= this.moveAll().finally(() => (this.moving = undefined));
    return this.moving;
  }

  private async moveAll(): Promise<void> {
    const moves = await this.findMoves();
    // Block all affected targets first, so that none of them starts jobs while another target's jobs are being moved.
    this.pause.blockLocally(moves.map(({ target }) => target));
    let locked: unknown;
    for (const move of moves) {
      try {
        await this.move(move);
      } catch (error) {
        if (!isLocked(error)) throw error;
        locked = error; // this target stays blocked and is retried after the others
        continue;
      }
      if (this.stopping) return;
      this.pause.unblockLocally(move.target);
    }
    if (locked) throw locked;
  }

  private async findMoves(): Promise<Move[]> {
    const misplaced = [...(await this.findMisplacedIn(JobLane.fast)), ...(await this.findMisplacedIn(JobLane.long))];
    if (misplaced.length === 0) return [];
    const now = this.clock.now();
    await this.presence.announce(this.targets.all(), now);
    const known = await knownTargets(this.collections, new Date(now.getTime() - this.config.lease.worker_ttl_ms));
    return known ? misplaced.filter(({ target, lane }) => !known.get(target)?.has(lane)) : [];
  }

  /** Returns the targets that have waiting jobs in `lane` but are now registered in the other lane. */
  private async findMisplacedIn(lane: JobLane): Promise<Move[]> {
    const otherLane = lane === JobLane.fast ? JobLane.long : JobLane.fast;
    const names = this.targets.inLane(otherLane).map(({ name }) => name);
    return (await store.findWaitingIn(this.collections, lane, names)).map((target) => ({ target, lane }));
  }

  private async move({ target, lane }: Move): Promise<void> {
    const count = lane === JobLane.long ? await this.moveToFastLane(target) : await this.moveToLongLane(target);
    if (count > 0) this.events.emit({ type: 'lane_changed', target, left: lane, rows: count });
  }

  /**
   * Moves the target's waiting jobs to the fast lane, and returns how many were moved. If another transaction has
   * locked a job, that job is moved later. Until then, the other jobs of its ordering key wait.
   */
  private async moveToFastLane(target: string): Promise<number> {
    let count = 0;
    let found = SLICE_SIZE;
    const lockedIds: Types.ObjectId[] = [];
    while (found === SLICE_SIZE && !this.stopping) {
      const slice = await store.moveSliceToFastLane(this.collections, target, { limit: SLICE_SIZE, except: lockedIds });
      found = slice.found;
      count += found - slice.locked.length;
      lockedIds.push(...slice.locked);
      if (lockedIds.length > MAX_LOCKED_JOBS) throw new RowLockedError(`${lockedIds.length} jobs of ${target}`);
    }
    if (lockedIds.length > 0)
      await this.changes.announceIncoming(await store.readOrderingFields(this.collections, lockedIds));
    return count;
  }

  /**
   * Moves the target's waiting jobs to the long lane, and returns how many were moved. If another transaction has
   * locked a job, that job is moved after the next health check. The long lane is unordered, so no other job has to
   * wait.
   */
  private async moveToLongLane(target: string): Promise<number> {
    let count = 0;
    let from = 0;
    const lockedIds: Types.ObjectId[] = [];
    while (!this.stopping) {
      const partition = await store.findPartitionToLeave(this.host, target, from);
      if (partition === undefined) break;
      const cell = { target, partition };
      const slice = { ...cell, limit: SLICE_SIZE, except: [...lockedIds, ...(await this.readInflightIds(cell))] };
      try {
        const { found, moved } = await this.moveSlice(slice);
        count += moved;
        from = found < SLICE_SIZE ? partition + 1 : partition;
      } catch (error) {
        const locked = isLocked(error) ? await store.findLocked(this.collections, slice) : [];
        if (locked.length === 0) throw error;
        lockedIds.push(...locked); // try again without the locked jobs
      }
    }
    return count;
  }

  /**
   * Moves a limited number of a partition's jobs to the long lane, in one transaction.
   *
   * The partition's owner may have stalled after it read these jobs, and may try to send them when it resumes. The
   * protocol in block_jobs_being_updated.ts prevents that, and locks only the moved jobs.
   *
   * Jobs that are marked as in flight may be running. They stay in the fast lane until their outcome is stored or a new
   * owner recovers them.
   */
  private moveSlice(slice: store.Slice): Promise<{ found: number; moved: number }> {
    return this.host.inTransaction(async (tx) => {
      const jobs = await store.moveSliceToLongLane(tx.session, this.host, slice);
      if (jobs.length === 0) return { found: 0, moved: 0 };
      await this.changes.announceLeaving(tx, { partition: slice.partition, ...jobs[0]! });
      // The partition's owner may have marked some of these jobs as in flight since the last check. Return those jobs
      // to the fast lane. The call above stops the owner from marking any more.
      const marked = await this.readInflightIds(slice);
      const late = jobs.filter(({ _id }) => marked.some((id) => id.equals(_id)));
      if (late.length > 0) await store.revertToFastLane(tx.session, this.host, late);
      return { found: jobs.length, moved: jobs.length - late.length };
    }, CONFLICT_RETRY);
  }

  private async readInflightIds({ target, partition }: CellId): Promise<Types.ObjectId[]> {
    const markers = await readMarkers(this.collections, [partition]);
    return markers.filter((marker) => marker.target === target).flatMap(({ ids }) => ids);
  }
}
