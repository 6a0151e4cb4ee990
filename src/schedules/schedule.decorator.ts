import { setMethodMetadata } from '../common/setup/find_decorated_methods.js';
import { registerRequiredModule } from '../common/setup/check_required_modules.js';
import type { ScheduleOptions } from './validate_declared_schedule.js';

export const SCHEDULE_METADATA = Symbol('sidelane.schedule');
registerRequiredModule({ key: SCHEDULE_METADATA, decorator: '@Schedule', module: 'SchedulesModule' });

/**
 * Runs a provider's method on a cron schedule: `@Schedule({ code: 'nightly_report', cron: '0 2 * * *' })`. The method
 * receives `{ slot, job, ctx }`. Invalid options fail the boot with an error that names the class and method.
 */
export const Schedule =
  (options: ScheduleOptions): MethodDecorator =>
  (prototype, method) =>
    setMethodMetadata(prototype, method, SCHEDULE_METADATA, options);
