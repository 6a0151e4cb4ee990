/** The package entry point `sidelane/metrics`. */
import './metrics.dependency_check.js';

export { JobsMetrics } from '../jobs/observability/metrics_collector.js';
export { MetricsModule, type MetricsModuleOptions } from '../jobs/observability/metrics.module.js';
