/** The host's logger throws at every line, as one whose disk is full: no job, no commit and no loop pays for it. */
import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { AdminErrorFilter } from '../../../src/admin/http/error.filter.js';
import { JobsEvents } from '../../../src/jobs/jobs.events.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { TestDatabase } from '../../support/pod.js';
import { realClock } from '../../support/real_clock.js';
import { waitFor } from '../../support/wait_for.js';

const db = new TestDatabase();
const uncaught: unknown[] = [];
const note = (error: unknown): void => void uncaught.push(error);
let lines = 0;
const full = (): never => {
  lines++;
  throw new Error('no space left on the disk');
};
const silent = (): void => undefined;

beforeAll(() => {
  for (const fault of ['unhandledRejection', 'uncaughtException']) process.on(fault, note);
});
afterAll(async () => {
  Logger.overrideLogger({ log: silent, warn: silent, error: silent });
  await db.drop();
  for (const fault of ['unhandledRejection', 'uncaughtException']) process.off(fault, note);
});

it('runs every job of both lanes once, and keeps every commit', async () => {
  const ran: string[] = [];
  const targetOf = (lane: 'fast' | 'long', ends: 'well' | 'badly'): JobTargetOptions => ({
    name: `${lane}:${ends}`,
    lane,
    delivery_mode: 'at_most_once',
    max_attempts: 1,
    on_end: () => Promise.reject(new Error('no obituary')),
    handler: async (job) => {
      ran.push(`${job.target} ${JSON.stringify(job.payload)}`);
      if (ends === 'badly') throw new Error('no');
    },
  });
  const targets = (['fast', 'long'] as const).flatMap((lane) => [targetOf(lane, 'well'), targetOf(lane, 'badly')]);
  const pod = await db.pod({ workers: 'on' }, targets, await realClock());
  pod.module.get(JobsEvents).on(() => Promise.reject(new Error('a listener that fails, too')));
  Logger.overrideLogger({ log: full, warn: full, error: full });

  for (const payload of [1, 2]) {
    await inTransaction(pod.connection, async (tx) => {
      tx.afterCommit(() => Promise.reject(new Error('a hook that fails, too')));
      for (const { name } of targets) await pod.sideEffect.enqueue(name, payload);
    });
    // The second time shows that the loops are still there.
    await waitFor('all have ended', async () => (await pod.jobs.countDocuments({ status: { $ne: 'DEAD' } })) === 0);
  }
  expect(ran.sort()).toEqual(targets.flatMap(({ name }) => [`${name} 1`, `${name} 2`]).sort());
  expect(await pod.jobs.countDocuments()).toBe(4);
  expect(lines).toBeGreaterThan(0);
  expect(uncaught).toEqual([]);
});

it('answers an admin whose request failed', () => {
  Logger.overrideLogger({ log: full, warn: full, error: full });
  const replies: unknown[] = [];
  const httpAdapter = { isHeadersSent: () => false, reply: (...reply: unknown[]) => replies.push(reply[2]) };
  const filter = new AdminErrorFilter({ httpAdapter } as never);
  filter.catch(new Error('a fault'), { switchToHttp: () => ({ getResponse: () => ({}) }) } as never);
  expect(replies).toEqual([500]);
});
