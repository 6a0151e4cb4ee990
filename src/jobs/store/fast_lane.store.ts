/**
 * Reads fast-lane jobs, and records in the partition's document which jobs are about to run (the in-flight marker).
 *
 * Every query for waiting jobs has a limit and an index hint. It must filter on `status` and `lane`, or MongoDB cannot
 * use the partial indexes.
 */
import { oneBatch } from '../../common/mongo/find_in_one_batch.js';
import type { mongo, Types } from 'mongoose';
import type { JobsCollections } from './collections.js';
import type { InflightMarker, JobDoc, PartitionDoc, PendingJobChange } from './jobs.schema.js';
import type { LeaseTerm } from './partition_lease.store.js';

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

const byTime = (a: Date, b: Date): number => a.getTime() - b.getTime();

export interface CellId {
  readonly target: string;
  readonly partition: number;
}

/**
 * Finds the cells that have due jobs, in one query. A cell is one target in one partition. The sort must match the
 * index, or the server may read the whole backlog.
 *
 * The result also has these fields:
 * - `full`: the query reached its limit. One cell with a large backlog may have hidden other cells.
 * - `next`: the earliest time at which another cell will have a due job. Missing if that is more than `ahead_ms` away.
 */
export async function findCellsWithWork(
  { jobs }: JobsCollections,
  { targets, partitions }: { readonly targets: readonly string[]; readonly partitions: readonly number[] },
  now: Date,
  limit: number,
  ahead_ms = 0,
): Promise<{ found: CellId[]; full: boolean; next?: Date }> {
  const docs = await jobs
    .find(
      {
        ...PENDING_FAST,
        target: targets.length === 1 ? targets[0]! : { $in: [...targets] },
        partition: { $in: [...partitions] },
        next_run_at: { $lte: new Date(now.getTime() + ahead_ms) },
      },
      {
        projection: { _id: 0, target: 1, partition: 1, next_run_at: 1 },
        sort: { target: 1, partition: 1, next_run_at: 1, _id: 1 },
        ...oneBatch(limit),
        hint: 'due_fast',
      },
    )
    .toArray();
  const heads = docs.filter(
    ({ target, partition }, index) => docs[index - 1]?.target !== target || docs[index - 1]?.partition !== partition,
  );
  const found = heads.filter(({ next_run_at }) => next_run_at <= now);
  const [next] = heads.flatMap(({ next_run_at }) => (next_run_at > now ? [next_run_at] : [])).sort(byTime);
  return {
    found: found.map(({ target, partition }) => ({ target, partition })),
    full: docs.length >= limit,
    ...(next && { next }),
  };
}

/**
 * Returns the ordering key of each due job, earliest due time first. A key appears once per job. The query reads only
 * the index. If another job becomes due within `ahead_ms`, the result has that job's due time in the field `next`.
 */
export async function findDueKeys(
  { jobs }: JobsCollections,
  { target, partition }: CellId,
  now: Date,
  limit: number,
  ahead_ms = 0,
): Promise<{ keys: string[]; next: Date | undefined }> {
  const docs = await jobs
    .find(
      { ...PENDING_FAST, target, partition, next_run_at: { $lte: new Date(now.getTime() + ahead_ms) } },
      {
        projection: { _id: 0, order_key: 1, next_run_at: 1 },
        sort: { next_run_at: 1, _id: 1 },
        ...oneBatch(limit),
        hint: 'due_fast',
      },
    )
    .toArray();
  const due = docs.filter(({ next_run_at }) => next_run_at <= now);
  return { keys: due.map(({ order_key }) => order_key), next: docs[due.length]?.next_run_at };
}

/** The ordering keys to read: either the listed keys, or all keys that are greater than a given key. */
export type ReadRange = { readonly keys: readonly string[] } | { readonly after: string };

/**
 * Reads waiting jobs, sorted by `order_key`, `version` and `_id`. For each ordering key in the result, the jobs start
 * with the key's first job and have no gaps.
 */
export async function readOrdered(
  { jobs }: JobsCollections,
  { target, partition }: CellId,
  range: ReadRange,
  limit: number,
): Promise<JobDoc[]> {
  const order_key = 'keys' in range ? { $in: [...range.keys] } : { $gt: range.after };
  return jobs
    .find(
      { ...PENDING_FAST, target, partition, order_key },
      {
        projection: RUN_FIELDS,
        sort: { order_key: 1, version: 1, _id: 1 },
        ...oneBatch(limit),
        hint: 'in_order',
      },
    )
    .toArray()
    .then((docs) => docs.map((doc) => Object.assign(doc, { target, partition, lane: 'fast', status: 'PENDING' })));
}

/** Returns the dead jobs that block any of these keys (`after_dead: 'block'`). */
export async function findDeadHeads(
  { jobs }: JobsCollections,
  { target, partition }: CellId,
  keys: readonly string[],
): Promise<JobDoc[]> {
  return jobs
    .find(
      { holds_key: true, target, partition, order_key: { $in: [...keys] } },
      { projection: RUN_FIELDS, sort: { order_key: 1, version: 1 }, hint: 'dead_heads' },
    )
    .toArray()
    .then((docs) => docs.map((doc) => Object.assign(doc, { target, partition })));
}

/** Excludes the job fields that a run does not need. Also excludes the fields whose values the query filter gives. */
const RUN_FIELDS = {
  lane: 0,
  status: 0,
  target: 0,
  partition: 0,
  priority: 0,
  updated_at: 0,
  history: 0,
  'first_failure.error': 0,
  last_error: 0,
  deferrals: 0,
} as const;

/**
 * Returns the jobs of a batch that have no recorded result. The handler may already have sent these jobs. `token`
 * identifies the batch.
 */
