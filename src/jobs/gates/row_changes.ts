/**
 * Keeps the fast lane from starting a row that a transaction is about to cancel, move or bring back. The transaction is an
 * admin's, or one of business code that stays open for a minute: it must lock its own rows and nothing that others need.
 *
 * 1. The transaction writes the row, and so locks it.
 * 2. The change is announced on the partition's row, beside the transaction. No page that was read before can be marked any
 *    more, and the owner starts nothing of the row's key. The marks that stand by then tell whether the row is being sent.
 * 3. Whoever can write the row knows that the transaction has ended. Then its followers are released and the change is
 *    forgotten: by the pod that made it, or, if that one died or the transaction was aborted, by the partition's owner
 *    (fast_lane/open_changes.ts).
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import { afterCommit, type ForeignTx, type Tx } from '../../common/transactions/transaction.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { JobLane, JobStatus } from '../jobs.types.js';
import {
  HOST_COLLECTIONS,
  JOBS_COLLECTIONS,
  type HostCollections,
  type JobsCollections,
} from '../store/collections.js';
import { nextLook } from '../policy/ordering.js';
import { knownTargets } from '../store/health.store.js';
import type { InflightMark, JobDoc } from '../store/jobs.schema.js';
import { bringToFastLane } from '../store/lane_change.store.js';
import * as store from '../store/row_change.store.js';

type ChangedRow = Pick<JobDoc, '_id' | 'lane' | 'status' | 'target' | 'partition' | 'order_key' | 'version'> &
  Partial<Pick<JobDoc, 'next_run_at' | 'holds_key'>>;
type WaitingRow = ChangedRow & Pick<JobDoc, 'next_run_at'> & Partial<Pick<JobDoc, 'outcome_token'>>;

@Injectable()
export class RowChanges {
  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    // Not the host's: every connection of its pool may belong to a transaction that waits for an answer from here.
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(HOST_COLLECTIONS) private readonly host: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
  ) {}

  /**
   * Takes a waiting row, which the transaction may then change: nobody starts it before the commit. `running`: it is being
   * sent, or about to be. `lost`: it has changed since it was read.
   */
  async take(tx: Tx | ForeignTx, row: WaitingRow): Promise<'taken' | 'running' | 'lost'> {
    if (row.lane !== JobLane.fast) return 'taken'; // whoever writes a row of the long lane first has it
    // Looked at first: the end of a row that is being sent could not be written while this transaction holds it.
    if ((await this.beingSent([row])).size > 0) return 'running';
    if (!(await store.lockWaiting(tx.session, this.host, row))) return 'lost';
    await this.announce(tx, [row]);
    return (await this.beingSent([row])).size > 0 ? 'running' : 'taken';
  }

  /** Tells of rows that the transaction has written. `rows`: as they were before. */
  async announce(tx: Tx | ForeignTx, rows: readonly ChangedRow[]): Promise<void> {
    const now = this.clock.now();
    const changes = rows
      .filter(({ lane }) => lane === JobLane.fast)
      .map(({ _id, target, partition, order_key, version, ...row }) => {
        const next_run_at = followersWaitFor({ ...row, _id }, now);
        const place = { _id, target, partition, order_key, version };
        return { token: this.ids.token(), ...place, ...(next_run_at && { next_run_at }) };
      });
    if (changes.length > 0) await this.tell(tx, changes);
  }

  /** Tells that rows of a target leave the fast lane with the transaction. `row`: one of them, which it has written. */
  async announceLeaving(tx: Tx, row: Omit<store.PlacedChange, 'token'>): Promise<void> {
    await this.tell(tx, [{ ...row, token: this.ids.token(), leaves: true }]);
  }

  /**
   * Holds the keys of rows that have yet to come out of the long lane: somebody else's transaction has written them. Whoever
   * owns their partitions brings them as soon as it has ended.
   */
  async announceComing(rows: readonly Omit<store.PlacedChange, 'token'>[]): Promise<void> {
    const changes = rows.map((row) => ({ ...row, token: this.ids.token(), comes: true as const }));
    if (changes.length > 0) await store.announceChanges(this.collections, changes);
  }

  private async tell(tx: Tx | ForeignTx, changes: readonly store.PlacedChange[]): Promise<void> {
    afterCommit(tx, () => this.settleNow(changes));
    await store.announceChanges(this.collections, changes);
  }

  /** For changes whose transaction has ended; throws `isLocked` errors for others. May be repeated. */
  async settle(changes: readonly store.PlacedChange[]): Promise<void> {
    await store.waitForRows(this.collections, changes);
    const coming = changes.filter(({ comes }) => comes);
    if (coming.length > 0) await bringToFastLane(this.collections, coming);
    for (const { next_run_at, ...change } of changes) {
      if (next_run_at) {
        await store.releaseBehind(this.collections, { ...change, next_run_at }, this.clock.now());
      }
    }
    await store.forgetChanges(this.collections, changes);
  }

  private async settleNow(changes: readonly store.PlacedChange[]): Promise<void> {
    try {
      await this.settle(changes);
    } catch (error) {
      if (!isLocked(error)) throw error; // else by somebody else by now: left to the partition's owner
    }
  }

  /** Those of the rows that the fast lane is sending, or is about to send. */
  async beingSent<Row extends WaitingRow>(rows: readonly Row[]): Promise<ReadonlySet<Row>> {
    const waiting = rows.filter(({ lane, status }) => lane === JobLane.fast && status === JobStatus.pending);
    if (waiting.length === 0) return new Set();
    const partitions = [...new Set(waiting.map(({ partition }) => partition))];
    const marks = await store.readMarks(this.collections, partitions);
    const marked = waiting.filter((row) => isUnsettled(row, marks));
    if (marked.length === 0) return new Set();
    // Where no live pod knows the target, nobody sends, and nobody judges the mark of a pod that died: such a row would look
    // as if it were being sent for ever.
    const known = await this.knownTargets();
    return new Set(marked.filter(({ target }) => known?.has(target) !== false));
  }

  private knownTargets(): ReturnType<typeof knownTargets> {
    const { ttl_ms, worker_ttl_ms } = this.config.lease;
    const since = new Date(this.clock.now().getTime() - Math.max(ttl_ms, worker_ttl_ms) - LOCKED_MS);
    return knownTargets(this.collections, since);
  }
}

/** The row in which a pod says that it lives may be locked for as long, by an admin's pod that died: it sends all the same. */
const LOCKED_MS = 60_000;

type Held = Pick<ChangedRow, '_id' | 'status' | 'next_run_at' | 'holds_key'>;

function followersWaitFor({ _id, status, next_run_at, holds_key }: Held, now: Date): Date | undefined {
  if (status === JobStatus.pending) return next_run_at;
  return holds_key ? nextLook({ _id }, now) : undefined;
}

/** Does a mark name the row, without an outcome or a stamp so far? Then the row may be on its way to the target. */
export function isUnsettled(
  row: Pick<WaitingRow, '_id' | 'outcome_token'>,
  marks: readonly Pick<InflightMark, 'token' | 'ids'>[],
): boolean {
  return marks.some(({ token, ids }) => row.outcome_token !== token && ids.some((marked) => marked.equals(row._id)));
}
