/**
 * Deprecated exports of the package root, kept for code that was written for the older release 3b865df. Importing them
 * loads no optional peer dependency. If a class has moved to another entry point, this file re-exports the same class,
 * so both imports give the same injection token.
 */
export type { JobTargetProvider } from './job_target_class_decorator.js';
export { JobsAdminModule } from './jobs_admin.module.js';
export { JobsWorkersModule } from './jobs_workers.module.js';
export {
  /** @deprecated Import it from `sidelane/kafka`. */
  KafkaModule,
} from '../kafka/kafka.module.js';
export {
  /** @deprecated Import it from `sidelane/kafka`. */
  type KafkaModuleOptions,
  /** @deprecated Import it from `sidelane/kafka`. */
  type KafkaSettings,
  /** @deprecated Import it from `sidelane/kafka`. */
  type KafkaTopicOptions,
} from '../kafka/kafka.options.js';
export {
  /** @deprecated Import it from `sidelane/kafka`. */
  KafkaProducer,
} from '../kafka/kafka.producer.js';
export {
  /** @deprecated Import it from `sidelane/kafka`. */
  kafkaTargetName,
} from '../kafka/kafka.target.js';
export {
  /** @deprecated Import it from `sidelane/metrics`. */
  JobsMetrics,
} from '../jobs/observability/metrics_collector.js';
export {
  /** @deprecated Import it from `sidelane/metrics`. */
  MetricsModule,
  /** @deprecated Import it from `sidelane/metrics`. */
  type MetricsModuleOptions,
} from '../jobs/observability/metrics.module.js';
export {
  /** @deprecated Import it from `sidelane/schedules`. */
  Schedule,
} from '../schedules/schedule.decorator.js';
export {
  /** @deprecated Import it from `sidelane/schedules`. */
  type ScheduleDeclaration,
  /** @deprecated Import it from `sidelane/schedules`. */
  type ScheduleHandler,
  /** @deprecated Import it from `sidelane/schedules`. */
  type ScheduleOptions,
  /** @deprecated Import it from `sidelane/schedules`. */
  type SlotRun,
} from '../schedules/validate_declared_schedule.js';
export {
  /** @deprecated Import it from `sidelane/schedules`. */
  MissedSlotPolicy,
} from '../schedules/run_or_skip_rules.js';
export {
  /** @deprecated Import it from `sidelane/schedules`. */
  SchedulesModule,
} from '../schedules/schedules.module.js';
export {
  /** @deprecated Import it from `sidelane/schedules`. */
  type SchedulesModuleOptions,
} from '../schedules/schedules.options.js';
export {
  /** @deprecated Import it from `sidelane/schedules`. */
  SchedulesService,
} from '../schedules/schedules.service.js';
