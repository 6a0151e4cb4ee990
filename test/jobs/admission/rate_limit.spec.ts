/** Tests rate limits against a real database, in both lanes and with several pods. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import mongoose from 'mongoose';
import { setImmediate as turn } from 'node:timers/promises';
import type { Job } from '../../../src/jobs/jobs.types.js';
import { takeTickets, type RateWindow, type TakenTickets } from '../../../src/jobs/policy/rate_limit.js';
import { freeRateTickets, takeRateTickets } from '../../../src/jobs/store/rate_limit.store.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { JobPostponed, TargetUnreachable } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:send';
const MINUTE = 60_000;
const SECOND = 1_000;

/** A fake target that records each job's start time. It uses the payload as the rate-limit key. */
class Recorder {
  readonly starts: { at: number; key: string; payload: string }[] = [];
  fail: (job: Job) => unknown = () => undefined;

  constructor(readonly clock: FakeClock) {}

  target(limit: number, window_ms: number, options: Partial<JobTargetOptions> = {}): JobTargetOptions {
    const rate_limit = { key: (job: Job) => job.payload as string, limit, window_ms };
    return { name: T, lane: 'fast', rate_limit, handler: (job) => this.run(job), ...options };
  }

  async run(job: Job): Promise<void> {
    this.starts.push({ at: this.clock.now().getTime(), key: job.key ?? '', payload: job.payload as string });
    const error = this.fail(job);
    if (error) throw error;
  }

  get keys(): string[] {
    return this.starts.map((start) => start.key);
  }
}

