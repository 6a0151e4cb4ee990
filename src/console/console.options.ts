/** Options of `ConsoleModule`, with their defaults and validation. */
import { BootError } from '../common/errors.js';
import { checkOptions, type Rules } from '../common/setup/validate_options.js';

export interface ConsoleConfig {
  /** URL path of the console, after the application's global prefix. Default: `jobs-console`. */
  readonly path: string;
  /** Environment label shown in the header, such as `production`. Up to 30 characters. Default: none. */
  readonly environment: string;
  /** Time zone for all displayed times, such as `+07:00` or `Asia/Bangkok`. Default: the browser's time zone. */
  readonly zone: string;
  /** What the console calls each target's jobs: `{ 'http:invoices': 'invoice' }`. Default: the target's name. */
  readonly names: Readonly<Record<string, string>>;
  /**
   * URLs of your own runbook pages, by target, schedule or issue kind (such as `dead_jobs`). Issues without an entry
   * link to the bundled copy of docs/operations.md.
   */
  readonly runbook: Readonly<Record<string, string>>;
}

/** Options of `ConsoleModule.forRoot()`. Do not include secrets: the page exposes them without authentication. */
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
  environment: { text: [/^.{0,30}$/, 'a string of up to 30 characters'] },
  zone: { text: [/^([+-]\d\d:\d\d|[A-Za-z][\w+/-]*)?$/, 'a time zone such as +07:00 or Asia/Bangkok'] },
  names: { textsByName: true },
  runbook: { urlsByName: ['http:', 'https:'] },
};

const GUARDS_ERROR = 'console.guards: unknown option';

/** Validates the options and applies defaults. Throws a `BootError('invalid_options')` that lists every problem. */
export function resolveConsoleOptions(raw: ConsoleModuleOptions): ConsoleConfig {
  const { value, errors } = checkOptions<ConsoleConfig>('console', raw, CONSOLE_DEFAULTS, RULES);
  const text = errors
    .join('\n')
    .replace(
      GUARDS_ERROR,
      `${GUARDS_ERROR}; pass guards to JobsAdminModule.forRoot(), which serves all of the console's data`,
    );
  if (errors.length > 0) throw new BootError('invalid_options', text, errors[0]?.split(':')[0]);
  return { ...value, path: value.path.replaceAll(/^\/|\/$/g, '') };
}
