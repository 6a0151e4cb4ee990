/** Options of `JobsAdminModule.forRoot()`. */
import type { CanActivate, Type } from '@nestjs/common';
import { BootError } from '../common/errors.js';
import type { RoleChoice } from './http/config.js';
import { checkOptions, type Rules } from '../common/setup/options_check.js';

/** A class (resolved through Nest, so it may inject what the host provides) or an instance. */
export type AdminGuardOption = Type<CanActivate> | CanActivate;

export interface JobsAdminConfig extends RoleChoice {
  /** What all admin routes begin with, behind the host's global prefix. Empty: nothing more than that. */
  readonly path: string;
  /** Nest guards in front of every admin route. None: every admin route answers 403. */
  readonly guards: readonly AdminGuardOption[];
  /** Origins of other servers whose pages may use the admin API for changes: `https://ops.example.com`. */
  readonly origins: readonly string[];
}

export type JobsAdminModuleOptions = Partial<JobsAdminConfig>;

export const JOBS_ADMIN_DEFAULTS: JobsAdminConfig = { path: 'sidelane', guards: [], origins: [] };

const RULES: Rules = {
  path: { text: [/^[\w./-]*$/, 'a path such as admin/sidelane'] },
  guards: { classes: true },
  role: { function: true },
  origins: { texts: [/^https?:\/\/[^/\s]+$/, 'a list of origins such as https://ops.example.com'] },
};

/** Throws `BootError('invalid_options')` that lists every fault. */
export function resolveAdminOptions(raw: JobsAdminModuleOptions): JobsAdminConfig {
  const { value, errors } = checkOptions<JobsAdminConfig>('admin', raw, JOBS_ADMIN_DEFAULTS, RULES);
  if (errors.length > 0) throw new BootError('invalid_options', errors.join('\n'), errors[0]?.split(':')[0]);
  return value;
}
