/** A health endpoint for applications that do not use Terminus. */
import { Controller, Get, Inject, Module, VERSION_NEUTRAL } from '@nestjs/common';
import { EngineHealth, type HealthReport } from './health_monitor.js';

@Controller({ path: 'health', version: VERSION_NEUTRAL })
class JobsHealthController {
  constructor(@Inject(EngineHealth) private readonly health: EngineHealth) {}

  @Get()
  check(): HealthReport {
    return this.health.check();
  }
}

/**
 * Serves `GET /health`. If you use Terminus, use `JobsHealthIndicator` instead.
 *
 * The route always responds with 200, because a degraded engine is no reason to restart a pod. It is not behind the
 * admin guards, because liveness probes send no credentials. The response names targets, partitions and background
 * loops, so do not expose the route publicly.
 */
@Module({ controllers: [JobsHealthController] })
export class JobsHealthModule {}
