// Runs MongoDB's `explain` on every engine query, and checks that it uses the expected index and examines few
// documents. Used by `npm run explain` and the tests.
import type { Connection } from 'mongoose';
import type { TestDatabase } from '../../test/support/test_pod.js';
import { explain, type Command, type Plan } from '../bench/capture_query_plans.js';
import { runApplication } from './run_every_query.js';
import { loadBacklog } from './seed_large_collections.js';
import { countRequested, findPlanProblems, queryOf, findBudgetMismatches } from './query_cost_limits.js';
import { findUncalledStoreFunctions } from './find_unchecked_queries.js';

export interface PlanCheck extends Partial<Plan> {
  readonly query: string;
  readonly requested?: number;
  readonly problems: readonly string[];
}

/**
 * Records the engine's queries, loads a large backlog and checks the plan of each query. `database` must be new, and
 * `connection` must point to it. The backlog stays in the database afterwards.
 */
export async function explainEngine(database: TestDatabase, connection: Connection): Promise<PlanCheck[]> {
  const sent: Command[] = [];
  const uncalled = await findUncalledStoreFunctions(() => runApplication(database, connection, sent));
  await loadBacklog(connection);
  const results: PlanCheck[] = [];
  for (const command of new Map(sent.map((each) => [shapeOf(each), each])).values()) {
    results.push(await checkQueryPlan(connection, command));
  }
  return [
    ...results,
    ...findBudgetMismatches(sent),
    ...uncalled.map((query) => ({
      query,
      problems: ['is never called; add a step that calls it to run_every_query.ts'],
    })),
  ];
}

export async function checkQueryPlan(connection: Connection, command: Command): Promise<PlanCheck> {
  const plan = await explain(connection, command);
  return {
    query: queryOf(command),
    requested: countRequested(command),
    ...plan,
    problems: findPlanProblems(command, plan),
  };
}

/**
 * Returns a string that is equal for similar commands, so that only one of them is explained. Commands are similar if
 * they request the same number of documents and differ only in ids, dates and numbers.
 */
function shapeOf(command: Command): string {
  return countRequested(command) + JSON.stringify(command).replace(/"[\da-fTZ:.-]{20,}"|\d+/g, '');
}
