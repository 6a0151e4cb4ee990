/** In-memory state of the partitions that this pod owns and of their cells. A cell is one target in one partition. */
import type { LockWait } from '../../common/mongo/write_with_lock_timeout.js';
import type { InflightMarker, JobDoc, PendingJobChange } from '../store/jobs.schema.js';
import type { LeaseTerm } from '../store/partition_lease.store.js';
import type { PreparedOutcome } from '../runs/outcome.service.js';
import type { RegisteredTarget } from '../targets/target_options.js';

/** A job whose outcome cannot be written yet, because another transaction has locked its document. */
export interface LockedJob {
  readonly target: string;
  readonly order_key: string;
  /**
   * A copy of the batch's in-flight marker that lists only this job. Undefined if the job is not marked as in flight.
   */
  readonly marker: InflightMarker | undefined;
  /** Writes the job's outcome. Safe to retry after an error. */
  write(wait: LockWait): Promise<void>;
}

/**
 * This pod's state for one partition during one lease term, which lasts from acquiring the partition until losing it.
 * Acquiring the partition again creates a new object.
 */
export class OwnedPartition {
  /** True after this pod has lost or released the lease. No more jobs may start. */
  lost = false;
  /** Set on rebalance or shutdown. No new batch starts, and the partition is released as soon as it is idle. */
  releasing = false;
  /** True after the worker has been notified that it may read this partition. */
  announced = false;
  /** Number of this partition's targets that are reading jobs, running them or writing their outcomes. */
  running = 0;
  /** Number of finished batches whose outcome is not stored yet. */
  unwrittenOutcomes = 0;
  /** Jobs whose outcome cannot be stored because a transaction has locked them. Their ordering keys are blocked. */
  readonly locked = new Set<LockedJob>();
  /** Jobs that an open transaction is changing. Jobs with the same ordering key must wait. */
  readonly changes = new Set<PendingJobChange>();
  /**
   * Ids of the in-flight batches that this pod cannot recover, because their targets are not registered here. A later
   * owner of the partition recovers them.
   */
  unknownTargetTokens: readonly string[] = [];
  /**
   * An in-flight marker is the stored list of a batch's jobs. For each target, this holds the ids of the markers that
   * may be in the database: the last confirmed marker, and any later ones that were sent without a confirmation.
   *
   * These lists stay short. If the database stops confirming writes, the lease expires, and the pod stops sending
   * markers.
   */
  readonly markerTokens = new Map<string, readonly string[]>();
  /** The ids in `markerTokens` that belong to batches of another pod, which owned the partition earlier. */
  private readonly inheritedTokens = new Set<string>();

  constructor(
    readonly term: LeaseTerm,
    /**
     * Monotonic time until which this pod trusts its lease: the time just before it requested the lease, plus the TTL.
     * Each renewal moves it forward.
     */
    public deadline: number,
    /** The lease expiry as stored in the database, by the database's clock. */
    public until: Date,
    /**
     * The batches that the previous owner left in flight. They must be recovered before any job of this partition runs.
     */
    public unrecovered: InflightMarker[],
    /**
     * The partition's revision number, as this pod last read it. The stored number increases when a job is changed, for
     * example cancelled. The database then refuses this pod's next batch, and the pod reads its jobs again.
     */
    public rev: number,
    /**
     * This pod's state from its previous lease on the partition. Recovery uses it to recognize the in-flight batches
     * that this pod started itself. Cleared after the recovery.
     */
    public previousTerm?: OwnedPartition,
  ) {}

  get partition(): number {
    return this.term.partition;
  }

  get isRecovered(): boolean {
    return this.unrecovered.length === 0;
  }

  /** True if no job of the partition is running and all outcomes are written, including those from earlier leases. */
  get isIdle(): boolean {
    return (
      this.running === 0 &&
      this.unwrittenOutcomes === 0 &&
      this.locked.size === 0 &&
      (this.previousTerm?.isIdle ?? true)
    );
  }

  /**
   * Remembers an in-flight batch from an earlier lease. Its marker must stay in the database for now, because another
   * transaction has locked some of its jobs. The marker of the target's next batch will replace it.
   */
  inheritMarker(marker: InflightMarker): void {
    if (!this.wroteMarker(marker)) this.inheritedTokens.add(marker.token);
    this.markerTokens.set(marker.target, [...(this.markerTokens.get(marker.target) ?? []), marker.token]);
  }

  /** Whether this pod wrote the in-flight marker, under its current lease on the partition or an earlier one. */
  wroteMarker(marker: InflightMarker): boolean {
    const inThisTerm =
      this.markerTokens.get(marker.target)?.includes(marker.token) && !this.inheritedTokens.has(marker.token);
    return (inThisTerm || this.previousTerm?.wroteMarker(marker)) ?? false;
  }
}

/**
 * Jobs that wait behind an earlier job of their ordering key are postponed. If that fails because a job is locked, the
 * next try waits this long. Each failed try stalls the target's other jobs in the partition until the lock timeout.
 */
