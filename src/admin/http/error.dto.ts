/** The body of every error response of the admin API. */
import { ApiProperty } from '@nestjs/swagger';

export class AdminErrorBody {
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
