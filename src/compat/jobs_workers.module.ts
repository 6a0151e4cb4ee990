import { Module } from '@nestjs/common';

/** @deprecated Has no effect: `JobsModule` contains the workers. A pod that only enqueues sets `workers: 'off'`. */
@Module({})
export class JobsWorkersModule {}
