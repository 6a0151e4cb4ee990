/**
 * Queries for health checks and metrics. Each is bounded and uses an index, so its cost does not grow with the number
 * of waiting, paused or dead jobs (invariant 10).
 */
import type { JobLane, JobStatus } from '../jobs.types.js';
import { runCombinedQuery, type Subquery } from './union_query.store.js';
import type { JobsCollections } from './collections.js';
import type { JobDoc, WorkerDoc } from './jobs.schema.js';
import { SORTS, type ByLane } from './target_names.store.js';

/** Returns the partitions that have due jobs of these targets but no live owner. */
export async function findUnownedWithDueJobs(
  collections: JobsCollections,
  targets: readonly string[],
  now: Date,
): Promise<number[]> {
  if (targets.length === 0) return [];
  const found = new Set<number>();
  const query = async (subqueries: readonly Subquery[]): Promise<string[]> => {
    const docs = await runCombinedQuery<Pick<JobDoc, 'target' | 'partition'>>(collections, subqueries);
    for (const { partition } of docs) found.add(partition);
    return docs.map(({ target }) => target);
  };
  let remaining = await unownedPartitions(collections, now);
  // Each iteration first looks for one due job per target, and drops the targets that have none. It then picks one
  // target with due jobs, and checks each remaining partition for that target. This needs few iterations, because a
  // busy target usually has jobs in nearly all partitions.
  for (let open = targets; open.length > 0 && remaining.length > 0;) {
    const [busy, ...others] = await query(open.map((target) => dueFast(target, remaining, now)));
    remaining = remaining.filter((partition) => !found.has(partition));
    if (busy !== undefined) await query(remaining.map((partition) => dueFast(busy, [partition], now)));
    remaining = remaining.filter((partition) => !found.has(partition));
    open = others;
  }
  return [...found].sort((a, b) => a - b);
}

/** Returns the partitions that have no owner or an expired lease. */
export async function unownedPartitions({ partitions }: JobsCollections, now: Date): Promise<number[]> {
  const docs = await partitions
    .find({ $or: [{ owner: null }, { lease_until: { $lte: now } }] }, { projection: { _id: 0, partition: 1 } })
    .toArray();
  return docs.map(({ partition }) => partition).sort((a, b) => a - b);
}

/** Reads the live pods. `targets` is missing if a pod has too many targets to store. Such a pod may run any target. */
export async function readLivePods(
  { workers }: JobsCollections,
  since: Date,
): Promise<Pick<WorkerDoc, 'pod_id' | 'started_at' | 'targets' | 'long_targets'>[]> {
  const projection = { _id: 0, pod_id: 1, started_at: 1, targets: 1, long_targets: 1 };
  return workers.find({ heartbeat_at: { $gt: since } }, { projection }).toArray();
}

/**
 * Returns the targets that live pods have registered, each with its lanes. Returns `undefined` if a live pod did not
 * store its target list, because that pod may run any target.
 */
export async function knownTargets(
  collections: JobsCollections,
  since: Date,
): Promise<Map<string, Set<JobLane>> | undefined> {
  return targetsOf(await readLivePods(collections, since));
}

export function targetsOf(
  pods: readonly Pick<WorkerDoc, 'targets' | 'long_targets'>[],
): Map<string, Set<JobLane>> | undefined {
  const known = new Map<string, Set<JobLane>>();
  for (const { targets, long_targets = [] } of pods) {
    if (!targets) return undefined;
    const long = new Set(long_targets);
    for (const name of targets) known.set(name, (known.get(name) ?? new Set()).add(long.has(name) ? 'long' : 'fast'));
  }
  return known;
}

/** Counts the jobs in each status, up to `limit` per status. */
export async function countStates(
  collections: JobsCollections,
  statuses: readonly JobStatus[],
  limit: number,
): Promise<Map<JobStatus, number>> {
  const branches = statuses.map((status) => [
    { $match: { status } },
    { $sort: { _id: -1 } },
    { $limit: limit },
    { $group: { _id: null, count: { $sum: 1 } } },
    { $project: { _id: 0, count: 1, status: { $literal: status } } },
  ]);
  const docs = await runCombinedQuery<{ status: JobStatus; count: number }>(collections, branches, Infinity);
  return new Map(statuses.map((status) => [status, docs.find((doc) => doc.status === status)?.count ?? 0]));
}

/**
 * Returns the due time of each target's oldest due job. In the fast lane, only the given partitions are searched.
 *
 * A fast-lane query returns the oldest job of only one partition. So the query is repeated, each time for an older job
 * than the last result, until it finds none. With jobs spread randomly over 64 partitions, this takes about five round
 * trips for all targets together. The option `known` gives a due time per target to start from, which can save round
 * trips.
 */
export async function oldestDue(
  collections: JobsCollections,
  targets: Partial<ByLane>,
  { partitions, now, known }: { partitions: readonly number[]; now: Date; known?: ReadonlyMap<string, Date> },
): Promise<Map<string, Date>> {
  const { fast = [], long = [] } = targets;
  const oldest = new Map(known);
  // Use `$lte` with the oldest due time so far minus 1 ms. `$lt` may scan all jobs that have exactly that due time.
  const older = (target: string): Subquery => {
    const oldestSoFar = oldest.get(target);
    return dueFast(target, partitions, oldestSoFar ? new Date(oldestSoFar.getTime() - 1) : now);
  };
  let subqueries = [...fast.map(older), ...dueLong(long, now)];
  while (subqueries.length > 0) {
    const docs = await runCombinedQuery<Pick<JobDoc, 'target' | 'lane' | 'next_run_at'>>(collections, subqueries);
    for (const { target, next_run_at } of docs) {
      const known = oldest.get(target);
      if (!known || next_run_at < known) oldest.set(target, next_run_at);
    }
    subqueries = docs.filter(({ lane }) => lane === 'fast').map(({ target }) => older(target));
  }
  return oldest;
}

const DUE = { _id: 0, target: 1, lane: 1, partition: 1, next_run_at: 1 };

function dueFast(target: string, partitions: readonly number[], until: Date): Subquery {
  const cells = { status: 'PENDING', lane: 'fast', target: { $eq: target }, partition: { $in: [...partitions] } };
  return [
    { $match: { ...cells, next_run_at: { $lte: until } } },
    { $sort: { target: 1, partition: 1, next_run_at: 1, _id: 1 } },
    { $limit: 1 },
    { $project: DUE },
  ];
}

/** Builds subqueries that find the oldest due long-lane job of each target and priority, with one index seek each. */
function dueLong(targets: readonly string[], now: Date): Subquery[] {
  const prefixes = targets.flatMap((target) => [1, 2, 3].map((priority) => ({ target: { $eq: target }, priority })));
  return prefixes.map((prefix) => [
    { $match: { status: 'PENDING', lane: 'long', ...prefix, next_run_at: { $lte: now } } },
    { $sort: SORTS.long },
    { $limit: 1 },
    { $project: DUE },
  ]);
}
