// `npm run dev`: the sample application as two pods that restart when a source is saved, on a database of its own with
// something in every state to look at. Ctrl-C ends the pods in order and leaves the services running. Environment:
// `DEV_PORTS` (3001,3002; another free one where one is taken), `DEV_DATABASE` (sidelane_dev), `SHUTDOWN_GRACE_MS` (500),
// `DEV_SOURCES` (src,scripts/dev; empty: no save restarts the pods).
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { freePort } from '../services/loopback.port.js';
import { ServiceMissingError } from '../services/services.js';
import { devEnvironment } from './environment.js';
import { guide } from './guide.js';
import { DevPod } from './pod.process.js';
import { seed } from './seed.js';
import { lookAround } from './sights.js';
import { nextChange } from './source.watch.js';

const SOURCES = (process.env['DEV_SOURCES'] ?? 'src,scripts/dev').split(',').filter(Boolean);
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

const say = (text: string): void => void process.stdout.write(`${text}\n`);

/** What is said while the rows to show fail one after the other: of interest only when the start itself fails. */
let early: string[] | undefined = [];
const pass = (text: string): void => void (early ? early.push(text) : process.stdout.write(text));

const pods: DevPod[] = [];

/** The page of the console, when its sources have changed. */
const buildConsole = (): Promise<unknown> =>
  promisify(execFile)(process.execPath, ['--import', 'tsx', 'scripts/console.ts']);

async function serve(): Promise<never> {
  say('starting the services and the pods');
  const env = await devEnvironment(say, (line) => pass(`${line}\n`));
  const ports = (process.env['DEV_PORTS'] || '3001,3002').split(',').map(Number);
  for (const port of ports) pods.push(new DevPod(`pod ${pods.length + 1}`, await freePort(port), env, pass));
  const [started] = await Promise.all([Promise.all(pods.map((pod) => pod.start())), buildConsole()]);
  if (started.includes(false)) throw new Error('the pods did not start');
  await seed(pods[0]!.url);
  say(guide(pods, env, await lookAround(pods[0]!.url)));
  early = undefined;
  for (let change = nextChange(SOURCES); ;) {
    const file = await change;
    change = nextChange(SOURCES); // before a restart reads the sources: nothing that is saved meanwhile may be missed
    await restart(file);
  }
}

/** One after the other, as a deploy does it; while the new code does not start the other pod serves with the old. */
async function restart(file: string): Promise<void> {
  say(`${file} changed`);
  try {
    await buildConsole();
  } catch (error) {
    return say(`the console was not built: ${(error as { stderr?: string }).stderr ?? String(error)}`);
  }
  for (const pod of pods) {
    const began = performance.now();
    await pod.stop();
    if (!(await pod.start())) return;
    say(`${pod.name} restarted in ${((performance.now() - began) / 1000).toFixed(1)} s`);
  }
}

const asked = new Promise<void>((resolve) => {
  for (const signal of SIGNALS) process.on(signal, () => resolve());
});
try {
  await Promise.race([serve(), asked]);
  say('\nending the pods');
} catch (error) {
  say(`${early?.join('') ?? ''}${error instanceof ServiceMissingError ? error.message : String(error)}`);
  process.exitCode = 1;
}
const ends = await Promise.all(pods.map((pod) => pod.end()));
if (ends.length > 0) say(`pods ended with ${ends.join(', ')}`);
process.exit();
