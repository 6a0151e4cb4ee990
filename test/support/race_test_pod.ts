/**
 * A pod process for the race condition tests. It runs race_test_targets.ts, and prints "ready" once it owns partitions.
 */
import { Logger, Module } from '@nestjs/common';
import { ModuleRef, NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import { CLOCK, type Clock } from '../../src/common/ports/clock.js';
import { JobsEvents, JobsModule, JobTargetsRegistry, SideEffectService } from '../../src/index.js';
import { SchedulesModule, SchedulesService } from '../../src/entries/schedules.js';
import { racingTargets } from './race_test_targets.js';

@Module({
  imports: [
    MongooseModule.forRoot(process.env['URI']!, { dbName: process.env['DB']!, appName: process.env['DB']! }),
    // Partitions are rebalanced on each heartbeat, so with a short interval every pod soon owns some partitions.
    JobsModule.forRoot({ partitions: 8, lease: { heartbeat_ms: 1_000 }, long_lane: { sweep_ms: 1_000 } }),
    SchedulesModule.forRoot({ timezone: 'UTC' }),
  ],
  providers: [
    {
      provide: 'targets',
      useFactory: register,
      inject: [ModuleRef, JobsEvents, JobTargetsRegistry, getConnectionToken(), SideEffectService, SchedulesService],
    },
  ],
})
class Pod {}

function register(
  module: ModuleRef,
  events: JobsEvents,
  registry: JobTargetsRegistry,
  connection: Connection,
  jobs: SideEffectService,
  schedules: SchedulesService,
): void {
  events.on(({ type }) => void (type === 'partitions_taken' && console.log('ready')));
  const clock = module.get<Clock>(CLOCK, { strict: false });
  for (const target of racingTargets({ connection, jobs, schedules, now: () => clock.now() }))
    registry.register(target);
}

async function main(): Promise<void> {
  const app = await NestFactory.createApplicationContext(Pod, { logger: false, abortOnError: false });
  process.on('SIGTERM', () => void app.close().then(() => process.exit(0)));
}

Logger.overrideLogger(false);
main().catch((error: unknown) => {
  console.error(error);
  process.exit(1);
});
