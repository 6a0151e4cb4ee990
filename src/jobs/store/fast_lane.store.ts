/**
 * Fast-lane queries and in-flight marker writes. A cell is one target in one partition. Queries for waiting jobs have a
 * limit and an index hint. They must filter on `status` and `lane`, or the partial indexes do not apply.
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
 * Finds the cells (one target in one partition) that have due jobs, in one query. The sort must match the index, or the
 * server may read the whole backlog. `full` means that the query reached `limit`, so one cell's large backlog may hide
 * other cells. `next` is the earliest due time among the cells without due jobs, if it is at most `ahead_ms` from now.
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
 * Returns the ordering key of each due job, earliest due time first. A key appears once per job. The index covers the
 * query. `next` is the due time of the next delayed job, if it is at most `ahead_ms` from now.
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

/** Selects the jobs of the given keys, or of all keys that sort after `after`. */
export type ReadRange = { readonly keys: readonly string[] } | { readonly after: string };

/**
 * Reads waiting jobs in (order_key, version, _id) order. For each ordering key, the result starts with the key's first
 * job and leaves out no job in between.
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

/**
 * A projection that excludes the job fields that a run does not need, or whose values are known from the query filter.
 */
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
 * Returns the jobs of an in-flight marker that have no result recorded under the marker's token. These jobs may have
 * been sent.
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
 * The result of writing an in-flight marker:
 * - `marked`: the marker was written.
 * - `lost`: this pod no longer holds the lease.
 * - `locked`: another transaction has locked the partition document.
 * - `changed`: an admin or the application changed jobs of the partition after its revision (`rev`) was read, so the
 *   jobs must be read again.
 * - `occupied`: the target already has a marker that the request may not replace. `by` is that marker's token.
 */
export type MarkerWriteResult =
  | { result: 'marked' | 'lost' | 'locked' }
  | { result: 'changed'; rev: number; changes: readonly PendingJobChange[] }
  | { result: 'occupied'; by: string };

export interface MarkerRequest {
  readonly term: LeaseTerm;
  /** The partition's revision number from before the jobs were read. The write fails if the revision has changed. */
  readonly rev: number;
  readonly marker: InflightMarker;
  /** Tokens of earlier in-flight markers whose batches have finished. The new marker may replace only these markers. */
  readonly replaces: readonly string[];
  /** In-flight markers to keep, because a lock has so far prevented writing the outcomes of their jobs. */
  readonly locked?: readonly InflightMarker[];
}

/**
 * Marks any number of batches as in flight with one command. This is the last step before a send. The filter proves
 * that this pod still owns the partition and that no admin changed its jobs since they were read (`rev`). If the pod
 * then crashes, the next owner recovers exactly these jobs. If the response is lost, nothing is sent, but a takeover
 * would treat the jobs as sent: an at-most-once job may become DEAD without having run.
 *
 * A command whose response was lost may be applied late, after the next batch's marker. If it replaced that marker, the
 * next owner would not know which jobs were sent and would send them again. So each marker lists the older markers that
 * it may replace.
 *
 * The response contains only a count. If the count is too low, a read finds out which markers were written.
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

/** Derives the result of one marker write from the partition document read after the write. */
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

/** Removes the in-flight markers of previous owners after their jobs have been recovered. */
export async function removeMarkers(
  { partitions, writer }: JobsCollections,
  term: LeaseTerm,
  tokens: string[],
): Promise<'pulled' | 'lost'> {
  const pull = { $pull: { inflight: { token: { $in: tokens } } } };
  const result = await writer.write((options) => partitions.updateOne({ ...term }, pull, options));
  return result.matchedCount === 1 ? 'pulled' : 'lost';
}
