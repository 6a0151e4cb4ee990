/** Defines and validates the options of `JobsAdminModule.forRoot()`. */
import type { CanActivate, Type } from '@nestjs/common';
import { BootError } from '../common/errors.js';
import type { RoleChoice } from './http/route_settings.js';
import { checkOptions, type Rules } from '../common/setup/validate_options.js';

/** A Nest guard instance or class. A class is resolved through Nest, so it can inject your providers. */
export type AdminGuardOption = Type<CanActivate> | CanActivate;

export interface JobsAdminConfig extends RoleChoice {
  /** The path prefix of all admin routes, after your global prefix and version. May be empty. Default: `sidelane`. */
  readonly path: string;
  /** Nest guards that every admin request must pass. Default: none, so every admin route returns 403. */
  readonly guards: readonly AdminGuardOption[];
  /** Origins that may send cross-origin write requests, such as `https://ops.example.com`. Default: none. */
  readonly origins: readonly string[];
}

/** Options of `JobsAdminModule.forRoot()`. */
export type JobsAdminModuleOptions = Partial<JobsAdminConfig>;

export const JOBS_ADMIN_DEFAULTS: JobsAdminConfig = { path: 'sidelane', guards: [], origins: [] };

const RULES: Rules = {
  path: { text: [/^[\w./-]*$/, 'a path such as admin/sidelane'] },
  guards: { classes: true },
  role: { function: true },
  origins: { texts: [/^https?:\/\/[^/\s]+$/, 'a list of origins such as https://ops.example.com'] },
};

/** Applies the defaults. Throws a `BootError('invalid_options')` that lists every invalid option. */
export function resolveAdminOptions(raw: JobsAdminModuleOptions): JobsAdminConfig {
  const { value, errors } = checkOptions<JobsAdminConfig>('admin', raw, JOBS_ADMIN_DEFAULTS, RULES);
  if (errors.length > 0) throw new BootError('invalid_options', errors.join('\n'), errors[0]?.split(':')[0]);
  return value;
}
