/**
 * An in-memory model of the database, for one target in one partition. Each method is one command, with the same
 * fencing conditions as its counterpart in src/jobs/store. Outcomes follow the real rules in src/jobs/policy.
 */
import type { DeliveryMode } from '../../../../src/jobs/jobs.types.js';
import type { JobDecision } from '../../../../src/jobs/policy/job_outcome.js';
import { decideAfterTakeover } from '../../../../src/jobs/policy/crash_recovery.js';

export const SECOND = 1_000;
export const LEASE_MS = 30 * SECOND;
/** The maximum number of jobs that one read returns. It is small, so that the jobs of a key often span two pages. */
export const PAGE = 4;
const MAX_CRASHES = 3;

export interface ModelJob {
  readonly id: number;
  readonly order_key: string;
  readonly version: number;
  readonly bytes: 1;
  readonly run_at: Date;
  next_run_at: Date;
  status: 'PENDING' | 'DEAD';
  attempts: number;
  crashes: number;
  outcome_token: string | undefined;
  /** The logical time at which the job was enqueued, or retried by an admin. */
  since: number;
  retried: boolean;
}

export interface ModelMarker {
  readonly token: string;
  readonly ids: readonly number[];
}

/** What the owner of a partition reads from it: the fencing token, the revision and the list of jobs in flight. */
export interface PartitionLease {
  readonly token: string;
  readonly rev: number;
  readonly inflight: ModelMarker | undefined;
}

export interface ModelOutcome {
  /** The job as the pod read it. */
  readonly job: ModelJob;
  readonly decision: JobDecision;
}

export const inOrder = (a: ModelJob, b: ModelJob): number => a.version - b.version || a.id - b.id;

export class Database {
  now = 0;
  /** A logical clock that orders events even when `now` does not advance. */
  tick = 0;
  unavailableUntil = 0;
  private readonly jobs = new Map<number, ModelJob>();
  private readonly enqueued: number[] = [];
  private owner: string | undefined;
  private lease_until = 0;
  private lease: PartitionLease = { token: '', rev: 0, inflight: undefined };
  private tokens = 0;

  constructor(private readonly mode: DeliveryMode) {}

  newToken(): string {
    return `t${++this.tokens}`;
  }

  waiting(): ModelJob[] {
    return [...this.jobs.values()].filter((job) => job.status === 'PENDING');
  }

  enqueue(order_key: string, version: number, delay_s: number): void {
    const run_at = new Date(this.now + delay_s * SECOND);
    const job = { id: this.tick, order_key, version, bytes: 1, run_at, next_run_at: run_at, since: this.tick } as const;
    const fresh = { status: 'PENDING', attempts: 0, crashes: 0, outcome_token: undefined, retried: false } as const;
    this.jobs.set(job.id, { ...job, ...fresh });
    this.enqueued.push(job.id);
  }

  /** Returns the ids of the jobs that were enqueued and later deleted. */
  deletedIds(): number[] {
    return this.enqueued.filter((id) => !this.jobs.has(id));
  }

  /**
   * Retries a dead job, if there is one. Also increments the partition's revision. A pod must then read its jobs again
   * before it sends them, so it sees the retried job.
   */
  retryDead(): ModelJob | undefined {
    const job = [...this.jobs.values()].find(({ status }) => status === 'DEAD');
    if (!job) return undefined;
    this.lease = { ...this.lease, rev: this.lease.rev + 1 };
    const fresh = { status: 'PENDING', attempts: 0, crashes: 0, next_run_at: new Date(this.now) } as const;
    return Object.assign(job, fresh, { since: this.tick, retried: true });
  }

  renewLease(owner: string): PartitionLease | undefined {
    if (this.owner !== owner || this.lease_until <= this.now) return undefined;
    this.lease_until = this.now + LEASE_MS;
    return this.lease;
  }

  takePartition(owner: string): PartitionLease | undefined {
    if (this.lease_until > this.now) return undefined;
    this.owner = owner;
    this.lease_until = this.now + LEASE_MS;
    return (this.lease = { ...this.lease, token: this.newToken() });
  }

