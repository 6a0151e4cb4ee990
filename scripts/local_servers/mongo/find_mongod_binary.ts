// Finds a mongod binary. Tries the PATH, then conda-forge, then MongoDB's download server. Downloads are cached.
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { DryMongoBinary } from 'mongodb-memory-server-core/lib/util/DryMongoBinary.js';
import { MongoBinary } from 'mongodb-memory-server-core/lib/util/MongoBinary.js';
import { onPath } from '../install_with_apt.js';
import type { Log } from '../servers.types.js';
import { withLock } from '../file_lock.js';
import { cacheFolder } from '../running_servers.store.js';

const run = promisify(execFile);
const SERIES = '8.0';
const DOWNLOADED = { version: `${SERIES}.16` };
const DOWNLOAD_HOST = 'https://fastdl.mongodb.org';
const PROBE_MS = 2_000;
const INSTALL_MS = 300_000;

/** Accepts MongoDB 5 or later. `run_mongod.ts` relies on the log format of these versions to detect readiness. */
const SUPPORTED_VERSION = /^db version v(?:[5-9]|\d\d)\./m;

const condaFolder = (): string => join(cacheFolder(), `mongodb-${SERIES}`);
const condaBinary = (): string => join(condaFolder(), 'bin', 'mongod');
const conda = (): string | undefined => onPath('micromamba') ?? onPath('mamba') ?? onPath('conda');

/** Returns why mongod is unavailable, or undefined if it is installed or can be downloaded. */
export async function mongodUnavailable(): Promise<string | undefined> {
  if ((await findInstalled()) !== undefined || conda() !== undefined || (await isDownloadable())) return undefined;
  return "neither mongod nor conda is on the PATH, and MongoDB's download server is unreachable";
}

export async function findMongod(log: Log): Promise<string> {
  return (await findInstalled()) ?? withLock(cacheFolder(), log, () => installMongod(log));
}

async function findInstalled(): Promise<string | undefined> {
  for (const binary of [onPath('mongod'), condaBinary()]) if (binary && (await isSupported(binary))) return binary;
  return undefined;
}

async function installMongod(log: Log): Promise<string> {
  const binary = await findInstalled(); // another process may have installed it while we waited for the lock
  if (binary !== undefined) return binary;
  const program = conda();
  if (program !== undefined) {
    try {
      return await installWith(program, log);
    } catch (error) {
      if (!(await isDownloadable())) throw error;
      log('could not install MongoDB from conda-forge');
    }
  }
  log('downloading MongoDB (once)');
  return MongoBinary.getPath(DOWNLOADED);
}

async function installWith(program: string, log: Log): Promise<string> {
  log('installing MongoDB from conda-forge (once)');
  rmSync(condaFolder(), { recursive: true, force: true }); // clean up after an interrupted installation
  const from = ['--override-channels', '-c', 'conda-forge', `mongodb=${SERIES}`];
  await run(program, ['create', '--yes', '--quiet', '--prefix', condaFolder(), ...from], { timeout: INSTALL_MS });
  return condaBinary();
}

const isSupported = (binary: string): Promise<boolean> =>
  run(binary, ['--version']).then(
    ({ stdout }) => SUPPORTED_VERSION.test(stdout),
    () => false,
  );

async function isDownloadable(): Promise<boolean> {
  const cached = await DryMongoBinary.locateBinary(DOWNLOADED);
  return cached !== undefined || isReachable(process.env.MONGOMS_DOWNLOAD_MIRROR ?? DOWNLOAD_HOST);
}

/** Returns true if the server sends any HTTP response, even one with an error status. */
async function isReachable(url: string): Promise<boolean> {
  try {
    const response = await fetch(url, { method: 'HEAD', redirect: 'manual', signal: AbortSignal.timeout(PROBE_MS) });
    await response.body?.cancel();
    return true;
  } catch {
    return false;
  }
}
