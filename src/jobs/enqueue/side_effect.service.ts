/**
 * The enqueue API. A row exists if and only if the transaction it was enqueued in committed (invariant 1). Invalid
 * input throws before anything is written, and the error names the field.
 */
import { Inject, Injectable } from '@nestjs/common';
import { InvalidInputError } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { crashPoint } from '../../common/ports/crash_points.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import { inSession, openTransaction, type TxArgument } from '../../common/transactions/callers_transaction.js';
import { afterCommit, outsideTransaction, Tx, type ForeignTx } from '../../common/transactions/transaction.js';
import type { EnqueueOptions } from './enqueue_row.js';
import { toRow, type CallFacts } from './enqueue_row.js';
import { cellOf, JobsEvents } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { inEnqueueSpan, type TraceIds } from '../runs/job_traces.js';
import { LossyCommits } from '../lossy/lossy_commits.js';
import { toLossyJob } from '../lossy/lossy_job.js';
import { LossyLane } from '../lossy/lossy_lane.js';
import { KnownKeys } from '../policy/known_keys.js';
import { HOST_COLLECTIONS, type HostCollections } from '../store/collections.js';
import { bumpCounter, insertAlone, insertInTransaction, insertOrTakeOver, placeOfKey } from '../store/enqueue.store.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import type { RegisteredTarget } from '../targets/target_options.js';
import type { JobTargetRef } from '../targets/target_ref.js';
import { WakeUp } from '../wake_up/wake_up.service.js';

/** `target`: a name, or a reference that knows its payload's type (`defineTarget`). */
export interface EnqueueItem<Payload = unknown> extends EnqueueOptions {
  target: string | JobTargetRef<Payload>;
  payload: NoInfer<Payload>;
}

/** Gives each item its own payload type, so that one list may name several targets. */
type EnqueueItems<Payloads extends readonly unknown[]> = {
  readonly [Index in keyof Payloads]: EnqueueItem<Payloads[Index]>;
};

export interface EnqueueResult {
  /**
   * False when a row of its target with this `dedupe_key` exists already (nothing was written), when a job that waits has taken this one
   * over (`dedupe`), and always for lossy targets.
   */
  inserted: boolean;
  /** The target is lossy: the job is handed to Redis after the commit, or dropped. */
  lossy: boolean;
}

