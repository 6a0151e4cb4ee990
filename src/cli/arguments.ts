/** Parses the command line of `npx sidelane`. */
import { parseArgs } from 'node:util';
import { errorText } from '../common/errors.js';

export const USAGE = `usage: npx sidelane <command> [options]

Database commands connect directly to MONGO_URI and need no running application:
  doctor      Check the database for problems and explain how to fix them. Read-only.
              Exit code: 0 no problems, 1 problems found, 2 the check could not run.
  migrate     Migrate the database to the format of this release (docs/upgrading.md).
  shard       Shard the jobs collection by target (docs/deployment.md). Stop all pods first.
  adopt       Convert a database of the legacy engine (docs/from-legacy-engine.md).
              Only shows the changes unless you pass --write.

Options for database commands:
  --db <name>       Use this database instead of the one in MONGO_URI
  --prefix <text>   The collection_prefix of JobsModule, if you set one
  --json            Print JSON
  --dry-run         migrate only: list the pending steps without running them
  --write           adopt only: apply the changes

Admin commands call your application's admin API at SIDELANE_URL, with the token in SIDELANE_TOKEN:
  jobs        Inspect and manage jobs
  targets     Inspect and manage targets
  schedules   Inspect and manage schedules

Add --help to an admin command for details, for example \`npx sidelane jobs --help\`.
`;

export interface CliArguments {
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

export function parseCliArguments(
  args: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
): CliArguments | { help: true } | { error: string } {
  try {
    const { values, positionals } = parseArgs({ args: [...args], options: OPTIONS, allowPositionals: true });
    const { db, prefix, json, write, help, 'dry-run': dryRun } = values;
    if (help || positionals[0] === 'help') return { help: true };
    const [command, ...extra] = positionals;
    if (command !== 'doctor' && command !== 'migrate' && command !== 'shard' && command !== 'adopt') {
      return { error: command === undefined ? 'missing command' : `unknown command "${command}"` };
    }
    if (extra.length > 0) return { error: `${command}: unexpected argument "${extra[0]}"` };
    if (write && command === 'doctor') return { error: 'doctor has no --write: it is read-only' };
    if (write && command === 'migrate') return { error: 'migrate has no --write: it writes unless you pass --dry-run' };
    if (write && command === 'shard') return { error: 'shard has no --write: it always writes' };
    if (dryRun && command !== 'migrate')
      return { error: `${command} has no --dry-run: that option belongs to migrate` };
    const uri = env['MONGO_URI'];
    if (!uri) return { error: 'set MONGO_URI to the connection string of your database' };
    return { command, uri, prefix, json, write, dryRun, ...(db !== undefined && { db }) };
  } catch (error) {
    return { error: errorText(error) };
  }
}
