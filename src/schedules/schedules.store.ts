/**
 * Database operations for schedules. Polling loops, starting pods and admins update the same documents concurrently, so
 * a write that sets `next_run_at` is a compare-and-set (see `unchanged`). If the write matches no document, another
 * writer was faster. That is not an error.
 */
import type { ClientSession, Connection, mongo } from 'mongoose';
import mongoose from 'mongoose';
import { createIndexes } from '../common/mongo/indexes.js';
import { engineDatabase, type EngineDatabase } from '../common/mongo/engine_database.js';
import type { EngineTransaction } from '../common/mongo/transaction_with_lock_timeout.js';
import { assertNoCollectionConflicts, type OwnCollection } from '../common/mongo/collection_name_conflicts.store.js';
import { oneBatch } from '../common/mongo/find_in_one_batch.js';
import { isDuplicateKey, labelTransient } from '../common/mongo/driver_errors.js';
import type { JobsConfig } from '../jobs/jobs.options.js';
import { targetOf, type DeclaredFields } from './validate_declared_schedule.js';
import type { SkippedSlots, SkipReason } from './run_or_skip_rules.js';
import {
  SCHEDULE_INDEXES,
  type ScheduleDoc,
  type DynamicScheduleFields,
  type SlotResult,
  type SlotRunDoc,
} from './schedules.schema.js';

/** The job fields that the schedule queries read. */
interface SlotJobDoc {
  target: string;
  lane: string;
  status: string;
  dedupe_key: string;
  payload: { slot?: string; run_now?: boolean };
  attempts: number;
  running_code?: string;
  started_at?: Date;
}

interface TargetState {
  _id: string;
  state: string;
}

/** The fields of a pod's heartbeat document that the schedule queries read. */
interface PodDoc {
  pod_id: string;
  heartbeat_at: Date;
  /** The pod's registered targets. Absent if the list is too long for the heartbeat document. */
  targets?: string[];
}

export interface SchedulesCollections {
  readonly schedules: mongo.Collection<ScheduleDoc>;
  readonly jobs: mongo.Collection<SlotJobDoc>;
  readonly targets: mongo.Collection<TargetState>;
  readonly pods: mongo.Collection<PodDoc>;
  readonly writer: EngineDatabase['writer'];
  readonly inTransaction: EngineTransaction;
}

export const SCHEDULES_COLLECTIONS = Symbol('sidelane.schedules.collections');

type StoreConfig = Pick<JobsConfig, 'command_timeout_ms' | 'collection_prefix'>;

/** Opens the collections and ensures the indexes. Without the unique index, two pods could insert the same schedule. */
export async function openSchedules(connection: Connection, config: StoreConfig): Promise<SchedulesCollections> {
  const collections = await schedulesCollections(connection, config);
  await assertNoCollectionConflicts(connection, [ownCollection(collections.schedules)]);
  await createIndexes(collections.schedules, SCHEDULE_INDEXES);
  return collections;
}

/** Opens the collections without creating indexes or writing anything. */
export async function schedulesCollections(
  connection: Connection,
  { command_timeout_ms, collection_prefix }: StoreConfig,
): Promise<SchedulesCollections> {
  const database = await engineDatabase(connection, command_timeout_ms, collection_prefix);
  return {
    schedules: database.collection<ScheduleDoc>('schedules'),
    jobs: database.collection<SlotJobDoc>('jobs'),
    targets: database.collection<TargetState>('job_targets'),
    pods: database.collection<PodDoc>('job_workers'),
    writer: database.writer,
    inTransaction: database.inTransaction,
  };
}

/**
 * Describes the schedules collection, so that a startup check can detect an application collection with the same name.
 * Every schedule has the listed fields. A document without them belongs to the application.
 */
export function ownCollection(schedules: unknown): OwnCollection {
  return {
    collection: schedules as OwnCollection['collection'],
    fields: ['code', 'cron', 'enabled'],
  };
}

