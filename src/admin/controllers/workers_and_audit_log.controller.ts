/** Admin routes for the engine's own state: `/partitions`, `/pods` and `/audit`. */
import { Get, HttpCode, Inject, Post } from '@nestjs/common';
import { ApiOkResponse, ApiOperation } from '@nestjs/swagger';
import type { Types } from 'mongoose';
import type * as Api from '../contract/index.js';
import { AdminActor } from '../http/request_actor.js';
import { AdminApi, ApiConflict, ApiNotFound } from '../http/admin_api.decorator.js';
import { AdminBody, AdminParam, AdminQuery } from '../http/request_validation.js';
import { ListOf, singlePage } from '../http/list_response.dto.js';
import { RequiresRole } from '../http/role_based_access.js';
import * as dto from '../dto/workers_and_audit_log.dto.js';
import { EngineState } from '../services/status/workers_and_audit_log.service.js';
import { ActionResults } from '../services/jobs/job_states_after_action.service.js';

@AdminApi({ path: 'partitions', tag: 'engine' })
export class PartitionsController {
  constructor(@Inject(EngineState) private readonly state: EngineState) {}

  @Get()
  @ApiOperation({ summary: 'List the fast-lane partitions with their owner, lease and in-flight jobs' })
  @ApiOkResponse({ type: ListOf(dto.PartitionDto), example: singlePage([dto.PARTITION_EXAMPLE]) })
  async list(): Promise<Api.List<Api.PartitionState<Date>>> {
    return singlePage(await this.state.partitions());
  }
}

@AdminApi({ path: 'pods', tag: 'engine' })
export class PodsController {
  constructor(@Inject(EngineState) private readonly state: EngineState) {}

  @Get()
  @ApiOperation({ summary: 'List the worker pods, most recent heartbeat first' })
  @ApiOkResponse({ type: ListOf(dto.PodDto), example: singlePage([dto.POD_EXAMPLE]) })
  async list(): Promise<Api.List<Api.PodState<Date>>> {
    return singlePage(await this.state.pods());
  }

  @Post(':pod/quiet')
  @HttpCode(200)
  @RequiresRole('operate')
  @ApiOperation({
    summary: 'Drain a pod, or stop draining it. A draining pod finishes its running jobs and takes no new ones',
  })
  @ApiOkResponse({ type: dto.PodDto, example: dto.POD_EXAMPLE })
  @ApiNotFound('No pod has this id')
  @ApiConflict('A concurrent request is changing the pod')
  async quiet(
    @AdminParam('pod', { example: dto.POD_EXAMPLE.pod }) pod: string,
    @AdminBody(dto.QuietBody) { quiet, reason }: dto.QuietBody,
    @AdminActor() actor: string,
  ): Promise<Api.PodState<Date>> {
    return this.state.setDraining({ pod, quiet, actor, reason });
  }
}

@AdminApi({ path: 'audit', tag: 'engine' })
export class AuditController {
  constructor(
    @Inject(EngineState) private readonly state: EngineState,
    @Inject(ActionResults) private readonly actionResults: ActionResults,
  ) {}

  @Get()
  @ApiOperation({ summary: 'List the audit log of admin actions, newest first' })
  @ApiOkResponse({ type: ListOf(dto.AuditRowDto), example: singlePage([dto.AUDIT_EXAMPLE]) })
  async list(
    @AdminQuery(dto.AuditQueryDto) query: dto.AuditQueryDto,
  ): Promise<Api.List<Api.AuditEntry<Date, Types.ObjectId>>> {
    return this.state.listAuditEntries(query);
  }

  @Get(':id/outcome')
  @ApiOperation({ summary: 'Count the jobs of an admin action, such as a bulk retry, by their current state' })
  @ApiOkResponse({
    type: dto.OutcomeDto,
    example: { waiting: 3, running: 0, dead: 1, done: 34, removed: 0, gone: 0, at_least: false },
  })
  @ApiNotFound('No audit entry has this id')
  async outcome(
    @AdminParam('id', { pattern: /^[0-9a-f]{24}$/i, example: dto.AUDIT_EXAMPLE._id }) id: string,
  ): Promise<Api.ActionOutcome> {
    return this.actionResults.read(id);
  }
}
