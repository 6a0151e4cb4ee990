// Parses the arguments of `npm run faults`.
import type { Scenario } from '../../test/faults/harness/scenario.types.js';
import { TOPOLOGIES, topologiesOf, type Topology } from '../../test/faults/harness/mongo_topologies.js';

export const USAGE =
  'usage: npm run faults -- <scenario…> | all [--seed N] [--rounds N] [--length N] [--parallel N] [--into FILE] [--markdown | --json]\n' +
  `                         [--topology ${TOPOLOGIES.join('|')}]\n` +
  '       npm run faults -- large';

export interface FaultsOptions {
  names: string[];
  /** The MongoDB deployment to run on. If omitted, each scenario uses its own default. */
  topology?: Topology;
  seed: number;
  /**
   * How many times each scenario runs. Each run is called a round. The rounds use the seeds `seed`, `seed + 1`, etc.
   */
  rounds: number;
  /** Multiplier for the number of faults in one run of a scenario. The Jest tests use 1. */
  length: number;
  /** How many scenario runs execute concurrently. Each has its own database, pods and ports. */
  parallel: number;
  /** The file that reports are appended to. A scenario run is skipped if its report is already in the file. */
  into?: string;
  /** Print a Markdown summary table at the end. */
  markdown: boolean;
  json: boolean;
}

const NUMERIC_FLAGS = ['--seed', '--rounds', '--length', '--parallel'] as const;
const isNumericFlag = (arg: string): arg is (typeof NUMERIC_FLAGS)[number] =>
  (NUMERIC_FLAGS as readonly string[]).includes(arg);

type ScenarioInfo = Pick<Scenario, 'name' | 'topologies'>;

export function parseArguments(
  args: readonly string[],
  known: readonly ScenarioInfo[],
): FaultsOptions | { usageError: string } {
  const options: FaultsOptions = {
    names: [],
    seed: 1,
    rounds: 1,
    length: 1,
    parallel: 1,
    markdown: false,
    json: false,
  };
  const remaining = [...args];
  for (let arg = remaining.shift(); arg !== undefined; arg = remaining.shift()) {
    if (arg === '--json') options.json = true;
    else if (arg === '--markdown') options.markdown = true;
    else if (arg === '--into') {
      const file = remaining.shift();
      if (!file || file.startsWith('--')) return { usageError: '--into: expected a file name' };
      options.into = file;
    } else if (arg === '--topology') {
      const value = remaining.shift();
      const topology = TOPOLOGIES.find((each) => each === value);
      if (!topology) return { usageError: `--topology: expected one of ${TOPOLOGIES.join(', ')}` };
      options.topology = topology;
    } else if (isNumericFlag(arg)) {
      const value = Number(remaining.shift());
      if (!Number.isSafeInteger(value) || value < 1) return { usageError: `${arg}: expected a positive integer` };
      options[arg.slice(2) as 'seed' | 'rounds' | 'length' | 'parallel'] = value;
    } else if (arg === 'all' || known.some(({ name }) => name === arg)) options.names.push(arg);
    else return { usageError: `unknown scenario "${arg}"` };
  }
  if (options.names.length === 0) return { usageError: 'expected a scenario name or "all"' };
  // `--markdown` prints a table, which would break a program that expects one JSON object per line.
  if (options.json && options.markdown) return { usageError: '--json and --markdown cannot be combined' };
  return selectScenarios(options, known);
}

/**
 * Selects the scenarios to run. The argument `all` skips those that do not support the chosen MongoDB topology.
 * Requesting such a scenario by name is a usage error.
 */
function selectScenarios(
  options: FaultsOptions,
  known: readonly ScenarioInfo[],
): FaultsOptions | { usageError: string } {
  const { names, topology } = options;
  const supportsTopology = (scenario: ScenarioInfo): boolean => !topology || topologiesOf(scenario).includes(topology);
  const unsupported = known.find((scenario) => names.includes(scenario.name) && !supportsTopology(scenario));
  if (unsupported)
    return {
      usageError: `${unsupported.name} does not support --topology ${topology}: use ${topologiesOf(unsupported).join(' or ')}`,
    };
  const all = known.filter(supportsTopology).map(({ name }) => name);
  return { ...options, names: all.filter((name) => names.includes('all') || names.includes(name)) };
}
