/** Schemas for the `reason` field of a request body. Every admin action accepts a reason for the audit log. */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import { IsOptional } from 'class-validator';
import { IsPlainText } from './field_validators.js';

const MAX_REASON_CHARS = 1_000;

export class ReasonDto {
  @ApiPropertyOptional({ type: String, maxLength: MAX_REASON_CHARS, example: 'the customer withdrew the order' })
  @IsOptional()
  @IsPlainText(MAX_REASON_CHARS)
  reason?: string;
}

export class RequiredReasonDto {
  @ApiProperty({ type: String, minLength: 1, maxLength: MAX_REASON_CHARS, example: 'broker maintenance until 18:00' })
  @IsPlainText(MAX_REASON_CHARS)
  reason: string;
}
