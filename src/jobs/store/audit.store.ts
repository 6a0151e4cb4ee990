/**
 * The audit of admin changes, written in their transactions. Of a written row only a bulk action's `count` and `jobs`
 * change.
 */
import { oneBatch } from '../../common/mongo/one_batch.js';
import { mongo, type ClientSession, type Types } from 'mongoose';
import { historyErrorText } from '../policy/failure_text.js';
import type { HostCollections, JobsCollections } from './collections.js';
import { within } from './job_filter.store.js';
import type { AuditDoc, AuditedJob } from './jobs.schema.js';

export async function insertAudit(session: ClientSession, { audit }: HostCollections, row: AuditDoc): Promise<void> {
  await audit.insertOne(row, { session });
}

/** What the audit keeps of a job: no payload. */
export function auditedJob({ key, last_error, start_before, ...job }: AuditedJob): AuditedJob {
  const { _id, target, code, dedupe_key, version, status } = job;
  return {
    _id,
    target,
    code,
    ...(key !== undefined && { key }),
    dedupe_key,
    version,
    status,
    ...(start_before && { start_before }),
    ...(last_error !== undefined && { last_error: historyErrorText(last_error) }),
  };
}

/** Most jobs that the row of a bulk action names. */
export const MOST_AUDITED_JOBS = 100;

export interface AuditFilter {
  readonly subject?: string | undefined;
  readonly actor?: string | undefined;
  readonly action?: string | undefined;
  readonly from?: Date | undefined;
  readonly to?: Date | undefined;
}

interface AuditPage {
  readonly before?: Types.ObjectId | undefined;
  readonly limit: number;
}

/** Newest first, from behind the row `before`. */
export async function listAudit(
  { audit }: JobsCollections,
  wanted: AuditFilter,
  { before, limit }: AuditPage,
): Promise<AuditDoc[]> {
  const first = (['subject', 'actor', 'action'] as const).find((name) => wanted[name] !== undefined);
  const sort = { ...(first && { [first]: 1 }), _id: -1 } as const;
  return audit.find(conditionsOf(wanted, before), { sort, ...oneBatch(limit), hint: first ?? '_id_' }).toArray();
}

function conditionsOf(
  { subject, actor, action, from, to }: AuditFilter,
  before: Types.ObjectId | undefined,
): mongo.Filter<AuditDoc> {
  const equal = Object.entries({ subject, actor, action }).filter(([, value]) => value !== undefined);
  const at = within(from, to);
  const others = { ...(at && { at }), ...(before && { _id: { $lt: before } }) };
  return { ...Object.fromEntries(equal.map(([name, value]) => [name, { $eq: value }])), ...others };
}

/** So many changes are looked at for the jobs that they name: no index has these. */
const MOST_LOOKED = 1_000;

/** As `listAudit`, by whatever a change names: a person, a subject, or target, key or id of one of its jobs. */
export async function findAudit(
  { audit }: JobsCollections,
  text: string,
  wanted: AuditFilter,
  { before, limit }: AuditPage,
): Promise<AuditDoc[]> {
  const others = conditionsOf(wanted, before);
  const named = (['actor', 'subject'] as const).map((name) => {
    const options = { sort: { [name]: 1, _id: -1 }, ...oneBatch(limit), hint: name } as const;
    return audit.find({ $and: [others, { [name]: { $eq: text } }] }, options).toArray();
  });
  const _id = /^[0-9a-f]{24}$/i.test(text) ? new mongo.ObjectId(text) : text;
  const ofJobs = [{ 'jobs.target': { $eq: text } }, { 'jobs.key': { $eq: text } }, { 'jobs._id': { $eq: _id } }];
  const newest = [{ $match: before ? { _id: { $lt: before } } : {} }, { $sort: { _id: -1 } }, { $limit: MOST_LOOKED }];
  const steps = [...newest, { $match: { ...others, $or: ofJobs } }, { $limit: limit }];
  const found = await Promise.all([...named, audit.aggregate<AuditDoc>(steps, { hint: '_id_' }).toArray()]);
  const rows = new Map(found.flat().map((row) => [row._id.toHexString(), row]));
  const ids = [...rows.keys()].sort().reverse().slice(0, limit);
  return ids.map((id) => rows.get(id)!);
}

export async function readAudit({ audit }: JobsCollections, _id: Types.ObjectId): Promise<AuditDoc | undefined> {
  return (await audit.findOne({ _id })) ?? undefined;
}

/** One more transaction of a bulk action: adds what it changed to the action's one row. */
export async function addToAudit(
  session: ClientSession,
  { audit }: HostCollections,
  { _id, count, jobs = [], ...facts }: AuditDoc,
): Promise<void> {
  const named = { jobs: { $each: jobs, $slice: MOST_AUDITED_JOBS } };
  await audit.updateOne({ _id }, { $setOnInsert: facts, $inc: { count }, $push: named }, { session, upsert: true });
}

/** Of the changes after that one, so many are looked at. */
const MOST_LATER = 200;
const REMOVALS = new Set(['job.cancel', 'job.skip', 'jobs.cancel', 'jobs.skip']);

/** What was removed since a change, as far as the audit knows. */
export interface Removals {
  /** Ids of jobs. */
  readonly named: ReadonlySet<string>;
  /** Whether there may be others of this target. */
  more(target: string): boolean;
}

export async function removalsSince({ audit }: JobsCollections, change: Types.ObjectId): Promise<Removals> {
  // Ids of one second are in no order where several pods made them.
  const from = mongo.ObjectId.createFromTime(change.getTimestamp().getTime() / 1_000);
  const projection = { action: 1, subject: 1, count: 1, 'jobs._id': 1 } as const;
  const options = { projection, sort: { _id: 1 }, ...oneBatch(MOST_LATER), hint: '_id_' } as const;
  const later = await audit.find({ _id: { $gte: from } }, options).toArray();
  const removals = later.filter(({ action }) => REMOVALS.has(action));
  const bulk = removals.filter(({ count, jobs = [] }) => count > jobs.length);
  const targets = new Set(bulk.map(({ subject }) => (JSON.parse(subject) as { target?: string }).target));
  return {
    named: new Set(removals.flatMap(({ jobs = [] }) => jobs.map(({ _id }) => _id.toHexString()))),
    more: (target) => later.length === MOST_LATER || targets.has(undefined) || targets.has(target),
  };
}
