// Starts the services that the test suites need, runs the suites, and reports those that this machine cannot run.
import { execFileSync } from 'node:child_process';
import { runJest, type Tally } from './run_jest.js';
import { REQUIREMENTS, startService, type Requirement } from './required_servers.js';
import { ALONE, fileOf, isUnit, REQUIRED_BY } from './suite_lists.js';

interface Missing {
  readonly reason: string;
  readonly suites: readonly string[];
}

/**
 * Makes Jest start a new worker process for each suite. A reused worker grows to gigabytes, and later suites then take
 * several times as long.
 */
const FRESH_WORKERS = '--workerIdleMemoryLimit=1MB';

/** Returns whether at least one test ran and none failed. In CI, a suite that cannot run counts as failed. */
export async function runSuites(selected: readonly string[], jestArgs: readonly string[] = []): Promise<boolean> {
  const missing = await provideRequirements(selected);
  const notRun = new Set(missing.flatMap(({ suites }) => suites));
  const integration = selected.filter((suite) => !isUnit(suite) && !notRun.has(suite));
  if (integration.length > 0) await startService('mongo');
  // Build now. Otherwise a suite would rebuild on demand, and delete dist/ while a concurrent suite is using it.
  if (integration.length > 1) execFileSync('npm', ['run', '--silent', 'build'], { stdio: 'inherit' });

  const concurrent = integration.filter((suite) => !ALONE.includes(suite));
  const alone = integration.filter((suite) => ALONE.includes(suite));
  const tallies = [
    await runJest(selected.filter(isUnit), ['--maxWorkers=2', ...jestArgs]),
    await runJest(concurrent, ['--maxWorkers=2', FRESH_WORKERS, ...jestArgs]),
    await runJest(alone, ['--maxWorkers=1', FRESH_WORKERS, ...jestArgs]),
  ];
  const total = (field: keyof Tally): number => tallies.reduce((sum, tally) => sum + tally[field], 0);
  const inCi = !['', '0', 'false'].includes(process.env['CI'] ?? '');
  const failed = total('failed') + (inCi ? notRun.size : 0);
  for (const { reason, suites } of missing)
    console.log([`Not run, because ${reason}:`, ...suites.map(fileOf)].join('\n  '));
  console.log(`${total('passed')} passed, ${failed} failed`);
  return failed === 0 && total('passed') > 0;
}

async function provideRequirements(selected: readonly string[]): Promise<Missing[]> {
  const missing: Missing[] = [];
  for (const name of Object.keys(REQUIREMENTS) as Requirement[]) {
    const suites = REQUIRED_BY[name].filter((suite) => selected.includes(suite));
    try {
      if (suites.length > 0) await REQUIREMENTS[name]();
    } catch (error) {
      missing.push({ reason: `${name} is missing (${(error as Error).message})`, suites });
    }
  }
  return missing;
}