describe('rate limits', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  async function startOwner(target: JobTargetOptions, clock: FakeClock): Promise<TestPod> {
    const pod = await db.pod({ partitions: 1 }, [target], clock);
    await pod.leases.heartbeat();
    return pod;
  }

  /** Advances the clock with a heartbeat at least every 10 s, then runs all due jobs. */
  async function advanceAndDrain(ms: number, clock: FakeClock, ...pods: TestPod[]): Promise<void> {
    for (let left = ms; left > 0; left -= 10 * SECOND) {
      clock.advance(Math.min(left, 10 * SECOND));
      await Promise.all(pods.map((pod) => pod.leases.heartbeat()));
    }
    await Promise.all(pods.map((pod) => pod.drain()));
  }

  const enqueue = (pod: TestPod, key: string, payload: string, version = 0): Promise<unknown> =>
    pod.sideEffect.enqueue(T, payload, { key, version });

  /**
   * Makes every request to the rate limiter hang, and runs both lanes. Resolves when a lane has made such a request.
   */
  function hangOnTicketRequest(pod: TestPod): Promise<void> {
    return new Promise((onRequest) => {
      const hang = (): Promise<never> => {
        onRequest();
        return new Promise(() => undefined);
      };
      Object.assign(pod.collections.rateLimits, { findOneAndUpdate: hang });
      // The hanging request times out after a minute. Ignore that error.
      for (const lane of [pod.lane, pod.longLane]) lane.runOnce().catch(() => undefined);
    });
  }

  describe('the ticket store', () => {
    it('grants the same tickets as the in-memory rule', async () => {
      const clock = new FakeClock();
      const { collections } = await startOwner(new Recorder(clock).target(1, 1), clock);
      const window = { limit: 5, window_ms: 100 };
      let taken: readonly TakenTickets[] = [];
      for (let request = 0; request < 60; request++) {
        clock.advance((request * 7) % 40);
        const now = new Date(clock.now().getTime() - ((request * 13) % 30)); // simulates pods with slow clocks
        const want = 1 + (request % 4);
        const result = await takeRateTickets(collections, { target: T, key: 'k', window, now, want });
        expect(result).toEqual(takeTickets(taken, window, now, want));
        expect((await collections.rateLimits.findOne({}))?.tickets).toEqual(result.taken);
        taken = result.taken;
        const last = taken.at(-1)!;
        if (request % 3 > 0 || result.granted === 0) continue;
        await freeRateTickets(collections, { target: T, key: 'k', at: last.at, n: result.granted });
        taken = [...taken.slice(0, -1), { at: last.at, n: last.n - result.granted }];
      }
    });

    it('grants exactly the limit to 60 concurrent requests for a new key', async () => {
      const clock = new FakeClock();
      const { collections } = await startOwner(new Recorder(clock).target(1, 1), clock);
      const other = await db.pod({ partitions: 1 }, [], clock);
      const window: RateWindow = { limit: 25, window_ms: SECOND };
      const request = { target: T, key: 'new', window, now: clock.now(), want: 1 };
      const results = await Promise.all(
        Array.from({ length: 60 }, (_, n) => takeRateTickets(n % 2 ? collections : other.collections, request)),
      );
      expect(results.reduce((sum, { granted }) => sum + granted, 0)).toBe(25);
    });

    it('retries after losing the race to create a key, and counts the ticket of the winner', async () => {
      const clock = new FakeClock();
      const { collections } = await startOwner(new Recorder(clock).target(1, 1), clock);
      const { rateLimits } = collections;
      const request = { target: T, key: 'k', window: { limit: 2, window_ms: SECOND }, now: clock.now(), want: 1 };
      const findOneAndUpdate = rateLimits.findOneAndUpdate.bind(rateLimits);
      Object.assign(rateLimits, {
        findOneAndUpdate: async () => {
          Object.assign(rateLimits, { findOneAndUpdate });
          // Simulate another pod that inserts the rate-limit document first.
          expect(await takeRateTickets(collections, request)).toMatchObject({ granted: 1 });
          throw new mongoose.mongo.MongoServerError({ message: 'E11000 duplicate key', code: 11000 });
        },
      });
      expect(await takeRateTickets(collections, request)).toMatchObject({ granted: 1 });
      expect(await takeRateTickets(collections, request)).toMatchObject({ granted: 0 });
    });

    it('counts each key and target separately, and expires idle documents by TTL', async () => {
      const clock = new FakeClock();
      const { collections } = await startOwner(new Recorder(clock).target(1, 1), clock);
      const window = { limit: 1, window_ms: SECOND };
      const common = { window, now: clock.now(), want: 1 };
      for (const [target, key] of [
        [T, 'a'],
        [T, 'b'],
        ['t:other', 'a'],
      ] as const) {
        // prettier-ignore
        expect(await takeRateTickets(collections, { ...common, target, key })).toMatchObject({ granted: 1 });
      }
      const docs = await collections.rateLimits.find({}).toArray();
      expect(docs.map((doc) => doc.expire_at)).toEqual(
        docs.map(() => new Date(clock.now().getTime() + SECOND + MINUTE)),
      );
      expect(await collections.rateLimits.listIndexes().toArray()).toContainEqual(
        expect.objectContaining({ key: { expire_at: 1 }, expireAfterSeconds: 0 }),
      );
    });
  });

  describe('the fast lane', () => {
    it('delays a rate-limited job until a ticket is free, without using an attempt', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(2, 20 * SECOND), clock);
      for (const key of ['a', 'b', 'c']) await enqueue(pod, key, 'tenant');
      const start = clock.now().getTime();
      await pod.drain();
      expect(recorder.keys).toEqual(['a', 'b']);
      expect(await pod.jobs.find({}).toArray()).toMatchObject([
        { key: 'c', status: 'PENDING', attempts: 0, crashes: 0, next_run_at: new Date(start + 20 * SECOND) },
      ]);
      expect((await pod.jobs.findOne({}))?.history).toBeUndefined();
      await advanceAndDrain(20 * SECOND - 1, clock, pod);
      expect(recorder.starts).toHaveLength(2);
      await advanceAndDrain(1, clock, pod);
      expect(recorder.keys).toEqual(['a', 'b', 'c']);
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(pod.eventsOf('target_paused')).toEqual([]);
      expect(pod.eventsOf('rate_limited')).toEqual([{ type: 'rate_limited', target: T, rows: 1 }]);
    });

    it('blocks later jobs of the same ordering key, whatever their rate key, while other keys continue', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, MINUTE, { delivery_mode: 'at_least_once' }), clock);
      await enqueue(pod, 'a', 'full', 1);
      await enqueue(pod, 'a', 'full', 2);
      await enqueue(pod, 'a', 'free', 3);
      await enqueue(pod, 'b', 'other', 1);
      await pod.drain();
      expect(recorder.starts.map(({ key, payload }) => `${key}:${payload}`).sort()).toEqual(['a:full', 'b:other']);
      const due = new Date(clock.now().getTime() + MINUTE);
      expect((await pod.jobs.find({}).toArray()).map((job) => job.next_run_at)).toEqual([due, due]);
      await advanceAndDrain(MINUTE, clock, pod);
      expect(recorder.starts.map(({ payload }) => payload).slice(2)).toEqual(['full', 'free']);
    });

    it('takes tickets one at a time for the sequential jobs of a key', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const handler = async (job: Job): Promise<void> => {
        await recorder.run(job);
        await turn();
        if (job.key === 'a') clock.advance(5 * SECOND);
      };
      const window = 12 * SECOND;
      const pod = await startOwner(recorder.target(3, window, { delivery_mode: 'at_least_once', handler }), clock);
      for (const version of [1, 2, 3]) await enqueue(pod, 'a', 'tenant', version);
      for (const key of ['b', 'c', 'd']) await enqueue(pod, key, 'tenant');
      await pod.drain();
      for (let step = 0; step < 10; step++) await advanceAndDrain(5 * SECOND, clock, pod);
      const starts = recorder.starts.map(({ at }) => at);
      expect(starts).toHaveLength(6);
      // The second and third jobs of key `a` did not use up the rate limit while they waited for the first.
      expect(recorder.keys.slice(0, 3)).toEqual(['a', 'b', 'c']);
      for (const from of starts) {
        expect(starts.filter((at) => at >= from && at < from + window).length).toBeLessThanOrEqual(3);
      }
    });

    it('takes a new ticket if other jobs of the batch delayed the start for too long', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      recorder.fail = () => clock.advance(1_001); // simulates a handler that blocks the event loop
      const pod = await startOwner(recorder.target(2, 10 * SECOND, { delivery_mode: 'at_least_once' }), clock);
      for (const key of ['a', 'b']) await enqueue(pod, key, 'tenant');
      await pod.drain();
      expect(recorder.keys).toEqual(['a', 'b']);
      const { tickets } = (await pod.collections.rateLimits.findOne({}))!;
      expect(tickets.filter(({ n }) => n > 0).map(({ at }) => at.getTime())).toEqual(
        recorder.starts.map(({ at }) => at),
      );
    });

    it('limits a batch separately for each rate key', async () => {
      const clock = new FakeClock();
      const batches: string[][] = [];
      const batch_handler = (jobs: readonly Job[]): Promise<void> =>
        Promise.resolve(void batches.push(jobs.map((job) => `${job.payload as string}${job.version}`)));
      const { handler: _, ...target } = new Recorder(clock).target(2, MINUTE, { delivery_mode: 'at_least_once' });
      const pod = await startOwner({ ...target, batch_handler }, clock);
      for (const version of [1, 2, 3]) await enqueue(pod, 'a', 'x', version);
      for (const version of [1, 2, 3]) await enqueue(pod, 'b', 'y', version);
      await enqueue(pod, 'c', 'z', 1);
      await pod.drain();
      expect(batches).toEqual([['x1', 'x2', 'y1', 'y2', 'z1']]);
      await advanceAndDrain(MINUTE, clock, pod);
      expect(batches.slice(1)).toEqual([['x3', 'y3']]);
    });

    it('needs one ticket request and one write for a page of rate-limited jobs with one rate key', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, MINUTE), clock);
      await enqueue(pod, 'first', 'tenant');
      await pod.drain();
      const items = Array.from({ length: 90 }, (_, index) => ({ target: T, payload: 'tenant', key: `k${index}` }));
      await pod.sideEffect.enqueueMany(items);
      const commands = await pod.commandsOf(() => pod.lane.runOnce());
      expect(commands.filter((name) => name === 'findAndModify')).toHaveLength(1);
      expect(commands.length).toBeLessThanOrEqual(6);
      expect(await pod.jobs.countDocuments({ next_run_at: { $lte: clock.now() } })).toBe(0);
    });

    it('spreads the due times of a rate-limited backlog over future tickets', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, SECOND), clock);
      await pod.sideEffect.enqueueMany(
        Array.from({ length: 90 }, (_, index) => ({ target: T, payload: 'tenant', key: `k${index}` })),
      );
      await pod.drain();
      expect(recorder.starts).toHaveLength(1);
      expect(await pod.jobs.countDocuments({ next_run_at: { $lte: new Date(clock.now().getTime() + SECOND) } })).toBe(
        2,
      );
      for (let second = 0; second < 89; second++) await advanceAndDrain(SECOND, clock, pod);
      expect(recorder.starts).toHaveLength(90);
    });

    it('fails only the job whose rate key is invalid', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const key = (job: Job): string => (job.payload === 'bad' ? (undefined as unknown as string) : 'k');
      const target = recorder.target(5, MINUTE, { rate_limit: { key, limit: 5, window_ms: MINUTE }, max_attempts: 2 });
      const pod = await startOwner(target, clock);
      await enqueue(pod, 'a', 'bad', 1);
      await enqueue(pod, 'a', 'good', 2);
      await enqueue(pod, 'b', 'good');
      await pod.drain();
      expect(recorder.keys).toEqual(['b']);
      const last_error = 'rate_limit.key: expected a string of 1 to 500 characters, got undefined';
      expect(await pod.jobs.findOne({ version: 1 })).toMatchObject({ status: 'PENDING', attempts: 1, last_error });
      await advanceAndDrain(2 * MINUTE, clock, pod);
      expect(await pod.jobs.findOne({ version: 1 })).toMatchObject({ status: 'DEAD', attempts: 2 });
      expect(recorder.keys).toEqual(['b', 'a']); // the dead job no longer blocks its ordering key
      expect(pod.eventsOf('dead')).toHaveLength(1);
    });

    it('does not treat a job as sent on takeover if its rate key became invalid on a retry', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      let broken = false;
      const key = (): string => (broken ? '' : 'k');
      const target = recorder.target(5, MINUTE, { rate_limit: { key, limit: 5, window_ms: SECOND } });
      const pod = await startOwner(target, clock);
      recorder.fail = () => new Error('no');
      await enqueue(pod, 'a', 'tenant');
      await pod.drain();
      broken = true;
      await advanceAndDrain(MINUTE, clock, pod);
      expect(await pod.jobs.findOne({})).toMatchObject({ status: 'PENDING', attempts: 2 });
      await pod.crash();
      clock.advance(31 * SECOND);
      const nextOwner = await startOwner(target, clock);
      expect(nextOwner.leases.readable()).toHaveLength(1);
      await nextOwner.drain();
      expect(await nextOwner.jobs.findOne({})).toMatchObject({ status: 'PENDING', attempts: 2, crashes: 0 });
    });

    it('takes tickets only for probes while the target is paused', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(10, 10 * MINUTE), clock);
      recorder.fail = () => new TargetUnreachable('down');
      for (const key of ['a', 'b', 'c']) await enqueue(pod, key, 'tenant');
      await pod.drain();
      await advanceAndDrain(31 * SECOND, clock, pod);
      const taken = (await pod.collections.rateLimits.findOne({}))!.tickets.reduce((sum, { n }) => sum + n, 0);
      expect(taken).toBe(recorder.starts.length);
      expect(taken).toBeLessThanOrEqual(2);
    });

    it('releases the permit and keeps the pause if the probe is rate-limited', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, 2 * MINUTE), clock);
      recorder.fail = () => new TargetUnreachable('down');
      await enqueue(pod, 'a', 'tenant');
      await pod.drain();
      recorder.fail = () => undefined;
      await advanceAndDrain(MINUTE, clock, pod);
      expect(recorder.starts).toHaveLength(1);
      expect(pod.eventsOf('target_resumed')).toEqual([]);
      await advanceAndDrain(MINUTE, clock, pod);
      expect(recorder.starts).toHaveLength(2);
      expect(pod.eventsOf('target_resumed')).toHaveLength(1);
    });
  });

  it('never exceeds the limit and uses it fully, with three pods and three rate keys', async () => {
    const clock = new FakeClock();
    const recorder = new Recorder(clock);
    const target = recorder.target(5, 10 * SECOND, { delivery_mode: 'at_least_once' });
    const pods = await Promise.all([1, 2, 3].map(() => db.pod({ partitions: 12 }, [target], clock)));
    for (let beat = 0; beat < 4; beat++) for (const pod of pods) await pod.leases.heartbeat();
    const items = Array.from({ length: 90 }, (_, index) => ({
      target: T,
      payload: `tenant ${index % 3}`,
      key: `k${index}`,
    }));
    await pods[0]!.sideEffect.enqueueMany(items);
    await Promise.all(pods.map((pod) => pod.drain()));
    let steps = 0;
    for (; recorder.starts.length < 90 && steps < 200; steps++)
      await advanceAndDrain(700 + ((steps * 331) % 900), clock, ...pods);
    expect(recorder.starts).toHaveLength(90);
    expect(new Set(recorder.keys).size).toBe(90);
    for (const tenant of ['tenant 0', 'tenant 1', 'tenant 2']) {
      const starts = recorder.starts.filter(({ payload }) => payload === tenant).map(({ at }) => at);
      for (const from of starts) {
        expect(starts.filter((at) => at >= from && at < from + 10 * SECOND).length).toBeLessThanOrEqual(5);
      }
      // At 5 jobs per 10 s, 30 jobs need at least 50 s. Allow 30% more, because this test advances the clock in steps.
      expect(Math.max(...starts) - Math.min(...starts)).toBeLessThanOrEqual(50 * SECOND * 1.3);
    }
    const ran = pods.map((pod) => pod.eventsOf('run_ended').length);
    expect(Math.min(...ran)).toBeGreaterThan(0);
    expect(await pods[0]!.jobs.countDocuments()).toBe(0);
  });

  it.each(['fast', 'long'] as const)('%s: still runs jobs when database round trips are slow', async (lane) => {
    const clock = new FakeClock();
    const recorder = new Recorder(clock);
    const pod = await startOwner(recorder.target(1, MINUTE, { lane }), clock);
    await enqueue(pod, 'a', 'tenant');
    pod.connection.getClient().on('commandStarted', ({ commandName }) => {
      if (['findAndModify', 'update'].includes(commandName)) clock.advance(2 * SECOND);
    });
    await pod.drain();
    expect(recorder.keys).toEqual(['a']);
  });

  it.each(['fast', 'long'] as const)('%s: shares tickets between the targets of one scope', async (lane) => {
    const clock = new FakeClock();
    const recorder = new Recorder(clock);
    const rate_limit = { key: () => 'account', limit: 3, window_ms: MINUTE, scope: 'provider' };
    const names = ['sms:send', 'voice:call'];
    const targets = names.map((name) => recorder.target(1, 1, { name, lane, rate_limit }));
    const unscoped = recorder.target(3, MINUTE, { name: 'provider', lane });
    const pods = [
      await db.pod({ partitions: 1 }, [...targets, unscoped], clock),
      await db.pod({ partitions: 1 }, targets, clock),
    ];
    await pods[0]!.leases.heartbeat();
    await pods[0]!.sideEffect.enqueueMany(
      Array.from({ length: 8 }, (_, i) => ({ target: names[i % 2]!, payload: names[i % 2]!, key: `${i}` })),
    );
    for (let minute = 0; minute < 3; minute++) {
      await Promise.all(pods.map((pod) => pod.drain()));
      expect(recorder.starts).toHaveLength(Math.min(8, 3 * (minute + 1)));
      await advanceAndDrain(MINUTE, clock, pods[0]!);
    }
    expect(new Set(recorder.starts.map(({ payload }) => payload))).toEqual(new Set(names));
    await pods[0]!.sideEffect.enqueue('provider', 'account');
    await pods[0]!.drain();
    // A target that has the same name as a rate-limit `scope` does not share the limit of that scope.
    expect(recorder.starts).toHaveLength(9);
  });

  it('rejects targets that share a scope but have different limits', async () => {
    const target = (name: string, limit: number): JobTargetOptions => {
      const rate_limit = { key: () => 'k', limit, window_ms: MINUTE, scope: 'provider' };
      return { name, handler: async () => undefined, rate_limit };
    };
    await expect(db.pod({}, [target('a:a', 3), target('b:b', 4)])).rejects.toMatchObject({
      code: 'invalid_target',
      field: 'rate_limit',
      message: 'target b:b: rate_limit: scope provider: expected 3 in 60000 ms, the same as target a:a',
    });
  });

  it.each(['fast', 'long'] as const)(
    '%s: retries need a new ticket with per: try, but not with per: job',
    async (lane) => {
      const clock = new FakeClock();
      const runs = async (per: 'job' | 'try'): Promise<string[]> => {
        const recorder = new Recorder(clock);
        recorder.fail = ({ payload, attempts }) => (payload === 'a' && attempts < 3 ? new Error('no') : undefined);
        const rate_limit = { key: () => 'k', limit: 2, window_ms: 60 * MINUTE, per };
        const retry = { delays_ms: [SECOND], jitter: 0 };
        const target = recorder.target(1, 1, { lane, rate_limit, retry, max_attempts: 9 });
        const pod = await startOwner(target, clock);
        for (const payload of ['a', 'b', 'c']) {
          await enqueue(pod, payload, payload);
          await pod.drain();
        }
        for (let second = 0; second < 4; second++) await advanceAndDrain(SECOND, clock, pod);
        await db.reset();
        return recorder.keys;
      };
      expect(await runs('job')).toEqual(['a', 'b', 'a', 'a', 'a']);
      expect(await runs('try')).toEqual(['a', 'b']);
    },
  );

  describe.each(['fast', 'long'] as const)('%s lane: releases an unused ticket', (lane) => {
    const daily = 24 * 60 * MINUTE;

    /**
     * Runs the callback after the database grants the first rate-limit permit, but before the pod gets the response.
     */
    function onTicket(pod: TestPod, then: () => void): void {
      const { rateLimits } = pod.collections;
      const request = rateLimits.findOneAndUpdate.bind(rateLimits) as (...args: unknown[]) => Promise<unknown>;
      const onRequest = async (...args: unknown[]): Promise<unknown> => {
        const result = await request(...args);
        Object.assign(rateLimits, { findOneAndUpdate: request });
        then();
        return result;
      };
      Object.assign(rateLimits, { findOneAndUpdate: onRequest });
    }

    it('if it becomes stale before the job starts', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, daily, { lane }), clock);
      await enqueue(pod, 'a', 'tenant');
      const client = pod.connection.getClient();
      onTicket(pod, () => client.once('commandStarted', () => clock.advance(1_001)));
      await pod.drain();
      expect(recorder.keys).toEqual(['a']);
      await enqueue(pod, 'b', 'tenant');
      await pod.drain();
      expect(recorder.keys).toEqual(['a']);
    });

    it('if the write before the start fails', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, daily, { lane }), clock);
      await enqueue(pod, 'a', 'tenant');
      const written = lane === 'fast' ? pod.collections.partitions : pod.jobs;
      const { updateOne, updateMany } = written;
      let failed = false;
      const fail = (): Promise<never> => {
        failed = true;
        Object.assign(written, { updateOne, updateMany });
        return Promise.reject(new Error('lost'));
      };
      onTicket(pod, () => Object.assign(written, { updateOne: fail, updateMany: fail }));
      await pod.drain().catch(() => undefined);
      expect(failed).toBe(true);
      await pod.longLane.idle();
      await pod.drain();
      expect(recorder.keys).toEqual(['a']);
    });

    it('if the ticket request for another rate key fails', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, daily, { lane, max_in_flight: 2 } as object), clock);
      for (const tenant of ['x', 'y']) await enqueue(pod, tenant, tenant);
      const { rateLimits } = pod.collections;
      const request = rateLimits.findOneAndUpdate.bind(rateLimits) as (...args: unknown[]) => Promise<unknown>;
      const failing = async (...args: unknown[]): Promise<unknown> => {
        if (JSON.stringify(args[0]).includes('x')) throw new Error('lost');
        const result = await request(...args);
        Object.assign(rateLimits, { findOneAndUpdate: request });
        return result;
      };
      Object.assign(rateLimits, { findOneAndUpdate: failing });
      await pod.drain().catch(() => undefined);
      await pod.longLane.idle();
      await pod.drain();
      expect(recorder.keys.sort()).toEqual(['x', 'y']);
    });

    it('if the pod shuts down', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const target = recorder.target(1, daily, { lane });
      const pod = await startOwner(target, clock);
      await enqueue(pod, 'a', 'tenant');
      const stopped = new Promise<void>((resolve) => onTicket(pod, () => resolve(pod.close())));
      for (const each of [pod.lane, pod.longLane]) each.start();
      await stopped;
      expect(recorder.keys).toEqual([]);
      await (await startOwner(target, clock)).drain();
      expect(recorder.keys).toEqual(['a']);
    });
  });

  describe.each(['fast', 'long'] as const)('one ticket per job, %s lane', (lane) => {
    const hourly = { key: () => 'k', limit: 2, window_ms: 60 * MINUTE, per: 'job' } as const;
    const retry = { delays_ms: [SECOND], jitter: 0 };

    it('reuses the ticket for all tries while the target is unreachable', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      let isDown = true;
      recorder.fail = () => (isDown ? new TargetUnreachable('nobody answers') : undefined);
      const pod = await startOwner(recorder.target(1, 1, { lane, rate_limit: hourly }), clock);
      await enqueue(pod, 'a', 'a');
      for (let minute = 0; minute < 5; minute++) await advanceAndDrain(MINUTE, clock, pod);
      expect(recorder.keys.length).toBeGreaterThan(2);
      isDown = false;
      await advanceAndDrain(MINUTE, clock, pod);
      expect(await pod.jobs.countDocuments({})).toBe(0);
    });

    it('requires a ticket for a retry after an invalid rate key', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      let rateKey = '';
      const rate_limit = { ...hourly, key: () => rateKey };
      const pod = await startOwner(recorder.target(1, 1, { lane, rate_limit, retry }), clock);
      for (const key of ['a', 'b', 'c', 'd']) await enqueue(pod, key, key);
      await pod.drain();
      rateKey = 'k';
      await advanceAndDrain(SECOND, clock, pod);
      expect(recorder.starts).toHaveLength(2);
    });

    it('expires the ticket after one window, even if the job was postponed', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const rate_limit = { ...hourly, window_ms: MINUTE };
      const opens = clock.now().getTime() + 4 * MINUTE;
      recorder.fail = ({ attempts }) => {
        const delay_ms = opens - clock.now().getTime();
        if (attempts === 0) return new Error('no');
        return delay_ms > 0 ? new JobPostponed({ delay_ms }) : undefined;
      };
      const pod = await startOwner(recorder.target(1, 1, { lane, rate_limit, retry }), clock);
      for (const keys of [
        ['a', 'b'],
        ['c', 'd'],
      ]) {
        for (const key of keys) await enqueue(pod, key, key);
        await pod.drain();
        await advanceAndDrain(SECOND, clock, pod);
        await advanceAndDrain(MINUTE, clock, pod);
      }
      expect(recorder.starts).toHaveLength(8);
      await advanceAndDrain(opens - clock.now().getTime(), clock, pod);
      expect(recorder.starts).toHaveLength(10);
    });

    it('requires a ticket if the pod crashed before getting one', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const target = recorder.target(1, 1, { lane, rate_limit: hourly });
      const pod = await startOwner(target, clock);
      for (const key of ['a', 'b', 'c', 'd']) await enqueue(pod, key, key);
      await hangOnTicketRequest(pod);
      await pod.crash();
      clock.advance(6 * MINUTE);
      const nextOwner = await startOwner(target, clock);
      await nextOwner.sweeper.sweep();
      await nextOwner.drain();
      expect(recorder.starts).toHaveLength(2);
    });
  });

  describe('the long lane', () => {
    const long = { lane: 'long' } as const;

    it('releases a claimed job that gets no ticket, and makes it due when one is free', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(2, MINUTE, long), clock);
      const due = new Date(clock.now().getTime() + MINUTE);
      for (const key of ['a', 'b', 'c']) await enqueue(pod, key, 'tenant');
      await enqueue(pod, 'd', 'other');
      await pod.drain();
      expect(recorder.keys).toEqual(['a', 'b', 'd']);
      const job = (await pod.jobs.findOne({}))!;
      expect(job).toMatchObject({ key: 'c', status: 'PENDING', attempts: 0, crashes: 0, next_run_at: due });
      for (const field of ['claim_token', 'claimed_by', 'lease_until', 'started_at', 'interrupted_at', 'history']) {
        expect(job).not.toHaveProperty(field);
      }
      await advanceAndDrain(MINUTE, clock, pod);
      expect(recorder.keys).toEqual(['a', 'b', 'd', 'c']);
      expect(await pod.jobs.countDocuments()).toBe(0);
      expect(pod.eventsOf('claim_lost')).toEqual([]);
    });

    it('starts the jobs of a rate key by priority, including jobs enqueued later', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, MINUTE, long), clock);
      const items = (['low 1', 'low 2', 'normal 1', 'normal 2', 'high'] as const).map((key) => ({
        target: T,
        payload: 'tenant',
        key,
        priority: key.startsWith('low') ? (1 as const) : key === 'high' ? (3 as const) : (2 as const),
      }));
      await pod.sideEffect.enqueueMany(items);
      await pod.drain();
      await pod.sideEffect.enqueue(T, 'tenant', { key: 'high, later', priority: 3 });
      await pod.drain();
      for (let minute = 0; minute < 5; minute++) await advanceAndDrain(MINUTE, clock, pod);
      expect(recorder.keys).toEqual(['high', 'high, later', 'normal 1', 'normal 2', 'low 1', 'low 2']);
    });

    it('gives each ticket to the most urgent job when two pods share the work', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const target = recorder.target(1, MINUTE, { ...long, concurrency: 2 });
      const pods = [await startOwner(target, clock), await startOwner(target, clock)];
      await enqueue(pods[0]!, 'first', 'tenant');
      await pods[0]!.drain();
      const items = Array.from({ length: 20 }, (_, n) => ({ target: T, payload: 'tenant', key: `normal ${n}` }));
      const high = { target: T, payload: 'tenant', priority: 3 } as const;
      await pods[0]!.sideEffect.enqueueMany([
        ...items,
        { ...high, key: 'high' },
        { ...high, key: 'high, later', delay_ms: 2 * MINUTE },
      ]);
      for (let minute = 0; minute < 4; minute++) {
        clock.advance(MINUTE);
        for (const pod of [...pods, ...pods]) await pod.leases.heartbeat();
        await pods[0]!.drain();
      }
      expect(recorder.keys).toEqual(['first', 'high', 'high, later', 'normal 0', 'normal 1']);
    });

    it('requeues unstarted at-most-once jobs if the pod crashes while requesting tickets', async () => {
      const clock = new FakeClock();
      const target = new Recorder(clock).target(1, MINUTE, { ...long, delivery_mode: 'at_most_once', concurrency: 1 });
      const pod = await startOwner(target, clock);
      await pod.sideEffect.enqueueMany(Array.from({ length: 30 }, () => ({ target: T, payload: 'hot' })));
      await pod.longLane.runOnce();
      // The second job hits the rate limit. In its next iteration, the lane therefore claims extra jobs, only to
      // postpone those that are over the limit too.
      await pod.longLane.runOnce();
      await hangOnTicketRequest(pod);
      expect(await pod.jobs.countDocuments({ status: 'RUNNING' })).toBe(28);
      await pod.crash();
      clock.advance(5 * MINUTE);
      const nextOwner = await startOwner(target, clock);
      await nextOwner.sweeper.sweep();
      expect(await nextOwner.jobs.countDocuments({ status: 'PENDING', crashes: 1 })).toBe(28);
    });

    it('runs other targets during a ticket request, and sets no started_at on the waiting job', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const { rate_limit: _, ...free } = recorder.target(1, 1, { ...long, name: 'test:free' });
      const pod = await db.pod({}, [recorder.target(1, MINUTE, long), free], clock);
      await pod.sideEffect.enqueueMany([T, free.name].map((target) => ({ target, payload: 'x' })));
      await hangOnTicketRequest(pod);
      expect(recorder.starts).toHaveLength(1);
      const waiting = await pod.jobs.findOne({ target: T });
      expect(waiting).toMatchObject({ status: 'RUNNING' });
      expect(waiting).not.toHaveProperty('started_at');
      await pod.crash();
    });

    it('does not start a job whose claim was abandoned during the ticket request, despite a late renewal', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, MINUTE, { ...long, delivery_mode: 'at_most_once' }), clock);
      await enqueue(pod, 'a', 'tenant');
      const { rateLimits } = pod.collections;
      const request = rateLimits.findOneAndUpdate.bind(rateLimits) as (...args: unknown[]) => Promise<never>;
      const slow = async (...args: unknown[]): Promise<never> => {
        Object.assign(rateLimits, { findOneAndUpdate: request });
        const { updateMany } = pod.jobs;
        Object.assign(pod.jobs, { updateMany: () => Promise.reject(new Error('away')) });
        clock.advance(5 * MINUTE);
        await expect(pod.claimRenewal.poll()).rejects.toThrow('away');
        Object.assign(pod.jobs, { updateMany });
        await pod.claimRenewal.poll();
        return request(...args);
      };
      Object.assign(rateLimits, { findOneAndUpdate: slow });
      await pod.longLane.runOnce();
      expect(recorder.keys).toEqual([]);
      await pod.drain();
      expect(recorder.keys).toEqual(['a']);
    });

    it('keeps the claim and starts the job if the ticket request takes longer than a lease', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, MINUTE, long), clock);
      await enqueue(pod, 'a', 'tenant');
      const { rateLimits } = pod.collections;
      const request = rateLimits.findOneAndUpdate.bind(rateLimits) as (...args: unknown[]) => Promise<never>;
      const slow = async (...args: unknown[]): Promise<never> => {
        for (let minute = 0; minute < 6; minute++) {
          clock.advance(MINUTE);
          await pod.claimRenewal.poll();
        }
        expect(await pod.sweeper.sweep()).toBe(0);
        return request(...args);
      };
      Object.assign(rateLimits, { findOneAndUpdate: slow });
      await pod.longLane.runOnce();
      Object.assign(rateLimits, { findOneAndUpdate: request });
      await pod.drain();
      expect(recorder.keys).toEqual(['a']);
    });

    it('does not start a job whose claim is lost during the ticket request', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(2, MINUTE, long), clock);
      for (const key of ['a', 'b']) await enqueue(pod, key, 'tenant');
      const { rateLimits } = pod.collections;
      const request = rateLimits.findOneAndUpdate.bind(rateLimits) as (...args: unknown[]) => Promise<never>;
      Object.assign(rateLimits, {
        findOneAndUpdate: async (...args: unknown[]) => {
          await pod.jobs.updateOne({ key: 'a' }, { $set: { claim_token: 'of another pod' } });
          return request(...args);
        },
      });
      await pod.longLane.runOnce();
      expect(recorder.keys).toEqual(['b']);
      expect(await pod.jobs.find().toArray()).toMatchObject([{ key: 'a', claim_token: 'of another pod' }]);
    });

    it.each(['fails', 'loses its response'])('leaves no job RUNNING if the claim of extra jobs %s', async (fault) => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, MINUTE, { ...long, concurrency: 1 }), clock);
      await pod.sideEffect.enqueueMany(Array.from({ length: 30 }, () => ({ target: T, payload: 'hot' })));
      await pod.longLane.runOnce();
      // The second job hits the rate limit. In its next iteration, the lane therefore claims extra jobs, only to
      // postpone those that are over the limit too.
      await pod.longLane.runOnce();
      const updateMany = pod.jobs.updateMany.bind(pod.jobs) as (...args: unknown[]) => Promise<never>;
      let commands = 0;
      Object.assign(pod.jobs, {
        updateMany: async (...args: unknown[]) => {
          if (++commands === 2 && fault === 'fails') throw new Error('lost');
          const result = await updateMany(...args);
          if (commands === 2) throw new Error('lost');
          return result;
        },
      });
      await expect(pod.longLane.runOnce()).rejects.toThrow('lost');
      await pod.longLane.runOnce();
      expect(await pod.jobs.countDocuments({ status: 'PENDING', crashes: 0 })).toBe(29);
      expect(recorder.starts).toHaveLength(1);
    });

    it.each([
      ['', {}, 12],
      [', with exclusive: true', { exclusive: true }, 16],
    ])(
      'reaches other rate keys within a few rounds despite 1,000 rate-limited jobs%s',
      async (_, limits, maxRounds) => {
        const clock = new FakeClock();
        const recorder = new Recorder(clock);
        const pod = await startOwner(recorder.target(1, MINUTE, { ...long, ...limits }), clock);
        const hot = Array.from({ length: 1_000 }, (_, index) => ({ target: T, payload: 'hot', key: `h${index}` }));
        await pod.sideEffect.enqueueMany([...hot, { target: T, payload: 'other', key: 'other' }]);
        let rounds = 0;
        for (; !recorder.keys.includes('other') && rounds < 101; rounds++) await pod.longLane.runOnce();
        expect(rounds).toBeLessThanOrEqual(maxRounds);
        expect(recorder.starts).toHaveLength(2);
        expect(await pod.jobs.countDocuments({ status: 'PENDING', attempts: 0, crashes: 0 })).toBe(999);
      },
    );

    it('releases the concurrency slot of a rate-limited exclusive job', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, MINUTE, { ...long, exclusive: true }), clock);
      await enqueue(pod, 'a', 'tenant');
      await enqueue(pod, 'b', 'tenant');
      await enqueue(pod, 'c', 'other');
      await pod.drain();
      expect(recorder.keys).toEqual(['a', 'c']);
      expect(await pod.jobs.findOne({ key: 'b' })).not.toHaveProperty('running_code');
    });

    it('uses an attempt if the key function throws', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const key = (): string => {
        throw new Error('no tenant');
      };
      const pod = await startOwner(
        recorder.target(1, MINUTE, { ...long, rate_limit: { key, limit: 1, window_ms: 1 } }),
        clock,
      );
      await enqueue(pod, 'a', 'x');
      await pod.drain();
      expect(await pod.jobs.findOne({})).toMatchObject({ status: 'PENDING', attempts: 1, last_error: 'no tenant' });
      expect(recorder.starts).toEqual([]);
    });

    it('releases the claimed jobs if the ticket request fails', async () => {
      const clock = new FakeClock();
      const recorder = new Recorder(clock);
      const pod = await startOwner(recorder.target(1, MINUTE, long), clock);
      await enqueue(pod, 'a', 'tenant');
      const { rateLimits } = pod.collections;
      const request = rateLimits.findOneAndUpdate;
      rateLimits.findOneAndUpdate = (() =>
        Promise.reject(new Error('the database is away'))) as unknown as typeof request;
      await expect(pod.longLane.runOnce()).rejects.toThrow('away');
      await pod.longLane.idle();
      expect(await pod.jobs.findOne({})).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
      rateLimits.findOneAndUpdate = request;
      await pod.drain();
      expect(recorder.keys).toEqual(['a']);
    });
  });
});
