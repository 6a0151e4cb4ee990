/**
 * Checks that each entry point of the package loads only the package's required dependencies and the optional
 * dependencies that this entry point declares.
 */
import { expect, it } from '@jest/globals';
import { existsSync, readFileSync } from 'node:fs';
import { isBuiltin } from 'node:module';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import { needPackages } from '../src/common/setup/optional_dependencies.js';

const CHECKOUT = fileURLToPath(new URL('..', import.meta.url));
const read = (path: string): string => readFileSync(join(CHECKOUT, path), 'utf8');

const manifest = JSON.parse(read('package.json')) as {
  exports: Record<string, { default: string } | string>;
  dependencies: Record<string, string>;
  peerDependencies: Record<string, string>;
  peerDependenciesMeta: Record<string, object>;
};
const optional = Object.keys(manifest.peerDependenciesMeta);
const required = Object.keys({ ...manifest.dependencies, ...manifest.peerDependencies }).filter(
  (name) => !optional.includes(name),
);
const entries = Object.values(manifest.exports).flatMap((entry) =>
  typeof entry === 'string' ? [] : [entry.default.replace(/^\.\/dist\/(.*)\.js$/, 'src/$1.ts')],
);

/** Returns the package name of an import path: `@nestjs/common` for `@nestjs/common/x`. */
const packageOf = (name: string): string => name.split('/', name.startsWith('@') ? 2 : 1).join('/');

/** Returns the runtime imports of a file. Type-only imports are skipped, because the build removes them. */
function importsOf(path: string): string[] {
  const statements = read(path).matchAll(/^(?:import|export) (?!type )(?:([^;']*?) from )?'([^']+)';$/gm);
  return [...statements]
    .filter(([, names]) => !/^\{(\s*type [^,}]+,?)+\s*\}$/.test(names ?? ''))
    .map(([, , from]) => (from!.startsWith('.') ? posix.join(posix.dirname(path), from!) : from!));
}

/** Returns every package that the file imports, directly or through other source files. */
function packagesLoadedBy(entry: string): string[] {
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

function declaredPeersOf(entry: string): string[] {
  const checkFile = entry.replace('.ts', '.dependency_check.ts');
  if (!existsSync(join(CHECKOUT, checkFile))) return [];
  const [, names] = /needPackages\('[^']+', \[([^\]]*)\]\)/.exec(read(checkFile))!;
  return [...names!.matchAll(/'([^']+)'/g)].map(([, name]) => name!);
}

it.each(entries)('%s loads only required dependencies and the optional peers that it declares', (entry) => {
  const packages = packagesLoadedBy(entry);
  expect(packages).toContain('@nestjs/common');
  expect(packages.filter((name) => ![...required, ...declaredPeersOf(entry)].includes(name))).toEqual([]);
});

it('reports missing packages with the command that installs them', () => {
  expect(() => needPackages('sidelane/x', ['mongoose', 'left-out', '@left/out'])).toThrow(
    'sidelane/x needs left-out and @left/out, which you must install separately: npm install left-out @left/out',
  );
});
