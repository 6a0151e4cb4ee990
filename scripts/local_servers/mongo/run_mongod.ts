// Runs mongod on loopback as a single-member replica set, because transactions require a replica set.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import mongoose from 'mongoose';
import { LOOPBACK } from '../find_free_port.js';
import { terminateProcess, pause, identifyProcess } from '../identify_and_signal_process.js';
import { launch } from '../launch_process.js';

const REPLICA_SET = 'rs0';
const START_TIMEOUT_MS = 60_000;
const ALREADY_INITIALIZED = 23;
// The default cache is about half of the RAM, which is too much when tests run several servers.
const CACHE_GB = '1';

export interface Mongod {
  binary: string;
  /** The folder for data and logs. Data from an earlier run can be reused if the port is the same. */
  home: string;
  port: number;
  /** Whether mongod exits when this process exits or is killed. */
  exitWithParent: boolean;
}

export const uriOf = (port: number): string => `mongodb://${LOOPBACK}:${port}/?replicaSet=${REPLICA_SET}`;

/** Starts mongod and resolves with its pid once it accepts writes. */
export async function runMongod(mongod: Mongod): Promise<number> {
  const pid = await startMember(mongod);
  try {
    await becomePrimary(mongod.port);
  } catch (error) {
    await terminateProcess(identifyProcess(pid), 'SIGKILL'); // the caller never gets the pid, so it cannot clean up
    throw error;
  }
  return pid;
}

/** Starts mongod and resolves with its pid. It accepts no writes until it joins a replica set. */
export async function startMember({ binary, home, port, exitWithParent }: Mongod): Promise<number> {
  const data = join(home, 'data');
  mkdirSync(data, { recursive: true });
  const baseArgs = ['--bind_ip', LOOPBACK, '--port', String(port), '--dbpath', data, '--nounixsocket', '--quiet'];
  const { pid } = await launch({
    command: binary,
    args: [...baseArgs, '--replSet', REPLICA_SET, '--wiredTigerCacheSizeGB', CACHE_GB],
    logFile: join(home, 'mongod.log'),
    ready: /"Waiting for connections"/,
    deadlineMs: START_TIMEOUT_MS,
    exitWithParent,
  });
  return pid;
}

async function becomePrimary(port: number): Promise<void> {
  const client = new mongoose.mongo.MongoClient(`mongodb://${LOOPBACK}:${port}/?directConnection=true`);
  try {
    const admin = client.db('admin');
    const members = [{ _id: 0, host: `${LOOPBACK}:${port}` }];
    await admin.command({ replSetInitiate: { _id: REPLICA_SET, members } }).catch((error: { code?: number }) => {
      if (error.code !== ALREADY_INITIALIZED) throw error;
    });
    while (!(await admin.command({ hello: 1 }))['isWritablePrimary']) await pause(20);
  } finally {
    await client.close();
  }
}
