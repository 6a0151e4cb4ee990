/** Request and response schemas of `/schedules`. */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import { IsOptional, IsString } from 'class-validator';
import type * as Api from '../contract/index.js';
import { IsWholeNumber } from '../http/field_validators.js';
import { ReasonDto } from '../http/audit_reason.dto.js';
import { MissedSlotPolicy, SkipReason } from '../../schedules/run_or_skip_rules.js';

export class CronOverrideBody extends ReasonDto {
  @ApiProperty({ type: String, description: '5 fields, or 6 with seconds first', example: '0 3 * * MON-FRI' })
  @IsString()
  cron_override: string;
}

export class PreviewQuery {
  @ApiPropertyOptional({ type: 'integer', minimum: 1, maximum: 100, default: 10 })
  @IsOptional()
  @IsWholeNumber(1, 100)
  count: number = 10;
}

export class LastRunBody implements Api.LastRun<Date> {
  @ApiProperty({ type: Date })
  started_at: Date;

  @ApiProperty({ type: 'integer', example: 1250 })
  ms: number;

  @ApiProperty({ enum: ['success', 'failure'] })
  result: Api.LastRun['result'];
}

export class SlotRunBody implements Api.SlotRun<Date> {
  @ApiProperty({ type: Date, description: 'The scheduled time, as passed to the handler' })
  slot: Date;

  @ApiProperty({ enum: ['success', 'failure', 'skipped'], description: '`skipped` means that the slot did not run' })
  result: Api.SlotRun['result'];

  @ApiPropertyOptional({ enum: [true], description: 'Set on a manual run, which is not a regular slot' })
  run_now?: true;

  @ApiPropertyOptional({ type: Date })
  started_at?: Date;

  @ApiPropertyOptional({ type: 'integer', description: 'Duration of the last attempt', example: 1250 })
  ms?: number;

  @ApiPropertyOptional({ type: 'integer', description: 'Number of attempts so far', example: 1 })
  attempts?: number;

  @ApiPropertyOptional({ type: String, maxLength: 500, example: 'ENOSPC: no space left on device' })
  error?: string;

  @ApiPropertyOptional({ enum: Object.values(SkipReason) })
  skip_reason?: Api.SkipReason;
}

export class DisabledBody implements Api.Attribution<Date> {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: String, example: 'ada' })
  actor: string;

  @ApiPropertyOptional({ type: String, example: 'the report is not needed in August' })
  reason?: string;
}

export class ScheduleRunsBody implements Api.ScheduleRuns<Date> {
  @ApiProperty({ type: String, example: 'nightly_report' })
  code: string;

  @ApiProperty({ type: [SlotRunBody], description: 'Recent slots, newest first' })
  data: SlotRunBody[];

  @ApiPropertyOptional({ type: Date, description: 'Start of the last successful run' })
  last_success_at?: Date;

  @ApiPropertyOptional({ type: DisabledBody, description: 'Who disabled the schedule, and why' })
  disabled?: DisabledBody;
}

export class ScheduleBody implements Api.Schedule<Date> {
  @ApiProperty({ type: String, example: '65f0c0ffee0c0ffee0c0ffee' })
  _id: string;

  @ApiProperty({ type: String, example: 'nightly_report' })
  code: string;

  @ApiProperty({
    type: String,
    description: 'The target that runs the jobs of this schedule',
    example: 'schedule:nightly_report',
  })
  target: string;

  @ApiPropertyOptional({ type: String, description: 'Dynamic schedules only: the name, unique within the target' })
  name?: string;

  @ApiProperty({ type: String, description: 'The expression set by the application', example: '0 2 * * *' })
  cron: string;

  @ApiProperty({ type: String, example: '+07:00' })
  timezone: string;

  @ApiPropertyOptional({ type: String, description: 'Set by an admin. Takes precedence over `cron`' })
  cron_override?: string;

  @ApiPropertyOptional({
    type: String,
    description: "Time zone of `cron_override`: the schedule's time zone when the override was set",
  })
  override_timezone?: string;

  @ApiProperty({ type: Boolean })
  enabled: boolean;

  @ApiProperty({ enum: Object.values(MissedSlotPolicy) })
  missed_slot_policy: string;

  @ApiPropertyOptional({
    type: 'integer',
    description: 'Declared schedules only: attempts per slot, including the first',
    example: 3,
  })
  retry_count?: number;

  @ApiPropertyOptional({ type: Date })
  next_run_at?: Date;

