/**
 * The deprecated `JobsAdminModule` of the package root. Importing the admin code requires optional peer dependencies,
 * so it is loaded lazily, when Nest reads this module's metadata.
 */
import { Module, type DynamicModule } from '@nestjs/common';
import { createRequire } from 'node:module';
import type * as AdminEntry from '../entries/admin.js';
import type { JobsAdminModuleOptions } from '../admin/jobs_admin.options.js';
import type * as LegacyAdmin from './admin/legacy_routes.js';

/** Works in the built package only. A bundler would follow a plain `require`, and fail on peers that are not installed. */
const load = (path: string): unknown => createRequire(__filename)(path);

const loadAdminEntry = (): typeof AdminEntry => load('../entries/admin.js') as typeof AdminEntry;

function loadLegacyAdmin(): typeof LegacyAdmin {
  loadAdminEntry(); // throws `package_missing` with the install command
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
// The controllers must belong to this class: applications name it in `RouterModule` and in Swagger's `include`.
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
