/**
 * The packed package, as its users meet it: in an empty folder, and in four kinds of application. These compile the
 * README's first example with their own settings, run it, and run the test of docs/testing.md: one build serves them all.
 *
 * `app/` has what the four share, the folders beside it what `nest new` makes differently for each. Their lockfiles do not
 * name Sidelane: each run installs it again. tarball.spec.ts covers `nest11-esm`.
 */
import { beforeAll, describe, expect, it } from '@jest/globals';
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { CHECKOUT } from '../support/program.js';
import { expectHostToWork, INSTALL, scratchFolder } from './host_app.js';
import { nodeVersion } from './node_versions.js';
import { npm } from './npm.js';
import { createRepository, packTarball } from './sources.js';

/** Jest can load NestJS 12 into a CommonJS application from Node 24.9 on. */
const HOSTS = [
  { kind: 'nest12-esm', node: 22, source: 'a tarball' },
  { kind: 'nest12-commonjs', node: 24, source: 'a tarball' },
  { kind: 'nest11-commonjs', node: 20, source: 'git' },
];
const NODES = [20, 22, 24];
/** No package finds what it does not declare. */
const INSTALL_APART = [...INSTALL, '--ignore-scripts', '--install-strategy=linked'];
const MINUTE = 60_000;

const folder = scratchFolder();
const nodes = new Map<number, string>();
let tarball: string;

beforeAll(async () => {
  tarball = await packTarball(folder);
  for (const major of NODES) nodes.set(major, await nodeVersion(major));
}, 5 * MINUTE);

describe('the package', () => {
  it.each([
    ['publint', 'run', '--strict'],
    ['attw', '--quiet'],
  ])('has nothing that %s finds fault with', (tool, ...args) => {
    execFileSync(join(CHECKOUT, 'node_modules/.bin', tool), [...args, tarball], { stdio: 'pipe' });
  });

  it(
    'loads in an empty folder, and each entry names what it lacks',
    async () => {
      const home = join(folder, 'empty');
      mkdirSync(home);
      writeFileSync(join(home, 'package.json'), '{ "private": true }');
      cpSync(join(CHECKOUT, 'test/hosts/every_entry.mjs'), join(home, 'every_entry.mjs'));
      const entries = (major: number): string[] =>
        execFileSync(join(nodes.get(major)!, 'node'), ['every_entry.mjs'], { cwd: home, encoding: 'utf8' })
          .trimEnd()
          .split('\n');

      await npm(home, [...INSTALL_APART, tarball]);
      const first = entries(20);
      const [ready, lacking] = [true, false].map((ok) => first.filter((line) => line.endsWith(': ok') === ok));
      expect(ready).toEqual(['sidelane: ok', 'sidelane/console: ok', 'sidelane/schedules: ok']);
      const commands = lacking!.map((line) => / Sidelane does not bring along: npm install (.*)$/.exec(line)?.[1]);
      expect(commands).not.toContain(undefined);

      await npm(home, [...INSTALL_APART, ...new Set(commands.join(' ').split(' '))]);
      const all = first.map((line) => line.replace(/:.*/, ': ok'));
      for (const major of NODES) expect(entries(major)).toEqual(all);
    },
    3 * MINUTE,
  );
});

it.each(HOSTS)(
  'a $kind application installs the package from $source, compiles, delivers a job and tests it, on Node $node',
  async ({ kind, node, source }) => {
    const env = { PATH: `${nodes.get(node)}${delimiter}${process.env['PATH']}` };
    await expectHostToWork(folder, kind, source === 'git' ? createRepository(folder) : tarball, env);
  },
  8 * MINUTE,
);
