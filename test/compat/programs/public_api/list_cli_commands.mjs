// Collects the commands and flags of the CLI.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { fact, pkg, root } from './collected_api.mjs';

/**
 * Checks that each CLI command and flag still exists, by running it without `MONGO_URI`. The CLI rejects unknown
 * commands and flags first, so an error about the missing variable proves that they exist.
 */
export function collectCommands() {
  const run = (...words) => {
    const { stdout, stderr } = spawnSync(process.execPath, [join(root, pkg.bin.sidelane), ...words], {
      encoding: 'utf8',
      env: {},
    });
    return stdout + stderr;
  };
  for (const line of [
    'doctor --db x --prefix x --json',
    'adopt --db x --prefix x --json --write',
    'migrate --db x --prefix x --json --dry-run',
  ])
    if (/MONGO_URI/.test(run(...line.split(' ')).split('\n')[0])) fact('commands', line);
  for (const topic of ['jobs', 'targets', 'schedules']) {
    const help = run(topic, '--help');
    for (const [, command] of help.matchAll(new RegExp(`^ +(${topic}(?: [a-z-]+)?) `, 'gm'))) fact('commands', command);
    for (const [flag] of help.matchAll(/--[a-z-]+/g)) fact('flags', `${topic} ${flag}`);
  }
}
