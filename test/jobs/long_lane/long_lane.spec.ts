import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { setImmediate as turn, setTimeout } from 'node:timers/promises';
import { ClaimLostError } from '../../../src/common/errors.js';
import type { Job, JobContext } from '../../../src/jobs/jobs.types.js';
import { Claims } from '../../../src/jobs/long_lane/claim_jobs.js';
import { concurrencySlotName } from '../../../src/jobs/policy/choose_jobs_to_claim.js';
import { claimJobs, readClaimed } from '../../../src/jobs/store/long_lane.store.js';
import type { JobDoc } from '../../../src/jobs/store/jobs.schema.js';
import { JobTargetsRegistry } from '../../../src/jobs/targets/job_targets.registry.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { SHUTDOWN_MARGIN_MS } from '../../../src/jobs/pod/shutdown_timeouts.js';
import { JobRejected, TargetOutcomeUnknown, TargetUnreachable } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { waitFor } from '../../support/wait_for.js';

const MINUTE = 60_000;
const T = 'test:work';

/** Provides handlers that block until the test resolves or rejects them. */
class Gate {
  readonly seen: Job[] = [];
  readonly contexts: JobContext[] = [];
  private readonly waiting: { resolve(): void; reject(error: unknown): void }[] = [];
  private arrivals: (() => void)[] = [];

  target(options: Partial<JobTargetOptions> = {}): JobTargetOptions {
    return { name: T, lane: 'long', handler: (job, context) => this.run(job, context), ...options };
  }

  /** Resolves once a total of `count` runs have started. */
  async started(count: number): Promise<void> {
    while (this.seen.length < count) await new Promise<void>((resolve) => this.arrivals.push(resolve));
  }

  open(): void {
    for (const each of this.waiting.splice(0)) each.resolve();
  }

  failFirst(error: unknown): void {
    this.waiting.shift()?.reject(error);
  }

  fail(error: unknown): void {
    for (const each of this.waiting.splice(0)) each.reject(error);
  }

  private run(job: Job, context: JobContext): Promise<void> {
    this.seen.push(job);
    this.contexts.push(context);
    for (const arrived of this.arrivals.splice(0)) arrived();
    return new Promise((resolve, reject) => {
      this.waiting.push({ resolve, reject });
      context.signal.addEventListener('abort', () => reject(context.signal.reason as Error));
    });
  }
}

class Recorder {
  readonly seen: Job[] = [];
  fail: (job: Job) => unknown = () => undefined;

  target(options: Partial<JobTargetOptions> = {}): JobTargetOptions {
    const handler = async (job: Job): Promise<void> => {
      this.seen.push(job);
      const error = this.fail(job);
      if (error) throw error;
    };
    return { name: T, lane: 'long', handler, ...options };
  }
}

