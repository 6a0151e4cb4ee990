/**
 * Read-only admin routes that summarize or search jobs. Register these controllers before `JobsController`. Otherwise
 * its route `/jobs/:id` would match paths such as `/jobs/stats`.
 */
import { Get, Inject } from '@nestjs/common';
import { ApiOkResponse, ApiOperation } from '@nestjs/swagger';
import type { Types } from 'mongoose';
import type * as Api from '../contract/index.js';
import { AdminApi } from '../http/admin_api.decorator.js';
import { AdminQuery } from '../http/request_validation.js';
import { ListOf, singlePage } from '../http/list_response.dto.js';
import { TargetPagingDto } from '../http/pagination_params.dto.js';
import { BlockedKeys } from '../services/jobs/blocked_keys.service.js';
import { DeadGroups } from '../services/jobs/dead_job_groups.service.js';
import * as dto from '../dto/job_summaries_and_search.dto.js';
import { HISTORY_EXAMPLE, HistoryDto, HistoryQueryDto } from '../dto/job_statistics.dto.js';
import { HistoryReader } from '../services/status/job_statistics.service.js';
import { RunningJobs } from '../services/jobs/running_jobs.service.js';
import { JobSearch } from '../services/jobs/search.service.js';
import { Cached } from './response_cache.js';
import { STATS_EXAMPLE, StatsDto } from '../dto/targets.dto.js';
import { TargetStates } from '../services/status/list_and_pause_targets.service.js';
import { WaitReasons } from '../services/jobs/wait_reasons.service.js';

@AdminApi({ path: 'jobs', tag: 'jobs' })
export class JobsOverviewController {
  constructor(
    @Inject(TargetStates) private readonly targets: TargetStates,
    @Inject(BlockedKeys) private readonly keys: BlockedKeys,
    @Inject(WaitReasons) private readonly reasons: WaitReasons,
    @Inject(DeadGroups) private readonly groups: DeadGroups,
    @Inject(RunningJobs) private readonly running: RunningJobs,
  ) {}

  @Get('stats')
  @Cached()
  @ApiOperation({ summary: 'Count jobs by status and target. `at_least` is set on a count that reached its limit' })
  @ApiOkResponse({ type: StatsDto, example: STATS_EXAMPLE })
  async stats(): Promise<Api.Stats<Date>> {
    return this.targets.stats();
  }

  @Get('wait_reasons')
  @Cached()
  @ApiOperation({ summary: 'Count waiting jobs by the reason why they wait' })
  @ApiOkResponse({ type: dto.WaitReasonsDto, example: dto.WAIT_REASONS_EXAMPLE })
  async waiting(@AdminQuery(dto.OneTargetDto) { target }: dto.OneTargetDto): Promise<Api.WaitReasons<Date>> {
    return this.reasons.count(target);
  }

  @Get('blocked')
  @Cached()
  @ApiOperation({ summary: 'List the ordering keys that are blocked because their first job is delayed or dead' })
  @ApiOkResponse({ type: ListOf(dto.BlockedKeyDto), example: singlePage([dto.BLOCKED_EXAMPLE]) })
  async blocked(
    @AdminQuery(TargetPagingDto) query: TargetPagingDto,
  ): Promise<Api.List<Api.BlockedKey<Date, Types.ObjectId>>> {
    return this.keys.list(query);
  }

  @Get('dead/groups')
  @Cached()
  @ApiOperation({ summary: 'List dead jobs, grouped by target, code, failure class and error' })
  @ApiOkResponse({ type: ListOf(dto.DeadGroupDto), example: singlePage([dto.DEAD_GROUP_EXAMPLE]) })
  async dead(@AdminQuery(TargetPagingDto) query: TargetPagingDto): Promise<Api.List<Api.DeadGroup<Date>>> {
    return this.groups.list(query);
  }

  @Get('running')
  @Cached()
  @ApiOperation({ summary: 'List the running jobs of both lanes, longest-running first' })
  @ApiOkResponse({ type: ListOf(dto.RunningJobDto), example: singlePage([dto.RUNNING_EXAMPLE]) })
  async runs(
    @AdminQuery(dto.RunningQueryDto) query: dto.RunningQueryDto,
  ): Promise<Api.List<Api.RunningJob<Date, Types.ObjectId>>> {
    return this.running.list(query);
  }
}

@AdminApi({ path: 'search', tag: 'jobs' })
export class SearchController {
  constructor(@Inject(JobSearch) private readonly search: JobSearch) {}

  @Get()
  @ApiOperation({ summary: 'Find jobs by id, key, dedupe key, trace id or code' })
  @ApiOkResponse({ type: dto.FoundDto, example: dto.FOUND_EXAMPLE })
  async find(@AdminQuery(dto.SearchDto) { q }: dto.SearchDto): Promise<Api.SearchResult<Date, Types.ObjectId>> {
    return this.search.find(q);
  }
}

@AdminApi({ path: 'stats', tag: 'jobs' })
export class HistoryController {
  constructor(@Inject(HistoryReader) private readonly historyReader: HistoryReader) {}

  @Get('history')
  @ApiOperation({
    summary: 'Get time series of enqueued, succeeded, failed and dead jobs, with histograms of run and wait times',
  })
  @ApiOkResponse({ type: HistoryDto, example: HISTORY_EXAMPLE })
  async history(@AdminQuery(HistoryQueryDto) query: HistoryQueryDto): Promise<Api.History<Date>> {
    return this.historyReader.history(query);
  }
}
