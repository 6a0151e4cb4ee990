/** Options of `ConsoleModule.forRoot()`. All but `path` stand in the page, which is served to anybody: no secrets. */
import { BootError } from '../common/errors.js';
import { checkOptions, type Rules } from '../common/setup/options_check.js';

export interface ConsoleConfig {
  /** Where the page stands, behind the host's global prefix. */
  readonly path: string;
  /** Shown beside the name, so that nobody takes one system for the other: `production`. */
  readonly environment: string;
  /** Zone of all times on the page: `+07:00` or `Asia/Bangkok`. Empty: that of whoever looks. */
  readonly zone: string;
  /** What people call the jobs of a target: `{ 'http:invoices': 'invoice' }`. */
  readonly names: Readonly<Record<string, string>>;
  /**
   * Pages of your own that say what to do, by target, schedule or kind of trouble (`dead_jobs`). For all else the console
   * brings docs/operations.md along.
   */
  readonly runbook: Readonly<Record<string, string>>;
}

export type ConsoleModuleOptions = Partial<ConsoleConfig>;

export const CONSOLE_DEFAULTS: ConsoleConfig = {
  path: 'jobs-console',
  environment: '',
  zone: '',
  names: {},
  runbook: {},
};

const RULES: Rules = {
  path: { text: [/^\/?[\w.-]+(\/[\w.-]+)*\/?$/, 'a path such as jobs-console'] },
  environment: { text: [/^.{0,30}$/, 'a text of up to 30 characters'] },
  zone: { text: [/^([+-]\d\d:\d\d|[A-Za-z][\w+/-]*)?$/, 'a time zone such as +07:00 or Asia/Bangkok'] },
  names: { textsByName: true },
  runbook: { urlsByName: ['http:', 'https:'] },
};

const GUARDS = 'console.guards: unknown option';

/** Throws `BootError('invalid_options')` that lists every fault. */
export function resolveConsoleOptions(raw: ConsoleModuleOptions): ConsoleConfig {
  const { value, errors } = checkOptions<ConsoleConfig>('console', raw, CONSOLE_DEFAULTS, RULES);
  const text = errors
    .join('\n')
    .replace(GUARDS, `${GUARDS}, guards belong to JobsAdminModule.forRoot(): the page holds no data`);
  if (errors.length > 0) throw new BootError('invalid_options', text, errors[0]?.split(':')[0]);
  return { ...value, path: value.path.replaceAll(/^\/|\/$/g, '') };
}
