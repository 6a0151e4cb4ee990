/** Extracts the admin API commands from the shell examples in docs/operations.md. */
import { readFileSync } from 'node:fs';

export interface RunbookCommand {
  readonly section: string;
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly body?: string;
}

const PAGE = new URL('../../docs/operations.md', import.meta.url);
/** Matches commands such as `get '/jobs?limit=1'` and `post /jobs/x/retry '{…}'`, optionally separated by `;`. */
const COMMAND = /(?:^|; )(get|post) +'?([^\s';]+)'?(?: +'([^']+)')?/g;

export function runbookCommands(): RunbookCommand[] {
  const commands: RunbookCommand[] = [];
  let section = '';
  let inShell = false;
  for (const line of readFileSync(PAGE, 'utf8').split('\n')) {
    if (/^##+ /.test(line)) section = line.replace(/^#+ /, '');
    if (line.startsWith('```')) inShell = line === '```sh';
    if (!inShell) continue;
    for (const [, name, path, body] of line.replace(/ # .*/, '').matchAll(COMMAND)) {
      commands.push({ section, method: name === 'get' ? 'GET' : 'POST', path: path!, ...(body && { body }) });
    }
  }
  return commands;
}
