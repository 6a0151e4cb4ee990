/**
 * The admin API over HTTP, of jobs and schedules. Import it where the routes are wanted; it runs without the lanes, so an
 * API-only process works.
 */
import { Module, type DynamicModule, type Provider } from '@nestjs/common';
import { RouterModule } from '@nestjs/core';
import { AdminEdges } from '../common/http/admin_edges.js';
import { ADMIN_HTTP, type AdminHttpConfig } from '../common/http/admin_http.js';
import { SchedulesController } from '../schedules/schedules.controller.js';
import { SchedulesAdmin } from '../schedules/schedules_admin.service.js';
import { BlockedKeys } from './admin/blocked_keys.service.js';
import { DeadGroups } from './admin/dead_groups.service.js';
import { AuditController, PartitionsController, PodsController } from './admin/engine_state.controller.js';
import { EngineState } from './admin/engine_state.service.js';
import { JobsController } from './admin/jobs.controller.js';
import { JobsAdminService } from './admin/jobs_admin.service.js';
import { JobsBulkController } from './admin/jobs_bulk.controller.js';
import { JobsBulkService } from './admin/jobs_bulk.service.js';
import { JobsBulkCancel } from './admin/jobs_bulk_cancel.service.js';
import { HistoryController, JobsOverviewController, SearchController } from './admin/jobs_overview.controller.js';
import { JobsReader } from './admin/jobs_reader.service.js';
import { Pulse } from './admin/pulse.service.js';
import { Recent } from './admin/recent.service.js';
import { RunningJobs } from './admin/running_jobs.service.js';
import { SceneReader } from './admin/scene.service.js';
import { Search } from './admin/search.service.js';
import { Outcomes } from './admin/outcomes.service.js';
import { OverviewReader, SCHEDULE_FACTS, type AskSchedules } from './admin/overview.service.js';
import { EventsController, MeController, OverviewController } from './admin/session.controller.js';
import { TargetDetails } from './admin/target_detail.service.js';
import { TargetStates } from './admin/target_states.service.js';
import { TargetsController } from './admin/targets.controller.js';
import { WaitReasons } from './admin/wait_reasons.service.js';
import { resolveAdminOptions, type JobsAdminModuleOptions } from './jobs_admin.options.js';
import { JOBS_CONFIG, type JobsConfig } from './jobs.options.js';
import { JOBS_COLLECTIONS, type JobsCollections } from './store/collections.js';

/** Everything that the controllers need, except `ADMIN_HTTP`. */
export const ADMIN_SERVICES: Provider[] = [
  AdminEdges,
  JobsReader,
  JobsAdminService,
  JobsBulkService,
  JobsBulkCancel,
  BlockedKeys,
  WaitReasons,
  DeadGroups,
  RunningJobs,
  Search,
  Recent,
  TargetStates,
  TargetDetails,
  SceneReader,
  EngineState,
  Outcomes,
  Pulse,
  OverviewReader,
  {
    provide: SCHEDULE_FACTS,
    useFactory:
      (schedules?: SchedulesAdmin): AskSchedules =>
      async () =>
        schedules?.facts() ?? [],
    inject: [{ token: SchedulesAdmin, optional: true }],
  },
];

@Module({
  // Fixed paths before `/jobs/:id`: routes are matched in this order.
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
  static forRoot(options: JobsAdminModuleOptions = {}): DynamicModule {
    const admin = resolveAdminOptions(options);
    return {
      module: JobsAdminModule,
      imports: [RouterModule.register([{ path: admin.path, module: JobsAdminModule }])],
      providers: [
        {
          provide: ADMIN_HTTP,
          useFactory: ({ context }: JobsConfig, { databaseTime }: JobsCollections): AdminHttpConfig => {
            return { ...admin, context, askDatabase: databaseTime };
          },
          inject: [JOBS_CONFIG, JOBS_COLLECTIONS],
        },
      ],
    };
  }
}
