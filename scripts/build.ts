// `npm run build`: compiles the published package into dist/. The output is CommonJS, which both CommonJS and ESM
// applications can load (docs/decisions/packaging.md). The sources are ES modules, so dist/ needs its own package.json.
//
// This script compiles only if an input has changed, because it runs often: during installation, demos and tests.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { withLock } from './local_servers/file_lock.js';

const INPUT_HASH_FILE = 'dist/.inputs';
const SETTINGS = ['package.json', 'tsconfig.json', 'scripts/tsconfig.build.json', 'scripts/build.ts'];

function hashInputs(): string {
  const sources = readdirSync('src', { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.ts'))
    .map((name) => `src/${name}`);
  const hash = createHash('sha256');
  for (const path of [...SETTINGS, ...sources.sort()]) hash.update(`${path}\0`).update(readFileSync(path));
  return hash.digest('hex');
}

await withLock(
  'node_modules/.cache/sidelane-build',
  () => undefined,
  async () => {
    const inputs = hashInputs();
    if (!existsSync(INPUT_HASH_FILE) || readFileSync(INPUT_HASH_FILE, 'utf8') !== inputs) {
      rmSync('dist', { recursive: true, force: true });
      execFileSync('tsc', ['-p', 'scripts/tsconfig.build.json'], { stdio: 'inherit' });
      writeFileSync('dist/package.json', '{ "type": "commonjs" }\n');
      writeFileSync(INPUT_HASH_FILE, inputs);
    }
    execFileSync('tsx', ['scripts/build_console.ts'], { stdio: 'inherit' });
  },
);
