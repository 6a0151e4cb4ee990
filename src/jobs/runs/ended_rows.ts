/**
 * Ends rows, and tells the `on_end` hook of their target in the same transaction.
 *
 * For one row the hook gets `MOST_CALLS` calls and `MOST_MS` in all. After that the row ends without it: a hook that
 * never returns would block the row and its followers for ever, and one that aborts its transaction each time would be
 * called again for two minutes. Faults of the database do not count: the hook is then called again later.
 *
 * A hook may also end its process. While a run ends, the row's mark or claim tells the next pod of the crash. A judge
 * of dead pods' rows writes down each try before it calls the hook, and after `MOST_ON_END_TRIES` goes on without it:
 * otherwise one row would kill pod after pod.
 */
import { Inject, Injectable } from '@nestjs/common';
import { isLocked } from '../../common/errors.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { ID_SOURCE, type IdSource } from '../../common/ports/ids.js';
import type { ForeignTx, Tx } from '../../common/transactions/transaction.js';
import { JobsEvents, rowRef } from '../jobs.events.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs.options.js';
import { POD, type Pod } from '../pod/pod.js';
import { MOST_ON_END_TRIES, type ReclaimVerdict, type TakeoverVerdict } from '../policy/crashes.js';
import { deathOf, toJobEnd, type Ended } from '../policy/job_end.js';
import {
  HOST_COLLECTIONS,
  JOBS_COLLECTIONS,
  type HostCollections,
  type JobsCollections,
} from '../store/collections.js';
import type { JobDoc } from '../store/jobs.schema.js';
import { readWhole, writeOneOutcome, writeOutcomeIn, writeOutcomes } from '../store/outcome.store.js';
import { onEndTryOperation, onEndTryTakenBack, type DeleteOne, type UpdateOne } from '../store/outcome_update.js';
import { JobTargetsRegistry } from '../targets/job_targets.registry.js';
import { EndHooks } from './end_hooks.js';
import { toJob } from './job_runner.js';

/** A takeover's or a reclaim's verdict on a row. */
export interface JudgedRow {
  readonly row: JobDoc;
  readonly verdict: TakeoverVerdict | ReclaimVerdict;
  /** The update that carries out the verdict, for the row as it is now. */
  operation(row: JobDoc): UpdateOne;
}

/** A row that its pod has left behind, and that ends now. */
interface LeftRow {
  readonly row: JobDoc;
  /** What the row says from now on, should `on_end` end this process. */
  readonly crashes: number;
  operation(row: JobDoc): UpdateOne | DeleteOne;
  /** For one that does not go DEAD. */
  readonly ended?: Ended;
}

/** Names rows of whose end a transaction tells the hooks. */
export interface Hearing {
  /** The rows as they are, before they are changed. Without a command, and empty, where no target of them has a hook. */
  read(rows: readonly Pick<JobDoc, '_id' | 'target'>[]): Promise<readonly JobDoc[]>;
  tell(rows: readonly JobDoc[], ended: Ended): Promise<void>;
}

@Injectable()
export class EndedRows {
  /** Judged rows whose hook this pod began to call: while it lives, its own tries prove nothing against the hook. */
  private readonly tried = new Set<string>();

  constructor(
    @Inject(JOBS_CONFIG) private readonly config: JobsConfig,
    @Inject(JOBS_COLLECTIONS) private readonly collections: JobsCollections,
    @Inject(HOST_COLLECTIONS) private readonly host: HostCollections,
    @Inject(CLOCK) private readonly clock: Clock,
    @Inject(ID_SOURCE) private readonly ids: IdSource,
    @Inject(POD) private readonly pod: Pod,
    @Inject(JobsEvents) private readonly events: JobsEvents,
    @Inject(JobTargetsRegistry) private readonly targets: JobTargetsRegistry,
  ) {}

  /** Whether this pod has a hook to tell of the row's end. */
  isHeard({ target }: Pick<JobDoc, 'target'>): boolean {
    return this.targets.get(target)?.on_end !== undefined;
  }

  /** Writes all verdicts in one command, except for rows that go DEAD with a hook. Returns how many rows matched. */
  async writeJudged(judged: readonly JudgedRow[]): Promise<number> {
    const hooked = judged.filter(({ row, verdict }) => verdict.do === 'dead' && this.isHeard(row));
    const rest = judged.filter((each) => !hooked.includes(each)).map(({ row, operation }) => operation(row));
    let matched = rest.length === 0 ? 0 : await writeOutcomes(this.collections, rest);
    for (const { verdict, ...each } of hooked) if (await this.endLeft({ ...each, crashes: verdict.crashes })) matched++;
    return matched;
  }

