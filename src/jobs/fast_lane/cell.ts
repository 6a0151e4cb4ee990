/** What this pod remembers of the partitions that it owns, and of their cells. */
import type { LockWait } from '../../common/mongo/store_writer.js';
import type { InflightMark, JobDoc, RowChange } from '../store/jobs.schema.js';
import type { Term } from '../store/partition_lease.store.js';
import type { PreparedOutcome } from '../runs/outcome.service.js';
import type { RegisteredTarget } from '../targets/target_options.js';

export interface LockedRow {
  readonly target: string;
  readonly order_key: string;
  /** The mark that it ran under, with this row alone. Missing where no mark names it. */
  readonly mark: InflightMark | undefined;
  /** May be called again after an error. */
  write(wait: LockWait): Promise<void>;
}

/** One term of this pod on one partition. Taking the partition again makes a new object. */
export class OwnedPartition {
  /** The term is over: no row may start under it. */
  lost = false;
  /** The pod has more than its share, or stops: no new batch starts, and the idle partition is given back. */
  releasing = false;
  /** The lane was told that it may read this partition. */
  announced = false;
  /** Cells that run right now. */
  running = 0;
  /** Outcomes that are not written yet. */
  kept = 0;
  /** Rows whose end cannot be written now: their keys wait. */
  readonly locked = new Set<LockedRow>();
  /** Rows that an open transaction is changing: their keys wait as well. */
  readonly changes = new Set<RowChange>();
  /** Tokens of marks whose targets this pod does not know: it leaves them to a pod that does. */
  foreign: readonly string[] = [];
  /**
   * Per target, the tokens of all marks of this term that may stand in the database: the last confirmed one, and those
   * sent after it, which may still be written late. They stay few: a database that confirms no marks renews no leases,
   * and no mark is sent without a lease.
   */
  readonly marks = new Map<string, readonly string[]>();
  /** Those of them that another pod wrote. */
  private readonly left = new Set<string>();

  constructor(
    readonly term: Term,
    /** Monotonic time until which this pod trusts its lease, counted from before the database was asked. */
    public deadline: number,
    /** The same by the database's time, as it was told to the database. */
    public until: Date,
    /** Marks of the last owner, to be judged before any row of this partition runs. */
    public unjudged: InflightMark[],
    /** Number of admin actions on the partition's rows, as last read. After another one, marks are refused. */
    public rev: number,
    /** This pod's last term on the partition, until `unjudged` is judged: some of these marks may be its own. */
    public earlier?: OwnedPartition,
  ) {}

  get partition(): number {
    return this.term.partition;
  }

  get judged(): boolean {
    return this.unjudged.length === 0;
  }

  /** Nothing runs, and every outcome is written: those of earlier terms, too. */
  get dry(): boolean {
    return this.running === 0 && this.kept === 0 && this.locked.size === 0 && (this.earlier?.dry ?? true);
  }

  /** A mark of an earlier owner that stands on, because some of its rows are locked. The next one replaces it. */
  leaveMark(mark: InflightMark): void {
    if (!this.wrote(mark)) this.left.add(mark.token);
    this.marks.set(mark.target, [...(this.marks.get(mark.target) ?? []), mark.token]);
  }

  /** Whether this pod wrote the mark, in this term or in an earlier one. */
  wrote(mark: InflightMark): boolean {
    const here = this.marks.get(mark.target)?.includes(mark.token) && !this.left.has(mark.token);
    return (here || this.earlier?.wrote(mark)) ?? false;
  }
}

/** How long followers that could not be deferred are left alone: each try holds up the cell. */
const UNDEFERRED_MS = 10_000;

export interface KeptOutcome {
  readonly outcome: PreparedOutcome;
  /** The same row by row. */
  apart(): LockedRow[];
}

/** Runs one batch at a time, and lives as long as its partition's term. */
export class Cell {
  /** Set by hints and checks; cleared by a round that finds nothing due. */
  hot = false;
  running = false;
  /** The last key that the walk has read; undefined outside of a walk. */
  walk: string | undefined;
  /** Where walks that jump over rows for later go on looking for due ones among them: a page each. */
  far = '';
  /** Whether the walk under way has done so. */
  lookedFar = false;
  /** When the next row comes due, if the last search found none and this one soon. */
  next: Date | undefined;
  /** Whether the walk under way has run or deferred anything. */
  walkProgress = false;
  /** The last page has a suspect that waits for another cell's suspect to end. */
  holdsSuspect = false;
  /** Rows of a batch that failed as a whole: each runs alone next time, so that only the bad one is charged. */
  private readonly isolated = new Set<string>();
  private readonly undeferred = new Map<string, number>();
  /** An outcome that is not written yet: the cell must write it before it runs anything else. */
  kept: KeptOutcome | undefined;
  /** The last mark that the database confirmed. */
  mark: InflightMark | undefined;
  /** Rows to read at once: fewer when rows are large. */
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
   * Call before a mark is sent. Returns the tokens of the marks that it may replace: nothing runs under them any more,
   * because a cell writes the outcome of a batch before it marks the next.
   */
  willMark(token: string): readonly string[] {
    const { marks } = this.owned;
    const replaces = marks.get(this.target.name) ?? [];
    marks.set(this.target.name, [...replaces, token]);
    return replaces;
  }

  /**
   * The database confirmed this mark. Earlier ones can no longer be written late: none of them may replace it. `beside`:
   * tokens of those that it left standing.
   */
  hasMarked(token: string, beside: readonly string[] = []): void {
    this.owned.marks.set(this.target.name, [token, ...beside]);
  }

  /** What a new mark has to leave standing. */
  lockedMarks(): InflightMark[] {
    return this.lockedRows().flatMap(({ mark }) => mark ?? []);
  }

  /** A transaction is taking rows of the target into the other lane. */
  get leaves(): boolean {
    return [...this.owned.changes].some(({ target, leaves }) => leaves && target === this.target.name);
  }

  /** Keys of which nothing may run. */
  lockedKeys(): Set<string> {
    const changing = [...this.owned.changes].filter(({ target }) => target === this.target.name);
    return new Set([...this.lockedRows(), ...changing].map(({ order_key }) => order_key));
  }

  private lockedRows(): LockedRow[] {
    return [...this.owned.locked].filter(({ target }) => target === this.target.name);
  }

  /** Somebody else's transaction holds the head, or a follower of it: nobody can defer the followers for now. */
  cannotDefer(order_key: string, now: Date): void {
    this.undeferred.set(order_key, now.getTime() + UNDEFERRED_MS);
  }

  mayDefer(order_key: string, now: Date): boolean {
    if ((this.undeferred.get(order_key) ?? 0) > now.getTime()) return false;
    this.undeferred.delete(order_key);
    return true;
  }

  isolate(row: JobDoc): void {
    this.isolated.add(row._id.toHexString());
  }

  reunite(row: JobDoc): void {
    if (this.isolated.size > 0) this.isolated.delete(row._id.toHexString());
  }

  isIsolated(row: JobDoc): boolean {
    return this.isolated.size > 0 && this.isolated.has(row._id.toHexString());
  }
}
