/**
 * The reads and marks of the fast lane. Reads of a cell's rows have a limit, follow an index, and name `status` and
 * `lane`: without them the partial indexes do not apply.
 */
import { oneBatch } from '../../common/mongo/one_batch.js';
import type { mongo, Types } from 'mongoose';
import type { JobsCollections } from './collections.js';
import type { InflightMark, JobDoc, PartitionDoc, RowChange } from './jobs.schema.js';
import type { Term } from './partition_lease.store.js';

const PENDING_FAST = { status: 'PENDING', lane: 'fast' } as const;

const byTime = (a: Date, b: Date): number => a.getTime() - b.getTime();

export interface CellId {
  readonly target: string;
  readonly partition: number;
}

/**
 * Which of these cells have due rows? One query for all, sorted as the index is: otherwise a server may read the whole
 * backlog first. `full`: the limit was reached, so cells behind a deep backlog were not looked at. `next`: when the first
 * of the other cells comes due, if that is within `ahead_ms`.
 */
export async function findCellsWithWork(
  { jobs }: JobsCollections,
  { targets, partitions }: { readonly targets: readonly string[]; readonly partitions: readonly number[] },
  now: Date,
  limit: number,
  ahead_ms = 0,
): Promise<{ found: CellId[]; full: boolean; next?: Date }> {
  const rows = await jobs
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
  const heads = rows.filter(
    ({ target, partition }, index) => rows[index - 1]?.target !== target || rows[index - 1]?.partition !== partition,
  );
  const found = heads.filter(({ next_run_at }) => next_run_at <= now);
  const [next] = heads.flatMap(({ next_run_at }) => (next_run_at > now ? [next_run_at] : [])).sort(byTime);
  return {
    found: found.map(({ target, partition }) => ({ target, partition })),
    full: rows.length >= limit,
    ...(next && { next }),
  };
}

/**
 * Keys of the cell's due rows, oldest row first; a key may come several times. Answered from the index alone. `next`:
 * when the cell's next row comes due, if that is within `ahead_ms`.
 */
export async function findDueKeys(
  { jobs }: JobsCollections,
  { target, partition }: CellId,
  now: Date,
  limit: number,
  ahead_ms = 0,
): Promise<{ keys: string[]; next: Date | undefined }> {
  const rows = await jobs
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
  const due = rows.filter(({ next_run_at }) => next_run_at <= now);
  return { keys: due.map(({ order_key }) => order_key), next: rows[due.length]?.next_run_at };
}

/** The rows of these keys, or (in a walk) of all keys behind this one. */
export type ReadRange = { readonly keys: readonly string[] } | { readonly after: string };

/** Rows by (order_key, version, _id): each key comes from its head on, without a gap. */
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
    .then((rows) => rows.map((row) => Object.assign(row, { target, partition, lane: 'fast', status: 'PENDING' })));
}

/** DEAD rows that hold those behind them (`after_dead: 'block'`), of these keys. */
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
    .then((rows) => rows.map((row) => Object.assign(row, { target, partition })));
}

/** Left out: fields that a run does not need, or that the query itself determines. */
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

/** The rows of a mark that got neither an outcome nor a stamp under it: they may have been sent. */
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
 * `locked`: somebody else's transaction holds the partition's row. `changed`: an admin changed rows of the partition after
 * `rev` was read, so the page must be read again. `occupied`: a mark of this target stands (`by`: its token) that is not
 * in `replaces`.
 */
export type Marked =
  | { result: 'marked' | 'lost' | 'locked' }
  | { result: 'changed'; rev: number; changes: readonly RowChange[] }
  | { result: 'occupied'; by: string };

export interface MarkRequest {
  readonly term: Term;
  /** The partition's `rev` from before the rows were read. */
  readonly rev: number;
  readonly mark: InflightMark;
  /** Tokens of the cell's earlier marks, under which nothing is being sent: this mark may replace only those. */
  readonly replaces: readonly string[];
  /** Rows of earlier marks whose end is not written yet (fast_lane/locked_rows.ts): these stay marked. */
  readonly locked?: readonly InflightMark[];
}

