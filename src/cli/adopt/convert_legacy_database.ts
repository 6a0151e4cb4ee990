/**
 * `npx sidelane adopt`: converts a database of the legacy engine (the job queue that Sidelane replaces) to Sidelane's
 * format. Without `--write`, the command is a dry run.
 *
 * The command converts partitions last, because Sidelane refuses to boot while any partition has the legacy format. So
 * if the command is interrupted, no pod runs on a half-converted database. Run the command again to finish the work.
 *
 * If a legacy pod was not stopped, it may enqueue more jobs after the conversion. Run the command again to convert
 * those jobs. This is safe even while Sidelane is running.
 */
import type { Connection } from 'mongoose';
import { SidelaneError } from '../../common/errors.js';
import { findForeignDocuments } from '../../common/mongo/collection_name_conflicts.store.js';
import { ensurePartitionCount } from '../../jobs/store/database_setup.store.js';
import { openHostCollections, ownCollections, type HostCollections } from '../../jobs/store/collections.js';
import { JOB_INDEXES, PARTITION_INDEXES, WORKER_INDEXES } from '../../jobs/store/jobs.schema.js';
import { openMigrationDatabase } from '../../migrations/data_format_version.store.js';
import { Migrator } from '../../migrations/migrator.js';
import { SCHEDULE_INDEXES, type ScheduleDoc } from '../../schedules/schedules.schema.js';
import { ownCollection, schedulesCollections } from '../../schedules/schedules.store.js';
import * as store from './legacy_database.store.js';
import {
  convertJob,
  convertPartition,
  convertSchedule,
  LEGACY_INDEXES,
  PARTITIONS,
  type Change,
  type LegacyDoc,
  type LegacyJob,
} from './legacy_schema.js';

export interface AdoptOptions {
  readonly write: boolean;
  readonly prefix: string;
  /** Called before each write. Tests use it to simulate a crash or a concurrent writer. */
  readonly onStep?: (step: string) => unknown;
}

/** One line of the report: the kind of item (`what`), how many there are, and what happens to them (`does`). */
export interface Adopted {
  readonly what: string;
  readonly count: number;
  readonly does: string;
}

/** The timeout is long because rebuilding an index of a large collection can block other commands. */
const COMMAND_TIMEOUT_MS = 10 * 60_000;
/** Every job that the legacy engine could run has these fields. */
const REQUIRED_FIELDS = ['target', 'lane', 'partition', 'dedupe_key', 'status'];
const MAX_INCOMPLETE_COUNT = 1_000;
const REPORT_BY_STATUS: Readonly<Record<string, [what: string, does: string]>> = {
  PENDING: ['waiting jobs', 'get the fields that Sidelane needs, and keep their order'],
  RUNNING: ['running jobs', 'restart when their claim expires, within 5 min'],
  DEAD: ['DEAD jobs', 'stay DEAD until you retry or skip them'],
};

export async function adopt(connection: Connection, options: AdoptOptions): Promise<Adopted[]> {
  const config = { command_timeout_ms: COMMAND_TIMEOUT_MS, collection_prefix: options.prefix };
  await new Migrator(await openMigrationDatabase(connection, config)).refuseNewerFormat();
  const collections = await openHostCollections(connection, config);
  const schedules = store.asDocuments((await schedulesCollections(connection, config)).schedules);
  const adoption = new Adoption(collections, schedules, options, await collections.databaseTime());
  return adoption.run();
}

class Adoption {
  private readonly report = new Map<string, Adopted>();

  constructor(
    private readonly collections: HostCollections,
    private readonly schedules: store.Documents,
    private readonly options: AdoptOptions,
    private readonly now: Date,
  ) {}

  async run(): Promise<Adopted[]> {
    if (this.options.write) await this.refuseLivePods();
    await this.refuseIncompleteJobs();
    await this.refuseOtherDatabase();
    await this.adoptJobs();
    await this.adoptCounters();
    await this.adoptSchedules();
    await this.adoptIndexes();
    await this.adoptPartitions();
    return [...this.report.values()];
  }

  /** Throws `old_pods_live` if a legacy pod is running. Otherwise returns the database time of the check. */
  private async refuseLivePods(): Promise<Date> {
    const now = await this.collections.databaseTime();
    const pods = await store.findLiveLegacyPods(this.collections, now);
    if (pods.length === 0) return now;
    throw new SidelaneError(
      'old_pods_live',
      `Cannot adopt while legacy pods are running: ${pods.join(', ')}. Stop all of them, including those that only ` +
        'enqueue, and try again. A killed pod counts as running for 30 s.',
    );
  }

  /**
   * Throws if any job lacks a required field. Such jobs were written before the legacy engine was introduced, and that
   * engine never ran them. An operator must decide whether to keep them.
   */
  private async refuseIncompleteJobs(): Promise<void> {
    const incomplete = await store.findMissingField(this.collections, REQUIRED_FIELDS, MAX_INCOMPLETE_COUNT);
    if (!incomplete) return;
    const { field, count } = incomplete;
    const { collectionName: name } = this.collections.jobs;
    throw new SidelaneError(
      'unread_rows',
      `${name} has ${count}${count === MAX_INCOMPLETE_COUNT ? ' or more' : ''} documents without the field ${field}. The legacy ` +
        `engine never ran them. Find them with db.${name}.find({ ${field}: null }), move or delete them, and try again.`,
    );
  }

