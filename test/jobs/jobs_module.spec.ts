import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { Injectable, Module, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { MongooseModule } from '@nestjs/mongoose';
import {
  defineTarget,
  JobsEvents,
  JobsModule,
  JobTarget,
  SideEffectService,
  type Job,
  type JobsEvent,
  type JobsModuleOptions,
} from '../../src/index.js';
import mongoose from 'mongoose';
import { JOBS_COLLECTIONS, type JobsCollections } from '../../src/jobs/store/collections.js';
import { TestDatabase } from '../support/test_pod.js';

const db = new TestDatabase();

const mail = defineTarget<{ to: string }>('mail:send');

@Injectable()
class Mailer {
  readonly sent: unknown[] = [];

  @JobTarget(mail)
  async send(job: Job<{ to: string }>): Promise<void> {
    this.sent.push(job.payload.to);
  }
}

function appModule(provider: Type, options: JobsModuleOptions = {}): Type {
  @Module({
    imports: [MongooseModule.forRoot(db.uri, { dbName: db.name }), JobsModule.forRoot({ partitions: 2, ...options })],
    providers: [provider],
  })
  class AppModule {}
  return AppModule;
}

const boot = (module: Type): Promise<Awaited<ReturnType<typeof NestFactory.createApplicationContext>>> =>
  NestFactory.createApplicationContext(module, { logger: false, abortOnError: false });

describe('a Nest application with JobsModule', () => {
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  it('delivers an enqueued job to a decorated method and shuts down gracefully', async () => {
    const app = await boot(appModule(Mailer));
    const ended = new Promise<JobsEvent>((done) => {
      app.get(JobsEvents).on((event) => void (event.type === 'run_ended' && done(event)));
    });
    await app.get(SideEffectService).enqueue(mail, { to: 'you' });
    expect(await ended).toMatchObject({ result: 'success', row: { target: 'mail:send' } });
    expect(app.get(Mailer).sent).toEqual(['you']);
    await app.close();
  });

  it('only enqueues with workers off: it takes no partition, sends no heartbeat and runs no job', async () => {
    const app = await boot(appModule(Mailer, { workers: 'off' }));
    await app.get(SideEffectService).enqueue('mail:send', 1);
    const { partitions, workers, jobs } = app.get<JobsCollections>(JOBS_COLLECTIONS);
    await app.close();
    const connection = await mongoose.createConnection(db.uri, { dbName: db.name }).asPromise();
    expect(await connection.collection(partitions.collectionName).countDocuments({ owner: { $ne: null } })).toBe(0);
    expect(await connection.collection(workers.collectionName).countDocuments()).toBe(0);
    expect(await connection.collection(jobs.collectionName).countDocuments({ status: 'PENDING' })).toBe(1);
    await connection.close();
  });

  it('rejects a second JobsModule.forRoot() on one connection', async () => {
    @Module({ imports: [JobsModule.forRoot({ partitions: 2 }), appModule(Mailer)] })
    class Twice {}
    await expect(boot(Twice)).rejects.toMatchObject({ code: 'two_engines' });
  });
});