/**
 * Marks batches as in flight, for any number of cells in one command. The last step before a send: the filter proves
 * that the partition is still ours, and that no admin changed its rows since the page was read (`rev`). If we die
 * afterwards, the next owner judges exactly these rows. If the reply is lost, nothing is sent, but a takeover would
 * judge the rows as sent: an at-most-once row may go DEAD without having run.
 *
 * A command whose reply was lost may be carried out late, after the mark of the next batch. If it replaced that mark,
 * the next owner would not know which rows were sent, and send them again. So each mark names the older marks that it
 * may replace.
 *
 * The reply tells how many marks were written, not which. If one is missing, a read finds out.
 */
export async function markInflight(
  collections: JobsCollections,
  requests: readonly MarkRequest[],
  now: Date,
): Promise<Marked[]> {
  const { partitions, writer } = collections;
  const { matched, locked } = await writer.writeBatch(
    requests,
    async (some, options) => {
      const updates = some.map((request) => markUpdate(request, now));
      const [only] = updates;
      if (updates.length === 1) return (await partitions.updateOne(only!.filter, only!.update, options)).matchedCount;
      const statements = updates.map((updateOne) => ({ updateOne }));
      return (await partitions.bulkWrite(statements, { ordered: false, ...options })).matchedCount;
    },
    'normal',
  );
  if (matched === requests.length) return requests.map(() => ({ result: 'marked' }));
  const rows = await partitions
    .find(
      { partition: { $in: requests.map(({ term }) => term.partition) } },
      { projection: { ...MARKED_FIELDS, 'inflight.token': 1, 'inflight.target': 1 } },
    )
    .toArray();
  return requests.map((request) => {
    if (locked.includes(request)) return { result: 'locked' };
    const row = rows.find(({ partition }) => partition === request.term.partition);
    return asMarked(request, row, now);
  });
}

const MARKED_FIELDS = { _id: 0, partition: 1, owner: 1, lease_token: 1, lease_until: 1, rev: 1, changes: 1 } as const;

function markUpdate(
  { term, rev, mark, replaces, locked = [] }: MarkRequest,
  now: Date,
): { filter: mongo.Filter<PartitionDoc>; update: object[] } {
  const others = { $filter: { input: '$inflight', cond: { $ne: ['$$this.target', { $literal: mark.target }] } } };
  const standing = { $elemMatch: { target: mark.target, token: { $nin: [...replaces] } } };
  return {
    filter: { ...term, lease_until: { $gt: now }, rev, inflight: { $not: standing } },
    update: [{ $set: { inflight: { $concatArrays: [others, [mark, ...locked].map(($literal) => ({ $literal }))] } } }],
  };
}

/** What became of one mark, told from the partition's row as it was after the write. */
function asMarked({ term, mark, replaces }: MarkRequest, row: PartitionDoc | undefined, now: Date): Marked {
  const ours = row?.owner === term.owner && row.lease_token === term.lease_token;
  if (!ours || row.lease_until === null || row.lease_until <= now) return { result: 'lost' };
  if (row.inflight.some(({ token }) => token === mark.token)) return { result: 'marked' };
  const by = row.inflight.find(({ target, token }) => target === mark.target && !replaces.includes(token));
  if (by) return { result: 'occupied', by: by.token };
  return { result: 'changed', rev: row.rev, changes: row.changes ?? [] };
}

/** Removes the marks of earlier terms after they were judged. */
export async function pullMarks(
  { partitions, writer }: JobsCollections,
  term: Term,
  tokens: string[],
): Promise<'pulled' | 'lost'> {
  const pull = { $pull: { inflight: { token: { $in: tokens } } } };
  const result = await writer.write((options) => partitions.updateOne({ ...term }, pull, options));
  return result.matchedCount === 1 ? 'pulled' : 'lost';
}
