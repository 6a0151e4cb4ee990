/** What the host says about its admins, for every module that has admin routes. */
import type { CanActivate, Type } from '@nestjs/common';
import type { ContextStore } from '../../common/request_context.js';
import type { AdminRole } from './role.js';

export interface RoleChoice {
  /**
   * What a request may do that has passed the guards: `role: ({ user }) => (user.isSupport ? 'view' : 'admin')`. Missing:
   * everything. Undefined, or anything else that is no role: 403.
   */
  role?(request: object): AdminRole | undefined | Promise<AdminRole | undefined>;
}

export interface AdminHttpConfig extends RoleChoice {
  /** Behind the host's global prefix and the version; may be empty. */
  readonly path: string;
  /** Classes (resolved through Nest) or instances. None: every admin route answers 403. */
  readonly guards: readonly (Type<CanActivate> | CanActivate)[];
  /** Origins of other servers whose pages may change something, as `https://ops.example.com`. */
  readonly origins: readonly string[];
  readonly context: ContextStore;
  /** A question that the database answers at once. */
  readonly askDatabase: () => Promise<unknown>;
  /** Set for the deprecated routes in `src/compat`, which the console cannot use. */
  readonly legacy?: true;
}

export const ADMIN_HTTP = Symbol('sidelane.admin_http');