export async function findUnsettled(
  { jobs }: JobsCollections,
  ids: readonly Types.ObjectId[],
  token: string,
): Promise<JobDoc[]> {
  return jobs
    .find(
      { _id: { $in: [...ids] }, status: 'PENDING', outcome_token: { $ne: token } },
      { projection: { payload: 0, headers: 0 } },
    )
    .toArray();
}

/**
 * The result of recording a batch as in flight:
 * - `marked`: the batch's in-flight marker was written.
 * - `lost`: this pod no longer holds the partition's lease.
 * - `locked`: another transaction has locked the partition's document.
 * - `changed`: an admin or the application has changed jobs in the partition, so the pod must read the jobs again.
 * - `occupied`: the target already has a marker that this write may not replace. The field `by` holds its token.
 */
export type MarkerWriteResult =
  | { result: 'marked' | 'lost' | 'locked' }
  | { result: 'changed'; rev: number; changes: readonly PendingJobChange[] }
  | { result: 'occupied'; by: string };

export interface MarkerRequest {
  readonly term: LeaseTerm;
  /** The revision number that the partition had before the pod read the jobs. The write fails if it has changed. */
  readonly rev: number;
  readonly marker: InflightMarker;
  /** Tokens of the target's finished batches. The write may replace only the in-flight markers of these batches. */
  readonly replaces: readonly string[];
  /**
   * In-flight markers of earlier batches that must stay. Some of their jobs are locked, so the pod has not yet been
   * able to write the outcomes of those jobs.
   */
  readonly locked?: readonly InflightMarker[];
}

/**
 * Records any number of batches as in flight, with one command. This is the last step before the handlers run. If the
 * pod crashes afterwards, the partition's next owner recovers exactly these jobs.
 *
 * The write succeeds only if this pod still owns the partition and the partition's revision (`rev`) is unchanged. A new
 * revision means that a job may have been cancelled, rescheduled or retried since the pod read the batch.
 *
 * If MongoDB's response is lost, the pod does not run the batch. But the write may still be applied:
 * - A new owner would then treat the jobs as sent. So an at-most-once job may become DEAD although it never ran.
 * - The write may arrive late, after the pod has recorded its next batch. It must not replace the in-flight marker of
 *   that batch, or a new owner would not know about those jobs and would send them again. So each request lists the
 *   older markers that it may replace.
 *
 * MongoDB returns only the number of successful writes. If any failed, this function reads the partitions to see which.
 */
export async function markInflight(
  collections: JobsCollections,
  requests: readonly MarkerRequest[],
  now: Date,
): Promise<MarkerWriteResult[]> {
  const { partitions, writer } = collections;
  const { matched, locked } = await writer.writeBatch(
    requests,
    async (subset, options) => {
      const updates = subset.map((request) => buildMarkerUpdate(request, now));
      const [only] = updates;
      if (updates.length === 1) return (await partitions.updateOne(only!.filter, only!.update, options)).matchedCount;
      const statements = updates.map((updateOne) => ({ updateOne }));
      return (await partitions.bulkWrite(statements, { ordered: false, ...options })).matchedCount;
    },
    'normal',
  );
  if (matched === requests.length) return requests.map(() => ({ result: 'marked' }));
  const docs = await partitions
    .find(
      { partition: { $in: requests.map(({ term }) => term.partition) } },
      { projection: { ...MARKED_FIELDS, 'inflight.token': 1, 'inflight.target': 1 } },
    )
    .toArray();
  return requests.map((request) => {
    if (locked.includes(request)) return { result: 'locked' };
    const doc = docs.find(({ partition }) => partition === request.term.partition);
    return toMarkerResult(request, doc, now);
  });
}

const MARKED_FIELDS = { _id: 0, partition: 1, owner: 1, lease_token: 1, lease_until: 1, rev: 1, changes: 1 } as const;

function buildMarkerUpdate(
  { term, rev, marker, replaces, locked = [] }: MarkerRequest,
  now: Date,
): { filter: mongo.Filter<PartitionDoc>; update: object[] } {
  const others = { $filter: { input: '$inflight', cond: { $ne: ['$$this.target', { $literal: marker.target }] } } };
  const conflicting = { $elemMatch: { target: marker.target, token: { $nin: [...replaces] } } };
  return {
    filter: { ...term, lease_until: { $gt: now }, rev, inflight: { $not: conflicting } },
    update: [
      { $set: { inflight: { $concatArrays: [others, [marker, ...locked].map(($literal) => ({ $literal }))] } } },
    ],
  };
}

/** Determines whether one batch was recorded as in flight. `doc` is the partition's document after the write. */
function toMarkerResult(
  { term, marker, replaces }: MarkerRequest,
  doc: PartitionDoc | undefined,
  now: Date,
): MarkerWriteResult {
  const ours = doc?.owner === term.owner && doc.lease_token === term.lease_token;
  if (!ours || doc.lease_until === null || doc.lease_until <= now) return { result: 'lost' };
  if (doc.inflight.some(({ token }) => token === marker.token)) return { result: 'marked' };
  const by = doc.inflight.find(({ target, token }) => target === marker.target && !replaces.includes(token));
  if (by) return { result: 'occupied', by: by.token };
  return { result: 'changed', rev: doc.rev, changes: doc.changes ?? [] };
}

/** Removes in-flight markers that previous owners of the partition left. Call it after recovering the listed jobs. */
export async function removeMarkers(
  { partitions, writer }: JobsCollections,
  term: LeaseTerm,
  tokens: string[],
): Promise<'pulled' | 'lost'> {
  const pull = { $pull: { inflight: { token: { $in: tokens } } } };
  const result = await writer.write((options) => partitions.updateOne({ ...term }, pull, options));
  return result.matchedCount === 1 ? 'pulled' : 'lost';
}