describe('long lane', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  const buildJobs = (count: number, extra: object = {}): { target: string; payload: number }[] =>
    Array.from({ length: count }, (_, payload) => ({ target: T, payload, ...extra }));

  const findOnlyJob = async (pod: TestPod): Promise<JobDoc> => (await pod.jobs.findOne())!;

  describe('claims', () => {
    it('deletes a job that succeeded', async () => {
      const recorder = new Recorder();
      const pod = await db.pod({}, [recorder.target()]);
      await pod.sideEffect.enqueue(T, { a: 1 }, { key: 'k', headers: { h: 'v' } });
      await pod.drain();
      expect(recorder.seen).toMatchObject([{ payload: { a: 1 }, key: 'k', headers: { h: 'v' }, attempts: 0 }]);
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('claims up to the concurrency limit, with one token and a 5-minute lease', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()], clock);
      await pod.sideEffect.enqueueMany(buildJobs(12));
      expect(await pod.longLane.startOnce()).toBe(10);
      expect(await pod.longLane.startOnce()).toBe(0);
      const running = await pod.jobs.find({ status: 'RUNNING' }).toArray();
      expect(running).toHaveLength(10);
      expect(new Set(running.map((job) => job.claim_token)).size).toBe(1);
      expect(running[0]!.lease_until).toEqual(new Date(clock.now().getTime() + 5 * MINUTE));
      gate.open();
      await pod.longLane.idle();
      expect(await pod.longLane.startOnce()).toBe(2);
      gate.open();
      await pod.longLane.idle();
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it.each([
      ['one by one', 1],
      ['claimed together', 4],
    ])('starts jobs by priority, then due time: %s', async (_, concurrency) => {
      const recorder = new Recorder();
      const pod = await db.pod({ long_lane: { concurrency } }, [recorder.target()]);
      for (const [payload, priority] of [
        ['low', 1],
        ['normal', 2],
        ['high', 3],
      ] as const)
        await pod.sideEffect.enqueue(T, payload, { priority });
      await pod.sideEffect.enqueue(T, 'normal too', {});
      await pod.drain();
      expect(recorder.seen.map((job) => job.payload)).toEqual(['high', 'normal', 'normal too', 'low']);
    });

    it('starts the most urgent jobs first across all targets', async () => {
      const recorder = new Recorder();
      const targets = ['a:x', 'b:x'].map((name) => recorder.target({ name }));
      const pod = await db.pod({ long_lane: { concurrency: 2 } }, targets);
      await pod.sideEffect.enqueueMany([1, 2, 3].map((payload) => ({ target: 'a:x', payload })));
      await pod.sideEffect.enqueue('b:x', 'urgent', { priority: 3 });
      await pod.longLane.runOnce();
      expect(recorder.seen.map((job) => job.payload)).toContain('urgent');
    });

    it('does not claim a job before it is due', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      const pod = await db.pod({}, [recorder.target()], clock);
      await pod.sideEffect.enqueue(T, 1, { delay_ms: MINUTE, priority: 3 });
      await pod.drain();
      expect(recorder.seen).toHaveLength(0);
      clock.advance(MINUTE);
      await pod.drain();
      expect(recorder.seen).toHaveLength(1);
    });

    it('respects the concurrency of a target on each pod', async () => {
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target({ concurrency: 3 })]);
      await pod.sideEffect.enqueueMany(buildJobs(8));
      expect(await pod.longLane.startOnce()).toBe(3);
      expect(await pod.longLane.startOnce()).toBe(0);
      gate.open();
      await pod.longLane.idle();
    });

    it('does not busy-poll a target that has waiting jobs but no free slot', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const options = { workers: 'on', long_lane: { idle_poll_ms: [1_234] } } as const;
      const pod = await db.pod(options, [gate.target({ concurrency: 3 })], clock);
      await pod.sideEffect.enqueueMany(buildJobs(8));
      let waits = false;
      void clock.waitForTimer(1_234).then(() => (waits = true));
      while (!(waits && gate.seen.length === 3)) {
        clock.advance(0);
        await turn();
      }
      let commandCount = 0;
      pod.connection.getClient().on('commandStarted', () => commandCount++);
      const waiting = clock.waitForTimer(1_234).then(() => (commandCount = -Infinity));
      while (commandCount >= 0 && commandCount < 100) {
        clock.advance(0);
        await turn();
      }
      expect(commandCount).toBe(-Infinity); // -Infinity means that the lane went to sleep before its 100th command
      await waiting;
      gate.open();
      await gate.started(6);
      gate.open();
      await gate.started(8);
      gate.open();
    });

    it('runs each job once when two pods claim concurrently', async () => {
      const recorder = new Recorder();
      const pods = [await db.pod({}, [recorder.target()]), await db.pod({}, [recorder.target()])];
      await pods[0]!.sideEffect.enqueueMany(buildJobs(100));
      await Promise.all(pods.map((pod) => pod.drain()));
      expect(recorder.seen.map((job) => job.payload as number).sort((a, b) => a - b)).toEqual(
        Array.from({ length: 100 }, (_, index) => index),
      );
    });

    it('splits a backlog between live pods without claim conflicts', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pods = [];
      for (let index = 0; index < 4; index++) pods.push(await db.pod({}, [gate.target()], clock));
      for (let beat = 0; beat < 2; beat++) for (const pod of pods) await pod.leases.heartbeat();
      await pods[0]!.sideEffect.enqueueMany(buildJobs(200));
      // Keep the pods in step. Every pod reads its candidate jobs before any pod claims, and every pod claims before
      // any pod prefetches its next candidates. Otherwise a pod could try to claim jobs that another pod has already
      // claimed.
      let together = true;
      let arrived: (() => void)[] = [];
      const barrier = async (): Promise<void> => {
        if (!together) return;
        await new Promise<void>((resolve) => {
          arrived.push(resolve);
          if (arrived.length < pods.length) return;
          for (const go of arrived) go();
          arrived = [];
        });
      };
      for (const { jobs } of pods) {
        const updateMany = jobs.updateMany.bind(jobs);
        const claim = async (...args: Parameters<typeof updateMany>) => {
          await barrier();
          const claimed = await updateMany(...args);
          await barrier();
          return claimed;
        };
        Object.assign(jobs, { updateMany: claim });
      }
      for (let round = 0; round < 4; round++) {
        await Promise.all(pods.map((pod) => pod.longLane.startOnce()));
        gate.open();
        await Promise.all(pods.map((pod) => pod.longLane.idle()));
      }
      const claims = pods.flatMap((pod) => pod.eventsOf('claimed'));
      expect(claims.filter(({ conflicts }) => conflicts > 0)).toEqual([]);
      expect(gate.seen.length).toBeGreaterThan(100);
      together = false;
      while (gate.seen.length < 200) {
        await Promise.all(pods.map((pod) => pod.longLane.startOnce()));
        gate.open();
        await Promise.all(pods.map((pod) => pod.longLane.idle()));
      }
      expect(await pods[0]!.jobs.countDocuments()).toBe(0);
    });

    it('ignores jobs of a target that this pod has not registered', async () => {
      const podWithTarget = await db.pod({}, [new Recorder().target()]);
      const other = await db.pod({}, [new Recorder().target({ name: 'other:thing' })]);
      await podWithTarget.sideEffect.enqueue(T, 1);
      await other.drain();
      expect(await findOnlyJob(other)).toMatchObject({ status: 'PENDING', attempts: 0 });
    });

    it('does not claim a job that is already claimed or not due', async () => {
      const pod = await db.pod({}, [new Recorder().target()]);
      await pod.sideEffect.enqueueMany([...buildJobs(1), { target: T, payload: 'later', delay_ms: MINUTE }]);
      const ids = (await pod.jobs.find().toArray()).map((job) => job._id);
      const now = pod.now();
      const claim = (token: string) => ({
        pod: token,
        token,
        now,
        until: new Date(now.getTime() + MINUTE),
        limited: [],
      });
      await claimJobs(pod.collections, await pod.jobs.find().toArray(), claim('first'));
      await claimJobs(pod.collections, await pod.jobs.find().toArray(), claim('second'));
      expect(await readClaimed(pod.collections, ids, 'first')).toHaveLength(1);
      expect(await readClaimed(pod.collections, ids, 'second')).toHaveLength(0);
    });

    it('finds and runs a claimed job in the next round if the response was lost', async () => {
      const recorder = new Recorder();
      const pod = await db.pod({}, [recorder.target()]);
      await pod.sideEffect.enqueue(T, 1);
      const updateMany = pod.jobs.updateMany.bind(pod.jobs);
      pod.jobs.updateMany = async (...args) => {
        await updateMany(...args);
        pod.jobs.updateMany = updateMany;
        throw new Error('the reply was lost');
      };
      await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'RUNNING' });
      await pod.longLane.runOnce();
      expect(recorder.seen).toHaveLength(1);
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('releases a job without running it if its claim is found after the lease expired', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      const pod = await db.pod({}, [recorder.target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      const find = pod.jobs.updateMany.bind(pod.jobs);
      pod.jobs.updateMany = async (...args) => {
        pod.jobs.updateMany = find;
        await find(...args);
        throw new Error('the reply was lost');
      };
      await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
      clock.advance(5 * MINUTE);
      await pod.longLane.startOnce();
      await pod.longLane.idle();
      expect(recorder.seen).toHaveLength(0);
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
    });
  });

  describe('outcomes', () => {
    it('releases the claim after a failure, backs off 1, 2, 4, 8 and 16 minutes, then marks the job DEAD', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      recorder.fail = () => new Error('no');
      const pod = await db.pod({}, [recorder.target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      for (const [index, minutes] of [1, 2, 4, 8, 16].entries()) {
        await pod.drain();
        const job = await findOnlyJob(pod);
        expect(job).toMatchObject({ status: 'PENDING', attempts: index + 1, last_error: 'no' });
        expect(job.next_run_at).toEqual(new Date(clock.now().getTime() + minutes * MINUTE));
        for (const field of ['claimed_by', 'claim_token', 'lease_until', 'running_code', 'started_at'])
          expect(job).not.toHaveProperty(field);
        clock.advance(minutes * MINUTE);
      }
      await pod.drain();
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'DEAD', attempts: 6, closed_at: clock.now() });
      expect((await findOnlyJob(pod)).history).toHaveLength(6);
    });

    it('applies the retry policy and max_attempts of a job code', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      recorder.fail = () => new Error('no');
      const codes = { hasty: { max_attempts: 2, retry: { base_ms: 1000, cap_ms: 1000 } } };
      const pod = await db.pod({}, [recorder.target({ codes })], clock);
      await pod.sideEffect.enqueue(T, 1, { code: 'hasty' });
      await pod.drain();
      expect((await findOnlyJob(pod)).next_run_at).toEqual(new Date(clock.now().getTime() + 500));
      clock.advance(500);
      await pod.drain();
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'DEAD', attempts: 2 });
    });

    it('marks a rejected job DEAD immediately', async () => {
      const recorder = new Recorder();
      recorder.fail = () => new JobRejected('never');
      const pod = await db.pod({}, [recorder.target()]);
      await pod.sideEffect.enqueue(T, 1);
      await pod.drain();
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'DEAD', last_error: 'never' });
    });

    it('pauses an unreachable target without using attempts', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      recorder.fail = () => new TargetUnreachable('down');
      const pod = await db.pod({}, [recorder.target()], clock);
      await pod.sideEffect.enqueueMany(buildJobs(3));
      await pod.drain();
      const before = recorder.seen.length;
      expect(await pod.jobs.countDocuments({ status: 'PENDING', attempts: 0 })).toBe(3);
      clock.advance(30_000);
      await pod.drain();
      expect(recorder.seen).toHaveLength(before + 1); // only one job ran, as the circuit-breaker probe
      recorder.fail = () => undefined;
      clock.advance(30_000);
      await pod.drain();
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('releases the probe permit if the claim fails, so the next round can probe', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      recorder.fail = () => new TargetUnreachable('down');
      const pod = await db.pod({}, [recorder.target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      await pod.longLane.runOnce();
      clock.advance(30_000);
      pod.longLane.hint(T);
      const find = pod.jobs.find.bind(pod.jobs);
      pod.jobs.find = () => {
        pod.jobs.find = find;
        throw new Error('the database is gone');
      };
      await expect(pod.longLane.runOnce()).rejects.toThrow('gone');
      await pod.pause.flush();
      recorder.fail = () => undefined;
      pod.longLane.hint(T);
      await pod.longLane.runOnce();
      expect(recorder.seen).toHaveLength(2);
    });

    it('ramps up concurrency after a target recovers', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      recorder.fail = () => new TargetUnreachable('down');
      const pod = await db.pod({}, [recorder.target()], clock);
      await pod.sideEffect.enqueueMany(buildJobs(20));
      await pod.longLane.runOnce();
      recorder.fail = () => undefined;
      clock.advance(30_000);
      const rounds: number[] = [];
      for (let round = 0; round < 3; round++) rounds.push(await pod.longLane.runOnce());
      expect(rounds[0]).toBe(1); // the first iteration runs only the circuit-breaker probe
      expect(rounds[1]).toBeLessThan(5);
      expect(rounds[2]).toBeGreaterThan(rounds[1]!);
      await pod.drain();
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('does not resume a target when a run that started before the pause succeeds', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()], clock);
      await pod.sideEffect.enqueueMany(buildJobs(2));
      await pod.longLane.startOnce();
      await gate.started(2);
      gate.failFirst(new TargetUnreachable('down'));
      while (pod.eventsOf('target_paused').length === 0) await turn();
      gate.open();
      await pod.longLane.idle();
      expect(pod.eventsOf('target_resumed')).toHaveLength(0);
    });

    it('marks an at-most-once job DEAD after an unknown outcome, and keeps an at-least-once job waiting', async () => {
      const recorder = new Recorder();
      recorder.fail = () => new TargetOutcomeUnknown('no answer');
      const pod = await db.pod({}, [
        recorder.target({ name: 'once:x', delivery_mode: 'at_most_once' }),
        recorder.target({ name: 'again:x' }),
      ]);
      await pod.sideEffect.enqueue('once:x', 1);
      await pod.sideEffect.enqueue('again:x', 1);
      await pod.drain();
      expect(await pod.jobs.findOne({ target: 'once:x' })).toMatchObject({ status: 'DEAD' });
      expect(await pod.jobs.findOne({ target: 'again:x' })).toMatchObject({ status: 'PENDING', attempts: 0 });
    });

    it('frees the slot after a timeout: an at-least-once job uses an attempt, an at-most-once job becomes DEAD', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const options = { timeout_ms: 1000 };
      const pod = await db.pod(
        {},
        [
          gate.target({ name: 'again:x', ...options }),
          gate.target({ name: 'once:x', ...options, delivery_mode: 'at_most_once' }),
        ],
        clock,
      );
      await pod.sideEffect.enqueue('again:x', 1);
      await pod.sideEffect.enqueue('once:x', 1);
      await pod.longLane.startOnce();
      await gate.started(2);
      clock.advance(1000);
      await pod.longLane.idle();
      expect(gate.contexts.every(({ signal }) => signal.aborted)).toBe(true);
      expect(await pod.jobs.findOne({ target: 'again:x' })).toMatchObject({ status: 'PENDING', attempts: 1 });
      expect(await pod.jobs.findOne({ target: 'once:x' })).toMatchObject({ status: 'DEAD' });
      expect(pod.eventsOf('target_paused')).toHaveLength(0);
    });

    it('keeps the slot of an exclusive job until its handler returns, even after the timeout', async () => {
      const clock = new FakeClock();
      const contexts: JobContext[] = [];
      let end = (): void => undefined;
      const handler = (_: Job, context: JobContext): Promise<void> => {
        contexts.push(context);
        return new Promise((resolve) => (end = resolve)); // ignores the abort signal
      };
      const target = { name: T, lane: 'long', handler, exclusive: true, timeout_ms: 60 * MINUTE } as const;
      const [pod, other] = [await db.pod({}, [target], clock), await db.pod({}, [target], clock)];
      for (const no of [1, 2]) await pod.sideEffect.enqueue(T, no);
      await pod.longLane.startOnce();
      for (let minute = 0; minute < 150; minute++) {
        clock.advance(MINUTE);
        await pod.claimRenewal.poll();
      }
      expect(contexts.map(({ signal }) => signal.aborted)).toEqual([true]);
      expect(pod.eventsOf('run_over_time')).toMatchObject([{ row: { target: T, attempts: 0 }, ms: 60 * MINUTE }]);
      expect([await other.sweeper.sweep(), await other.longLane.startOnce()]).toEqual([0, 0]);
      end();
      await pod.longLane.idle();
      expect(await pod.jobs.find().toArray()).toMatchObject([{ payload: 2, status: 'PENDING', attempts: 0 }]);
      expect(await other.longLane.startOnce()).toBe(1);
      end();
      await other.longLane.idle();
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('counts an attempt when the handler of an exclusive job aborts on timeout', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target({ exclusive: true, timeout_ms: 1000 })], clock);
      await pod.sideEffect.enqueue(T, 1);
      await pod.longLane.startOnce();
      await gate.started(1);
      clock.advance(1000);
      await pod.longLane.idle();
      expect(await findOnlyJob(pod)).toMatchObject({
        status: 'PENDING',
        attempts: 1,
        last_error: 'job timed out after 1000 ms',
      });
    });

    it('keeps the claim and retries the outcome write until the database is available', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      const pod = await db.pod({}, [recorder.target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      const deleteMany = pod.jobs.deleteMany.bind(pod.jobs);
      let failures = 0;
      pod.jobs.deleteMany = async (...args) => {
        if (failures++ < 1) throw new Error('the database is gone');
        return deleteMany(...args);
      };
      await pod.longLane.startOnce();
      while (pod.eventsOf('outcome_kept').length === 0) await turn();
      expect(pod.claimRenewal.claimedJobs()).toHaveLength(1);
      clock.advance(1000);
      await pod.longLane.idle();
      expect(recorder.seen).toHaveLength(1);
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('keeps a finished job as DONE with keep_done_ms, and still deduplicates its key', async () => {
      const clock = new FakeClock();
      const pod = await db.pod({}, [new Recorder().target({ keep_done_ms: MINUTE })], clock);
      await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'd' });
      await pod.drain();
      const job = await findOnlyJob(pod);
      expect(job).toMatchObject({ status: 'DONE', expire_at: new Date(clock.now().getTime() + MINUTE) });
      expect(job).not.toHaveProperty('claim_token');
      expect(await pod.sideEffect.enqueue(T, 1, { dedupe_key: 'd' })).toMatchObject({ inserted: false });
    });

    it('sets expire_at on a dead job with keep_dead_ms', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      recorder.fail = () => new JobRejected('never');
      const pod = await db.pod({}, [recorder.target({ keep_dead_ms: MINUTE })], clock);
      await pod.sideEffect.enqueue(T, 1);
      await pod.drain();
      expect(await findOnlyJob(pod)).toMatchObject({
        status: 'DEAD',
        expire_at: new Date(clock.now().getTime() + MINUTE),
      });
    });
  });

  describe('leases', () => {
    it('renews the claim of a 7-minute run so that it is never reclaimed', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()], clock);
      const other = await db.pod({}, [gate.target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      await pod.longLane.startOnce();
      for (let minute = 0; minute < 7; minute++) {
        clock.advance(MINUTE);
        await pod.claimRenewal.poll();
        expect(await other.sweeper.sweep()).toBe(0);
      }
      gate.open();
      await pod.longLane.idle();
      expect(gate.seen).toHaveLength(1);
      expect(gate.contexts[0]!.signal.aborted).toBe(false);
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('renews all running jobs with one update', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()], clock);
      await pod.sideEffect.enqueueMany(buildJobs(10));
      await pod.longLane.startOnce();
      clock.advance(MINUTE);
      const commands = await pod.commandsOf(() => pod.claimRenewal.poll());
      expect(commands.filter((name) => name === 'update')).toHaveLength(1);
      gate.open();
      await pod.longLane.idle();
    });

    it('counts a crash and runs the job again after the lease of a crashed pod expires', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const crashing = await db.pod({}, [gate.target()], clock);
      await crashing.sideEffect.enqueue(T, 1);
      await crashing.longLane.startOnce();
      await crashing.crash();
      const recorder = new Recorder();
      const pod = await db.pod({}, [recorder.target()], clock);
      clock.advance(5 * MINUTE - 1);
      expect(await pod.sweeper.sweep()).toBe(0);
      clock.advance(1);
      expect(await pod.sweeper.sweep()).toBe(1);
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'PENDING', crashes: 1, attempts: 0 });
      await pod.drain();
      expect(recorder.seen).toHaveLength(1);
    });

    it('marks a poison job DEAD at max_crashes', async () => {
      const clock = new FakeClock();
      const pod = await db.pod({ max_crashes: 2 }, [new Gate().target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      for (let crash = 1; crash <= 2; crash++) {
        const crashing = await db.pod({ max_crashes: 2 }, [new Gate().target()], clock);
        expect(await crashing.longLane.startOnce()).toBe(1);
        await crashing.crash();
        clock.advance(5 * MINUTE);
        await pod.sweeper.sweep();
      }
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'DEAD', crashes: 2 });
      expect((await findOnlyJob(pod)).last_error).toContain('lease expired');
    });

    it('lets a target override max_crashes', async () => {
      const clock = new FakeClock();
      const strict = { ...new Gate().target(), max_crashes: 1 };
      const pod = await db.pod({}, [strict], clock);
      await pod.sideEffect.enqueue(T, 1);
      const crashing = await db.pod({}, [strict], clock);
      expect(await crashing.longLane.startOnce()).toBe(1);
      await crashing.crash();
      clock.advance(5 * MINUTE);
      await pod.sweeper.sweep();
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'DEAD', crashes: 1 });
    });

    it('runs jobs one at a time after they were in two crashes', async () => {
      const clock = new FakeClock();
      const pod = await db.pod({}, [new Gate().target()], clock);
      await pod.sideEffect.enqueueMany(buildJobs(3));
      for (let crash = 0; crash < 2; crash++) {
        const crashing = await db.pod({}, [new Gate().target()], clock);
        expect(await crashing.longLane.startOnce()).toBe(3); // after only one crash, the jobs still run together
        await crashing.crash();
        clock.advance(5 * MINUTE);
        await pod.sweeper.sweep();
      }
      const gate = new Gate();
      const next = await db.pod({}, [gate.target()], clock);
      await next.sideEffect.enqueue(T, 'innocent');
      await next.longLane.startOnce();
      await gate.started(2);
      expect(gate.seen.filter((job) => job.payload !== 'innocent')).toHaveLength(1);
      gate.open();
      await next.longLane.idle();
      const later = new Date(clock.now().getTime() + 10_000);
      expect(await next.jobs.find().toArray()).toMatchObject(
        [1, 2].map(() => ({ status: 'PENDING', crashes: 2, attempts: 0, next_run_at: later })),
      );
      for (let round = 0; round < 2; round++) {
        clock.advance(10_000);
        expect(await next.longLane.startOnce()).toBeGreaterThan(0);
        gate.open();
        await next.longLane.idle();
      }
      expect(gate.seen).toHaveLength(4);
      expect(await next.jobs.countDocuments()).toBe(0);
    });

    it('does not start a job whose claim may expire before its first renewal', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder();
      const pod = await db.pod({}, [recorder.target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      const updateMany = pod.jobs.updateMany.bind(pod.jobs);
      pod.jobs.updateMany = async (...args) => {
        pod.jobs.updateMany = updateMany;
        const result = await updateMany(...args);
        // Delay the response to the claim by 4 minutes. The 5-minute lease would then expire at its first renewal.
        clock.advance(4 * MINUTE);
        return result;
      };
      await pod.longLane.runOnce();
      expect(recorder.seen).toHaveLength(0);
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'PENDING', attempts: 0 });
    });

    it('marks an at-most-once job DEAD when its lease expires', async () => {
      const clock = new FakeClock();
      const target = { delivery_mode: 'at_most_once' } as const;
      const crashing = await db.pod({}, [new Gate().target(target)], clock);
      await crashing.sideEffect.enqueue(T, 1);
      await crashing.longLane.startOnce();
      await crashing.crash();
      const recorder = new Recorder();
      const pod = await db.pod({}, [recorder.target(target)], clock);
      clock.advance(5 * MINUTE);
      await pod.sweeper.sweep();
      await pod.drain();
      expect(recorder.seen).toHaveLength(0);
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'DEAD' });
      expect(pod.eventsOf('dead')).toHaveLength(1);
    });

    it.each([
      ['is deleted when its original pod reports a late success', 'lease_expired', 0],
      ['stays DEAD if it was retried and failed in the meantime', 'answered', 1],
    ])('an at-most-once job that crash recovery marked DEAD %s', async (_, deathClass, left) => {
      const clock = new FakeClock();
      const gate = new Gate();
      const target = { delivery_mode: 'at_most_once' } as const;
      const stalled = await db.pod({}, [gate.target(target)], clock);
      await stalled.sideEffect.enqueue(T, 1);
      await stalled.longLane.startOnce();
      await gate.started(1);
      const pod = await db.pod({}, [gate.target(target)], clock);
      clock.advance(5 * MINUTE);
      await pod.sweeper.sweep();
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'DEAD', death: { class: 'lease_expired' } });
      await pod.jobs.updateOne({}, { $set: { 'death.class': deathClass } });
      gate.open();
      await stalled.longLane.idle();
      expect(await pod.jobs.countDocuments()).toBe(left);
      expect(stalled.eventsOf('delivered_after_all')).toHaveLength(1 - left);
    });

    it('keeps the claim if it is renewed between the read and the write of a sweep', async () => {
      const clock = new FakeClock();
      const crashing = await db.pod({}, [new Gate().target()], clock);
      await crashing.sideEffect.enqueue(T, 1);
      await crashing.longLane.startOnce();
      await crashing.crash();
      const pod = await db.pod({}, [new Recorder().target()], clock);
      clock.advance(5 * MINUTE);
      const bulkWrite = pod.jobs.bulkWrite.bind(pod.jobs);
      pod.jobs.bulkWrite = async (...args) => {
        await pod.jobs.updateOne({}, { $set: { lease_until: new Date(clock.now().getTime() + MINUTE) } });
        return bulkWrite(...args);
      };
      expect(await pod.sweeper.sweep()).toBe(0);
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'RUNNING', crashes: 0 });
    });

    it('does not reclaim jobs of a target that this pod has not registered', async () => {
      const clock = new FakeClock();
      const crashing = await db.pod({}, [new Gate().target()], clock);
      await crashing.sideEffect.enqueue(T, 1);
      await crashing.longLane.startOnce();
      await crashing.crash();
      const other = await db.pod({}, [new Recorder().target({ name: 'other:thing' })], clock);
      clock.advance(5 * MINUTE);
      expect(await other.sweeper.sweep()).toBe(0);
      expect(await findOnlyJob(other)).toMatchObject({ status: 'RUNNING', crashes: 0 });
    });

    it('aborts the handler and ignores the outcome of a stalled pod whose job was reclaimed', async () => {
      const stalled = new FakeClock();
      const gate = new Gate();
      const a = await db.pod({}, [gate.target()], stalled);
      await a.sideEffect.enqueue(T, 1);
      await a.longLane.startOnce();
      const clock = new FakeClock();
      clock.advance(5 * MINUTE);
      const second = new Gate();
      const b = await db.pod({}, [second.target()], clock);
      await b.sweeper.sweep();
      await b.longLane.startOnce();
      await second.started(1);

      stalled.advance(MINUTE); // Pod `a` resumes. Its clock was frozen too, so it believes that its lease is valid.
      await a.claimRenewal.poll();
      expect(gate.contexts[0]!.signal.aborted).toBe(true);
      await a.longLane.idle();
      expect(a.eventsOf('claim_lost').map(({ where }) => where)).toEqual(['renewal', 'outcome']);
      expect(await findOnlyJob(b)).toMatchObject({ status: 'RUNNING', claimed_by: expect.any(String), attempts: 0 });
      second.open();
      await b.longLane.idle();
      expect(await b.jobs.countDocuments()).toBe(0);
    });

    it('does not delete a reclaimed job when its first run succeeds late', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const a = await db.pod({}, [gate.target()], clock);
      await a.sideEffect.enqueue(T, 1);
      await a.longLane.startOnce();
      await gate.started(1);
      clock.advance(5 * MINUTE);
      const second = new Gate();
      const b = await db.pod({}, [second.target()], clock);
      await b.sweeper.sweep();
      await b.longLane.startOnce();
      gate.open(); // pod `a` has not noticed yet that pod `b` now owns the job
      await a.longLane.idle();
      expect(await b.jobs.countDocuments({ status: 'RUNNING' })).toBe(1);
      expect(a.eventsOf('claim_lost')).toHaveLength(1);
      second.open();
      await b.longLane.idle();
    });

    it('aborts the handler if the claim deadline passes without a renewal', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      await pod.longLane.startOnce();
      await gate.started(1);
      clock.advance(5 * MINUTE);
      pod.jobs.updateMany = () => Promise.reject(new Error('the database is gone'));
      await expect(pod.claimRenewal.poll()).rejects.toThrow('gone');
      expect(gate.contexts[0]!.signal.aborted).toBe(true);
      await pod.longLane.idle();
    });

    it.each([
      ['at_most_once', { status: 'DEAD', attempts: 0 }],
      ['at_least_once', { status: 'PENDING', attempts: 0 }],
    ] as const)(
      'counts no attempt for a failure caused by a lost claim, even before the job is reclaimed (%s)',
      async (delivery_mode, expected) => {
        const clock = new FakeClock();
        const gate = new Gate(); // the gate's handler throws when the engine aborts the run
        const pod = await db.pod({}, [gate.target({ delivery_mode })], clock);
        await pod.sideEffect.enqueue(T, 1);
        await pod.longLane.startOnce();
        await gate.started(1);
        clock.advance(5 * MINUTE);
        const updateMany = pod.jobs.updateMany.bind(pod.jobs);
        pod.jobs.updateMany = () => Promise.reject(new Error('the database is gone'));
        await expect(pod.claimRenewal.poll()).rejects.toThrow('gone');
        pod.jobs.updateMany = updateMany;
        await pod.longLane.idle();
        expect(await findOnlyJob(pod)).toMatchObject(expected);
      },
    );

    it('does not sweep jobs that are running on the same pod', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      await pod.longLane.startOnce();
      clock.advance(5 * MINUTE);
      expect(await pod.sweeper.sweep()).toBe(0);
      gate.open();
      await pod.longLane.idle();
      expect(gate.seen).toHaveLength(1);
    });
  });

  describe('exclusive codes', () => {
    it('runs one job per code across all pods, without blocking other codes', async () => {
      const gate = new Gate();
      const pods = [
        await db.pod({}, [gate.target({ exclusive: true })]),
        await db.pod({}, [gate.target({ exclusive: true })]),
      ];
      await pods[0]!.sideEffect.enqueueMany([...buildJobs(3, { code: 'a' }), ...buildJobs(1, { code: 'b' })]);
      await Promise.all(pods.map((pod) => pod.longLane.startOnce()));
      for (const pod of pods) await pod.longLane.startOnce();
      const running = await pods[0]!.jobs.find({ status: 'RUNNING' }).toArray();
      expect(new Set(running.map((job) => job.running_code))).toEqual(new Set(['a', 'b']));
      for (let round = 0; round < 3; round++) {
        gate.open();
        for (const pod of pods) await pod.longLane.idle();
        for (const pod of pods) await pod.longLane.startOnce();
      }
      expect(gate.seen).toHaveLength(4);
    });

    it('skips a busy code without an error when the unique index rejects the claim', async () => {
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target({ exclusive: true })]);
      await pod.sideEffect.enqueueMany([...buildJobs(1, { code: 'a' }), ...buildJobs(1, { code: 'b' })]);
      // Simulate a race. This pod sees that no job of type `a` is running. Another pod then starts such a job first.
      const findOneAndUpdate = pod.jobs.findOneAndUpdate.bind(pod.jobs);
      let first = true;
      pod.jobs.findOneAndUpdate = (async (...args: Parameters<typeof findOneAndUpdate>) => {
        if (first) {
          first = false;
          const job = (await pod.jobs.findOne({ code: 'a' }))!;
          const { _id, ...rest } = job;
          void _id;
          await pod.jobs.insertOne({
            ...rest,
            dedupe_key: 'elsewhere',
            status: 'RUNNING',
            running_code: 'a',
            claim_token: 'x',
            lease_until: new Date(8e12),
          } as JobDoc);
        }
        return findOneAndUpdate(...args);
      }) as typeof findOneAndUpdate;
      expect(await pod.longLane.startOnce()).toBe(1);
      expect(gate.seen[0]!.code).toBe('b');
      gate.open();
      await pod.longLane.idle();
    });

    it('runs up to max_running jobs of a code across all pods', async () => {
      const gate = new Gate();
      const pods = [
        await db.pod({}, [gate.target({ max_running: 3 })]),
        await db.pod({}, [gate.target({ max_running: 3 })]),
      ];
      await pods[0]!.sideEffect.enqueueMany(buildJobs(6, { code: 'a' }));
      for (let round = 0; round < 2; round++) await Promise.all(pods.map((pod) => pod.longLane.startOnce()));
      const running = await pods[0]!.jobs.find({ status: 'RUNNING' }).toArray();
      expect(new Set(running.map((job) => job.running_code))).toEqual(
        new Set([1, 2, 3].map((slot) => concurrencySlotName('a', slot))),
      );
      gate.open();
      for (const pod of pods) await pod.longLane.idle();
    });

    it('finds a job of another code behind 5,000 waiting jobs of a busy code', async () => {
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target({ exclusive: true })]);
      await pod.sideEffect.enqueueMany(buildJobs(1, { code: 'busy' }));
      await pod.longLane.startOnce();
      await pod.sideEffect.enqueueMany(buildJobs(5000, { code: 'busy' }));
      await pod.sideEffect.enqueue(T, 'other', { code: 'other', priority: 1 });
      expect(await pod.longLane.startOnce()).toBe(1);
      expect(gate.seen[1]!.code).toBe('other');
      gate.open();
      await pod.longLane.idle();
    });

    it('frees the slot of an exclusive job when it is reclaimed', async () => {
      const clock = new FakeClock();
      const crashing = await db.pod({}, [new Gate().target({ exclusive: true })], clock);
      await crashing.sideEffect.enqueueMany(buildJobs(2, { code: 'a' }));
      await crashing.longLane.startOnce();
      await crashing.crash();
      const recorder = new Recorder();
      const pod = await db.pod({}, [recorder.target({ exclusive: true })], clock);
      await pod.drain();
      expect(recorder.seen).toHaveLength(0);
      clock.advance(5 * MINUTE);
      await pod.sweeper.sweep();
      await pod.drain();
      expect(recorder.seen).toHaveLength(2);
    });

    it('frees the slot of an expired job whose target is unknown, and recovers the job when the target returns', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const once = { exclusive: true, delivery_mode: 'at_most_once' } as const;
      const stalled = await db.pod({}, [gate.target(once)], clock);
      await stalled.sideEffect.enqueue(T, 1, { code: 'monthly' });
      await stalled.longLane.startOnce();
      await gate.started(1);
      const recorder = new Recorder();
      const other = { name: 'other:thing', exclusive: true };
      const pod = await db.pod({}, [recorder.target(other)], clock);
      await pod.sideEffect.enqueue(other.name, 2, { code: 'monthly' });
      clock.advance(5 * MINUTE - 1);
      expect(await pod.sweeper.sweep()).toBe(0);
      await pod.drain();
      expect(recorder.seen).toHaveLength(0);
      clock.advance(1);
      expect(await pod.sweeper.sweep()).toBe(1);
      expect(await pod.sweeper.sweep()).toBe(0);
      await pod.drain();
      expect(recorder.seen).toHaveLength(1);
      expect(pod.eventsOf('left_behind')).toMatchObject([{ row: { target: T, code: 'monthly' } }]);
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'RUNNING', crashes: 0 });

      // The first pod had stalled, not crashed. It must abort its handler now. Its job no longer counts toward the
      // concurrency limit, so another job may have started.
      await stalled.claimRenewal.poll();
      expect(gate.contexts[0]!.signal.aborted).toBe(true);
      await stalled.longLane.idle();

      const dead: unknown[] = [];
      const on_end = async (job: Job): Promise<unknown> => dead.push(job.payload);
      const back = await db.pod({}, [recorder.target({ ...once, on_end })], clock);
      await back.sweeper.sweep();
      await back.drain();
      expect(await findOnlyJob(back)).toMatchObject({ status: 'DEAD', crashes: 1 });
      expect(dead).toEqual([1]);
      expect(recorder.seen).toHaveLength(1);
    });

    it('reclaims a job behind many expired jobs of an unknown target', async () => {
      const clock = new FakeClock();
      const crashing = await db.pod({}, [new Gate().target()], clock);
      await crashing.sideEffect.enqueue(T, 1);
      await crashing.longLane.startOnce();
      const { _id, ...left } = await findOnlyJob(crashing);
      const unknownJobs = Array.from({ length: 150 }, (_, at) => ({
        ...left,
        dedupe_key: `${at}`,
        target: 'gone:thing',
      }));
      await crashing.jobs.insertMany(unknownJobs as JobDoc[]);
      await crashing.crash();
      const pod = await db.pod({}, [new Recorder().target()], clock);
      clock.advance(5 * MINUTE);
      expect(await pod.sweeper.sweep()).toBe(1);
      expect(await pod.jobs.findOne({ _id })).toMatchObject({ status: 'PENDING' });
    });
  });

  describe('cancel and progress', () => {
    const request = { at: new Date(), actor: 'ada', reason: 'wrong file' };

    it('aborts and deletes a running job that an admin cancels', async () => {
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()]);
      await pod.sideEffect.enqueue(T, 1);
      await pod.longLane.startOnce();
      await gate.started(1);
      await pod.jobs.updateOne({ status: 'RUNNING' }, { $set: { cancel_requested: request } });
      await pod.claimRenewal.poll();
      expect(gate.contexts[0]!.signal.reason).toMatchObject({ why: 'cancelled' });
      await pod.longLane.idle();
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(pod.eventsOf('cancelled')).toHaveLength(1);
      expect(pod.eventsOf('dead')).toHaveLength(0);
    });

    it('deletes a cancelled job that fails before the pod sees the cancel request', async () => {
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()]);
      await pod.sideEffect.enqueue(T, 1);
      await pod.longLane.startOnce();
      await gate.started(1);
      await pod.jobs.updateOne({ status: 'RUNNING' }, { $set: { cancel_requested: request } });
      gate.fail(new Error('no'));
      await pod.longLane.idle();
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it('deletes a cancelled job of a crashed pod instead of running it again', async () => {
      const clock = new FakeClock();
      const crashing = await db.pod({}, [new Gate().target()], clock);
      await crashing.sideEffect.enqueue(T, 1);
      await crashing.longLane.startOnce();
      await crashing.jobs.updateOne({ status: 'RUNNING' }, { $set: { cancel_requested: request } });
      await crashing.crash();
      const pod = await db.pod({}, [new Recorder().target()], clock);
      clock.advance(5 * MINUTE);
      await pod.sweeper.sweep();
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(pod.eventsOf('cancelled')).toHaveLength(1);
    });

    it('stores progress on the next poll and rejects an invalid percentage', async () => {
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()]);
      await pod.sideEffect.enqueue(T, 1);
      await pod.longLane.startOnce();
      await gate.started(1);
      const { progress } = gate.contexts[0]!;
      progress(10);
      progress(50, 'half');
      expect(() => progress(101)).toThrow('from 0 to 100');
      expect(() => progress(Number.NaN)).toThrow('from 0 to 100');
      await pod.claimRenewal.poll();
      expect((await findOnlyJob(pod)).progress).toMatchObject({ percent: 50, note: 'half' });
      gate.open();
      await pod.longLane.idle();
    });
  });

  describe('completion and on_end', () => {
    it('ctx.complete writes the results and deletes the job in one transaction', async () => {
      const handler = async (_: Job, context: JobContext): Promise<void> =>
        context.complete(
          async (tx) => void (await pod.sideEffect.enqueue('next:x', 'chained', { dedupe_key: 'n' }, tx)),
        );
      const recorder = new Recorder();
      const pod: TestPod = await db.pod({}, [{ name: T, lane: 'long', handler }, recorder.target({ name: 'next:x' })]);
      await pod.sideEffect.enqueue(T, 1);
      await pod.drain();
      expect(recorder.seen.map((job) => job.payload)).toEqual(['chained']);
      expect(await pod.jobs.countDocuments()).toBe(0);
    });

    it.each(['fast', 'long'] as const)(
      'ctx.complete in the %s lane writes nothing if the run no longer owns the job',
      async (lane) => {
        const errors: unknown[] = [];
        const handler = async (job: Job, context: JobContext): Promise<void> => {
          await pod.jobs.deleteOne({ dedupe_key: job.dedupe_key });
          await context
            .complete(async (tx) => void (await pod.sideEffect.enqueue('next:x', 1, {}, tx)))
            .catch((error: unknown) => errors.push(error));
        };
        const pod: TestPod = await db.pod({ partitions: 1 }, [
          { name: T, lane, handler },
          new Recorder().target({ name: 'next:x' }),
        ]);
        await pod.leases.heartbeat();
        await pod.sideEffect.enqueue(T, 1);
        await pod.drain();
        expect(errors).toEqual([expect.any(ClaimLostError)]);
        expect(await pod.jobs.countDocuments()).toBe(0);
      },
    );

    it('rolls back and counts a failed attempt if the ctx.complete callback throws', async () => {
      const handler = async (_: Job, context: JobContext): Promise<void> =>
        context.complete(async (tx) => {
          await pod.sideEffect.enqueue('next:x', 1, {}, tx);
          throw new Error('half way');
        });
      const pod: TestPod = await db.pod({}, [
        { name: T, lane: 'long', handler },
        new Recorder().target({ name: 'next:x' }),
      ]);
      await pod.sideEffect.enqueue(T, 1);
      await pod.drain();
      expect(await pod.jobs.find().toArray()).toMatchObject([{ target: T, attempts: 1, last_error: 'half way' }]);
    });

    it('keeps a job completed if its handler throws after ctx.complete', async () => {
      const handler = async (_: Job, context: JobContext): Promise<void> => {
        await context.complete(async () => undefined);
        throw new Error('too late to matter');
      };
      const pod = await db.pod({}, [{ name: T, lane: 'long', handler }]);
      await pod.sideEffect.enqueue(T, 1);
      await pod.drain();
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(pod.eventsOf('run_ended')).toMatchObject([{ result: 'completed' }]);
    });

    it.each(['fast', 'long'] as const)(
      'on_end in the %s lane writes in the transaction that marks the job DEAD',
      async (lane) => {
        const pod: TestPod = await db.pod({ partitions: 1 }, [
          {
            name: T,
            lane,
            handler: () => Promise.reject(new JobRejected('never')),
            on_end: (job, _, tx) =>
              pod.sideEffect.enqueue('alarm:x', { job: job.id, of: job.payload }, { delay_ms: 1000 }, tx),
          },
          new Recorder().target({ name: 'alarm:x' }),
        ]);
        await pod.leases.heartbeat();
        await pod.sideEffect.enqueue(T, { a: 1 });
        await pod.drain();
        const [dead, alarm] = await pod.jobs.find().sort({ _id: 1 }).toArray();
        expect(dead).toMatchObject({ status: 'DEAD', target: T });
        expect(alarm).toMatchObject({ target: 'alarm:x', payload: { job: dead!._id.toHexString(), of: { a: 1 } } });
      },
    );

    it('rolls back the writes of a failing on_end and still marks the job DEAD', async () => {
      const pod: TestPod = await db.pod({}, [
        {
          name: T,
          lane: 'long',
          handler: () => Promise.reject(new JobRejected('never')),
          on_end: async (_job, _end, tx) => {
            await pod.sideEffect.enqueue('alarm:x', 1, {}, tx);
            throw new Error('the hook is broken');
          },
        },
        new Recorder().target({ name: 'alarm:x' }),
      ]);
      await pod.sideEffect.enqueue(T, 1);
      await pod.drain();
      expect(await pod.jobs.find().toArray()).toMatchObject([{ status: 'DEAD', last_error: 'never' }]);
      expect(pod.eventsOf('on_end_failed')).toHaveLength(1);
    });

    it('calls on_end with the payload when the lease of an at-most-once job expires', async () => {
      const clock = new FakeClock();
      const hookCalls: Job[] = [];
      const target = new Gate().target({
        delivery_mode: 'at_most_once',
        on_end: async (job) => void hookCalls.push(job),
      });
      const crashing = await db.pod({}, [target], clock);
      await crashing.sideEffect.enqueue(T, { a: 1 });
      await crashing.longLane.startOnce();
      await crashing.crash();
      const pod = await db.pod({}, [target], clock);
      clock.advance(5 * MINUTE);
      await pod.sweeper.sweep();
      expect(hookCalls).toMatchObject([{ payload: { a: 1 } }]);
    });
  });

  describe('read-ahead', () => {
    const noop = { name: T, lane: 'long', handler: async () => undefined } as const;

    it('runs each job once even if another pod claims the prefetched jobs', async () => {
      const runs: unknown[] = [];
      const handler: JobTargetOptions['handler'] = async (job) => void runs.push(job.payload);
      const clock = new FakeClock();
      const [a, b] = [
        await db.pod({ long_lane: { concurrency: 10 } }, [{ ...noop, handler }], clock),
        await db.pod({ long_lane: { concurrency: 10 } }, [{ ...noop, handler }], clock),
      ];
      await a.sideEffect.enqueueMany(buildJobs(95));
      await Promise.all([a.drain(), b.drain()]);
      expect(new Set(runs).size).toBe(95);
      expect(runs).toHaveLength(95);
      expect(await a.jobs.countDocuments()).toBe(0);
    });

    it('keeps polling a target until a fresh read finds no more jobs', async () => {
      const pod = await db.pod({ long_lane: { concurrency: 10 } }, [noop]);
      await pod.sideEffect.enqueueMany(buildJobs(25));
      const claims = pod.module.get(Claims);
      const target = pod.module.get(JobTargetsRegistry).require(T);
      const round = async (): Promise<{ rows: number; hot: boolean }> => {
        let hot = false;
        const jobs = await claims.claim([{ target, slots: 10 }], 10, () => void (hot = true));
        return { rows: jobs.length, hot };
      };
      expect([await round(), await round(), await round(), await round()]).toEqual([
        { rows: 10, hot: true },
        { rows: 10, hot: true },
        // The lane read these jobs earlier, so newer jobs may exist. `hot: true` makes the lane poll the target again.
        { rows: 5, hot: true },
        { rows: 0, hot: false },
      ]);
    });
  });

  describe('commands', () => {
    const noop = { name: T, lane: 'long', handler: async () => undefined } as const;

    it.each([
      [100, 0.1],
      [10, 1.1],
    ])('with %i slots, sends at most %f commands per no-op job', async (slots, maxCommands) => {
      const pod = await db.pod({ long_lane: { concurrency: slots } }, [noop]);
      await pod.sideEffect.enqueueMany(buildJobs(300));
      const commands = await pod.commandsOf(() => pod.drain());
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(commands.length / 300).toBeLessThanOrEqual(maxCommands);
    });
  });

  describe('shutdown', () => {
    it('starts no new jobs and lets running jobs finish', async () => {
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()]);
      await pod.sideEffect.enqueueMany(buildJobs(2));
      await pod.longLane.startOnce();
      await gate.started(2);
      await pod.sideEffect.enqueue(T, 'later');
      const stopped = pod.longLane.stop(1000);
      gate.open();
      expect(await stopped).toBe(true);
      expect(await pod.longLane.startOnce()).toBe(0);
      expect(await pod.jobs.countDocuments({ status: 'PENDING', payload: 'later' })).toBe(1);
    });

    it('aborts handlers after the grace period and releases at-least-once jobs without using an attempt', async () => {
      const clock = new FakeClock();
      const gate = new Gate();
      const pod = await db.pod({}, [gate.target()], clock);
      await pod.sideEffect.enqueue(T, 1);
      await pod.longLane.startOnce();
      await gate.started(1);
      const stopped = pod.longLane.stop(1000);
      await clock.waitForTimer(1000);
      clock.advance(1000);
      expect(await stopped).toBe(false);
      expect(gate.contexts[0]!.signal.reason).toMatchObject({ why: 'shutdown' });
      expect(await findOnlyJob(pod)).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
    });

    it('does not pause an at-most-once target when the shutdown interrupts its requests', async () => {
      const clock = new FakeClock();
      const begun: unknown[] = [];
      const handler = (job: Job, { signal }: JobContext): Promise<void> => {
        begun.push(job);
        return setTimeout(1_000_000, undefined, { signal }); // throws an AbortError, as many clients do
      };
      const pod = await db.pod({}, [{ name: T, lane: 'long', delivery_mode: 'at_most_once', handler }], clock);
      await pod.sideEffect.enqueueMany(buildJobs(2));
      await pod.longLane.startOnce();
      await waitFor('both run', () => begun.length === 2);
      const stopped = pod.longLane.stop(1000);
      await clock.waitForTimer(1000);
      clock.advance(1000);
      clock.release(); // let timers run, because a failed write is retried after a delay
      expect(await stopped).toBe(false);
      expect(await pod.jobs.countDocuments({ status: 'DEAD', attempts: 0 })).toBe(2);
      expect(pod.eventsOf('target_paused')).toEqual([]);
    });

    it('keeps the slot of an exclusive job that ignores the abort until its process has exited', async () => {
      const clock = new FakeClock();
      const next = new Gate();
      let [begin, end] = [(): void => undefined, (): void => undefined];
      const begun = new Promise<void>((resolve) => (begin = resolve));
      const handler = (): Promise<void> => (begin(), new Promise((resolve) => (end = resolve)));
      const pod = await db.pod({}, [{ name: T, lane: 'long', exclusive: true, handler }], clock);
      const other = await db.pod({}, [{ ...next.target(), exclusive: true }], clock);
      await pod.sideEffect.enqueueMany(buildJobs(2));
      await pod.longLane.startOnce();
      await begun;
      clock.advance(MINUTE - 2000); // makes the next claim renewal due during the shutdown
      const stopped = pod.longLane.stop(1000);
      for (const ms of [1000, 1000]) {
        await clock.waitForTimer(ms);
        clock.advance(ms);
      }
      expect(await stopped).toBe(false);
      await pod.claimRenewal.poll();
      expect([await other.sweeper.sweep(), await other.longLane.startOnce()]).toEqual([0, 0]);
      clock.advance(SHUTDOWN_MARGIN_MS);
      expect([await other.sweeper.sweep(), await other.longLane.startOnce()]).toEqual([1, 1]);
      const crashes = await pod.jobs.find({}, { projection: { _id: 0, crashes: 1, attempts: 1 } }).toArray();
      expect(crashes).toEqual([{ crashes: 0, attempts: 0 }, { crashes: 0, attempts: 0 }]); // prettier-ignore
      next.open();
      end();
      await other.longLane.idle();
    });
  });
});
