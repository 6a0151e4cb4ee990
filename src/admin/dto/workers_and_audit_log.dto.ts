/** Request and response schemas of `/partitions`, `/pods` and `/audit`. */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import { IsBoolean, IsOptional } from 'class-validator';
import type * as Api from '../contract/index.js';
import { IsPlainText, IsTime } from '../http/field_validators.js';
import { PagingDto } from '../http/pagination_params.dto.js';
import { ReasonDto } from '../http/audit_reason.dto.js';
import { JobStatus } from '../../jobs/jobs.types.js';
import { JOB_ID } from './jobs.dto.js';

const TIME = '2026-01-31T08:00:00.000Z';
const POD = 'host-1:4242:1b9d6bcd';
const TARGET = 'kafka:delivery-orders-retail';

export class InflightDto implements Api.InflightBatch<Date> {
  @ApiProperty({ type: String, example: 'kafka:delivery-orders-retail' })
  target: string;

  @ApiPropertyOptional({
    enum: ['at_most_once', 'at_least_once'],
    example: 'at_most_once',
    description: "Absent if the legacy engine wrote the in-flight marker. The target's delivery mode applies then",
  })
  mode?: string;

  @ApiProperty({ type: 'integer', description: 'Number of jobs in flight', example: 1 })
  jobs: number;

  @ApiProperty({ type: Date })
  at: Date;
}

export class PartitionDto implements Api.PartitionState<Date> {
  @ApiProperty({ type: 'integer', example: 17 })
  partition: number;

  @ApiProperty({ type: String, nullable: true, description: 'Pod', example: 'host-1:4242:1b9d6bcd' })
  owner: string | null;

  @ApiProperty({ type: Date, nullable: true })
  lease_until: Date | null;

  @ApiProperty({ type: Boolean, description: 'True if a pod holds an unexpired lease', example: true })
  owned: boolean;

  @ApiProperty({ type: [InflightDto] })
  inflight: InflightDto[];
}

export class QuietDto implements Api.Attribution<Date> {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: String, example: 'ada' })
  actor: string;

  @ApiPropertyOptional({ type: String, example: 'taking a heap dump' })
  reason?: string;
}

export class PodDto implements Api.PodState<Date> {
  @ApiProperty({ type: String, example: POD })
  pod: string;

  @ApiProperty({ type: String, example: 'host-1' })
  host: string;

  @ApiProperty({ type: String, description: 'Node.js version', example: 'v20.19.0' })
  node: string;

  @ApiProperty({ type: [String], example: ['fast', 'long'] })
  lanes: string[];

  @ApiProperty({ type: Date })
  started_at: Date;

  @ApiProperty({ type: Date })
  heartbeat_at: Date;

  @ApiPropertyOptional({ type: [String], description: 'Targets registered on the pod', example: ['orders:announce'] })
  targets?: string[];

  @ApiPropertyOptional({
    type: [String],
    description: 'Long-lane targets registered on the pod',
    example: ['reports:build'],
  })
  long_targets?: string[];

  @ApiProperty({ type: Boolean, description: 'True if the pod sent a heartbeat recently', example: true })
  live: boolean;

  @ApiPropertyOptional({ type: QuietDto, description: 'Set while an admin drains the pod' })
  quiet?: QuietDto;
}

export class QuietBody extends ReasonDto {
  @ApiPropertyOptional({
    type: Boolean,
    default: true,
    description: '`true` drains the pod; `false` lets it take new jobs again',
    example: true,
  })
  @IsOptional()
  @IsBoolean()
  quiet: boolean = true;
}

export class AuditedJobDto implements Api.AuditedJob<Date> {
  @ApiProperty({ type: String, example: JOB_ID })
  _id: string;

  @ApiProperty({ type: String, example: 'kafka:delivery-orders-retail' })
  target: string;

  @ApiProperty({ type: String, example: 'delivery_order_changed_retail' })
  code: string;

  @ApiPropertyOptional({ type: String, example: 'DO-0001' })
  key?: string;

  @ApiProperty({ type: String, example: 'delivery_order_changed_retail:DO-0001:3' })
  dedupe_key: string;

  @ApiProperty({ type: 'integer', example: 3 })
  version: number;

  @ApiProperty({ enum: Object.values(JobStatus), enumName: 'JobStatus', example: 'DEAD' })
  status: JobStatus;

