// `npm run services -- up|down|status|env [mongo] [kafka] [redis] [--json]`. Results go to stdout and progress goes to
// stderr, so that `eval "$(npm run -s services -- env)"` works.
import { SERVICE_NAMES } from './server_definitions.js';
import { asEnvironment, down, ServiceMissingError, status, up } from './start_and_stop_servers.js';
import type { ServiceName } from './start_and_stop_servers.js';

const USAGE = 'usage: npm run services -- up|down|status|env [mongo] [kafka] [redis] [--json]';

const log = (line: string): void => console.error(line);

const isService = (name: string): name is ServiceName => (SERVICE_NAMES as string[]).includes(name);

function failWithUsage(): void {
  console.error(USAGE);
  process.exitCode = 2;
}

async function printEnvironment(names: ServiceName[], json: boolean): Promise<void> {
  const environment = asEnvironment(await up(names, log));
  if (json) console.log(JSON.stringify(environment));
  else for (const [name, value] of Object.entries(environment)) console.log(`export ${name}='${value}'`);
}

async function main(args: string[]): Promise<void> {
  const json = args.includes('--json');
  const [command, ...requested] = args.filter((arg) => arg !== '--json');
  if (!requested.every(isService)) return failWithUsage();
  const names = requested.length > 0 ? requested : SERVICE_NAMES;
  if (command === 'up') {
    await up(names, log);
    console.log((await status(names)).join('\n'));
  } else if (command === 'env') await printEnvironment(names, json);
  else if (command === 'down') await down(names, log);
  else if (command === 'status') console.log((await status(names)).join('\n'));
  else failWithUsage();
}

try {
  await main(process.argv.slice(2));
} catch (error) {
  console.error(error instanceof ServiceMissingError ? error.message : error);
  process.exitCode = 1;
}
