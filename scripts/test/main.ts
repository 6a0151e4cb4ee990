// `npm test` runs the quick suites, and `npm run test:rest` runs all other suites. To select suites yourself, pass a
// part of their path before the first flag. The first flag and everything after it go to Jest. For example:
// `npm test -- fast_lane -t 'backs off'`.
import { ServiceMissingError } from '../local_servers/start_and_stop_servers.js';
import { runSuites } from './run_suites.js';
import { allSuites, fileOf, isQuick } from './suite_lists.js';

const [set, ...args] = process.argv.slice(2);
const firstFlag = args.findIndex((arg) => arg.startsWith('-'));
const patterns = firstFlag === -1 ? args : args.slice(0, firstFlag);

function matching(pattern: string): string[] {
  const suites = allSuites().filter((suite) => `./${fileOf(suite)}`.includes(pattern));
  if (suites.length > 0) return suites;
  console.error(`no test file has ${JSON.stringify(pattern)} in its path`);
  return process.exit(2);
}

try {
  const suites =
    patterns.length > 0
      ? [...new Set(patterns.flatMap(matching))]
      : allSuites().filter((suite) => isQuick(suite) === (set === 'quick'));
  process.exitCode = (await runSuites(suites, args.slice(patterns.length))) ? 0 : 1;
} catch (error) {
  console.error(error instanceof ServiceMissingError ? error.message : error);
  console.log('0 passed, 1 failed');
  process.exitCode = 1;
}
