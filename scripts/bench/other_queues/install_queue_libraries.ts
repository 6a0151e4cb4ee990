// Installs and loads the queue libraries that Sidelane is compared with ("peers"). They are listed in ../package.json
// and installed on first use, or when the lockfile changes. Always import their adapters through this file.
import { execFileSync } from 'node:child_process';
import { statSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

const HOME = new URL('../', import.meta.url);
const LOCK = new URL('package-lock.json', HOME);
/** npm writes this file at the end of an install. If it is missing or older than the lockfile, we install again. */
const INSTALLED = new URL('node_modules/.package-lock.json', HOME);

const changedAt = (file: URL): number => statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0;

export async function loadPeers(log: (line: string) => void) {
  if (changedAt(INSTALLED) < changedAt(LOCK)) {
    log('installing the queues to compare with');
    // Send npm's output to stderr, because stdout is reserved for the benchmark results.
    execFileSync('npm', ['ci'], { cwd: fileURLToPath(HOME), stdio: ['ignore', process.stderr, process.stderr] });
  }
  return {
    ...(await import('./agenda.adapter.js')),
    ...(await import('./bullmq.adapter.js')),
    ...(await import('./openwar_mongodb_queue.adapter.js')),
  };
}
