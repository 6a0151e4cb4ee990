/**
 * Rows whose end cannot be written, because somebody else's transaction holds them: a slow host's, or for a minute that of
 * a client which was killed. The rest of their cell goes on. Until their end is written
 * - nothing of their keys runs: they would be sent twice, or overtaken;
 * - every mark of their cell names them too, under the token that they ran under: if this pod dies, the next owner judges
 *   them.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { mapLimit, WRITE_CONCURRENCY } from '../../common/async/map_limit.js';
import { Signal } from '../../common/async/signal.js';
import type { LockWait } from '../../common/mongo/store_writer.js';
import { JobsEvents } from '../jobs.events.js';
import type { CellId } from '../store/fast_lane.store.js';
import type { LockedRow, OwnedPartition } from './cell.js';

@Injectable()
export class LockedRows {
  /** Sent when the end of one is written: its key may go on. */
  readonly freed = new Signal<CellId>((error) => this.events.emit({ type: 'loop_failed', loop: 'fast_lane', error }));
  readonly rows = new Map<LockedRow, OwnedPartition>();
  private readonly writing = new Map<LockedRow, Promise<void>>();

  constructor(@Inject(JobsEvents) private readonly events: JobsEvents) {}

  /** Tries each row by itself. Keeps those that are locked, and answers them. */
  async part(owned: OwnedPartition, rows: readonly LockedRow[]): Promise<readonly LockedRow[]> {
    for (const row of rows) {
      this.rows.set(row, owned);
      owned.locked.add(row);
    }
    await mapLimit(rows, (row) => this.write(row, 'fail_fast'), WRITE_CONCURRENCY);
    return rows.filter((row) => this.rows.has(row));
  }

  /** Tries those that are left, beside whatever runs, and waits for those that are being tried. Never rejects. */
  async again(): Promise<void> {
    await mapLimit([...this.rows.keys()], (row) => this.write(row, 'background'), WRITE_CONCURRENCY);
  }

  private write(row: LockedRow, wait: LockWait): Promise<void> {
    const writing = this.writing.get(row) ?? this.tryOnce(row, wait).finally(() => this.writing.delete(row));
    this.writing.set(row, writing);
    return writing;
  }

  private async tryOnce(row: LockedRow, wait: LockWait): Promise<void> {
    const owned = this.rows.get(row);
    if (!owned) return;
    const cell = { target: row.target, partition: owned.partition };
    try {
      await row.write(wait);
      this.rows.delete(row);
      owned.locked.delete(row);
      this.freed.send(cell);
    } catch (error) {
      if (wait === 'fail_fast') this.events.emit({ type: 'outcome_kept', ...cell, error });
      else if (!isLocked(error)) this.events.emit({ type: 'round_failed', ...cell, error });
    }
  }
}
