// Carries out `npm run faults`: chooses the rounds, reports them and decides on the exit code. The caller passes in
// what runs a round, starts services and prints, so that tests need none of that.
import type { RoundReport, Scenario } from '../../test/faults/harness/scenario.types.js';
import { topologiesOf, type Topology } from '../../test/faults/harness/topology.js';
import { parseArguments, USAGE, type Wish } from './arguments.js';
import { asTable, asText } from './report.js';
import { RoundsFile, type RoundKey } from './rounds_file.js';

export interface Surroundings {
  readonly scenarios: readonly Scenario[];
  /** Hash of the code under test: rounds of other code do not count. */
  readonly code: string;
  /** Called before the first round. */
  prepare(): Promise<unknown>;
  run(scenario: Scenario, seed: string, length: number, topology: Topology): Promise<RoundReport>;
  say(text: string): void;
  complain(text: string): void;
  /** The machine that the rounds ran on, in one line. */
  machine(): string;
}

/** The exit code. 0: every round ran, no invariant broke. 1: one broke, or a round could not run. 2: wrong usage. */
export async function command(words: readonly string[], around: Surroundings): Promise<0 | 1 | 2> {
  const known = around.scenarios.map(({ name }) => name);
  const wish = parseArguments(words, around.scenarios);
  if ('fault' in wish) {
    const list = around.scenarios.map(({ name, about }) => `  ${name.padEnd(24)} ${about}`);
    around.complain(`${wish.fault}\n${USAGE}\n${list.join('\n')}`);
    return 2;
  }
  await around.prepare();
  const file = new RoundsFile(wish.into, around.code);
  if (file.ofOtherCode > 0)
    around.complain(`${file.ofOtherCode} rounds in ${wish.into} are of other code and do not count`);
  const rounds = roundsOf(wish, around);
  const failed = await runAll(rounds, { wish, file, around });
  const reports = rounds.flatMap((round) => file.find(nameOf(round)) ?? []);
  if (wish.markdown) around.say(`\n${asTable(reports, known)}\n\n${around.machine()}`);
  return failed > 0 || reports.some(({ violations }) => violations.length > 0) ? 1 : 0;
}

interface Round {
  scenario: Scenario;
  seed: string;
  length: number;
  topology: Topology;
}

const nameOf = ({ scenario, ...round }: Round): RoundKey => ({
  scenario: scenario.name,
  ...round,
});

/** Seed by seed, so that an interrupted run has tried a little of everything. */
function roundsOf({ names, seed, rounds, length, topology }: Wish, { scenarios }: Surroundings): Round[] {
  const wanted = scenarios.filter(({ name }) => names.includes(name));
  return Array.from({ length: rounds }, (_, round) => String(seed + round)).flatMap((each) =>
    wanted.map((scenario) => ({ scenario, seed: each, length, topology: topology ?? topologiesOf(scenario)[0]! })),
  );
}

/** Returns how many rounds could not be run at all. They are not in the file, so the next run tries them again. */
async function runAll(
  rounds: readonly Round[],
  { wish, file, around }: { wish: Wish; file: RoundsFile; around: Surroundings },
): Promise<number> {
  let failed = 0;
  const left = rounds.filter((round) => !file.find(nameOf(round)));
  const line = async (): Promise<void> => {
    for (let next = left.shift(); next; next = left.shift()) {
      try {
        const report = await around.run(next.scenario, next.seed, next.length, next.topology);
        file.add(report);
        around.say(wish.json ? JSON.stringify(report) : asText(report));
      } catch (error) {
        failed++;
        const reason = error instanceof Error ? error.stack : String(error);
        around.complain(`${next.scenario.name} seed ${next.seed} could not be run: ${reason}`);
      }
    }
  };
  await Promise.all(Array.from({ length: wish.parallel }, line));
  return failed;
}
