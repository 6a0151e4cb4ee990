/** The HTTP and authorization settings that all admin routes share. */
import type { CanActivate, Type } from '@nestjs/common';
import type { ContextStore } from '../../common/request_context.js';
import type { AdminRole } from './role_based_access.js';

export interface RoleChoice {
  /**
   * Returns the caller's role for a request that has passed the guards. If it returns `undefined` or an unknown role,
   * the request fails with 403. Default: every request has the role `admin`.
   *
   * Example: `role: ({ user }) => (user.isSupport ? 'view' : 'admin')`.
   */
  role?(request: object): AdminRole | undefined | Promise<AdminRole | undefined>;
}

export interface AdminHttpConfig extends RoleChoice {
  /**
   * The path prefix of all admin routes. It follows the application's global prefix and the API version. May be empty.
   */
  readonly path: string;
  /** Guard classes (resolved through Nest) or instances. If empty, every admin route returns 403. */
  readonly guards: readonly (Type<CanActivate> | CanActivate)[];
  /** Origins that may send cross-origin write requests, such as `https://ops.example.com`. */
  readonly origins: readonly string[];
  readonly context: ContextStore;
  /** Runs a cheap command to check that the database is available. */
  readonly pingDatabase: () => Promise<unknown>;
  /**
   * Set if this configuration belongs to the deprecated routes in `src/compat`. The console cannot use those routes.
   */
  readonly legacy?: true;
}

export const ADMIN_HTTP = Symbol('sidelane.admin_http');
