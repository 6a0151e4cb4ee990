/** The main entry point, `sidelane`. Optional features have their own entry points in entries/. */
export {
  SidelaneError,
  InvalidInputError,
  BootError,
  ClaimLostError,
  CommitUnknownError,
  NoAnswerError,
  TransactionEndedError,
  TransactionLimitError,
} from './common/errors.js';
export { CLOCK, type Clock } from './common/ports/clock.js';
export { requestContext, type ContextStore, type RequestContext } from './common/request_context.js';
export {
  inTransaction,
  outsideTransaction,
  afterCommit,
  Tx,
  type ForeignTx,
  type InTransactionOptions,
} from './common/transactions/transaction.js';
export { JobsModule } from './jobs/jobs.module.js';
export { endOnSignals } from './jobs/pod/close_app_on_signals.js';
export { JOBS_DEFAULTS, type JobsConfig, type JobsModuleOptions, type WorkersMode } from './jobs/jobs.options.js';
export {
  JobsEvents,
  type JobsEvent,
  type JobsListener,
  type HintedCell,
  type LossyDropReason,
} from './jobs/jobs.events.js';
export * from './jobs/jobs.types.js';
export type { EnqueueOptions } from './jobs/enqueue/build_job.js';
export { SideEffectService, type EnqueueItem, type EnqueueResult } from './jobs/enqueue/enqueue.service.js';
export type { TxArgument } from './common/transactions/find_transaction_to_join.js';
export { JobControl } from './jobs/control/job_control.service.js';
export type { FoundJob, JobCount, JobPage, JobState } from './jobs/control/list_and_count_jobs.service.js';
export { JobTargetsRegistry } from './jobs/targets/job_targets.registry.js';
export type { RegisteredTarget, JobTargetOptions } from './jobs/targets/target_options.js';
export type { CodeRules } from './jobs/policy/job_outcome.js';
export type { RateLimit } from './jobs/policy/rate_limit.js';
export type { RetryPolicy, DelaysPolicy, ExponentialPolicy } from './jobs/policy/retry_backoff.js';
export { BatchTarget, JobTarget } from './jobs/targets/job_target.decorator.js';
export {
  defineTarget,
  type DefinedTarget,
  type JobOf,
  type JobTargetDeclaration,
  type JobTargetRef,
  type PayloadOf,
} from './jobs/targets/define_target.js';
export type { PayloadSchema } from './jobs/targets/payload_schema.js';
export { JobsHealthModule } from './jobs/observability/health.module.js';
export { JobsHealthIndicator, type JobsHealthResult } from './jobs/observability/terminus_health_indicator.js';
export { EngineHealth, type HealthReport } from './jobs/observability/health_monitor.js';
export {
  TargetUnreachable,
  TargetOutcomeUnknown,
  JobPostponed,
  JobRejected,
  SharedFailure,
  JobHeldBack,
} from './jobs/targets/target_errors.js';
export * from './compat/index.js';