const DEFER_BACKOFF_MS = 10_000;

export interface UnwrittenOutcome {
  readonly outcome: PreparedOutcome;
  /** Splits the batch outcome into one write per job. */
  splitByJob(): LockedJob[];
}

/** The state of one target in one partition, kept until the lease ends. Its batches run one at a time. */
export class Cell {
  /**
   * True if this target may have due jobs in this partition. Set by wake-up hints and polls, and cleared when a read
   * finds no due job.
   */
  hot = false;
  running = false;
  /**
   * A backlog is scanned page by page, sorted by ordering key (see job_page_reader.ts). This is the last key that the
   * current scan has read. Undefined if no scan is active.
   */
  scanCursor: string | undefined;
  /**
   * A backlog scan may skip ordering keys that still have due jobs. To keep those jobs from starving, each such scan
   * also reads one page of jobs from the skipped keys. That page starts after the key stored here.
   */
  skippedCursor = '';
  /** Whether the current backlog scan has already checked one page of skipped ordering keys for due jobs. */
  hasCheckedSkipped = false;
  /** Due time of the next delayed job, if the last query found one that is due soon. */
  nextDueAt: Date | undefined;
  /** Whether the current backlog scan has run or postponed any job. */
  scanMadeProgress = false;
  /** True if a suspected poison job on the last page had to wait. A pod runs only one such job at a time. */
  hasWaitingSuspect = false;
  /**
   * Ids of jobs whose batch failed as a whole. Each runs alone next time, so that only the faulty job uses up its
   * attempts.
   */
  private readonly isolated = new Set<string>();
  private readonly deferBackoffUntil = new Map<string, number>();
  /**
   * A batch outcome that is not in the database yet. It must be written before any other job of this target and
   * partition runs.
   */
  unwritten: UnwrittenOutcome | undefined;
  /** The last list of in-flight jobs that this pod stored successfully. */
  marker: InflightMarker | undefined;
  /** Number of jobs per read. Shrinks when the jobs are large. */
  pageSize: number;

  constructor(
    readonly target: RegisteredTarget,
    readonly owned: OwnedPartition,
    pageSize: number,
  ) {
    this.pageSize = pageSize;
  }

  get id(): { target: string; partition: number } {
    return { target: this.target.name, partition: this.owned.partition };
  }

  /**
   * Call this before a new batch is marked as in flight. Returns the ids of the earlier batches whose markers may be
   * overwritten. Those batches have finished, because a batch's outcome is stored before the next batch is marked.
   */
  beginMarker(token: string): readonly string[] {
    const { markerTokens } = this.owned;
    const replaces = markerTokens.get(this.target.name) ?? [];
    markerTokens.set(this.target.name, [...replaces, token]);
    return replaces;
  }

  /**
   * Call this after the in-flight marker with `token` has been stored. That write replaced the markers of earlier
   * batches, so this method forgets their tokens. It keeps the tokens in `retained`: those batches have locked jobs, so
   * their markers stay in the database.
   */
  confirmMarker(token: string, retained: readonly string[] = []): void {
    this.owned.markerTokens.set(this.target.name, [token, ...retained]);
  }

  /**
   * Returns the in-flight markers of jobs that another transaction has locked. These markers must stay in the database
   * when the next batch is marked as in flight.
   */
  lockedMarkers(): InflightMarker[] {
    return this.lockedJobs().flatMap(({ marker }) => marker ?? []);
  }

  /** True while an open transaction is moving jobs of this target to the long lane. */
  get isLeavingLane(): boolean {
    return [...this.owned.changes].some(({ target, leaves }) => leaves && target === this.target.name);
  }

  /** Returns the blocked ordering keys. A key is blocked while a transaction locks or changes one of its jobs. */
  lockedKeys(): Set<string> {
    const changing = [...this.owned.changes].filter(({ target }) => target === this.target.name);
    return new Set([...this.lockedJobs(), ...changing].map(({ order_key }) => order_key));
  }

  private lockedJobs(): LockedJob[] {
    return [...this.owned.locked].filter(({ target }) => target === this.target.name);
  }

  /** Records that the jobs of an ordering key could not be postponed, because another transaction has locked one. */
  backOffDeferral(order_key: string, now: Date): void {
    this.deferBackoffUntil.set(order_key, now.getTime() + DEFER_BACKOFF_MS);
  }

  mayDefer(order_key: string, now: Date): boolean {
    if ((this.deferBackoffUntil.get(order_key) ?? 0) > now.getTime()) return false;
    this.deferBackoffUntil.delete(order_key);
    return true;
  }

  isolate(job: JobDoc): void {
    this.isolated.add(job._id.toHexString());
  }

  endIsolation(job: JobDoc): void {
    if (this.isolated.size > 0) this.isolated.delete(job._id.toHexString());
  }

  isIsolated(job: JobDoc): boolean {
    return this.isolated.size > 0 && this.isolated.has(job._id.toHexString());
  }
}
