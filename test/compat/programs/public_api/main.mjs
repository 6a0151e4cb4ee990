// Prints the public API of the installed package as JSON. Needs MONGO_URI.
import 'reflect-metadata';
import { collectCommands } from './list_cli_commands.mjs';
import { demands, facts } from './collected_api.mjs';
import { collectDefaults, collectOptions } from './list_module_options.mjs';

for (const name of ['QUEUE_REDIS_URL', 'KAFKA_BROKERS', 'KAFKA_TARGET_TOPICS', 'JOBS_WORKERS'])
  delete process.env[name];
await collectDefaults();
await collectOptions();
collectCommands();
const sorted = Object.entries(facts).map(([group, set]) => [group, [...set].sort((a, b) => (a < b ? -1 : 1))]);
console.log(JSON.stringify({ facts: Object.fromEntries(sorted), demands }, null, 1));
