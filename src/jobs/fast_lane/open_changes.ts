/**
 * Rows of this pod's partitions that an open transaction is changing (gates/row_changes.ts). Nothing of their keys starts
 * until it has ended. The partition may be given back meanwhile: the changes stand on its row.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { mapLimit, WRITE_CONCURRENCY } from '../../common/async/map_limit.js';
import { JobsEvents } from '../jobs.events.js';
import { RowChanges } from '../gates/row_changes.js';
import type { RowChange } from '../store/jobs.schema.js';
import type { OwnedPartition } from './cell.js';
import { LockedRows } from './locked_rows.js';

/** Most changes that are waited for at the same time, each with a connection of its own. */
const MOST_AT_ONCE = 4;

@Injectable()
export class OpenChanges {
  private readonly open = new Map<RowChange, OwnedPartition>();
  private waiting = 0;

  constructor(
    @Inject(RowChanges) private readonly changes: RowChanges,
    @Inject(LockedRows) private readonly locked: LockedRows,
    @Inject(JobsEvents) private readonly events: JobsEvents,
  ) {}

  /** `changes`: as the partition's row names them now. */
  learn(owned: OwnedPartition, changes: readonly RowChange[] = []): void {
    for (const change of changes) {
      if ([...owned.changes].some(({ token }) => token === change.token)) continue;
      owned.changes.add(change);
      this.open.set(change, owned);
    }
    while (this.waiting < Math.min(MOST_AT_ONCE, this.open.size)) void this.follow();
  }

  /** For tests: how many of them have ended by now. Waits a second for those that have not. */
  async ended(partitions: readonly OwnedPartition[]): Promise<number> {
    const all = partitions.flatMap((owned) => [...owned.changes].map((change) => ({ change, owned })));
    await mapLimit(all, ({ change, owned }) => this.settle(change, owned), WRITE_CONCURRENCY);
    return all.filter(({ change, owned }) => !owned.changes.has(change)).length;
  }

  /** The server answers as soon as the transaction has ended, or after a second: then it is the next one's turn. */
  private async follow(): Promise<void> {
    this.waiting++;
    try {
      for (let next = this.take(); next; next = this.take()) await this.settle(...next);
    } catch (error) {
      this.events.emit({ type: 'loop_failed', loop: 'fast_lane', error }); // the next heartbeat tells of them again
    } finally {
      this.waiting--;
    }
  }

  private take(): [RowChange, OwnedPartition] | undefined {
    const [next] = this.open;
    if (next) this.open.delete(next[0]);
    return next;
  }

  private async settle(change: RowChange, owned: OwnedPartition): Promise<void> {
    if (owned.lost) return;
    const { partition } = owned;
    try {
      await this.changes.settle([{ ...change, partition }]);
    } catch (error) {
      this.open.set(change, owned);
      if (isLocked(error)) return;
      throw error;
    }
    owned.changes.delete(change);
    this.locked.freed.send({ target: change.target, partition });
  }
}
