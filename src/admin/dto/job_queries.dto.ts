/** What `/jobs/wait_reasons`, `/jobs/blocked`, `/jobs/dead/groups`, `/jobs/running` and `/search` take and give. */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import { IsOptional } from 'class-validator';
import { IsPlainText, IsWholeNumber } from '../http/field_validators.js';
import { DEATH_CLASSES, type DeathClass } from '../../jobs/policy/deaths.js';
import { WAIT_REASONS, type WaitReason } from '../policy/wait_reason.js';
import { CountDto, ReasonCountsDto, REASONS_EXAMPLE } from './counts.dto.js';
import { CancelRequestDto, JOB_EXAMPLE, JOB_ID, JobDto, ProgressDto } from './jobs.dto.js';

const TIME = '2026-01-31T08:00:00.000Z';
const TARGET = 'kafka:delivery-orders-retail';

export class OneTargetDto {
  @ApiPropertyOptional({ type: String, maxLength: 500, example: TARGET })
  @IsOptional()
  @IsPlainText()
  target?: string;
}

export class RunningQueryDto extends OneTargetDto {
  @ApiPropertyOptional({ type: 'integer', minimum: 1, maximum: 1000, default: 100, example: 20 })
  @IsOptional()
  @IsWholeNumber(1, 1_000)
  limit: number = 100;
}

export class WaitReasonsDto {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: ReasonCountsDto })
  reasons: ReasonCountsDto;
}

export class BlockedHeadDto {
  @ApiProperty({ type: String, example: JOB_ID })
  _id: string;

  @ApiProperty({ type: String, example: 'delivery_order_changed_retail' })
  code: string;

  @ApiProperty({ type: 'integer', example: 3 })
  version: number;

  @ApiProperty({ type: 'integer', example: 2 })
  attempts: number;

  @ApiProperty({ type: 'integer', example: 0 })
  crashes: number;
}

export class BlockedKeyDto {
  @ApiProperty({ type: String, example: 'kafka:delivery-orders-retail' })
  target: string;

  @ApiProperty({ type: String, example: 'DO-0001' })
  key: string;

  @ApiProperty({ type: 'integer', example: 17 })
  partition: number;

  @ApiProperty({ type: BlockedHeadDto, description: 'The job that all others of the key wait for' })
  head: BlockedHeadDto;

  @ApiPropertyOptional({
    type: Date,
    description: 'Nothing of the key starts before. Missing: before somebody decides about its DEAD head',
  })
  until?: Date;

  @ApiProperty({
    enum: WAIT_REASONS,
    enumName: 'WaitReason',
    description: 'The head failed, its caller asked for a later start, its rate limit is used up, or it is DEAD',
    example: 'retry',
  })
  reason: WaitReason;

  @ApiPropertyOptional({ type: String, example: '503: try again later' })
  last_error?: string;

  @ApiProperty({ type: CountDto })
  followers: CountDto;
}

export class DeadGroupDto {
  @ApiProperty({ type: String, example: TARGET })
  target: string;

  @ApiProperty({ type: String, example: 'delivery_order_changed_retail' })
  code: string;

  @ApiProperty({ enum: DEATH_CLASSES, enumName: 'DeathClass', example: 'answered' })
  class: DeathClass;

  @ApiProperty({ type: String, description: 'The error without its numbers and ids', example: '#: unknown recipient' })
  error: string;

  @ApiPropertyOptional({ type: String, description: 'What the last of them met', example: '422: unknown recipient' })
  last_error?: string;

  @ApiProperty({ type: CountDto })
  count: CountDto;

  @ApiProperty({ type: Date, description: 'When the first of them went DEAD' })
  first: Date;

  @ApiProperty({ type: Date, description: 'When the last of them went DEAD' })
  last: Date;
}

export class RunningJobDto {
  @ApiProperty({ type: String, example: JOB_ID })
  _id: string;

  @ApiProperty({ type: String, example: 'reports:build' })
  target: string;

  @ApiProperty({ type: String, example: 'monthly_report' })
  code: string;

  @ApiPropertyOptional({ type: String, example: 'C-20114' })
  key?: string;

  @ApiProperty({ type: 'integer', example: 1 })
  version: number;

  @ApiProperty({ enum: ['fast', 'long'], enumName: 'JobLane', example: 'long' })
  lane: 'fast' | 'long';

  @ApiProperty({ type: String, nullable: true, description: 'Null: its pod has gone', example: 'host-1:4242:1b9d6bcd' })
  pod: string | null;

  @ApiProperty({ type: Date })
  since: Date;

  @ApiProperty({ type: 'integer', description: 'Failed runs before this one', example: 0 })
  attempts: number;

  @ApiPropertyOptional({ type: 'integer', description: 'Where the answering pod knows the target', example: 3_600_000 })
  timeout_ms?: number;

  @ApiPropertyOptional({ type: ProgressDto })
  progress?: ProgressDto;

  @ApiPropertyOptional({ type: CancelRequestDto })
  cancel_requested?: CancelRequestDto;
}

export class SearchDto {
  @ApiProperty({
    type: String,
    maxLength: 500,
    description: 'An id, a key, a dedupe key, a trace id or a code',
    example: 'DO-0001',
  })
  @IsPlainText()
  q: string;
}

export const FOUND_BY = ['id', 'key', 'dedupe_key', 'trace_id', 'code'] as const;

export class FoundJobDto extends JobDto {
  @ApiProperty({ enum: FOUND_BY, example: 'key' })
  found_by: (typeof FOUND_BY)[number];
}

export class FoundDto {
  @ApiProperty({ type: [FoundJobDto], description: 'The newest first' })
  data: FoundJobDto[];

  @ApiProperty({ type: Boolean, description: 'There are more of them', example: false })
  more: boolean;

  @ApiPropertyOptional({
    type: 'integer',
    description:
      'Where more jobs wait than are looked at: so many were, the newest. An older one may be missing if it is of the long lane, or asked for by its trace id',
    example: 10_000,
  })
  only_newest?: number;
}

export const WAIT_REASONS_EXAMPLE = { at: TIME, reasons: REASONS_EXAMPLE };
export const BLOCKED_EXAMPLE = {
  target: TARGET,
  key: 'DO-0001',
  partition: 17,
  head: { _id: JOB_ID, code: 'delivery_order_changed_retail', version: 3, attempts: 2, crashes: 0 },
  until: TIME,
  reason: 'retry',
  last_error: '503: try again later',
  followers: { count: 4, at_least: false },
};
export const DEAD_GROUP_EXAMPLE = {
  target: TARGET,
  code: 'delivery_order_changed_retail',
  class: 'answered',
  error: '#: unknown recipient',
  last_error: '422: unknown recipient',
  count: { count: 38, at_least: false },
  first: TIME,
  last: TIME,
};
export const RUNNING_EXAMPLE = {
  _id: JOB_ID,
  target: 'reports:build',
  code: 'monthly_report',
  version: 1,
  lane: 'long',
  pod: 'host-1:4242:1b9d6bcd',
  since: TIME,
  attempts: 0,
  timeout_ms: 3_600_000,
  progress: { percent: 40, note: 'page 4 of 10', at: TIME },
};
export const FOUND_EXAMPLE = { data: [{ ...JOB_EXAMPLE, found_by: 'key' }], more: false };
