/**
 * The deprecated `JobsAdminModule` of the package root. Importing the admin code requires optional peer dependencies,
 * so it is loaded lazily, when Nest reads this module's metadata.
 */
import { Module, type DynamicModule } from '@nestjs/common';
import { createRequire } from 'node:module';
import type * as AdminEntry from '../entries/admin.js';
import type { JobsAdminModuleOptions } from '../admin/jobs_admin.options.js';
import type * as LegacyAdmin from './admin/legacy_routes.js';

/**
 * Loads a module at runtime, hidden from bundlers. With a plain `require`, a bundler would include the admin code and
 * fail if its optional peer dependencies are not installed. The paths resolve only in the built package.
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
 * Imported without `forRoot()`, it serves the admin routes of release 3b865df, without a path prefix.
 *
 * @deprecated Use `JobsAdminModule.forRoot({ guards })` from `sidelane/admin`.
 */
// Declare the controllers on this class, not on an imported module. Applications pass this class to `RouterModule` and
// to Swagger's `include` option to select its routes.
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
