/**
 * What an admin may do. Each route names the role that it needs; the host says which one a request has (option `role`).
 * `view`: look at everything. `operate`: also what can be made good again. `admin`: also what removes jobs, or goes before
 * what the code says.
 */
import { applyDecorators, createParamDecorator, SetMetadata, type ExecutionContext } from '@nestjs/common';
import { ApiExtension } from '@nestjs/swagger';

export const ADMIN_ROLES = ['view', 'operate', 'admin'] as const;
export type AdminRole = (typeof ADMIN_ROLES)[number];

const NEEDED = 'sidelane:role';

/** The role that a route needs. Those that only read need none: `view` is enough. */
export const Needs = (role: AdminRole): MethodDecorator =>
  applyDecorators(SetMetadata(NEEDED, role), ApiExtension('x-role', role));

/** A route that changes something and names no role is for `admin` alone. */
export function neededRole(handler: object, reads: boolean): AdminRole {
  return (Reflect.getMetadata(NEEDED, handler) as AdminRole | undefined) ?? (reads ? 'view' : 'admin');
}

export const mayDo = (has: AdminRole, needed: AdminRole): boolean =>
  ADMIN_ROLES.indexOf(has) >= ADMIN_ROLES.indexOf(needed);

const roles = new WeakMap<object, AdminRole>();

export const rememberRole = (request: object, role: AdminRole): void => void roles.set(request, role);

/** What the caller may do. Works only on routes behind `AdminGuard`. */
export const AdminRoleOf = createParamDecorator(
  (_: unknown, context: ExecutionContext): AdminRole => roles.get(context.switchToHttp().getRequest()) ?? 'view',
);
