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
  /** The in-flight marker of the job's batch, reduced to this job. Undefined if no marker lists the job. */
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
  /** Number of batch outcomes that are not written yet. */
  unwrittenOutcomes = 0;
  /** Jobs whose outcome write is blocked by another transaction. Jobs with the same ordering key must wait. */
  readonly locked = new Set<LockedJob>();
  /** Jobs that an open transaction is changing. Jobs with the same ordering key must wait. */
  readonly changes = new Set<PendingJobChange>();
  /** Tokens of in-flight markers for targets that this pod does not register. A later owner recovers their jobs. */
  unknownTargetTokens: readonly string[] = [];
  /**
   * Per target, the tokens of the in-flight markers that may be in the database under this lease: the last confirmed
   * marker, and later markers whose write may still be applied.
   *
   * The list stays short. A database that confirms no marker writes also renews no leases, and the pod sends no marker
   * without a lease.
   */
  readonly markerTokens = new Map<string, readonly string[]>();
  /**
   * Tokens of the in-flight markers that another pod wrote while it owned the partition. A subset of `markerTokens`.
   */
  private readonly inheritedTokens = new Set<string>();

  constructor(
    readonly term: LeaseTerm,
    /** Monotonic time until which this pod trusts its lease. Measured from before the lease write was sent. */
    public deadline: number,
    /** The lease expiry as stored in the database, by the database's clock. */
    public until: Date,
    /** In-flight markers of the previous owner. Their jobs must be recovered before any job of this partition runs. */
    public unrecovered: InflightMarker[],
    /**
     * The partition's revision as this pod last read it. Changing a job (for example, cancelling it) increments the
     * stored revision. The next write of an in-flight marker then fails, and the pod rereads its jobs.
     */
    public rev: number,
    /**
     * This pod's state from its previous lease on the partition. Kept until the in-flight jobs are recovered, to
     * recognize the in-flight markers that this pod wrote itself.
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
   * Tracks an in-flight marker from an earlier lease that cannot be removed yet, because another transaction has locked
   * some of its jobs. The target's next marker replaces it.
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
 * How long to wait before trying again to postpone the jobs of an ordering key, if one of them was locked. Each try
 * holds up the target's other jobs in the partition until the lock timeout.
 */
const DEFER_BACKOFF_MS = 10_000;

export interface UnwrittenOutcome {
  readonly outcome: PreparedOutcome;
  /** Splits the batch outcome into one write per job. */
  splitByJob(): LockedJob[];
}

/** The state of one target in one partition. A cell runs one batch at a time and lives until the lease ends. */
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
   * A backlog scan may skip ranges of ordering keys. To find due jobs in those ranges, a scan that skips also reads one
   * page after this key.
   */
  skippedCursor = '';
  /** Whether the current backlog scan has already checked one page of skipped ordering keys for due jobs. */
  hasCheckedSkipped = false;
  /** Due time of the next delayed job, if the last query found one that is due soon. */
  nextDueAt: Date | undefined;
  /** Whether the current backlog scan has run or postponed any job. */
  scanMadeProgress = false;
  /** True if a suspected poison job on the last page had to wait, because this pod was already running another one. */
  hasWaitingSuspect = false;
  /** Ids of jobs whose batch failed as a whole. Each runs alone next time, so that only the bad job uses an attempt. */
  private readonly isolated = new Set<string>();
  private readonly deferBackoffUntil = new Map<string, number>();
  /**
   * A batch outcome that is not in the database yet. It must be written before any other job of this target and
   * partition runs.
   */
  unwritten: UnwrittenOutcome | undefined;
  /** The last in-flight marker that the database confirmed. */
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
   * Call before a new in-flight marker is written. Returns the tokens of the earlier markers that the new one may
   * replace. Their batches have finished, because a batch's outcome is written before the next batch is marked.
   */
  beginMarker(token: string): readonly string[] {
    const { markerTokens } = this.owned;
    const replaces = markerTokens.get(this.target.name) ?? [];
    markerTokens.set(this.target.name, [...replaces, token]);
    return replaces;
  }

  /**
   * Call after the database has confirmed the in-flight marker. Forgets the tokens of earlier markers, because a
   * delayed write of such a marker can no longer succeed. `retained` holds the tokens of the markers that stay in the
   * database because their jobs are locked.
   */
  confirmMarker(token: string, retained: readonly string[] = []): void {
    this.owned.markerTokens.set(this.target.name, [token, ...retained]);
  }

  /**
   * Returns the in-flight markers of jobs that another transaction has locked. The next marker write must keep them.
   */
  lockedMarkers(): InflightMarker[] {
    return this.lockedJobs().flatMap(({ marker }) => marker ?? []);
  }

  /** True while an open transaction is moving jobs of this target to the long lane. */
  get isLeavingLane(): boolean {
    return [...this.owned.changes].some(({ target, leaves }) => leaves && target === this.target.name);
  }

  /**
   * Returns the ordering keys whose jobs must not start, because a transaction has locked or is changing one of them.
   */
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
