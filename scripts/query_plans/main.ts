// `npm run explain`: prints the plan of every engine query, using a temporary database with a large backlog. Takes
// about 30 s. Exits with code 1 if a query fails a check, for example because it examines too many documents.
import { TestDatabase } from '../../test/support/test_pod.js';
import { connect, dropAndClose } from '../bench/temporary_database.js';
import { asEnvironment, up } from '../local_servers/start_and_stop_servers.js';
import { explainEngine } from './check_query_plans.js';

Object.assign(process.env, asEnvironment(await up(['mongo'], console.error)));
const database = new TestDatabase();
const connection = await connect(database.uri, database.name);
try {
  const results = await explainEngine(database, connection);
  // Sort from best to worst, so that the map below keeps the worst result for each query.
  results.sort((a, b) => a.problems.length - b.problems.length || (a.keys ?? 0) - (b.keys ?? 0));
  const worst = new Map(results.map((each) => [`${each.query} ${each.indexes?.join()}`, each]));
  console.table(
    [...worst.values()].map(({ query, indexes, requested, documents, keys, problems }) => {
      return {
        query,
        index: indexes && (indexes.join(' ') || 'none'),
        requested,
        documents,
        keys,
        problems: problems.join('; '),
      };
    }),
  );
  if (results.some(({ problems }) => problems.length > 0)) process.exitCode = 1;
} finally {
  await dropAndClose(connection);
}
