// Starts the development Redis server on loopback, without persistence.
import { join } from 'node:path';
import { ensureProgram, programUnavailable } from '../install_with_apt.js';
import { freePort, LOOPBACK } from '../find_free_port.js';
import { launch } from '../launch_process.js';
import type { Provider } from '../servers.types.js';

const DEFAULT_PORT = 6379;
const START_TIMEOUT_MS = 15_000;

export const redisServer: Provider = {
  name: 'redis-server',
  unavailable: async () => programUnavailable('redis-server'),
  async start({ folder, log }) {
    const command = await ensureProgram('redis-server', ['redis-server'], log);
    const port = await freePort(DEFAULT_PORT);
    const baseArgs = ['--port', String(port), '--bind', LOOPBACK, '--dir', folder];
    const { pid } = await launch({
      command,
      // The Bull queue library requires the `noeviction` policy, so that Redis never deletes queued jobs.
      args: [...baseArgs, '--save', '', '--appendonly', 'no', '--maxmemory-policy', 'noeviction'],
      logFile: join(folder, 'redis.log'),
      ready: /Ready to accept connections/,
      deadlineMs: START_TIMEOUT_MS,
    });
    return { address: `redis://${LOOPBACK}:${port}`, pids: [pid] };
  },
};
