/** Adapts the engine's health report to `@nestjs/terminus` without depending on that package. */
import { Inject, Injectable } from '@nestjs/common';
import { EngineHealth, type HealthReport } from './health_monitor.js';

/** The health report in the format that Terminus expects, under the name `Key`. */
export type JobsHealthResult<Key extends string> = Record<
  Key,
  { status: HealthReport['status'] } & HealthReport['details']
>;

/**
 * A health indicator for `@nestjs/terminus` 12, provided by `JobsModule`. Pass `() => indicator.check()` to
 * `HealthCheckService.check([...])`. The status is `up` or `degraded`, never `down`, so the response stays 200.
 */
@Injectable()
export class JobsHealthIndicator {
  constructor(@Inject(EngineHealth) private readonly health: EngineHealth) {}

  /** Returns the current health under `key` (default `jobs`). Does not query the database. */
  check<const Key extends string = 'jobs'>(key?: Key): JobsHealthResult<Key> {
    const { status, details } = this.health.check();
    return { [key ?? 'jobs']: { status, ...details } } as JobsHealthResult<Key>;
  }
}
