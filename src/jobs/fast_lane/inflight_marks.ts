/**
 * Writes a batch's mark, the last step before the send. A takeover judges only the rows that a mark names: a row that
 * was sent without one would be sent again.
 *
 * Marks of several cells go out in one command, each under its own fence.
 */
import { Inject, Injectable } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import { RowLockedError } from '../../common/errors.js';
import { GroupCommit } from '../../common/async/group_commit.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../store/collections.js';
import { markInflight, type Marked, type MarkRequest } from '../store/fast_lane.store.js';
import type { JobDoc } from '../store/jobs.schema.js';
import type { Cell } from './cell.js';
import { OpenChanges } from './open_changes.js';
import { PartitionLeaseService } from './partition_lease.service.js';

const MOST_MARKS = 64;
const PATIENCE_MS = 50;

/** `token`: names the new mark. `outdated`: an admin changed rows of the partition since they were read. */
export type Mark = { readonly token: string } | 'lost' | 'outdated';

@Injectable()
export class InflightMarks {
  private readonly group: GroupCommit<MarkRequest, Marked>;

  constructor(
    @Inject(JOBS_COLLECTIONS) collections: JobsCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(PartitionLeaseService) private readonly leases: PartitionLeaseService,
    @Inject(OpenChanges) private readonly changes: OpenChanges,
  ) {
    this.group = new GroupCommit({
      most: MOST_MARKS,
      patience: { clock, ms: PATIENCE_MS },
      write: (requests) => markInflight(collections, requests, clock.now()),
    });
  }

  /**
   * `rev`: the partition's, from before the rows were read. `mode`: how a takeover judges the rows. When this throws, the
   * batch must not start.
   */
  async set(cell: Cell, rows: readonly JobDoc[], rev: number, mode = cell.target.delivery_mode): Promise<Mark> {
    const { target, owned } = cell;
    const token = this.ids.token();
    const ids = rows.map((row) => row._id);
    const mark = { target: target.name, mode, token, ids, at: this.clock.now() };
    const replaces = cell.willMark(token);
    crashPoint('before_mark');
    const locked = cell.lockedMarks();
    const marked = await this.write({ term: owned.term, rev, mark, replaces, locked });
    crashPoint('after_mark');
    switch (marked.result) {
      case 'locked':
        throw new RowLockedError(`partition ${owned.partition}`);
      case 'marked':
        cell.mark = mark;
        cell.hasMarked(token, [...new Set(locked.map((each) => each.token))]);
        return { token };
      case 'lost':
        this.leases.lose(owned);
        return 'lost';
      case 'changed':
        this.changes.learn(owned, marked.changes); // first: under the new `rev` rows of these keys could be marked
        owned.rev = Math.max(owned.rev, marked.rev);
        return 'outdated';
      case 'occupied':
        // Nobody here knows what became of that mark's rows. Only a new owner judges them, so this term must end.
        this.leases.lose(owned);
        throw new Error(
          `the mark ${marked.by}, which this cell did not write, stands in its place: the partition is let go, and ` +
            'whoever takes it when its lease has run out judges that mark',
        );
    }
  }

  /** Sends the mark in the next command, together with those of other cells. */
  write(request: MarkRequest): Promise<Marked> {
    return this.group.submit(request);
  }
}
