/** Several small questions about jobs in one command: round trips are what they cost. */
import { mapLimit } from '../../common/async/map_limit.js';
import type { JobsCollections } from './collections.js';

export type Stage = Readonly<Record<string, unknown>>;
/** Needs a sort that an index has: a hint speaks for one pipeline only. And a `$limit`. */
export type Question = readonly Stage[];

/** A quarter of a millisecond each. */
export const MOST_QUESTIONS = 100;
/** Rows that one command looks at: whoever counts a backlog must not hold up the lanes. */
const MOST_ROWS = 10_001;

/**
 * The answers to all of them, in any order: a question that wants to know its own puts its name into them. `most`: rows that
 * one command may look at.
 */
export async function askTogether<Row extends object>(
  { jobs }: JobsCollections,
  questions: readonly Question[],
  most = MOST_ROWS,
): Promise<Row[]> {
  const found = await mapLimit(packed(questions, most), async ([first, ...others]) => {
    const unions = others.map((pipeline) => ({ $unionWith: { coll: jobs.collectionName, pipeline } }));
    return jobs.aggregate<Row>([...first!, ...unions], { batchSize: MOST_ROWS }).toArray();
  });
  return found.flat();
}

function packed(questions: readonly Question[], most: number): Question[][] {
  const packs: Question[][] = [];
  let rows = 0;
  for (const question of questions) {
    const pack = packs.at(-1);
    const together = pack && pack.length < MOST_QUESTIONS && rows + rowsOf(question) <= most;
    rows = together ? rows + rowsOf(question) : rowsOf(question);
    if (together) pack.push(question);
    else packs.push([question]);
  }
  return packs;
}

const rowsOf = (question: Question): number =>
  question.reduce((rows, { $limit }) => ($limit === undefined ? rows : Number($limit)), 0);
