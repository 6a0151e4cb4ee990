/** Finds the methods decorated with `@Schedule` and declares their schedules before the polling loop starts. */
import { Inject, Injectable, type OnModuleInit } from '@nestjs/common';
import { DiscoveryService } from '@nestjs/core';
import { declareMethods } from '../common/setup/find_decorated_methods.js';
import { SCHEDULE_METADATA } from './schedule.decorator.js';
import type { ScheduleHandler, ScheduleOptions } from './validate_declared_schedule.js';
import { SchedulesService } from './schedules.service.js';

@Injectable()
export class SchedulesExplorer implements OnModuleInit {
  constructor(
    @Inject(DiscoveryService) private readonly discovery: DiscoveryService,
    @Inject(SchedulesService) private readonly schedules: SchedulesService,
  ) {}

  onModuleInit(): void {
    declareMethods<ScheduleOptions, ScheduleHandler>(this.discovery, {
      key: SCHEDULE_METADATA,
      decorator: '@Schedule',
      code: 'invalid_schedule',
      declare: (options, handler) => this.schedules.declare({ ...options, handler }),
    });
  }
}
