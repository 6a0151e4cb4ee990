// `npm run dev`: runs the sample application as two pods, with example jobs in every state. The pods restart when a
// source file changes. Ctrl-C shuts them down gracefully and leaves the services running.
//
// Environment variables:
// - `DEV_PORTS`: one port per pod (default 3001,3002). A port that is in use is replaced by a free one.
// - `DEV_DATABASE`: the database name (default sidelane_dev).
// - `DEV_SOURCES`: the folders to watch (default src,scripts/dev). An empty value disables restarts.
// - `SHUTDOWN_GRACE_MS`: how long a stopping pod waits for running jobs (default 500).
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { freePort } from '../local_servers/find_free_port.js';
import { ServiceMissingError } from '../local_servers/start_and_stop_servers.js';
import { devEnvironment } from './pod_env_vars.js';
import { startupMessage } from './startup_message.js';
import { DevPod } from './start_stop_pod.js';
import { seed } from './seed.js';
import { waitForExamples } from './example_admin_requests.js';
import { nextChange } from './watch_source_files.js';

const SOURCES = (process.env['DEV_SOURCES'] ?? 'src,scripts/dev').split(',').filter(Boolean);
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

const log = (text: string): void => void process.stdout.write(`${text}\n`);

/**
 * Holds back the output of the pods during startup, because some example jobs fail on purpose at that time. The output
 * is printed only if startup fails.
 */
let startupOutput: string[] | undefined = [];
const forwardOutput = (text: string): void =>
  void (startupOutput ? startupOutput.push(text) : process.stdout.write(text));

const pods: DevPod[] = [];

/** Rebuilds the web console if its sources have changed. */
const buildConsole = (): Promise<unknown> =>
  promisify(execFile)(process.execPath, ['--import', 'tsx', 'scripts/build_console.ts']);

async function serve(): Promise<never> {
  log('starting the services and the pods');
  const env = await devEnvironment(log, (line) => forwardOutput(`${line}\n`));
  const ports = (process.env['DEV_PORTS'] || '3001,3002').split(',').map(Number);
  for (const port of ports) pods.push(new DevPod(`pod ${pods.length + 1}`, await freePort(port), env, forwardOutput));
  const [started] = await Promise.all([Promise.all(pods.map((pod) => pod.start())), buildConsole()]);
  if (started.includes(false)) throw new Error('the pods did not start');
  await seed(pods[0]!.url);
  log(startupMessage(pods, env, await waitForExamples(pods[0]!.url)));
  startupOutput = undefined;
  for (let change = nextChange(SOURCES); ;) {
    const file = await change;
    change = nextChange(SOURCES); // watch before restarting, so that changes made during the restart are not missed
    await restart(file);
  }
}

/** Restarts the pods one at a time. If the new code fails to start, the remaining pods keep running the old code. */
async function restart(file: string): Promise<void> {
  log(`${file} changed`);
  try {
    await buildConsole();
  } catch (error) {
    return log(`the console build failed: ${(error as { stderr?: string }).stderr ?? String(error)}`);
  }
  for (const pod of pods) {
    const began = performance.now();
    await pod.stop();
    if (!(await pod.start())) return;
    log(`${pod.name} restarted in ${((performance.now() - began) / 1000).toFixed(1)} s`);
  }
}

const stopRequested = new Promise<void>((resolve) => {
  for (const signal of SIGNALS) process.on(signal, () => resolve());
});
try {
  await Promise.race([serve(), stopRequested]);
  log('\nstopping the pods');
} catch (error) {
  log(`${startupOutput?.join('') ?? ''}${error instanceof ServiceMissingError ? error.message : String(error)}`);
  process.exitCode = 1;
}
const exitStatuses = await Promise.all(pods.map((pod) => pod.close()));
if (exitStatuses.length > 0) log(`pods exited with ${exitStatuses.join(', ')}`);
process.exit();