/**
 * Returns the compare-and-set filter for writes to `next_run_at`. The filter compares:
 * - The fields from which the new `next_run_at` was computed. This includes a `cron_override` stored as `null`.
 * - `last_slot_at`. Otherwise an admin or a starting pod could overwrite a `next_run_at` that the polling loop has just
 *   advanced, and the same occurrence would run again.
 * - `_id`. A dynamic schedule may have been removed and then created again with the same name but another payload.
 */
function unchanged(schedule: ScheduleDoc): mongo.Filter<ScheduleDoc> {
  const { _id, cron, timezone, enabled } = schedule;
  return {
    _id,
    cron,
    timezone,
    enabled,
    rev: schedule.rev ?? { $exists: false },
    cron_override: schedule.cron_override === undefined ? { $exists: false } : schedule.cron_override,
    override_timezone: schedule.override_timezone ?? { $exists: false },
    last_slot_at: schedule.last_slot_at ?? { $exists: false },
  };
}

/**
 * Matches the `schedule:*` targets, that is, the schedules declared in code. This index range lets a query skip the
 * dynamic schedules. There may be a million of those.
 */
const DECLARED_TARGETS = { $gte: targetOf(''), $lt: 'schedule;' } as const;

/** The query limit for listing declared schedules. It is far above the number that an application would declare. */
const MAX_DECLARED = 10_000;

/** Lists the schedules that any version of the application has declared, sorted by name (`code`). */
export function listDeclaredSchedules({ schedules }: SchedulesCollections): Promise<ScheduleDoc[]> {
  const options = { sort: { target: 1 }, hint: 'next_slots', ...oneBatch(MAX_DECLARED) } as const;
  return schedules.find({ target: DECLARED_TARGETS }, options).toArray() as Promise<ScheduleDoc[]>;
}

/** Lists one page of a target's dynamic schedules, sorted by name. */
export function listDynamicSchedules(
  { schedules }: SchedulesCollections,
  target: string,
  { after = `${target}/`, limit }: { after?: string | undefined; limit: number },
): Promise<ScheduleDoc[]> {
  const code = { $gt: after, $lt: `${target}0` }; // "0" is the character after "/"
  const options = { sort: { code: 1 }, hint: 'code', ...oneBatch(limit) } as const;
  return schedules.find({ target, code }, options).toArray() as Promise<ScheduleDoc[]>;
}

/**
 * Lists the targets that have enabled schedules, including targets that are not registered on this pod. Reads the
 * schedules in pages of `limit` documents. Stops after the last page, or when at least `limit` targets are found.
 */
export async function scheduledTargets({ schedules }: SchedulesCollections, limit: number): Promise<string[]> {
  const names = new Set<string>();
  for (let after = ''; names.size < limit;) {
    const docs = await schedules
      .find(
        { target: { $gt: after }, enabled: true },
        { projection: { _id: 0, target: 1 }, sort: { target: 1 }, hint: 'next_slots', ...oneBatch(limit) },
      )
      .toArray();
    for (const { target } of docs) names.add(target);
    if (docs.length < limit) break;
    after = docs.at(-1)!.target;
  }
  return [...names];
}

export function findSchedule(
  { schedules }: SchedulesCollections,
  code: string,
  session?: ClientSession,
): Promise<ScheduleDoc | null> {
  // Transactions must read from the primary. Set that explicitly, because a transaction that the application started
  // inherits the read preference of the application's connection string.
  return schedules.findOne({ code }, { ...(session && { session, readPreference: 'primary' }) });
}

const dueBy = (targets: readonly string[], until: Date): mongo.Filter<ScheduleDoc> => ({
  target: { $in: [...targets] },
  enabled: true,
  next_run_at: { $lte: until },
});

/**
 * Finds the enabled schedules of these targets with `next_run_at <= until`, sorted by target and then by due time. If
 * the result has `limit` documents, targets that sort later may be missing.
 */
