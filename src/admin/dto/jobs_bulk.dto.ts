/** Request and response schemas of `/jobs/bulk`. */
import { ApiProperty, ApiPropertyOptional, OmitType, PickType } from '@nestjs/swagger';
import { Type } from 'class-transformer';
import { ArrayMaxSize, ArrayNotEmpty, IsArray, IsBoolean, IsIn, IsInt, IsObject } from 'class-validator';
import { IsOptional, Matches, Max, Min, ValidateNested } from 'class-validator';
import type * as Api from '../contract/index.js';
import { IsPlainText, IsTime } from '../http/field_validators.js';
import { MAX_CURSOR_CHARS } from '../http/pagination_params.dto.js';
import { ReasonDto } from '../http/audit_reason.dto.js';
import { DEATH_CLASSES, type DeathClass } from '../../jobs/policy/dead_job_causes.js';
import { LAST_ERROR_CHARS } from '../../jobs/policy/stored_error_text.js';
import { JOB_ID } from './jobs.dto.js';
import { CountDto } from './job_counts.dto.js';

/** Maximum number of job ids in one request. */
const MAX_IDS = 1_000;

export class BulkFilterDto implements Api.BulkFilter<Date> {
  @ApiPropertyOptional({
    enum: ['DEAD'],
    description: 'Bulk retry and bulk skip apply only to dead jobs',
    example: 'DEAD',
  })
  @IsOptional()
  @IsIn(['DEAD'])
  status?: 'DEAD';

  @ApiPropertyOptional({ type: String, maxLength: 500, example: 'kafka:delivery-orders-retail' })
  @IsOptional()
  @IsPlainText()
  target?: string;

  @ApiPropertyOptional({ type: String, maxLength: 500, example: 'delivery_order_changed_retail' })
  @IsOptional()
  @IsPlainText()
  code?: string;

  @ApiPropertyOptional({ type: String, maxLength: 500, example: 'DO-0001' })
  @IsOptional()
  @IsPlainText()
  key?: string;

  @ApiPropertyOptional({
    enum: DEATH_CLASSES,
    enumName: 'DeathClass',
    description:
      'Failure class of the last run. Without `class` or `ids`, a retry includes only `answered` and `rejected`',
    example: 'answered',
  })
  @IsOptional()
  @IsIn(DEATH_CLASSES)
  class?: DeathClass;

  @ApiPropertyOptional({
    type: String,
    maxLength: LAST_ERROR_CHARS,
    description: 'Matches `last_error`, ignoring numbers and ids',
    example: '422: unknown recipient',
  })
  @IsOptional()
  @IsPlainText(LAST_ERROR_CHARS)
  error?: string;

  @ApiPropertyOptional({ type: [String], minItems: 1, maxItems: MAX_IDS, example: [JOB_ID] })
  @IsOptional()
  @IsArray()
  @ArrayNotEmpty()
  @ArrayMaxSize(MAX_IDS)
  @Matches(/^[0-9a-f]{24}$/i, { each: true })
  ids?: string[];

  @ApiPropertyOptional({
    type: Date,
    description: 'Only jobs that became DEAD at or after this time',
    example: '2026-01-31T08:00:00Z',
  })
  @IsOptional()
  @IsTime()
  from?: Date;

  @ApiPropertyOptional({
    type: Date,
    description: 'Only jobs that became DEAD before this time',
    example: '2026-01-31T09:00:00Z',
  })
  @IsOptional()
  @IsTime()
  to?: Date;
}

export class BulkDto extends ReasonDto {
  @ApiProperty({ type: BulkFilterDto, description: 'Must contain at least one of `target`, `code`, `key` and `ids`' })
  @IsObject()
  @ValidateNested()
  @Type(() => BulkFilterDto)
  filter: BulkFilterDto;

  @ApiPropertyOptional({
    type: 'integer',
    minimum: 1,
    description: 'Maximum number of jobs to change. Default: `admin.bulk_limit`',
    example: 500,
  })
  @IsOptional()
  @IsInt()
  @Min(1)
  @Max(1_000_000)
  limit?: number;

