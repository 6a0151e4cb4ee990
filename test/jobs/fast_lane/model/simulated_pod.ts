/**
 * A model of a pod's heartbeat loop and job loop, mirroring src/jobs/fast_lane/batch_runner.ts. Both loops are
 * generators that yield wherever another process could run, so the scenario controls the interleaving.
 */
import type { DeliveryMode } from '../../../../src/jobs/jobs.types.js';
import { planPage, takeBatch } from '../../../../src/jobs/policy/per_key_ordering.js';
import { decideOutcome, targetVerdict, type RunResult } from '../../../../src/jobs/policy/job_outcome.js';
import { LEASE_MS, PAGE, SECOND, type Database, type ModelMarker, type ModelJob } from './simulated_database.js';
import { LONGEST_SEND_MS, type BatchTicks, type Target } from './simulated_target.js';

export interface CellRules {
  readonly mode: DeliveryMode;
  readonly max_in_flight: number;
}

/** The safety mechanisms that a test can disable, to show which guarantee depends on each. */
export type Guard = 'marker' | 'recovery' | 'outcome retry' | 'ordered read' | 'revision' | 'lease check';

interface OwnedPartition {
  readonly token: string;
  deadline: number;
  rev: number;
  unrecovered: ModelMarker | undefined;
}

interface Page {
  readonly jobs: readonly ModelJob[];
  readonly full: boolean;
  readonly read: number;
}

type Batch = readonly (readonly ModelJob[])[];

const HEARTBEAT_MS = 10 * SECOND;
const RETRIES = { max_attempts: 3, retry: { delays_ms: [5 * SECOND, 20 * SECOND], jitter: 0 } };

/**
 * The model reuses this error object. Capturing a new stack trace for each error would take most of the test's time.
 */
const NO_RESPONSE = new Error('the database did not respond');

export class Pod {
  private owned: OwnedPartition | undefined;
  private beatAt = 0;
  /** The last ordering key that the current scan of the backlog has read. Undefined if no scan is in progress. */
  private scanCursor: string | undefined;
  /** The commands that store job results and have not succeeded yet. Each command is idempotent. */
  private unwritten: (() => void)[] = [];
  private losesReply = false;
  /**
   * The token of each batch that this pod recorded, or tried to record, as in flight. The pod knows which jobs of these
   * batches it really sent.
   */
  private readonly markerTokens = new Set<string>();
  /** True while a batch is running. */
  private busy = false;
  private readonly loops = [this.loop(() => this.heartbeat()), this.loop(() => this.round())];

  constructor(
    private readonly name: string,
    private readonly rules: CellRules,
    private readonly database: Database,
    private readonly target: Target,
    private readonly without: Guard | undefined,
  ) {}

  advance(): void {
    for (const loop of this.loops) loop.next();
  }

  loseReply(): void {
    this.losesReply = true;
  }

  private *loop(step: () => Generator<void>): Generator<void> {
    for (;;) {
      yield;
      try {
        yield* step();
      } catch (error) {
        if (error !== NO_RESPONSE) throw error;
      }
    }
  }

  /** Runs a database command. Yields before and after it, to model the travel time of request and response. */
  private *execute<T>(command: () => T): Generator<void, T> {
    yield;
    if (this.database.now < this.database.unavailableUntil) throw NO_RESPONSE;
    const result = command();
    yield;
    if (!this.losesReply) return result;
    this.losesReply = false;
    throw NO_RESPONSE;
  }

  private *heartbeat(): Generator<void> {
    const { database, name } = this;
    if (database.now < this.beatAt) return;
    let sentAt = database.now;
    let lease = yield* this.execute(() => database.renewLease(name));
    if (!lease) {
      this.owned = undefined;
      sentAt = database.now;
      lease = yield* this.execute(() => database.takePartition(name));
    }
    if (lease && lease.token !== this.owned?.token) {
      this.owned = { token: lease.token, rev: lease.rev, unrecovered: lease.inflight, deadline: 0 };
    }
    this.beatAt = database.now + HEARTBEAT_MS;
    if (!this.owned) return;
    this.owned.deadline = sentAt + LEASE_MS;
    yield* this.recoverAcquired(this.owned);
  }

  private *recoverAcquired(owned: OwnedPartition): Generator<void> {
    const { unrecovered, token } = owned;
    if (!unrecovered || this.busy || this.unwritten.length > 0) return;
    if (this.markerTokens.has(unrecovered.token)) yield* this.execute(() => this.database.recordNotSent(unrecovered));
    else if (this.without !== 'recovery') yield* this.execute(() => this.database.recover(unrecovered));
    if ((yield* this.execute(() => this.database.removeMarker(token))) === 'pulled') owned.unrecovered = undefined;
  }

  private mayStart(owned: OwnedPartition): boolean {
    if (owned.unrecovered) return false;
    if (this.without === 'lease check') return true;
    return owned === this.owned && owned.deadline - this.database.now >= LONGEST_SEND_MS;
  }

