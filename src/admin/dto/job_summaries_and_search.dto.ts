/**
 * Request and response schemas of `/jobs/wait_reasons`, `/jobs/blocked`, `/jobs/dead/groups`, `/jobs/running` and
 * `/search`.
 */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import { IsOptional } from 'class-validator';
import type * as Api from '../contract/index.js';
import { WAIT_REASONS, FOUND_BY } from '../contract/index.js';
import { IsPlainText, IsWholeNumber } from '../http/field_validators.js';
import { DEATH_CLASSES, type DeathClass } from '../../jobs/policy/dead_job_causes.js';
import { CountDto, ReasonCountsDto, REASONS_EXAMPLE } from './job_counts.dto.js';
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

export class WaitReasonsDto implements Api.WaitReasons<Date> {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: ReasonCountsDto })
  reasons: ReasonCountsDto;
}

export class BlockedHeadDto implements Api.BlockedHead {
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

export class BlockedKeyDto implements Api.BlockedKey<Date> {
  @ApiProperty({ type: String, example: 'kafka:delivery-orders-retail' })
  target: string;

  @ApiProperty({ type: String, example: 'DO-0001' })
  key: string;

  @ApiProperty({ type: 'integer', example: 17 })
  partition: number;

  @ApiProperty({ type: BlockedHeadDto, description: 'The first job of the key, which blocks the later ones' })
  head: BlockedHeadDto;

  @ApiPropertyOptional({
    type: Date,
    description:
      'No job of the key starts before this time. Absent if the first job is DEAD: retry or skip it to unblock the key',
  })
  until?: Date;

  @ApiProperty({
    enum: WAIT_REASONS,
    enumName: 'WaitReason',
    description:
      'Why the first job is not running: it awaits a retry, is scheduled for later, is rate limited, or is DEAD',
    example: 'retry',
  })
  reason: Api.WaitReason;

  @ApiPropertyOptional({ type: String, example: '503: try again later' })
  last_error?: string;

  @ApiProperty({ type: CountDto })
  followers: CountDto;
}

export class DeadGroupDto implements Api.DeadGroup<Date> {
  @ApiProperty({ type: String, example: TARGET })
  target: string;

  @ApiProperty({ type: String, example: 'delivery_order_changed_retail' })
  code: string;

  @ApiProperty({ enum: DEATH_CLASSES, enumName: 'DeathClass', example: 'answered' })
  class: DeathClass;

  @ApiProperty({
    type: String,
    description: 'The error message with numbers and ids replaced by `#`',
    example: '#: unknown recipient',
  })
  error: string;

  @ApiPropertyOptional({
    type: String,
    description: 'The error message of the most recent dead job',
    example: '422: unknown recipient',
  })
  last_error?: string;

  @ApiProperty({ type: CountDto })
  count: CountDto;

  @ApiProperty({ type: Date, description: 'When the earliest job in the group became DEAD' })
  first: Date;

  @ApiProperty({ type: Date, description: 'When the latest job in the group became DEAD' })
  last: Date;
}

export class RunningJobDto implements Api.RunningJob<Date> {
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

  @ApiProperty({
    type: String,
    nullable: true,
    description: 'Null if the pod is gone and no other pod has taken over yet',
    example: 'host-1:4242:1b9d6bcd',
  })
  pod: string | null;

  @ApiProperty({ type: Date })
  since: Date;

  @ApiProperty({ type: 'integer', description: 'Failed runs before this one', example: 0 })
  attempts: number;

  @ApiPropertyOptional({
    type: 'integer',
    description: 'Absent if the target is not registered on the responding pod',
    example: 3_600_000,
  })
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

export class FoundJobDto extends JobDto implements Api.FoundJob<Date> {
  @ApiProperty({ enum: FOUND_BY, example: 'key' })
  found_by: (typeof FOUND_BY)[number];
}

export class FoundDto implements Api.SearchResult<Date> {
  @ApiProperty({ type: [FoundJobDto], description: 'Newest first' })
  data: FoundJobDto[];

  @ApiProperty({ type: Boolean, description: 'True if more jobs may match than were returned', example: false })
  more: boolean;

  @ApiPropertyOptional({
    type: 'integer',
    description:
      'Set if only this many of the newest waiting jobs were scanned. An older job may be missed if it is in the long lane, or if you search by trace id',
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
