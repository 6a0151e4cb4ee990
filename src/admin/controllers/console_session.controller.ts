/**
 * Admin routes that every console session uses: `/me` (the caller and their role), `/overview` (current issues) and
 * `/events` (the change feed).
 */
import { Get, Inject, Sse } from '@nestjs/common';
import { ApiOkResponse, ApiOperation, ApiProduces, ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import type { Observable } from 'rxjs';
import type * as Api from '../contract/index.js';
import { AdminActor } from '../http/request_actor.js';
import { AdminApi } from '../http/admin_api.decorator.js';
import { ADMIN_ROLES, AdminRoleOf, type AdminRole } from '../http/role_based_access.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { JOB_ID } from '../dto/jobs.dto.js';
import { OVERVIEW_EXAMPLE, OverviewDto } from '../dto/overview.dto.js';
import { OverviewReader } from '../services/status/overview.service.js';
import { ChangeFeed, type ChangeFeedEvent } from '../services/status/change_feed.service.js';
import { Cached } from './response_cache.js';

const TIME = '2026-01-31T08:00:00.000Z';

export class MeDto implements Api.Me<Date> {
  @ApiProperty({ type: String, description: "The caller's name in the audit log", example: 'ada' })
  actor: string;

  @ApiProperty({
    enum: ADMIN_ROLES,
    description: 'Each role includes the permissions of the previous roles',
    example: 'operate',
  })
  role: AdminRole;

  @ApiProperty({ type: Date, description: 'Current time of the database' })
  at: Date;
}

export class PulseDto implements Api.ChangeNotification<Date> {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiPropertyOptional({ type: String, description: 'Changes when a job is enqueued', example: JOB_ID })
  jobs?: string;

  @ApiPropertyOptional({ type: String, description: 'Changes when a job becomes DEAD', example: TIME })
  dead?: string;

  @ApiPropertyOptional({
    type: String,
    description: 'Changes after an admin action, or when a target is paused or resumed',
    example: JOB_ID,
  })
  changes?: string;
}

@AdminApi({ path: 'me', tag: 'session' })
export class MeController {
  constructor(@Inject(CLOCK) private readonly clock: Clock) {}

  @Get()
  @ApiOperation({ summary: "Get the caller's name and role" })
  @ApiOkResponse({ type: MeDto, example: { actor: 'ada', role: 'operate', at: TIME } })
  me(@AdminActor() actor: string, @AdminRoleOf() role: AdminRole): Api.Me<Date> {
    return { actor, role, at: this.clock.now() };
  }
}

@AdminApi({ path: 'overview', tag: 'session' })
export class OverviewController {
  constructor(@Inject(OverviewReader) private readonly overview: OverviewReader) {}

  @Get()
  // With these cache lifetimes, an open console costs about one database command per second.
  @Cached({ fresh_ms: 5_000, idle_ms: 15_000 })
  @ApiOperation({ summary: 'Get the current issues and a summary of targets, pods and partitions' })
  @ApiOkResponse({ type: OverviewDto, example: OVERVIEW_EXAMPLE })
  async now(): Promise<Api.Overview<Date>> {
    return this.overview.read();
  }
}

@AdminApi({ path: 'events', tag: 'session' })
export class EventsController {
  constructor(@Inject(ChangeFeed) private readonly changeFeed: ChangeFeed) {}

  @Sse()
  @ApiOperation({ summary: 'Stream change notifications as server-sent `pulse` events, at most one per second' })
  @ApiProduces('text/event-stream')
  @ApiOkResponse({ type: PulseDto, example: { at: TIME, jobs: JOB_ID, dead: TIME, changes: JOB_ID } })
  events(): Observable<ChangeFeedEvent> {
    return this.changeFeed.watch();
  }
}
