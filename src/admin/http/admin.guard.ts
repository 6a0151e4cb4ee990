/**
 * Protects every admin route: a request must pass all of the host's guards, in order. Without a configured guard nobody
 * passes, and a guard that cannot be built ends the boot. Whoever passes may do what their role allows.
 */
import { Inject, Injectable, type CanActivate, type ExecutionContext } from '@nestjs/common';
import type { OnModuleInit, Type } from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { isObservable, lastValueFrom } from 'rxjs';
import { BootError, errorText } from '../../common/errors.js';
import { say } from '../../common/host_log.js';
import { rememberActor } from './actor.js';
import { adminError } from './error.js';
import { ADMIN_HTTP, type AdminHttpConfig } from './config.js';
import { isRead } from './request.guard.js';
import { ADMIN_ROLES, mayDo, neededRole, rememberRole } from './role.js';

const NO_GUARDS =
  'admin API: no guard is configured, so every admin route answers 403. Name one: ' +
  'JobsAdminModule.forRoot({ guards: [YourAdminGuard] }), a Nest guard (class or instance) that lets only administrators pass.';

@Injectable()
export class AdminGuard implements CanActivate, OnModuleInit {
  private guards: readonly CanActivate[] = [];

  constructor(
    @Inject(ADMIN_HTTP) private readonly config: AdminHttpConfig,
    @Inject(ModuleRef) private readonly moduleRef: ModuleRef,
  ) {}

  async onModuleInit(): Promise<void> {
    this.guards = await Promise.all(this.config.guards.map((guard) => this.resolve(guard)));
    if (this.guards.length === 0) say('warn', NO_GUARDS);
  }

  async canActivate(context: ExecutionContext): Promise<boolean> {
    if (this.guards.length === 0) throw forbidden('no admin guard is configured');
    for (const guard of this.guards) {
      const answer = await guard.canActivate(context);
      const passed = isObservable(answer) ? await lastValueFrom(answer) : answer;
      if (!passed) throw forbidden('this needs an administrator');
    }
    const request = context.switchToHttp().getRequest<{ method: string }>();
    await this.checkRole(request, context.getHandler());
    rememberActor(request, this.config.context.current());
    return true;
  }

  private async checkRole(request: { method: string }, handler: object): Promise<void> {
    const role = this.config.role ? await this.config.role(request) : 'admin';
    if (role === undefined || !ADMIN_ROLES.includes(role)) throw forbidden('this needs an administrator');
    const needed = neededRole(handler, isRead(request.method));
    if (!mayDo(role, needed)) throw forbidden(`this needs the role ${needed}, and yours is ${role}`);
    rememberRole(request, role);
  }

  private async resolve(guard: Type<CanActivate> | CanActivate): Promise<CanActivate> {
    if (typeof guard !== 'function') return guard;
    try {
      return this.moduleRef.get<CanActivate>(guard, { strict: false });
    } catch {
      return this.create(guard); // not a provider of any module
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
