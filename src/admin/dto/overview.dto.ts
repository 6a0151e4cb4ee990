/** Response schemas of `/overview`. */
import { ApiProperty, ApiPropertyOptional } from '@nestjs/swagger';
import type * as Api from '../contract/index.js';
import { CountDto } from './job_counts.dto.js';
import { TotalsDto } from './targets.dto.js';

const TIME = '2026-01-31T08:00:00.000Z';
const POD = 'host-1:4242:1b9d6bcd';
const TARGET = 'kafka:delivery-orders-retail';
const KINDS: readonly Api.Issue['kind'][] = [
  'no_pods',
  'unserved',
  'dead_jobs',
  'schedule_failed',
  'unknown_target',
  'schedule_orphaned',
  'target_down',
  'backlog',
  'target_paused',
  'pod_lost',
  'retries',
  'rate_limited',
];

/** An issue on the overview. `kind` determines which of the optional fields are set. */
export class MatterDto {
  @ApiProperty({ enum: KINDS, enumName: 'MatterKind', example: 'dead_jobs' })
  kind: Api.Issue['kind'];

  @ApiPropertyOptional({ type: String, example: TARGET })
  target?: string;

  @ApiPropertyOptional({ type: String, description: 'Code of the schedule', example: 'nightly_report' })
  code?: string;

  @ApiPropertyOptional({ type: String, example: POD })
  pod?: string;

  @ApiPropertyOptional({
    type: 'integer',
    isArray: true,
    description: 'Partitions that have due jobs but no owner',
    example: [17],
  })
  partitions?: number[];

  @ApiPropertyOptional({ type: Date })
  since?: Date;

  @ApiPropertyOptional({ type: CountDto, description: 'Number of dead jobs' })
  count?: CountDto;

  @ApiPropertyOptional({
    type: CountDto,
    description: 'Number of dead jobs that may have been delivered, so a retry could duplicate them',
  })
  may_have_arrived?: CountDto;

  @ApiPropertyOptional({ type: String, description: 'The most frequent error', example: '422: unknown recipient' })
  error?: string;

  @ApiPropertyOptional({ type: CountDto, description: 'Number of dead jobs with that error' })
  error_count?: CountDto;

  @ApiPropertyOptional({ type: CountDto, description: 'Number of waiting jobs' })
  waiting?: CountDto;

  @ApiPropertyOptional({ type: String, example: 'broker maintenance until 18:00' })
  reason?: string;

  @ApiPropertyOptional({ type: String, example: 'ada' })
  actor?: string;

  @ApiPropertyOptional({ type: Date, description: 'When the last admin pause ended' })
  resumed_at?: Date;

  @ApiPropertyOptional({ type: Date })
  next_probe_at?: Date;

  @ApiPropertyOptional({ type: Date })
  oldest_due_at?: Date;

  @ApiPropertyOptional({ type: Date })
  slot?: Date;

  @ApiPropertyOptional({ type: 'integer', description: 'Number of attempts of the failed slot', example: 3 })
  runs?: number;

  @ApiPropertyOptional({ type: Date })
  next_run_at?: Date;
}

export class TargetGlanceDto implements Api.TargetSummary<Date> {
  @ApiProperty({ type: String, example: TARGET })
  name: string;

  @ApiProperty({ enum: ['open', 'paused'], example: 'open' })
  state: 'open' | 'paused';

  @ApiProperty({ type: CountDto })
  waiting: CountDto;

  @ApiProperty({ type: CountDto })
  running: CountDto;

  @ApiProperty({ type: CountDto })
  dead: CountDto;

  @ApiPropertyOptional({ type: Date })
  oldest_due_at?: Date;
}

export class PodGlanceDto implements Api.PodSummary<Date> {
  @ApiProperty({ type: String, example: POD })
  pod: string;

  @ApiProperty({ type: Boolean, example: true })
  live: boolean;

  @ApiProperty({ type: Date })
  heartbeat_at: Date;

  @ApiProperty({ type: 'integer', description: 'Number of partitions that the pod owns', example: 32 })
  partitions: number;

  @ApiProperty({ type: 'integer', description: 'Number of running long-lane jobs', example: 2 })
  running: number;

  @ApiProperty({ type: Boolean, description: 'True while the pod is draining', example: false })
  quiet: boolean;
}

export class PartitionGlanceDto implements Api.PartitionSummary {
  @ApiProperty({ type: 'integer', example: 17 })
  partition: number;

  @ApiProperty({
    type: String,
    nullable: true,
    description: 'The owner, or null if the partition has none',
    example: POD,
  })
  pod: string | null;

  @ApiProperty({ type: 'integer', description: 'Number of jobs in flight', example: 1 })
  sending: number;
}

export class OverviewDto implements Api.Overview<Date> {
  @ApiProperty({ type: Date })
  at: Date;

  @ApiProperty({ type: [MatterDto], description: 'Issues that need attention, most urgent first' })
  needs: Api.Issue<Date>[];

  @ApiProperty({ type: [MatterDto], description: 'Issues that the engine handles automatically' })
  handled: Api.Issue<Date>[];

  @ApiProperty({ type: [TargetGlanceDto] })
  targets: TargetGlanceDto[];

  @ApiProperty({ type: [PodGlanceDto] })
  pods: PodGlanceDto[];

  @ApiProperty({ type: [PartitionGlanceDto] })
  partitions: PartitionGlanceDto[];

  @ApiProperty({ type: TotalsDto })
  last_hour: TotalsDto;
}

const NONE = { count: 0, at_least: false };
const SOME = { count: 38, at_least: false };

export const OVERVIEW_EXAMPLE = {
  at: TIME,
  needs: [
    {
      kind: 'dead_jobs',
      target: TARGET,
      since: TIME,
      count: SOME,
      may_have_arrived: NONE,
      error: '422: unknown recipient',
      error_count: SOME,
    },
  ],
  handled: [{ kind: 'pod_lost', pod: POD, since: TIME }],
  targets: [{ name: TARGET, state: 'open', waiting: NONE, running: NONE, dead: SOME }],
  pods: [{ pod: POD, live: false, heartbeat_at: TIME, partitions: 0, running: 0, quiet: false }],
  partitions: [{ partition: 17, pod: null, sending: 0 }],
  last_hour: { enqueued: 2840, succeeded: 2802, failed: 38, dead: 38 },
};
