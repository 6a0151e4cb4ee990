/** Request and response schemas of `/jobs` and `/jobs/:id`. */
import { ApiProperty, ApiPropertyOptional, OmitType } from '@nestjs/swagger';
import { IsIn, IsOptional } from 'class-validator';
import type * as Api from '../contract/index.js';
import { WAIT_REASONS } from '../contract/index.js';
import { IsPlainText, IsTime, IsWholeNumber } from '../http/field_validators.js';
import { ListOf } from '../http/list_response.dto.js';
import { PagingDto } from '../http/pagination_params.dto.js';
import { ReasonDto } from '../http/audit_reason.dto.js';
import { JobLane, JobStatus } from '../../jobs/jobs.types.js';
import { DEATH_CLASSES, type DeathClass } from '../../jobs/policy/dead_job_causes.js';
import { LAST_ERROR_CHARS } from '../../jobs/policy/stored_error_text.js';

export const JOB_ID = '65f1c0ffee65f1c0ffee65f1';
const STATUSES = Object.values(JobStatus);

export class JobsQueryDto extends PagingDto {
  @ApiPropertyOptional({ enum: STATUSES, enumName: 'JobStatus', example: 'DEAD' })
  @IsOptional()
  @IsIn(STATUSES)
  status?: JobStatus;

  @ApiPropertyOptional({ type: String, maxLength: 500, example: 'kafka:delivery-orders-retail' })
  @IsOptional()
  @IsPlainText()
  target?: string;

  @ApiPropertyOptional({ type: String, maxLength: 500, example: 'delivery_order_changed_retail' })
  @IsOptional()
  @IsPlainText()
  code?: string;

  @ApiPropertyOptional({ type: String, maxLength: 500, description: 'Ordering key', example: 'DO-0001' })
  @IsOptional()
  @IsPlainText()
  key?: string;

  @ApiPropertyOptional({ enum: Object.values(JobLane), enumName: 'JobLane', example: 'fast' })
  @IsOptional()
  @IsIn(Object.values(JobLane))
  lane?: JobLane;

  @ApiPropertyOptional({
    enum: DEATH_CLASSES,
    enumName: 'DeathClass',
    description: 'Filters dead jobs by the failure class of their last run',
    example: 'answered',
  })
  @IsOptional()
  @IsIn(DEATH_CLASSES)
  class?: DeathClass;

  @ApiPropertyOptional({
    type: String,
    maxLength: LAST_ERROR_CHARS,
    description: 'Filters dead jobs by `last_error`, ignoring numbers and ids',
    example: '422: unknown recipient',
  })
  @IsOptional()
  @IsPlainText(LAST_ERROR_CHARS)
  error?: string;

  @ApiPropertyOptional({
    type: Date,
    description: 'Inclusive lower bound on the `sort` field',
    example: '2026-01-31T08:00:00Z',
  })
  @IsOptional()
  @IsTime()
  from?: Date;

  @ApiPropertyOptional({
    type: Date,
    description: 'Exclusive upper bound on the `sort` field',
    example: '2026-01-31T09:00:00Z',
  })
  @IsOptional()
  @IsTime()
  to?: Date;

  @ApiPropertyOptional({
    enum: ['created_at', 'closed_at'],
    enumName: 'JobSort', // without `enumName`, the OpenAPI document omits the allowed values
    description: 'Sort field, newest first. `closed_at` requires `status=DEAD` and is the default for that status',
    example: 'created_at',
  })
  @IsOptional()
  @IsIn(['created_at', 'closed_at'])
  sort?: 'created_at' | 'closed_at';

  @ApiPropertyOptional({
    type: 'integer',
    minimum: 1,
    maximum: 10_000,
    default: 1,
    description: 'Page number. Cannot be combined with `cursor`',
    example: 1,
  })
  @IsOptional()
  @IsWholeNumber(1, 10_000)
  page?: number;
}

export class RunDto implements Api.Run<Date> {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: String, example: 'host-1:4242:1b9d6bcd' })
  pod: string;

  @ApiProperty({ type: 'integer', example: 120 })
  ms: number;

  @ApiProperty({ type: String, description: 'Failure class of the run', example: 'answered' })
  class: string;

  @ApiPropertyOptional({ type: String, maxLength: 500, example: '422: unknown recipient' })
  error?: string;
}

