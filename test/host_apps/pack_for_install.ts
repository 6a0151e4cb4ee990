/** Packages the working tree as a tarball or a git repository. Each function returns an argument for `npm install`. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { CHECKOUT } from '../support/compile_for_child_processes.js';
import { npm } from './run_npm.js';

const SOURCES = ['.gitignore', 'package.json', 'package-lock.json', 'tsconfig.json', 'src', 'scripts', 'docs'];

export async function packTarball(folder: string): Promise<string> {
  await npm(CHECKOUT, ['pack', '--pack-destination', folder]);
  return join(
    folder,
    readdirSync(folder).find((name) => name.endsWith('.tgz'))!,
  );
}

/** Creates a git repository with a copy of the sources. Like a fresh clone, it has no `dist` folder. */
export function createRepository(folder: string): string {
  const cwd = join(folder, 'repository');
  mkdirSync(cwd);
  for (const name of SOURCES) cpSync(join(CHECKOUT, name), join(cwd, name), { recursive: true });
  const settings = ['user.name=test', 'user.email=test@example.com', 'commit.gpgsign=false'].flatMap((each) => [
    '-c',
    each,
  ]);
  for (const args of [['init'], ['add', '.'], ['commit', '-m', 'Test']])
    execFileSync('git', [...settings, ...args], { cwd, stdio: 'pipe' });
  return `git+${pathToFileURL(cwd).href}`;
}
