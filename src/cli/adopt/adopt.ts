/**
 * `npx sidelane adopt`: takes over the database of the jobs system before Sidelane. Without `write` it walks the same way
 * and writes nothing.
 *
 * A boot refuses the database as long as one partition is not adopted. So partitions come last: whenever this dies, no
 * engine runs on the half of it, and the next call does the rest. Rows that an old pod enqueues later, because somebody
 * forgot to stop it, are taken in by another call, also while the engine runs.
 */
import type { Connection } from 'mongoose';
import { SidelaneError } from '../../common/errors.js';
import { findStranger } from '../../common/mongo/collection_conflicts.store.js';
import { agreeOnPartitions } from '../../jobs/store/boot.store.js';
import { openHostCollections, ownCollections, type HostCollections } from '../../jobs/store/collections.js';
import { JOB_INDEXES, PARTITION_INDEXES, WORKER_INDEXES } from '../../jobs/store/jobs.schema.js';
import { openMigrationDatabase } from '../../migrations/format.store.js';
import { Migrator } from '../../migrations/migrator.js';
import { SCHEDULE_INDEXES, type ScheduleDoc } from '../../schedules/schedules.schema.js';
import { ownCollection, schedulesCollections } from '../../schedules/schedules.store.js';
import * as store from './adopt.store.js';
import {
  changeOfJob,
  changeOfPartition,
  changeOfSchedule,
  EARLIER_INDEXES,
  PARTITIONS,
  type Change,
  type Earlier,
  type EarlierJob,
} from './earlier_system.js';

export interface AdoptOptions {
  readonly write: boolean;
  readonly prefix: string;
  /** Called before each write; a test may die here, or let somebody else in. */
  readonly onStep?: (doing: string) => unknown;
}

/** How many of what, and what is done with them. */
export interface Adopted {
  readonly what: string;
  readonly count: number;
  readonly does: string;
}

/** A rebuilt index of a large collection may keep other commands waiting. */
const ANSWER_MS = 10 * 60_000;
/** Every row that the earlier system ran has them. */
const NEEDED = ['target', 'lane', 'partition', 'dedupe_key', 'status'];
const MOST_UNREAD = 1_000;
const STATES: Readonly<Record<string, [what: string, does: string]>> = {
  PENDING: ['waiting jobs', 'get what the engine needs to find them, and keep their order'],
  RUNNING: ['running jobs', 'run again from the start when their claim is over, within 5 min'],
  DEAD: ['DEAD jobs', 'stay DEAD, for a person'],
};

export async function adopt(connection: Connection, options: AdoptOptions): Promise<Adopted[]> {
  const config = { command_timeout_ms: ANSWER_MS, collection_prefix: options.prefix };
  await new Migrator(await openMigrationDatabase(connection, config)).refuseNewerFormat();
  const collections = await openHostCollections(connection, config);
  const schedules = store.asDocuments((await schedulesCollections(connection, config)).schedules);
  const adoption = new Adoption(collections, schedules, options, await collections.databaseTime());
  return adoption.run();
}

class Adoption {
  private readonly found = new Map<string, Adopted>();

  constructor(
    private readonly collections: HostCollections,
    private readonly schedules: store.Documents,
    private readonly options: AdoptOptions,
    private readonly now: Date,
  ) {}

  async run(): Promise<Adopted[]> {
    if (this.options.write) await this.refuseLivePods();
    await this.refuseUnread();
    await this.refuseOthers();
    await this.jobs();
    await this.counters();
    await this.changeSchedules();
    await this.indexes();
    await this.partitions();
    return [...this.found.values()];
  }

  /** Answers when it looked. */
  private async refuseLivePods(): Promise<Date> {
    const now = await this.collections.databaseTime();
    const pods = await store.livePodsOfEarlier(this.collections, now);
    if (pods.length === 0) return now;
    throw new SidelaneError(
      'old_pods_live',
      `pods of the old system still run: ${pods.join(', ')}. Stop all of them, those that only enqueue too, and try ` +
        'again. One that was killed counts as running for 30 s.',
    );
  }

  /** They are older than the earlier system, which never ran them: whether they are worth anything only a person knows. */
  private async refuseUnread(): Promise<void> {
    const unread = await store.findLacking(this.collections, NEEDED, MOST_UNREAD);
    if (!unread) return;
    const { field, count } = unread;
    const { collectionName: name } = this.collections.jobs;
    throw new SidelaneError(
      'unread_rows',
      `${name} holds ${count}${count === MOST_UNREAD ? ' or more' : ''} documents without the field ${field}, which the ` +
        `old system never ran. Look at them, db.${name}.find({ ${field}: null }), move or delete them, and try again.`,
    );
  }

