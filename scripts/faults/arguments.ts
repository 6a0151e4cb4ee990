// Reads the command line of the fault bench. Pure.
import type { Scenario } from '../../test/faults/harness/scenario.types.js';
import { TOPOLOGIES, topologiesOf, type Topology } from '../../test/faults/harness/topology.js';

export const USAGE =
  'usage: npm run faults -- <scenario…> | all [--seed N] [--rounds N] [--length N] [--parallel N] [--into FILE] [--markdown | --json]\n' +
  `                         [--topology ${TOPOLOGIES.join('|')}]\n` +
  '       npm run faults -- large';

export interface Wish {
  names: string[];
  /** Without it, each scenario runs on its own default. */
  topology?: Topology;
  seed: number;
  /** Rounds of each scenario: seeds `seed`, `seed + 1`, … */
  rounds: number;
  /** The size of a round; 1 is what the tests run. */
  length: number;
  /** Rounds side by side, each with a database, pods and ports of its own. */
  parallel: number;
  /** Reports are added to this file, and rounds that stand in it already are not run again. */
  into?: string;
  /** A table of all rounds at the end. */
  markdown: boolean;
  json: boolean;
}

const NUMBERS = ['--seed', '--rounds', '--length', '--parallel'] as const;
const isNumber = (word: string): word is (typeof NUMBERS)[number] => (NUMBERS as readonly string[]).includes(word);

type Known = Pick<Scenario, 'name' | 'topologies'>;

export function parseArguments(words: readonly string[], known: readonly Known[]): Wish | { fault: string } {
  const wish: Wish = { names: [], seed: 1, rounds: 1, length: 1, parallel: 1, markdown: false, json: false };
  const left = [...words];
  for (let word = left.shift(); word !== undefined; word = left.shift()) {
    if (word === '--json') wish.json = true;
    else if (word === '--markdown') wish.markdown = true;
    else if (word === '--into') {
      const file = left.shift();
      if (!file || file.startsWith('--')) return { fault: '--into: expected the name of a file' };
      wish.into = file;
    } else if (word === '--topology') {
      const value = left.shift();
      const topology = TOPOLOGIES.find((each) => each === value);
      if (!topology) return { fault: `--topology: expected one of ${TOPOLOGIES.join(', ')}` };
      wish.topology = topology;
    } else if (isNumber(word)) {
      const value = Number(left.shift());
      if (!Number.isSafeInteger(value) || value < 1) return { fault: `${word}: expected a whole number from 1` };
      wish[word.slice(2) as 'seed' | 'rounds' | 'length' | 'parallel'] = value;
    } else if (word === 'all' || known.some(({ name }) => name === word)) wish.names.push(word);
    else return { fault: `there is no scenario "${word}"` };
  }
  if (wish.names.length === 0) return { fault: 'which scenario?' };
  // A program that reads one JSON object per line would fail at the table.
  if (wish.json && wish.markdown) return { fault: '--json and --markdown: one of them' };
  return selectScenarios(wish, known);
}

/** `all` skips the scenarios that do not support the topology. Naming such a scenario is an error. */
function selectScenarios(wish: Wish, known: readonly Known[]): Wish | { fault: string } {
  const { names, topology } = wish;
  const fits = (scenario: Known): boolean => !topology || topologiesOf(scenario).includes(topology);
  const unfit = known.find((scenario) => names.includes(scenario.name) && !fits(scenario));
  if (unfit)
    return { fault: `${unfit.name} does not support --topology ${topology}: use ${topologiesOf(unfit).join(' or ')}` };
  const all = known.filter(fits).map(({ name }) => name);
  return { ...wish, names: all.filter((name) => names.includes('all') || names.includes(name)) };
}
