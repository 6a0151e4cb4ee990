/** What `npx sidelane doctor` looks at. Every look is bounded, however large the database is, and nothing is written. */
import type { Connection } from 'mongoose';
import { findIndexFaults, type IndexSpec } from '../../common/mongo/indexes.js';
import { findStranger, type Stranger } from '../../common/mongo/collection_conflicts.store.js';
import { systemTime } from '../../common/ports/clock.js';
import { JOBS_DEFAULTS } from '../../jobs/jobs.options.js';
import { JobStatus, type JobLane } from '../../jobs/jobs.types.js';
import { namedTargets, unknownTargets } from '../../jobs/policy/ownership.js';
import { openHostCollections, ownCollections, type HostCollections } from '../../jobs/store/collections.js';
import { listPartitions, listWorkers } from '../../jobs/store/engine_state.store.js';
import { countStates, knownTargets, oldestDue, ownerlessPartitions } from '../../jobs/store/health.store.js';
import {
  PARTITION_INDEXES,
  RATE_LIMIT_INDEXES,
  WORKER_INDEXES,
  type PartitionDoc,
  type TargetDoc,
  type WorkerDoc,
} from '../../jobs/store/jobs.schema.js';
import { namesOnRows } from '../../jobs/store/names.store.js';
import { jobIndexesFor } from '../../jobs/store/sharding.store.js';
import { listTargets } from '../../jobs/store/target_pause.store.js';
import { openMigrationDatabase } from '../../migrations/format.store.js';
import { Migrator, type MigrationStatus } from '../../migrations/migrator.js';
import { SCHEDULE_INDEXES } from '../../schedules/schedules.schema.js';
import {
  ownCollection,
  scheduledTargets,
  schedulesCollections,
  type SchedulesCollections,
} from '../../schedules/schedules.store.js';
import { readServer, readTimeOfAnyMember, sampleRows, type Server } from './doctor.store.js';
import { faultOf } from './unfindable.js';

export interface Facts {
  readonly database: string;
  /** Of the engine's collections. */
  readonly prefix: string;
  readonly server: Server;
  /** The database's time. */
  readonly at: Date;
  /** How far this machine's clock is ahead of it, in ms. */
  readonly ahead_ms: number;
  /** Why the host's commits do not wait for a majority, if they do not. */
  readonly weak_commits: string | undefined;
  /** Then nothing else was read: reads would show an old state, in which no pod has a recent heartbeat. */
  readonly no_majority?: boolean;
  readonly strangers: readonly Stranger[];
  /** Missing: no engine has run here. */
  readonly engine?: EngineFacts;
}

export interface EngineFacts {
  readonly migration: MigrationStatus;
  readonly index_faults: readonly string[];
  readonly pods: readonly Pick<WorkerDoc, 'pod_id' | 'version' | 'quiet'>[];
  readonly partitions: readonly Pick<PartitionDoc, 'partition' | 'owner' | 'lease_until'>[];
  /** Those that are or were paused. */
  readonly targets: readonly TargetDoc[];
  /** Missing while indexes are: each look would read all rows. */
  readonly rows?: RowFacts;
}

export interface RowFacts {
  /** Up to `MOST_ROWS` of each. */
  readonly states: ReadonlyMap<JobStatus, number>;
  /** Targets that jobs wait for. Missing where they are too many to know them all. */
  readonly awaited?: ReadonlySet<string>;
  /** Due time of the oldest due job, by target: of those that a live pod runs where they wait. */
  readonly oldest: ReadonlyMap<string, Date>;
  /** Targets of waiting or abandoned rows that no live pod knows. */
  readonly unknown: readonly string[];
  /** Targets of enabled schedules that no live pod knows. */
  readonly orphaned: readonly string[];
  readonly ownerless: readonly number[];
  /** By what is wrong with them. */
  readonly unfindable: ReadonlyMap<string, { count: number; example: string }>;
}

/** Where a count stops. */
export const MOST_ROWS = 10_000;
/** Rows of each kind that are looked at one by one. */
const SAMPLE = 2_000;
const MOST_NAMES = 200;
const MOST_SCHEDULES = 500;
const MOST_PODS = 1_000;
const ANSWER_MS = 30_000;

interface Place {
  readonly collections: HostCollections;
  readonly schedules: SchedulesCollections;
  readonly at: Date;
}

