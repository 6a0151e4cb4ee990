// Collects the commands and flags of the CLI.
import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { fact, pkg, root } from './facts.mjs';

/**
 * Runs the CLI without `MONGO_URI`. An error about that variable proves that the command and its flags exist, because
 * the CLI rejects unknown ones first.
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
