/**
 * Judges the marks of a dead or stalled owner before any row of the partition runs again (invariant 3).
 *
 * Judging may be repeated, and may race with the old owner: it writes the mark's token into each row's `outcome_token`,
 * which the fences of all writers name. So late writes of the old owner or of another judge match nothing. If this pod
 * dies before it has removed the marks, the next judge skips the rows that carry the token.
 *
 * A mark that this pod wrote itself, in an earlier term, hides nothing: all its runs have ended and their outcomes are
 * written (`PartitionLeaseService.judgeTaken`). What is left of its rows was not sent, and gets a stamp.
 *
 * Marks of targets that this pod does not know stay: it has no `on_end` for them, and starts none of their rows. The
 * first owner that knows the target judges them.
 */
import { Inject, Injectable } from '@nestjs/common';
import type { Types } from 'mongoose';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { JobsEvents, rowRef } from '../jobs.events.js';
import { judgeTakeover } from '../policy/crashes.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { findUnsettled, pullMarks } from '../store/fast_lane.store.js';
import { releaseFollowers } from '../store/followers.store.js';
import type { InflightMark, JobDoc } from '../store/jobs.schema.js';
import { writeOutcomes } from '../store/outcome.store.js';
import { stampOperations, takeoverOperation } from '../store/outcome_update.js';
import { readTerm } from '../store/partition_lease.store.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import type { OwnedPartition } from './cell.js';
import { LockedRows } from './locked_rows.js';
import { deathsToTell, type Death } from '../runs/end_events.js';
import { EndedRows } from '../runs/ended_rows.js';
import { JobOutcome } from '../runs/outcome.service.js';

@Injectable()
export class TakeoverJudge {
  constructor(
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(JobOutcome) private readonly outcome: JobOutcome,
    @Inject(EndedRows) private readonly ended: EndedRows,
    @Inject(LockedRows) private readonly locked: LockedRows,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /** `lost`: another pod took the partition meanwhile, and judges what is left. */
  async judge(owned: OwnedPartition): Promise<'judged' | 'lost'> {
    const judged = new Set<string>();
    const left = new Set<string>();
    const foreign: string[] = [];
    for (const mark of owned.unjudged) {
      const target = this.targets.get(mark.target);
      const end = target ? await this.judgeMark(owned, mark, target) : 'foreign';
      if (end === 'lost') return 'lost';
      if (end === 'foreign') foreign.push(mark.token);
      if (end === 'judged') judged.add(mark.token);
      if (end === 'left') {
        owned.leaveMark(mark);
        left.add(mark.token);
      }
    }
    // Rows of one batch that were locked one by one have marks of their own, with the token of the batch.
    const done = [...judged].filter((token) => !left.has(token));
    if (done.length > 0 && (await pullMarks(this.collections, owned.term, done)) === 'lost') return 'lost';
    owned.foreign = foreign;
    owned.unjudged = [];
    owned.earlier = undefined;
    return 'judged';
  }

  /** `left`: somebody else's transaction holds rows of it. Their cell goes on without them, and the mark stays. */
  private async judgeMark(
    owned: OwnedPartition,
    mark: InflightMark,
    target: RegisteredTarget,
  ): Promise<'judged' | 'left' | 'lost'> {
    const rows = await this.readUnsettled(owned, mark.ids, mark.token);
    if (rows === 'lost') return 'lost';
    if (rows.length === 0) return 'judged';
    const own = owned.earlier?.wrote(mark);
    const now = this.clock.now(); // for a second try as well: this time tells which rows the first one ended
    const write = async (some: JobDoc[]): Promise<void> => {
      if (own) await writeOutcomes(this.collections, stampOperations(some, mark.token));
      else await this.judgeRows(owned, { mark, target, now }, some);
    };
    try {
      await write(rows);
      return 'judged';
    } catch (error) {
      if (!isLocked(error)) throw error;
    }
    const apart = rows.map((row) => ({
      target: mark.target,
      order_key: row.order_key,
      mark: { ...mark, ids: [row._id] },
      // As it is by then: the first try may have written down that it called `on_end`. If it did all, that is still to be told.
      write: async () => {
        const found = await this.readUnsettled(owned, [row._id], mark.token);
        if (found !== 'lost') await write(found.length > 0 ? found : [row]);
      },
    }));
    return (await this.locked.part(owned, apart)).length === 0 ? 'judged' : 'left';
  }

  /**
   * Reads the rows first, then the term. This pod may have stalled: the next owner has judged the mark, and since then has
   * run the rows under marks of its own. They only look as if they had no outcome.
   */
  private async readUnsettled(
    { term }: OwnedPartition,
    ids: readonly Types.ObjectId[],
    token: string,
  ): Promise<JobDoc[] | 'lost'> {
    const rows = await findUnsettled(this.collections, ids, token);
    if (rows.length === 0) return rows;
    const ours = await readTerm(this.collections, { ...term, partitions: [term.partition] });
    return ours.length > 0 ? rows : 'lost';
  }

  private async judgeRows(
    owned: OwnedPartition,
    { mark, target, now }: { mark: InflightMark; target: RegisteredTarget; now: Date },
    rows: JobDoc[],
  ): Promise<void> {
    const run = this.outcome.runRecord(target, { token: mark.token, now, ms: 0, class: 'taken_over' });
    const judged = rows.map((row) => {
      const verdict = judgeTakeover(mark.mode ?? target.delivery_mode, row.crashes, target.max_crashes);
      return { row, verdict, operation: (found: JobDoc) => takeoverOperation(found, verdict, run) };
    });
    crashPoint('before_judge');
    const matched = await this.ended.writeJudged(judged);
    crashPoint('after_judge');
    const deaths: Death[] = [];
    for (const { row, verdict } of judged) {
      if (verdict.do !== 'dead') continue;
      deaths.push({ row, at: now, event: { type: 'dead', row: rowRef(row), reason: verdict.reason } });
    }
    if (deaths.length > 0) await releaseFollowers(this.collections, deaths.map(({ row }) => row), now); // prettier-ignore
    const told = await deathsToTell(this.collections, deaths, matched === judged.length);
    for (const event of told) this.events.emit(event);
    const counts = { dead: told.length, counted: judged.length - deaths.length };
    if (counts.dead + counts.counted === 0) return;
    this.events.emit({ type: 'taken_over', partition: owned.partition, target: mark.target, ...counts });
  }
}
