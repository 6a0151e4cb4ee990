/** The pagination parameters of admin lists. */
import { ApiPropertyOptional } from '@nestjs/swagger';
import { IsOptional } from 'class-validator';
import { adminError } from './admin_error.js';
import { IsPlainText, IsWholeNumber, MAX_TEXT_CHARS } from './field_validators.js';

/**
 * The maximum length of a pagination cursor. The longest cursor holds two strings: a target name and an ordering key.
 * One character takes up to 6 bytes in JSON, and 6 bytes take 8 characters in base64.
 */
export const MAX_CURSOR_CHARS = 2 * MAX_TEXT_CHARS * 8 + 100;

export class PagingDto {
  @ApiPropertyOptional({
    type: String,
    description: 'The `next_cursor` of the previous response',
    example: 'ZfHA_-5l8cD_7mXx',
  })
  @IsOptional()
  @IsPlainText(MAX_CURSOR_CHARS)
  cursor?: string;

  @ApiPropertyOptional({ type: 'integer', minimum: 1, maximum: 100, default: 100, example: 20 })
  @IsWholeNumber(1, 100)
  limit: number = 100;
}

export class TargetPagingDto extends PagingDto {
  @ApiPropertyOptional({ type: String, maxLength: 500, example: 'kafka:delivery-orders-retail' })
  @IsOptional()
  @IsPlainText()
  target?: string;
}

export function invalidCursor(): Error {
  return adminError(400, 'invalid_cursor', 'cursor: expected the `next_cursor` of a previous response');
}
