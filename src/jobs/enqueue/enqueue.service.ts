/** The enqueue API. A job exists if and only if the transaction that enqueued it committed (invariant 1). */
import { Inject, Injectable } from '@nestjs/common';
import { InvalidInputError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/id_generator.js';
import { inSession, resolveTransaction, type TxArgument } from '../../common/transactions/find_transaction_to_join.js';
import { afterCommit, outsideTransaction, Tx, type ForeignTx } from '../../common/transactions/transaction.js';
import type { EnqueueOptions } from './build_job.js';
import { buildJob, type EnqueueCallContext } from './build_job.js';
import { cellOf, JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { inEnqueueSpan, type TraceIds } from '../runs/opentelemetry_spans.js';
import { LossyTransactionBuffer } from '../lossy/buffer_jobs_until_commit.js';
import { toLossyJob } from '../lossy/redis_job_format.js';
import { LossyLane } from '../lossy/connect_engine_to_module.js';
import { DedupePrecheck } from '../policy/dedupe_precheck.js';
import { HOST_COLLECTIONS, type HostCollections } from '../store/collections.js';
import {
  bumpCounter,
  insertWithoutTransaction,
  insertInTransaction,
  upsertDebounced,
  scopedDedupeKey,
} from '../store/enqueue.store.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import type { JobTargetRef } from '../targets/define_target.js';
import { WakeUp } from '../wake_up/wake_up.service.js';

/** One job for `enqueueMany`, with its options. */
export interface EnqueueItem<Payload = unknown> extends EnqueueOptions {
  /** A target name, or a typed target from `defineTarget`. */
  target: string | JobTargetRef<Payload>;
  /** The handler's input. It is stored as JSON. */
  payload: NoInfer<Payload>;
}

/** Gives each item its own payload type, so that one list may name several targets. */
type EnqueueItems<Payloads extends readonly unknown[]> = {
  readonly [Index in keyof Payloads]: EnqueueItem<Payloads[Index]>;
};

/** The result of enqueueing one job. */
export interface EnqueueResult {
  /**
   * Whether a new job was inserted. False if the target already has a job with this `dedupe_key`, if the enqueue was
   * merged into a waiting job (`dedupe`), or if the target is lossy.
   */
  inserted: boolean;
  /**
   * Whether the target is lossy (best-effort). If so, the job is sent to Redis after the commit, and may be dropped.
   */
  lossy: boolean;
}

/** Enqueues jobs. A job that is enqueued in a transaction exists only if that transaction commits. */
@Injectable()
export class SideEffectService {
  private readonly knownKeys = new DedupePrecheck();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
    @Inject(LossyLane) private readonly lossyLane: LossyLane,
    @Inject(LossyTransactionBuffer) private readonly lossyCommits: LossyTransactionBuffer,
  ) {}

  /**
   * Enqueues one job. Invalid input throws `InvalidInputError` before anything is written.
   *
   * @param target A target name, or a typed target from `defineTarget`.
   * @param payload The handler's input. It is stored as JSON.
   * @param tx The transaction to join, or `null` for none. Default: the transaction that the calling code runs in.
   */
  async enqueue<Payload = unknown>(
    target: string | JobTargetRef<Payload>,
    payload: NoInfer<Payload>,
    options: EnqueueOptions = {},
    tx?: TxArgument,
  ): Promise<EnqueueResult> {
    const [result] = await this.enqueueAll([{ ...options, target, payload }], tx);
    return result!;
  }

  /**
   * Enqueues several jobs in one write, and returns the results in item order. If two items have the same target and
   * `dedupe_key`, the first is kept. `tx` works as in `enqueue`.
   */
  async enqueueMany<Payloads extends readonly unknown[]>(
    items: EnqueueItems<Payloads>,
    tx?: TxArgument,
  ): Promise<EnqueueResult[]> {
    return this.enqueueAll(items, tx);
  }

  private enqueueAll(items: readonly EnqueueItem[], tx?: TxArgument): Promise<EnqueueResult[]> {
    const targets = items.map(({ target }) => nameOf(target));
    const request = this.config.context.current();
    return inEnqueueSpan(targets, request, (trace) => {
      // If there is no current trace, all jobs of this call share a new trace id.
      const { trace_id = this.ids.token().replaceAll('-', ''), traceparent } = trace; // W3C trace ids have no dashes
      return this.enqueueTraced(items, { trace_id, traceparent }, tx);
    });
  }

  private async enqueueTraced(
    items: readonly EnqueueItem[],
    trace: TraceIds & { trace_id: string },
    tx: TxArgument,
  ): Promise<EnqueueResult[]> {
    const prepared = this.prepareJobs(items, trace);
    const transaction = resolveTransaction(tx);
    const lossy = firstOfEachKey(prepared.filter(isLossy)).map(({ job, item }) => toLossyJob(job, item));
    // Register the commit hook for lossy jobs before the first `await`. If the caller does not await this enqueue, the
    // transaction may end in the meantime and accept no more hooks.
    if (transaction && lossy.length > 0) this.lossyCommits.add(transaction, lossy);
    const unique = firstOfEachKey(lossy.length > 0 ? prepared.filter((entry) => !isLossy(entry)) : prepared);
    const written: JobDoc[] = [];
    if (unique.length > 0) {
      // Register the hook before the first `await`, while the transaction is still open. The commit waits for the write
      // below, so the hook sees the complete list of written jobs.
      if (transaction) afterCommit(transaction, () => this.notifyCommitted(written));
      written.push(...(await this.writeAll(unique, transaction)));
      if (!transaction) outsideTransaction(() => this.notifyCommitted(written));
    }
    if (!transaction && lossy.length > 0) await this.lossyLane.handOver(lossy);
    const kept = new Set(written);
    return prepared.map((entry) => ({ inserted: kept.has(entry.job), lossy: isLossy(entry) }));
  }

  private prepareJobs(items: readonly EnqueueItem[], trace: TraceIds & { trace_id: string }): PreparedJob[] {
    const { partitions, max_payload_bytes, context } = this.config;
    const call: EnqueueCallContext = {
      now: this.clock.now(),
      partitions,
      max_payload_bytes,
      trace_id: trace.trace_id,
      traceparent: trace.traceparent,
      actor: context.current()?.actor,
      jobId: (at) => this.ids.jobId(at),
      sortable: () => this.ids.sortable(),
    };
    return items.map((item, index) => {
      const target = this.targets.require(nameOf(item.target), `items[${index}].target`);
      return { item, target, job: buildJob(target, item, call, `items[${index}]`) };
    });
  }

  /**
   * Returns the next sequence number of `key`, for the `version` option. The numbers increase in commit order. Throws
   * `transaction_required` outside of a transaction.
   */
  async nextVersion(key: string, tx?: Tx | ForeignTx): Promise<number> {
    const transaction = resolveTransaction(tx);
    if (!transaction) throw new InvalidInputError('transaction_required', 'nextVersion: expected a transaction', 'tx');
    if (typeof key !== 'string' || key === '')
      throw new InvalidInputError('invalid_key', 'nextVersion: expected a key', 'key');
    return inSession(transaction, () => bumpCounter(this.collections, key, transaction.session));
  }

  /** Writes the jobs to the database, and returns those that were inserted as new documents. */
  private async writeAll(prepared: readonly PreparedJob[], tx: Tx | ForeignTx | undefined): Promise<JobDoc[]> {
    const debounced = prepared.filter(({ job }) => job.waiting_key !== undefined);
    const plain = (debounced.length > 0 ? prepared.filter((entry) => !debounced.includes(entry)) : prepared).map(
      ({ job }) => job,
    );
    const inserted = plain.length > 0 ? await this.write(plain, tx) : [];
    const written = plain.filter((_, index) => inserted[index]);
    for (const { job, item } of debounced) {
      const write = ({ session }: Tx | ForeignTx): Promise<boolean> =>
        upsertDebounced(this.collections, job, item.dedupe?.max_wait_ms, session);
      const writeInOwnTransaction = (): Promise<boolean> =>
        outsideTransaction(() => this.collections.inTransaction(write));
      if (await (tx ? inSession(tx, () => write(tx)) : writeInOwnTransaction())) written.push(job);
    }
    return written;
  }

  private async write(jobs: JobDoc[], tx: Tx | ForeignTx | undefined): Promise<boolean[]> {
    crashPoint('before_insert');
    const inserted = tx
      ? await this.writeInTransaction(tx, jobs)
      : await insertWithoutTransaction(this.collections, jobs);
    crashPoint('after_insert');
    return inserted;
  }

  private async writeInTransaction(tx: Tx | ForeignTx, jobs: JobDoc[]): Promise<boolean[]> {
    const withExplicitKey = jobs.filter((job) => !job.generated_key);
    const keys = withExplicitKey.map((job) => job.dedupe_key);
    const targets = new Set(withExplicitKey.map((job) => job.target));
    // MongoDB aborts the transaction if an insert has a duplicate dedupe key. A query for existing keys avoids that.
    // Run the query first if the engine cannot retry the transaction, if this is already a retry, or if these targets
    // had duplicates recently.
    const shouldPrecheck = !(tx instanceof Tx) || tx.careful || this.knownKeys.isNeeded(targets);
    const inserted = await inSession(tx, () =>
      insertInTransaction(this.collections, jobs, keys, tx.session, shouldPrecheck),
    );
    if (inserted.includes(false)) this.knownKeys.recordDuplicate(targets);
    else if (jobs.length > 1) this.knownKeys.recordNoDuplicate(targets);
    return inserted;
  }

  private notifyCommitted(jobs: readonly JobDoc[]): void {
    if (jobs.length === 0) return;
    this.events.emit({ type: 'enqueued', rows: jobs.map(cellOf) });
    this.wakeUp.committed(jobs);
  }
}

/** An enqueue item and the job document built from it. */
interface PreparedJob {
  readonly item: EnqueueItem;
  readonly target: RegisteredTarget;
  readonly job: JobDoc;
}

const isLossy = ({ target }: PreparedJob): boolean => target.lossy === true;

function nameOf(target: string | JobTargetRef): string {
  return typeof target === 'object' && target !== null ? target.name : target;
}

function firstOfEachKey(prepared: readonly PreparedJob[]): readonly PreparedJob[] {
  if (prepared.length < 2) return prepared;
  const seen = new Map<string, PreparedJob>();
  for (const entry of prepared) if (!seen.has(scopedDedupeKey(entry.job))) seen.set(scopedDedupeKey(entry.job), entry);
  return [...seen.values()];
}
