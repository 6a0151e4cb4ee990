/** Admin routes of schedules: HTTP only, `SchedulesAdmin` does the work. */
import { Delete, Get, HttpCode, Inject, Post, Put } from '@nestjs/common';
import { ApiOkResponse, ApiOperation } from '@nestjs/swagger';
import { notFound } from '../http/error.js';
import { AdminActor } from '../http/actor.js';
import { AdminApi, ApiLost, ApiUnknown } from '../http/admin_api.decorator.js';
import { AdminBody, AdminParam, AdminQuery } from '../http/input.js';
import { ListOf, pageOf, whole, type AdminList } from '../http/list.dto.js';
import { invalidCursor, TargetPagingDto } from '../http/paging.dto.js';
import { ReasonDto } from '../http/reason.dto.js';
import { Needs } from '../http/role.js';
import { CronOverrideBody, PREVIEW_EXAMPLE, PreviewBody, PreviewQuery } from '../dto/schedules.dto.js';
import { RUN_NOW_EXAMPLE, RunNowBody, SCHEDULE_EXAMPLE, ScheduleBody, ScheduleRunsBody } from '../dto/schedules.dto.js';
import { SchedulesAdmin, type ScheduleRuns, type ScheduleView } from '../services/schedules_admin.service.js';

const CODE = { description: 'Code of the schedule', example: 'nightly_report' };
const UNKNOWN = 'No schedule has this code';
const Contended = (): MethodDecorator => ApiLost('Others keep changing it: try again', 'conflict');

@AdminApi({ path: 'schedules', tag: 'schedules' })
export class SchedulesController {
  constructor(@Inject(SchedulesAdmin) private readonly schedules: SchedulesAdmin | null) {}

  private get admin(): SchedulesAdmin {
    if (!this.schedules) throw notFound('this application has no schedules: it does not import SchedulesModule');
    return this.schedules;
  }

  @Get()
  @ApiOperation({ summary: 'All schedules that code declares; with `target` those from data that have it. By code' })
  @ApiOkResponse({ type: ListOf(ScheduleBody), example: whole([SCHEDULE_EXAMPLE]) })
  @ApiUnknown('This application does not import SchedulesModule')
  async list(
    @AdminQuery(TargetPagingDto) { target, cursor, limit }: TargetPagingDto,
  ): Promise<AdminList<ScheduleView>> {
    if (target === undefined) return whole(await this.admin.list());
    const data = await this.admin.listOf(target, { after: cursor && codeIn(cursor, target), limit });
    const last = data.length === limit ? data.at(-1) : undefined;
    return pageOf(data, last && Buffer.from(last.code).toString('base64url'));
  }

  @Get(':code')
  @ApiOperation({ summary: 'One schedule, also one from data' })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiUnknown(UNKNOWN)
  one(@AdminParam('code', CODE) code: string): Promise<ScheduleView> {
    return this.admin.one(code);
  }

  @Get(':code/runs')
  @ApiOperation({ summary: 'The last slots and how each ended, the last success, and who switched it off' })
  @ApiOkResponse({ type: ScheduleRunsBody, example: { code: SCHEDULE_EXAMPLE.code, data: SCHEDULE_EXAMPLE.runs } })
  @ApiUnknown(UNKNOWN)
  runs(@AdminParam('code', CODE) code: string): Promise<ScheduleRuns> {
    return this.admin.runs(code);
  }

  @Post(':code/enable')
  @Needs('operate')
  @HttpCode(200)
  @ApiOperation({ summary: 'Enable: the next slot after now comes first, missed ones do not' })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiUnknown(UNKNOWN)
  @Contended()
  enable(
    @AdminParam('code', CODE) code: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
  ): Promise<ScheduleView> {
    return this.admin.enable(code, actor, reason);
  }

  @Post(':code/disable')
  @Needs('operate')
  @HttpCode(200)
  @ApiOperation({ summary: 'Disable: no new slots; one already enqueued still runs' })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiUnknown(UNKNOWN)
  @Contended()
  disable(
    @AdminParam('code', CODE) code: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
  ): Promise<ScheduleView> {
    return this.admin.disable(code, actor, reason);
  }

  @Put(':code/cron_override')
  @Needs('admin')
  @ApiOperation({ summary: 'Run by another expression than the code says' })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiUnknown(UNKNOWN)
  @Contended()
  override(
    @AdminParam('code', CODE) code: string,
    @AdminBody(CronOverrideBody) { cron_override, reason }: CronOverrideBody,
    @AdminActor() actor: string,
  ): Promise<ScheduleView> {
    return this.admin.override(code, cron_override, actor, reason);
  }

  @Delete(':code/cron_override')
  @Needs('admin')
  @ApiOperation({ summary: "Back to the code's expression" })
  @ApiOkResponse({ type: ScheduleBody, example: SCHEDULE_EXAMPLE })
  @ApiUnknown(UNKNOWN)
  @Contended()
  clearOverride(
    @AdminParam('code', CODE) code: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
  ): Promise<ScheduleView> {
    return this.admin.clearOverride(code, actor, reason);
  }

  @Post(':code/run_now')
  @Needs('operate')
  @HttpCode(200)
  @ApiOperation({ summary: 'One extra run beside the slots' })
  @ApiOkResponse({ type: RunNowBody, example: RUN_NOW_EXAMPLE })
  @ApiUnknown('No live pod declares a schedule of this code')
  @ApiLost(
    'It is one from data, and this pod does not know its target: ask one of the pods that are named',
    'other_pod',
  )
  runNow(
    @AdminParam('code', CODE) code: string,
    @AdminBody(ReasonDto) { reason }: ReasonDto,
    @AdminActor() actor: string,
  ): Promise<RunNowBody> {
    return this.admin.runNow(code, actor, reason);
  }

  @Get(':code/preview')
  @ApiOperation({ summary: 'The next slots' })
  @ApiOkResponse({ type: PreviewBody, example: PREVIEW_EXAMPLE })
  @ApiUnknown(UNKNOWN)
  preview(
    @AdminParam('code', CODE) code: string,
    @AdminQuery(PreviewQuery) { count }: PreviewQuery,
  ): Promise<PreviewBody> {
    return this.admin.preview(code, count);
  }
}

/** The code where a page of this target ended. */
function codeIn(cursor: string, target: string): string {
  const code = Buffer.from(cursor, 'base64url').toString();
  if (!code.startsWith(`${target}/`)) throw invalidCursor();
  return code;
}
