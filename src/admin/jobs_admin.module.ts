import { Module, type DynamicModule, type Provider } from '@nestjs/common';
import { RouterModule } from '@nestjs/core';
import { UnroutedErrorHandler } from './http/fallback_error_handler.js';
import { ADMIN_HTTP, type AdminHttpConfig } from './http/route_settings.js';
import { SchedulesController } from './controllers/schedules.controller.js';
import { SchedulesAdmin } from './services/schedules_admin.service.js';
import { BlockedKeys } from './services/jobs/blocked_keys.service.js';
import { DeadGroups } from './services/jobs/dead_job_groups.service.js';
import {
  AuditController,
  PartitionsController,
  PodsController,
} from './controllers/workers_and_audit_log.controller.js';
import { EngineState } from './services/status/workers_and_audit_log.service.js';
import { JobsController } from './controllers/jobs.controller.js';
import { JobsAdminService } from './services/jobs/single_job_actions.service.js';
import { JobsBulkController } from './controllers/jobs_bulk.controller.js';
import { JobsBulkService } from './services/jobs/bulk_retry_or_skip.service.js';
import { JobsBulkCancel } from './services/jobs/bulk_cancel.service.js';
import {
  HistoryController,
  JobsOverviewController,
  SearchController,
} from './controllers/job_summaries_and_search.controller.js';
import { JobsReader } from './services/jobs/job_list_and_detail.service.js';
import { ChangeFeed } from './services/status/change_feed.service.js';
import { HistoryReader } from './services/status/job_statistics.service.js';
import { RunningJobs } from './services/jobs/running_jobs.service.js';
import { ClusterSnapshotReader } from './services/cluster_snapshot.service.js';
import { JobSearch } from './services/jobs/search.service.js';
import { ActionResults } from './services/jobs/job_states_after_action.service.js';
import { OverviewReader, SCHEDULE_HEALTH, type ReadScheduleHealth } from './services/status/overview.service.js';
import { EventsController, MeController, OverviewController } from './controllers/console_session.controller.js';
import { TargetDetails } from './services/status/target_detail.service.js';
import { TargetStates } from './services/status/list_and_pause_targets.service.js';
import { TargetsController } from './controllers/targets.controller.js';
import { WaitReasons } from './services/jobs/wait_reasons.service.js';
import { resolveAdminOptions, type JobsAdminModuleOptions } from './jobs_admin.options.js';
import { JOBS_CONFIG, type JobsConfig } from '../jobs/jobs.options.js';
import { JOBS_COLLECTIONS, type JobsCollections } from '../jobs/store/collections.js';
import { AdminAudit } from './services/audit_writer.service.js';
import { SCHEDULES_ADMIN_PROVIDER } from './services/optional_schedules_admin.provider.js';

/** The providers that the admin controllers need. `forRoot()` adds one more: the HTTP settings (`ADMIN_HTTP`). */
export const ADMIN_SERVICES: Provider[] = [
  UnroutedErrorHandler,
  AdminAudit,
  SCHEDULES_ADMIN_PROVIDER,
  JobsReader,
  JobsAdminService,
  JobsBulkService,
  JobsBulkCancel,
  BlockedKeys,
  WaitReasons,
  DeadGroups,
  RunningJobs,
  JobSearch,
  HistoryReader,
  TargetStates,
  TargetDetails,
  ClusterSnapshotReader,
  EngineState,
  ActionResults,
  ChangeFeed,
  OverviewReader,
  {
    provide: SCHEDULE_HEALTH,
    useFactory:
      (schedules: SchedulesAdmin | null): ReadScheduleHealth =>
      async () =>
        schedules?.listForOverview() ?? [],
    inject: [SchedulesAdmin],
  },
];

/** Serves the admin HTTP API for jobs and schedules. Also works in an API-only process that runs no jobs. */
@Module({
  // Nest matches routes in the order of this list. A path such as `/jobs/stats` must come before `/jobs/:id`.
  controllers: [
    JobsBulkController,
    JobsOverviewController,
    JobsController,
    TargetsController,
    PartitionsController,
    PodsController,
    AuditController,
    SchedulesController,
    SearchController,
    HistoryController,
    MeController,
    OverviewController,
    EventsController,
  ],
  providers: ADMIN_SERVICES,
})
export class JobsAdminModule {
  /** Registers the admin routes. They all return 403 unless you configure `guards`. */
  static forRoot(options: JobsAdminModuleOptions = {}): DynamicModule {
    const admin = resolveAdminOptions(options);
    return {
      module: JobsAdminModule,
      imports: [RouterModule.register([{ path: admin.path, module: JobsAdminModule }])],
      providers: [
        {
          provide: ADMIN_HTTP,
          useFactory: ({ context }: JobsConfig, { databaseTime }: JobsCollections): AdminHttpConfig => {
            return { ...admin, context, pingDatabase: databaseTime };
          },
          inject: [JOBS_CONFIG, JOBS_COLLECTIONS],
        },
      ],
    };
  }
}
