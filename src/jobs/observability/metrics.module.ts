/** The optional Nest module for Prometheus metrics. */
import { Controller, Get, Header, Inject, Module, VERSION_NEUTRAL, type DynamicModule } from '@nestjs/common';
import { BacklogReader } from './backlog_reader.js';
import { JobsMetrics, METRICS_REGISTRY } from './metrics_collector.js';
import { promClient, type Registry } from './prom_client_loader.js';

/** Options for `MetricsModule.forRoot()`. */
export interface MetricsModuleOptions {
  /**
   * A prom-client registry that your application serves itself, such as the default registry. If omitted, the module
   * creates a registry and serves it at `GET /metrics`.
   */
  registry?: Registry;
}

@Controller({ path: 'metrics', version: VERSION_NEUTRAL })
class JobsMetricsController {
  constructor(@Inject(JobsMetrics) private readonly metrics: JobsMetrics) {}

  @Get()
  @Header('Content-Type', 'text/plain; version=0.0.4; charset=utf-8')
  @Header('Cache-Control', 'no-store')
  scrape(): Promise<string> {
    return this.metrics.text();
  }
}

/**
 * Collects Prometheus metrics and serves them at `GET /metrics`. If you pass your own `registry`, the module adds no
 * route.
 *
 * The route is not behind the admin guards, because scrapers send no admin credentials. It shows only names and
 * numbers, but do not expose it publicly.
 */
@Module({})
export class MetricsModule {
  static forRoot({ registry }: MetricsModuleOptions = {}): DynamicModule {
    return {
      module: MetricsModule,
      controllers: registry ? [] : [JobsMetricsController],
      providers: [
        { provide: METRICS_REGISTRY, useFactory: () => registry ?? new (promClient().Registry)() },
        BacklogReader,
        JobsMetrics,
      ],
      exports: [JobsMetrics],
    };
  }
}