export function findSchedulesDueBy(
  { schedules }: SchedulesCollections,
  targets: readonly string[],
  until: Date,
  limit: number,
): Promise<ScheduleDoc[]> {
  const sort = { target: 1, enabled: 1, next_run_at: 1 } as const;
  return schedules.find(dueBy(targets, until), { sort, hint: 'next_slots', ...oneBatch(limit) }).toArray() as Promise<
    ScheduleDoc[]
  >;
}

/**
 * Reads two sets of schedules in one unsorted query:
 * - the schedules named in `codes`;
 * - up to about `limit` enabled schedules of these targets with `next_run_at <= until`.
 */
export function findDeclaredAndDueSchedules(
  { schedules }: SchedulesCollections,
  codes: readonly string[],
  { targets, until, limit }: { targets: readonly string[]; until: Date; limit: number },
): Promise<ScheduleDoc[]> {
  return schedules
    .find({ $or: [{ code: { $in: [...codes] } }, dueBy(targets, until)] }, oneBatch(codes.length + limit))
    .toArray() as Promise<ScheduleDoc[]>;
}

/**
 * Inserts a schedule. If the schedule already exists, the result depends on `session`:
 * - Without a transaction, returns false. So the call is safe to repeat.
 * - In a transaction, throws a transient error, so that the transaction is retried.
 */
export async function insertSchedule(
  { schedules }: SchedulesCollections,
  fields: DeclaredFields | DynamicScheduleFields,
  next_run_at: Date,
  now: Date,
  session?: ClientSession,
): Promise<boolean> {
  const schedule = { ...fields, enabled: true, next_run_at, created_at: now, updated_at: now };
  try {
    await schedules.insertOne({ _id: new mongoose.Types.ObjectId(), ...schedule }, { ...(session && { session }) });
    return true;
  } catch (error) {
    if (!isDuplicateKey(error)) throw error;
    if (!session) return false;
    labelTransient(error);
    throw error;
  }
}

/** Overwrites a dynamic schedule's settings. Must run in the transaction that read the schedule. */
export async function replaceSchedule(
  { schedules }: SchedulesCollections,
  { _id }: Pick<ScheduleDoc, '_id'>,
  { fields, next, now }: { fields: DynamicScheduleFields; next: Date; now: Date },
  session: ClientSession,
): Promise<void> {
  await schedules.updateOne(
    { _id },
    {
      $set: { ...fields, next_run_at: next, updated_at: now },
      $inc: { rev: 1 },
      ...(fields.key === undefined && { $unset: { key: '' } }),
    },
    { session },
  );
}

export async function removeSchedule(
  { schedules }: SchedulesCollections,
  { code, target }: Pick<ScheduleDoc, 'code' | 'target'>,
  session: ClientSession,
): Promise<boolean> {
  const { deletedCount } = await schedules.deleteOne({ code, target }, { session });
  return deletedCount === 1;
}

/** Stores a pod's declaration. Returns false if the schedule has changed since it was read. */
export async function updateDeclared(
  { schedules, writer }: SchedulesCollections,
  schedule: ScheduleDoc,
  declared: DeclaredFields,
  next_run_at: Date | undefined,
  now: Date,
): Promise<boolean> {
  const set = { ...declared, updated_at: now, ...(next_run_at && { next_run_at }) };
  const { matchedCount } = await writer.write((options) =>
    schedules.updateOne(unchanged(schedule), { $set: set }, options),
  );
  return matchedCount === 1;
}

export interface Advance {
  readonly schedule: ScheduleDoc;
  readonly newest: Date;
  readonly next: Date;
  readonly skipped?: SkippedSlots | undefined;
  /** The `dedupe_key` of the job that is enqueued for the newest due occurrence. */
  readonly job?: string | undefined;
}

/**
 * Moves each schedule's `next_run_at` to its next occurrence, in the transaction that inserts the jobs. Returns the
 * number of matched schedules.
 *
 * The filter includes the old `next_run_at`. This covers three cases:
 * - Several pods see the same due occurrence. Only one pod's update matches.
 * - A pod stalls before this write, and another pod enqueues the job. The late update does not match, even if that job
 *   has already run and been deleted.
 * - A pod crashes before the commit. Nothing changes, and the next poll tries again.
 */
