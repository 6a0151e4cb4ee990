// Starts the development services with the services CLI, and puts their addresses into `process.env`. This file is
// plain JavaScript, because Jest loads it before it can transform TypeScript.
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';

const CHECKOUT = fileURLToPath(new URL('../..', import.meta.url));

function start(service) {
  const args = ['--import', 'tsx', 'scripts/local_servers/start_stop_cli.ts', 'env', service, '--json'];
  const { status, stdout } = spawnSync(process.execPath, args, {
    cwd: CHECKOUT,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  if (status === 0) Object.assign(process.env, JSON.parse(stdout));
  return status === 0;
}

/** Needed only if Jest is started directly, for example from an editor. `npm test` starts the services itself. */
export default function globalSetup() {
  if (process.env.MONGO_URI) return;
  if (!start('mongo')) throw new Error('the tests need MongoDB');
  for (const optional of ['kafka', 'redis']) start(optional);
}
