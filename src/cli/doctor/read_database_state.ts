/** Collects the database state that `npx sidelane doctor` checks. All queries are read-only and bounded in size. */
import type { Connection } from 'mongoose';
import { findIndexProblems, type IndexSpec } from '../../common/mongo/indexes.js';
import { findForeignDocuments, type ForeignDocuments } from '../../common/mongo/collection_name_conflicts.store.js';
import { systemTime } from '../../common/ports/clock.js';
import { JOBS_DEFAULTS } from '../../jobs/jobs.options.js';
import { JobStatus, type JobLane } from '../../jobs/jobs.types.js';
import { namedTargets, unknownTargets } from '../../jobs/policy/targets_without_worker.js';
import { openHostCollections, ownCollections, type HostCollections } from '../../jobs/store/collections.js';
import { listPartitions, listWorkers } from '../../jobs/store/admin_pod_queries.store.js';
import { countStates, knownTargets, oldestDue, findUnownedWithDueJobs } from '../../jobs/store/health.store.js';
import {
  PARTITION_INDEXES,
  RATE_LIMIT_INDEXES,
  WORKER_INDEXES,
  type PartitionDoc,
  type TargetDoc,
  type WorkerDoc,
} from '../../jobs/store/jobs.schema.js';
import { findWaitingTargetNames } from '../../jobs/store/target_names.store.js';
import { jobIndexesFor } from '../../jobs/store/sharding_check.store.js';
import { listTargets } from '../../jobs/store/target_pause.store.js';
import { openMigrationDatabase } from '../../migrations/data_format_version.store.js';
import { Migrator, type MigrationStatus } from '../../migrations/migrator.js';
import { SCHEDULE_INDEXES } from '../../schedules/schedules.schema.js';
import {
  ownCollection,
  scheduledTargets,
  schedulesCollections,
  type SchedulesCollections,
} from '../../schedules/schedules.store.js';
import { readServer, readTimeOfAnyMember, sampleJobs, type Server } from './doctor.store.js';
import { findJobDefect } from './malformed_jobs.js';

export interface Facts {
  readonly database: string;
  /** The `collection_prefix` of the engine. */
  readonly prefix: string;
  readonly server: Server;
  /** The database time of the check. */
  readonly at: Date;
  /** How far this machine's clock is ahead of the database clock. */
  readonly ahead_ms: number;
  /** Why the application's commits do not wait for a majority of the replica set. `undefined` if they do wait. */
  readonly weak_commits: string | undefined;
  /**
   * True if no majority of the replica set is available. The engine's collections are then not read, because the data
   * would be stale and every pod would look dead.
   */
  readonly no_majority?: boolean;
  readonly conflicts: readonly ForeignDocuments[];
  /** Absent if Sidelane has never run on this database, or if its data was not read. */
  readonly engine?: EngineFacts;
}

export interface EngineFacts {
  readonly migration: MigrationStatus;
  readonly index_problems: readonly string[];
  readonly pods: readonly Pick<WorkerDoc, 'pod_id' | 'version' | 'quiet'>[];
  readonly partitions: readonly Pick<PartitionDoc, 'partition' | 'owner' | 'lease_until'>[];
  /** Targets that are paused or were paused before. */
  readonly targets: readonly TargetDoc[];
  /** Absent if an index is missing or wrong, because the queries for these facts would then scan all jobs. */
  readonly jobs?: JobFacts;
}

export interface JobFacts {
  /** The number of jobs in each status. Each count stops at `MAX_JOB_COUNT`. */
  readonly states: ReadonlyMap<JobStatus, number>;
  /** Targets that have waiting jobs. Absent if there are too many targets to list. */
  readonly waiting_targets?: ReadonlySet<string>;
  /**
   * For each target, the due time of its most overdue job. A job is ignored if no live pod runs its target in the job's
   * lane.
   */
  readonly oldest: ReadonlyMap<string, Date>;
  /**
   * Targets that have jobs to run, but that no live pod has registered. The jobs are either waiting, or RUNNING with an
   * expired claim.
   */
  readonly unknown: readonly string[];
  /** Targets that have enabled schedules but are not declared by any live pod. */
  readonly orphaned: readonly string[];
  readonly ownerless: readonly number[];
  /** The malformed jobs found in a sample of all jobs. For each defect: the number of jobs, and the id of one. */
  readonly malformed: ReadonlyMap<string, { count: number; example: string }>;
}

/** Counting stops at this number of jobs. */
export const MAX_JOB_COUNT = 10_000;
/** How many jobs each sampling query reads when searching for malformed jobs. */
const SAMPLE_SIZE = 2_000;
const MAX_TARGET_NAMES = 200;
const MAX_SCHEDULES = 500;
const MAX_PODS = 1_000;
const COMMAND_TIMEOUT_MS = 30_000;

interface QueryContext {
  readonly collections: HostCollections;
  readonly schedules: SchedulesCollections;
  readonly at: Date;
}

