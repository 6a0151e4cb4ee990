import type { Provider } from '@nestjs/common';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { JOBS_CONFIG, type JobsConfig } from '../../jobs/jobs.options.js';
import { OwnershipCheck } from '../../jobs/observability/jobs_without_worker.js';
import { SCHEDULES_COLLECTIONS, type SchedulesCollections } from '../../schedules/schedules.store.js';
import { SchedulesTick } from '../../schedules/poll_due_schedules.js';
import { AdminAudit } from './audit_writer.service.js';
import { SchedulesService } from '../../schedules/schedules.service.js';
import { SchedulesAdmin } from './schedules_admin.service.js';

/** Provides `SchedulesAdmin`, or `null` if the application does not import `SchedulesModule`. */
export const SCHEDULES_ADMIN_PROVIDER: Provider = {
  provide: SchedulesAdmin,
  useFactory: (
    config: JobsConfig,
    clock: Clock,
    ownership: OwnershipCheck,
    audit: AdminAudit,
    collections?: SchedulesCollections,
    schedules?: SchedulesService,
    tick?: SchedulesTick,
  ): SchedulesAdmin | null =>
    collections && schedules && tick
      ? new SchedulesAdmin(config, collections, clock, schedules, ownership, tick, audit)
      : null,
  inject: [
    JOBS_CONFIG,
    CLOCK,
    OwnershipCheck,
    AdminAudit,
    { token: SCHEDULES_COLLECTIONS, optional: true },
    { token: SchedulesService, optional: true },
    { token: SchedulesTick, optional: true },
  ],
};
