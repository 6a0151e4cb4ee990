/** Runs `npx sidelane jobs|targets|schedules`: sends a request to the admin API and prints the response. */
import { parseArgs } from 'node:util';
import type * as Api from '../../admin/contract/index.js';
import { errorText } from '../../common/errors.js';
import type { Terminal } from '../terminal.types.js';
import { resolveCommand, COMMANDS, formatHelp, type Options, type Request } from './command_definitions.js';

const REQUEST_TIMEOUT_MS = 60_000;

export const isTopic = (word: string | undefined): word is string =>
  word !== undefined && Object.hasOwn(COMMANDS, word);

/** Returns the exit code: 0 on success, 1 if the API returned an error, 2 for a usage or connection error. */
export async function runApiCommand(topic: string, args: readonly string[], terminal: Terminal): Promise<0 | 1 | 2> {
  const { positionals, options } = parseArguments(args);
  const { json, help, ...rest } = options;
  if (help || positionals[0] === 'help') {
    terminal.print(formatHelp(topic));
    return 0;
  }
  const resolved = resolveCommand(topic, positionals, rest);
  const baseUrl = terminal.env['SIDELANE_URL'];
  const usageError = typeof resolved === 'string' ? resolved : baseUrl ? undefined : NO_URL;
  if (usageError !== undefined || typeof resolved === 'string') {
    terminal.printError(`${usageError}\n\n${formatHelp(topic)}`);
    return 2;
  }
  try {
    const { status, result } = await sendRequest(baseUrl!, terminal.env['SIDELANE_TOKEN'], resolved.request);
    if (json) terminal.print(`${JSON.stringify(result, null, 2)}\n`);
    else if (status < 300) terminal.print(resolved.print(result));
    else terminal.printError(`${formatError(status, result as Api.ErrorBody)}\n`);
    return status < 300 ? 0 : 1;
  } catch (error) {
    terminal.printError(`request to ${baseUrl} failed: ${errorText(error)}\n`);
    return 2;
  }
}

const NO_URL =
  "set SIDELANE_URL to your application's admin API, such as http://127.0.0.1:3000/api/v1/sidelane, and SIDELANE_TOKEN to your token";

/** Accepts any option name, because the admin API validates the options. */
function parseArguments(args: readonly string[]): { positionals: string[]; options: Options } {
  const flags = {
    json: { type: 'boolean' },
    help: { type: 'boolean', short: 'h' },
    'dry-run': { type: 'boolean' },
  } as const;
  const { tokens } = parseArgs({
    args: [...args],
    options: flags,
    strict: false,
    allowPositionals: true,
    tokens: true,
  });
  const positionals: string[] = [];
  const options: Record<string, string | true> = {};
  let pendingOption: string | undefined;
  for (const token of tokens) {
    if (token.kind === 'option') {
      const name = token.name.replaceAll('-', '_');
      options[name] = token.value ?? true;
      pendingOption = token.value === undefined && !Object.hasOwn(flags, token.name) ? name : undefined;
    } else if (token.kind === 'positional') {
      if (pendingOption === undefined) positionals.push(token.value);
      else options[pendingOption] = token.value;
      pendingOption = undefined;
    }
  }
  return { positionals, options };
}

async function sendRequest(
  baseUrl: string,
  token: string | undefined,
  { method, path, query = {}, body }: Request,
): Promise<{ status: number; result: object }> {
  const search = new URLSearchParams(
    Object.entries(query).map(([name, value]): [string, string] => [name, String(value)]),
  ).toString();
  const response = await fetch(`${baseUrl.replace(/\/$/, '')}${path}${search && `?${search}`}`, {
    method,
    headers: { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) },
    ...(body && { body: JSON.stringify(body) }),
    signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS),
  });
  const text = await response.text();
  try {
    return { status: response.status, result: JSON.parse(text) as object };
  } catch {
    throw new Error(`expected JSON, got ${response.status} ${text.slice(0, 80)}`);
  }
}

function formatError(status: number, { code, message }: Api.ErrorBody): string {
  // An error from outside the admin API, such as the application's own 404, can have a single string as its message.
  const text = Array.isArray(message) ? message.join('; ') : String(message);
  return `${status} ${code}: ${text}`;
}
