/**
 * The deprecated `JobsAdminModule` that the package root exports. The admin code needs optional peer dependencies, so
 * this file loads that code only when Nest reads the module's metadata.
 */
import { Module, type DynamicModule } from '@nestjs/common';
import { createRequire } from 'node:module';
import type * as AdminEntry from '../entries/admin.js';
import type { JobsAdminModuleOptions } from '../admin/jobs_admin.options.js';
import type * as LegacyAdmin from './admin/legacy_routes.js';

/**
 * Loads a module in a way that bundlers cannot detect. With a plain `require`, a bundler would include the admin code,
 * and would fail if an optional peer dependency is missing. The relative paths work only in the built package.
 */
const load = (path: string): unknown => createRequire(__filename)(path);

const loadAdminEntry = (): typeof AdminEntry => load('../entries/admin.js') as typeof AdminEntry;

function loadLegacyAdmin(): typeof LegacyAdmin {
  loadAdminEntry(); // if a peer dependency is missing, throws `package_missing` with the install command
  return load('./admin/legacy_routes.js') as typeof LegacyAdmin;
}

function lazyList<Item>(items: () => Item[]): Item[] {
  return new Proxy([], {
    get: (_, key): unknown => Reflect.get(items(), key),
    has: (_, key): boolean => Reflect.has(items(), key),
  });
}

/**
 * If you import this module without `forRoot()`, it serves the admin routes of the older release 3b865df, with no path
 * prefix.
 *
 * @deprecated Use `JobsAdminModule.forRoot({ guards })` from `sidelane/admin`.
 */
// Declare the controllers on this class, not on an imported module. Applications select the admin routes by passing
// this class to `RouterModule` or to Swagger's `include` option.
@Module({
  controllers: lazyList(() => loadLegacyAdmin().CONTROLLERS),
  providers: lazyList(() => loadLegacyAdmin().PROVIDERS),
})
export class JobsAdminModule {
  /** The same as `JobsAdminModule.forRoot()` from `sidelane/admin`. */
  static forRoot(options?: JobsAdminModuleOptions): DynamicModule {
    return loadAdminEntry().JobsAdminModule.forRoot(options);
  }
}
