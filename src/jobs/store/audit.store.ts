/**
 * The audit log of admin actions. Each entry is written in its action's transaction. Entries are immutable, except for
 * `count` and `jobs` of a bulk action.
 */
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import { mongo, type ClientSession, type Types } from 'mongoose';
import { historyErrorText } from '../policy/stored_error_text.js';
import type { HostCollections, JobsCollections } from './collections.js';
import { timeRangeFilter } from './job_filter.store.js';
import type { AuditDoc, AuditedJob } from './jobs.schema.js';

export async function insertAudit(session: ClientSession, { audit }: HostCollections, entry: AuditDoc): Promise<void> {
  await audit.insertOne(entry, { session });
}

/** Returns the job fields that the audit log stores. The payload is never stored. */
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

/** Maximum number of jobs listed in the audit entry of a bulk action. */
export const MAX_AUDITED_JOBS = 100;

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

/** Lists audit entries, newest first. `before` is the id of the last entry on the previous page. */
export async function listAudit(
  { audit }: JobsCollections,
  filter: AuditFilter,
  { before, limit }: AuditPage,
): Promise<AuditDoc[]> {
  const first = (['subject', 'actor', 'action'] as const).find((name) => filter[name] !== undefined);
  const sort = { ...(first && { [first]: 1 }), _id: -1 } as const;
  return audit.find(conditionsOf(filter, before), { sort, ...oneBatch(limit), hint: first ?? '_id_' }).toArray();
}

function conditionsOf(
  { subject, actor, action, from, to }: AuditFilter,
  before: Types.ObjectId | undefined,
): mongo.Filter<AuditDoc> {
  const equal = Object.entries({ subject, actor, action }).filter(([, value]) => value !== undefined);
  const at = timeRangeFilter(from, to);
  const others = { ...(at && { at }), ...(before && { _id: { $lt: before } }) };
  return { ...Object.fromEntries(equal.map(([name, value]) => [name, { $eq: value }])), ...others };
}

/**
 * A search for a job's target, key or id scans only this many recent audit entries, because their `jobs` field has no
 * index.
 */
const MAX_SCANNED_ENTRIES = 1_000;

/** Like `listAudit`, but also matches `text` against the actor, the subject, and each job's target, key and id. */
export async function findAudit(
  { audit }: JobsCollections,
  text: string,
  filter: AuditFilter,
  { before, limit }: AuditPage,
): Promise<AuditDoc[]> {
  const others = conditionsOf(filter, before);
  const named = (['actor', 'subject'] as const).map((name) => {
    const options = { sort: { [name]: 1, _id: -1 }, ...oneBatch(limit), hint: name } as const;
    return audit.find({ $and: [others, { [name]: { $eq: text } }] }, options).toArray();
  });
  const _id = /^[0-9a-f]{24}$/i.test(text) ? new mongo.ObjectId(text) : text;
  const jobConditions = [{ 'jobs.target': { $eq: text } }, { 'jobs.key': { $eq: text } }, { 'jobs._id': { $eq: _id } }];
  const newest = [
    { $match: before ? { _id: { $lt: before } } : {} },
    { $sort: { _id: -1 } },
    { $limit: MAX_SCANNED_ENTRIES },
  ];
  const pipeline = [...newest, { $match: { ...others, $or: jobConditions } }, { $limit: limit }];
  const found = await Promise.all([...named, audit.aggregate<AuditDoc>(pipeline, { hint: '_id_' }).toArray()]);
  const entries = new Map(found.flat().map((entry) => [entry._id.toHexString(), entry]));
  const ids = [...entries.keys()].sort().reverse().slice(0, limit);
  return ids.map((id) => entries.get(id)!);
}

export async function readAudit({ audit }: JobsCollections, _id: Types.ObjectId): Promise<AuditDoc | undefined> {
  return (await audit.findOne({ _id })) ?? undefined;
}

/** Adds the jobs changed by one transaction of a bulk action to that action's single audit entry. */
export async function addToAudit(
  session: ClientSession,
  { audit }: HostCollections,
  { _id, count, jobs = [], ...fields }: AuditDoc,
): Promise<void> {
  const named = { jobs: { $each: jobs, $slice: MAX_AUDITED_JOBS } };
  await audit.updateOne({ _id }, { $setOnInsert: fields, $inc: { count }, $push: named }, { session, upsert: true });
}

/** Maximum number of audit entries to read when checking which jobs were cancelled or skipped after an action. */
const MAX_LATER_ENTRIES = 200;
const REMOVALS = new Set(['job.cancel', 'job.skip', 'jobs.cancel', 'jobs.skip']);

/** The jobs that were cancelled or skipped since a given audit entry. */
export interface Removals {
  /** Ids of the removed jobs that the audit log lists. */
  readonly listedIds: ReadonlySet<string>;
  /** Whether jobs of this target may have been removed although their ids are not in `listedIds`. */
  mayHaveUnlisted(target: string): boolean;
}

export async function removalsSince({ audit }: JobsCollections, change: Types.ObjectId): Promise<Removals> {
  // Start at the beginning of the second in which the given audit entry was created. Within one second, ObjectIds from
  // different pods do not sort by time.
  const from = mongo.ObjectId.createFromTime(change.getTimestamp().getTime() / 1_000);
  const projection = { action: 1, subject: 1, count: 1, 'jobs._id': 1 } as const;
  const options = { projection, sort: { _id: 1 }, ...oneBatch(MAX_LATER_ENTRIES), hint: '_id_' } as const;
  const later = await audit.find({ _id: { $gte: from } }, options).toArray();
  const removals = later.filter(({ action }) => REMOVALS.has(action));
  const bulk = removals.filter(({ count, jobs = [] }) => count > jobs.length);
  const targets = new Set(bulk.map(({ subject }) => (JSON.parse(subject) as { target?: string }).target));
  return {
    listedIds: new Set(removals.flatMap(({ jobs = [] }) => jobs.map(({ _id }) => _id.toHexString()))),
    mayHaveUnlisted: (target) => later.length === MAX_LATER_ENTRIES || targets.has(undefined) || targets.has(target),
  };
}
