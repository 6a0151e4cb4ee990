/** The first example in the README. Keep the two in sync. */
// oxlint-disable typescript/consistent-type-imports -- Nest needs the parameter's class at runtime to inject it
import { Controller, Module, Param, Post } from '@nestjs/common';
import { InjectConnection, MongooseModule } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import { defineTarget, inTransaction, type Job, JobsModule, JobTarget, SideEffectService } from '../../../src/index.js';

export const announce = defineTarget<{ no: string }>('orders:announce');

@Controller('orders')
export class Orders {
  constructor(
    @InjectConnection() private db: Connection,
    private jobs: SideEffectService,
  ) {}

  @Post(':no')
  create(@Param('no') no: string) {
    return inTransaction(this.db, async ({ session }) => {
      await this.db.collection('orders').insertOne({ no }, { session });
      await this.jobs.enqueue(announce, { no }, { key: no }); // commits or rolls back with the order
    });
  }

  @JobTarget(announce)
  async announce(job: Job<{ no: string }>) {
    console.log('announced', job.payload);
  }
}

@Module({
  imports: [MongooseModule.forRoot(process.env.MONGO_URI!), JobsModule.forRoot()],
  controllers: [Orders],
})
export class OrdersModule {}
