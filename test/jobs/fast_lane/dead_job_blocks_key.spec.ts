/**
 * With `after_dead: 'block'`, a dead job blocks all later jobs with the same ordering key until an admin retries or
 * skips the dead job.
 */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import type { Job } from '../../../src/jobs/jobs.types.js';
import { JobRejected } from '../../../src/jobs/targets/target_errors.js';
import { AdminApp } from '../../support/admin_app.js';
import { TestDatabase } from '../../support/test_pod.js';

const T = 'pay:book';
const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const db = new TestDatabase();
afterEach(() => db.reset());
afterAll(() => db.drop());

/** Starts a pod. Its handler rejects any payload in the `refused` set. A payload in the `failing` set fails once. */
async function start(after_dead: 'block' | 'continue' = 'block') {
  const ran: string[] = [];
  const refused = new Set<unknown>(['a1']);
  const failing = new Set<unknown>();
  const handler = async ({ payload }: Job): Promise<void> => {
    if (refused.has(payload)) throw new JobRejected('no');
    if (failing.delete(payload)) throw new Error('not now');
    ran.push(payload as string);
  };
  const admin = await AdminApp.start(db, {
    jobs: { partitions: 1 },
    targets: [{ name: T, lane: 'fast', handler, after_dead }],
  });
  const { pod } = admin;
  await pod.leases.heartbeat();
  const enqueue = (...payloads: string[]): Promise<unknown> =>
    pod.sideEffect.enqueueMany(payloads.map((p) => ({ target: T, payload: p, key: p[0]!, version: Number(p[1]) })));
  const actOnDeadJob = async (action: string): Promise<void> => {
    const dead = await pod.jobs.findOne({ status: 'DEAD' });
    await admin.post(`/jobs/${dead!._id.toHexString()}/${action}`, {}).expect(200);
    await pod.drain();
  };
  return { admin, pod, ran, refused, failing, enqueue, decide: actOnDeadJob };
}

describe('jobs queued after a dead job of the same key', () => {
  it.each([
    ['retried', 'retry', ['b1', 'a1', 'a2', 'a3']],
    ['skipped', 'skip', ['b1', 'a2', 'a3']],
  ])('wait until it is %s, including newly enqueued jobs, while other keys continue', async (_, action, order) => {
    const { admin, pod, ran, refused, enqueue, decide: actOnDeadJob } = await start();
    await enqueue('a1', 'a2', 'b1');
    await pod.drain();
    await enqueue('a3');
    await pod.drain();
    expect(ran).toEqual(['b1']);
    refused.clear();
    await actOnDeadJob(action);
    expect(ran).toEqual(order);
    await admin.close();
  });

  it('wait for each dead job in turn, while an earlier version still runs', async () => {
    const { admin, pod, ran, refused, enqueue, decide: actOnDeadJob } = await start();
    refused.add('a2');
    await enqueue('a1', 'a2', 'a3');
    await pod.drain();
    await enqueue('a0');
    await pod.drain();
    expect(ran).toEqual(['a0']);
    await actOnDeadJob('skip');
    expect(ran).toEqual(['a0']);
    await actOnDeadJob('skip');
    expect(ran).toEqual(['a0', 'a3']);
    await admin.close();
  });

  it('are released immediately even if they have failed before', async () => {
    const { admin, pod, ran, failing, enqueue, decide: actOnDeadJob } = await start();
    failing.add('a2');
    await enqueue('a2');
    await pod.drain();
    await enqueue('a1');
    await pod.drain();
    admin.clock.advance(2 * MINUTE); // the retry of a2 is now due
    await pod.leases.heartbeat();
    await pod.drain();
    expect(ran).toEqual([]);
    await actOnDeadJob('skip');
    expect(ran).toEqual(['a2']);
    await admin.close();
  });

  it('are not polled while blocked, and are released by a bulk skip', async () => {
    const { admin, pod, ran, enqueue } = await start();
    await enqueue('a1', ...Array.from({ length: 8 }, (_, i) => `a${i + 2}`));
    await pod.drain();
    expect(await pod.lane.runOnce()).toBe(0);
    expect(await pod.jobs.countDocuments({ next_run_at: { $lte: pod.now() }, status: 'PENDING' })).toBe(0);
    await admin.post('/jobs/bulk/skip', { filter: { target: T } }).expect(200);
    await pod.drain();
    expect(ran).toHaveLength(8);
    await admin.close();
  });

  it('run with after_dead: continue, and within an hour after switching to it', async () => {
    const free = await start('continue');
    await free.enqueue('a1', 'a2');
    await free.pod.drain();
    expect(free.ran).toEqual(['a2']);
    await free.admin.close();
    await db.reset();

    const { admin, pod, enqueue } = await start();
    await enqueue('a1', 'a2');
    await pod.drain();
    await admin.close();
    const next = await start('continue');
    next.admin.clock.advance(HOUR);
    await next.pod.leases.heartbeat();
    await next.pod.drain();
    expect(next.ran).toEqual(['a2']);
    await next.admin.close();
  });
});
