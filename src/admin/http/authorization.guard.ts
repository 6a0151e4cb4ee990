/**
 * Authorizes admin requests. A request must pass each of the application's guards, in order, and have the role that the
 * route requires. With no guards configured, all requests are denied. A guard that cannot be instantiated fails the
 * startup.
 */
import { Inject, Injectable, type CanActivate, type ExecutionContext } from '@nestjs/common';
import type { OnModuleInit, Type } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { isObservable, lastValueFrom } from 'rxjs';
import { BootError, errorText } from '../../common/errors.js';
import { safeLog } from '../../common/non_throwing_logger.js';
import { rememberActor } from './request_actor.js';
import { adminError } from './admin_error.js';
import { ADMIN_HTTP, type AdminHttpConfig } from './route_settings.js';
import { isRead } from './csrf.guard.js';
import { ADMIN_ROLES, satisfiesRole, requiredRoleOf, rememberRole } from './role_based_access.js';

const NO_GUARDS =
  'admin API: no guard is configured, so every admin route returns 403. Configure one: ' +
  'JobsAdminModule.forRoot({ guards: [YourAdminGuard] }), with a Nest guard (class or instance) that admits only administrators.';

@Injectable()
export class AdminGuard implements CanActivate, OnModuleInit {
  private guards: readonly CanActivate[] = [];

  constructor(
    @Inject(ADMIN_HTTP) private readonly config: AdminHttpConfig,
    @Inject(ModuleRef) private readonly moduleRef: ModuleRef,
  ) {}

  async onModuleInit(): Promise<void> {
    this.guards = await Promise.all(this.config.guards.map((guard) => this.resolve(guard)));
    if (this.guards.length === 0) safeLog('warn', NO_GUARDS);
  }

  async canActivate(context: ExecutionContext): Promise<boolean> {
    if (this.guards.length === 0) throw forbidden('no admin guard is configured');
    for (const guard of this.guards) {
      const result = await guard.canActivate(context);
      const passed = isObservable(result) ? await lastValueFrom(result) : result;
      if (!passed) throw forbidden('administrator access is required');
    }
    const request = context.switchToHttp().getRequest<{ method: string }>();
    await this.checkRole(request, context.getHandler());
    rememberActor(request, this.config.context.current());
    return true;
  }

  private async checkRole(request: { method: string }, handler: object): Promise<void> {
    const role = this.config.role ? await this.config.role(request) : 'admin';
    if (role === undefined || !ADMIN_ROLES.includes(role)) throw forbidden('administrator access is required');
    const required = requiredRoleOf(handler, isRead(request.method));
    if (!satisfiesRole(role, required))
      throw forbidden(`this action requires the role ${required}, but your role is ${role}`);
    rememberRole(request, role);
  }

  private async resolve(guard: Type<CanActivate> | CanActivate): Promise<CanActivate> {
    if (typeof guard !== 'function') return guard;
    try {
      return this.moduleRef.get<CanActivate>(guard, { strict: false });
    } catch {
      return this.create(guard); // no Nest module has the guard as a provider, so instantiate it here
    }
  }

  private async create(guard: Type<CanActivate>): Promise<CanActivate> {
    try {
      return await this.moduleRef.create(guard);
    } catch (cause) {
      const message = `admin.guards: ${guard.name} could not be built: ${errorText(cause)}`;
      throw new BootError('admin_guard', message, 'admin.guards', { cause });
    }
  }
}

function forbidden(message: string): Error {
  return adminError(403, 'forbidden', message);
}
