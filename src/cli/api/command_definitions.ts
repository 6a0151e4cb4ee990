/**
 * Defines the commands of `npx sidelane jobs|targets|schedules`. Each command is one request to the admin API of a
 * running application, so roles, the audit log and `on_end` hooks all apply.
 */
import type * as Api from '../../admin/contract/index.js';
import { formatFields, formatJob, formatTable } from './format_response.js';

export interface Request {
  readonly method: 'GET' | 'POST';
  readonly path: string;
  /** The command-line options, sent as query parameters. The API validates them. Absent if the route takes none. */
  readonly query?: Options;
  readonly body?: object;
}

/** Command-line options, with names in snake case: `--dry-run` becomes `dry_run`. */
export type Options = Readonly<Record<string, string | true>>;

interface ApiCommand {
  /** The subcommand and its argument, such as `show <id>`. Empty for the default command. */
  readonly usage: string;
  readonly description: string;
  request(argument: string, options: Options): Request;
  print(response: object): string;
}

const get = (path: string, query?: Options): Request => ({ method: 'GET', path, ...(query && { query }) });
const post = (path: string, body: object): Request => ({ method: 'POST', path, body });
const resourcePath = (path: string, argument: string, rest = ''): string =>
  `${path}/${encodeURIComponent(argument)}${rest}`;

const JOB_COLUMNS = ['_id', 'status', 'target', 'code', 'key', 'attempts', 'wait_reason', 'last_error'] as const;

const FILTER_OPTIONS = new Set(['target', 'code', 'key', 'class', 'error', 'from', 'to']);
const NUMERIC_OPTIONS = new Set(['limit', 'rate_per_s']);

/**
 * Builds the request that retries or skips dead jobs. With an id, the request is for that one job. Without an id, it is
 * a bulk request whose filter comes from the options.
 */
function deadJobRequest(action: 'retry' | 'skip') {
  return (id: string, options: Options): Request => {
    if (id !== '') return post(resourcePath('/jobs', id, `/${action}`), options);
    const entries = Object.entries(options);
    const parseEntry = ([name, text]: [string, string | true]): [string, unknown] => [
      name,
      NUMERIC_OPTIONS.has(name) ? Number(text) : text,
    ];
    return post(`/jobs/bulk/${action}`, {
      filter: Object.fromEntries(entries.filter(([name]) => FILTER_OPTIONS.has(name))),
      ...Object.fromEntries(entries.filter(([name]) => !FILTER_OPTIONS.has(name)).map(parseEntry)),
    });
  };
}

const actionRequest = (topic: string, action: string) => (argument: string, options: Options) =>
  post(resourcePath(`/${topic}`, argument, `/${action}`), options);