export class ProgressDto implements Api.Progress<Date> {
  @ApiProperty({ type: Number, minimum: 0, maximum: 100, example: 40 })
  percent: number;

  @ApiPropertyOptional({ type: String, example: 'page 4 of 10' })
  note?: string;

  @ApiProperty({ type: Date })
  at: Date;
}

export class CancelRequestDto implements Api.Attribution<Date> {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: String, example: 'ada' })
  actor: string;

  @ApiProperty({ type: String, example: 'started by mistake' })
  reason: string;
}

export class DeathDto implements Api.Death {
  @ApiProperty({ enum: DEATH_CLASSES, enumName: 'DeathClass', example: 'answered' })
  class: DeathClass;

  @ApiProperty({
    type: String,
    description: 'The error message with numbers and ids replaced by `#`',
    example: '#: unknown recipient',
  })
  error: string;
}

const ANY_JSON = {
  oneOf: [
    { type: 'object', additionalProperties: true },
    { type: 'array', items: {} },
    { type: 'string' },
    { type: 'number' },
    { type: 'boolean' },
  ],
  nullable: true,
};

export class JobDetailDto implements Api.JobDetail<Date> {
  @ApiProperty({ type: String, example: JOB_ID })
  _id: string;

  @ApiProperty({ type: String, example: 'delivery_order_changed_retail' })
  code: string;

  @ApiProperty({ type: String, example: 'kafka:delivery-orders-retail' })
  target: string;

  @ApiProperty({ enum: Object.values(JobLane), enumName: 'JobLane', example: 'fast' })
  lane: JobLane;

  @ApiPropertyOptional({ type: String, example: 'DO-0001' })
  key?: string;

  @ApiProperty({ type: String, example: 'DO-0001' })
  order_key: string;

  @ApiProperty({ type: 'integer', example: 17 })
  partition: number;

  @ApiProperty({ type: 'integer', example: 3 })
  version: number;

  @ApiProperty({
    ...ANY_JSON,
    description: "Any JSON value. The target's `redact` paths are masked",
    example: { delivery_no: 'DO-0001' },
  })
  payload: unknown;

  @ApiProperty({ type: String, example: 'delivery_order_changed_retail:DO-0001:3' })
  dedupe_key: string;

  @ApiPropertyOptional({ type: Boolean, description: 'True if the engine generated the `dedupe_key`', example: true })
  generated_key?: boolean;

  @ApiProperty({ enum: STATUSES, enumName: 'JobStatus', example: 'DEAD' })
  status: JobStatus;

  @ApiPropertyOptional({
    enum: WAIT_REASONS,
    enumName: 'WaitReason',
    description: 'Set only on waiting jobs',
    example: 'retry',
  })
  wait_reason?: Api.WaitReason;

  @ApiProperty({ type: 'integer', example: 6 })
  attempts: number;

  @ApiProperty({ type: 'integer', description: 'Number of runs during which the pod was lost', example: 0 })
  crashes: number;

  @ApiProperty({ enum: [1, 2, 3], example: 2 })
  priority: number;

  @ApiProperty({ type: Date })
  run_at: Date;

  @ApiProperty({ type: Date })
  next_run_at: Date;

  @ApiPropertyOptional({ type: String, maxLength: 2000, example: '422: unknown recipient' })
  last_error?: string;

  @ApiPropertyOptional({
    type: String,
    description: 'The pod that runs the job (long lane)',
    example: 'host-1:4242:1b9d6bcd',
  })
  claimed_by?: string;

  @ApiPropertyOptional({ type: Date })
  lease_until?: Date;

  @ApiPropertyOptional({ type: Date, description: 'When the run started (long lane)' })
  started_at?: Date;

  @ApiPropertyOptional({ type: ProgressDto })
  progress?: ProgressDto;

  @ApiPropertyOptional({ type: CancelRequestDto })
  cancel_requested?: CancelRequestDto;

  @ApiPropertyOptional({ type: Date, description: 'When an admin last retried the dead job' })
  retried_at?: Date;

  @ApiPropertyOptional({
    type: Date,
    description: 'When a run was last interrupted without using an attempt (long lane)',
  })
  interrupted_at?: Date;