export async function look(connection: Connection, prefix: string): Promise<Facts> {
  const server = await readServer(connection);
  const config = { command_timeout_ms: ANSWER_MS, collection_prefix: prefix };
  const collections = await openHostCollections(connection, config);
  const schedules = await schedulesCollections(connection, config);
  const no_majority = server.replica_set !== undefined && !(await collections.majority.isAvailable());
  const asked = systemTime.wall();
  const at = await (no_majority ? readTimeOfAnyMember(connection) : collections.databaseTime());
  const ahead_ms = Math.round((asked + systemTime.wall()) / 2 - at.getTime());
  const weak_commits = await collections.findWeakCommits();
  const facts = { database: connection.name, prefix, server, at, ahead_ms, weak_commits, no_majority, strangers: [] };
  if (!server.replica_set || no_majority) return facts;
  const migrator = new Migrator(await openMigrationDatabase(connection, config));
  await migrator.refuseNewerFormat();
  const own = [...ownCollections(collections), ownCollection(schedules.schedules)];
  const strangers = (await Promise.all(own.map(findStranger))).filter((each) => each !== undefined);
  const partitions = strangers.length > 0 ? [] : await listPartitions(collections);
  if (partitions.length === 0) return { ...facts, strangers };
  return { ...facts, engine: await lookAtEngine({ collections, schedules, at }, partitions, await migrator.status()) };
}

async function lookAtEngine(
  place: Place,
  partitions: PartitionDoc[],
  migration: MigrationStatus,
): Promise<EngineFacts> {
  const { collections, schedules, at } = place;
  const since = new Date(at.getTime() - JOBS_DEFAULTS.lease.worker_ttl_ms);
  const index_faults = await indexFaults(collections, schedules.schedules);
  return {
    migration,
    index_faults,
    pods: (await listWorkers(collections, MOST_PODS)).filter(({ heartbeat_at }) => heartbeat_at > since),
    partitions,
    targets: await listTargets(collections),
    ...(index_faults.length === 0 && { rows: await lookAtRows(place, since, partitions.length) }),
  };
}

async function lookAtRows({ collections, schedules, at }: Place, since: Date, partitions: number): Promise<RowFacts> {
  const abandonedBefore = new Date(at.getTime() - 2 * JOBS_DEFAULTS.long_lane.sweep_ms);
  const known = await knownTargets(collections, since);
  const likely = [...(known?.keys() ?? [])].map((name) => ({ name }));
  const names = await namesOnRows(collections, { most: MOST_NAMES, likely, abandonedBefore });
  const scheduled = await scheduledTargets(schedules, MOST_SCHEDULES);
  const run = (lane: JobLane): string[] => names[lane].filter((name) => !known || known.get(name)?.has(lane));
  const everywhere = { partitions: Array.from({ length: partitions }, (_, partition) => partition), now: at };
  return {
    states: await countStates(collections, Object.values(JobStatus), MOST_ROWS),
    ...(names.complete && { awaited: new Set([...names.fast, ...names.long]) }),
    oldest: await oldestDue(collections, { fast: run('fast'), long: run('long') }, everywhere),
    unknown: known ? unknownTargets(namedTargets(names), known) : [],
    orphaned: known ? scheduled.filter((name) => !known.has(name)) : [],
    ownerless: await ownerlessPartitions(collections, names.fast, at),
    unfindable: await findUnfindable(collections, partitions),
  };
}

type Listed = Parameters<typeof findIndexFaults>[0] & { readonly collectionName: string };

async function indexFaults(collections: HostCollections, schedules: Listed): Promise<string[]> {
  const { jobs, partitions, workers, rateLimits } = collections;
  const wanted: [Listed, readonly IndexSpec[]][] = [
    [jobs, await jobIndexesFor(collections)],
    [partitions, PARTITION_INDEXES],
    [workers, WORKER_INDEXES],
    [rateLimits, RATE_LIMIT_INDEXES],
    [schedules, SCHEDULE_INDEXES],
  ];
  const faults = await Promise.all(
    wanted.map(async ([collection, specs]) => {
      const found = await findIndexFaults(collection, specs);
      return found.map((fault) => `${collection.collectionName}: ${fault}`);
    }),
  );
  return faults.flat();
}

async function findUnfindable(collections: HostCollections, partitions: number): Promise<RowFacts['unfindable']> {
  const found = new Map<string, { count: number; example: string }>();
  for (const row of await sampleRows(collections, SAMPLE)) {
    const fault = faultOf(row, partitions);
    if (fault) found.set(fault, { count: (found.get(fault)?.count ?? 0) + 1, example: String(row._id) });
  }
  return found;
}
