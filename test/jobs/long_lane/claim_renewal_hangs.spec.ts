/**
 * Tests claim renewal when a command hangs on a dead connection. The pod must either keep the claim or abort the
 * handler.
 */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { setImmediate as turn } from 'node:timers/promises';
import type { mongo } from 'mongoose';
import type { JobContext } from '../../../src/jobs/jobs.types.js';
import { renewClaims } from '../../../src/jobs/store/long_lane.store.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { stubCursor } from '../../support/driver_stubs.js';

const MINUTE = 60_000;
const T = 'test:work';

describe('claim renewal with a hanging command', () => {
  const db = new TestDatabase();
  let finish: () => void;
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  interface Running {
    readonly pod: TestPod;
    readonly clock: FakeClock;
    readonly context: JobContext;
  }

  /**
   * Starts a job, then advances the clock until the job's lease is due for renewal. The handler runs until it is
   * aborted or the test calls `finish`.
   */
  async function startJob(): Promise<Running> {
    const clock = new FakeClock();
    let arrived = (_: JobContext): void => undefined;
    const arrival = new Promise<JobContext>((resolve) => (arrived = resolve));
    const handler = (_: unknown, context: JobContext): Promise<void> => {
      arrived(context);
      return new Promise((resolve, reject) => {
        finish = resolve;
        context.signal.addEventListener('abort', () => reject(context.signal.reason as Error));
      });
    };
    const pod = await db.pod({}, [{ name: T, lane: 'long', handler }], clock);
    await pod.sideEffect.enqueue(T, 1);
    await pod.longLane.startOnce();
    const context = await arrival;
    clock.advance(MINUTE);
    return { pod, clock, context };
  }

  async function end({ pod }: Running): Promise<void> {
    finish();
    await pod.longLane.idle();
  }

  interface HungCommand {
    /** Resolves when the method has been called. */
    readonly called: Promise<void>;
    /** Executes the delayed command and delivers its response. */
    respond(): Promise<void>;
  }

  /** Makes the next call of `method` hang until the test calls `respond`. */
  function hang(pod: TestPod, method: 'updateMany' | 'bulkWrite' | 'find'): HungCommand {
    const jobs = pod.jobs as unknown as Record<string, (...args: unknown[]) => unknown>;
    const real = jobs[method]!.bind(pod.jobs);
    let respond = (): Promise<void> => Promise.resolve();
    const called = new Promise<void>((resolve) => {
      jobs[method] = (...args) => {
        jobs[method] = real;
        const hung = new Promise<unknown>((done) => {
          respond = async () =>
            done(await (method === 'find' ? (real(...args) as mongo.FindCursor).toArray() : real(...args)));
        });
        resolve();
        return method === 'find' ? stubCursor(() => hung) : hung;
      };
    });
    const late = async (): Promise<void> => {
      await respond();
      await turn();
    };
    return { called, respond: late };
  }

  /** Runs one poll of the claim renewal loop while a command hangs, and expects a timeout after `ms`. */
  async function expectPollTimeout({ pod, clock }: Running, { called }: HungCommand, ms = 20_000): Promise<void> {
    const poll = pod.claimRenewal.poll().then(
      () => 'done',
      (error: Error) => error.message,
    );
    await called;
    clock.advance(ms);
    expect(await poll).toContain(`timed out after ${ms} ms`);
  }

  const leaseLeft = async ({ pod, clock }: Running): Promise<number> =>
    (await pod.jobs.findOne())!.lease_until!.getTime() - clock.now().getTime();

  it('sends the next renewal even if the previous one never returns', async () => {
    const run = await startJob();
    await expectPollTimeout(run, hang(run.pod, 'updateMany'));
    await run.pod.claimRenewal.poll();
    expect(await leaseLeft(run)).toBe(5 * MINUTE);
    run.clock.advance(5 * MINUTE - 2_000);
    await run.pod.claimRenewal.poll();
    expect(run.context.signal.aborted).toBe(false);
    await end(run);
  });

  it.each(['find', 'bulkWrite'] as const)('keeps renewing after a %s command hangs', async (method) => {
    const run = await startJob();
    await run.pod.claimRenewal.poll();
    run.context.progress(50);
    await expectPollTimeout(run, hang(run.pod, method));
    run.clock.advance(MINUTE);
    await run.pod.claimRenewal.poll();
    expect(await leaseLeft(run)).toBe(5 * MINUTE);
    await end(run);
  });

  it('aborts the handler before the claim expires if every renewal hangs', async () => {
    const run = await startJob();
    // After the first minute and 11 timeouts of 20 s, the lease has 20 s left.
    for (let timeouts = 0; timeouts < 11; timeouts++) await expectPollTimeout(run, hang(run.pod, 'updateMany'));
    expect(run.context.signal.aborted).toBe(false);
    await expectPollTimeout(run, hang(run.pod, 'updateMany'), 19_000);
    expect(run.context.signal.reason).toMatchObject({ why: 'claim_lost' });
    expect(run.pod.eventsOf('claim_lost')).toMatchObject([{ where: 'renewal' }]);
    await run.pod.longLane.idle();
  });

  it('accepts a late renewal response, measured from when the renewal was sent', async () => {
    const run = await startJob();
    const hung = hang(run.pod, 'updateMany');
    await expectPollTimeout(run, hung);
    await hung.respond();
    run.clock.advance(5 * MINUTE - 20_000 - 1_001);
    run.pod.jobs.updateMany = () => Promise.reject(new Error('gone'));
    await expect(run.pod.claimRenewal.poll()).rejects.toThrow('gone');
    expect(run.context.signal.aborted).toBe(false);
    run.clock.advance(1);
    await expect(run.pod.claimRenewal.poll()).rejects.toThrow('gone');
    expect(run.context.signal.aborted).toBe(true);
    await run.pod.longLane.idle();
  });

  it('does not shorten the lease when renewals arrive out of order', async () => {
    const run = await startJob();
    const hung = hang(run.pod, 'updateMany');
    await expectPollTimeout(run, hung);
    await run.pod.claimRenewal.poll();
    await hung.respond();
    expect(await leaseLeft(run)).toBe(5 * MINUTE);
    run.clock.advance(5 * MINUTE - 1_001);
    run.pod.jobs.updateMany = () => Promise.reject(new Error('gone'));
    await expect(run.pod.claimRenewal.poll()).rejects.toThrow('gone');
    expect(run.context.signal.aborted).toBe(false);
    await end(run);
  });

  it('waits a second for the renewal after a stall, and continues if the job was not reclaimed', async () => {
    const run = await startJob();
    run.clock.advance(4 * MINUTE);
    const hung = hang(run.pod, 'updateMany');
    const poll = run.pod.claimRenewal.poll();
    await hung.called;
    run.clock.advance(999);
    await hung.respond();
    await poll;
    expect(run.context.signal.aborted).toBe(false);
    await end(run);
  });

  it('detects a lost claim on the next poll if the ownership query failed', async () => {
    const run = await startJob();
    await run.pod.jobs.updateOne({}, { $set: { claim_token: 'another' } });
    const find = run.pod.jobs.find.bind(run.pod.jobs);
    run.pod.jobs.find = () => {
      run.pod.jobs.find = find;
      throw new Error('gone');
    };
    await expect(run.pod.claimRenewal.poll()).rejects.toThrow('gone');
    await run.pod.claimRenewal.poll();
    expect(run.context.signal.reason).toMatchObject({ why: 'claim_lost' });
    await run.pod.longLane.idle();
  });

  it('does not abort a handler that keeps running after ctx.complete', async () => {
    const run = await startJob();
    const pollAgain = async (): Promise<void> => {
      run.clock.advance(MINUTE);
      await run.pod.claimRenewal.poll();
    };
    let hungQuery: HungCommand | undefined;
    let poll: Promise<void> | undefined;
    await run.context.complete(async (tx) =>
      tx.afterCommit(async () => {
        await pollAgain(); // this lease renewal finishes before `ctx.complete` resolves
        hungQuery = hang(run.pod, 'find');
        poll = pollAgain(); // this lease renewal is still in progress when `ctx.complete` resolves
        await hungQuery.called;
      }),
    );
    await hungQuery!.respond();
    await poll;
    for (let minute = 0; minute < 5; minute++) await pollAgain();
    expect(run.context.signal.aborted).toBe(false);
    expect(run.pod.eventsOf('claim_lost')).toEqual([]);
    await end(run);
  });

  it('ignores a renewal with the wrong claim token', async () => {
    const run = await startJob();
    const job = (await run.pod.jobs.findOne())!;
    const far = new Date(run.clock.now().getTime() + 60 * MINUTE);
    expect(await renewClaims(run.pod.collections, [{ ...job, claim_token: 'another' }], far)).toEqual({
      matched: 0,
      locked: [],
    });
    expect((await run.pod.jobs.findOne())!.lease_until).toEqual(job.lease_until);
    await end(run);
  });
});
