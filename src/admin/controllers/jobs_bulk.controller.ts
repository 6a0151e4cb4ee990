/**
 * Admin routes that retry, skip or cancel jobs in bulk. Register this controller before `JobsController`. Otherwise its
 * route `/jobs/:id/retry` would match `/jobs/bulk/retry`.
 */
import { HttpCode, Inject, Post } from '@nestjs/common';
import { ApiOkResponse, ApiOperation } from '@nestjs/swagger';
import type * as Api from '../contract/index.js';
import { AdminActor } from '../http/request_actor.js';
import { AdminApi } from '../http/admin_api.decorator.js';
import { AdminBody } from '../http/request_validation.js';
import { RequiresRole } from '../http/role_based_access.js';
import { BulkAnswerDto, BulkCancelAnswerDto, BulkCancelDto, BulkDto, BulkRetryDto } from '../dto/jobs_bulk.dto.js';
import { JobsBulkCancel } from '../services/jobs/bulk_cancel.service.js';
import { JobsBulkService } from '../services/jobs/bulk_retry_or_skip.service.js';

const EXAMPLE = { changed: 500, remaining: 1200, remaining_at_least: false, dry_run: false };
const RETRY_EXAMPLE = { ...EXAMPLE, left_out: { count: 12, at_least: false } };

@AdminApi({ path: 'jobs/bulk', tag: 'jobs' })
export class JobsBulkController {
  constructor(
    @Inject(JobsBulkService) private readonly service: JobsBulkService,
    @Inject(JobsBulkCancel) private readonly bulkCancel: JobsBulkCancel,
  ) {}

  @Post('retry')
  @HttpCode(200)
  @RequiresRole('admin')
  @ApiOperation({
    summary: 'Retry dead jobs, up to a limit per request. By default, excludes jobs that may have been delivered',
  })
  @ApiOkResponse({ type: BulkAnswerDto, example: RETRY_EXAMPLE })
  async retry(
    @AdminBody(BulkRetryDto) body: BulkRetryDto,
    @AdminActor() actor: string,
  ): Promise<Api.DeadJobsBulkResult<Date>> {
    return this.service.run('retry', body, actor);
  }

  @Post('skip')
  @HttpCode(200)
  @RequiresRole('admin')
  @ApiOperation({ summary: 'Skip (delete) dead jobs, up to a limit per request. Repeat the request while jobs remain' })
  @ApiOkResponse({ type: BulkAnswerDto, example: EXAMPLE })
  async skip(@AdminBody(BulkDto) body: BulkDto, @AdminActor() actor: string): Promise<Api.DeadJobsBulkResult<Date>> {
    return this.service.run('skip', body, actor);
  }

  @Post('cancel')
  @HttpCode(200)
  @RequiresRole('admin')
  @ApiOperation({
    summary: 'Cancel the waiting jobs of a target, up to a limit per request. Running jobs are not affected',
  })
  @ApiOkResponse({ type: BulkCancelAnswerDto, example: { ...EXAMPLE, in_flight: 1 } })
  async cancel(
    @AdminBody(BulkCancelDto) body: BulkCancelDto,
    @AdminActor() actor: string,
  ): Promise<Api.BulkCancelResult> {
    return this.bulkCancel.run(body, actor);
  }
}