  @ApiPropertyOptional({ type: Date, description: 'When the job became DEAD or DONE' })
  closed_at?: Date;

  @ApiPropertyOptional({ type: DeathDto, description: 'Why the job became DEAD' })
  death?: DeathDto;

  @ApiPropertyOptional({
    type: Boolean,
    description: 'True if this dead job blocks later jobs with the same key',
    example: true,
  })
  holds_key?: boolean;

  @ApiPropertyOptional({ type: Date })
  expire_at?: Date;

  @ApiPropertyOptional({ type: String, example: '4bf92f3577b34da6a3ce929d0e0e4736' })
  trace_id?: string;

  @ApiPropertyOptional({ type: String, example: '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01' })
  traceparent?: string;

  @ApiPropertyOptional({ type: 'object', additionalProperties: true, example: { id: 'ada' } })
  actor?: Record<string, unknown>;

  @ApiPropertyOptional({ type: 'object', additionalProperties: { type: 'string' }, example: { event_id: 'e-1' } })
  headers?: Record<string, string>;

  @ApiPropertyOptional({ type: [RunDto], description: 'The most recent failed runs' })
  history?: RunDto[];

  @ApiPropertyOptional({ type: RunDto, description: 'The first failed run' })
  first_failure?: RunDto;

  @ApiPropertyOptional({
    type: 'integer',
    description: 'Absent if the target is not registered on the responding pod',
    example: 6,
  })
  max_attempts?: number;

  @ApiPropertyOptional({
    enum: ['at_most_once', 'at_least_once'],
    description: 'Absent if the target is not registered on the responding pod',
    example: 'at_most_once',
  })
  delivery_mode?: string;

  @ApiPropertyOptional({
    type: 'integer',
    description: 'Absent if the target is not registered on the responding pod',
    example: 15_000,
  })
  timeout_ms?: number;

  @ApiProperty({ type: 'integer', description: 'Size of the stored job in bytes', example: 640 })
  bytes: number;

  @ApiProperty({ type: Date })
  created_at: Date;

  @ApiProperty({ type: Date })
  updated_at: Date;
}

const DETAIL_ONLY_FIELDS = [
  'payload',
  'headers',
  'history',
  'first_failure',
  'max_attempts',
  'delivery_mode',
  'timeout_ms',
] as const;

export class JobDto extends OmitType(JobDetailDto, DETAIL_ONLY_FIELDS) implements Api.Job<Date> {}

export class DeadJobBody extends ReasonDto {
  @ApiPropertyOptional({
    type: Date,
    description:
      "The job's `closed_at` as you last read it. The request is rejected if the job has become DEAD again since then",
  })
  @IsOptional()
  @IsTime()
  closed_at?: Date;
}

export class SkippedDto implements Api.Skipped {
  @ApiProperty({ type: String, example: JOB_ID })
  _id: string;

  @ApiProperty({ enum: [true], example: true })
  skipped: true;
}

export class CancelledDto implements Api.Cancelled {
  @ApiProperty({ type: String, example: JOB_ID })
  _id: string;

  @ApiProperty({ enum: [true], example: true })
  cancelled: true;

  @ApiProperty({ enum: ['deleted', 'cancel_requested'], example: 'deleted' })
  state: 'deleted' | 'cancel_requested';
}

export class JobPageDto extends ListOf(JobDto) implements Api.JobPage<Date> {
  @ApiProperty({ type: 'integer', example: 1 })
  page: number;

  @ApiProperty({ type: 'integer', example: 100 })
  limit: number;
}

const TIME = '2026-01-31T08:00:00.000Z';

export const JOB_EXAMPLE = {
  _id: JOB_ID,
  code: 'delivery_order_changed_retail',
  target: 'kafka:delivery-orders-retail',
  lane: 'fast',
  key: 'DO-0001',
  order_key: 'DO-0001',
  partition: 17,
  version: 3,
  dedupe_key: 'delivery_order_changed_retail:DO-0001:3',
  status: 'DEAD',
  attempts: 6,
  crashes: 0,
  priority: 2,
  bytes: 640,
  run_at: TIME,
  next_run_at: TIME,
  last_error: '422: unknown recipient',
  closed_at: TIME,
  death: { class: 'answered', error: '#: unknown recipient' },
  created_at: TIME,
  updated_at: TIME,
};
