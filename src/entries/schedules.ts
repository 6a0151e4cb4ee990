/** The package entry point `sidelane/schedules`. */
export { SchedulesModule } from '../schedules/schedules.module.js';
export { SchedulesService } from '../schedules/schedules.service.js';
export { Schedule } from '../schedules/schedule.decorator.js';
export type { DataSchedule } from '../schedules/dynamic_schedules.js';
export type { SchedulesModuleOptions } from '../schedules/schedules.options.js';
export type {
  ScheduleDeclaration,
  ScheduleHandler,
  ScheduleOptions,
  SlotRun,
} from '../schedules/validate_declared_schedule.js';
export { MissedSlotPolicy } from '../schedules/run_or_skip_rules.js';
