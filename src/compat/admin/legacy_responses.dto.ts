/** OpenAPI schemas of the legacy admin responses. They contain the current fields and the deprecated ones. */
import { ApiProperty, ApiPropertyOptional, OmitType } from '@nestjs/swagger';
import { PodDto } from '../../admin/dto/workers_and_audit_log.dto.js';
import { CancelRequestDto, JobDetailDto, JobPageDto } from '../../admin/dto/jobs.dto.js';
import { TargetDto } from '../../admin/dto/targets.dto.js';
import { LastRunBody, ScheduleBody } from '../../admin/dto/schedules.dto.js';

export class WorkerDto extends PodDto {
  @ApiProperty({ type: String, deprecated: true, description: 'The same as `pod`' })
  pod_id: string;

  @ApiProperty({ type: String, deprecated: true, description: 'The same as `node`' })
  version: string;
}

export class LegacyTargetDto extends TargetDto {
  @ApiPropertyOptional({
    enum: ['engine', 'admin'],
    deprecated: true,
    description: 'Who last paused or resumed the target',
  })
  by?: string;
}

class LegacyCancelRequestDto extends CancelRequestDto {
  @ApiProperty({ type: String, deprecated: true, description: 'The same as `actor`' })
  by: string;
}

export class LegacyJobDetailDto extends OmitType(JobDetailDto, ['cancel_requested'] as const) {
  @ApiPropertyOptional({ type: LegacyCancelRequestDto })
  cancel_requested?: LegacyCancelRequestDto;
}

export class LegacyJobDto extends OmitType(LegacyJobDetailDto, ['payload', 'history'] as const) {}

export class LegacyJobPageDto extends OmitType(JobPageDto, ['data'] as const) {
  @ApiProperty({ type: [LegacyJobDto] })
  data: LegacyJobDto[];
}

class LegacyLastRunBody extends LastRunBody {
  @ApiProperty({ type: Date, deprecated: true, description: 'The same as `started_at`' })
  at: Date;
}

export class LegacyScheduleBody extends OmitType(ScheduleBody, ['last_run'] as const) {
  @ApiPropertyOptional({ type: LegacyLastRunBody })
  last_run?: LegacyLastRunBody;
}
