/** Admin routes under `/schedules`. The logic is in `SchedulesAdmin`. */
import { Delete, Get, HttpCode, Inject, Post, Put } from '@nestjs/common';
import { ApiOkResponse, ApiOperation } from '@nestjs/swagger';
import type { Types } from 'mongoose';
import type * as Api from '../contract/index.js';
import { notFound } from '../http/admin_error.js';
import { AdminActor } from '../http/request_actor.js';
import { AdminApi, ApiConflict, ApiNotFound } from '../http/admin_api.decorator.js';
import { AdminBody, AdminParam, AdminQuery } from '../http/request_validation.js';
import { ListOf, pageOf, singlePage } from '../http/list_response.dto.js';
import { invalidCursor, TargetPagingDto } from '../http/pagination_params.dto.js';
import { ReasonDto } from '../http/audit_reason.dto.js';
import { RequiresRole } from '../http/role_based_access.js';
import { CronOverrideBody, PREVIEW_EXAMPLE, PreviewBody, PreviewQuery } from '../dto/schedules.dto.js';
import { RUN_NOW_EXAMPLE, RunNowBody, SCHEDULE_EXAMPLE, ScheduleBody, ScheduleRunsBody } from '../dto/schedules.dto.js';
import { SchedulesAdmin } from '../services/schedules_admin.service.js';

const CODE = { description: 'Code of the schedule', example: 'nightly_report' };
const NO_SUCH_SCHEDULE = 'No schedule has this code';
const ApiScheduleConflict = (): MethodDecorator =>
  ApiConflict('Concurrent changes to the schedule kept conflicting; try again', 'conflict');

@AdminApi({ path: 'schedules', tag: 'schedules' })
export class SchedulesController {
  constructor(@Inject(SchedulesAdmin) private readonly schedules: SchedulesAdmin | null) {}

  private get admin(): SchedulesAdmin {
    if (!this.schedules) throw notFound('this application has no schedules: it does not import SchedulesModule');
    return this.schedules;
  }

  @Get()
  @ApiOperation({
    summary: 'List the declared schedules or, with `target`, the dynamic schedules of that target. Sorted by code',
  })
  @ApiOkResponse({ type: ListOf(ScheduleBody), example: singlePage([SCHEDULE_EXAMPLE]) })
  @ApiNotFound('This application does not import SchedulesModule')
  async list(
    @AdminQuery(TargetPagingDto) { target, cursor, limit }: TargetPagingDto,
  ): Promise<Api.List<Api.Schedule<Date, Types.ObjectId>>> {
    if (target === undefined) return singlePage(await this.admin.list());
    const data = await this.admin.listDynamic(target, { after: cursor && decodeScheduleCursor(cursor, target), limit });
    const last = data.length === limit ? data.at(-1) : undefined;
    return pageOf(data, last && Buffer.from(last.code).toString('base64url'));
  }

  @Get(':code')
  @ApiOperation({ summary: 'Get a declared or dynamic schedule' })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiNotFound(NO_SUCH_SCHEDULE)
  one(@AdminParam('code', CODE) code: string): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.admin.get(code);
  }

  @Get(':code/runs')
  @ApiOperation({
    summary: 'Get the results of recent slots, the time of the last success, and who disabled the schedule',
  })
  @ApiOkResponse({ type: ScheduleRunsBody, example: { code: SCHEDULE_EXAMPLE.code, data: SCHEDULE_EXAMPLE.runs } })
  @ApiNotFound(NO_SUCH_SCHEDULE)
  runs(@AdminParam('code', CODE) code: string): Promise<Api.ScheduleRuns<Date>> {
    return this.admin.runs(code);
  }

  @Post(':code/enable')
  @RequiresRole('operate')
  @HttpCode(200)
  @ApiOperation({ summary: 'Enable a schedule. It continues with the next slot; missed slots do not run' })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiNotFound(NO_SUCH_SCHEDULE)
  @ApiScheduleConflict()
  enable(
    @AdminParam('code', CODE) code: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
  ): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.admin.enable(code, actor, reason);
  }

  @Post(':code/disable')
  @RequiresRole('operate')
  @HttpCode(200)
  @ApiOperation({ summary: 'Disable a schedule. A slot that is already enqueued still runs' })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiNotFound(NO_SUCH_SCHEDULE)
  @ApiScheduleConflict()
  disable(
    @AdminParam('code', CODE) code: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
  ): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.admin.disable(code, actor, reason);
  }

  @Put(':code/cron_override')
  @RequiresRole('admin')
  @ApiOperation({ summary: 'Override the cron expression of a schedule' })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiNotFound(NO_SUCH_SCHEDULE)
  @ApiScheduleConflict()
  override(
    @AdminParam('code', CODE) code: string,
    @AdminBody(CronOverrideBody) { cron_override, reason }: CronOverrideBody,
    @AdminActor() actor: string,
  ): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.admin.override(code, cron_override, actor, reason);
  }

  @Delete(':code/cron_override')
  @RequiresRole('admin')
  @ApiOperation({ summary: 'Clear the override and restore the original cron expression' })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiNotFound(NO_SUCH_SCHEDULE)
  @ApiScheduleConflict()
  clearOverride(
    @AdminParam('code', CODE) code: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
  ): Promise<Api.Schedule<Date, Types.ObjectId>> {
    return this.admin.clearOverride(code, actor, reason);
  }

  @Post(':code/run_now')
  @RequiresRole('operate')
  @HttpCode(200)
  @ApiOperation({ summary: 'Run a schedule now, in addition to its regular slots' })
  @ApiOkResponse({ type: RunNowBody, example: RUN_NOW_EXAMPLE })
  @ApiNotFound('No live pod declares a schedule with this code')
  @ApiConflict(
    'This pod has not registered the target of this dynamic schedule. Send the request to a pod that the message lists',
    'other_pod',
  )
  runNow(
    @AdminParam('code', CODE) code: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
  ): Promise<Api.ManualRun<Date>> {
    return this.admin.runNow(code, actor, reason);
  }

  @Get(':code/preview')
  @ApiOperation({ summary: 'Preview the next slots of a schedule' })
  @ApiOkResponse({ type: PreviewBody, example: PREVIEW_EXAMPLE })
  @ApiNotFound(NO_SUCH_SCHEDULE)
  preview(
    @AdminParam('code', CODE) code: string,
    @AdminQuery(PreviewQuery) { count }: PreviewQuery,
  ): Promise<Api.SchedulePreview<Date>> {
    return this.admin.preview(code, count);
  }
}

/** Returns the name (`code`) of the last schedule on the previous page. Rejects a cursor from another target's list. */
function decodeScheduleCursor(cursor: string, target: string): string {
  const code = Buffer.from(cursor, 'base64url').toString();
  if (!code.startsWith(`${target}/`)) throw invalidCursor();
  return code;
}
