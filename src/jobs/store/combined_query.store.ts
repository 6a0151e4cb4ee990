/** Combines small queries on `jobs` into one `$unionWith` command, because round trips dominate their cost. */
import { mapLimit } from '../../common/async/map_limit.js';
import type { JobsCollections } from './collections.js';

export type Stage = Readonly<Record<string, unknown>>;
/** Must have a `$limit`, and a `$sort` that matches an index. An index hint would apply to the first pipeline only. */
export type Subquery = readonly Stage[];

/** Subqueries per command. Each takes about 0.25 ms. */
export const MAX_SUBQUERIES = 100;
/** Documents that one command may examine, so that counting a backlog does not slow down the workers. */
const MAX_DOCS = 10_001;

/**
 * Returns the results of all subqueries in no particular order. To identify its results, a subquery must project a
 * label. `maxDocs` limits the documents that one command may examine.
 */
export async function runCombinedQuery<Doc extends object>(
  { jobs }: JobsCollections,
  subqueries: readonly Subquery[],
  maxDocs = MAX_DOCS,
): Promise<Doc[]> {
  const found = await mapLimit(packIntoCommands(subqueries, maxDocs), async ([first, ...others]) => {
    const unions = others.map((pipeline) => ({ $unionWith: { coll: jobs.collectionName, pipeline } }));
    return jobs.aggregate<Doc>([...first!, ...unions], { batchSize: MAX_DOCS }).toArray();
  });
  return found.flat();
}

function packIntoCommands(subqueries: readonly Subquery[], maxDocs: number): Subquery[][] {
  const packs: Subquery[][] = [];
  let docCount = 0;
  for (const subquery of subqueries) {
    const pack = packs.at(-1);
    const fits = pack && pack.length < MAX_SUBQUERIES && docCount + limitOf(subquery) <= maxDocs;
    docCount = fits ? docCount + limitOf(subquery) : limitOf(subquery);
    if (fits) pack.push(subquery);
    else packs.push([subquery]);
  }
  return packs;
}

const limitOf = (subquery: Subquery): number =>
  subquery.reduce((docCount, { $limit }) => ($limit === undefined ? docCount : Number($limit)), 0);
