/** Creates temporary applications that have `sidelane` installed, built from an earlier release or the working tree. */
import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { withLock } from '../../../scripts/local_servers/file_lock.js';
import { CHECKOUT } from '../../support/compile_for_child_processes.js';

export type Release = '3b865df' | '1025ff6' | 'current';

/**
 * This folder is inside the repository, so that the temporary applications find the peer dependencies in the
 * repository's `node_modules`.
 */
const CACHE = join(CHECKOUT, 'node_modules/.cache/sidelane-releases');
const created: string[] = [];

/** Runs a program and returns its stdout. If the program fails, throws an error that contains the program's output. */
export async function run(cwd: string, program: string, ...args: string[]): Promise<string> {
  try {
    return (await promisify(execFile)(program, args, { cwd, maxBuffer: 2 ** 24 })).stdout;
  } catch (error) {
    const { message, stdout } = error as { message: string; stdout: string };
    throw new Error(`${message}\n${stdout}`, { cause: error });
  }
}

export const tsc = (cwd: string, ...args: string[]) => run(cwd, join(CHECKOUT, 'node_modules/.bin/tsc'), ...args);

/**
 * Builds the package and returns the folder with `package.json` and `dist`. Earlier releases are built from the git
 * history, without the web console.
 */
export async function build(release: Release): Promise<string> {
  if (release === 'current') return run(CHECKOUT, 'npm', 'run', 'build').then(() => CHECKOUT);
  const folder = join(CACHE, release);
  await withLock(
    `${folder}.lock`,
    () => undefined,
    async () => {
      if (existsSync(folder)) return;
      const draft = mkdtempSync(`${folder}.draft-`);
      const sources = ['src', 'package.json', 'tsconfig.json', 'scripts/tsconfig.build.json'];
      await run(CHECKOUT, 'git', 'archive', '--output', join(draft, 'sources.tar'), release, ...sources);
      await run(draft, 'tar', 'xf', 'sources.tar');
      // This build folder is inside node_modules. There, tsc reads the module format from the nearest package.json.
      const manifest = JSON.stringify({ type: release === '3b865df' ? 'module' : 'commonjs' });
      writeFileSync(join(draft, 'src/package.json'), manifest);
      await tsc(draft, '-p', 'scripts/tsconfig.build.json', '--noCheck');
      writeFileSync(join(draft, 'dist/package.json'), manifest);
      renameSync(draft, folder);
    },
  );
  return folder;
}

/** Creates an application from the folder `test/compat/<sources>`, installs `release` in it, and returns its path. */
export async function createApp(release: Release, sources: string): Promise<string> {
  const built = await build(release);
  mkdirSync(CACHE, { recursive: true });
  const app = mkdtempSync(join(CACHE, 'app-'));
  created.push(app);
  writeFileSync(join(app, 'package.json'), '{ "private": true, "type": "module" }');
  cpSync(join(CHECKOUT, 'test/compat', sources), app, { recursive: true });
  for (const name of ['package.json', 'dist'])
    cpSync(join(built, name), join(app, 'node_modules/sidelane', name), { recursive: true });
  return app;
}

export function removeApps(): void {
  for (const app of created.splice(0)) rmSync(app, { recursive: true, force: true });
}
