import { Inject, Module, RequestMethod, VERSION_NEUTRAL } from '@nestjs/common';
import type { DynamicModule, MiddlewareConsumer, NestModule } from '@nestjs/common';
import { ApplicationConfig, ModuleRef } from '@nestjs/core';
import { BootError } from '../common/errors.js';
import { ADMIN_HTTP, type AdminHttpConfig } from '../admin/http/route_settings.js';
import { adminHeaders, adminBasePath } from '../admin/http/base_url.js';
import { resolveConsoleOptions, type ConsoleConfig, type ConsoleModuleOptions } from './console.options.js';
import { ConsoleServer } from './console.middleware.js';

const CONSOLE_CONFIG = Symbol('sidelane.console_config');

/** Serves the web console, a single-page app for the admin API. Requires `JobsAdminModule`. */
@Module({})
export class ConsoleModule implements NestModule {
  constructor(
    @Inject(CONSOLE_CONFIG) private readonly config: ConsoleConfig,
    @Inject(ApplicationConfig) private readonly application: ApplicationConfig,
    @Inject(ModuleRef) private readonly modules: ModuleRef,
  ) {}

  /** Registers the console, for example `ConsoleModule.forRoot({ environment: 'production' })`. */
  static forRoot(options: ConsoleModuleOptions = {}): DynamicModule {
    const config = resolveConsoleOptions(options);
    return { module: ConsoleModule, providers: [{ provide: CONSOLE_CONFIG, useValue: config }] };
  }

  configure(consumer: MiddlewareConsumer): void {
    const server = new ConsoleServer(this.config, {
      basePath: adminBasePath(this.application, this.adminPath()),
      headers: adminHeaders(this.application),
    });
    const allMethods = { method: RequestMethod.ALL, version: VERSION_NEUTRAL } as const;
    const { path } = this.config;
    consumer
      .apply(server.handle.bind(server))
      .forRoutes({ path, ...allMethods }, { path: `${path}/*file`, ...allMethods });
  }

  private adminPath(): string {
    const admin = this.adminConfigs().findLast(({ legacy }) => !legacy);
    if (admin) return admin.path;
    const message = 'ConsoleModule requires the admin API: import JobsAdminModule.forRoot({ guards }) as well';
    throw new BootError('module_missing', message, 'JobsAdminModule');
  }

  private adminConfigs(): AdminHttpConfig[] {
    try {
      return this.modules.get<AdminHttpConfig>(ADMIN_HTTP, { strict: false, each: true });
    } catch {
      return []; // JobsAdminModule is not imported
    }
  }
}