  /** Nothing of the host's may be changed, and nothing of an engine that never had another system before it. */
  private async refuseOthers(): Promise<void> {
    const own = [...ownCollections(this.collections), ownCollection(this.schedules)];
    const strangers = await Promise.all(own.map(findStranger));
    const hosts = strangers.find((stranger) => stranger?.of === 'host');
    const partitions = await store.readPartitionCount(this.collections);
    if (!hosts && (partitions ?? PARTITIONS) === PARTITIONS) return;
    throw new SidelaneError(
      'other_database',
      `this is no database of the old system: ${
        hosts
          ? `${hosts.collection} holds documents without the field ${hosts.missing}`
          : `its engine has ${partitions} partitions, and the old one had ${PARTITIONS}`
      }.`,
    );
  }

  private async jobs(): Promise<void> {
    const jobs = store.asDocuments(this.collections.jobs);
    for await (const slice of store.slicesOf<EarlierJob>(jobs)) {
      const changes = slice.flatMap(({ row, bytes }) => {
        const change = changeOfJob(row, bytes, this.now);
        if (change) this.count(...(STATES[row.status!] ?? [`jobs in state ${row.status}`, 'stay as they are']));
        return change ? [{ _id: row._id, target: row.target, change }] : [];
      });
      await this.write('jobs', changes.length, () => store.change(jobs, changes));
    }
  }

  private async counters(): Promise<void> {
    const counters = store.asDocuments(this.collections.counters);
    type Counter = { _id: unknown; key: string; seq: number };
    for await (const slice of store.slicesOf<Counter>(counters, store.KEY_ASIDE)) {
      const rows = slice.map(({ row }) => row);
      this.count('version counters', 'go on from their number, for nextVersion(key)', rows.length);
      await this.write('counters', rows.length, () => store.moveCounters(this.collections, rows));
    }
  }

  private async changeSchedules(): Promise<void> {
    for await (const slice of store.slicesOf<Earlier<ScheduleDoc>>(this.schedules)) {
      const changes = slice.flatMap(({ row }) => {
        const change = changeOfSchedule(row, this.now);
        return change ? [{ _id: row._id, change }] : [];
      });
      this.count('schedules', 'get their zone, +07:00; enabled, cron_override and next slot stay', changes.length);
      await this.write('schedules', changes.length, () => store.change(this.schedules, changes));
    }
  }

  private async indexes(): Promise<void> {
    const { jobs, partitions, workers } = this.collections;
    for (const [collection, old, specs] of [
      [store.asDocuments(jobs), EARLIER_INDEXES.jobs, JOB_INDEXES],
      [store.asDocuments(partitions), EARLIER_INDEXES.partitions, PARTITION_INDEXES],
      [store.asDocuments(workers), EARLIER_INDEXES.workers, WORKER_INDEXES],
      [this.schedules, EARLIER_INDEXES.schedules, SCHEDULE_INDEXES],
    ] as const) {
      const present = await store.findIndexes(collection, old);
      this.count('indexes', "are replaced by the engine's", present.length);
      await this.write('indexes', present.length, () => store.replaceIndexes(collection, old, specs));
    }
  }

  private async partitions(): Promise<void> {
    const rows = await store.readPartitions(this.collections);
    if (rows.length === 0) return;
    const changes: { _id: unknown; change: Change }[] = [];
    for (const row of rows) {
      const change = changeOfPartition(row, await store.readMarked(this.collections, row), this.now);
      changes.push({ _id: row._id, change });
      const marked = (change.set['inflight'] as { ids: unknown[] }[]).flatMap(({ ids }) => ids);
      this.count(
        'jobs in flight',
        'may have arrived: at most once they go DEAD, at least once they run again',
        marked.length,
      );
    }
    this.count('partitions', 'are free for the first pod', rows.length);
    await this.write('partitions', rows.length, async () => {
      const now = await this.refuseLivePods(); // all this took a while
      await agreeOnPartitions(this.collections, PARTITIONS);
      await store.removeWorkersOfEarlier(this.collections);
      const partitions = store.asDocuments(this.collections.partitions);
      const changed = await store.change(partitions, changes, store.unowned(now));
      if (changed < changes.length) await this.refuseLivePods(); // one took a partition in between
    });
  }

  private async write(what: string, count: number, work: () => Promise<unknown>): Promise<void> {
    await this.options.onStep?.(what);
    if (this.options.write && count > 0) await work();
  }

  private count(what: string, does: string, count = 1): void {
    if (count > 0) this.found.set(what, { what, does, count: (this.found.get(what)?.count ?? 0) + count });
  }
}
