/** What is published can be imported where nothing else is installed, and loads no more than its user asked for. */
import { expect, it } from '@jest/globals';
import { existsSync, readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needPackages } from '../src/common/setup/optional_peers.js';

const CHECKOUT = fileURLToPath(new URL('..', import.meta.url));
const read = (path: string): string => readFileSync(join(CHECKOUT, path), 'utf8');

const manifest = JSON.parse(read('package.json')) as {
  exports: Record<string, { default: string } | string>;
  dependencies: Record<string, string>;
  peerDependencies: Record<string, string>;
  peerDependenciesMeta: Record<string, object>;
};
const optional = Object.keys(manifest.peerDependenciesMeta);
const always = Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies }).filter(
  (name) => !optional.includes(name),
);
const entries = Object.values(manifest.exports).flatMap((entry) =>
  typeof entry === 'string' ? [] : [entry.default.replace(/^\.\/dist\/(.*)\.js$/, 'src/$1.ts')],
);

/** `@nestjs/common/x` is in `@nestjs/common`. */
const packageOf = (name: string): string => name.split('/', name.startsWith('@') ? 2 : 1).join('/');

/** What a file loads when it is imported; the build leaves out imports of types alone. */
function importsOf(path: string): string[] {
  const statements = read(path).matchAll(/^(?:import|export) (?!type )(?:([^;']*?) from )?'([^']+)';$/gm);
  return [...statements]
    .filter(([, names]) => !/^\{(\s*type [^,}]+,?)+\s*\}$/.test(names ?? ''))
    .map(([, , from]) => (from!.startsWith('.') ? posix.join(posix.dirname(path), from!) : from!));
}

/** Every package that importing this file loads. */
function packagesBehind(entry: string): string[] {
  const files = new Set([entry]);
  const packages = new Set<string>();
  for (const file of files) {
    for (const name of importsOf(file)) {
      if (name.startsWith('src/')) files.add(name.replace(/\.js$/, '.ts'));
      else if (!isBuiltin(name)) packages.add(packageOf(name));
    }
  }
  return [...packages].sort();
}

function neededBy(entry: string): string[] {
  const needs = entry.replace('.ts', '.needs.ts');
  if (!existsSync(join(CHECKOUT, needs))) return [];
  const [, names] = /needPackages\('[^']+', \[([^\]]*)\]\)/.exec(read(needs))!;
  return [...names!.matchAll(/'([^']+)'/g)].map(([, name]) => name!);
}

it.each(entries)('%s loads what every host has, and the packages that it says it needs', (entry) => {
  const packages = packagesBehind(entry);
  expect(packages).toContain('@nestjs/common');
  expect(packages.filter((name) => ![...always, ...neededBy(entry)].includes(name))).toEqual([]);
});

it('a package that is missing is named, with the command that installs it', () => {
  expect(() => needPackages('sidelane/x', ['mongoose', 'left-out', '@left/out'])).toThrow(
    'sidelane/x needs left-out and @left/out, which Sidelane does not bring along: npm install left-out @left/out',
  );
});
