/** Backward compatibility: supports the deprecated options `long_lane.slots` and `admin.guards`. */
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
 * Adds the defaults of the deprecated options as non-enumerable properties, so that the spread syntax does not copy
 * them. Otherwise `{ ...JOBS_DEFAULTS.long_lane, concurrency: 3 }` would contain both `concurrency` and its old name
 * `slots`, with conflicting values.
 */
export function withDeprecatedDefaults<Config extends Required<Options>>(
  defaults: Config,
): Config & DeprecatedDefaults {
  Object.defineProperty(defaults.long_lane, 'slots', { value: defaults.long_lane.concurrency });
  Object.defineProperty(defaults.admin, 'guards', { value: [] });
  return defaults as Config & DeprecatedDefaults;
}

/**
 * Renames `long_lane.slots` to `long_lane.concurrency`. Removes `admin.guards`, because the admin module reads and
 * validates that option itself. The caller validates the remaining options.
 */
export function withoutDeprecatedOptions(raw: Options | null, defaults: DeprecatedDefaults): unknown {
  let options = raw;
  if (has(options?.admin, 'guards')) {
    const { guards: _, ...admin } = options!.admin as DeprecatedAdminOptions;
    options = { ...options, admin };
  }
  if (has(options?.long_lane, 'slots')) {
    const { slots, concurrency, ...rest } = options!.long_lane!;
    // `slots` is the old name of `concurrency`, so the two values must not conflict. The default value of `concurrency`
    // is no conflict, because it may come from `{ ...JOBS_DEFAULTS.long_lane, slots: 3 }`.
    if (slots !== undefined && ![undefined, slots, defaults.long_lane.slots].includes(concurrency)) {
      const message = `jobs.long_lane.slots: is ${slots}, but its replacement long_lane.concurrency is ${concurrency}. Remove long_lane.slots`;
      throw new BootError('invalid_options', message, 'jobs.long_lane.slots');
    }
    options = { ...options, long_lane: { ...rest, concurrency: slots === undefined ? concurrency : slots } };
  }
  return options;
}

const has = (group: unknown, name: string): boolean => Object.keys(group ?? {}).includes(name);