  /**
   * Records jobs as in flight before the pod sends them. `rev` is the partition's revision from before the pod read the
   * jobs. The write is refused if the revision has changed since then. Pass undefined to skip the revision check.
   */
  mark(token: string, rev: number | undefined, inflight: ModelMarker): 'marked' | 'lost' | { changed: number } {
    if (this.lease.token !== token || this.lease_until <= this.now) return 'lost';
    if (rev !== undefined && rev !== this.lease.rev) return { changed: this.lease.rev };
    this.lease = { ...this.lease, inflight };
    return 'marked';
  }

  recover({ ids, token }: ModelMarker): void {
    for (const id of ids) {
      const job = this.jobs.get(id);
      if (job?.status !== 'PENDING' || job.outcome_token === token) continue;
      const verdict = decideAfterTakeover(this.mode, job.crashes, MAX_CRASHES);
      Object.assign(job, { crashes: verdict.crashes, outcome_token: token });
      if (verdict.do === 'dead') job.status = 'DEAD';
    }
  }

  /**
   * Takes a list of in-flight jobs, and records those that are still waiting as "not sent". Only the pod that wrote the
   * list calls this, because no other pod knows which jobs were sent.
   */
  recordNotSent({ ids, token }: ModelMarker): void {
    for (const job of this.waiting()) if (ids.includes(job.id)) job.outcome_token = token;
  }

  removeMarker(token: string): 'pulled' | 'lost' {
    if (this.lease.token !== token) return 'lost';
    this.lease = { ...this.lease, inflight: undefined };
    return 'pulled';
  }

  /** Returns one page of due jobs, oldest first. */
  due(): ModelJob[] {
    const due = this.waiting().filter((job) => +job.next_run_at <= this.now);
    return due.sort((a, b) => +a.next_run_at - +b.next_run_at || a.id - b.id).slice(0, PAGE);
  }

  /** Returns one page of waiting jobs, sorted by key and then by version. The callback selects the keys to include. */
  ordered(wanted: (key: string) => boolean): ModelJob[] {
    const jobs = this.waiting().filter((job) => wanted(job.order_key));
    return jobs.sort((a, b) => a.order_key.localeCompare(b.order_key) || inOrder(a, b)).slice(0, PAGE);
  }

  deferFollowers(heads: readonly ModelJob[]): void {
    for (const head of heads)
      for (const job of this.waiting())
        if (job.order_key === head.order_key && inOrder(job, head) > 0 && +job.next_run_at <= this.now)
          job.next_run_at = head.next_run_at;
  }

  releaseFollowers(heads: readonly ModelJob[]): void {
    for (const head of heads)
      for (const job of this.waiting()) {
        const deferred = job.attempts === 0 || +job.next_run_at === +head.next_run_at;
        if (job.order_key === head.order_key && +job.next_run_at > this.now && deferred)
          job.next_run_at = new Date(Math.max(+job.run_at, this.now));
      }
  }

  /** Writes the outcomes of a batch. Returns the jobs whose write was applied. */
  writeOutcome(outcomes: readonly ModelOutcome[], token: string): ModelJob[] {
    return outcomes.filter((outcome) => this.applyOutcome(outcome, token)).map(({ job }) => job);
  }

  private applyOutcome({ job: asRead, decision }: ModelOutcome, token: string): boolean {
    const job = this.jobs.get(asRead.id);
    if (job?.status === 'DEAD' && job.outcome_token === token && decision.do === 'complete') {
      // The partition's new owner made this job DEAD, because its outcome was unknown. The old owner now reports
      // success.
      return this.jobs.delete(job.id);
    }
    if (job?.status !== 'PENDING') return false;
    if (decision.do === 'complete') return this.jobs.delete(job.id);
    if (job.attempts !== asRead.attempts || job.outcome_token !== asRead.outcome_token) return false;
    job.outcome_token = token;
    if (decision.do === 'retry' || decision.do === 'dead') job.attempts = decision.attempts;
    if (decision.do === 'retry') job.next_run_at = decision.next_run_at;
    if (decision.do === 'dead') job.status = 'DEAD';
    return true;
  }
}
