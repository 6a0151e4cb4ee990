import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { partitionOf } from '../../../src/jobs/enqueue/build_job.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { JobRejected, TargetOutcomeUnknown, TargetUnreachable } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const MINUTE = 60_000;
const T = 'test:send';

/** A fake target that records its jobs and throws whatever `fail` returns. */
class Recorder {
  readonly seen: Job[] = [];
  fail: (job: Job) => unknown = () => undefined;

  get order(): string[] {
    return this.seen.map((job) => `${job.key}:${job.version}`);
  }

  target(options: Partial<JobTargetOptions> = {}): JobTargetOptions {
    return { name: T, lane: 'fast', handler: (job) => this.run(job), ...options };
  }

  batchTarget(options: Partial<JobTargetOptions> = {}): JobTargetOptions {
    const batch_handler = async (jobs: readonly Job[]): Promise<void> => {
      for (const job of jobs) {
        const error = this.fail(job);
        if (error) throw error;
      }
      this.seen.push(...jobs);
    };
    return { name: T, lane: 'fast', delivery_mode: 'at_least_once', batch_handler, ...options };
  }

  private async run(job: Job): Promise<void> {
    this.seen.push(job);
    const error = this.fail(job);
    if (error) throw error;
  }
}

// Hints wake up a lane after an enqueue. They only reduce latency (invariant 12), so the tests also run without them.
describe.each(['on', 'off'] as const)('fast lane, hints %s', (hints) => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  async function startOwner(target: JobTargetOptions, clock = new FakeClock(), partitions = 1): Promise<TestPod> {
    const pod = await db.pod({ partitions, hints }, [target], clock);
    await pod.leases.heartbeat();
    return pod;
  }

  const makeJobs = (
    count: number,
    keys: number,
    extra: object = {},
  ): { target: string; payload: number; key: string; version: number }[] =>
    Array.from({ length: count }, (_, index) => ({
      target: T,
      payload: index,
      key: `k${index % keys}`,
      version: Math.floor(index / keys),
      ...extra,
    }));

  it('deletes a job that succeeded', async () => {
    const recorder = new Recorder();
    const pod = await startOwner(recorder.target());
    await pod.sideEffect.enqueue(T, { a: 1 }, { key: 'k', headers: { h: 'v' } });
    await pod.drain();
    expect(recorder.seen).toMatchObject([{ payload: { a: 1 }, key: 'k', headers: { h: 'v' }, attempts: 0 }]);
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('runs the jobs of a key in version order, regardless of enqueue order', async () => {
    const recorder = new Recorder();
    const pod = await startOwner(recorder.target());
    for (const version of [3, 1, 2]) await pod.sideEffect.enqueue(T, version, { key: 'k', version });
    await pod.drain();
    expect(recorder.order).toEqual(['k:1', 'k:2', 'k:3']);
  });

  it('keeps each key in order across a backlog of 250 jobs', async () => {
    const recorder = new Recorder();
    const pod = await startOwner(recorder.batchTarget());
    await pod.sideEffect.enqueueMany(makeJobs(250, 7));
    await pod.drain();
    expect(recorder.seen).toHaveLength(250);
    for (let key = 0; key < 7; key++) {
      const versions = recorder.seen.filter((job) => job.key === `k${key}`).map((job) => job.version);
      expect(versions).toEqual([...versions].sort((a, b) => a - b));
    }
  });

  it('backs off 1, 2, 4, 8 and 16 min, and makes the job DEAD on the 6th failure', async () => {
    const clock = new FakeClock();
    const recorder = new Recorder();
    recorder.fail = () => new Error('no');
    const pod = await startOwner(recorder.target(), clock);
    await pod.sideEffect.enqueue(T, 1, { key: 'k' });
    const waits: number[] = [];
    for (let attempt = 1; attempt <= 6; attempt++) {
      await pod.leases.heartbeat();
      await pod.drain();
      const job = (await pod.jobs.findOne({}))!;
      expect(job.attempts).toBe(attempt);
      if (job.status === 'DEAD') {
        expect(job).toMatchObject({
          attempts: 6,
          closed_at: clock.now(),
          last_error: 'no',
          death: { class: 'answered', error: 'no' },
        });
        break;
      }
      const wait = job.next_run_at.getTime() - clock.now().getTime();
      waits.push(wait / MINUTE);
      for (let passed = 0; passed < wait; passed += 10_000) {
        clock.advance(Math.min(10_000, wait - passed));
        await pod.leases.heartbeat();
      }
    }
    expect(waits).toEqual([1, 2, 4, 8, 16]);
    expect(recorder.seen).toHaveLength(6);
    expect(pod.eventsOf('dead')).toHaveLength(1);
    expect((await pod.jobs.findOne({}))!.history).toHaveLength(6);
  });

  it('blocks only the later jobs of the same key during a retry backoff, until the job is DEAD', async () => {
    const clock = new FakeClock();
    const recorder = new Recorder();
    recorder.fail = (job) => (job.key === 'a' && job.version === 1 ? new Error('no') : undefined);
    const pod = await startOwner(recorder.target({ max_attempts: 2 }), clock);
    for (const key of ['a', 'b'])
      for (const version of [1, 2, 3]) await pod.sideEffect.enqueue(T, version, { key, version });
    await pod.drain();
    expect(recorder.order).toEqual(['a:1', 'b:1', 'b:2', 'b:3']);
    await pod.sideEffect.enqueue(T, 4, { key: 'a', version: 4 });
    await pod.drain();
    expect(recorder.order).toEqual(['a:1', 'b:1', 'b:2', 'b:3']);
    for (let step = 0; step < 6; step++) {
      clock.advance(10_000);
      await pod.leases.heartbeat();
    }
    await pod.drain();
    expect(recorder.order.slice(4)).toEqual(['a:1', 'a:2', 'a:3', 'a:4']);
    expect(await pod.jobs.countDocuments({ status: 'DEAD' })).toBe(1);
  });

  it('stops a key after a failure within a batch, and continues other keys', async () => {
    const recorder = new Recorder();
    recorder.fail = (job) => (job.key === 'k0' && job.version === 0 ? new Error('no') : undefined);
    const pod = await startOwner(recorder.target({ delivery_mode: 'at_least_once' }));
    await pod.sideEffect.enqueueMany(makeJobs(4, 2));
    await pod.drain();
    expect(recorder.order.filter((name) => name.startsWith('k0'))).toEqual(['k0:0']);
    expect(recorder.order.filter((name) => name.startsWith('k1'))).toEqual(['k1:0', 'k1:1']);
  });

  it('records a job as not sent if the lease becomes too short in the middle of a batch', async () => {
    const clock = new FakeClock();
    const recorder = new Recorder();
    // The first job takes 14.5 s of the 30 s lease. The rest is less than the 15 s handler timeout plus the 1 s safety
    // margin, so the second job cannot start.
    recorder.fail = () => clock.advance(14_500);
    const pod = await startOwner(recorder.target({ delivery_mode: 'at_least_once' }), clock);
    await pod.sideEffect.enqueueMany(makeJobs(2, 1));
    await pod.lane.runOnce();
    expect(recorder.order).toEqual(['k0:0']);
    expect(await pod.jobs.find({}).toArray()).toMatchObject([{ version: 1, status: 'PENDING', attempts: 0 }]);
    const [partition] = await pod.collections.partitions.find({}).toArray();
    expect((await pod.jobs.findOne({}))!.outcome_token).toBe(partition!.inflight[0]!.token);
  });

  it('postpones blocked jobs so that the next poll finds nothing due', async () => {
    const recorder = new Recorder();
    recorder.fail = () => new Error('no');
    const pod = await startOwner(recorder.target());
    await pod.sideEffect.enqueueMany(makeJobs(300, 1));
    await pod.drain();
    expect(recorder.seen).toHaveLength(1);
    expect(await pod.jobs.countDocuments({ next_run_at: { $lte: pod.now() } })).toBe(0);
    expect(await pod.commandsOf(() => pod.lane.runOnce())).toEqual(['find']);
  });

  it('pauses only the unreachable target, uses no attempts, and probes every 30 s', async () => {
    const clock = new FakeClock();
    const recorder = new Recorder();
    recorder.fail = () => new TargetUnreachable('connection refused');
    const pod = await db.pod(
      { partitions: 1, hints },
      [recorder.target(), { name: 'other', lane: 'fast', handler: async () => undefined }],
      clock,
    );
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueueMany(makeJobs(5, 5));
    await pod.sideEffect.enqueue('other', 1);
    await pod.drain();
    expect(recorder.seen).toHaveLength(1);
    expect(await pod.jobs.countDocuments({ target: 'other' })).toBe(0);
    for (let probe = 2; probe <= 5; probe++) {
      for (let step = 0; step < 3; step++) {
        clock.advance(10_000);
        await pod.leases.heartbeat();
        await pod.lane.runOnce();
        await pod.lane.runOnce();
      }
      expect(recorder.seen).toHaveLength(probe);
    }
    expect(await pod.jobs.countDocuments({ attempts: 0, status: 'PENDING' })).toBe(5);
    recorder.fail = () => undefined;
    clock.advance(30_000 - 20_000);
    await pod.leases.heartbeat();
    clock.advance(10_000);
    await pod.leases.heartbeat();
    clock.advance(10_000);
    await pod.leases.heartbeat();
    await pod.drain();
    expect(await pod.jobs.countDocuments()).toBe(0);
  });

  it('does not query the jobs of a paused target', async () => {
    const pod = await startOwner(new Recorder().target());
    pod.pause.reportDown(T, 'failed-job-id', new TargetUnreachable('connection refused'));
    await pod.pause.flush();
    await pod.sideEffect.enqueueMany(makeJobs(5, 5));
    expect(await pod.commandsOf(() => pod.lane.runOnce())).toEqual([]);
  });

  it('makes an at-most-once job DEAD immediately if its outcome is unknown', async () => {
    const recorder = new Recorder();
    recorder.fail = () => new TargetOutcomeUnknown('no answer');
    const pod = await startOwner(recorder.target());
    await pod.sideEffect.enqueue(T, 1, { key: 'k' });
    await pod.drain();
    expect(await pod.jobs.findOne({})).toMatchObject({ status: 'DEAD', attempts: 0, last_error: 'no answer' });
    expect(pod.eventsOf('target_paused')).toHaveLength(1);
  });

  it('makes an at-most-once job DEAD without a pause if the target itself reports a timeout', async () => {
    const recorder = new Recorder();
    recorder.fail = () => new TargetOutcomeUnknown('REQUEST_TIMED_OUT', { target_up: true });
    const pod = await startOwner(recorder.target());
    await pod.sideEffect.enqueue(T, 1);
    await pod.drain();
    expect(await pod.jobs.countDocuments({ status: 'DEAD' })).toBe(1);
    expect(pod.eventsOf('target_paused')).toHaveLength(0);
  });

  it('counts a dropped connection once per batch call, and does not pause', async () => {
    const reset = Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET', syscall: 'read' });
    const batch_handler = (): Promise<never> => Promise.reject(reset);
    const pod = await startOwner({ name: T, lane: 'fast', batch_handler, max_in_flight: 10 });
    await pod.sideEffect.enqueueMany([1, 2].map((payload) => ({ target: T, payload, key: 'k' })));
    await pod.drain();
    expect(await pod.jobs.countDocuments({ status: 'DEAD', attempts: 0 })).toBe(2);
    expect(pod.eventsOf('target_paused')).toEqual([]);
  });

  it('pauses an at-most-once target only after two consecutive dropped connections', async () => {
    const recorder = new Recorder();
    const reset = Object.assign(new Error('read ECONNRESET'), { code: 'ECONNRESET', syscall: 'read' });
    recorder.fail = ({ payload }) => (payload === 'bad' ? reset : undefined);
    const pod = await startOwner(recorder.target());
    const pauses: number[] = [];
    for (const payload of ['bad', 'good', 'bad', 'bad']) {
      await pod.sideEffect.enqueue(T, payload);
      await pod.drain();
      pauses.push(pod.eventsOf('target_paused').length);
    }
    expect(pauses).toEqual([0, 0, 0, 1]);
    expect(await pod.jobs.countDocuments({ status: 'DEAD', attempts: 0 })).toBe(3);
  });

  it('pauses the target and uses no attempt if an at-least-once outcome is unknown', async () => {
    const recorder = new Recorder();
    recorder.fail = () => new TargetOutcomeUnknown('no answer', { target_up: true });
    const pod = await startOwner(recorder.target({ delivery_mode: 'at_least_once' }));
    await pod.sideEffect.enqueue(T, 1);
    await pod.drain();
    expect(await pod.jobs.findOne({})).toMatchObject({ status: 'PENDING', attempts: 0 });
    expect(pod.eventsOf('target_paused')).toHaveLength(1);
  });

  it('makes a rejected job DEAD immediately, and runs the later jobs of its key', async () => {
    const recorder = new Recorder();
    recorder.fail = (job) => (job.version === 1 ? new JobRejected('not-sent, invalid record') : undefined);
    const pod = await startOwner(recorder.target({ delivery_mode: 'at_least_once' }));
    for (const version of [1, 2]) await pod.sideEffect.enqueue(T, version, { key: 'k', version });
    await pod.drain();
    expect(recorder.order).toEqual(['k:1', 'k:2']);
    expect(await pod.jobs.find({}).toArray()).toMatchObject([{ status: 'DEAD', version: 1 }]);
  });

  it('aborts a hanging handler at its timeout and frees its concurrency slot', async () => {
    const clock = new FakeClock();
    let begun = (): void => undefined;
    const started = new Promise<void>((resolve) => void (begun = resolve));
    let aborted = false;
    const handler: JobTargetOptions['handler'] = (_job, { signal }) => {
      signal.addEventListener('abort', () => void (aborted = true));
      begun();
      return new Promise(() => undefined);
    };
    const pod = await startOwner({ name: T, lane: 'fast', handler }, clock);
    await pod.sideEffect.enqueue(T, 1);
    const round = pod.lane.runOnce();
    await started;
    clock.advance(15_000);
    await round;
    expect(aborted).toBe(true);
    expect(await pod.jobs.findOne({})).toMatchObject({ status: 'DEAD', last_error: 'job timed out after 15000 ms' });
  });

  it('counts an attempt only for the bad job in a batch', async () => {
    const recorder = new Recorder();
    recorder.fail = (job) => (job.payload === 3 ? new Error('message too large') : undefined);
    const pod = await startOwner(recorder.batchTarget());
    await pod.sideEffect.enqueueMany(makeJobs(6, 6));
    await pod.drain();
    expect(recorder.seen.map((job) => Number(job.payload)).sort((a, b) => a - b)).toEqual([0, 1, 2, 4, 5]);
    expect(await pod.jobs.find({}).toArray()).toMatchObject([{ payload: 3, attempts: 1, status: 'PENDING' }]);
  });

  it('does not start a delayed job early', async () => {
    const clock = new FakeClock();
    const recorder = new Recorder();
    const pod = await startOwner(recorder.target(), clock);
    await pod.sideEffect.enqueue(T, 1, { delay_ms: 5_000 });
    await pod.drain();
    expect(recorder.seen).toHaveLength(0);
    clock.advance(5_000);
    await pod.drain();
    expect(recorder.seen).toHaveLength(1);
  });

  it('needs 3 commands per 100 at-least-once jobs in a backlog: read, mark, delete', async () => {
    const pod = await startOwner(new Recorder().batchTarget());
    await pod.sideEffect.enqueueMany(makeJobs(300, 300));
    // Do not count the lane's first iteration, which also polls for due jobs and starts the scan of the backlog.
    await pod.lane.runOnce();
    expect(await pod.commandsOf(() => pod.lane.runOnce())).toEqual(['find', 'update', 'delete']);
  });

  it.each([
    ['many keys that sort after them', (n: number) => `z${n}`],
    ['one key that sorts before them', () => 'a'],
  ])('skips thousands of delayed jobs when the backlog has %s', async (_, keyOf) => {
    const recorder = new Recorder();
    const pod = await startOwner(recorder.batchTarget());
    const job = (key: string, n: number) => ({ target: T, payload: n, key, version: n });
    const tomorrow = { delay_ms: 86_400_000 };
    for (let part = 0; part < 5; part++)
      await pod.sideEffect.enqueueMany(
        Array.from({ length: 500 }, (_, n) => ({ ...job(`m${part} ${n}`, n), ...tomorrow })),
      );
    await pod.sideEffect.enqueueMany(Array.from({ length: 300 }, (_, n) => job(keyOf(n), n)));
    const reads = (await pod.commandsOf(() => pod.drain())).filter((name) => name === 'find');
    expect(recorder.seen).toHaveLength(300);
    expect(reads.length).toBeLessThan(25);
  });

  it('does not let a busy key starve a later key when delayed jobs lie between them', async () => {
    const recorder = new Recorder();
    const pod = await startOwner(recorder.batchTarget());
    const job = (key: string, n: number) => ({ target: T, payload: n, key, version: n });
    for (let part = 0; part < 4; part++)
      await pod.sideEffect.enqueueMany(Array.from({ length: 500 }, (_, n) => job('a', 500 * part + n)));
    const later = { delay_ms: 86_400_000 };
    await pod.sideEffect.enqueueMany(Array.from({ length: 250 }, (_, n) => ({ ...job(`m${n}`, n), ...later })));
    await pod.sideEffect.enqueue(T, 'behind', { key: 'z' });
    await pod.drain();
    expect(recorder.seen.findIndex(({ key }) => key === 'z')).toBeLessThan(1_000);
    expect(recorder.seen).toHaveLength(2_001);
  });

  it('does not let a busy key starve an earlier key that follows delayed jobs', async () => {
    const recorder = new Recorder();
    const pod = await startOwner(recorder.batchTarget());
    const job = (key: string, n: number) => ({ target: T, payload: n, key, version: n });
    const later = { delay_ms: 86_400_000 };
    const keys = Array.from({ length: 250 }, (_, n) => `a${String(n).padStart(3, '0')}`);
    await pod.sideEffect.enqueueMany(keys.map((key, n) => ({ ...job(key, n), ...later })));
    for (let part = 0; part < 4; part++)
      await pod.sideEffect.enqueueMany(Array.from({ length: 500 }, (_, n) => job('z', 500 * part + n)));
    await pod.sideEffect.enqueue(T, 'among', { key: 'm' });
    await pod.drain();
    expect(recorder.seen.findIndex(({ key }) => key === 'm')).toBeLessThan(1_000);
    expect(recorder.seen).toHaveLength(2_001);
  });

  it('needs 4 commands without a backlog: find due keys, read, mark, delete', async () => {
    const pod = await startOwner(new Recorder().batchTarget());
    await pod.sideEffect.enqueueMany(makeJobs(99, 99));
    const round = ['find', 'find', 'update', 'delete'];
    // With `hints: 'on'`, the enqueue notifies the lane, so the lane needs no extra `find` to poll for due jobs.
    expect(await pod.commandsOf(() => pod.lane.runOnce())).toEqual(hints === 'on' ? round : ['find', ...round]);
  });

  it('treats errors from an at-most-once batch that shutdown aborted as unknown outcomes', async () => {
    const clock = new FakeClock();
    let begun = (): void => undefined;
    const began = new Promise<void>((resolve) => (begun = resolve));
    const batch_handler: JobTargetOptions['batch_handler'] = (jobs, { signal }) => {
      begun();
      return new Promise((resolve) => {
        signal.addEventListener('abort', () => resolve(jobs.map(() => new Error('stopped'))));
      });
    };
    const pod = await startOwner({ name: T, lane: 'fast', batch_handler, max_in_flight: 10 }, clock);
    await pod.sideEffect.enqueueMany(makeJobs(2, 2));
    const round = pod.lane.runOnce();
    await began;
    const stopped = pod.lane.stop(1_000);
    await clock.waitForTimer(1_000);
    clock.advance(1_000);
    await round;
    await stopped;
    expect(await pod.jobs.countDocuments({ status: 'DEAD', attempts: 0 })).toBe(2);
  });

  it('finds all partitions with due jobs in one poll, even if the first has a large backlog', async () => {
    const recorder = new Recorder();
    const pod = await db.pod({ partitions: 4, hints: 'off', fast_lane: { cold_check_limit: 10 } }, [recorder.target()]);
    await pod.leases.heartbeat();
    await pod.sideEffect.enqueueMany(makeJobs(60, 60));
    const { partition } = (await pod.jobs.findOne({}, { sort: { partition: 1 } }))!;
    await pod.sideEffect.enqueueMany(
      Array.from({ length: 400 }, (_, index) => ({ target: T, payload: index, key: `d${index}` })),
    );
    await pod.jobs.updateMany({ key: /^d/ }, { $set: { partition } });
    await pod.lane.runOnce();
    const cells = new Set(recorder.seen.map((job) => partitionOf(job.key!, 4)));
    expect(cells.size).toBe(4);
  });

  it('needs at most 3 commands per at-most-once job with one job in flight', async () => {
    const pod = await startOwner(new Recorder().target());
    await pod.sideEffect.enqueueMany(makeJobs(50, 50));
    const commands = await pod.commandsOf(() => pod.drain());
    expect(commands.length).toBeLessThanOrEqual(3 * 50);
    expect(commands.filter((name) => name === 'update')).toHaveLength(50);
  });

  it('sends less than one command per second when idle', async () => {
    const pod = await startOwner(new Recorder().target(), new FakeClock(), 64);
    const heartbeat = await pod.commandsOf(() => pod.leases.heartbeat());
    const check = await pod.commandsOf(() => pod.lane.runOnce());
    // Add up the database commands of one idle minute: 6 heartbeats, each with at most one clock sync, and 12 polls for
    // due jobs.
    expect(6 * (heartbeat.length + 1) + 12 * check.length).toBeLessThan(60);
  });
});
