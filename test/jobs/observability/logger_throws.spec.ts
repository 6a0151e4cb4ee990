/** A logger that always throws, for example on a full disk, must not affect jobs, commits or background loops. */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { AdminErrorFilter } from '../../../src/admin/http/error.filter.js';
import { JobsEvents } from '../../../src/jobs/jobs.events.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { TestDatabase } from '../../support/test_pod.js';
import { realClock } from '../../support/real_clock.js';
import { waitFor } from '../../support/wait_for.js';

const db = new TestDatabase();
const uncaught: unknown[] = [];
const onUncaught = (error: unknown): void => void uncaught.push(error);
let lines = 0;
const throwDiskFull = (): never => {
  lines++;
  throw new Error('no space left on the disk');
};
const silent = (): void => undefined;

beforeAll(() => {
  for (const event of ['unhandledRejection', 'uncaughtException']) process.on(event, onUncaught);
});
afterAll(async () => {
  Logger.overrideLogger({ log: silent, warn: silent, error: silent });
  await db.drop();
  for (const event of ['unhandledRejection', 'uncaughtException']) process.off(event, onUncaught);
});

it('runs every job of both lanes once, and keeps every commit', async () => {
  const ran: string[] = [];
  const targetOf = (lane: 'fast' | 'long', behavior: 'succeeds' | 'fails'): JobTargetOptions => ({
    name: `${lane}:${behavior}`,
    lane,
    delivery_mode: 'at_most_once',
    max_attempts: 1,
    on_end: () => Promise.reject(new Error('on_end failed')),
    handler: async (job) => {
      ran.push(`${job.target} ${JSON.stringify(job.payload)}`);
      if (behavior === 'fails') throw new Error('no');
    },
  });
  const targets = (['fast', 'long'] as const).flatMap((lane) => [targetOf(lane, 'succeeds'), targetOf(lane, 'fails')]);
  const pod = await db.pod({ workers: 'on' }, targets, await realClock());
  pod.module.get(JobsEvents).on(() => Promise.reject(new Error('a listener that fails, too')));
  Logger.overrideLogger({ log: throwDiskFull, warn: throwDiskFull, error: throwDiskFull });

  for (const payload of [1, 2]) {
    await inTransaction(pod.connection, async (tx) => {
      tx.afterCommit(() => Promise.reject(new Error('a hook that fails, too')));
      for (const { name } of targets) await pod.sideEffect.enqueue(name, payload);
    });
    // The jobs with payload 2 run only if the background loops survived the logger errors for payload 1.
    await waitFor('all have ended', async () => (await pod.jobs.countDocuments({ status: { $ne: 'DEAD' } })) === 0);
  }
  expect(ran.sort()).toEqual(targets.flatMap(({ name }) => [`${name} 1`, `${name} 2`]).sort());
  expect(await pod.jobs.countDocuments()).toBe(4);
  expect(lines).toBeGreaterThan(0);
  expect(uncaught).toEqual([]);
});

it('still sends the error response for a failed admin request', () => {
  Logger.overrideLogger({ log: throwDiskFull, warn: throwDiskFull, error: throwDiskFull });
  const replies: unknown[] = [];
  const httpAdapter = { isHeadersSent: () => false, reply: (...reply: unknown[]) => replies.push(reply[2]) };
  const filter = new AdminErrorFilter({ httpAdapter } as never);
  filter.catch(new Error('a fault'), { switchToHttp: () => ({ getResponse: () => ({}) }) } as never);
  expect(replies).toEqual([500]);
});
