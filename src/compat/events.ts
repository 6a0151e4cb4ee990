/** Emits the deprecated event names of release 3b865df in addition to the current names. */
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
