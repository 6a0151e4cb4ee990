// Entry point of the fault-injection suite: `npm run faults -- <scenario…> | all [--seed N] [--rounds N] …`. It kills
// and freezes real pods, cuts their connections and corrupts responses, then checks the engine's invariants
// (docs/faults.md).
//
// A round is one run of a scenario. The script prints a report after each round (one JSON object per line with
// `--json`), and a summary table at the end with `--markdown`. The exit code is 1 if an invariant was violated or a
// round could not run.
//
// `npm run faults -- large` runs no scenarios. It runs the race and model-based test suites with larger workloads.
import { cpus, totalmem } from 'node:os';
import { hashCodeUnderTest } from '../../test/support/compile_for_child_processes.js';
import { runRound } from '../../test/faults/harness/run_scenario.js';
import { SCENARIOS } from '../../test/faults/scenarios/index.js';
import { asEnvironment, up } from '../local_servers/start_and_stop_servers.js';
import { runSuites } from '../test/run_suites.js';
import { SIZED } from '../test/suite_lists.js';
import { command } from './run_fault_scenarios.js';

function describeMachine(): string {
  const [cpu] = cpus();
  const memory = Math.round(totalmem() / 2 ** 30);
  const now = new Date().toISOString().slice(0, 16);
  return `${now} UTC, ${cpus().length} x ${cpu?.model.trim()}, ${memory} GB, Node ${process.version}, code ${hashCodeUnderTest()}`;
}

async function startServices(): Promise<void> {
  const addresses = await up(['mongo'], (line) => void process.stderr.write(`${line}\n`));
  Object.assign(process.env, asEnvironment(addresses));
}

if (process.argv[2] === 'large') {
  process.env['TEST_SIZE'] = 'large';
  process.exit((await runSuites(SIZED, process.argv.slice(3))) ? 0 : 1);
}

const code = await command(process.argv.slice(2), {
  scenarios: SCENARIOS,
  code: hashCodeUnderTest(),
  prepare: startServices,
  run: runRound,
  print: (text) => console.log(text),
  printError: (text) => console.error(text),
  describeMachine,
});
process.exit(code);
