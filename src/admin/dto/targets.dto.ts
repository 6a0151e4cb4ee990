/** Request and response schemas of `/targets` and `/jobs/stats`. */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import { IsOptional } from 'class-validator';
import type * as Api from '../contract/index.js';
import { IsTime } from '../http/field_validators.js';
import { RequiredReasonDto } from '../http/audit_reason.dto.js';
import { COUNTS_EXAMPLE, REASONS_EXAMPLE, ReasonCountsDto, StatusCountsDto } from './job_counts.dto.js';

const TIME = '2026-01-31T08:00:00.000Z';
const TARGET = 'kafka:delivery-orders-retail';

export class TargetCountsDto implements Api.TargetCounts {
  @ApiProperty({ type: String, example: 'kafka:delivery-orders-retail' })
  name: string;

  @ApiProperty({ type: Boolean, description: 'True if the target is registered on a live pod', example: true })
  known: boolean;

  @ApiProperty({ type: StatusCountsDto })
  counts: StatusCountsDto;
}

export class StatsDto implements Api.Stats<Date> {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: StatusCountsDto })
  statuses: StatusCountsDto;

  @ApiProperty({ type: [TargetCountsDto] })
  targets: TargetCountsDto[];
}

export class TotalsDto implements Api.Totals {
  @ApiProperty({ type: 'integer', example: 2840 })
  enqueued: number;

  @ApiProperty({ type: 'integer', example: 2838 })
  succeeded: number;

  @ApiProperty({ type: 'integer', description: 'Number of failed runs', example: 3 })
  failed: number;

  @ApiProperty({ type: 'integer', example: 1 })
  dead: number;
}

export class TargetDto extends TargetCountsDto implements Api.Target<Date> {
  @ApiPropertyOptional({ enum: ['fast', 'long'], example: 'fast' })
  lane?: string;

  @ApiPropertyOptional({
    enum: ['at_most_once', 'at_least_once'],
    description: 'Absent if the target is not registered on the responding pod',
    example: 'at_most_once',
  })
  delivery_mode?: string;

  @ApiProperty({ enum: ['open', 'paused'], example: 'paused' })
  state: 'open' | 'paused';

  @ApiPropertyOptional({ enum: ['engine', 'admin'], description: 'Set while the target is paused', example: 'admin' })
  paused_by?: 'engine' | 'admin';

  @ApiPropertyOptional({ type: String, example: 'ada' })
  actor?: string;

  @ApiPropertyOptional({ type: String, example: 'broker maintenance until 18:00' })
  reason?: string;

  @ApiPropertyOptional({ type: Date })
  since?: Date;

  @ApiPropertyOptional({ type: Date, description: 'When the last admin pause ended' })
  resumed_at?: Date;

  @ApiPropertyOptional({ type: Date, description: 'During an automatic pause: when the engine next probes the target' })
  next_probe_at?: Date;

  @ApiPropertyOptional({ type: Date, description: 'Due time of the most overdue job' })
  oldest_due_at?: Date;

  @ApiProperty({ type: TotalsDto })
  last_hour: TotalsDto;
}

export class ResumeBody extends RequiredReasonDto {
  @ApiPropertyOptional({
    type: Date,
    description:
      "The target's `since` as you last read it. The request is rejected if the target has been paused again since then",
  })
  @IsOptional()
  @IsTime()
  since?: Date;
}

export class RateLimitDto implements Api.RateLimit {
  @ApiProperty({ type: 'integer', example: 50 })
  limit: number;

  @ApiProperty({ type: 'integer', example: 60_000 })
  window_ms: number;
}

export class TargetSettingsDto implements Api.TargetSettings {
  @ApiProperty({ type: 'integer', example: 6 })
  max_attempts: number;

  @ApiProperty({
    type: 'integer',
    isArray: true,
    description: 'Backoff after the first failure, the second failure, and so on',
    example: [60_000, 120_000],
  })
  retry_delays_ms: readonly number[];

  @ApiProperty({ type: 'integer', example: 15_000 })
  timeout_ms: number;

  @ApiProperty({
    type: 'integer',
    description: 'Maximum number of concurrent sends per partition (fast lane)',
    example: 1,
  })
  max_in_flight: number;

  @ApiPropertyOptional({
    type: 'integer',
    description: 'Maximum number of concurrent runs per code or key, across all pods (long lane)',
    example: 1,
  })
  max_running?: number;

  @ApiPropertyOptional({ type: RateLimitDto })
  rate_limit?: RateLimitDto;

  @ApiPropertyOptional({
    type: 'integer',
    description: 'How long successful jobs are kept. If absent, they are deleted immediately',
    example: 86_400_000,
  })
  keep_done_ms?: number;

  @ApiPropertyOptional({
    type: 'integer',
    description: 'How long dead jobs are kept. If absent, they do not expire',
    example: 86_400_000,
  })
  keep_dead_ms?: number;
}

export class TargetDetailDto extends TargetDto implements Api.TargetDetail<Date> {
  @ApiProperty({ type: [String], description: 'Live pods that run the target', example: ['host-1:4242:1b9d6bcd'] })
  pods: string[];

  @ApiPropertyOptional({
    type: TargetSettingsDto,
    description: 'Absent if the target is not registered on the responding pod',
  })
  settings?: TargetSettingsDto;

  @ApiProperty({ type: ReasonCountsDto, description: 'Number of waiting jobs by reason' })
  wait_reasons: ReasonCountsDto;
}

export const TARGET_EXAMPLE = {
  name: TARGET,
  known: true,
  lane: 'fast',
  delivery_mode: 'at_most_once',
  state: 'paused',
  paused_by: 'admin',
  actor: 'ada',
  reason: 'broker maintenance until 18:00',
  since: TIME,
  counts: COUNTS_EXAMPLE,
  last_hour: { enqueued: 2840, succeeded: 2838, failed: 3, dead: 1 },
};
export const TARGET_DETAIL_EXAMPLE = {
  ...TARGET_EXAMPLE,
  pods: ['host-1:4242:1b9d6bcd'],
  settings: { max_attempts: 6, retry_delays_ms: [60_000, 120_000], timeout_ms: 15_000, max_in_flight: 1 },
  wait_reasons: REASONS_EXAMPLE,
};
export const STATS_EXAMPLE = {
  at: TIME,
  statuses: COUNTS_EXAMPLE,
  targets: [{ name: TARGET, known: true, counts: COUNTS_EXAMPLE }],
};
