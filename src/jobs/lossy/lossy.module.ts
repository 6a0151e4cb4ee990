/** Sets up the Bull queue for lossy (best-effort) jobs. */
import { BullModule, type BullModuleOptions } from '@nestjs/bull';
import { Inject, Module } from '@nestjs/common';
import { RedisOomHandler } from './redis_out_of_memory.js';
import { LossyConnections } from './bull_redis_connections.js';
import { LossyDrops } from './dropped_job_counter.js';
import { LossyLane } from './connect_engine_to_module.js';
import { LOSSY_QUEUE } from './redis_job_format.js';
import { LossyProcessor } from './lossy.processor.js';
import { LossyQueue } from './lossy.producer.js';

/** Sets every option explicitly, because Nest would merge in the values of the application's `BullModule.forRoot()`. */
function bullOptions(connections: LossyConnections): BullModuleOptions {
  const options = {
    createClient: connections.open.bind(connections),
    url: undefined,
    prefix: 'bull',
    limiter: undefined,
    metrics: undefined,
    defaultJobOptions: {},
    // Lossy jobs get one attempt: if the pod crashes, the job is dropped.
    settings: { maxStalledCount: 0 },
    // Bull's version check would open a connection even when no target is lossy.
    skipVersionCheck: true,
  };
  return options as BullModuleOptions;
}

@Module({ providers: [LossyConnections], exports: [LossyConnections] })
class LossyConnectionsModule {}

/**
 * Enables lossy (best-effort) targets. Their jobs are sent to Redis after the commit, get one attempt and may be lost.
 * Import it next to `JobsModule`. Requires the packages `@nestjs/bull`, `bull` and `ioredis`.
 */
@Module({
  imports: [
    LossyConnectionsModule,
    BullModule.registerQueueAsync({
      name: LOSSY_QUEUE,
      imports: [LossyConnectionsModule],
      inject: [LossyConnections],
      useFactory: bullOptions,
    }),
  ],
  providers: [RedisOomHandler, LossyDrops, LossyQueue, LossyProcessor],
})
export class LossyModule {
  constructor(
    @Inject(LossyLane) lane: LossyLane,
    @Inject(LossyQueue) queue: LossyQueue,
    @Inject(LossyProcessor) processor: LossyProcessor,
  ) {
    lane.attach({ queue, processor });
  }
}
