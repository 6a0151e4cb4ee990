/** What the bulk routes take and give. */
import { ApiProperty, ApiPropertyOptional, OmitType, PickType } from '@nestjs/swagger';
import { Type } from 'class-transformer';
import { ArrayMaxSize, ArrayNotEmpty, IsArray, IsBoolean, IsIn, IsInt, IsObject } from 'class-validator';
import { IsOptional, Matches, Max, Min, ValidateNested } from 'class-validator';
import { IsPlainText, IsTime } from '../http/field_validators.js';
import { MAX_CURSOR_CHARS } from '../http/paging.dto.js';
import { ReasonDto } from '../http/reason.dto.js';
import { DEATH_CLASSES, type DeathClass } from '../../jobs/policy/deaths.js';
import { LAST_ERROR_CHARS } from '../../jobs/policy/failure_text.js';
import { JOB_ID } from './jobs.dto.js';
import { CountDto } from './counts.dto.js';

/** Ids of one call. */
const MAX_IDS = 1_000;

export class BulkFilterDto {
  @ApiPropertyOptional({ enum: ['DEAD'], description: 'Bulk actions touch DEAD jobs only', example: 'DEAD' })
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
      'How the last run ended. A retry takes only `answered` and `rejected` where neither this nor `ids` is given',
    example: 'answered',
  })
  @IsOptional()
  @IsIn(DEATH_CLASSES)
  class?: DeathClass;

  @ApiPropertyOptional({
    type: String,
    maxLength: LAST_ERROR_CHARS,
    description: 'A `last_error`; its numbers and ids may differ',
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

  @ApiPropertyOptional({ type: Date, description: 'Went DEAD at or after', example: '2026-01-31T08:00:00Z' })
  @IsOptional()
  @IsTime()
  from?: Date;

  @ApiPropertyOptional({ type: Date, description: 'Went DEAD before', example: '2026-01-31T09:00:00Z' })
  @IsOptional()
  @IsTime()
  to?: Date;
}

export class BulkDto extends ReasonDto {
  @ApiProperty({ type: BulkFilterDto, description: 'Names at least one of target, code, key and ids' })
  @IsObject()
  @ValidateNested()
  @Type(() => BulkFilterDto)
  filter: BulkFilterDto;

  @ApiPropertyOptional({
    type: 'integer',
    minimum: 1,
    description: 'Most jobs to change; default: `admin.bulk_limit`',
    example: 500,
  })
  @IsOptional()
  @IsInt()
  @Min(1)
  @Max(1_000_000)
  limit?: number;

  @ApiPropertyOptional({ type: Boolean, description: 'Counts and changes nothing', example: true })
  @IsOptional()
  @IsBoolean()
  dry_run?: boolean;

  @ApiPropertyOptional({
    type: String,
    description: 'The `next_cursor` of the call before, with the same filter: this one goes on there',
    example: 'ZfHA_-5l8cD_7mXxAAABm_ZYSAA',
  })
  @IsOptional()
  @IsPlainText(MAX_CURSOR_CHARS)
  cursor?: string;
}

export class BulkCancelFilterDto extends PickType(BulkFilterDto, ['target', 'code', 'key', 'ids'] as const) {
  @ApiPropertyOptional({ type: Date, description: 'Waits since before this time', example: '2026-01-31T09:00:00Z' })
  @IsOptional()
  @IsTime()
  to?: Date;
}

export class BulkCancelDto extends OmitType(BulkDto, ['filter'] as const) {
  @ApiProperty({ type: BulkCancelFilterDto, description: 'Names a target or ids' })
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
    description: 'So many come due in a second. Default: all at once',
    example: 20,
  })
  @IsOptional()
  @IsInt()
  @Min(1)
  @Max(10_000)
  rate_per_s?: number;

  @ApiPropertyOptional({
    type: Date,
    description: 'With `rate_per_s`: not before. The `until` of the call before keeps the pace over several calls',
    example: '2026-01-31T08:00:00Z',
  })
  @IsOptional()
  @IsTime()
  start_at?: Date;
}

export class BulkAnswerDto {
  @ApiProperty({ type: 'integer', example: 500 })
  changed: number;

  @ApiProperty({ type: 'integer', description: 'Jobs that match now: call again until none are left', example: 1200 })
  remaining: number;

  @ApiProperty({ type: Boolean, description: 'There are more than `remaining`', example: false })
  remaining_at_least: boolean;

  @ApiPropertyOptional({
    type: CountDto,
    description:
      'Of a retry: jobs that match too, but may have arrived, so that a retry may double them. Name their `class` or `ids`',
  })
  left_out?: CountDto;

  @ApiPropertyOptional({
    type: CountDto,
    description: 'Of a retry: jobs that match too, but whose `start_before` is over. They can only be removed',
  })
  too_late?: CountDto;

  @ApiPropertyOptional({
    type: CountDto,
    description:
      'Of a paced retry: jobs that match too, but whose `start_before` would be over when their turn comes. A faster one brings them back',
  })
  too_slow?: CountDto;

  @ApiPropertyOptional({ type: Date, description: 'Of a paced retry: when the last of them comes due' })
  until?: Date;

  @ApiPropertyOptional({
    type: String,
    description: 'For `/audit/:id/outcome`; where something was changed',
    example: JOB_ID,
  })
  action_id?: string;

  @ApiPropertyOptional({
    type: String,
    description: 'Where jobs remain: the `cursor` of the next call, which then does not begin at the front',
  })
  next_cursor?: string;

  @ApiProperty({ type: Boolean, example: false })
  dry_run: boolean;
}

export class BulkCancelAnswerDto extends OmitType(BulkAnswerDto, [
  'left_out',
  'too_late',
  'too_slow',
  'until',
] as const) {
  @ApiProperty({ type: 'integer', description: 'Were being sent at that moment, and left alone', example: 1 })
  in_flight: number;

  @ApiPropertyOptional({ type: [String], description: 'The first 100 of them', example: [JOB_ID] })
  in_flight_ids?: string[];
}
