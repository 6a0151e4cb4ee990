// `npm run faults -- <scenario…> | all [--seed N] [--rounds N] …`: kills and stalls real pods, cuts their connections,
// gives them wrong answers, and then judges what they did (docs/faults.md). Prints a report as soon as a round is over
// (with `--json` one JSON object per line), with `--markdown` a table of all at the end. The exit code is 1 when an
// invariant was broken or a round could not be run.
// `npm run faults -- large` runs the race and model suites at their large sizes instead.
import { cpus, totalmem } from 'node:os';
import { codeUnderTest } from '../../test/support/program.js';
import { runRound } from '../../test/faults/harness/run_round.js';
import { SCENARIOS } from '../../test/faults/scenarios/index.js';
import { asEnvironment, up } from '../services/services.js';
import { runSuites } from '../test/run.js';
import { SIZED } from '../test/suites.js';
import { command } from './command.js';

function machine(): string {
  const [cpu] = cpus();
  const memory = Math.round(totalmem() / 2 ** 30);
  const now = new Date().toISOString().slice(0, 16);
  return `${now} UTC, ${cpus().length} x ${cpu?.model.trim()}, ${memory} GB, Node ${process.version}, code ${codeUnderTest()}`;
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
  code: codeUnderTest(),
  prepare: startServices,
  run: runRound,
  say: (text) => console.log(text),
  complain: (text) => console.error(text),
  machine,
});
process.exit(code);
