/** Admin routes under `/jobs`: list jobs, and show, run, retry, skip or cancel a single job. */
import { Get, HttpCode, Inject, Post, Res } from '@nestjs/common';
import { ApiAcceptedResponse, ApiOkResponse, ApiOperation } from '@nestjs/swagger';
import type { Types } from 'mongoose';
import type * as Api from '../contract/index.js';
import { AdminActor } from '../http/request_actor.js';
import { AdminApi, ApiConflict, ApiNotFound } from '../http/admin_api.decorator.js';
import { AdminBody, AdminParam, AdminQuery } from '../http/request_validation.js';
import { RequiresRole } from '../http/role_based_access.js';
import { ReasonDto } from '../http/audit_reason.dto.js';
import {
  CancelledDto,
  DeadJobBody,
  JOB_EXAMPLE,
  JOB_ID,
  JobDetailDto,
  JobDto,
  JobPageDto,
  JobsQueryDto,
  SkippedDto,
} from '../dto/jobs.dto.js';
import { JobsAdminService } from '../services/jobs/single_job_actions.service.js';
import { JobsReader } from '../services/jobs/job_list_and_detail.service.js';
import { Cached } from './response_cache.js';
import { WaitReasons } from '../services/jobs/wait_reasons.service.js';

const NO_SUCH_JOB = 'No job has this id';
const Id = (): ParameterDecorator => AdminParam('id', { pattern: /^[0-9a-f]{24}$/i, example: JOB_ID });

@AdminApi({ path: 'jobs', tag: 'jobs' })
export class JobsController {
  constructor(
    @Inject(JobsReader) private readonly reader: JobsReader,
    @Inject(JobsAdminService) private readonly service: JobsAdminService,
    @Inject(WaitReasons) private readonly reasons: WaitReasons,
  ) {}

  @Get()
  @Cached()
  @ApiOperation({
    summary:
      'List jobs, newest first (dead jobs by `closed_at`). With `key`, waiting jobs come first, in run order. The waiting jobs of a `target` are sorted by key or priority',
  })
  @ApiOkResponse({
    type: JobPageDto,
    example: { data: [JOB_EXAMPLE], total: 1, total_at_least: false, page: 1, limit: 100 },
  })
  async list(
    @AdminQuery(JobsQueryDto) { page, cursor, limit, class: deathClass, ...filter }: JobsQueryDto,
  ): Promise<Api.JobPage<Date, Types.ObjectId>> {
    return this.reader.list({ ...filter, classes: deathClass && [deathClass] }, { page, cursor, limit });
  }

  @Get(':id')
  @ApiOperation({ summary: 'Get a job with its redacted payload, headers, progress and run history' })
  @ApiOkResponse({ type: JobDetailDto, example: { ...JOB_EXAMPLE, payload: { delivery_no: 'DO-0001' }, history: [] } })
  @ApiNotFound(NO_SUCH_JOB)
  async detail(@Id() id: string): Promise<Api.JobDetail<Date, Types.ObjectId>> {
    return this.reader.detail(id);
  }

  @Post(':id/run_now')
  @HttpCode(200)
  @RequiresRole('operate')
  @ApiOperation({ summary: 'Run a waiting job now. The job cannot overtake an earlier job with the same key' })
  @ApiOkResponse({ type: JobDto, example: { ...JOB_EXAMPLE, status: 'PENDING', wait_reason: 'due' } })
  @ApiNotFound(NO_SUCH_JOB)
  @ApiConflict(
    'The job is not waiting (`invalid_status`), or an earlier job with the same key must run first (`behind_key`)',
  )
  async runNow(
    @Id() id: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
  ): Promise<Api.Job<Date, Types.ObjectId>> {
    const [job] = await this.reasons.annotate([await this.service.runNow({ id, actor, reason })]);
    return job!;
  }

  @Post(':id/retry')
  @HttpCode(200)
  @RequiresRole('operate')
  @ApiOperation({ summary: 'Retry a dead job and reset its attempts' })
  @ApiOkResponse({ type: JobDto, example: { ...JOB_EXAMPLE, status: 'PENDING', attempts: 0 } })
  @ApiNotFound(NO_SUCH_JOB)
  @ApiConflict('The job is not DEAD (`invalid_status`), or became DEAD again after `closed_at` (`died_again`)')
  async retry(
    @Id() id: string,
    @AdminBody(DeadJobBody) { reason, closed_at }: DeadJobBody,
    @AdminActor() actor: string,
  ): Promise<Api.Job<Date, Types.ObjectId>> {
    return this.service.retry({ id, actor, reason, closed_at });
  }

  @Post(':id/skip')
  @HttpCode(200)
  @RequiresRole('admin')
  @ApiOperation({ summary: 'Skip a dead job. This deletes the job' })
  @ApiOkResponse({ type: SkippedDto, description: 'The job was deleted', example: { _id: JOB_ID, skipped: true } })
  @ApiNotFound(NO_SUCH_JOB)
  @ApiConflict('The job is not DEAD (`invalid_status`), or became DEAD again after `closed_at` (`died_again`)')
  async skip(
    @Id() id: string,
    @AdminBody(DeadJobBody) { reason, closed_at }: DeadJobBody,
    @AdminActor() actor: string,
  ): Promise<Api.Skipped<Types.ObjectId>> {
    return this.service.skip({ id, actor, reason, closed_at });
  }

  @Post(':id/cancel')
  @HttpCode(200)
  @RequiresRole('admin')
  @ApiOperation({
    summary: 'Cancel a job. A waiting job is deleted immediately; a running job is aborted, then deleted',
  })
  @ApiOkResponse({
    type: CancelledDto,
    description: 'The job was waiting and has been deleted',
    example: { _id: JOB_ID, cancelled: true, state: 'deleted' },
  })
  @ApiAcceptedResponse({
    type: CancelledDto,
    description: 'The job is running, and cancellation has been requested',
    example: { _id: JOB_ID, cancelled: true, state: 'cancel_requested' },
  })
  @ApiNotFound(NO_SUCH_JOB)
  @ApiConflict('The job is neither waiting nor running (`invalid_status`), or is being sent right now (`in_flight`)')
  async cancel(
    @Id() id: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
    @Res({ passthrough: true }) response: { status(code: number): unknown },
  ): Promise<Api.Cancelled<Types.ObjectId>> {
    const cancelled = await this.service.cancel({ id, actor, reason });
    if (cancelled.state === 'cancel_requested') response.status(202);
    return cancelled;
  }
}