  /** False when somebody else had ended the row. */
  async endLeft({ row, crashes, operation, ended }: LeftRow): Promise<boolean> {
    if (!this.isHeard(row)) return (await writeOutcomes(this.collections, [operation(row)])) === 1;
    const id = row._id.toHexString();
    const tries = row.on_end_tries ?? 0;
    if (tries >= MOST_ON_END_TRIES && !this.tried.has(id)) {
      const error = new Error(`${tries} pods died while they called on_end for this row`);
      this.events.emit({ type: 'on_end_failed', row: rowRef(row), error });
      return (await writeOutcomes(this.collections, [operation(row)])) === 1;
    }
    const counted = this.tried.has(id); // what stands on the row is this pod's own already
    const written = writeOneOutcome(
      this.collections,
      onEndTryOperation(row, {
        crashes,
        tries: counted ? tries : tries + 1,
        claim: {
          claimed_by: this.pod.id,
          claim_token: this.ids.token(),
          lease_until: new Date(this.clock.now().getTime() + this.config.long_lane.lease_ms),
        },
      }),
    );
    const found = await written.catch((error: unknown) => {
      if (!isLocked(error)) this.tried.add(id); // it may stand there, though nobody has confirmed it
      throw error;
    });
    if (!found) return false;
    this.tried.add(id);
    try {
      const isEnded = await this.end(found, operation(found), ended);
      this.tried.delete(id);
      return isEnded;
    } catch (error) {
      // The database's fault, and this pod lives: counted by several pods, it would look as if the hook had killed them.
      const takenBack = await writeOutcomes(this.collections, [onEndTryTakenBack(found, tries)]).catch(() => 0);
      if (takenBack === 1 && !counted) this.tried.delete(id);
      throw error;
    }
  }

  /**
   * Ends one row, in a transaction with its hook if it has one. `ended`: for rows that do not go DEAD. False when somebody
   * else had ended the row.
   */
  async end(row: JobDoc, operation: UpdateOne | DeleteOne, ended?: Ended): Promise<boolean> {
    if (!this.isHeard(row)) return (await writeOutcomes(this.collections, [operation])) === 1;
    return this.inTransaction(async (tx, { tell }) => {
      const found = await writeOutcomeIn({ session: tx.session }, this.host, operation);
      if (found) await tell([found], ended ?? deathOf(found));
      return found !== undefined;
    });
  }

  /** Runs `work` in a transaction, once more without each hook that fails: no hook keeps a row from its end. */
  async inTransaction<T>(
    work: (tx: Tx, hearing: Hearing) => Promise<T>,
    options?: { readonly conflicts_ms: number },
  ): Promise<T> {
    const hooks = new EndHooks(this.clock, this.targets, this.host.isBehindRouter());
    for (;;) {
      try {
        const result = await this.host.inTransaction((tx) => {
          hooks.begin();
          return work(tx, {
            read: (rows) => this.read(tx, rows),
            tell: (rows, ended) => hooks.tell(rows, ended, tx),
          });
        }, options);
        for (const { row, error } of hooks.failed())
          this.events.emit({ type: 'on_end_failed', row: rowRef(row), error });
        return result;
      } catch (error) {
        if (!hooks.mayGoOn(error)) throw error;
      }
    }
  }

  /** For the caller's own transaction: it fails with the hook, because half of what belongs to this end would be missing. */
  async tellWithin(caller: Tx | ForeignTx, rows: readonly JobDoc[], ended: Ended): Promise<void> {
    for (const row of rows.filter((each) => this.isHeard(each))) {
      const hook = this.targets.get(row.target)!;
      await this.host.within(caller, async (tx) => hook.on_end!(toJob(row), toJobEnd(ended, row), tx));
    }
  }

  private async read(tx: Tx, rows: readonly Pick<JobDoc, '_id' | 'target'>[]): Promise<readonly JobDoc[]> {
    const heard = rows.filter((row) => this.isHeard(row));
    return heard.length === 0 ? [] : readWhole(tx.session, this.host, heard.map(({ _id }) => _id)); // prettier-ignore
  }
}
