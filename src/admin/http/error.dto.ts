/** The one body that every refused admin request is answered with: `{statusCode, code, message[]}`. */
import { ApiProperty } from '@nestjs/swagger';

export class AdminErrorBody {
  @ApiProperty({ type: 'integer', example: 409 })
  statusCode: number;

  @ApiProperty({ type: String, description: 'Stable, for programs', example: 'invalid_status' })
  code: string;

  @ApiProperty({ type: [String], description: 'For people', example: ['the job is PENDING, expected DEAD'] })
  message: string[];
}
