/** Backward compatibility: keeps the deprecated metric names, so that existing alerts still work. */
import type { JobsEvents } from '../jobs/jobs.events.js';
import { promClient, type Registry } from '../jobs/observability/prom_client_loader.js';

/**
 * Registers the deprecated metrics. `labelsOf` converts a target's name to its metric label, and limits the number of
 * distinct label values.
 */
export function registerDeprecatedMetrics(
  registry: Registry,
  events: JobsEvents,
  labelsOf: (target: string) => { target: string },
): void {
  const { Counter, Gauge } = promClient();
  const common = { labelNames: ['target'], registers: [registry] };
  const hookFailures = new Counter({
    name: 'sidelane_on_dead_failed_total',
    help: 'Deprecated: use sidelane_on_end_failed_total',
    ...common,
  });
  const paused = new Gauge({
    name: 'sidelane_target_paused',
    help: 'Deprecated: use sidelane_target_paused_seconds. 1 while the target is paused, 0 after it resumed',
    ...common,
  });
  events.on((event) => {
    if (event.type === 'on_end_failed') hookFailures.inc(labelsOf(event.row.target));
    else if (event.type === 'target_paused') paused.set(labelsOf(event.target), 1);
    else if (event.type === 'target_resumed') paused.set(labelsOf(event.target), 0);
  });
}