@Injectable()
export class SideEffectService {
  private readonly knownKeys = new KnownKeys();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(HOST_COLLECTIONS) private readonly collections: HostCollections,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(WakeUp) private readonly wakeUp: WakeUp,
    @Inject(LossyLane) private readonly lossyLane: LossyLane,
    @Inject(LossyCommits) private readonly lossyCommits: LossyCommits,
  ) {}

  async enqueue<Payload = unknown>(
    target: string | JobTargetRef<Payload>,
    payload: NoInfer<Payload>,
    options: EnqueueOptions = {},
    tx?: TxArgument,
  ): Promise<EnqueueResult> {
    const [result] = await this.enqueueAll([{ ...options, target, payload }], tx);
    return result!;
  }

  /** One write for all items. Of two items of a target with the same `dedupe_key` the first is kept. Results are in item order. */
  async enqueueMany<Payloads extends readonly unknown[]>(
    items: EnqueueItems<Payloads>,
    tx?: TxArgument,
  ): Promise<EnqueueResult[]> {
    return this.enqueueAll(items, tx);
  }

  private enqueueAll(items: readonly EnqueueItem[], tx?: TxArgument): Promise<EnqueueResult[]> {
    const targets = items.map(({ target }) => nameOf(target));
    const request = this.config.context.current();
    return inEnqueueSpan(targets, request, (carried) => {
      // Without a trace to continue, all rows of the call share a new one.
      const { trace_id = this.ids.token().replaceAll('-', ''), traceparent } = carried; // as W3C has it: digits only
      return this.enqueueTraced(items, { trace_id, traceparent }, tx);
    });
  }

  private async enqueueTraced(
    items: readonly EnqueueItem[],
    carried: TraceIds & { trace_id: string },
    tx: TxArgument,
  ): Promise<EnqueueResult[]> {
    const made = this.makeRows(items, carried);
    const transaction = openTransaction(tx);
    const lossy = firstOfEachKey(made.filter(isLossy)).map(({ row, item }) => toLossyJob(row, item));
    // Registered before the first `await`: a caller that does not await this enqueue may end its transaction meanwhile,
    // which then takes no more hooks.
    if (transaction && lossy.length > 0) this.lossyCommits.add(transaction, lossy);
    const unique = firstOfEachKey(lossy.length > 0 ? made.filter((one) => !isLossy(one)) : made);
    const written: JobDoc[] = [];
    if (unique.length > 0) {
      // Registered early for the same reason. The commit waits for the write, so the hook finds `written` filled.
      if (transaction) afterCommit(transaction, () => this.announce(written));
      written.push(...(await this.writeAll(unique, transaction)));
      if (!transaction) outsideTransaction(() => this.announce(written));
    }
    if (!transaction && lossy.length > 0) await this.lossyLane.handOver(lossy);
    const kept = new Set(written);
    return made.map((one) => ({ inserted: kept.has(one.row), lossy: isLossy(one) }));
  }

  private makeRows(items: readonly EnqueueItem[], carried: TraceIds & { trace_id: string }): Made[] {
    const { partitions, max_payload_bytes, context } = this.config;
    const facts: CallFacts = {
      now: this.clock.now(),
      partitions,
      max_payload_bytes,
      trace_id: carried.trace_id,
      traceparent: carried.traceparent,
      actor: context.current()?.actor,
      rowId: (at) => this.ids.row(at),
      sortable: () => this.ids.sortable(),
    };
    return items.map((item, index) => {
      const target = this.targets.require(nameOf(item.target), `items[${index}].target`);
      return { item, target, row: toRow(target, item, facts, `items[${index}]`) };
    });
  }

  /** A number for `version` that grows per key, in commit order. Needs a transaction: without one no order is kept. */
  async nextVersion(key: string, tx?: Tx | ForeignTx): Promise<number> {
    const transaction = openTransaction(tx);
    if (!transaction) throw new InvalidInputError('transaction_required', 'nextVersion: expected a transaction', 'tx');
    if (typeof key !== 'string' || key === '')
      throw new InvalidInputError('invalid_key', 'nextVersion: expected a key', 'key');
    return inSession(transaction, () => bumpCounter(this.collections, key, transaction.session));
  }

  /** Answers the rows that were inserted. */
  private async writeAll(made: readonly Made[], tx: Tx | ForeignTx | undefined): Promise<JobDoc[]> {
    const waiting = made.filter(({ row }) => row.waiting_key !== undefined);
    const plain = (waiting.length > 0 ? made.filter((one) => !waiting.includes(one)) : made).map(({ row }) => row);
    const inserted = plain.length > 0 ? await this.write(plain, tx) : [];
    const written = plain.filter((_, index) => inserted[index]);
    for (const { row, item } of waiting) {
      const write = ({ session }: Tx | ForeignTx): Promise<boolean> =>
        insertOrTakeOver(this.collections, row, item.dedupe?.max_wait_ms, session);
      const alone = (): Promise<boolean> => outsideTransaction(() => this.collections.inTransaction(write));
      if (await (tx ? inSession(tx, () => write(tx)) : alone())) written.push(row);
    }
    return written;
  }

  private async write(rows: JobDoc[], tx: Tx | ForeignTx | undefined): Promise<boolean[]> {
    crashPoint('before_insert');
    const inserted = tx ? await this.writeIn(tx, rows) : await insertAlone(this.collections, rows);
    crashPoint('after_insert');
    return inserted;
  }

  private async writeIn(tx: Tx | ForeignTx, rows: JobDoc[]): Promise<boolean[]> {
    const given = rows.filter((row) => !row.generated_key);
    const keys = given.map((row) => row.dedupe_key);
    const targets = new Set(given.map((row) => row.target));
    // Without a look first, a known key aborts the attempt. The engine cannot run a foreign transaction again, and its
    // own must not fail twice for this reason: both always look. Otherwise `knownKeys` decides.
    const look = !(tx instanceof Tx) || tx.careful || this.knownKeys.expected(targets);
    const inserted = await inSession(tx, () => insertInTransaction(this.collections, rows, keys, tx.session, look));
    if (inserted.includes(false)) this.knownKeys.met(targets);
    else if (rows.length > 1) this.knownKeys.metNone(targets);
    return inserted;
  }

  private announce(rows: readonly JobDoc[]): void {
    if (rows.length === 0) return;
    this.events.emit({ type: 'enqueued', rows: rows.map(cellOf) });
    this.wakeUp.committed(rows);
  }
}

/** An item and the row it became. */
interface Made {
  readonly item: EnqueueItem;
  readonly target: RegisteredTarget;
  readonly row: JobDoc;
}

const isLossy = ({ target }: Made): boolean => target.lossy === true;

function nameOf(target: string | JobTargetRef): string {
  return typeof target === 'object' && target !== null ? target.name : target;
}

function firstOfEachKey(made: readonly Made[]): readonly Made[] {
  if (made.length < 2) return made;
  const seen = new Map<string, Made>();
  for (const one of made) if (!seen.has(placeOfKey(one.row))) seen.set(placeOfKey(one.row), one);
  return [...seen.values()];
}
