/** In-memory state of the partitions that this pod owns and of their cells. A cell is one target in one partition. */
import type { LockWait } from '../../common/mongo/store_writer.js';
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

/** This pod's state for one partition during one lease term. Acquiring the partition again creates a new object. */
export class OwnedPartition {
  /** True after the lease term has ended. No more jobs may start. */
  lost = false;
  /** Set on rebalance or shutdown. No new batch starts, and the partition is released as soon as it is idle. */
  releasing = false;
  /** True after the worker has been notified that it may read this partition. */
  announced = false;
  /** Number of cells that are running. */
  running = 0;
  /** Number of batch outcomes that are not written yet. */
  unwrittenOutcomes = 0;
  /** Jobs whose outcome write is blocked by another transaction. Jobs with the same key must wait. */
  readonly locked = new Set<LockedJob>();
  /** Jobs that an open transaction is changing. Jobs with the same key must wait. */
  readonly changes = new Set<PendingJobChange>();
  /** Tokens of in-flight markers for targets that this pod does not register. A later owner recovers their jobs. */
  unknownTargetTokens: readonly string[] = [];
  /**
   * Per target, the tokens of this term's in-flight markers that may be in the database: the last confirmed marker, and
   * later ones whose write may still be applied. The list stays short: if the database confirms no markers, it also
   * renews no leases, and no marker is sent without a lease.
   */
  readonly markerTokens = new Map<string, readonly string[]>();
  /** The tokens in `markerTokens` that a previous owner of the partition wrote. */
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
     * The partition's revision as last read. A job change by an admin increments it, and the next marker write fails.
     */
    public rev: number,
    /** This pod's previous term on the partition. Kept until recovery ends, to recognize the markers that it wrote. */
    public previousTerm?: OwnedPartition,
  ) {}

  get partition(): number {
    return this.term.partition;
  }

  get isRecovered(): boolean {
    return this.unrecovered.length === 0;
  }

  /** True if no cell is running and all outcomes are written, including those of previous terms. */
  get isIdle(): boolean {
    return (
      this.running === 0 &&
      this.unwrittenOutcomes === 0 &&
      this.locked.size === 0 &&
      (this.previousTerm?.isIdle ?? true)
    );
  }

  /**
   * Tracks a previous term's marker that must stay because some of its jobs are locked. The next marker replaces it.
   */
  inheritMarker(marker: InflightMarker): void {
    if (!this.wroteMarker(marker)) this.inheritedTokens.add(marker.token);
    this.markerTokens.set(marker.target, [...(this.markerTokens.get(marker.target) ?? []), marker.token]);
  }

  /** Whether this pod wrote the in-flight marker, in this lease term or a previous one. */
  wroteMarker(marker: InflightMarker): boolean {
    const inThisTerm =
      this.markerTokens.get(marker.target)?.includes(marker.token) && !this.inheritedTokens.has(marker.token);
    return (inThisTerm || this.previousTerm?.wroteMarker(marker)) ?? false;
  }
}

/** Backoff after a lock prevented postponing the jobs of a key. Each try blocks the cell until the lock timeout. */
const DEFER_BACKOFF_MS = 10_000;

export interface UnwrittenOutcome {
  readonly outcome: PreparedOutcome;
  /** Splits the batch outcome into one write per job. */
  splitByJob(): LockedJob[];
}

/** The state of one target in one partition. A cell runs one batch at a time and lives until the lease term ends. */
export class Cell {
  /** True if the cell may have due jobs. Set by wake-up hints and polls, cleared when a read finds nothing due. */
  hot = false;
  running = false;
  /** The last key that the current backlog scan has read (see page_reader.ts). Undefined if no scan is active. */
  scanCursor: string | undefined;
  /** Cursor into the key ranges that backlog scans skip. Each scan checks one page from here for due jobs. */
  skippedCursor = '';
  /** Whether the current scan has already read its page at `skippedCursor`. */
  hasCheckedSkipped = false;
  /** Due time of the cell's next delayed job, if the last query found one that is due soon. */
  nextDueAt: Date | undefined;
  /** Whether the current scan has run or postponed any job. */
  scanMadeProgress = false;
  /** True if the last page had a suspected poison job that must wait, because another cell is running one. */
  hasWaitingSuspect = false;
  /** Ids of jobs whose batch failed as a whole. Each runs alone next time, so that only the bad job uses an attempt. */
  private readonly isolated = new Set<string>();
  private readonly deferBackoffUntil = new Map<string, number>();
  /** The cell must write this outcome before it runs any other job. */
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
   * Call before an in-flight marker is sent. Returns the tokens of the markers that it may replace. Their batches have
   * finished, because a cell writes the outcome of a batch before it marks the next one.
   */
  beginMarker(token: string): readonly string[] {
    const { markerTokens } = this.owned;
    const replaces = markerTokens.get(this.target.name) ?? [];
    markerTokens.set(this.target.name, [...replaces, token]);
    return replaces;
  }

  /**
   * Call after the database confirmed the marker. Earlier tokens are dropped: a delayed write of an earlier marker can
   * no longer match. `retained` holds the tokens of locked jobs' markers, which remain stored.
   */
  confirmMarker(token: string, retained: readonly string[] = []): void {
    this.owned.markerTokens.set(this.target.name, [token, ...retained]);
  }

  /** The in-flight markers of locked jobs. The next marker write must preserve them. */
  lockedMarkers(): InflightMarker[] {
    return this.lockedJobs().flatMap(({ marker }) => marker ?? []);
  }

  /** True while an open transaction is moving jobs of this target to the long lane. */
  get isLeavingLane(): boolean {
    return [...this.owned.changes].some(({ target, leaves }) => leaves && target === this.target.name);
  }

  /** Keys whose jobs must not start, because one of their jobs is locked or being changed. */
  lockedKeys(): Set<string> {
    const changing = [...this.owned.changes].filter(({ target }) => target === this.target.name);
    return new Set([...this.lockedJobs(), ...changing].map(({ order_key }) => order_key));
  }

  private lockedJobs(): LockedJob[] {
    return [...this.owned.locked].filter(({ target }) => target === this.target.name);
  }

  /** Records that the key's jobs could not be postponed, because another transaction has locked one of them. */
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
