/** Admin routes that list, pause and resume targets. Clients must percent-encode colons and slashes in target names. */
import { Get, HttpCode, Inject, Post } from '@nestjs/common';
import { ApiOkResponse, ApiOperation } from '@nestjs/swagger';
import type * as Api from '../contract/index.js';
import { AdminActor } from '../http/request_actor.js';
import { AdminApi, ApiConflict, ApiNotFound } from '../http/admin_api.decorator.js';
import { AdminBody, AdminParam } from '../http/request_validation.js';
import { ListOf, singlePage } from '../http/list_response.dto.js';
import { RequiredReasonDto } from '../http/audit_reason.dto.js';
import { RequiresRole } from '../http/role_based_access.js';
import { Cached } from './response_cache.js';
import { ResumeBody, TARGET_DETAIL_EXAMPLE, TARGET_EXAMPLE, TargetDetailDto, TargetDto } from '../dto/targets.dto.js';
import { TargetDetails } from '../services/status/target_detail.service.js';
import { TargetStates } from '../services/status/list_and_pause_targets.service.js';

const NO_SUCH_TARGET = 'No target has this name';
const Name = (): ParameterDecorator => AdminParam('name', { example: TARGET_EXAMPLE.name });

@AdminApi({ path: 'targets', tag: 'targets' })
export class TargetsController {
  constructor(
    @Inject(TargetStates) private readonly targets: TargetStates,
    @Inject(TargetDetails) private readonly details: TargetDetails,
  ) {}

  @Get()
  @Cached()
  @ApiOperation({ summary: 'List targets with their pause state and job counts' })
  @ApiOkResponse({ type: ListOf(TargetDto), example: singlePage([TARGET_EXAMPLE]) })
  async list(): Promise<Api.List<Api.Target<Date>>> {
    return singlePage(await this.targets.list());
  }

  @Get(':name')
  @Cached()
  @ApiOperation({ summary: 'Get a target with its state, settings, pods, wait reasons and totals for the last hour' })
  @ApiOkResponse({ type: TargetDetailDto, example: TARGET_DETAIL_EXAMPLE })
  @ApiNotFound(NO_SUCH_TARGET)
  async detail(@Name() target: string): Promise<Api.TargetDetail<Date>> {
    return this.details.read(target);
  }

  @Post(':name/pause')
  @RequiresRole('operate')
  @HttpCode(200)
  @ApiOperation({ summary: 'Pause a target until it is resumed. Its jobs wait without using attempts' })
  @ApiOkResponse({ type: TargetDto, example: TARGET_EXAMPLE })
  @ApiNotFound(NO_SUCH_TARGET)
  @ApiConflict('An admin has already paused the target')
  async pause(
    @Name() target: string,
    @AdminBody(RequiredReasonDto) { reason }: RequiredReasonDto,
    @AdminActor() actor: string,
  ): Promise<Api.Target<Date>> {
    return this.targets.pause({ target, actor, reason });
  }

  @Post(':name/resume')
  @RequiresRole('operate')
  @HttpCode(200)
  @ApiOperation({ summary: 'Resume a target after an admin pause or an automatic pause' })
  @ApiOkResponse({ type: TargetDto, example: { ...TARGET_EXAMPLE, state: 'open', reason: 'maintenance is over' } })
  @ApiNotFound(NO_SUCH_TARGET)
  @ApiConflict('The target is not paused, or was paused again after `since`. The message says by whom and why')
  async resume(
    @Name() target: string,
    @AdminBody(ResumeBody) { reason, since }: ResumeBody,
    @AdminActor() actor: string,
  ): Promise<Api.Target<Date>> {
    return this.targets.resume({ target, actor, reason, since });
  }
}
