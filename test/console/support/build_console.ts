/** Builds the console if its sources have changed since the last build. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

export async function ensureConsoleBuilt(): Promise<void> {
  await promisify(execFile)(process.execPath, ['--import', 'tsx', 'scripts/build_console.ts']);
}
