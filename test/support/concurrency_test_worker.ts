/**
 * A pod process for test/jobs/long_lane/exclusive_jobs.spec.ts. The handler inserts a lock document for its job type
 * (`code`), and deletes it at the end. A failed insert shows that two jobs of one type ran concurrently. Environment
 * variables: `MONGO_URI`, `DB`.
 */
import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { getConnectionToken, MongooseModule } from '@nestjs/mongoose';
import type { Connection } from 'mongoose';
import { JobsModule, JobTargetsRegistry } from '../../src/index.js';

@Module({
  imports: [
    MongooseModule.forRoot(process.env['MONGO_URI']!, { dbName: process.env['DB']!, appName: process.env['DB']! }),
    JobsModule.forRoot({ partitions: 4, long_lane: { idle_poll_ms: [20] } }),
  ],
})
class Pod {}

const app = await NestFactory.createApplicationContext(Pod, { logger: ['error'] });
const connection = app.get<Connection>(getConnectionToken());
const locks = connection.collection<{ _id: string }>('locks');
const ledger = connection.collection('ledger');

app.get(JobTargetsRegistry).register({
  name: 'test:exclusive',
  lane: 'long',
  exclusive: true,
  handler: async (job) => {
    const alone = await locks.insertOne({ _id: job.code }).then(
      () => true,
      () => false,
    );
    await ledger.insertOne({ job: job.id, code: job.code, alone, pod: process.pid });
    if (alone) await locks.deleteOne({ _id: job.code });
  },
});
app.enableShutdownHooks();
process.stdout.write('ready\n');