export async function collectFacts(connection: Connection, prefix: string): Promise<Facts> {
  const server = await readServer(connection);
  const config = { command_timeout_ms: COMMAND_TIMEOUT_MS, collection_prefix: prefix };
  const collections = await openHostCollections(connection, config);
  const schedules = await schedulesCollections(connection, config);
  const no_majority = server.replica_set !== undefined && !(await collections.majority.isAvailable());
  const requestedAt = systemTime.wall();
  const at = await (no_majority ? readTimeOfAnyMember(connection) : collections.databaseTime());
  const ahead_ms = Math.round((requestedAt + systemTime.wall()) / 2 - at.getTime());
  const weak_commits = await collections.findWeakCommits();
  const facts = { database: connection.name, prefix, server, at, ahead_ms, weak_commits, no_majority, conflicts: [] };
  if (!server.replica_set || no_majority) return facts;
  const migrator = new Migrator(await openMigrationDatabase(connection, config));
  await migrator.refuseNewerFormat();
  const own = [...ownCollections(collections), ownCollection(schedules.schedules)];
  const conflicts = (await Promise.all(own.map(findForeignDocuments))).filter((each) => each !== undefined);
  const partitions = conflicts.length > 0 ? [] : await listPartitions(collections);
  if (partitions.length === 0) return { ...facts, conflicts };
  return {
    ...facts,
    engine: await collectEngineFacts({ collections, schedules, at }, partitions, await migrator.status()),
  };
}

async function collectEngineFacts(
  context: QueryContext,
  partitions: PartitionDoc[],
  migration: MigrationStatus,
): Promise<EngineFacts> {
  const { collections, schedules, at } = context;
  const since = new Date(at.getTime() - JOBS_DEFAULTS.lease.worker_ttl_ms);
  const index_problems = await checkIndexes(collections, schedules.schedules);
  return {
    migration,
    index_problems,
    pods: (await listWorkers(collections, MAX_PODS)).filter(({ heartbeat_at }) => heartbeat_at > since),
    partitions,
    targets: await listTargets(collections),
    ...(index_problems.length === 0 && { jobs: await collectJobFacts(context, since, partitions.length) }),
  };
}

async function collectJobFacts(
  { collections, schedules, at }: QueryContext,
  since: Date,
  partitions: number,
): Promise<JobFacts> {
  const abandonedBefore = new Date(at.getTime() - 2 * JOBS_DEFAULTS.long_lane.sweep_ms);
  const known = await knownTargets(collections, since);
  const likely = [...(known?.keys() ?? [])].map((name) => ({ name }));
  const names = await findWaitingTargetNames(collections, { maxUnexpected: MAX_TARGET_NAMES, likely, abandonedBefore });
  const scheduled = await scheduledTargets(schedules, MAX_SCHEDULES);
  const servedTargets = (lane: JobLane): string[] => names[lane].filter((name) => !known || known.get(name)?.has(lane));
  const allPartitions = { partitions: Array.from({ length: partitions }, (_, partition) => partition), now: at };
  return {
    states: await countStates(collections, Object.values(JobStatus), MAX_JOB_COUNT),
    ...(names.complete && { waiting_targets: new Set([...names.fast, ...names.long]) }),
    oldest: await oldestDue(collections, { fast: servedTargets('fast'), long: servedTargets('long') }, allPartitions),
    unknown: known ? unknownTargets(namedTargets(names), known) : [],
    orphaned: known ? scheduled.filter((name) => !known.has(name)) : [],
    ownerless: await findUnownedWithDueJobs(collections, names.fast, at),
    malformed: await findMalformedJobs(collections, partitions),
  };
}

type IndexedCollection = Parameters<typeof findIndexProblems>[0] & { readonly collectionName: string };

async function checkIndexes(collections: HostCollections, schedules: IndexedCollection): Promise<string[]> {
  const { jobs, partitions, workers, rateLimits } = collections;
  const expected: [IndexedCollection, readonly IndexSpec[]][] = [
    [jobs, await jobIndexesFor(collections)],
    [partitions, PARTITION_INDEXES],
    [workers, WORKER_INDEXES],
    [rateLimits, RATE_LIMIT_INDEXES],
    [schedules, SCHEDULE_INDEXES],
  ];
  const problems = await Promise.all(
    expected.map(async ([collection, specs]) => {
      const found = await findIndexProblems(collection, specs);
      return found.map((problem) => `${collection.collectionName}: ${problem}`);
    }),
  );
  return problems.flat();
}

async function findMalformedJobs(collections: HostCollections, partitions: number): Promise<JobFacts['malformed']> {
  const found = new Map<string, { count: number; example: string }>();
  for (const doc of await sampleJobs(collections, SAMPLE_SIZE)) {
    const defect = findJobDefect(doc, partitions);
    if (defect) found.set(defect, { count: (found.get(defect)?.count ?? 0) + 1, example: String(doc._id) });
  }
  return found;
}
