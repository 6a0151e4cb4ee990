/** The body of every error response of the admin API. */
import { ApiProperty } from '@nestjs/swagger';
import type * as Api from '../contract/index.js';

export class AdminErrorBody implements Api.ErrorBody {
  @ApiProperty({ type: 'integer', example: 409 })
  statusCode: number;

  @ApiProperty({ type: String, description: 'Stable, machine-readable error code', example: 'invalid_status' })
  code: string;

  @ApiProperty({
    type: [String],
    description: 'Human-readable messages',
    example: ['the job is PENDING, expected DEAD'],
  })
  message: string[];
}
