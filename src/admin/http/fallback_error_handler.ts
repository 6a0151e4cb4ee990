/**
 * Applies the admin error format to requests under the admin path that never reach a controller: unknown routes,
 * malformed JSON and oversized bodies. Works only with Express.
 */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { ApplicationConfig, HttpAdapterHost } from '@nestjs/core';
import { ADMIN_HTTP, type AdminHttpConfig } from './route_settings.js';
import { AdminErrorFilter } from './error.filter.js';
import { notFound } from './admin_error.js';
import { adminBasePath } from './base_url.js';

type Next = (error?: unknown) => void;

@Injectable()
export class UnroutedErrorHandler implements OnModuleInit {
  constructor(
    @Inject(ADMIN_HTTP) private readonly config: AdminHttpConfig,
    @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
    @Inject(ApplicationConfig) private readonly application: ApplicationConfig,
  ) {}

  /** Runs after all routes are registered, but before Nest adds its own 404 and error handlers. */
  onModuleInit(): void {
    const { httpAdapter } = this.host;
    // Without a path prefix, these handlers would also catch the errors of the application's own routes.
    if (this.config.path === '' || httpAdapter?.getType() !== 'express') return;
    const filter = new AdminErrorFilter(this.host);
    const use = httpAdapter.use.bind(httpAdapter) as (path: string, handler: unknown) => void;
    use(this.basePath(), (_: unknown, response: unknown) => filter.respond(notFound('no such admin route'), response));
    // Express recognizes an error handler by its four parameters.
    use(this.basePath(), (error: unknown, _: unknown, response: unknown, _next: Next) =>
      filter.respond(error, response),
    );
  }

  private basePath(): string {
    return adminBasePath(this.application, this.config.path);
  }
}