  @ApiPropertyOptional({ type: Boolean, description: 'Count the matching jobs without changing them', example: true })
  @IsOptional()
  @IsBoolean()
  dry_run?: boolean;

  @ApiPropertyOptional({
    type: String,
    description: 'To continue a previous request, pass its `next_cursor` and the same filter',
    example: 'ZfHA_-5l8cD_7mXxAAABm_ZYSAA',
  })
  @IsOptional()
  @IsPlainText(MAX_CURSOR_CHARS)
  cursor?: string;
}

export class BulkCancelFilterDto extends PickType(BulkFilterDto, ['target', 'code', 'key', 'ids'] as const) {
  @ApiPropertyOptional({
    type: Date,
    description: 'Only jobs that were enqueued, or last retried by an admin, before this time',
    example: '2026-01-31T09:00:00Z',
  })
  @IsOptional()
  @IsTime()
  to?: Date;
}

export class BulkCancelDto extends OmitType(BulkDto, ['filter'] as const) {
  @ApiProperty({ type: BulkCancelFilterDto, description: 'Must contain `target` or `ids`' })
  @IsObject()
  @ValidateNested()
  @Type(() => BulkCancelFilterDto)
  filter: BulkCancelFilterDto;
}

export class BulkRetryDto extends BulkDto {
  @ApiPropertyOptional({
    type: 'integer',
    minimum: 1,
    maximum: 10_000,
    description: 'Number of jobs that become due per second. Default: all at once',
    example: 20,
  })
  @IsOptional()
  @IsInt()
  @Min(1)
  @Max(10_000)
  rate_per_s?: number;

  @ApiPropertyOptional({
    type: Date,
    description:
      'With `rate_per_s`: when the first job becomes due. Pass the previous `until` to keep the rate across requests',
    example: '2026-01-31T08:00:00Z',
  })
  @IsOptional()
  @IsTime()
  start_at?: Date;
}

export class BulkAnswerDto implements Api.DeadJobsBulkResult<Date> {
  @ApiProperty({ type: 'integer', example: 500 })
  changed: number;

  @ApiProperty({
    type: 'integer',
    description: 'Number of jobs that still match. Repeat the request until none remain',
    example: 1200,
  })
  remaining: number;

  @ApiProperty({ type: Boolean, description: 'True if `remaining` is a lower bound', example: false })
  remaining_at_least: boolean;

  @ApiPropertyOptional({
    type: CountDto,
    description:
      'Retry only: matching jobs that were excluded because they may have been delivered. To retry them and risk duplicates, filter by `class` or `ids`',
  })
  left_out?: CountDto;

  @ApiPropertyOptional({
    type: CountDto,
    description: 'Retry only: matching jobs whose `start_before` has passed. They can only be skipped',
  })
  too_late?: CountDto;

  @ApiPropertyOptional({
    type: CountDto,
    description:
      'Retry with `rate_per_s` only: matching jobs that would become due after their `start_before`. Use a higher rate to retry them',
  })
  too_slow?: CountDto;

  @ApiPropertyOptional({
    type: Date,
    description: 'Retry with `rate_per_s` only: when the last retried job becomes due',
  })
  until?: Date;

  @ApiPropertyOptional({
    type: String,
    description: 'The id for `/audit/:id/outcome`. Absent if no job was changed',
    example: JOB_ID,
  })
  action_id?: string;

  @ApiPropertyOptional({
    type: String,
    description: 'If jobs remain, pass this as `cursor` so that the next request does not start from the beginning',
  })
  next_cursor?: string;

  @ApiProperty({ type: Boolean, example: false })
  dry_run: boolean;
}

export class BulkCancelAnswerDto
  extends OmitType(BulkAnswerDto, ['left_out', 'too_late', 'too_slow', 'until'] as const)
  implements Api.BulkCancelResult
{
  @ApiProperty({
    type: 'integer',
    description: 'Number of jobs that were not cancelled because they were in flight or locked',
    example: 1,
  })
  in_flight: number;

  @ApiPropertyOptional({
    type: [String],
    description: 'Ids of the first 100 jobs counted in `in_flight`',
    example: [JOB_ID],
  })
  in_flight_ids?: string[];
}
