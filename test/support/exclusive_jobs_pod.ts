/**
 * A pod process for test/jobs/long_lane/exclusive_jobs.spec.ts. Its handler holds a lock on the job's `code` while it
 * runs, to detect concurrent runs of the same code. Environment variables: `MONGO_URI`, `DB`.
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
