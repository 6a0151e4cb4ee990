/** OpenAPI schemas of the job counts that several admin routes return. */
import { ApiProperty } from '@nestjs/swagger';
import type * as Api from '../contract/index.js';
import { WAIT_REASONS } from '../contract/index.js';

export class CountDto implements Api.Count {
  @ApiProperty({ type: 'integer', example: 12 })
  count: number;

  @ApiProperty({
    type: Boolean,
    description: 'True if `count` is a lower bound, because counting stopped at `admin.count_limit`',
    example: false,
  })
  at_least: boolean;
}

export class StatusCountsDto implements Api.StatusCounts {
  @ApiProperty({ type: CountDto })
  PENDING: CountDto;

  @ApiProperty({ type: CountDto })
  RUNNING: CountDto;

  @ApiProperty({ type: CountDto })
  DEAD: CountDto;

  @ApiProperty({ type: CountDto })
  DONE: CountDto;
}

export class ReasonCountsDto implements Api.WaitReasonCounts {
  @ApiProperty({ type: CountDto })
  due: CountDto;

  @ApiProperty({ type: CountDto })
  retry: CountDto;

  @ApiProperty({ type: CountDto })
  scheduled: CountDto;

  @ApiProperty({ type: CountDto })
  rate_limited: CountDto;

  @ApiProperty({ type: CountDto })
  target_paused: CountDto;

  @ApiProperty({ type: CountDto })
  behind_key: CountDto;

  @ApiProperty({ type: CountDto })
  behind_dead: CountDto;

  @ApiProperty({ type: CountDto })
  max_running: CountDto;

  @ApiProperty({ type: CountDto })
  no_owner: CountDto;
}

const NONE = { count: 0, at_least: false };

export const COUNTS_EXAMPLE = {
  PENDING: { count: 12, at_least: false },
  RUNNING: NONE,
  DEAD: { count: 10_000, at_least: true },
  DONE: NONE,
};
export const REASONS_EXAMPLE = {
  ...Object.fromEntries(WAIT_REASONS.map((reason) => [reason, NONE])),
  target_paused: { count: 12, at_least: false },
};
