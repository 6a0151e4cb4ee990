import { afterAll, afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Global, Injectable, Module, type DynamicModule, type Type } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { MongooseModule } from '@nestjs/mongoose';
import { JobsModule } from '../../src/index.js';
import { SchedulesModule } from '../../src/entries/schedules.js';
import { JobsWorkers, startLast, WorkersModule } from '../../src/jobs/jobs_workers.js';
import { TestDatabase } from '../support/test_pod.js';

const db = new TestDatabase();
const log: string[] = [];

/** Creates a provider that logs when Nest starts and stops it. */
function lifecycleLogger(name: string): Type {
  @Injectable()
  class LifecycleLogger {
    onApplicationBootstrap(): void {
      log.push(`${name} starts`);
    }

    onModuleDestroy(): void {
      log.push(`${name} stops`);
    }
  }
  return LifecycleLogger;
}

@Global()
@Module({ providers: [lifecycleLogger('global')] })
class GlobalModule {}

@Module({ providers: [lifecycleLogger('inner')] })
class InnerModule {}

@Module({ imports: [InnerModule], providers: [lifecycleLogger('feature')] })
class FeatureModule {}

const jobs = (): DynamicModule => JobsModule.forRoot({ partitions: 2 });
const jobsAsync = (): DynamicModule => JobsModule.forRootAsync({ useFactory: async () => ({ partitions: 2 }) });
const database = MongooseModule.forRoot(db.uri, { dbName: db.name });
const appModules = [GlobalModule, FeatureModule];

describe('the workers', () => {
  beforeEach(() => {
    log.length = 0;
    const { onApplicationBootstrap: start, onModuleDestroy: stop } = JobsWorkers.prototype;
    jest.spyOn(JobsWorkers.prototype, 'onApplicationBootstrap').mockImplementation(async function (this: JobsWorkers) {
      log.push('workers start');
      await start.call(this);
    });
    jest.spyOn(JobsWorkers.prototype, 'onModuleDestroy').mockImplementation(async function (this: JobsWorkers) {
      await stop.call(this);
      log.push('workers have stopped');
    });
  });
  afterEach(async () => {
    jest.restoreAllMocks();
    await db.reset();
  });
  afterAll(() => db.drop());

  it.each([
    ['first', () => [jobs(), database, ...appModules, SchedulesModule.forRoot()]],
    ['in the middle', () => [database, GlobalModule, jobs(), FeatureModule]],
    ['last', () => [...appModules, SchedulesModule.forRoot(), database, jobs()]],
    ['last, with async options', () => [...appModules, database, jobsAsync()]],
  ])('start last and stop first if JobsModule is imported %s', async (_, imports) => {
    @Module({ imports: imports(), providers: [lifecycleLogger('root')] })
    class AppModule {}
    const app = await NestFactory.createApplicationContext(AppModule, { logger: false, abortOnError: false });
    const started = log.splice(0);
    await app.close();
    expect(started.at(-1)).toBe('workers start');
    expect([...started].sort()).toEqual([
      'feature starts',
      'global starts',
      'inner starts',
      'root starts',
      'workers start',
    ]);
    expect(log[0]).toBe('workers have stopped');
    expect(log).toHaveLength(5);
  });

  it('fail to start if Nest does not order modules by distance', () => {
    const module = (metatype: unknown, distance: unknown) => ({ metatype, distance: distance as number });
    const map = (...modules: ReturnType<typeof module>[]) =>
      new Map(modules.entries()) as unknown as Map<string, never>;
    const reorder = (modules: Map<string, never>) => () => startLast(WorkersModule, modules);
    expect(reorder(map(module(FeatureModule, 1), module(WorkersModule, 3)))).not.toThrow();
    const renamed = map(module(FeatureModule, undefined), module(WorkersModule, undefined));
    expect(reorder(renamed)).toThrow(expect.objectContaining({ code: 'unknown_nest' }));
    const fixed = Object.freeze(module(WorkersModule, 3));
    expect(reorder(map(fixed))).toThrow();
  });
});
