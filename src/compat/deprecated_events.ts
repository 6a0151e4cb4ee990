/**
 * Backward compatibility: if a target uses `on_dead`, each `on_end_failed` event is also emitted as `on_dead_failed`.
 */
import { Inject, Injectable } from '@nestjs/common';
import { JobsEvents } from '../jobs/jobs.events.js';
import { JobTargetsRegistry } from '../jobs/targets/job_targets.registry.js';

@Injectable()
export class DeprecatedEvents {
  constructor(@Inject(JobsEvents) events: JobsEvents, @Inject(JobTargetsRegistry) targets: JobTargetsRegistry) {
    events.on((event) => {
      if (event.type === 'on_end_failed' && targets.get(event.row.target)?.on_dead) {
        events.emit({ ...event, type: 'on_dead_failed' });
      }
    });
  }
}