export const COMMANDS: Readonly<Record<string, readonly ApiCommand[]>> = {
  jobs: [
    {
      usage: '',
      description: 'list jobs; filter with --status, --target, --code, --key, --class, --error, --from, --to, --limit',
      request: (_, options) => get('/jobs', options),
      print: (response: Api.JobPage) => formatTable(response, JOB_COLUMNS),
    },
    {
      usage: 'find <text>',
      description: 'find jobs by id, key, dedupe key, trace id or code',
      request: (q, options) => get('/search', { ...options, q }),
      print: (response: Api.SearchResult) => formatTable(response, [...JOB_COLUMNS, 'found_by']),
    },
    {
      usage: 'show <id>',
      description: 'show a job',
      request: (id) => get(resourcePath('/jobs', id)),
      print: formatJob,
    },
    {
      usage: 'waiting [target]',
      description: 'count waiting jobs by the reason why they wait',
      request: (target, options) => get('/jobs/wait_reasons', { ...options, ...(target && { target }) }),
      print: ({ reasons }: Api.WaitReasons) => formatFields(reasons),
    },
    {
      usage: 'dead [target]',
      description: 'list dead jobs, grouped by error',
      request: (target, options) => get('/jobs/dead/groups', { ...options, ...(target && { target }) }),
      print: (response: Api.List<Api.DeadGroup>) =>
        formatTable(response, ['count', 'target', 'code', 'class', 'last', 'last_error']),
    },
    {
      usage: 'running',
      description: 'list running jobs, longest-running first',
      request: (_, options) => get('/jobs/running', options),
      print: (response: Api.List<Api.RunningJob>) =>
        formatTable(response, ['_id', 'target', 'key', 'pod', 'since', 'progress']),
    },
    {
      usage: 'retry [id]',
      description:
        'retry a dead job, or all that match --target, --code, --key, --class, --error; preview with --dry-run',
      request: deadJobRequest('retry'),
      print: formatFields,
    },
    {
      usage: 'skip [id]',
      description: 'skip (delete) dead jobs; takes the same filters as retry',
      request: deadJobRequest('skip'),
      print: formatFields,
    },
    {
      usage: 'cancel <id>',
      description: 'cancel a waiting or running job',
      request: actionRequest('jobs', 'cancel'),
      print: formatFields,
    },
    {
      usage: 'run-now <id>',
      description: 'run a waiting job now',
      request: actionRequest('jobs', 'run_now'),
      print: formatFields,
    },
  ],
  targets: [
    {
      usage: '',
      description: 'list targets with their backlog and pause state',
      request: () => get('/targets'),
      print: (response: Api.List<Api.Target>) =>
        formatTable(response, ['name', 'state', 'waiting', 'oldest_due_at', 'dead', 'reason']),
    },
    {
      usage: 'show <name>',
      description: 'show a target',
      request: (name) => get(resourcePath('/targets', name)),
      print: formatFields,
    },
    {
      usage: 'pause <name>',
      description: 'pause a target; requires --reason',
      request: actionRequest('targets', 'pause'),
      print: formatFields,
    },
    {
      usage: 'resume <name>',
      description: 'resume a target; requires --reason',
      request: actionRequest('targets', 'resume'),
      print: formatFields,
    },
  ],
  schedules: [
    {
      usage: '',
      description: 'list declared schedules with their next slot and last result; --target lists dynamic schedules',
      request: (_, options) => get('/schedules', options),
      print: (response: Api.List<Api.Schedule>) =>
        formatTable(response, ['code', 'enabled', 'cron', 'next_run_at', 'last_run', 'error']),
    },
    {
      usage: 'runs <code>',
      description: 'show the results of recent slots',
      request: (code) => get(resourcePath('/schedules', code, '/runs')),
      print: (response: Api.ScheduleRuns) =>
        formatTable(response, ['slot', 'result', 'ms', 'attempts', 'error', 'skip_reason']),
    },
    {
      usage: 'run-now <code>',
      description: 'run a schedule now, in addition to its regular slots',
      request: actionRequest('schedules', 'run_now'),
      print: formatFields,
    },
    {
      usage: 'disable <code>',
      description: 'disable a schedule',
      request: actionRequest('schedules', 'disable'),
      print: formatFields,
    },
    {
      usage: 'enable <code>',
      description: 'enable a schedule',
      request: actionRequest('schedules', 'enable'),
      print: formatFields,
    },
  ],
};

const EXAMPLES: Readonly<Record<string, readonly string[]>> = {
  jobs: [
    'npx sidelane jobs dead                                        # start here to see what failed',
    "npx sidelane jobs retry --target kafka:orders --error '503: try again later' --dry-run",
    "npx sidelane jobs retry --target kafka:orders --rate-per-s 20 --reason 'the broker is back'",
    'npx sidelane jobs find DO-0001',
  ],
  targets: ["npx sidelane targets pause kafka:orders --reason 'broker upgrade until 18:00'"],
  schedules: ['npx sidelane schedules runs nightly_report'],
};

export function formatHelp(topic: string): string {
  const width = Math.max(...COMMANDS[topic]!.map(({ usage }) => usage.length));
  const lines = COMMANDS[topic]!.map(({ usage, description }) => `  ${topic} ${usage.padEnd(width)}  ${description}`);
  return `${lines.join('\n')}\n\n${EXAMPLES[topic]!.map((line) => `  ${line}`).join('\n')}\n`;
}

/** Returns the request for these arguments and the formatter for its response, or a usage error as a string. */
export function resolveCommand(
  topic: string,
  args: readonly string[],
  options: Options,
): { request: Request; print: ApiCommand['print'] } | string {
  const [name = '', argument = '', ...extra] = args;
  const command = COMMANDS[topic]!.find((each) => each.usage.split(' ')[0] === name);
  if (!command) return `${topic}: unknown command "${name}"`;
  const [, placeholder] = command.usage.split(' ');
  if (extra.length > 0 || (argument !== '' && placeholder === undefined))
    return `${topic} ${name}: unexpected argument "${args.at(-1)}"`;
  if (argument === '' && placeholder?.startsWith('<')) return `${topic} ${name}: missing argument ${placeholder}`;
  const request = command.request(argument, options);
  const [option] = Object.keys(options);
  if (option !== undefined && !request.query && !request.body)
    return `${[topic, name].join(' ').trim()}: unknown option --${option.replaceAll('_', '-')}`;
  return { request, print: command.print };
}
