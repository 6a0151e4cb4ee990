// Implements `npm run faults`: plans the rounds (a round is one run of a scenario with one seed), prints their reports
// and returns the exit code. The functions that run a round, start services and print are injected, so that tests can
// replace them.
import type { RoundReport, Scenario } from '../../test/faults/harness/scenario.types.js';
import { topologiesOf, type Topology } from '../../test/faults/harness/mongo_topologies.js';
import { parseArguments, USAGE, type FaultsOptions } from './arguments.js';
import { formatTable, formatReport } from './format_report.js';
import { ReportFile, type RoundKey } from './saved_reports.js';

export interface CommandDeps {
  readonly scenarios: readonly Scenario[];
  /** Hash of the code under test. Saved reports with a different hash are ignored. */
  readonly code: string;
  /** Starts the services. Called once, before the first scenario runs. */
  prepare(): Promise<unknown>;
  run(scenario: Scenario, seed: string, length: number, topology: Topology): Promise<RoundReport>;
  print(text: string): void;
  printError(text: string): void;
  /** Returns a one-line description of this machine. */
  describeMachine(): string;
}

/**
 * Runs the command and returns its exit code: 0 if all scenario runs passed, 1 if one violated an invariant or could
 * not run, 2 for a usage error.
 */
export async function command(args: readonly string[], deps: CommandDeps): Promise<0 | 1 | 2> {
  const known = deps.scenarios.map(({ name }) => name);
  const options = parseArguments(args, deps.scenarios);
  if ('usageError' in options) {
    const list = deps.scenarios.map(({ name, about }) => `  ${name.padEnd(24)} ${about}`);
    deps.printError(`${options.usageError}\n${USAGE}\n${list.join('\n')}`);
    return 2;
  }
  await deps.prepare();
  const file = new ReportFile(options.into, deps.code);
  if (file.staleCount > 0)
    deps.printError(
      `ignoring ${file.staleCount} rounds in ${options.into}: they ran on a different version of the code`,
    );
  const rounds = planRounds(options, deps);
  const failed = await runAll(rounds, { options, file, deps });
  const reports = rounds.flatMap((round) => file.find(keyOf(round)) ?? []);
  if (options.markdown) deps.print(`\n${formatTable(reports, known)}\n\n${deps.describeMachine()}`);
  return failed > 0 || reports.some(({ violations }) => violations.length > 0) ? 1 : 0;
}

interface Round {
  scenario: Scenario;
  seed: string;
  length: number;
  topology: Topology;
}

const keyOf = ({ scenario, ...round }: Round): RoundKey => ({
  scenario: scenario.name,
  ...round,
});

/**
 * Lists the scenario runs: all scenarios with the first seed, then all with the next seed, and so on. If the command is
 * interrupted, it has then covered as many scenarios as possible.
 */
function planRounds({ names, seed, rounds, length, topology }: FaultsOptions, { scenarios }: CommandDeps): Round[] {
  const wanted = scenarios.filter(({ name }) => names.includes(name));
  return Array.from({ length: rounds }, (_, round) => String(seed + round)).flatMap((each) =>
    wanted.map((scenario) => ({ scenario, seed: each, length, topology: topology ?? topologiesOf(scenario)[0]! })),
  );
}

/**
 * Runs each round (one scenario with one seed) that has no saved report yet. Returns the number of rounds that threw an
 * error. Such a round saves no report, so it runs again the next time that you start this command.
 */
async function runAll(
  rounds: readonly Round[],
  { options, file, deps }: { options: FaultsOptions; file: ReportFile; deps: CommandDeps },
): Promise<number> {
  let failed = 0;
  const remaining = rounds.filter((round) => !file.find(keyOf(round)));
  const worker = async (): Promise<void> => {
    for (let next = remaining.shift(); next; next = remaining.shift()) {
      try {
        const report = await deps.run(next.scenario, next.seed, next.length, next.topology);
        file.add(report);
        deps.print(options.json ? JSON.stringify(report) : formatReport(report));
      } catch (error) {
        failed++;
        const reason = error instanceof Error ? error.stack : String(error);
        deps.printError(`${next.scenario.name} seed ${next.seed} could not be run: ${reason}`);
      }
    }
  };
  await Promise.all(Array.from({ length: options.parallel }, worker));
  return failed;
}
