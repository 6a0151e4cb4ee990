/** Request and response bodies of the notifications API. */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import { Type } from 'class-transformer';
import { IsIn, IsInt, IsISO8601, IsObject, IsString, Length, Matches, Max, Min, ValidateIf } from 'class-validator';
import {
  CHANNELS,
  STATUSES,
  JOB_PRIORITY_BY_NAME,
  type Channel,
  type Priority,
  type Status,
} from './notification.policy.js';

const PRIORITIES = Object.keys(JOB_PRIORITY_BY_NAME);
const WITH_ZONE = /T.*(Z|[+-]\d\d:\d\d)$/;
const ZONE_REQUIRED = { message: '$property must include a time zone, for example 2026-02-01T09:30:00+01:00' };
/** Allows a field to be omitted. Unlike `@IsOptional()`, it still rejects null. */
const Optional = () => ValidateIf((_, value) => value !== undefined);
const YEAR_S = 365 * 86_400;

export class ScheduleDto {
  /** Chosen by the client. Repeating a request with the same key creates no second notification. */
  @ApiProperty({ type: String, minLength: 1, maxLength: 200 })
  @IsString()
  @Length(1, 200)
  idempotencyKey: string;

  @ApiProperty({ type: String, minLength: 1, maxLength: 320, example: 'ada@example.com' })
  @IsString()
  @Length(1, 320)
  recipient: string;

  @ApiProperty({ enum: CHANNELS, enumName: 'Channel' })
  @IsIn(CHANNELS)
  channel: Channel;

  @ApiProperty({ type: Object, example: { subject: 'Hello', text: 'Your order is on its way.' } })
  @IsObject()
  payload: Record<string, unknown>;

  @ApiPropertyOptional({ enum: PRIORITIES, enumName: 'Priority', default: 'NORMAL' })
  @IsIn(PRIORITIES)
  priority: Priority = 'NORMAL';

  @ApiPropertyOptional({ type: String, format: 'date-time', description: 'Cannot be combined with delaySeconds' })
  @Optional()
  @IsISO8601({ strict: true, strictSeparator: true })
  @Matches(WITH_ZONE, ZONE_REQUIRED)
  sendAt?: string;

  @ApiPropertyOptional({ type: 'integer', minimum: 0, maximum: YEAR_S })
  @Optional()
  @IsInt()
  @Min(0)
  @Max(YEAR_S)
  delaySeconds?: number;

  @ApiPropertyOptional({
    type: String,
    format: 'date-time',
    description: 'No delivery attempt starts at or after this time',
  })
  @Optional()
  @IsISO8601({ strict: true, strictSeparator: true })
  @Matches(WITH_ZONE, ZONE_REQUIRED)
  expiresAt?: string;
}

export class ListDto {
  @ApiPropertyOptional({ enum: STATUSES, enumName: 'Status' })
  @Optional()
  @IsIn(STATUSES)
  status?: Status;

  @ApiPropertyOptional({ type: String })
  @Optional()
  @IsString()
  @Length(1, 320)
  recipient?: string;

  @ApiPropertyOptional({ type: 'integer', minimum: 1, maximum: 100, default: 20 })
  @Type(() => Number)
  @IsInt()
  @Min(1)
  @Max(100)
  limit: number = 20;

  @ApiPropertyOptional({ type: String, description: 'The `nextCursor` of the previous page' })
  @Optional()
  @IsString()
  @Length(1, 200)
  cursor?: string;
}

export class RedriveDto {
  @ApiProperty({ type: String, minLength: 1, maxLength: 500, example: 'the provider is back' })
  @IsString()
  @Length(1, 500)
  reason: string;
}

export class BulkRedriveDto extends RedriveDto {
  @ApiPropertyOptional({ enum: ['DEAD_LETTERED', 'FAILED'], default: 'DEAD_LETTERED' })
  @IsIn(['DEAD_LETTERED', 'FAILED'])
  status: 'DEAD_LETTERED' | 'FAILED' = 'DEAD_LETTERED';

  @ApiPropertyOptional({ type: String })
  @Optional()
  @IsString()
  @Length(1, 320)
  recipient?: string;

  @ApiPropertyOptional({ type: 'integer', minimum: 1, maximum: 1_000, default: 100 })
  @IsInt()
  @Min(1)
  @Max(1_000)
  limit: number = 100;

  @ApiPropertyOptional({ type: 'integer', minimum: 1, maximum: 1_000, default: 50 })
  @IsInt()
  @Min(1)
  @Max(1_000)
  perSecond: number = 50;
}

export class EntryDto {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: String, example: 'SENT' })
  event: string;

  @ApiPropertyOptional({ type: String, example: 'provider_timeout' })
  error?: string;

  @ApiPropertyOptional({ type: String })
  by?: string;

  @ApiPropertyOptional({ type: String })
  reason?: string;
}

/** A notification as the API returns it. The payload is never included. */
export class NotificationDto {
  @ApiProperty({ type: String, format: 'uuid' })
  id: string;

  @ApiProperty({ type: String })
  recipient: string;

  @ApiProperty({ enum: CHANNELS, enumName: 'Channel' })
  channel: Channel;

  @ApiProperty({ enum: PRIORITIES, enumName: 'Priority' })
  priority: Priority;

  @ApiProperty({ enum: STATUSES, enumName: 'Status' })
  status: Status;

  @ApiProperty({ type: Date })
  scheduledAt: Date;

  @ApiPropertyOptional({ type: Date, description: 'Set while the notification is waiting' })
  nextAttemptAt?: Date | undefined;

  @ApiProperty({ type: 'integer', description: 'Attempts since creation or the last manual retry' })
  attemptCount: number;

  @ApiPropertyOptional({ type: String, example: 'provider_timeout' })
  lastError?: string | undefined;

  @ApiProperty({ type: 'integer' })
  redriveCount: number;

  @ApiPropertyOptional({
    enum: ['PENDING', 'DELIVERED', 'GIVEN_UP'],
    description: 'Delivery state of the webhook that reports the result',
  })
  webhook?: string | undefined;

  @ApiProperty({ type: Date })
  createdAt: Date;

  @ApiPropertyOptional({ type: Date })
  endedAt?: Date | undefined;

  @ApiProperty({ type: [EntryDto] })
  timeline: EntryDto[];
}

export class PageDto {
  @ApiProperty({ type: [NotificationDto] })
  items: NotificationDto[];

  @ApiPropertyOptional({ type: String, description: 'Omitted on the last page' })
  nextCursor?: string;
}

export class BulkRedriveResultDto {
  @ApiProperty({ type: 'integer' })
  retried: number;

  @ApiProperty({ type: 'integer', description: 'Matching notifications left. Repeat the request until this is 0' })
  remaining: number;
}
