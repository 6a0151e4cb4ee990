// Gives the suites the addresses of the development services, by the same command that a person would use. Plain
// JavaScript: Jest loads this file before it can transform TypeScript.
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';

const CHECKOUT = fileURLToPath(new URL('../..', import.meta.url));

function start(service) {
  const args = ['--import', 'tsx', 'scripts/services/cli.ts', 'env', service, '--json'];
  const { status, stdout } = spawnSync(process.execPath, args, {
    cwd: CHECKOUT,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  if (status === 0) Object.assign(process.env, JSON.parse(stdout));
  return status === 0;
}

/** For runs from a debugger or an editor. `npm test` has already started what its suites need. */
export default function globalSetup() {
  if (process.env.MONGO_URI) return;
  if (!start('mongo')) throw new Error('the tests need MongoDB');
  for (const optional of ['kafka', 'redis']) start(optional);
}