  private *round(): Generator<void> {
    const { owned, database } = this;
    this.busy = false;
    if (this.without === 'outcome retry') this.unwritten = [];
    yield* this.flushOutcome();
    if (!owned || !this.mayStart(owned)) return;
    const { rev } = owned;
    const now = new Date(database.now);
    const page = yield* this.readPage();
    if (!page) return;
    const plan = planPage(page.jobs, now, page.full);
    const heads = plan.held.filter((key) => key.may_have_due_followers).map(({ head }) => head);
    if (heads.length > 0) yield* this.execute(() => database.deferFollowers(heads));
    const limits = { max_rows: this.rules.max_in_flight, max_bytes: Infinity };
    let rest = plan.sequences;
    while (rest.length > 0 && this.mayStart(owned)) {
      const taken = takeBatch(rest, limits, ({ crashes }) => crashes > 0);
      this.busy = true;
      const blocked = yield* this.runBatch(owned, taken.batch, { rev, read: page.read });
      if (!blocked) return;
      rest = taken.rest.filter((sequence) => !blocked.has(sequence[0]!.order_key));
    }
  }

  private *readPage(): Generator<void, Page | undefined> {
    const { database } = this;
    if (this.scanCursor === undefined) {
      const due = yield* this.read(() => database.due());
      if (due.jobs.length === 0) return undefined;
      if (this.without === 'ordered read') return due;
      const keys = new Set(due.jobs.map((job) => job.order_key));
      if (!due.full) return yield* this.read(() => database.ordered((key) => keys.has(key)));
      this.scanCursor = '';
    }
    const after = this.scanCursor;
    const page = yield* this.read(() => database.ordered((key) => key > after));
    this.scanCursor = page.full ? page.jobs.at(-1)!.order_key : undefined;
    return page;
  }

  private read(command: () => readonly ModelJob[]): Generator<void, Page> {
    return this.execute(() => {
      const jobs = command().map((job) => ({ ...job }));
      return { jobs, full: jobs.length === PAGE, read: this.database.tick };
    });
  }

  /**
   * Records the batch as in flight, sends it, and stores the results. Returns the ordering keys of the jobs that did
   * not succeed. The caller must skip the later jobs of those keys.
   *
   * Returns undefined if the database refused to record the batch. The caller must then discard all jobs that it has
   * read.
   */
  private *runBatch(
    owned: OwnedPartition,
    batch: Batch,
    { rev, read }: { rev: number; read: number },
  ): Generator<void, Set<string> | undefined> {
    const { database, target, name } = this;
    const token = database.newToken();
    const marked = this.without === 'marker' ? database.tick : yield* this.mark(owned, rev, token, batch);
    if (marked === undefined) return undefined;
    const results = this.mayStart(owned) ? this.send(batch, { read, marked }) : new Map<ModelJob, RunResult>();
    for (const job of batch.flat()) if (!results.has(job)) results.set(job, { kind: 'not_started' });
    // Wait until the clock advances, because a send always takes some time.
    for (const began = database.now; database.now === began;) yield;
    target.finishSending(name);
    this.unwritten = this.outcomeOf(results, token);
    yield* this.flushOutcome();
    return new Set([...results].filter(([, { kind }]) => kind !== 'success').map(([job]) => job.order_key));
  }

  /** Records the batch as in flight. Returns the logical time of that write, or undefined if the write was refused. */
  private *mark(owned: OwnedPartition, rev: number, token: string, batch: Batch): Generator<void, number | undefined> {
    const mark = { token, ids: batch.flat().map(({ id }) => id) };
    this.markerTokens.add(token);
    const expectedRev = this.without === 'revision' ? undefined : rev;
    const { result, tick } = yield* this.execute(() => {
      return { result: this.database.mark(owned.token, expectedRev, mark), tick: this.database.tick };
    });
    if (typeof result === 'object') owned.rev = result.changed;
    return result === 'marked' ? tick : undefined;
  }

  private send(batch: Batch, seen: BatchTicks): Map<ModelJob, RunResult> {
    const results = new Map<ModelJob, RunResult>();
    for (const sequence of batch) {
      for (const [index, job] of sequence.entries()) {
        const result = this.target.run(this.name, job, sequence.slice(0, index), seen);
        results.set(job, result);
        if (targetVerdict(result, this.rules.mode) === 'down') return results;
        if (result.kind !== 'success') break;
      }
    }
    return results;
  }

  private outcomeOf(results: ReadonlyMap<ModelJob, RunResult>, token: string): (() => void)[] {
    const rules = { delivery_mode: this.rules.mode, ...RETRIES };
    const now = new Date(this.database.now);
    const outcomes = [...results].map(([job, result]) => ({
      job,
      decision: decideOutcome(job, result, rules, now, () => 0),
    }));
    const heads = outcomes.filter(({ job, decision }) => {
      return decision.do === 'dead' || (decision.do === 'complete' && job.attempts > 0);
    });
    return [
      () => {
        // Tell the model target which jobs are allowed to run again. A job with an unknown outcome is not allowed to,
        // even after the pod has stored that outcome.
        for (const job of this.database.writeOutcome(outcomes, token))
          if (results.get(job)!.kind !== 'unknown') this.target.settled(job);
      },
      () => this.database.releaseFollowers(heads.map(({ job }) => job)),
    ];
  }

  private *flushOutcome(): Generator<void> {
    for (; this.unwritten.length > 0; this.unwritten.shift()) yield* this.execute(this.unwritten[0]!);
  }
}
