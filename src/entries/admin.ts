/** The package entry point `sidelane/admin`. */
import './admin.dependency_check.js';

export { ADMIN_SECURITY } from '../admin/http/admin_api.decorator.js';
export type { AdminRole } from '../admin/http/role_based_access.js';
export { JobsAdminModule } from '../admin/jobs_admin.module.js';
export type { JobsAdminModuleOptions } from '../admin/jobs_admin.options.js';
