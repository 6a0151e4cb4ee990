/**
 * What is refused before a request reaches its route (a body that is no JSON, or too large) or because there is none:
 * under the path of the admin API it gets the error body of the admin API. Only where the host uses Express.
 */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { ApplicationConfig, HttpAdapterHost } from '@nestjs/core';
import { ADMIN_HTTP, type AdminHttpConfig } from './config.js';
import { AdminErrorFilter } from './error.filter.js';
import { notFound } from './error.js';
import { adminPlace } from './base_url.js';

type Next = (error?: unknown) => void;

@Injectable()
export class AdminEdges implements OnModuleInit {
  constructor(
    @Inject(ADMIN_HTTP) private readonly config: AdminHttpConfig,
    @Inject(HttpAdapterHost) private readonly host: HttpAdapterHost,
    @Inject(ApplicationConfig) private readonly application: ApplicationConfig,
  ) {}

  /** All routes are registered by now, and Nest's own handlers are not. */
  onModuleInit(): void {
    const { httpAdapter } = this.host;
    // Without a path of its own the admin API stands among the host's routes, whose errors are the host's.
    if (this.config.path === '' || httpAdapter?.getType() !== 'express') return;
    const filter = new AdminErrorFilter(this.host);
    const use = httpAdapter.use.bind(httpAdapter) as (path: string, handler: unknown) => void;
    use(this.base(), (_: unknown, response: unknown) =>
      filter.answer(notFound('no admin route is called that'), response),
    );
    // Express knows a handler of errors by its four parameters.
    use(this.base(), (error: unknown, _: unknown, response: unknown, _next: Next) => filter.answer(error, response));
  }

  private base(): string {
    return adminPlace(this.application, this.config.path);
  }
}
