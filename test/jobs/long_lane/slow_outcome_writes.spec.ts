/**
 * The long lane stops claiming jobs while too many outcomes are waiting to be written. These tests check that the lane
 * claims jobs again as soon as the outcomes are written.
 */
import { afterAll, it } from '@jest/globals';
import { TestDatabase } from '../../support/test_pod.js';
import { realClock } from '../../support/real_clock.js';
import { waitFor } from '../../support/wait_for.js';

const T = 'test:work';
const db = new TestDatabase();
afterAll(() => db.drop());

it('claims more jobs as soon as the outcomes are written, without waiting for the next poll', async () => {
  const seen: unknown[] = [];
  const handler = async ({ payload }: { payload: unknown }): Promise<void> => void seen.push(payload);
  const long_lane = { concurrency: 2, idle_poll_ms: [60_000] };
  const pod = await db.pod({ workers: 'manual', long_lane }, [{ name: T, lane: 'long', handler }], await realClock());
  let release = (): void => undefined;
  const written = new Promise<void>((resolve) => (release = resolve));
  const deleteMany = pod.jobs.deleteMany.bind(pod.jobs);
  Object.assign(pod.jobs, { deleteMany: (...args: Parameters<typeof deleteMany>) => written.then(() => deleteMany(...args)) }); // prettier-ignore
  await pod.sideEffect.enqueueMany([1, 2, 3, 4, 5, 6].map((payload) => ({ target: T, payload })));
  pod.longLane.start();
  await waitFor('the lane is full', () => seen.length === 4);
  release();
  await waitFor('the others ran', () => seen.length === 6);
  await pod.longLane.stop(1_000);
});

it('starts the next exclusive job as soon as the slot is free, without waiting for the next poll', async () => {
  let runs = 0;
  const long_lane = { idle_poll_ms: [60_000] };
  const target = { name: T, lane: 'long', exclusive: true, handler: async () => void runs++ } as const;
  const pod = await db.pod({ workers: 'manual', long_lane }, [target], await realClock());
  await pod.sideEffect.enqueueMany([1, 2, 3, 4, 5].map((payload) => ({ target: T, payload })));
  pod.longLane.start();
  await waitFor('all ran', () => runs === 5);
  await pod.longLane.stop(1_000);
});
