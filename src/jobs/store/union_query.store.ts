/** Combines small queries on `jobs` into one `$unionWith` command, because round trips dominate their cost. */
import { mapLimit } from '../../common/async/map_limit.js';
import type { JobsCollections } from './collections.js';

export type Stage = Readonly<Record<string, unknown>>;
/**
 * One aggregation pipeline of a combined query. It must have a `$limit`, and a `$sort` that matches an index. The sort
 * selects the index, because an index hint would apply only to the first pipeline of the command.
 */
export type Subquery = readonly Stage[];

/** Maximum number of subqueries in one command. Each subquery takes about 0.25 ms. */
export const MAX_SUBQUERIES = 100;
/** Maximum number of documents that one command may examine, so that counting a backlog does not slow down the pods. */
const MAX_DOCS = 10_001;

/**
 * Runs the subqueries and returns all their results in one list, in no particular order. If the caller needs to know
 * which subquery found a document, that subquery must project an identifying field. `maxDocs` limits the documents that
 * one command may examine.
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
