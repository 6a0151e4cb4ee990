// Starts the shared development MongoDB as a single-member replica set. Each start deletes the old data, which avoids
// crash recovery.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { freePort } from '../find_free_port.js';
import type { Provider } from '../servers.types.js';
import { findMongod, mongodUnavailable } from './find_mongod_binary.js';
import { runMongod, uriOf } from './run_mongod.js';

const DEFAULT_PORT = 27017;

export const mongod: Provider = {
  name: 'mongod',
  unavailable: mongodUnavailable,
  async start({ folder, log }) {
    const binary = await findMongod(log);
    const home = join(folder, 'mongo');
    rmSync(home, { recursive: true, force: true });
    const port = await freePort(DEFAULT_PORT);
    return { address: uriOf(port), pids: [await runMongod({ binary, home, port, exitWithParent: false })] };
  },
};
