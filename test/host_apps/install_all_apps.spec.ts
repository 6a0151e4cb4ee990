/**
 * Installs Sidelane as a user would: in an empty folder, and in four kinds of NestJS application. The same build of
 * Sidelane must work in all of them. Each application compiles and runs the README's first example, then runs the test
 * from docs/testing.md.
 *
 * The folder `app/` has the shared sources. Each `nest*` folder has the configuration that `nest new` generates for one
 * kind of application. The lockfiles in these folders do not list Sidelane, so every test installs the current build.
 * The `nest11-esm` application is tested in install_one_app.spec.ts.
 */
import { beforeAll, describe, expect, it } from '@jest/globals';
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { CHECKOUT } from '../support/compile_for_child_processes.js';
import { expectAppToWork, INSTALL_ARGS, createTempFolder } from './build_sample_app.js';
import { installNode } from './install_node_version.js';
import { npm } from './run_npm.js';
import { createRepository, packTarball } from './pack_for_install.js';

/** `nest12-commonjs` uses Node 24, because Jest needs Node 24.9 or later to load NestJS 12 from CommonJS. */
const APPS = [
  { kind: 'nest12-esm', node: 22, source: 'a tarball' },
  { kind: 'nest12-commonjs', node: 24, source: 'a tarball' },
  { kind: 'nest11-commonjs', node: 20, source: 'git' },
];
const NODE_VERSIONS = [20, 22, 24];
/** With npm's `linked` install strategy, a package can load only the dependencies that it declares. */
const ISOLATED_INSTALL_ARGS = [...INSTALL_ARGS, '--ignore-scripts', '--install-strategy=linked'];
const MINUTE = 60_000;

const folder = createTempFolder();
const nodeFolders = new Map<number, string>();
let tarball: string;

beforeAll(async () => {
  tarball = await packTarball(folder);
  for (const major of NODE_VERSIONS) nodeFolders.set(major, await installNode(major));
}, 5 * MINUTE);

describe('the package', () => {
  it.each([
    ['publint', 'run', '--strict'],
    ['attw', '--quiet'],
  ])('passes %s', (tool, ...args) => {
    execFileSync(join(CHECKOUT, 'node_modules/.bin', tool), [...args, tarball], { stdio: 'pipe' });
  });

  it(
    'loads in an empty folder, and each entry point reports its missing dependencies',
    async () => {
      const appFolder = join(folder, 'empty');
      mkdirSync(appFolder);
      writeFileSync(join(appFolder, 'package.json'), '{ "private": true }');
      cpSync(join(CHECKOUT, 'test/host_apps/load_entry_points.mjs'), join(appFolder, 'load_entry_points.mjs'));
      const loadEntryPoints = (major: number): string[] =>
        execFileSync(join(nodeFolders.get(major)!, 'node'), ['load_entry_points.mjs'], {
          cwd: appFolder,
          encoding: 'utf8',
        })
          .trimEnd()
          .split('\n');

      await npm(appFolder, [...ISOLATED_INSTALL_ARGS, tarball]);
      const first = loadEntryPoints(20);
      const [ready, failed] = [true, false].map((ok) => first.filter((line) => line.endsWith(': ok') === ok));
      expect(ready).toEqual(['sidelane: ok', 'sidelane/console: ok', 'sidelane/schedules: ok']);
      const commands = failed!.map((line) => / you must install separately: npm install (.*)$/.exec(line)?.[1]);
      expect(commands).not.toContain(undefined);

      await npm(appFolder, [...ISOLATED_INSTALL_ARGS, ...new Set(commands.join(' ').split(' '))]);
      const all = first.map((line) => line.replace(/:.*/, ': ok'));
      for (const major of NODE_VERSIONS) expect(loadEntryPoints(major)).toEqual(all);
    },
    3 * MINUTE,
  );
});

it.each(APPS)(
  'a $kind application installs the package from $source, compiles, delivers a job and tests it, on Node $node',
  async ({ kind, node, source }) => {
    const env = { PATH: `${nodeFolders.get(node)}${delimiter}${process.env['PATH']}` };
    await expectAppToWork(folder, kind, source === 'git' ? createRepository(folder) : tarball, env);
  },
  8 * MINUTE,
);
