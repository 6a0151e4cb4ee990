/** The first example in docs/testing.md. It tests the README's example module. */
import { afterAll, beforeAll, beforeEach, expect, it } from '@jest/globals';
import './database.js'; // must come first, because OrdersModule reads MONGO_URI on import
import { Test } from '@nestjs/testing';
import { TargetUnreachable } from '../../../src/index.js';
import { testJobs, type TestJobs } from '../../../src/testing/index.js';
import { announce, Orders, OrdersModule } from './orders.module.js';

let jobs: TestJobs;

beforeAll(async () => {
  jobs = await testJobs(Test.createTestingModule({ imports: [OrdersModule] })); // do not call .compile()
});
beforeEach(() => jobs.clear());
afterAll(() => jobs.close());

it('announces a new order', async () => {
  await jobs.app.get(Orders).create('A1');
  expect(await jobs.enqueued(announce)).toMatchObject([{ payload: { no: 'A1' }, key: 'A1' }]);
  await jobs.drain(); // runs all due jobs, and fails the test if a handler throws
  expect(await jobs.enqueued(announce)).toEqual([]);
});

it('announces the order after the receiver recovers', async () => {
  jobs.fail(announce, new TargetUnreachable('down'), { times: 2 });
  await jobs.app.get(Orders).create('A2');
  await jobs.drain();
  expect(await jobs.enqueued(announce)).toHaveLength(1);
  await jobs.advance('2 min');
  expect(await jobs.enqueued(announce)).toEqual([]);
});
