/**
 * Row counts for admins. Every count stops at `most` rows, however many there are.
 *
 * Of each status the newest rows are counted by target. If these were all rows of the status, the counts are complete. If
 * not, the targets of PENDING and DEAD rows are looked up, and counted one by one.
 */
import type { JobLane, JobStatus } from '../../jobs/jobs.types.js';
import type { BoundedCount } from './job_list.store.js';
import { askTogether, type Question } from '../../jobs/store/ask_together.store.js';
import type { JobsCollections } from '../../jobs/store/collections.js';
import { namesOnDead, namesOnRows, SORTS, type LikelyTarget, type NamesOnRows } from '../../jobs/store/names.store.js';

export interface Counted {
  readonly statuses: ReadonlyMap<JobStatus, BoundedCount>;
  /** By status, then by target. Also names targets that were not asked for, if the newest rows or waiting rows do. */
  readonly targets: ReadonlyMap<JobStatus, ReadonlyMap<string, BoundedCount>>;
}

interface CountRow {
  status: JobStatus;
  target: string;
  count: number;
}

const LANES: readonly JobLane[] = ['fast', 'long'];
const STATUSES: readonly JobStatus[] = ['PENDING', 'RUNNING', 'DEAD', 'DONE'];
/** Most target names that are looked up on rows, one seek each. */
const MOST_NAMES = 100;

/** Targets of waiting rows; one command where rows name only those that are likely. */
export async function namesThatWait(
  collections: JobsCollections,
  likely: readonly LikelyTarget[] = [],
): Promise<NamesOnRows> {
  const found = await namesOnRows(collections, { most: MOST_NAMES, likely });
  if (found.complete) return found;
  // Too many to look up: those that are likely may have rows as well.
  const also = (lane: JobLane): string[] => {
    const others = likely.filter((target) => (target.lane ?? lane) === lane).map(({ name }) => name);
    return [...new Set([...found[lane], ...others])];
  };
  return { ...found, fast: also('fast'), long: also('long') };
}

/** `names`: for who knows already which targets have waiting rows. */
export async function countByTarget(
  collections: JobsCollections,
  asked: readonly LikelyTarget[],
  most: number,
  names?: NamesOnRows,
): Promise<Counted> {
  const newest = await askTogether<CountRow>(
    collections,
    STATUSES.map((status) => newestByTarget(status, most)),
  );
  const statuses = statusesOf(newest, most);
  const isCut = (status: JobStatus): boolean => statuses.get(status)!.at_least;
  const namesOf = async (): Promise<NamesOnRows> => names ?? namesThatWait(collections, asked);
  const [waiting, dead] = await Promise.all([
    isCut('PENDING') ? namesOf().then(inLanes) : [],
    isCut('DEAD') ? deadTargets(collections, asked) : [],
  ]);
  const exact = await askTogether<CountRow>(collections, [
    ...waiting.map((target) => waitingOf(target, most)),
    ...dead.map((name) => deadOf(name, most)),
  ]);
  const kept = newest.filter(({ status }) => !(oneByOne(status) && isCut(status)));
  return { statuses, targets: byTarget([...kept, ...exact], most, statuses) };
}

/** The same of one target, whatever others have. */
export async function countOneTarget(collections: JobsCollections, name: string, most: number): Promise<Counted> {
  const rows = await askTogether<CountRow>(collections, [
    ...LANES.map((lane) => waitingOf({ name, lane }, most)),
    deadOf(name, most),
    ...STATUSES.filter((status) => !oneByOne(status)).map((status) => newestByTarget(status, most)),
  ]);
  const statuses = statusesOf(rows, most);
  return { statuses, targets: byTarget(rows, most, statuses) };
}

interface InLane {
  readonly name: string;
  readonly lane: JobLane;
}

const inLanes = (names: NamesOnRows): InLane[] => LANES.flatMap((lane) => names[lane].map((name) => ({ name, lane })));

async function deadTargets(collections: JobsCollections, asked: readonly LikelyTarget[]): Promise<string[]> {
  const { dead, complete } = await namesOnDead(collections, { most: MOST_NAMES, likely: asked });
  return complete ? dead : [...new Set([...dead, ...asked.map(({ name }) => name)])];
}

/** Of RUNNING and DONE only the newest rows were counted: if there are more, no count does not mean no rows. */
export function countOf({ statuses, targets }: Counted, status: JobStatus, target: string): BoundedCount {
  const uncounted = !oneByOne(status) && (statuses.get(status)?.at_least ?? false);
  return targets.get(status)?.get(target) ?? { count: 0, at_least: uncounted };
}

function oneByOne(status: JobStatus): boolean {
  return status === 'PENDING' || status === 'DEAD';
}

function newestByTarget(status: JobStatus, most: number): Question {
  return [
    { $match: { status } },
    { $sort: { status: 1, _id: -1 } },
    { $limit: most + 1 },
    { $group: { _id: '$target', count: { $sum: 1 } } },
    { $project: { _id: 0, count: 1, target: '$_id', status: { $literal: status } } },
  ];
}

const waitingOf = ({ name, lane }: InLane, most: number): Question =>
  countOfOne({ status: 'PENDING', lane }, name, most, SORTS[lane]);

const deadOf = (name: string, most: number): Question => countOfOne({ status: 'DEAD' }, name, most, SORTS.dead);

function countOfOne(
  match: { status: JobStatus; lane?: JobLane },
  target: string,
  most: number,
  sort: object,
): Question {
  return [
    { $match: { ...match, target: { $eq: target } } },
    { $sort: sort },
    { $limit: most + 1 },
    { $group: { _id: null, count: { $sum: 1 } } },
    { $project: { _id: 0, count: 1, status: { $literal: match.status }, target: { $literal: target } } },
  ];
}

function statusesOf(rows: readonly CountRow[], most: number): Map<JobStatus, BoundedCount> {
  const count = (status: JobStatus): number =>
    rows.reduce((sum, row) => sum + (row.status === status ? row.count : 0), 0);
  return new Map(STATUSES.map((status) => [status, bounded(count(status), most)]));
}

function byTarget(
  rows: readonly CountRow[],
  most: number,
  statuses: Counted['statuses'],
): Map<JobStatus, Map<string, BoundedCount>> {
  const counts = new Map(STATUSES.map((status) => [status, new Map<string, BoundedCount>()]));
  for (const { status, target, count } of rows) {
    const ofStatus = counts.get(status)!;
    const before = ofStatus.get(target); // a target with rows in both lanes has two counts
    const sum = bounded((before?.count ?? 0) + count, most);
    const cut = !oneByOne(status) && statuses.get(status)!.at_least;
    ofStatus.set(target, { ...sum, at_least: sum.at_least || (before?.at_least ?? false) || cut });
  }
  return counts;
}

function bounded(count: number, most: number): BoundedCount {
  return { count: Math.min(count, most), at_least: count > most };
}
