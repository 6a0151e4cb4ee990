/**
 * One round of a cell: read a page, then for each batch: mark it, run it, write its outcome.
 *
 * The guarantees rest on the order of these steps, and tests hold it in place:
 * - a cell with an unwritten outcome writes it before it runs anything else;
 * - no row starts without a mark, and no mark is sent unless the lease outlives the run;
 * - a rate limit's `key` runs under a mark of its own, then the ticket is taken, then comes the mark of the send;
 * - the lease is checked again right before every start, because the mark may have taken long.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import { TargetPause, type Probe } from '../gates/target_pause.js';
import { RateLimiter, unstarted, type Admission, type Cut, type RateKeys } from '../gates/rate_limiter.js';
import { JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { DeliveryMode } from '../jobs.types.js';
import { takeBatch } from '../policy/ordering.js';
import { cutAtRefused } from '../policy/rate_limit.js';
import { SUSPECT_CRASHES } from '../policy/crashes.js';
import { JobRunner, type RunResults } from '../runs/job_runner.js';
import { JobOutcome, type PreparedOutcome } from '../runs/outcome.service.js';
import { LockedRows } from './locked_rows.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { Cell, LockedRow } from './cell.js';
import { CellReader, type Page } from './cell_reader.js';
import { InflightMarks } from './inflight_marks.js';
import { PartitionLeaseService } from './partition_lease.service.js';

/** `again`: there may be more. `empty`: nothing is due. `stopped`: nothing more may start now. */
export type RoundEnd = 'again' | 'empty' | 'stopped';

interface Round {
  /** Set when the target is paused and this round is its probe. */
  readonly probe?: Probe | undefined;
  /** Monotonic time right before the page was read. */
  readonly readAt: number;
  /** The partition's `rev` from before the page was read: the mark fails if an admin has changed rows since. */
  readonly rev: number;
  /** Rate keys of the page's rows, as far as they were asked for. */
  readonly keys: RateKeys;
  /** The mark under which rate keys were asked for, while it stands, and its rows that have no outcome under it. */
  asked?: { readonly token: string; readonly open: Set<JobDoc> } | undefined;
  stopping(): boolean;
}

/** Ends the round, or names the keys that must start no further row of this page. */
type BatchEnd = { readonly end: RoundEnd } | { readonly blocked: ReadonlySet<string> };

/** A batch has one suspect at most: `takeBatch` puts each into a batch of its own. */
const suspectIn = (batch: readonly (readonly JobDoc[])[]): JobDoc | undefined =>
  batch[0]?.find(({ crashes }) => crashes >= SUSPECT_CRASHES);

/** It may be what made its batch fail, or killed its pod. */
const runsAlone = (cell: Cell, row: JobDoc): boolean => row.crashes > 0 || cell.isIsolated(row);

