/** A job that was running during two pod crashes is a suspected poison job. A pod runs only one such job at a time. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { Job } from '../../../src/jobs/jobs.types.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase } from '../../support/test_pod.js';
import { realClock } from '../../support/real_clock.js';
import { waitFor } from '../../support/wait_for.js';

const T = 'test:work';

const db = new TestDatabase();
afterEach(() => db.reset());
afterAll(() => db.drop());

describe('suspected poison jobs in the fast lane', () => {
  const targets = ['test:a', 'test:b'];

  it('run one at a time per pod, while other jobs continue', async () => {
    const seen: string[] = [];
    let maxRunning = 0;
    let running = 0;
    const finishers: (() => void)[] = [];
    const handler = async (job: Job): Promise<void> => {
      seen.push(`${job.target} ${String(job.payload as string)}`);
      if (job.payload !== 'suspect') return;
      maxRunning = Math.max(maxRunning, ++running);
      await new Promise<void>((resolve) => finishers.push(resolve));
      running--;
    };
    const pod = await db.pod(
      { partitions: 1, workers: 'on', fast_lane: { idle_poll_ms: [20] } },
      targets.map((name) => ({ name, lane: 'fast', delivery_mode: 'at_least_once', handler })),
      await realClock(),
    );
    const items = targets.map((target) => ({ target, payload: 'suspect', key: 'k', delay_ms: 3_600_000 }));
    await pod.sideEffect.enqueueMany(items);
    await pod.jobs.updateMany({}, { $set: { crashes: 2, next_run_at: new Date() } });
    await waitFor('the first suspect to start', () => finishers.length === 1);
    const [first] = seen[0]!.split(' ');
    const other = targets.find((target) => target !== first)!;
    await pod.sideEffect.enqueueMany(targets.map((target) => ({ target, payload: 'innocent', key: 'other' })));
    await pod.sideEffect.enqueue(other, 'behind it', { key: 'k' });
    const find = pod.jobs.find.bind(pod.jobs);
    let reads = 0;
    const counted = (...args: Parameters<typeof find>): ReturnType<typeof find> => {
      if (args[0]['target'] === other) reads++;
      return find(...args);
    };
    Object.assign(pod.jobs, { find: counted });
    const pollTimes = new Set<number | undefined>();
    await waitFor('20 polls', () => pollTimes.add(pod.lane.loop.lastRoundAt).size >= 20);
    // The second suspected poison job must wait for the first. Meanwhile, the lane must not query it on every poll.
    expect(reads).toBeLessThan(10);
    await waitFor('the second suspect to start', () => {
      finishers[0]!();
      return finishers.length === 2;
    });
    finishers[1]!();
    await waitFor('all jobs to finish', async () => (await pod.jobs.countDocuments()) === 0);
    expect(maxRunning).toBe(1);
    expect(seen).toHaveLength(5);
  });
});

describe('suspected poison jobs of a rate-limited target', () => {
  it('run one at a time, and take no rate-limit ticket while they wait', async () => {
    const clock = new FakeClock();
    const seen: unknown[] = [];
    let open = (): void => undefined;
    const opened = new Promise<void>((resolve) => (open = resolve));
    const handler = async (job: Job): Promise<void> => {
      seen.push(job.payload);
      await opened;
    };
    const rate_limit = { key: () => 'all', limit: 100, window_ms: 60_000 };
    const pod = await db.pod({}, [{ name: T, lane: 'long', handler, rate_limit }], clock);
    await pod.sideEffect.enqueueMany([1, 2, 3].map((payload) => ({ target: T, payload })));
    await pod.jobs.updateMany({}, { $set: { crashes: 2 } });
    await pod.sideEffect.enqueue(T, 'innocent');

    await pod.longLane.startOnce();
    open();
    await pod.longLane.idle();

    expect(seen).toHaveLength(2);
    expect(seen).toContain('innocent');
    const later = new Date(clock.now().getTime() + 10_000);
    expect(await pod.jobs.find().toArray()).toMatchObject([1, 2].map(() => ({ crashes: 2, next_run_at: later })));
    const [limit] = await pod.collections.rateLimits.find().toArray();
    expect(limit!.tickets.reduce((sum, { n }) => sum + n, 0)).toBe(2);
  });
});
