/**
 * Role-based access to the admin API. Each route declares the role that it requires, and the application's `role`
 * option assigns a role to each request.
 */
import { applyDecorators, createParamDecorator, SetMetadata, type ExecutionContext } from '@nestjs/common';
import { ApiExtension } from '@nestjs/swagger';

export const ADMIN_ROLES = ['view', 'operate', 'admin'] as const;
/**
 * An admin's permission level. Each role also has the permissions of the roles listed before it.
 * - `view`: read everything.
 * - `operate`: retry a job, use "run now", pause and resume targets, enable and disable schedules, drain pods.
 * - `admin`: skip and cancel jobs, run bulk actions, override cron expressions.
 */
export type AdminRole = (typeof ADMIN_ROLES)[number];

const ROLE_METADATA = 'sidelane:role';

/** Declares the minimum role for a route. Read-only routes can omit it. */
export const RequiresRole = (role: AdminRole): MethodDecorator =>
  applyDecorators(SetMetadata(ROLE_METADATA, role), ApiExtension('x-role', role));

/** If a route declares no role, reads require `view` and writes require `admin`. */
export function requiredRoleOf(handler: object, isRead: boolean): AdminRole {
  return (Reflect.getMetadata(ROLE_METADATA, handler) as AdminRole | undefined) ?? (isRead ? 'view' : 'admin');
}

export const satisfiesRole = (role: AdminRole, required: AdminRole): boolean =>
  ADMIN_ROLES.indexOf(role) >= ADMIN_ROLES.indexOf(required);

const roles = new WeakMap<object, AdminRole>();

export const rememberRole = (request: object, role: AdminRole): void => void roles.set(request, role);

/** Injects the caller's role. Works only on routes that `AdminGuard` protects. */
export const AdminRoleOf = createParamDecorator(
  (_: unknown, context: ExecutionContext): AdminRole => roles.get(context.switchToHttp().getRequest()) ?? 'view',
);
