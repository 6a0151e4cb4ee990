/** Tests how the mongod binary is located, using fake executables on the PATH. */
import { afterEach, beforeEach, expect, it } from '@jest/globals';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findMongod, mongodUnavailable } from '../../scripts/local_servers/mongo/find_mongod_binary.js';

const environment = { ...process.env };
let folder: string;
let logged: string[];
const log = (line: string): void => void logged.push(line);

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'sidelane-mongod-'));
  logged = [];
  // Keep basic tools such as `mkdir` on the PATH, but hide any real mongod or conda.
  process.env.PATH = `${join(folder, 'bin')}:/usr/bin:/bin`;
  process.env.XDG_CACHE_HOME = join(folder, 'cache');
  process.env.MONGOMS_DOWNLOAD_DIR = join(folder, 'downloads');
  process.env.MONGOMS_DOWNLOAD_MIRROR = 'http://127.0.0.1:1';
});
afterEach(() => {
  process.env = environment;
  rmSync(folder, { recursive: true, force: true });
});

function fakeProgram(name: string, script: string, binFolder = join(folder, 'bin')): string {
  mkdirSync(binFolder, { recursive: true });
  const file = join(binFolder, name);
  writeFileSync(file, `#!/bin/sh\n${script}\n`);
  chmodSync(file, 0o755);
  return file;
}

it('prefers the mongod on the PATH', async () => {
  const mongod = fakeProgram('mongod', 'echo db version v7.0.1');
  fakeProgram('micromamba', 'exit 1');
  expect(await mongodUnavailable()).toBeUndefined();
  expect(await findMongod(log)).toBe(mongod);
  expect(logged).toEqual([]);
});

it('ignores a mongod on the PATH that is too old', async () => {
  fakeProgram('mongod', 'echo db version v3.6.8');
  expect(await mongodUnavailable()).toMatch(/^neither mongod nor conda/);
});

it('installs from conda-forge once, and reinstalls a broken binary', async () => {
  const runs = join(folder, 'runs');
  // The arguments are `create --yes --quiet --prefix <folder> …`, so `$5` is the installation folder.
  fakeProgram(
    'micromamba',
    `echo "$@" >> ${runs}; mkdir -p "$5/bin"; cp ${fakeProgram('fake', 'echo db version v8.0.1')} "$5/bin/mongod"`,
  );
  expect(await mongodUnavailable()).toBeUndefined();
  const mongod = await findMongod(log);
  expect(await findMongod(log)).toBe(mongod);
  expect(logged).toEqual(['installing MongoDB from conda-forge (once)']);
  writeFileSync(mongod, 'half of it');
  expect(await findMongod(log)).toBe(mongod);
  const calls = readFileSync(runs, 'utf8').trim().split('\n');
  expect(calls).toHaveLength(2);
  expect(calls[0]).toMatch(/--override-channels -c conda-forge mongodb=\d+\.\d+$/);
});

it('reports mongod as unavailable if it can be neither found nor downloaded', async () => {
  expect(await mongodUnavailable()).toBe(
    "neither mongod nor conda is on the PATH, and MongoDB's download server is unreachable",
  );
});
