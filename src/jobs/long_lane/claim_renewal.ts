/**
 * Looks after running rows: renews their claims in one update, tells handlers that an admin has cancelled their row,
 * and writes their progress.
 *
 * The database decides whose a row is. When a renewal matches fewer rows than it named, the others were reclaimed after
 * a stall, or ended by an admin: their handlers are told to stop, and their outcomes will match nothing. While the
 * database does not answer, the pod gives a row up at its deadline, counted from before the last renewal. Renewals go
 * on until the last handler has ended, also during a shutdown.
 *
 * A command may hang for a quarter of an hour when its connection has died. `look` does not wait that long: the next
 * call asks again on another connection. A late answer still counts, from the time when it was asked for.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import type { RunLoop } from '../../common/async/run_loop.js';
import { settlesWithin } from '../../common/async/timeout.js';
import { JobsEvents, rowRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { EngineLoops } from '../pod/engine_loops.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { claimId, findCancelRequests, findOwned, renewClaims, writeProgress } from '../store/long_lane.store.js';
import type { RunningRow } from './long_run.js';
import { WakeUp } from '../wake_up/wake_up.service.js';

/** Least time that a command gets, in ms, however soon a claim runs out. */
const LEAST_ANSWER_MS = 1_000;

@Injectable()
export class ClaimRenewal {
  readonly loop: RunLoop;
  private readonly running = new Map<string, RunningRow>();
  private renewAt = 0;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(WakeUp) wakeUp: WakeUp,
    @Inject(EngineLoops) loops: EngineLoops,
  ) {
    this.loop = loops.open('claims', config.long_lane.error_poll_ms, () => this.look());
    wakeUp.cancelRequested.on((id) => this.running.get(id)?.callOff('cancelled', CANCELLED));
  }

  /** Rows that wait for a ticket, whose handlers run, or whose outcomes are still to be written. */
  rows(): RunningRow[] {
    return [...this.running.values()];
  }

  has(id: string): boolean {
    return this.running.has(id);
  }

  add(row: RunningRow): void {
    if (this.running.size === 0) this.renewAt = this.clock.monotonic() + this.config.long_lane.renew_ms;
    this.running.set(row.id, row);
  }

  remove(row: RunningRow): void {
    if (this.running.get(row.id) === row) this.running.delete(row.id);
  }

  /**
   * Renews the claims when it is time, then carries cancel requests and progress. Sends no command while nothing runs.
   * Returns the wait until the next look, in ms. Throws when a command fails or takes too long.
   */
  async look(): Promise<number> {
    const { renew_ms, cancel_check_ms } = this.config.long_lane;
    try {
      if (this.running.size > 0) {
        if (this.clock.monotonic() >= this.renewAt) await this.inTime('renewal', this.renew());
        await this.inTime('cancel requests', this.carryCancels());
        await this.inTime('progress', this.carryProgress());
      }
    } finally {
      this.giveUpOverdue();
    }
    return Math.min(renew_ms, cancel_check_ms);
  }

  /** Waits for a third of the renewal interval at most, less near the end of a claim: there must be time to retry. */
  private async inTime(what: string, work: Promise<void>): Promise<void> {
    const now = this.clock.monotonic();
    const ends = this.rows().flatMap((row) =>
      row.ended || row.calledOff === 'claim_lost' ? [] : [this.overdueAt(row)],
    );
    const soonest = Math.ceil(Math.min(...ends) - now);
    const ms = Math.max(LEAST_ANSWER_MS, Math.min(this.config.long_lane.renew_ms / 3, soonest));
    if (!(await settlesWithin(this.clock, ms, work))) throw new Error(`claims: ${what}: no answer within ${ms} ms`);
  }

  private async renew(): Promise<void> {
    const { lease_ms, renew_ms } = this.config.long_lane;
    const rows = this.rows();
    const asked = this.clock.monotonic();
    const until = new Date(this.clock.now().getTime() + lease_ms);
    const docs = rows.map(({ row }) => row);
    const { matched, locked } = await renewClaims(this.collections, docs, until);
    const owned = matched === rows.length ? undefined : await findOwned(this.collections, docs);
    // Only now: after an error the next look renews again. So it does where a transaction holds a row.
    if (locked.length === 0) this.renewAt = asked + renew_ms;
    for (const row of rows) {
      if (locked.includes(row.row)) continue;
      if (!owned || owned.has(claimId(row.row))) row.deadline = Math.max(row.deadline, asked + lease_ms);
      else if (!row.completing && this.has(row.id)) this.lose(row);
    }
  }

  private async carryCancels(): Promise<void> {
    const open = this.rows().filter((row) => !row.ended && row.calledOff === undefined);
    if (open.length === 0) return;
    const docs = open.map(({ row }) => row);
    const cancelled = await findCancelRequests(this.collections, docs);
    for (const row of open) if (cancelled.has(claimId(row.row))) row.callOff('cancelled', CANCELLED);
  }

  private async carryProgress(): Promise<void> {
    const at = this.clock.now();
    const reports = this.rows().flatMap((running) => {
      const report = running.takeReport();
      return report ? [{ row: running.row, progress: { ...report, at } }] : [];
    });
    if (reports.length === 0) return;
    await writeProgress(this.collections, reports);
  }

  /** Gives up rows whose claim was not renewed in time: another pod may have reclaimed them. */
  private giveUpOverdue(): void {
    const now = this.clock.monotonic();
    for (const row of this.rows()) if (this.overdueAt(row) <= now) this.lose(row);
  }

  private overdueAt(row: RunningRow): number {
    return row.deadline - this.config.lease.margin_ms;
  }

  private lose(row: RunningRow): void {
    // The handler has ended: the fence of its outcome tells whether the row was still ours.
    if (row.ended || row.calledOff === 'claim_lost') return;
    row.callOff('claim_lost', 'the lease of this run is lost: another pod may run the job');
    const { target } = row.row;
    this.events.emit({ type: 'claim_lost', target, count: 1, where: 'renewal', rows: [rowRef(row.row)] });
  }
}

const CANCELLED = 'an admin cancelled this job';
