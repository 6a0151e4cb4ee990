/** Tests, in real time, that a transaction which stays open longer than a lease does not block other jobs. */
import { afterAll, expect, it } from '@jest/globals';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { JobControl } from '../../../src/jobs/control/job_control.service.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { TestDatabase } from '../../support/test_pod.js';
import { realClock } from '../../support/real_clock.js';
import { waitFor } from '../../support/wait_for.js';

const OPEN_MS = 40_000;
/** The delay of the test's jobs. Even on a slow machine, the transactions lock the jobs before the jobs are due. */
const DUE_MS = 15_000;
const [FAST, LONG] = ['open:fast', 'open:long'] as const;
const db = new TestDatabase();
afterAll(() => db.drop());

const wait = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

it('keeps all leases, markers and claims while a cancel and a debounce stay uncommitted for 40 s', async () => {
  const ended: string[] = [];
  const handler: JobTargetOptions['handler'] = async ({ payload }) => {
    await wait(payload === 'long run' ? OPEN_MS - 5_000 : 200);
    ended.push(payload as string);
  };
  const targets: JobTargetOptions[] = [
    { name: FAST, lane: 'fast', handler },
    { name: LONG, lane: 'long', handler },
  ];
  // Shorten the leases on long-lane jobs to 30 s, the length of a partition lease. The pod must then renew both kinds
  // of lease while the transactions are open.
  const long_lane = { lease_ms: 30_000, renew_ms: 9_000 };
  const pod = await db.pod({ partitions: 1, workers: 'on', long_lane }, targets, await realClock());
  const control = pod.module.get(JobControl);
  await waitFor('the pod owns the partition', () => pod.leases.readable().length === 1);
  const dedupe = { key: 'x', while: 'waiting' } as const;
  for (const target of [FAST, LONG])
    await pod.sideEffect.enqueue(target, 'cancelled', { dedupe_key: target, delay_ms: DUE_MS });
  await pod.sideEffect.enqueue(LONG, 'replaced', { dedupe, delay_ms: DUE_MS });

  const begun = performance.now();
  const open = [
    inTransaction(pod.connection, async () => {
      for (const target of [FAST, LONG]) expect(await control.cancel(target, target)).toBe('cancelled');
      await wait(OPEN_MS);
    }),
    inTransaction(pod.connection, async () => {
      expect(await pod.sideEffect.enqueue(LONG, 'newest', { dedupe })).toMatchObject({ inserted: false });
      await wait(OPEN_MS);
      expect(ended).not.toContain('newest');
    }),
  ];

  await pod.sideEffect.enqueue(LONG, 'long run');
  const others: string[] = [];
  for (let n = 0; performance.now() - begun < OPEN_MS; n++) {
    const pair = [FAST, LONG].map((target) => ({ target, payload: `${target} ${n}` }));
    await pod.sideEffect.enqueueMany(pair);
    await waitFor('both jobs finish', () => pair.every(({ payload }) => ended.includes(payload)), OPEN_MS / 2);
    others.push(...pair.map(({ payload }) => payload));
  }
  await Promise.all(open);
  await waitFor('the remaining jobs finish', async () => (await pod.jobs.countDocuments()) === 0);
  expect(ended.sort()).toEqual([...others, 'long run', 'newest'].sort());
  for (const type of ['partitions_lost', 'claim_lost', 'outcome_lost', 'reclaimed', 'taken_over'] as const)
    expect(pod.eventsOf(type)).toEqual([]);
}, 90_000);
