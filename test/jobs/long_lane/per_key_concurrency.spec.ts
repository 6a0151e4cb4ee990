/** Tests `running_per: 'key'`: concurrency is limited per key, and one tenant's backlog does not starve the others. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { plansOf } from '../../../scripts/bench/capture_query_plans.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'imports:run';
const BACKLOG = 5_000;
const SLOTS = 4;

describe('concurrency per key', () => {
  const db = new TestDatabase();
  const clock = new FakeClock();
  let running: string[] = [];
  const gates: (() => void)[] = [];
  const open = (): void => gates.splice(0).forEach((gate) => gate());
  afterEach(async () => {
    open();
    running = [];
    await db.reset();
  });
  afterAll(() => db.drop());

  async function startPod(options: Partial<JobTargetOptions>): Promise<TestPod> {
    const opened = new Promise<void>((resolve) => void gates.push(resolve));
    const handler: JobTargetOptions['handler'] = async ({ key = '' }) => {
      running.push(key);
      await opened;
    };
    const limits = { lane: 'long', running_per: 'key', concurrency: SLOTS } as const;
    return db.pod({ long_lane: { concurrency: SLOTS } }, [{ name: T, handler, ...limits, ...options }], clock);
  }

  /** Enqueues `count` jobs with this key. Advances the clock first, so that they are due after all earlier jobs. */
  async function enqueue(pod: TestPod, key: string, count: number): Promise<void> {
    clock.advance(1);
    const jobs = Array.from({ length: count }, (_, payload) => ({ target: T, payload, ...(key !== '' && { key }) }));
    for (let at = 0; at < count; at += 1_000) await pod.sideEffect.enqueueMany(jobs.slice(at, at + 1_000));
  }

  it('enforces max_running across pods, treating jobs without a key as one key', async () => {
    const pods = [
      await startPod({ max_running: 2 }),
      await startPod({ max_running: 2 }),
      await startPod({ max_running: 2 }),
    ];
    for (const key of ['a', 'b', '']) await enqueue(pods[0]!, key, 9);
    await Promise.all(pods.map((pod) => pod.longLane.startOnce()));
    await Promise.all(pods.map((pod) => pod.longLane.startOnce()));
    const slots = (await pods[0]!.jobs.find({ status: 'RUNNING' }).toArray()).map((job) => job.running_code);
    expect(slots).toHaveLength(6);
    expect(new Set(slots).size).toBe(6);
    expect(running.toSorted((a, b) => a.localeCompare(b))).toEqual(['', '', 'a', 'a', 'b', 'b']);
    open();
    await Promise.all(pods.map((pod) => pod.longLane.idle()));
    await pods[0]!.drain(1_000);
    expect(await pods[0]!.jobs.countDocuments()).toBe(0);
  });

  it('enforces max_running when choosing the probe of a paused target', async () => {
    const pod = await startPod({ max_running: 1 });
    await enqueue(pod, 'a', 2);
    await pod.longLane.startOnce();
    pod.pause.reportDown(T, 'another row', new Error('connection refused'));
    for (const key of ['', 'b']) {
      await pod.pause.flush();
      if (key !== '') await enqueue(pod, key, 1);
      clock.advance(30_000);
      pod.longLane.hint(T);
      await pod.longLane.startOnce();
    }
    expect(running).toEqual(['a', 'b']);
  });

  it.each([
    ['may use all slots', 100],
    ['is at its limit', 1],
  ])(
    'serves other tenants without scanning the backlog of a tenant that %s',
    async (_, max_running) => {
      const pod = await startPod({ max_running });
      await enqueue(pod, 'm', BACKLOG);
      await pod.longLane.startOnce();
      expect(running).toHaveLength(Math.min(SLOTS, max_running));
      open();
      await pod.longLane.idle();
      running = [];
      for (const key of ['z', 'a', 'n']) await enqueue(pod, key, 1);
      const plans = await plansOf(pod.connection, async () => {
        expect(await pod.longLane.startOnce()).toBe(SLOTS);
      });
      expect(running.toSorted((a, b) => a.localeCompare(b))).toEqual(['a', 'm', 'n', 'z']);
      // No query may scan the whole backlog. This covers both MongoDB clients: the application's and the engine's.
      for (const { documents, keys } of plans) expect(Math.max(documents, keys)).toBeLessThan(BACKLOG / 10);
    },
    60_000,
  );

  it('serves every tenant when many have a backlog', async () => {
    const pod = await startPod({ max_running: 100, handler: async ({ key = '' }) => void running.push(key) });
    const keys = Array.from('abcdefghij');
    await enqueue(pod, 'big', 200);
    for (const key of keys) await enqueue(pod, key, 20);
    for (let round = 0; round < 10; round++) await pod.longLane.runOnce();
    expect(running).toHaveLength(10 * SLOTS);
    expect(new Set(running)).toEqual(new Set(['big', ...keys]));
  });
});