export async function advance(
  { schedules }: SchedulesCollections,
  steps: readonly Advance[],
  now: Date,
  session: ClientSession,
): Promise<number> {
  const updates = steps.map(({ schedule, newest, next, skipped, job }) => ({
    filter: { ...unchanged(schedule), next_run_at: schedule.next_run_at! },
    update: {
      $set: {
        next_run_at: next,
        updated_at: now,
        ...(skipped && { last_skip_reason: skipped.reason }),
        ...(job !== undefined && schedule.name !== undefined && { last_job: job }),
      },
      $max: { last_slot_at: newest, ...(skipped && { last_skipped_at: skipped.last }) },
      ...(skipped && { $push: { runs: { $each: [skippedRun(skipped.last, skipped.reason)], $slice: -MAX_RUNS } } }),
    },
  }));
  const [only] = updates;
  if (updates.length === 1) return (await schedules.updateOne(only!.filter, only!.update, { session })).matchedCount;
  const operations = updates.map((updateOne) => ({ updateOne }));
  return (await schedules.bulkWrite(operations, { session, ordered: false })).matchedCount;
}

/**
 * Returns the dedupe keys whose jobs are waiting for their first attempt. The schedules of these jobs skip their next
 * occurrence. Jobs that wait for a retry do not count, because a backoff can last hours and the schedule would skip
 * every occurrence in that time.
 */
export async function findWaitingDedupeKeys(
  { jobs }: SchedulesCollections,
  keys: readonly string[],
): Promise<Set<string>> {
  const filter = { dedupe_key: { $in: [...keys] }, generated_key: null } as unknown as mongo.Filter<SlotJobDoc>;
  const docs = await jobs.find(filter, { projection: { _id: 0, dedupe_key: 1, status: 1, attempts: 1 } }).toArray();
  const waiting = docs.filter(({ status, attempts }) => status === 'PENDING' && attempts === 0);
  return new Set(waiting.map(({ dedupe_key }) => dedupe_key));
}

export async function isPaused({ targets }: SchedulesCollections, target: string): Promise<boolean> {
  const found = await targets.findOne({ _id: target, state: 'paused' }, { projection: { _id: 1 } });
  return found !== null;
}

/**
 * Returns the pods that have registered this target and whose last heartbeat is newer than `since`. A pod with very
 * many targets does not list them in its heartbeat. Such a pod is assumed to have this target.
 */
export async function findPodsWithTarget(
  { pods }: SchedulesCollections,
  target: string,
  since: Date,
): Promise<string[]> {
  const projection = { _id: 0, pod_id: 1, targets: 1 };
  const live = await pods.find({ heartbeat_at: { $gt: since } }, { projection }).toArray();
  return live.filter(({ targets }) => !targets || targets.includes(target)).map(({ pod_id }) => pod_id);
}

/**
 * True if the target has a waiting job for a scheduled occurrence. If the argument `after` is given, the occurrence
 * must be later than that time. Manual runs ("Run now") never count.
 */
export async function hasWaitingSlot({ jobs }: SchedulesCollections, target: string, after?: Date): Promise<boolean> {
  const slot = after ? { $gt: after.toISOString() } : { $exists: true };
  const filter = { target, status: 'PENDING', lane: 'long', 'payload.slot': slot };
  const found = await jobs.findOne({ ...filter, 'payload.run_now': { $exists: false } }, { projection: { _id: 1 } });
  return found !== null;
}

/** The maximum number of entries in a schedule's run history. This covers four weeks of a nightly schedule. */
const MAX_RUNS = 28;

const skippedRun = (slot: Date, skip_reason: SkipReason): SlotRunDoc => ({ slot, result: 'skipped', skip_reason });

