/**
 * Backward compatibility with release 3b865df: supports the deprecated options `long_lane.slots` and `admin.guards`.
 */
import type { CanActivate, Type } from '@nestjs/common';
import { BootError } from '../common/errors.js';

export interface DeprecatedLongLaneOptions {
  /** @deprecated Use `long_lane.concurrency`. */
  readonly slots?: number;
}

export interface DeprecatedAdminOptions {
  /** @deprecated Use `JobsAdminModule.forRoot({ guards })`. Applies only to `JobsAdminModule` without `forRoot()`. */
  readonly guards?: readonly (Type<CanActivate> | CanActivate)[];
}

export interface DeprecatedDefaults {
  readonly long_lane: Required<DeprecatedLongLaneOptions>;
  readonly admin: Required<DeprecatedAdminOptions>;
}

interface Options {
  readonly long_lane?: DeprecatedLongLaneOptions & { readonly concurrency?: number };
  readonly admin?: object;
}

/**
 * Adds the defaults of the deprecated options as non-enumerable properties. Otherwise
 * `{ ...JOBS_DEFAULTS.long_lane, concurrency: 3 }` would also copy `slots`, the old name of `concurrency`.
 */
export function withDeprecatedDefaults<Config extends Required<Options>>(
  defaults: Config,
): Config & DeprecatedDefaults {
  Object.defineProperty(defaults.long_lane, 'slots', { value: defaults.long_lane.concurrency });
  Object.defineProperty(defaults.admin, 'guards', { value: [] });
  return defaults as Config & DeprecatedDefaults;
}

/**
 * Renames `long_lane.slots` to `long_lane.concurrency` and removes `admin.guards`, which the admin module reads and
 * validates itself. The caller validates the remaining values.
 */
export function withoutDeprecatedOptions(raw: Options | null, defaults: DeprecatedDefaults): unknown {
  let options = raw;
  if (has(options?.admin, 'guards')) {
    const { guards: _, ...admin } = options!.admin as DeprecatedAdminOptions;
    options = { ...options, admin };
  }
  if (has(options?.long_lane, 'slots')) {
    const { slots, concurrency, ...rest } = options!.long_lane!;
    // Reject different values for `slots` and `concurrency`, unless `concurrency` has its default value. The user may
    // have copied that default with `{ ...JOBS_DEFAULTS.long_lane, slots: 3 }`.
    if (slots !== undefined && ![undefined, slots, defaults.long_lane.slots].includes(concurrency)) {
      const message = `jobs.long_lane.slots: is ${slots}, but its replacement long_lane.concurrency is ${concurrency}. Remove long_lane.slots`;
      throw new BootError('invalid_options', message, 'jobs.long_lane.slots');
    }
    options = { ...options, long_lane: { ...rest, concurrency: slots === undefined ? concurrency : slots } };
  }
  return options;
}

const has = (group: unknown, name: string): boolean => Object.keys(group ?? {}).includes(name);
