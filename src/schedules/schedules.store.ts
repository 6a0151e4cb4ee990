/**
 * All queries of schedules. Ticks, boots and admins write the same row from any pod, so a write that sets its next slot
 * names in the filter what the writer had read (`unchanged`). A write that matches nothing lost to a faster one: a
 * normal result.
 */
import type { ClientSession, Connection, mongo } from 'mongoose';
import mongoose from 'mongoose';
import { createIndexes } from '../common/mongo/indexes.js';
import { engineDatabase, type EngineDatabase } from '../common/mongo/engine_database.js';
import type { EngineTransaction } from '../common/mongo/engine_transaction.js';
import { refuseTaken, type OwnCollection } from '../common/mongo/collection_conflicts.store.js';
import { oneBatch } from '../common/mongo/one_batch.js';
import { isDuplicateKey, labelTransient } from '../common/mongo/write_errors.js';
import type { JobsConfig } from '../jobs/jobs.options.js';
import { targetOf, type DeclaredFields } from './schedule_declaration.js';
import type { SkippedSlots, SkipReason } from './schedule_rules.js';
import {
  SCHEDULE_INDEXES,
  type ScheduleDoc,
  type SetFields,
  type SlotResult,
  type SlotRunDoc,
} from './schedules.schema.js';

/** The fields of the engine's rows that schedules read. */
interface SlotRow {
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

/** What pods tell of themselves. */
interface PodRow {
  pod_id: string;
  heartbeat_at: Date;
  /** Missing where they are too many to write down. */
  targets?: string[];
}

export interface SchedulesCollections {
  readonly schedules: mongo.Collection<ScheduleDoc>;
  readonly jobs: mongo.Collection<SlotRow>;
  readonly targets: mongo.Collection<TargetState>;
  readonly pods: mongo.Collection<PodRow>;
  readonly writer: EngineDatabase['writer'];
  readonly inTransaction: EngineTransaction;
}

export const SCHEDULES_COLLECTIONS = Symbol('sidelane.schedules.collections');

type Names = Pick<JobsConfig, 'command_timeout_ms' | 'collection_prefix'>;

/** Opens the collections, with verified indexes: without the unique one two pods could insert a schedule twice. */
export async function openSchedules(connection: Connection, config: Names): Promise<SchedulesCollections> {
  const collections = await schedulesCollections(connection, config);
  await refuseTaken(connection, [ownCollection(collections.schedules)]);
  await createIndexes(collections.schedules, SCHEDULE_INDEXES);
  return collections;
}

/** As they are: writes nothing. */
export async function schedulesCollections(
  connection: Connection,
  { command_timeout_ms, collection_prefix }: Names,
): Promise<SchedulesCollections> {
  const database = await engineDatabase(connection, command_timeout_ms, collection_prefix);
  return {
    schedules: database.collection<ScheduleDoc>('schedules'),
    jobs: database.collection<SlotRow>('jobs'),
    targets: database.collection<TargetState>('job_targets'),
    pods: database.collection<PodRow>('job_workers'),
    writer: database.writer,
    inTransaction: database.inTransaction,
  };
}

/** To be told from the host's: every row has these fields from its insert on. */
export function ownCollection(schedules: unknown): OwnCollection {
  return {
    collection: schedules as OwnCollection['collection'],
    fields: ['code', 'cron', 'enabled'],
  };
}

/**
 * The fence of every write that sets `next_run_at`: the fields from which that time was computed. `last_slot_at` is one
 * of them: without it an admin or a boot could overwrite what a tick has just done about a slot, and the slot would run
 * again. `_id`: a schedule from data may have been removed and set again, under its old code, with another payload. A stored
 * `null` is matched as `null`.
 */
function unchanged(row: ScheduleDoc): mongo.Filter<ScheduleDoc> {
  const { _id, cron, timezone, enabled } = row;
  return {
    _id,
    cron,
    timezone,
    enabled,
    rev: row.rev ?? { $exists: false },
    cron_override: row.cron_override === undefined ? { $exists: false } : row.cron_override,
    override_timezone: row.override_timezone ?? { $exists: false },
    last_slot_at: row.last_slot_at ?? { $exists: false },
  };
}

/** Targets of declared schedules: in an index they stand side by side. Of schedules from data there may be a million. */
const DECLARED = { $gte: targetOf(''), $lt: 'schedule;' } as const;

/** More than anybody writes into code. */
const MOST_DECLARED = 10_000;

/** Declared by any version of the code, sorted by code. */
export function allDeclared({ schedules }: SchedulesCollections): Promise<ScheduleDoc[]> {
  const options = { sort: { target: 1 }, hint: 'next_slots', ...oneBatch(MOST_DECLARED) } as const;
  return schedules.find({ target: DECLARED }, options).toArray() as Promise<ScheduleDoc[]>;
}

/** Those from data of one target, by code. */
export function schedulesOf(
  { schedules }: SchedulesCollections,
  target: string,
  { after = `${target}/`, limit }: { after?: string | undefined; limit: number },
): Promise<ScheduleDoc[]> {
  const code = { $gt: after, $lt: `${target}0` }; // "0" comes right after "/"
  const options = { sort: { code: 1 }, hint: 'code', ...oneBatch(limit) } as const;
  return schedules.find({ target, code }, options).toArray() as Promise<ScheduleDoc[]>;
}

/**
 * Whose slots will come due, whether this pod knows them or not; `most` names at most. One query, and one more for each
 * target that fills a page.
 */
export async function scheduledTargets({ schedules }: SchedulesCollections, most: number): Promise<string[]> {
  const names = new Set<string>();
  for (let after = ''; names.size < most;) {
    const rows = await schedules
      .find(
        { target: { $gt: after }, enabled: true },
        { projection: { _id: 0, target: 1 }, sort: { target: 1 }, hint: 'next_slots', ...oneBatch(most) },
      )
      .toArray();
    for (const { target } of rows) names.add(target);
    if (rows.length < most) break;
    after = rows.at(-1)!.target;
  }
  return [...names];
}

export function findSchedule(
  { schedules }: SchedulesCollections,
  code: string,
  session?: ClientSession,
): Promise<ScheduleDoc | null> {
  // A transaction of the host's own reads by its connection string, and no transaction may read from a secondary.
  return schedules.findOne({ code }, { ...(session && { session, readPreference: 'primary' }) });
}

const upTo = (targets: readonly string[], until: Date): mongo.Filter<ScheduleDoc> => ({
  target: { $in: [...targets] },
  enabled: true,
  next_run_at: { $lte: until },
});

/**
 * Schedules of these targets whose next slot comes up to `until`: by target, the soonest first. Where `limit` is reached,
 * targets behind those that were found were not looked at.
 */
export function schedulesUpTo(
  { schedules }: SchedulesCollections,
  targets: readonly string[],
  until: Date,
  limit: number,
): Promise<ScheduleDoc[]> {
  const sort = { target: 1, enabled: 1, next_run_at: 1 } as const;
  return schedules.find(upTo(targets, until), { sort, hint: 'next_slots', ...oneBatch(limit) }).toArray() as Promise<
    ScheduleDoc[]
  >;
}

/** The rows of these codes, whatever their state, and among them, in no order, up to `limit` of `schedulesUpTo`. */
export function schedulesAnd(
  { schedules }: SchedulesCollections,
  codes: readonly string[],
  { targets, until, limit }: { targets: readonly string[]; until: Date; limit: number },
): Promise<ScheduleDoc[]> {
  return schedules
    .find({ $or: [{ code: { $in: [...codes] } }, upTo(targets, until)] }, oneBatch(codes.length + limit))
    .toArray() as Promise<ScheduleDoc[]>;
}

/**
 * Inserts the row of a schedule that has none yet. False: it has one by now. Safe to repeat. In a transaction a duplicate
 * makes the caller's work run again.
 */
export async function insertSchedule(
  { schedules }: SchedulesCollections,
  fields: DeclaredFields | SetFields,
  next_run_at: Date,
  now: Date,
  session?: ClientSession,
): Promise<boolean> {
  const row = { ...fields, enabled: true, next_run_at, created_at: now, updated_at: now };
  try {
    await schedules.insertOne({ _id: new mongoose.Types.ObjectId(), ...row }, { ...(session && { session }) });
    return true;
  } catch (error) {
    if (!isDuplicateKey(error)) throw error;
    if (!session) return false;
    labelTransient(error);
    throw error;
  }
}

/** In the caller's transaction, which has read the row. */
export async function replaceSchedule(
  { schedules }: SchedulesCollections,
  { _id }: Pick<ScheduleDoc, '_id'>,
  { wanted, next, now }: { wanted: SetFields; next: Date; now: Date },
  session: ClientSession,
): Promise<void> {
  await schedules.updateOne(
    { _id },
    {
      $set: { ...wanted, next_run_at: next, updated_at: now },
      $inc: { rev: 1 },
      ...(wanted.key === undefined && { $unset: { key: '' } }),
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

/** Brings the row in line with the code of a pod that boots. False: the row changed since it was read. */
export async function updateDeclared(
  { schedules, writer }: SchedulesCollections,
  row: ScheduleDoc,
  declared: DeclaredFields,
  next_run_at: Date | undefined,
  now: Date,
): Promise<boolean> {
  const set = { ...declared, updated_at: now, ...(next_run_at && { next_run_at }) };
  const { matchedCount } = await writer.write((options) => schedules.updateOne(unchanged(row), { $set: set }, options));
  return matchedCount === 1;
}

export interface Advance {
  readonly row: ScheduleDoc;
  readonly newest: Date;
  readonly next: Date;
  readonly skipped?: SkippedSlots | undefined;
  /** `dedupe_key` of the job that the newest slot becomes. */
  readonly job?: string | undefined;
}

/**
 * Moves schedules past their due slots, in the transaction that inserts the slots' rows; answers how many matched. The old
 * `next_run_at` is the fence: of all pods that saw the slot due only one matches. A pod that stalls before this write does
 * not match either, even if the slot has run and its row is gone. When a pod dies before the commit, nothing has happened:
 * the next tick does it again.
 */
export async function advance(
  { schedules }: SchedulesCollections,
  steps: readonly Advance[],
  now: Date,
  session: ClientSession,
): Promise<number> {
  const updates = steps.map(({ row, newest, next, skipped, job }) => ({
    filter: { ...unchanged(row), next_run_at: row.next_run_at! },
    update: {
      $set: {
        next_run_at: next,
        updated_at: now,
        ...(skipped && { last_skip_reason: skipped.reason }),
        ...(job !== undefined && row.name !== undefined && { last_job: job }),
      },
      $max: { last_slot_at: newest, ...(skipped && { last_skipped_at: skipped.last }) },
      ...(skipped && { $push: { runs: { $each: [skippedRun(skipped.last, skipped.reason)], $slice: -MOST_RUNS } } }),
    },
  }));
  const [only] = updates;
  if (updates.length === 1) return (await schedules.updateOne(only!.filter, only!.update, { session })).matchedCount;
  const operations = updates.map((updateOne) => ({ updateOne }));
  return (await schedules.bulkWrite(operations, { session, ordered: false })).matchedCount;
}

/**
 * Which of these jobs, by their `dedupe_key`, still wait for their run? Not those that failed and wait for a retry: that may
 * take hours, and each slot of their schedules would be skipped meanwhile.
 */
export async function waitingJobs({ jobs }: SchedulesCollections, keys: readonly string[]): Promise<Set<string>> {
  const given = { dedupe_key: { $in: [...keys] }, generated_key: null } as unknown as mongo.Filter<SlotRow>;
  const rows = await jobs.find(given, { projection: { _id: 0, dedupe_key: 1, status: 1, attempts: 1 } }).toArray();
  const waiting = rows.filter(({ status, attempts }) => status === 'PENDING' && attempts === 0);
  return new Set(waiting.map(({ dedupe_key }) => dedupe_key));
}

export async function isPaused({ targets }: SchedulesCollections, target: string): Promise<boolean> {
  const found = await targets.findOne({ _id: target, state: 'paused' }, { projection: { _id: 1 } });
  return found !== null;
}

/** Pods that have told of themselves since then and know this target, or may know it. */
export async function podsWith({ pods }: SchedulesCollections, target: string, since: Date): Promise<string[]> {
  const projection = { _id: 0, pod_id: 1, targets: 1 };
  const live = await pods.find({ heartbeat_at: { $gt: since } }, { projection }).toArray();
  return live.filter(({ targets }) => !targets || targets.includes(target)).map(({ pod_id }) => pod_id);
}

/** Whether a slot of this target, newer than `after` if given, waits for its run. An admin's "run now" is no slot. */
export async function slotWaits({ jobs }: SchedulesCollections, target: string, after?: Date): Promise<boolean> {
  const slot = after ? { $gt: after.toISOString() } : { $exists: true };
  const filter = { target, status: 'PENDING', lane: 'long', 'payload.slot': slot };
  const found = await jobs.findOne({ ...filter, 'payload.run_now': { $exists: false } }, { projection: { _id: 1 } });
  return found !== null;
}

/** Slots whose end a schedule remembers: four weeks of a nightly one. */
const MOST_RUNS = 28;

const skippedRun = (slot: Date, skip_reason: SkipReason): SlotRunDoc => ({ slot, result: 'skipped', skip_reason });

/** Records a slot that got no run, unless a newer one is recorded already. */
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
      $push: { runs: { $each: [skippedRun(slot, reason)], $slice: -MOST_RUNS } },
    },
  );
}

export interface EndedRun {
  readonly slot: Date;
  readonly run_now?: true | undefined;
  readonly started_at: Date;
  readonly ms: number;
  readonly result: SlotResult;
  readonly attempts: number;
  readonly error?: string;
}

/**
 * Records a run that ended. A write that was given up may be carried out after that of the next run, and must not replace
 * it: `skipLateSlot` decides by the last run. A slot that runs again has one entry, of the run that started last: a pod that
 * stalled may fail at it when another one has long succeeded.
 */
export async function recordRun({ schedules }: SchedulesCollections, code: string, run: EndedRun): Promise<void> {
  const { slot, run_now, started_at, ms, result } = run;
  const last_run = { $cond: [{ $gt: ['$last_run.started_at', started_at] }, '$last_run', { started_at, ms, result }] };
  const stays = { $or: [{ $ne: ['$$run.slot', slot] }, { $gt: ['$$run.started_at', started_at] }] };
  const others = { $filter: { input: { $ifNull: ['$runs', []] }, as: 'run', cond: stays } };
  const own = { $cond: [{ $in: [slot, '$$others.slot'] }, [], [{ $literal: run }]] };
  const runs = { $let: { vars: { others }, in: { $concatArrays: ['$$others', own] } } };
  const set = {
    last_run,
    runs: { $slice: [runs, -MOST_RUNS] },
    ...(!run_now && { last_run_at: { $max: ['$last_run_at', slot] } }),
    ...(result === 'success' && { last_success_at: { $max: ['$last_success_at', started_at] } }),
  };
  await schedules.updateOne({ code }, [{ $set: set }]);
}

/** Since when each of these schedules runs a slot. One at a time does, in the only place of its code. */
export async function runningSince(
  { jobs }: SchedulesCollections,
  codes: readonly string[],
): Promise<Map<string, Date>> {
  const running = { status: 'RUNNING', running_code: { $in: [...codes] } };
  const options = { projection: { _id: 0, running_code: 1, started_at: 1 }, hint: 'running' } as const;
  const rows = await jobs.find(running, options).toArray();
  return new Map(rows.flatMap(({ running_code, started_at }) => (started_at ? [[running_code!, started_at]] : [])));
}

export interface ScheduleChange {
  enabled?: boolean;
  /** `null` removes the override, with its zone. */
  cron_override?: string | null;
  override_timezone?: string;
  next_run_at?: Date;
  /** Missing where the schedule is on, or is switched on by this. */
  disabled?: ScheduleDoc['disabled'];
}

/** Applies an admin's change. Null: the row changed since it was read; read it again and decide again. */
export async function changeSchedule(
  { schedules }: SchedulesCollections,
  row: ScheduleDoc,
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
  return schedules.findOneAndUpdate(unchanged(row), update, { session, returnDocument: 'after' });
}
