/** `/me`: who asks, and what they may do. `/overview`: does anything need them? `/events`: tells when to look again. */
import { Get, Inject, Sse } from '@nestjs/common';
import { ApiOkResponse, ApiOperation, ApiProduces, ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import type { Observable } from 'rxjs';
import { AdminActor } from '../http/actor.js';
import { AdminApi } from '../http/admin_api.decorator.js';
import { ADMIN_ROLES, AdminRoleOf, type AdminRole } from '../http/role.js';
import { CLOCK, type Clock } from '../../common/ports/clock.js';
import { JOB_ID } from '../dto/jobs.dto.js';
import { OVERVIEW_EXAMPLE, OverviewDto } from '../dto/overview.dto.js';
import { OverviewReader, type Overview } from '../services/status/overview.service.js';
import { Pulse, type PulseEvent } from '../services/status/change_feed.service.js';
import { Shared } from './response_cache.js';

const TIME = '2026-01-31T08:00:00.000Z';

class MeDto {
  @ApiProperty({ type: String, description: 'As the audit names them', example: 'ada' })
  actor: string;

  @ApiProperty({ enum: ADMIN_ROLES, description: 'Each includes those before it', example: 'operate' })
  role: AdminRole;

  @ApiProperty({ type: Date, description: "The database's time" })
  at: Date;
}

class PulseDto {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiPropertyOptional({ type: String, description: 'Changes when a job is enqueued', example: JOB_ID })
  jobs?: string;

  @ApiPropertyOptional({ type: String, description: 'Changes when a job goes DEAD', example: TIME })
  dead?: string;

  @ApiPropertyOptional({ type: String, description: 'Changes when an admin acts, or a target rests', example: JOB_ID })
  changes?: string;
}

@AdminApi({ path: 'me', tag: 'session' })
export class MeController {
  constructor(@Inject(CLOCK) private readonly clock: Clock) {}

  @Get()
  @ApiOperation({ summary: 'Who asks, and what they may do' })
  @ApiOkResponse({ type: MeDto, example: { actor: 'ada', role: 'operate', at: TIME } })
  me(@AdminActor() actor: string, @AdminRoleOf() role: AdminRole): MeDto {
    return { actor, role, at: this.clock.now() };
  }
}

@AdminApi({ path: 'overview', tag: 'session' })
export class OverviewController {
  constructor(@Inject(OverviewReader) private readonly overview: OverviewReader) {}

  @Get()
  // A page that is open all day costs about a command a second.
  @Shared({ fresh_ms: 5_000, calm_ms: 15_000 })
  @ApiOperation({ summary: 'What needs a person, what the engine deals with, and how targets and pods are' })
  @ApiOkResponse({ type: OverviewDto, example: OVERVIEW_EXAMPLE })
  async now(): Promise<Overview> {
    return this.overview.read();
  }
}

@AdminApi({ path: 'events', tag: 'session' })
export class EventsController {
  constructor(@Inject(Pulse) private readonly pulse: Pulse) {}

  @Sse()
  @ApiOperation({ summary: 'Server-sent events `pulse`: something has changed. At most one a second' })
  @ApiProduces('text/event-stream')
  @ApiOkResponse({ type: PulseDto, example: { at: TIME, jobs: JOB_ID, dead: TIME, changes: JOB_ID } })
  events(): Observable<PulseEvent> {
    return this.pulse.watch();
  }
}
