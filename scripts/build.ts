// `npm run build`: dist/ as it is published. CommonJS, which every host can load, ES modules included
// (docs/decisions/0023-one-build-for-every-host.md); the sources are ES modules, so dist/ has to say what it is.
// Installs, demos and tests all run this, so it compiles only if an input has changed.
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { withLock } from './services/state.lock.js';

const STAMP = 'dist/.inputs';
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
    if (!existsSync(STAMP) || readFileSync(STAMP, 'utf8') !== inputs) {
      rmSync('dist', { recursive: true, force: true });
      execFileSync('tsc', ['-p', 'scripts/tsconfig.build.json'], { stdio: 'inherit' });
      writeFileSync('dist/package.json', '{ "type": "commonjs" }\n');
      writeFileSync(STAMP, inputs);
    }
    execFileSync('tsx', ['scripts/console.ts'], { stdio: 'inherit' });
  },
);
