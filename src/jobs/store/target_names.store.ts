/**
 * Finds the distinct target names in `jobs` with an index skip scan. Each index seek jumps from one name to the next,
 * so the cost does not depend on the number of jobs.
 *
 * The caller lists the names that it expects. One command then seeks the name that follows each of them. Usually that
 * finds only expected names, and no further command is needed.
 */
import type { JobLane } from '../jobs.types.js';
import { runCombinedQuery, MAX_SUBQUERIES, type Subquery } from './union_query.store.js';
import type { JobsCollections } from './collections.js';

export type ByLane = Readonly<Record<JobLane, readonly string[]>>;

export interface StoredTargetNames extends ByLane {
  /**
   * Targets that have running jobs whose lease expired long ago. Probably no pod has registered these targets.
   * Otherwise the jobs would have been recovered.
   */
  readonly abandoned: readonly string[];
  /**
   * False if the scan stopped early because it found too many unexpected target names. The lists may then lack names.
   */
  readonly complete: boolean;
}

type Category = JobLane | 'dead' | 'abandoned';

interface Name {
  readonly where: Category;
  readonly target: string;
}

export interface LikelyTarget {
  readonly name: string;
  /** The lane in which the target's jobs are expected. If missing, they may be in either lane. */
  readonly lane?: JobLane | undefined;
}

interface ScanRequest {
  readonly likely: readonly LikelyTarget[];
  /** The scan may stop after it has found this many target names that are not listed in `likely`. */
  readonly maxUnexpected: number;
}

/** Returns the target names of waiting jobs, per lane. */
export async function findWaitingTargetNames(
  collections: JobsCollections,
  { likely, maxUnexpected, abandonedBefore }: ScanRequest & { readonly abandonedBefore?: Date },
): Promise<StoredTargetNames> {
  const expected = LANES.flatMap((where) =>
    likely.flatMap(({ name, lane = where }) => (lane === where ? { where, target: name } : [])),
  );
  const more = abandonedBefore ? [expired(abandonedBefore)] : [];
  const { names, complete } = await skipScan(collections, LANES, { expected, maxUnexpected, more });
  const found = (where: Category): string[] => names.flatMap((name) => (name.where === where ? name.target : []));
  return { fast: found('fast'), long: found('long'), abandoned: found('abandoned'), complete };
}

/** Returns the target names of dead jobs. */
export async function findDeadTargetNames(
  collections: JobsCollections,
  { likely, maxUnexpected }: ScanRequest,
): Promise<{ dead: string[]; complete: boolean }> {
  const expected = likely.map(({ name }) => ({ where: 'dead', target: name }) as const);
  const { names, complete } = await skipScan(collections, ['dead'], { expected, maxUnexpected });
  return { dead: names.map(({ target }) => target), complete };
}

const LANES: readonly JobLane[] = ['fast', 'long'];

interface SkipScanOptions {
  readonly expected: readonly Name[];
  readonly maxUnexpected: number;
  readonly more?: readonly Subquery[];
}

/**
 * Finds the distinct target names in each category of jobs. A category is, for example, the dead jobs or one lane's
 * waiting jobs.
 *
 * The first command finds the first name in each category. It also finds the name that follows each name that the
 * caller expects. If there are too many expected names for one command, that second part moves to the next step. It
 * then covers only the categories that have jobs.
 */
async function skipScan(
  collections: JobsCollections,
  categories: readonly Category[],
  { expected, maxUnexpected, more = [] }: SkipScanOptions,
): Promise<{ names: Name[]; complete: boolean }> {
  const idOf = ({ where, target }: Name): string => `${where} ${target}`;
  const found = new Map<string, Name>();
  const first = categories.map((where): Name => ({ where, target: '' }));
  let frontier = first.length + more.length + expected.length <= MAX_SUBQUERIES ? [...first, ...expected] : first;
  const visited = new Set(frontier.map(idOf));
  for (let step = 0; step <= maxUnexpected && frontier.length > 0; step++) {
    const docs = await runCombinedQuery<Name>(collections, [...frontier.map(nextName), ...(step === 0 ? more : [])]);
    for (const doc of docs) found.set(idOf(doc), doc);
    const isAfterFirst = ({ where, target }: Name): boolean =>
      docs.some((doc) => doc.where === where && doc.target < target);
    const names = [...found.values(), ...(step === 0 ? expected.filter(isAfterFirst) : [])];
    frontier = names.filter((name) => name.where !== 'abandoned' && !visited.has(idOf(name)));
    for (const name of frontier) visited.add(idOf(name));
  }
  const names = [...found.values()].sort((a, b) => (a.target < b.target ? -1 : 1));
  return { names, complete: frontier.length === 0 };
}

/** The sort order for each category of jobs. Each matches an index, so a query with `$limit: 1` reads one entry. */
export const SORTS = {
  fast: { target: 1, partition: 1, order_key: 1, version: 1, _id: 1 },
  long: { target: 1, priority: -1, next_run_at: 1, _id: 1, code: 1 },
  dead: { status: 1, target: 1, closed_at: -1, _id: -1 },
  abandoned: { lease_until: 1 },
} as const;

function nextName({ where, target: after }: Name): Subquery {
  const filter = where === 'dead' ? { status: 'DEAD' } : { status: 'PENDING', lane: where };
  return [
    // Find the next target name. `$gt` may scan all jobs of the current target, so use `$gte` with the smallest name
    // that can follow. Names contain no NUL, so that is the current name plus U+0001.
    { $match: { ...filter, target: { $gte: `${after}\u0001` } } },
    { $sort: SORTS[where] },
    { $limit: 1 },
    { $project: { _id: 0, target: 1, where: { $literal: where } } },
  ];
}

/** Maximum number of expired leases to read, oldest first. */
const EXPIRED_LIMIT = 100;

function expired(before: Date): Subquery {
  return [
    { $match: { status: 'RUNNING', lease_until: { $lte: before } } },
    { $sort: SORTS.abandoned },
    { $limit: EXPIRED_LIMIT },
    { $project: { _id: 0, target: 1, where: { $literal: 'abandoned' } } },
  ];
}
