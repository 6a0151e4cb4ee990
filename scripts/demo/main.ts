// `npm run demo`: runs one of the two demos on a temporary database.
// Exit code 0: every invariant held. 1: an invariant broke, or the demo could not run. 2: wrong usage.
import mongoose from 'mongoose';
import { execFileSync } from 'node:child_process';
import { testDatabase } from '../../src/testing/test_database.js';
import { ServiceMissingError, up } from '../local_servers/start_and_stop_servers.js';
import { parseDemoArguments, USAGE, type DemoOptions } from './arguments.js';
import { notifications } from './notifications_demo.js';
import { OrdersDemo } from './orders_demo.js';

function readOptions(): DemoOptions {
  try {
    return parseDemoArguments(process.argv.slice(2));
  } catch (error) {
    console.error(`${(error as Error).message}\n${USAGE}`);
    return process.exit(2);
  }
}

/** Set-up messages go to standard error, so that `--json` prints nothing but its result. */
async function run(options: DemoOptions): Promise<boolean> {
  const { mongoUri } = await up(['mongo'], console.error);
  execFileSync('npm', ['run', '--silent', 'build'], { stdio: ['ignore', 2, 'inherit'] });
  const { uri } = testDatabase(mongoUri);
  const connection = await mongoose.createConnection(uri).asPromise();
  try {
    if (options.demo === 'notifications') return await notifications(connection, uri, options.count);
    return await new OrdersDemo(connection, uri, options).run();
  } finally {
    await connection.dropDatabase();
    await connection.close();
  }
}

try {
  process.exitCode = (await run(readOptions())) ? 0 : 1;
} catch (error) {
  console.error(error instanceof ServiceMissingError ? error.message : error);
  process.exit(1);
}