  /**
   * Throws if the data does not come from the legacy engine. This keeps `adopt` from changing the application's own
   * collections, or a Sidelane database that never used the legacy engine.
   */
  private async refuseOtherDatabase(): Promise<void> {
    const own = [...ownCollections(this.collections), ownCollection(this.schedules)];
    const conflicts = await Promise.all(own.map(findForeignDocuments));
    const appConflict = conflicts.find((conflict) => conflict?.of === 'host');
    const partitions = await store.readPartitionCount(this.collections);
    if (!appConflict && (partitions ?? PARTITIONS) === PARTITIONS) return;
    throw new SidelaneError(
      'other_database',
      `This is not a database of the legacy engine: ${
        appConflict
          ? `${appConflict.collection} holds documents without the field ${appConflict.missing}`
          : `its engine has ${partitions} partitions, but the legacy engine always has ${PARTITIONS}`
      }. Check MONGO_URI, --db and --prefix.`,
    );
  }

  private async adoptJobs(): Promise<void> {
    const jobs = store.asDocuments(this.collections.jobs);
    for await (const batch of store.readBatches<LegacyJob>(jobs)) {
      const changes = batch.flatMap(({ doc, bytes }) => {
        const change = convertJob(doc, bytes, this.now);
        if (change)
          this.count(...(REPORT_BY_STATUS[doc.status!] ?? [`jobs in state ${doc.status}`, 'keep their status']));
        return change ? [{ _id: doc._id, target: doc.target, change }] : [];
      });
      await this.write('jobs', changes.length, () => store.applyChanges(jobs, changes));
    }
  }

  private async adoptCounters(): Promise<void> {
    const counters = store.asDocuments(this.collections.counters);
    type Counter = { _id: unknown; key: string; seq: number };
    for await (const batch of store.readBatches<Counter>(counters, store.LEGACY_COUNTERS)) {
      const docs = batch.map(({ doc }) => doc);
      this.count('version counters', 'keep their value, so nextVersion(key) continues from it', docs.length);
      await this.write('counters', docs.length, () => store.moveCounters(this.collections, docs));
    }
  }

  private async adoptSchedules(): Promise<void> {
    for await (const batch of store.readBatches<LegacyDoc<ScheduleDoc>>(this.schedules)) {
      const changes = batch.flatMap(({ doc }) => {
        const change = convertSchedule(doc, this.now);
        return change ? [{ _id: doc._id, change }] : [];
      });
      this.count(
        'schedules',
        'get the time zone +07:00, and keep enabled, cron_override and their next slot',
        changes.length,
      );
      await this.write('schedules', changes.length, () => store.applyChanges(this.schedules, changes));
    }
  }

  private async adoptIndexes(): Promise<void> {
    const { jobs, partitions, workers } = this.collections;
    for (const [collection, old, specs] of [
      [store.asDocuments(jobs), LEGACY_INDEXES.jobs, JOB_INDEXES],
      [store.asDocuments(partitions), LEGACY_INDEXES.partitions, PARTITION_INDEXES],
      [store.asDocuments(workers), LEGACY_INDEXES.workers, WORKER_INDEXES],
      [this.schedules, LEGACY_INDEXES.schedules, SCHEDULE_INDEXES],
    ] as const) {
      const present = await store.findIndexes(collection, old);
      this.count('indexes', "are replaced by Sidelane's indexes", present.length);
      await this.write('indexes', present.length, () => store.replaceIndexes(collection, old, specs));
    }
  }

  private async adoptPartitions(): Promise<void> {
    const docs = await store.readPartitions(this.collections);
    if (docs.length === 0) return;
    const changes: { _id: unknown; change: Change }[] = [];
    for (const doc of docs) {
      const change = convertPartition(doc, await store.readInflightJobs(this.collections, doc), this.now);
      changes.push({ _id: doc._id, change });
      const inflightIds = (change.set['inflight'] as { ids: unknown[] }[]).flatMap(({ ids }) => ids);
      this.count(
        'jobs in flight',
        'may have been delivered: at-most-once jobs become DEAD, at-least-once jobs run again',
        inflightIds.length,
      );
    }
    this.count('partitions', 'are released for Sidelane pods to take', docs.length);
    await this.write('partitions', docs.length, async () => {
      const now = await this.refuseLivePods(); // a legacy pod may have started since the first check
      await ensurePartitionCount(this.collections, PARTITIONS);
      await store.removeLegacyWorkers(this.collections);
      const partitions = store.asDocuments(this.collections.partitions);
      const changed = await store.applyChanges(partitions, changes, store.unownedLegacyPartitions(now));
      if (changed < changes.length) await this.refuseLivePods(); // a legacy pod took a partition meanwhile
    });
  }

  private async write(what: string, count: number, work: () => Promise<unknown>): Promise<void> {
    await this.options.onStep?.(what);
    if (this.options.write && count > 0) await work();
  }

  private count(what: string, does: string, count = 1): void {
    if (count > 0) this.report.set(what, { what, does, count: (this.report.get(what)?.count ?? 0) + count });
  }
}
