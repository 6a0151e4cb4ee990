/** Installs the supported Node versions from npm. Each version is downloaded once per machine and then cached. */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { cacheFolder } from '../../scripts/local_servers/running_servers.store.js';
import { npm } from './run_npm.js';

/** Returns the folder that contains the `node` binary of this major version. */
export async function installNode(major: number): Promise<string> {
  if (process.version.startsWith(`v${major}.`)) return dirname(process.execPath);
  const folder = join(cacheFolder(), `node-${major}`);
  const bin = join(folder, 'node_modules/node/bin');
  if (existsSync(join(bin, 'node'))) return bin;
  mkdirSync(folder, { recursive: true });
  // The `node` package downloads the binary in its install script. npm 11 needs `allowScripts` to run that script.
  const manifest = { private: true, dependencies: { node: `^${major}.0.0` }, allowScripts: { node: true } };
  writeFileSync(join(folder, 'package.json'), JSON.stringify(manifest));
  await npm(folder, ['install', '--no-audit', '--no-fund']);
  return bin;
}