  @ApiPropertyOptional({ type: Date, description: 'The most recent slot that ran' })
  last_run_at?: Date;

  @ApiPropertyOptional({ type: LastRunBody })
  last_run?: LastRunBody;

  @ApiPropertyOptional({ type: Date, description: 'The most recent slot that was skipped' })
  last_skipped_at?: Date;

  @ApiPropertyOptional({ enum: Object.values(SkipReason) })
  last_skip_reason?: Api.SkipReason;

  @ApiPropertyOptional({ type: Date, description: 'Start of the last successful run' })
  last_success_at?: Date;

  @ApiProperty({ type: [SlotRunBody], description: 'Recent slots, oldest first' })
  runs: SlotRunBody[];

  @ApiProperty({
    type: [Date],
    description: 'Up to 24 slots within the next 24 hours. Empty while the schedule is disabled',
  })
  next_slots: Date[];

  @ApiPropertyOptional({ type: Date, description: 'Start of the current run, if there is one' })
  running_since?: Date;

  @ApiPropertyOptional({ type: DisabledBody, description: 'Who disabled the schedule, and why' })
  disabled?: DisabledBody;

  @ApiProperty({ type: Date })
  created_at: Date;

  @ApiProperty({ type: Date })
  updated_at: Date;

  @ApiProperty({ type: Boolean, description: 'True if no live pod declares the schedule, so it cannot run' })
  orphaned: boolean;

  @ApiPropertyOptional({ type: String, description: 'Set if the next slots cannot be computed' })
  error?: string;
}

export const SCHEDULE_EXAMPLE: ScheduleBody = {
  _id: '65f0c0ffee0c0ffee0c0ffee',
  code: 'nightly_report',
  target: 'schedule:nightly_report',
  cron: '0 2 * * *',
  timezone: '+07:00',
  enabled: true,
  missed_slot_policy: MissedSlotPolicy.runOnce,
  retry_count: 3,
  next_run_at: new Date('2026-01-05T19:00:00Z'),
  last_run_at: new Date('2026-01-04T19:00:00Z'),
  last_run: { started_at: new Date('2026-01-04T19:00:00.214Z'), ms: 1250, result: 'success' },
  last_success_at: new Date('2026-01-04T19:00:00.214Z'),
  runs: [
    {
      slot: new Date('2026-01-04T19:00:00Z'),
      result: 'success',
      started_at: new Date('2026-01-04T19:00:00.214Z'),
      ms: 1250,
      attempts: 1,
    },
  ],
  next_slots: [new Date('2026-01-05T19:00:00Z')],
  created_at: new Date('2026-01-01T00:00:00Z'),
  updated_at: new Date('2026-01-04T19:00:02Z'),
  orphaned: false,
};

export class RunNowBody implements Api.ManualRun<Date> {
  @ApiProperty({ type: String, example: 'nightly_report' })
  code: string;

  @ApiProperty({ type: Date, description: 'Time of the request' })
  slot: Date;

  @ApiProperty({ type: String, description: 'Dedupe key of the enqueued job' })
  dedupe_key: string;
}

export class PreviewBody implements Api.SchedulePreview<Date> {
  @ApiProperty({ type: String, example: 'nightly_report' })
  code: string;

  @ApiProperty({
    type: String,
    description: 'The effective expression: the override, if there is one',
    example: '0 2 * * *',
  })
  cron: string;

  @ApiProperty({ type: String, example: '+07:00' })
  timezone: string;

  @ApiProperty({ type: [Date] })
  slots: Date[];

  @ApiPropertyOptional({
    type: String,
    description: 'Warns about a misleading expression. For example, `0 0 13 * 5` matches every 13th and every Friday',
  })
  note?: string;
}

export const RUN_NOW_EXAMPLE: RunNowBody = {
  code: SCHEDULE_EXAMPLE.code,
  slot: new Date('2026-01-05T08:30:00Z'),
  dedupe_key: 'nightly_report:now:019b8d10-6b40-7000-8297-b5b97e6c311e',
};

export const PREVIEW_EXAMPLE: PreviewBody = {
  code: SCHEDULE_EXAMPLE.code,
  cron: SCHEDULE_EXAMPLE.cron,
  timezone: SCHEDULE_EXAMPLE.timezone,
  slots: [new Date('2026-01-05T19:00:00Z'), new Date('2026-01-06T19:00:00Z')],
};
