/** Reads the command line of `npx sidelane`. Pure. */
import { parseArgs } from 'node:util';
import { errorText } from '../common/errors.js';

export const USAGE = `usage: npx sidelane <command> [options]

  doctor   looks at the engine in your database, and says what is wrong and what to do. Writes nothing.
           Exit code: 0 all is well, 1 there is something to do, 2 it could not look.
  migrate  migrates the database to the format of this release (docs/upgrading.md).
           --dry-run lists the pending steps and writes nothing.
  shard    shards the jobs collection by target (docs/deployment.md). Stop all pods first.
  adopt    takes over the database of the jobs system before Sidelane (docs/from-legacy-engine.md).
           Shows what it would change; --write changes it.

  jobs, targets, schedules
           look at them and change them through the admin API of your application, that of the environment's
           SIDELANE_URL, with the token SIDELANE_TOKEN. \`npx sidelane jobs --help\` shows how.

doctor, migrate, shard and adopt need no application: the database is that of the environment's MONGO_URI.

  --db <name>       another database of the same server
  --prefix <text>   the engine's collection_prefix, where it has one
  --json            for programs
`;

export interface Wish {
  readonly command: 'doctor' | 'migrate' | 'shard' | 'adopt';
  readonly uri: string;
  readonly db?: string;
  readonly prefix: string;
  readonly json: boolean;
  readonly write: boolean;
  readonly dryRun: boolean;
}

const OPTIONS = {
  db: { type: 'string' },
  prefix: { type: 'string', default: '' },
  json: { type: 'boolean', default: false },
  write: { type: 'boolean', default: false },
  'dry-run': { type: 'boolean', default: false },
  help: { type: 'boolean', short: 'h', default: false },
} as const;

export function parseWish(
  words: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
): Wish | { help: true } | { fault: string } {
  try {
    const { values, positionals } = parseArgs({ args: [...words], options: OPTIONS, allowPositionals: true });
    const { db, prefix, json, write, help, 'dry-run': dryRun } = values;
    if (help || positionals[0] === 'help') return { help: true };
    const [command, ...more] = positionals;
    if (command !== 'doctor' && command !== 'migrate' && command !== 'shard' && command !== 'adopt') {
      return { fault: command === undefined ? 'which command?' : `there is no command "${command}"` };
    }
    if (more.length > 0) return { fault: `${command} takes no "${more[0]}"` };
    if (write && command === 'doctor') return { fault: 'doctor writes nothing: --write belongs to adopt' };
    if (write && command === 'migrate') return { fault: 'migrate has no --write: it writes unless you pass --dry-run' };
    if (write && command === 'shard') return { fault: 'shard has no --write: it always writes' };
    if (dryRun && command !== 'migrate')
      return { fault: `${command} has no --dry-run: that option belongs to migrate` };
    const uri = env['MONGO_URI'];
    if (!uri) return { fault: 'set MONGO_URI to the connection string of your database' };
    return { command, uri, prefix, json, write, dryRun, ...(db !== undefined && { db }) };
  } catch (error) {
    return { fault: errorText(error) };
  }
}
