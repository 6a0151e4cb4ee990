/** HTTP routes for notifications. The logic is in `NotificationsService`. */
import { Body, Controller, Delete, Get, HttpCode, Inject, Param, ParseUUIDPipe } from '@nestjs/common';
import { Post, Query, Req, Res, UseGuards } from '@nestjs/common';
import { ApiBadRequestResponse, ApiBearerAuth, ApiBody, ApiConflictResponse } from '@nestjs/swagger';
import { ApiCreatedResponse, ApiExtraModels, ApiNotFoundResponse, ApiOkResponse, ApiTags } from '@nestjs/swagger';
import type { Response } from 'express';
import { ADMIN_SECURITY } from '../../entries/admin.js';
import { OperatorGuard, type AuthenticatedRequest } from '../admin_auth/admin_tokens.guard.js';
import { BulkRedriveDto, BulkRedriveResultDto, ListDto, NotificationDto, PageDto } from './notifications.dto.js';
import { RedriveDto, ScheduleDto } from './notifications.dto.js';
import { NotificationsService } from './notifications.service.js';

@ApiTags('notifications')
@ApiBadRequestResponse({ description: 'The request is not valid' })
@Controller('notifications')
export class NotificationsController {
  constructor(@Inject(NotificationsService) private readonly service: NotificationsService) {}

  @Post()
  @ApiBody({ type: ScheduleDto })
  @ApiCreatedResponse({ type: NotificationDto })
  @ApiOkResponse({ type: NotificationDto, description: 'This request was made before (`Idempotent-Replayed: true`)' })
  @ApiConflictResponse({ description: 'The idempotencyKey was already used for a different request' })
  async schedule(@Body() body: ScheduleDto, @Res({ passthrough: true }) response: Response): Promise<NotificationDto> {
    const { notification, replayed } = await this.service.schedule(body);
    if (replayed) response.status(200).setHeader('Idempotent-Replayed', 'true');
    return notification;
  }

  @Get()
  @ApiExtraModels(ListDto)
  @ApiOkResponse({ type: PageDto, description: 'Newest first' })
  list(@Query() query: ListDto): Promise<PageDto> {
    return this.service.list(query);
  }

  @Get(':id')
  @ApiOkResponse({ type: NotificationDto })
  @ApiNotFoundResponse({ description: 'No notification has this id' })
  get(@Param('id', ParseUUIDPipe) id: string): Promise<NotificationDto> {
    return this.service.get(id);
  }

  @Delete(':id')
  @UseGuards(OperatorGuard)
  @ApiBearerAuth(ADMIN_SECURITY)
  @ApiOkResponse({ type: NotificationDto, description: 'The notification is cancelled and will not be sent' })
  @ApiConflictResponse({ description: 'The notification is being sent or has already finished' })
  cancel(@Param('id', ParseUUIDPipe) id: string): Promise<NotificationDto> {
    return this.service.cancel(id);
  }

  @Post('retry')
  @HttpCode(200)
  @UseGuards(OperatorGuard)
  @ApiBearerAuth(ADMIN_SECURITY)
  @ApiBody({ type: BulkRedriveDto })
  @ApiOkResponse({ type: BulkRedriveResultDto })
  redriveMany(@Body() body: BulkRedriveDto, @Req() { user }: AuthenticatedRequest): Promise<BulkRedriveResultDto> {
    return this.service.redriveMany(body, user.name);
  }

  @Post(':id/retry')
  @HttpCode(200)
  @UseGuards(OperatorGuard)
  @ApiBearerAuth(ADMIN_SECURITY)
  @ApiBody({ type: RedriveDto })
  @ApiOkResponse({ type: NotificationDto })
  @ApiConflictResponse({ description: 'The notification has not failed, or it has expired' })
  redrive(
    @Param('id', ParseUUIDPipe) id: string,
    @Body() { reason }: RedriveDto,
    @Req() { user }: AuthenticatedRequest,
  ): Promise<NotificationDto> {
    return this.service.redrive(id, user.name, reason);
  }
}
