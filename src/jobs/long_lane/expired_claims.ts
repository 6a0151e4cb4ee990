/**
 * Finds RUNNING rows whose claim has run out, because their pod died or stalled, and makes them due again, or DEAD.
 *
 * The old pod may wake up, and other pods sweep as well. The sweep's fence names the claim, and that it has run out. So
 * whoever writes first wins: after a late renewal the sweep matches nothing, and after a sweep their writes match
 * nothing.
 *
 * Of a row whose target this pod does not know, it can only say that nobody runs it. Whether it may run again, and what
 * its `on_end` has to write, is known to the target's code, which may be back with the next deploy. So such a row stays
 * RUNNING until a pod that knows it sweeps, or an admin cancels it. But it no longer holds a place of its code.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { comesOfDatabaseAway } from '../../common/mongo/unavailable.js';
import { JobsEvents, rowRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { DeliveryMode } from '../jobs.types.js';
import { judgeExpired, judgeStopped } from '../policy/crashes.js';
import { CANCELLED } from '../policy/job_end.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { findExpired, freePlace } from '../store/long_lane.store.js';
import {
  abandonedRemoval,
  cancelledRemoval,
  reclaimOperation,
  type DeleteOne,
  type UpdateOne,
} from '../store/outcome_update.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { ClaimRenewal } from './claim_renewal.js';
import { EndedRows } from '../runs/ended_rows.js';
import { EngineLoops } from '../pod/engine_loops.js';
import { OutageGrace } from '../pod/outage_grace.js';
import { JobOutcome } from '../runs/outcome.service.js';

/** Most rows of one sweep. After a sweep that changed any, the next one follows at once. */
const SWEEP_LIMIT = 100;

@Injectable()
export class ExpiredClaims {
  readonly loop: RunLoop;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(JobOutcome) private readonly outcome: JobOutcome,
    @Inject(EndedRows) private readonly ended: EndedRows,
    @Inject(ClaimRenewal) private readonly keeper: ClaimRenewal,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(OutageGrace) private readonly outage: OutageGrace,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    const { sweep_ms, error_poll_ms } = config.long_lane;
    this.loop = loops.open('sweep', error_poll_ms, async () => ((await this.sweep()) > 0 ? 0 : sweep_ms));
  }

  /** One sweep; a single query when nothing has expired. Returns how many rows it changed. */
  async sweep(): Promise<number> {
    const now = this.clock.now();
    const found = await this.findExpired(now);
    // Rows that run on this pod are only late with their renewal: the claim keeper renews them or gives them up.
    const expired = found.filter((row) => !this.keeper.has(row._id.toHexString()));
    const known = (row: JobDoc): boolean => this.targets.get(row.target) !== undefined;
    // A pod that knows the target comes first: it has the `on_end` to tell.
    const forsaken = new Date(now.getTime() - this.config.long_lane.lease_ms);
    const cancelled = await this.removeCancelled(
      expired.filter((row) => row.cancel_requested && (known(row) || row.lease_until! <= forsaken)),
      now,
    );
    const left = expired.filter((row) => !row.cancel_requested);
    const { again, dead } = await this.reclaim(left.filter(known), now);
    if (again + dead + cancelled > 0) this.events.emit({ type: 'reclaimed', again, dead, cancelled });
    const freed = await this.freePlaces(
      left.filter((row) => !known(row)),
      now,
    );
    return again + dead + cancelled + freed;
  }

  private async findExpired(now: Date): Promise<JobDoc[]> {
    // In any lane: a target may have left the long lane while a row of it was running.
    const names = this.targets.all().map((target) => target.name);
    const started = this.clock.monotonic();
    try {
      const found = await findExpired(this.collections, names, now, SWEEP_LIMIT);
      this.outage.succeeded('sweep');
      const cutoff = this.outage.takeoverCutoff();
      return found.filter(({ lease_until }) => lease_until! <= cutoff);
    } catch (error) {
      if (comesOfDatabaseAway(error)) this.outage.failed('sweep', started);
      throw error;
    }
  }

  private async freePlaces(rows: readonly JobDoc[], now: Date): Promise<number> {
    let freed = 0;
    await this.each(rows, async (row) => {
      if (!(await freePlace(this.collections, row, { token: this.ids.token(), now }))) return;
      freed++;
      this.events.emit({ type: 'left_behind', row: rowRef(row) });
    });
    return freed;
  }

  private async removeCancelled(rows: readonly JobDoc[], now: Date): Promise<number> {
    let removed = 0;
    await this.each(rows, async (row) => {
      // Once this pod has claimed it to call `on_end`, the claim is no longer the one that ran out.
      const operation = (found: JobDoc): DeleteOne =>
        found === row ? abandonedRemoval(row, now) : cancelledRemoval(found);
      const { crashes } = row;
      if (!(await this.ended.endLeft({ row, crashes, operation, ended: CANCELLED }))) return;
      removed++;
      this.events.emit({ type: 'cancelled', row: rowRef(row) });
    });
    return removed;
  }

  private async reclaim(rows: readonly JobDoc[], now: Date): Promise<{ again: number; dead: number }> {
    const counts = { again: 0, dead: 0 };
    await this.each(rows, async (row) => {
      const target = this.targets.get(row.target)!;
      const mode = row.started_at ? target.delivery_mode : DeliveryMode.atLeastOnce; // it did not run: it may run now
      const stopped = mode === DeliveryMode.atLeastOnce ? judgeStopped(row) : undefined;
      const verdict = stopped ?? judgeExpired(mode, row.crashes, target.max_crashes);
      const run = this.outcome.runRecord(target, { token: '', now, ms: 0, class: 'lease_expired' });
      const dead = verdict.do === 'dead';
      const operation = (found: JobDoc): UpdateOne => reclaimOperation(found, verdict, run);
      if ((await this.ended.writeJudged([{ row, verdict, operation }])) === 0) return; // another pod was first
      counts[dead ? 'dead' : 'again']++;
      if (dead) this.events.emit({ type: 'dead', row: rowRef(row), reason: verdict.reason });
    });
    return counts;
  }

  /**
   * Goes on after an error, so that one bad row does not block the others, but stops when the database is away. Rows with
   * an `on_end` are written through the host's client: when its connections are all in use, only these wait.
   */
  private async each(rows: readonly JobDoc[], work: (row: JobDoc) => Promise<void>): Promise<void> {
    let hostWaits = false;
    for (const row of rows) {
      if (hostWaits && this.ended.isHeard(row)) continue;
      try {
        await work(row);
      } catch (error) {
        if (isLocked(error)) continue; // the next sweep finds it again
        if (comesOfDatabaseAway(error)) {
          if (!this.ended.isHeard(row)) throw error;
          hostWaits = true;
        }
        this.events.emit({ type: 'loop_failed', loop: 'sweep', error });
      }
    }
  }
}
