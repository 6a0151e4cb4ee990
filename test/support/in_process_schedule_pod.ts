/** Test pods with `SchedulesModule`. A pod declares the given schedules, and the test triggers each scheduler tick. */
import type { Provider } from '@nestjs/common';
import type { Clock } from '../../src/common/ports/clock.js';
import type { JobsModuleOptions } from '../../src/jobs/jobs.options.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import type { ScheduleDeclaration, SlotRun } from '../../src/schedules/validate_declared_schedule.js';
import { SchedulesModule } from '../../src/schedules/schedules.module.js';
import { SchedulesAdmin } from '../../src/admin/services/schedules_admin.service.js';
import type { SchedulesModuleOptions } from '../../src/schedules/schedules.options.js';
import type { ScheduleDoc } from '../../src/schedules/schedules.schema.js';
import { SchedulesService } from '../../src/schedules/schedules.service.js';
import { SCHEDULES_COLLECTIONS, type SchedulesCollections } from '../../src/schedules/schedules.store.js';
import { SchedulesTick } from '../../src/schedules/poll_due_schedules.js';
import type { TestDatabase, TestPod } from './test_pod.js';
import { AdminAudit } from '../../src/admin/services/audit_writer.service.js';
import { SCHEDULES_ADMIN_PROVIDER } from '../../src/admin/services/optional_schedules_admin.provider.js';

export interface SchedulePod {
  readonly pod: TestPod;
  readonly tick: SchedulesTick;
  readonly admin: SchedulesAdmin;
  readonly service: SchedulesService;
  readonly collections: SchedulesCollections;
  findSchedule(code: string): Promise<ScheduleDoc>;
}

export interface SchedulePodOptions {
  clock: Clock;
  declare?: readonly ScheduleDeclaration[];
  providers?: Provider[];
  targets?: JobTargetOptions[];
  jobs?: JobsModuleOptions;
  schedules?: SchedulesModuleOptions;
}

/**
 * Returns a Nest provider that declares schedules in the same way as an application module: during startup, before the
 * engine stores the declared schedules in the database.
 */
export const provideSchedules = (declarations: readonly ScheduleDeclaration[]): Provider => ({
  provide: Symbol('declarations'),
  useFactory: (schedules: SchedulesService) => declarations.forEach((each) => schedules.declare(each)),
  inject: [SchedulesService],
});

export async function schedulePod(db: TestDatabase, options: SchedulePodOptions): Promise<SchedulePod> {
  const { clock, declare = [], providers = [], targets = [], jobs = {}, schedules = {} } = options;
  const pod = await db.pod(jobs, targets, clock, {
    imports: [SchedulesModule.forRoot(schedules)],
    providers: [provideSchedules(declare), AdminAudit, SCHEDULES_ADMIN_PROVIDER, ...providers],
  });
  const collections = pod.module.get<SchedulesCollections>(SCHEDULES_COLLECTIONS);
  return {
    pod,
    tick: pod.module.get(SchedulesTick),
    admin: pod.module.get(SchedulesAdmin),
    service: pod.module.get(SchedulesService),
    collections,
    findSchedule: async (code) => (await collections.schedules.findOne({ code }))!,
  };
}

/** Creates schedule declarations whose handler records each run and then calls `work`, which a test can replace. */
export class SlotRecorder {
  readonly runs: SlotRun[] = [];
  work: (run: SlotRun) => unknown = () => undefined;

  declaration(code: string, cron: string, overrides: Partial<ScheduleDeclaration> = {}): ScheduleDeclaration {
    const handler = async (run: SlotRun): Promise<void> => {
      this.runs.push(run);
      await this.work(run);
    };
    return { code, cron, handler, timezone: 'UTC', ...overrides };
  }

  get times(): string[] {
    return this.runs.map(({ slot }) => slot.toISOString().slice(11, 19));
  }
}