/** Records a skipped occurrence in the schedule's history, unless a newer skipped occurrence is already recorded. */
export async function recordSkip(
  { schedules }: SchedulesCollections,
  code: string,
  slot: Date,
  reason: SkipReason,
): Promise<void> {
  const older = [{ last_skipped_at: { $exists: false } }, { last_skipped_at: { $lt: slot } }];
  await schedules.updateOne(
    { code, $or: older },
    {
      $set: { last_skipped_at: slot, last_skip_reason: reason },
      $push: { runs: { $each: [skippedRun(slot, reason)], $slice: -MAX_RUNS } },
    },
  );
}

export interface FinishedSlotRun {
  readonly slot: Date;
  readonly run_now?: true | undefined;
  readonly started_at: Date;
  readonly ms: number;
  readonly result: SlotResult;
  readonly attempts: number;
  readonly error?: string;
}

/**
 * Records a finished run in the schedule's document. Writes can arrive out of order, so two fields keep the run that
 * started last:
 * - `last_run` is used to explain why a later occurrence is late. A write that timed out may still be applied after the
 *   write of the next run.
 * - `runs`, the history, has one entry per occurrence. A stalled pod may report a failure long after another pod has
 *   completed the same occurrence.
 */
export async function recordRun(
  { schedules }: SchedulesCollections,
  code: string,
  run: FinishedSlotRun,
): Promise<void> {
  const { slot, run_now, started_at, ms, result } = run;
  const last_run = { $cond: [{ $gt: ['$last_run.started_at', started_at] }, '$last_run', { started_at, ms, result }] };
  const shouldKeep = { $or: [{ $ne: ['$$run.slot', slot] }, { $gt: ['$$run.started_at', started_at] }] };
  const others = { $filter: { input: { $ifNull: ['$runs', []] }, as: 'run', cond: shouldKeep } };
  const own = { $cond: [{ $in: [slot, '$$others.slot'] }, [], [{ $literal: run }]] };
  const runs = { $let: { vars: { others }, in: { $concatArrays: ['$$others', own] } } };
  const set = {
    last_run,
    runs: { $slice: [runs, -MAX_RUNS] },
    ...(!run_now && { last_run_at: { $max: ['$last_run_at', slot] } }),
    ...(result === 'success' && { last_success_at: { $max: ['$last_success_at', started_at] } }),
  };
  await schedules.updateOne({ code }, [{ $set: set }]);
}

/**
 * Returns the start time of each schedule's running job, by schedule name (`code`). A declared schedule has at most one
 * running job.
 */
export async function runningSince(
  { jobs }: SchedulesCollections,
  codes: readonly string[],
): Promise<Map<string, Date>> {
  const running = { status: 'RUNNING', running_code: { $in: [...codes] } };
  const options = { projection: { _id: 0, running_code: 1, started_at: 1 }, hint: 'running' } as const;
  const docs = await jobs.find(running, options).toArray();
  return new Map(docs.flatMap(({ running_code, started_at }) => (started_at ? [[running_code!, started_at]] : [])));
}

export interface ScheduleChange {
  enabled?: boolean;
  /** `null` clears the override and its time zone. */
  cron_override?: string | null;
  override_timezone?: string;
  next_run_at?: Date;
  /** Set only if this change disables the schedule. */
  disabled?: ScheduleDoc['disabled'];
}

/** Applies an admin's change. Returns null if the schedule has changed since it was read: read it again and retry. */
export async function changeSchedule(
  { schedules }: SchedulesCollections,
  schedule: ScheduleDoc,
  { cron_override, ...change }: ScheduleChange,
  now: Date,
  session: ClientSession,
): Promise<ScheduleDoc | null> {
  const unset = {
    ...(cron_override === null && { cron_override: '' as const, override_timezone: '' as const }),
    ...(change.enabled && { disabled: '' as const }),
  };
  const update: mongo.UpdateFilter<ScheduleDoc> = {
    $set: { ...change, ...(typeof cron_override === 'string' && { cron_override }), updated_at: now },
    ...(Object.keys(unset).length > 0 && { $unset: unset }),
  };
  return schedules.findOneAndUpdate(unchanged(schedule), update, { session, returnDocument: 'after' });
}
