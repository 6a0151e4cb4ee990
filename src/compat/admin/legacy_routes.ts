/**
 * Serves the 22 admin routes of the older release 3b865df with the current controllers. Newer routes are left out. The
 * legacy API has no path prefix, so a route such as `/me` or `/search` could hide one of the application's routes.
 */
import { Inject, Injectable, type Provider, type Type } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { ADMIN_HTTP, type AdminHttpConfig } from '../../admin/http/route_settings.js';
import {
  AuditController,
  PartitionsController,
  PodsController,
} from '../../admin/controllers/workers_and_audit_log.controller.js';
import { PartitionDto } from '../../admin/dto/workers_and_audit_log.dto.js';
import { JobsController } from '../../admin/controllers/jobs.controller.js';
import { JobsBulkController } from '../../admin/controllers/jobs_bulk.controller.js';
import { JobsOverviewController } from '../../admin/controllers/job_summaries_and_search.controller.js';
import { TargetsController } from '../../admin/controllers/targets.controller.js';
import { JOBS_OPTIONS } from '../../jobs/jobs.module.js';
import { JOBS_CONFIG, type JobsConfig, type JobsModuleOptions } from '../../jobs/jobs.options.js';
import { ADMIN_SERVICES } from '../../admin/jobs_admin.module.js';
import { resolveAdminOptions } from '../../admin/jobs_admin.options.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../../jobs/store/collections.js';
import { SchedulesController } from '../../admin/controllers/schedules.controller.js';
import { SchedulesAdmin } from '../../admin/services/schedules_admin.service.js';
import { adaptController, arrayOf } from './build_legacy_controller.js';
import { JOB, JOB_DETAIL, JOB_PAGE, SCHEDULE, TARGET, WORKER } from './legacy_response_adapters.js';

const LegacySchedulesController = adaptController(SchedulesController, {
  list: arrayOf(SCHEDULE),
  enable: SCHEDULE,
  disable: SCHEDULE,
  override: SCHEDULE,
  clearOverride: SCHEDULE,
  runNow: 'unchanged',
  preview: 'unchanged',
});

/** Fixed paths come before `/jobs/:id`, because routes match in this order. */
export const CONTROLLERS: Type[] = [
  adaptController(JobsBulkController, { retry: 'unchanged', skip: 'unchanged' }),
  adaptController(JobsOverviewController, { stats: 'unchanged', blocked: 'unchanged' }),
  adaptController(JobsController, {
    list: JOB_PAGE,
    detail: JOB_DETAIL,
    retry: JOB,
    skip: 'unchanged',
    cancel: 'unchanged',
  }),
  adaptController(TargetsController, { list: arrayOf(TARGET), pause: TARGET, resume: TARGET }),
  adaptController(PartitionsController, { list: arrayOf({ type: PartitionDto, convert: (partition) => partition }) }),
  adaptController(PodsController, { list: arrayOf(WORKER) }, { name: 'WorkersController', path: 'workers' }),
  adaptController(AuditController, { list: 'unchanged' }),
  LegacySchedulesController,
];

/**
 * Removes the legacy `/schedules` routes if the application does not import `SchedulesModule`. These routes have always
 * required that module, so an application without it may use `/schedules` for its own routes.
 */
@Injectable()
class OptionalScheduleRoutes {
  constructor(
    @Inject(ModulesContainer) modules: ModulesContainer,
    @Inject(SchedulesAdmin) schedules: SchedulesAdmin | null,
  ) {
    if (schedules) return;
    for (const { controllers } of modules.values()) controllers.delete(LegacySchedulesController);
  }
}

function httpConfig(
  options: JobsModuleOptions | undefined,
  { context }: JobsConfig,
  { databaseTime }: JobsCollections,
): AdminHttpConfig {
  const admin = resolveAdminOptions({ path: '', guards: options?.admin?.guards });
  return { ...admin, context, pingDatabase: databaseTime, legacy: true };
}

export const PROVIDERS: Provider[] = [
  ...ADMIN_SERVICES,
  OptionalScheduleRoutes,
  { provide: ADMIN_HTTP, useFactory: httpConfig, inject: [JOBS_OPTIONS, JOBS_CONFIG, JOBS_COLLECTIONS] },
];
