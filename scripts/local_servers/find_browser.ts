// Finds the browser for the console's tests. Tries the `CHROMIUM` environment variable, then an installed Chromium or
// Chrome, and finally installs Debian's Chromium package.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { ensureProgram, onPath } from './install_with_apt.js';
import type { Log } from './servers.types.js';
import { withLock } from './file_lock.js';
import { cacheFolder } from './running_servers.store.js';

const PROGRAMS = ['chromium', 'chromium-browser', 'google-chrome'];
const MACOS_APPS = ['Chromium', 'Google Chrome'].map((name) => `/Applications/${name}.app/Contents/MacOS/${name}`);

/** Returns the path of the executable. Throws if there is none and none can be installed. */
export async function findBrowser(log: Log): Promise<string> {
  if (process.env['CHROMIUM']) return process.env['CHROMIUM'];
  // Take the lock first: while another process is installing Chromium, the executable exists before its libraries do.
  return withLock(join(cacheFolder(), 'chromium'), log, async () => {
    const installed = [...PROGRAMS.map((name) => onPath(name)), ...MACOS_APPS].find((path) => path && existsSync(path));
    return installed ?? ensureProgram('chromium', ['chromium'], log);
  });
}
