/** Request and response schemas of `/stats/history`. */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import { IsIn, IsOptional } from 'class-validator';
import type * as Api from '../contract/index.js';
import { IsPlainText, IsTime } from '../http/field_validators.js';
import { HISTORY_BOUNDS_MS, emptyHistoryCounts } from '../../jobs/policy/job_statistics_counters.js';
import type { HistoryStep } from '../../jobs/store/jobs.schema.js';

const TIME = '2026-01-31T08:00:00.000Z';
const STEPS = ['minute', 'hour'] as const;

export class HistoryQueryDto {
  @ApiPropertyOptional({
    type: String,
    maxLength: 500,
    description: 'Default: the sum of all targets',
    example: 'kafka:delivery-orders-retail',
  })
  @IsOptional()
  @IsPlainText()
  target?: string;

  @ApiPropertyOptional({
    enum: STEPS,
    enumName: 'HistoryStep',
    default: 'minute',
    description: 'Resolution. Minutes are kept for one day, hours for 14 days',
  })
  @IsOptional()
  @IsIn(STEPS)
  step: HistoryStep = 'minute';

  @ApiPropertyOptional({
    type: Date,
    description: 'Default: 6 hours (step `minute`) or 14 days (step `hour`) before `to`',
    example: TIME,
  })
  @IsOptional()
  @IsTime()
  from?: Date;

  @ApiPropertyOptional({ type: Date, description: 'Default: now', example: '2026-01-31T09:00:00Z' })
  @IsOptional()
  @IsTime()
  to?: Date;
}

const BUCKETS = { type: 'integer', isArray: true } as const;

export class HistoryPointDto implements Api.HistoryBin<Date> {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: 'integer', example: 48 })
  enqueued: number;

  @ApiProperty({ type: 'integer', example: 47 })
  succeeded: number;

  @ApiProperty({
    type: 'object',
    additionalProperties: { type: 'integer' },
    description: 'Number of failed runs by failure class',
    example: { answered: 1 },
  })
  failed: Record<string, number>;

  @ApiProperty({ type: 'integer', example: 0 })
  dead: number;

  @ApiProperty({
    ...BUCKETS,
    description: 'Histogram of run durations: one bucket per entry of `bounds_ms`, plus an overflow bucket',
    example: [47, 1],
  })
  run_ms: number[];

  @ApiProperty({ ...BUCKETS, description: 'Histogram of the delay between due time and start', example: [47, 1] })
  wait_ms: number[];
}

export class HistoryDto implements Api.History<Date> {
  @ApiProperty({ enum: STEPS, example: 'minute' })
  step: HistoryStep;

  @ApiProperty({ type: Date })
  from: Date;

  @ApiProperty({ type: Date })
  to: Date;

  @ApiProperty({
    ...BUCKETS,
    description: 'Upper bucket bounds. All histograms share them, so histograms can be summed',
    example: HISTORY_BOUNDS_MS,
  })
  bounds_ms: readonly number[];

  @ApiProperty({ type: [HistoryPointDto], description: 'Intervals without activity are omitted' })
  data: HistoryPointDto[];
}

export const HISTORY_EXAMPLE = {
  step: 'minute',
  from: TIME,
  to: TIME,
  bounds_ms: HISTORY_BOUNDS_MS,
  data: [{ at: TIME, ...emptyHistoryCounts(), enqueued: 48, succeeded: 47, failed: { answered: 1 } }],
};
