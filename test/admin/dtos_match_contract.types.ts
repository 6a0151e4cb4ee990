/**
 * Checks that each response DTO has exactly the fields of its contract type, at every depth. `implements` alone would
 * allow a DTO to add a field or omit an optional one. `npm run types` runs this check and names the mismatched field.
 */
import type * as Api from '../../src/admin/contract/index.js';
import type { MeDto, PulseDto } from '../../src/admin/controllers/console_session.controller.js';
import type * as engine from '../../src/admin/dto/workers_and_audit_log.dto.js';
import type { HistoryDto } from '../../src/admin/dto/job_statistics.dto.js';
import type * as queries from '../../src/admin/dto/job_summaries_and_search.dto.js';
import type * as jobs from '../../src/admin/dto/jobs.dto.js';
import type * as bulk from '../../src/admin/dto/jobs_bulk.dto.js';
import type { MatterDto, OverviewDto } from '../../src/admin/dto/overview.dto.js';
import type * as schedules from '../../src/admin/dto/schedules.dto.js';
import type * as targets from '../../src/admin/dto/targets.dto.js';
import type { AdminErrorBody } from '../../src/admin/http/error_response.dto.js';
import type { AdminRole } from '../../src/admin/http/role_based_access.js';
import type { JobLane, JobStatus } from '../../src/jobs/jobs.types.js';
import type { DeathClass } from '../../src/jobs/policy/dead_job_causes.js';
import type { Issue as EngineIssue } from '../../src/jobs/policy/alert_rules.js';
import type { SkipReason } from '../../src/schedules/run_or_skip_rules.js';

/** The dotted paths of all fields of `T`, such as `'head' | 'head.code'`. */
type Paths<T> = T extends Date
  ? never
  : T extends readonly (infer Item)[]
    ? Paths<Item>
    : T extends object
      ? { [Key in keyof T & string]: Key | `${Key}.${Paths<T[Key]>}` }[keyof T & string]
      : never;

type Difference<A, B> = Exclude<A, B> | Exclude<B, A>;
type MismatchedFields<A, B> = Difference<Paths<A>, Paths<B>>;
type ExpectNone<T extends never> = T;

export type DtoChecks = [
  ExpectNone<MismatchedFields<AdminErrorBody, Api.ErrorBody>>,
  ExpectNone<MismatchedFields<MeDto, Api.Me>>,
  ExpectNone<MismatchedFields<PulseDto, Api.ChangeNotification>>,
  ExpectNone<MismatchedFields<HistoryDto, Api.History>>,
  ExpectNone<MismatchedFields<OverviewDto, Api.Overview>>,
  ExpectNone<MismatchedFields<MatterDto, Api.Issue>>,
  ExpectNone<MismatchedFields<engine.PartitionDto, Api.PartitionState>>,
  ExpectNone<MismatchedFields<engine.PodDto, Api.PodState>>,
  ExpectNone<MismatchedFields<engine.AuditRowDto, Api.AuditEntry>>,
  ExpectNone<MismatchedFields<engine.OutcomeDto, Api.ActionOutcome>>,
  ExpectNone<MismatchedFields<queries.WaitReasonsDto, Api.WaitReasons>>,
  ExpectNone<MismatchedFields<queries.BlockedKeyDto, Api.BlockedKey>>,
  ExpectNone<MismatchedFields<queries.DeadGroupDto, Api.DeadGroup>>,
  ExpectNone<MismatchedFields<queries.RunningJobDto, Api.RunningJob>>,
  ExpectNone<MismatchedFields<queries.FoundDto, Api.SearchResult>>,
  ExpectNone<MismatchedFields<jobs.JobPageDto, Api.JobPage>>,
  ExpectNone<MismatchedFields<jobs.JobDetailDto, Api.JobDetail>>,
  ExpectNone<MismatchedFields<jobs.SkippedDto, Api.Skipped>>,
  ExpectNone<MismatchedFields<jobs.CancelledDto, Api.Cancelled>>,
  ExpectNone<MismatchedFields<bulk.BulkAnswerDto, Api.DeadJobsBulkResult>>,
  ExpectNone<MismatchedFields<bulk.BulkCancelAnswerDto, Api.BulkCancelResult>>,
  ExpectNone<MismatchedFields<schedules.ScheduleBody, Api.Schedule>>,
  ExpectNone<MismatchedFields<schedules.ScheduleRunsBody, Api.ScheduleRuns>>,
  ExpectNone<MismatchedFields<schedules.RunNowBody, Api.ManualRun>>,
  ExpectNone<MismatchedFields<schedules.PreviewBody, Api.SchedulePreview>>,
  ExpectNone<MismatchedFields<targets.StatsDto, Api.Stats>>,
  ExpectNone<MismatchedFields<targets.TargetDto, Api.Target>>,
  ExpectNone<MismatchedFields<targets.TargetDetailDto, Api.TargetDetail>>,
];

/** The admin API contract cannot import server code, so it has copies of these types. Checks that the copies match. */
export type ServerTypeChecks = [
  ExpectNone<Difference<AdminRole, Api.Role>>,
  ExpectNone<Difference<JobStatus, Api.Status>>,
  ExpectNone<Difference<JobLane, Api.Lane>>,
  ExpectNone<Difference<DeathClass, Api.DeathClass>>,
  ExpectNone<Difference<SkipReason, Api.SkipReason>>,
  ExpectNone<Difference<EngineIssue, Api.Issue<Date>>>,
  ExpectNone<MismatchedFields<EngineIssue, Api.Issue>>,
];

// @ts-expect-error the first type has an extra nested field
export type DetectsExtraField = ExpectNone<MismatchedFields<{ list: { a: 1; b?: 1 }[] }, { list: { a: 1 }[] }>>;
// @ts-expect-error the first type lacks an optional nested field
export type DetectsMissingField = ExpectNone<MismatchedFields<{ item?: { a: 1 } }, { item?: { a: 1; b?: 1 } }>>;
