/** `/jobs/bulk`: many jobs at once. Registered before `/jobs`, whose `:id/retry` would match these paths too. */
import { HttpCode, Inject, Post } from '@nestjs/common';
import { ApiOkResponse, ApiOperation } from '@nestjs/swagger';
import { AdminActor } from '../http/actor.js';
import { AdminApi } from '../http/admin_api.decorator.js';
import { AdminBody } from '../http/input.js';
import { Needs } from '../http/role.js';
import { BulkAnswerDto, BulkCancelAnswerDto, BulkCancelDto, BulkDto, BulkRetryDto } from '../dto/jobs_bulk.dto.js';
import { JobsBulkCancel, type BulkCancelAnswer } from '../services/jobs/jobs_bulk_cancel.service.js';
import { JobsBulkService, type BulkAnswer } from '../services/jobs/jobs_bulk.service.js';

const EXAMPLE = { changed: 500, remaining: 1200, remaining_at_least: false, dry_run: false };
const RETRY_EXAMPLE = { ...EXAMPLE, left_out: { count: 12, at_least: false } };

@AdminApi({ path: 'jobs/bulk', tag: 'jobs' })
export class JobsBulkController {
  constructor(
    @Inject(JobsBulkService) private readonly service: JobsBulkService,
    @Inject(JobsBulkCancel) private readonly cancels: JobsBulkCancel,
  ) {}

  @Post('retry')
  @HttpCode(200)
  @Needs('admin')
  @ApiOperation({ summary: 'Brings DEAD jobs back, but none that may have arrived; a bounded number per call' })
  @ApiOkResponse({ type: BulkAnswerDto, example: RETRY_EXAMPLE })
  async retry(@AdminBody(BulkRetryDto) body: BulkRetryDto, @AdminActor() actor: string): Promise<BulkAnswer> {
    return this.service.run('retry', body, actor);
  }

  @Post('skip')
  @HttpCode(200)
  @Needs('admin')
  @ApiOperation({ summary: 'Removes DEAD jobs, a bounded number per call; call again while some remain' })
  @ApiOkResponse({ type: BulkAnswerDto, example: EXAMPLE })
  async skip(@AdminBody(BulkDto) body: BulkDto, @AdminActor() actor: string): Promise<BulkAnswer> {
    return this.service.run('skip', body, actor);
  }

  @Post('cancel')
  @HttpCode(200)
  @Needs('admin')
  @ApiOperation({ summary: 'Cancels waiting jobs of a target, a bounded number per call; what runs is left alone' })
  @ApiOkResponse({ type: BulkCancelAnswerDto, example: { ...EXAMPLE, in_flight: 1 } })
  async cancel(@AdminBody(BulkCancelDto) body: BulkCancelDto, @AdminActor() actor: string): Promise<BulkCancelAnswer> {
    return this.cancels.run(body, actor);
  }
}
