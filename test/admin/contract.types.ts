/**
 * The page describes the answers of the admin API in types of its own, because it runs elsewhere. Here the compiler compares
 * them with what the services answer: a field that is named otherwise there, or may be missing, fails to compile.
 */
import type { Types } from 'mongoose';
import type * as Page from '../../src/admin/contract/index.js';
import type { AdminList } from '../../src/admin/http/list.dto.js';
import type { BlockedKeyDto, DeadGroupDto, FoundDto, RunningJobDto } from '../../src/admin/dto/job_queries.dto.js';
import type { AuditRowDto } from '../../src/admin/dto/engine_state.dto.js';
import type { BulkCancelAnswerDto } from '../../src/admin/dto/jobs_bulk.dto.js';
import type { JobDetailDto, JobDto } from '../../src/admin/dto/jobs.dto.js';
import type { Overview } from '../../src/admin/services/status/overview.service.js';
import type { HistoryAnswer } from '../../src/admin/services/status/history.service.js';
import type { Stats, TargetState } from '../../src/admin/services/status/target_states.service.js';
import type { TargetDetail } from '../../src/admin/services/status/target_detail.service.js';
import type { ReasonCounts } from '../../src/admin/services/jobs/wait_reasons.service.js';
import type { ScheduleView } from '../../src/admin/services/schedules_admin.service.js';

/** What is left of it in JSON. */
type Wire<T> = T extends Date | Types.ObjectId
  ? string
  : T extends string | number | boolean | null | undefined
    ? T extends string
      ? `${T}`
      : T
    : T extends readonly (infer Item)[]
      ? Wire<Item>[]
      : T extends object
        ? { [Key in keyof T]: Wire<T[Key]> }
        : T;

/** Compiles where the page can read what the API answers. */
type Fits<Answer extends Wanted, Wanted> = Answer;

/** Checked by `npm run types`. */
export type All = [
  Fits<Wire<Overview>, Page.Overview>,
  Fits<Wire<JobDto>, Page.Job>,
  Fits<Wire<JobDetailDto>, Page.JobDetail>,
  Fits<Wire<AdminList<DeadGroupDto>>, Page.List<Page.DeadGroup>>,
  Fits<Wire<BlockedKeyDto>, Page.BlockedKey>,
  Fits<Wire<RunningJobDto>, Page.RunningJob>,
  Fits<Wire<FoundDto>, Page.Found>,
  Fits<Wire<Stats>, Page.Stats>,
  Fits<Wire<ReasonCounts>, Page.WaitReasons>,
  Fits<Wire<TargetState>, Page.Target>,
  Fits<Wire<TargetDetail>, Page.TargetDetail>,
  Fits<Wire<ScheduleView>, Page.Schedule>,
  Fits<Wire<HistoryAnswer>, Page.History>,
  Fits<Wire<AuditRowDto>, Page.AuditRow>,
  Fits<Wire<BulkCancelAnswerDto>, Page.BulkAnswer>,
];