  @ApiPropertyOptional({ type: Date })
  start_before?: Date;

  @ApiPropertyOptional({ type: String, maxLength: 500, example: '422: unknown recipient' })
  last_error?: string;
}

export class AuditRowDto implements Api.AuditEntry<Date> {
  @ApiProperty({ type: String, example: JOB_ID })
  _id: string;

  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: String, example: 'ada' })
  actor: string;

  @ApiProperty({ type: String, example: 'job.retry' })
  action: string;

  @ApiProperty({
    type: String,
    description: 'Job id, target, schedule or pod. For a bulk action, its filter as JSON',
    example: JOB_ID,
  })
  subject: string;

  @ApiProperty({ type: 'integer', example: 1 })
  count: number;

  @ApiPropertyOptional({ type: String, example: 'the customer withdrew the order' })
  reason?: string;

  @ApiPropertyOptional({
    type: String,
    description: 'The new cron expression of an override',
    example: '0 3 * * MON-FRI',
  })
  detail?: string;

  @ApiPropertyOptional({
    type: [AuditedJobDto],
    description: 'The jobs before the action. For a bulk action, only the first 100',
  })
  jobs?: AuditedJobDto[];
}

export class AuditQueryDto extends PagingDto {
  @ApiPropertyOptional({
    type: String,
    maxLength: 500,
    description: "Searches the newest 1,000 entries by `actor`, by `subject`, or by a job's target, key or id",
    example: 'DO-0001',
  })
  @IsOptional()
  @IsPlainText()
  about?: string;

  @ApiPropertyOptional({ type: String, maxLength: 500, example: 'ada' })
  @IsOptional()
  @IsPlainText()
  actor?: string;

  @ApiPropertyOptional({ type: String, maxLength: 500, example: 'job.skip' })
  @IsOptional()
  @IsPlainText()
  action?: string;

  @ApiPropertyOptional({
    type: String,
    maxLength: 10_000,
    description: 'Job id, target, schedule or pod',
    example: JOB_ID,
  })
  @IsOptional()
  @IsPlainText(10_000)
  subject?: string;

  @ApiPropertyOptional({ type: Date, example: '2026-01-31T08:00:00Z' })
  @IsOptional()
  @IsTime()
  from?: Date;

  @ApiPropertyOptional({ type: Date, example: '2026-01-31T09:00:00Z' })
  @IsOptional()
  @IsTime()
  to?: Date;
}

export class OutcomeDto implements Api.ActionOutcome {
  @ApiProperty({ type: 'integer', example: 3 })
  waiting: number;

  @ApiProperty({ type: 'integer', description: 'Counts long-lane jobs only', example: 0 })
  running: number;

  @ApiProperty({ type: 'integer', example: 1 })
  dead: number;

  @ApiProperty({ type: 'integer', example: 34 })
  done: number;

  @ApiProperty({
    type: 'integer',
    description: 'Jobs that an admin or the application cancelled or skipped',
    example: 0,
  })
  removed: number;

  @ApiProperty({
    type: 'integer',
    description:
      'Jobs that were deleted for an unknown reason: they succeeded, missed their `start_before`, or were removed',
    example: 0,
  })
  gone: number;

  @ApiProperty({
    type: Boolean,
    description: 'True if the action affected more than the 100 jobs that are counted',
    example: false,
  })
  at_least: boolean;
}

export const PARTITION_EXAMPLE = {
  partition: 17,
  owner: POD,
  lease_until: TIME,
  owned: true,
  inflight: [{ target: TARGET, mode: 'at_most_once', jobs: 1, at: TIME }],
};
export const POD_EXAMPLE = {
  pod: POD,
  host: 'host-1',
  node: 'v20.19.0',
  lanes: ['fast', 'long'],
  started_at: TIME,
  heartbeat_at: TIME,
  live: true,
};
export const AUDIT_EXAMPLE = {
  _id: JOB_ID,
  at: TIME,
  actor: 'ada',
  action: 'job.skip',
  subject: JOB_ID,
  count: 1,
  reason: 'the customer withdrew the order',
  jobs: [
    {
      _id: JOB_ID,
      target: TARGET,
      code: 'delivery_order_changed_retail',
      key: 'DO-0001',
      dedupe_key: 'delivery_order_changed_retail:DO-0001:3',
      version: 3,
      status: 'DEAD',
      last_error: '422: unknown recipient',
    },
  ],
};
