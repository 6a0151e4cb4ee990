/** What the routes of targets and `/jobs/stats` take and give. */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import { IsOptional } from 'class-validator';
import { IsTime } from '../http/field_validators.js';
import { RequiredReasonDto } from '../http/reason.dto.js';
import { COUNTS_EXAMPLE, REASONS_EXAMPLE, ReasonCountsDto, StatusCountsDto } from './counts.dto.js';

const TIME = '2026-01-31T08:00:00.000Z';
const TARGET = 'kafka:delivery-orders-retail';

export class TargetCountsDto {
  @ApiProperty({ type: String, example: 'kafka:delivery-orders-retail' })
  name: string;

  @ApiProperty({ type: Boolean, description: 'A live pod knows the target', example: true })
  known: boolean;

  @ApiProperty({ type: StatusCountsDto })
  counts: StatusCountsDto;
}

export class StatsDto {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: StatusCountsDto })
  statuses: StatusCountsDto;

  @ApiProperty({ type: [TargetCountsDto] })
  targets: TargetCountsDto[];
}

export class TotalsDto {
  @ApiProperty({ type: 'integer', example: 2840 })
  enqueued: number;

  @ApiProperty({ type: 'integer', example: 2838 })
  succeeded: number;

  @ApiProperty({ type: 'integer', description: 'Runs that did not succeed', example: 3 })
  failed: number;

  @ApiProperty({ type: 'integer', example: 1 })
  dead: number;
}

export class TargetDto extends TargetCountsDto {
  @ApiPropertyOptional({ enum: ['fast', 'long'], example: 'fast' })
  lane?: string;

  @ApiPropertyOptional({
    enum: ['at_most_once', 'at_least_once'],
    description: 'Where the answering pod knows it',
    example: 'at_most_once',
  })
  delivery_mode?: string;

  @ApiProperty({ enum: ['open', 'paused'], example: 'paused' })
  state: 'open' | 'paused';

  @ApiPropertyOptional({ enum: ['engine', 'admin'], description: 'While it is paused', example: 'admin' })
  paused_by?: 'engine' | 'admin';

  @ApiPropertyOptional({ type: String, example: 'ada' })
  actor?: string;

  @ApiPropertyOptional({ type: String, example: 'broker maintenance until 18:00' })
  reason?: string;

  @ApiPropertyOptional({ type: Date })
  since?: Date;

  @ApiPropertyOptional({ type: Date, description: 'When the last pause of an admin ended' })
  resumed_at?: Date;

  @ApiPropertyOptional({ type: Date, description: 'When the engine asks a target that it has paused again' })
  next_probe_at?: Date;

  @ApiPropertyOptional({ type: Date, description: 'Of the job that has been due for the longest time' })
  oldest_due_at?: Date;

  @ApiProperty({ type: TotalsDto })
  last_hour: TotalsDto;
}

export class ResumeBody extends RequiredReasonDto {
  @ApiPropertyOptional({
    type: Date,
    description: 'The `since` that was read with the target: if it has been paused anew since, it stays so',
  })
  @IsOptional()
  @IsTime()
  since?: Date;
}

export class RateLimitDto {
  @ApiProperty({ type: 'integer', example: 50 })
  limit: number;

  @ApiProperty({ type: 'integer', example: 60_000 })
  window_ms: number;
}

export class TargetSettingsDto {
  @ApiProperty({ type: 'integer', example: 6 })
  max_attempts: number;

  @ApiProperty({
    type: 'integer',
    isArray: true,
    description: 'Waits after the first, second, … failure',
    example: [60_000, 120_000],
  })
  retry_delays_ms: readonly number[];

  @ApiProperty({ type: 'integer', example: 15_000 })
  timeout_ms: number;

  @ApiProperty({ type: 'integer', description: 'Sent at once, per partition (fast lane)', example: 1 })
  max_in_flight: number;

  @ApiPropertyOptional({ type: 'integer', description: 'At once per code, over all pods (long lane)', example: 1 })
  max_running?: number;

  @ApiPropertyOptional({ type: RateLimitDto })
  rate_limit?: RateLimitDto;

  @ApiPropertyOptional({
    type: 'integer',
    description: 'Missing: what succeeded is removed at once',
    example: 86_400_000,
  })
  keep_done_ms?: number;

  @ApiPropertyOptional({ type: 'integer', description: 'Missing: DEAD jobs stay for ever', example: 86_400_000 })
  keep_dead_ms?: number;
}

export class TargetDetailDto extends TargetDto {
  @ApiProperty({ type: [String], description: 'Live pods that run it', example: ['host-1:4242:1b9d6bcd'] })
  pods: string[];

  @ApiPropertyOptional({ type: TargetSettingsDto, description: 'Where the answering pod knows the target' })
  settings?: TargetSettingsDto;

  @ApiProperty({ type: ReasonCountsDto, description: 'Why its jobs wait' })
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