@Injectable()
export class CellRound {
  /** The cell whose suspect is running: no other cell of this pod may run one meanwhile. */
  private suspectOf: Cell | undefined;

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(CellReader) private readonly reader: CellReader,
    @Inject(InflightMarks) private readonly marks: InflightMarks,
    @Inject(LockedRows) private readonly locked: LockedRows,
    @Inject(JobRunner) private readonly runner: JobRunner,
    @Inject(JobOutcome) private readonly outcome: JobOutcome,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
    @Inject(TargetPause) private readonly pause: TargetPause,
    @Inject(RateLimiter) private readonly limiter: RateLimiter,
  ) {}

  async run(cell: Cell, { probe, stopping }: Pick<Round, 'probe' | 'stopping'>): Promise<RoundEnd> {
    if (stopping() || cell.owned.releasing || !this.mayStart(cell)) return 'stopped';
    const now = this.clock.now();
    // Taken before the read: another cell may refresh the partition's `rev` meanwhile, and the mark would then accept
    // rows that an admin has cancelled.
    const round: Round = {
      probe,
      stopping,
      readAt: this.clock.monotonic(),
      rev: cell.owned.rev,
      keys: new Map(),
    };
    const page = await this.reader.next(cell, now);
    if (!page) return 'empty';
    const end = await this.runPage(cell, page, round);
    await this.settleAsked(cell, round);
    if (end !== 'again') return end;
    if (page.deferred || page.sequences.length > 0) {
      cell.walkProgress = true;
      return 'again';
    }
    if (cell.walk !== undefined) return 'again';
    // Nothing to run on this page. If it ends a walk that ran rows on earlier pages, look again at once; else wait for
    // the next check, like any idle cell.
    return page.walked && cell.walkProgress ? 'again' : 'empty';
  }

  /** Tells running handlers to give up: the grace period of the shutdown is over. */
  callOff(message: string): void {
    this.runner.callOffShort(message);
  }

  /** Whether the cell waits for another cell's suspect to end. */
  mustWait(cell: Cell): boolean {
    return cell.holdsSuspect && this.suspectOf !== undefined;
  }

  /**
   * Writes the cell's unwritten outcome, if there is one, even after the term has ended: the write is fenced. Of what the
   * next owner has judged it corrects only what nobody knew. Rows that somebody else's transaction holds are left behind.
   */
  async writeKept(cell: Cell): Promise<void> {
    const { kept, owned } = cell;
    if (!kept) return;
    try {
      await this.writeTogether(kept.outcome);
    } catch (error) {
      if (!isLocked(error)) throw error;
      await this.locked.part(owned, kept.apart());
    }
    cell.kept = undefined;
    owned.kept--;
  }

  private async writeTogether(outcome: PreparedOutcome): Promise<void> {
    try {
      await this.outcome.write(outcome);
    } catch (error) {
      if (!isLocked(error)) throw error;
      await this.outcome.write(outcome, 'fail_fast'); // the first write was shared: the locked row may be another cell's
    }
  }

  private mayStart(cell: Cell): boolean {
    return this.leases.mayStart(cell.owned, cell.target.timeout_ms);
  }

  /** The target may be paused while the page runs: from then on only the probe may start. */
  private mayRun(cell: Cell, probe: Probe | undefined): boolean {
    return this.mayStart(cell) && (probe !== undefined || this.pause.look(cell.target.name) === 'open');
  }

  private async runPage(cell: Cell, page: Page, round: Round): Promise<RoundEnd> {
    const { target } = cell;
    let rest = round.probe
      ? this.pause.inProbeOrder(target.name, page.sequences, ([head]) => head!._id)
      : page.sequences;
    cell.holdsSuspect = false;
    while (rest.length > 0) {
      if (round.stopping() || cell.owned.releasing || !this.mayRun(cell, round.probe)) return 'stopped';
      const max_rows = round.probe ? 1 : this.pause.rowsAtOnce(target);
      // Rows of one key run one after the other: only the first can start at once, so only the first may take a ticket.
      const max_per_key = target.rate_limit && target.handler ? 1 : Infinity;
      const taken = takeBatch(rest, { max_rows, max_bytes: target.batch_bytes, max_per_key }, (row) =>
        runsAlone(cell, row),
      );
      const suspect = suspectIn(taken.batch);
      if (suspect && this.suspectOf) {
        cell.holdsSuspect = true;
        rest = taken.rest.filter((sequence) => sequence[0]!.order_key !== suspect.order_key);
        continue;
      }
      if (suspect) this.suspectOf = cell;
      const { next, batch } = await this.admitAndRun(cell, taken, round).finally(() => {
        if (suspect) this.suspectOf = undefined;
      });
      if ('end' in batch) return batch.end;
      await this.settleRefused(cell, next.refused, round);
      if (round.probe) return 'again';
      const locked = cell.lockedKeys();
      rest = next.rest.filter(([head]) => !batch.blocked.has(head!.order_key) && !locked.has(head!.order_key));
      // An earlier version may have been enqueued since the page was read, or an admin may have changed a row.
      if (this.clock.monotonic() - round.readAt > this.config.fast_lane.page_max_age_ms) return 'again';
    }
    return cell.holdsSuspect ? 'stopped' : 'again';
  }

  private async admitAndRun(cell: Cell, taken: Cut, round: Round): Promise<{ next: Admission; batch: BatchEnd }> {
    const free = { ...taken, refused: new Map(), start_by: Infinity };
    if (!cell.target.rate_limit) return { next: free, batch: await this.runBatch(cell, free, round) };
    const asked = await this.askRateKeys(cell, taken, round);
    if ('end' in asked) return { next: free, batch: asked };
    const next = await this.limiter.admit(cell.target, asked, round.keys);
    return { next, batch: await this.runBatch(cell, next, round) };
  }

  /**
   * Asks for the rate keys of the batch and of the keys behind it. That calls a function of the host, which may end this
   * process: the mark makes the next owner count a crash for these rows. Nothing is sent under it, so no row of it goes
   * DEAD as one that may have arrived. Rows whose key cannot be used are charged at once, each alone.
   */
  private async askRateKeys(cell: Cell, { batch, rest }: Cut, round: Round): Promise<Cut | { end: RoundEnd }> {
    const { target } = cell;
    const running = new Set(batch.map(([head]) => head!.order_key));
    // A row that runs alone is also asked alone: if it kills this pod, no other row is charged with that.
    const others = runsAlone(cell, batch[0]![0]!) ? [] : rest.map(([head]) => head!);
    const behind = others.filter((row) => !running.has(row.order_key) && !runsAlone(cell, row));
    const rows = [...batch.flat(), ...behind].filter((row) => !round.keys.has(row));
    if (rows.length === 0) return { batch, rest };
    const mark = await this.marks.set(cell, rows, round.rev, DeliveryMode.atLeastOnce);
    if (mark === 'lost') return { end: 'stopped' };
    if (mark === 'outdated') return { end: 'again' };
    round.asked = { token: mark.token, open: new Set(rows) };
    const faults = this.limiter.askKeys(target, rows, round.keys);
    if (faults.size === 0) return { batch, rest };
    const cut = cutAtRefused(batch, (row) => faults.has(row));
    const charged = [...cut.heads, ...behind.filter((row) => faults.has(row))];
    for (const row of charged) {
      const result = new Map([[row, faults.get(row)!]]);
      await this.settle(cell, result, { token: mark.token, ms: 0 });
      round.asked.open.delete(row);
    }
    const held = new Set(charged.map((row) => row.order_key));
    return { batch: cut.start, rest: rest.filter(([head]) => !held.has(head!.order_key)) };
  }

  private async runBatch(cell: Cell, { batch, start_by }: Admission, round: Round): Promise<BatchEnd> {
    if (batch.length === 0) return { blocked: new Set() };
    const { target } = cell;
    const mark = await this.markAdmitted(cell, batch.flat(), round.rev);
    if (mark === 'lost') return { end: 'stopped' };
    if (mark === 'outdated') return { end: 'again' }; // an admin cancelled or brought back rows: read the page again
    round.asked = undefined; // replaced by this mark
    const started = this.clock.monotonic();
    const passed = round.probe ?? this.clock.now();
    const mayStart = (): boolean =>
      !round.stopping() && this.clock.monotonic() <= start_by && this.mayRun(cell, round.probe);
    const results = await this.runner.run(target, batch, mayStart);
    const ms = this.clock.monotonic() - started;
    const freed = target.rate_limit && this.limiter.free(results);
    try {
      const { down, alone } = this.pause.learn(target, results, passed);
      for (const row of alone) cell.isolate(row);
      const blocked = this.isolateAndBlock(cell, results);
      return down ? { end: 'stopped' } : { blocked };
    } finally {
      // Also after an error: without an outcome, the next round would send these rows again.
      await this.settle(cell, results, { token: mark.token, ms });
      await freed;
    }
  }

  private async markAdmitted(cell: Cell, rows: readonly JobDoc[], rev: number): ReturnType<InflightMarks['set']> {
    let mark: Awaited<ReturnType<InflightMarks['set']>> | undefined;
    try {
      return (mark = await this.marks.set(cell, rows, rev));
    } finally {
      if (typeof mark !== 'object') await this.limiter.free(unstarted(rows));
    }
  }

  /** Returns the keys of rows that did not succeed: their later rows must not start from this page. */
  private isolateAndBlock(cell: Cell, results: RunResults): Set<string> {
    const blocked = new Set<string>();
    for (const [row, result] of results) {
      if (result.kind === 'answered' && result.speaks_for_many) cell.isolate(row);
      else if (result.kind === 'success' || result.kind === 'answered') cell.reunite(row);
      if (result.kind !== 'success') blocked.add(row.order_key);
    }
    return blocked;
  }

  /** Writes down when the rows that the rate limiter refused come due. */
  private async settleRefused(cell: Cell, refused: RunResults, { asked }: Round): Promise<void> {
    if (refused.size === 0) return;
    const mark = asked && { token: asked.token };
    await this.settle(cell, refused, { ...mark, ms: 0 });
    for (const row of refused.keys()) asked?.open.delete(row);
  }

  /** Stamps the rows that are left in the mark of the rate keys: they would look as if they were being sent. */
  private async settleAsked(cell: Cell, { asked }: Round): Promise<void> {
    if (!asked || asked.open.size === 0) return;
    await this.settle(cell, unstarted([...asked.open]), { token: asked.token, ms: 0 });
  }

  /** If the write fails, the cell keeps the outcome and runs nothing else until it is written. */
  private async settle(cell: Cell, results: RunResults, run: { token?: string; ms: number }): Promise<void> {
    const now = this.clock.now();
    const prepare = (some: RunResults): PreparedOutcome =>
      this.outcome.prepare(cell.id, cell.target, some, { ...run, now });
    const mark = cell.mark?.token === run.token ? cell.mark : undefined;
    const apart = (): LockedRow[] =>
      [...results].map(([row, result]) => {
        const outcome = { ...prepare(new Map([[row, result]])), repeated: true };
        return {
          target: cell.target.name,
          order_key: row.order_key,
          mark: mark && { ...mark, ids: [row._id] },
          write: (wait) => this.outcome.write(outcome, wait),
        };
      });
    cell.kept = { outcome: prepare(results), apart };
    cell.owned.kept++;
    try {
      await this.writeKept(cell);
    } catch (error) {
      this.events.emit({ type: 'outcome_kept', ...cell.id, error });
      throw error;
    }
  }
}
