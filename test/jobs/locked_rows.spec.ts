/**
 * Somebody else's transaction holds a row for as long as it is open: a slow host, or a client that was killed, whose
 * locks MongoDB keeps for a minute. In each test it is open from the first look to the last, and only what needs that row
 * stands still.
 */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { fieldOf } from '../../src/common/errors.js';
import { LockedRows } from '../../src/jobs/fast_lane/locked_rows.js';
import { LaneChange } from '../../src/jobs/gates/lane_change.js';
import type { Job, JobLane } from '../../src/jobs/jobs.types.js';
import type { JobTargetOptions } from '../../src/jobs/targets/target_options.js';
import { FakeClock } from '../support/fake_clock.js';
import { holdCommit } from '../support/held_commit.js';
import { TestDatabase, type TestPod } from '../support/pod.js';
import { schedulePod, Slots } from '../support/schedule_pod.js';
import { StuckTransactions } from '../support/stuck_transaction.js';
import { waitFor } from '../support/wait_for.js';

const T = 'pay:send';
const db = new TestDatabase();
const others = new StuckTransactions(db);

afterEach(async () => {
  await others.end();
  await db.reset();
});
afterAll(() => db.drop());

class Sent {
  readonly payloads: unknown[] = [];

  target(more: Partial<JobTargetOptions> = {}): JobTargetOptions {
    const handler = async ({ payload }: Job): Promise<void> => void this.payloads.push(payload);
    return { name: T, lane: 'fast', handler, ...more } as JobTargetOptions;
  }
}

const enqueue = async (pod: TestPod, ...keys: string[]): Promise<void> => {
  for (const key of keys) await pod.sideEffect.enqueue(T, key, { key: key[0]! });
};

/** How long the pod let its writes wait for locks in vain, in ms. */
function waitedForLocks(pod: TestPod): () => number {
  let ms = 0;
  const jobs = pod.jobs as unknown as Record<string, (...args: unknown[]) => Promise<unknown>>;
  for (const method of ['updateMany', 'deleteMany', 'bulkWrite']) {
    const real = jobs[method]!.bind(pod.jobs);
    jobs[method] = async (...args) => {
      try {
        return await real(...args);
      } catch (error) {
        if (fieldOf(error, 'code') === 50) ms += (args.at(-1) as { maxTimeMS: number }).maxTimeMS;
        throw error;
      }
    };
  }
  return () => ms;
}

describe('the fast lane', () => {
  async function owner(more: Partial<JobTargetOptions> = {}, partitions = 1, clock = new FakeClock()) {
    const sent = new Sent();
    const pod = await db.pod({ partitions }, [sent.target(more)], clock);
    await pod.leases.heartbeat();
    return { pod, sent, clock };
  }

  /** On a busy machine others may look as if they were held. */
  async function onlyOneIsHeld(pod: TestPod): Promise<void> {
    const held = pod.module.get(LockedRows);
    await waitFor('the ends of the others', () => (void held.again(), held.rows.size === 1));
  }

  it('goes on with the other keys of a cell while the row it has sent cannot be deleted', async () => {
    const { pod, sent } = await owner();
    await enqueue(pod, 'a1', 'b1', 'c1');
    await others.hold('jobs', { payload: 'b1' });
    await pod.lane.runOnce();
    await onlyOneIsHeld(pod);
    await enqueue(pod, 'a2', 'b2', 'c2');
    await pod.drain();
    expect(sent.payloads).toEqual(['a1', 'b1', 'c1', 'a2', 'c2']);

    await others.end();
    await waitFor('the end of b1', async () => (await pod.lane.runOnce(), (await pod.jobs.countDocuments()) === 0));
    expect(sent.payloads).toEqual(['a1', 'b1', 'c1', 'a2', 'c2', 'b2']);
    expect(pod.eventsOf('outcome_lost')).toEqual([]);
  });

  it('keeps a cell for little more than a second, at its end or when its followers are due', async () => {
    let down = true;
    const handler = async ({ payload }: Job): Promise<void> => {
      if (payload === 'a1' && down) throw new Error('no');
    };
    const { pod } = await owner({ handler });
    await enqueue(pod, 'a1');
    await pod.lane.runOnce();
    down = false;
    await enqueue(pod, 'a2', 'b1');
    await others.hold('jobs', { payload: 'a1' });
    const waited = waitedForLocks(pod);
    await pod.lane.runOnce();
    expect(waited()).toBeGreaterThan(0);
    expect(waited()).toBeLessThan(1_500);

    await enqueue(pod, 'c1');
    await others.hold('jobs', { payload: 'c1' });
    const before = waited();
    await pod.lane.runOnce();
    expect(waited() - before).toBeGreaterThan(0);
    expect(waited() - before).toBeLessThan(1_500);
  });

  it('finds a key among jobs for later while all that is due behind them waits for the row', async () => {
    const { pod, sent } = await owner({ delivery_mode: 'at_least_once', max_in_flight: 100 });
    const job = (key: string, payload: string) => ({ target: T, key, payload });
    const later = Array.from({ length: 250 }, (_, n) => job(`a${String(n).padStart(3, '0')}`, 'later'));
    await pod.sideEffect.enqueueMany(later.map((each) => ({ ...each, delay_ms: 86_400_000 })));
    await pod.sideEffect.enqueueMany(Array.from({ length: 300 }, (_, n) => job('z', `z${n}`)));
    await pod.sideEffect.enqueue(T, 'among', { key: 'm' });
    await others.hold('jobs', { payload: 'z0' });
    await waitFor('m', async () => (await pod.lane.runOnce(), sent.payloads.includes('among')));
    expect(sent.payloads).not.toContain('z299');
  });

  it('has the next owner know of a row whose end was never written, whatever was sent after it', async () => {
    const { pod, clock } = await owner({ delivery_mode: 'at_most_once' });
    await enqueue(pod, 'a1', 'b1');
    await others.hold('jobs', { payload: 'b1' });
    await pod.lane.runOnce();
    await onlyOneIsHeld(pod);
    await enqueue(pod, 'a2');
    await pod.drain();
    await pod.die();
    await others.loseWaiting();
    await others.end();

    clock.advance(30_001);
    const { pod: next, sent } = await owner({ delivery_mode: 'at_most_once' }, 1, clock);
    await next.drain();
    expect(sent.payloads).toEqual([]);
    expect(await next.jobs.findOne()).toMatchObject({ payload: 'b1', status: 'DEAD' });
  });

  it('has the owner after the next one know of it as well, where the next one could judge only a part', async () => {
    const { pod, sent, clock } = await owner({ max_in_flight: 2 });
    await enqueue(pod, 'a1', 'b1');
    const longer = new StuckTransactions(db);
    await others.hold('jobs', { payload: 'a1' });
    await longer.hold('jobs', { payload: 'b1' });
    await pod.lane.runOnce();
    await enqueue(pod, 'c1');
    await pod.drain(); // its mark leaves both rows in marks of their own
    await pod.die();
    await others.loseWaiting();
    await others.end();
    clock.advance(30_001);
    const next = (await owner({ max_in_flight: 2 }, 1, clock)).pod;
    await next.die();
    await longer.loseWaiting();
    await longer.end();
    clock.advance(30_001);
    const last = await owner({ max_in_flight: 2 }, 1, clock);
    await last.pod.drain();
    expect([...sent.payloads, ...last.sent.payloads]).toEqual(['a1', 'b1', 'c1']);
  });

  it('goes on beside a key whose waiting head is held, and later runs that key in order', async () => {
    let down = true;
    const order: unknown[] = [];
    const handler = async ({ payload }: Job): Promise<void> => {
      if (payload === 'a1' && down) throw new Error('no');
      order.push(payload);
    };
    const { pod, clock } = await owner({ handler });
    await enqueue(pod, 'a1');
    await pod.lane.runOnce();
    down = false;
    await enqueue(pod, 'a2', 'b1');
    await others.hold('jobs', { payload: 'a1' });
    await pod.lane.runOnce();
    await enqueue(pod, 'b2');
    await pod.drain();
    expect(order).toEqual(['b1', 'b2']);

    await others.end();
    clock.advance(60_001);
    await pod.leases.heartbeat();
    await waitFor('a1 and a2', async () => (await pod.lane.runOnce(), order.length === 4));
    expect(order).toEqual(['b1', 'b2', 'a1', 'a2']);
  });

  it('keeps its other partitions while one is held, and serves them', async () => {
    const { pod, sent, clock } = await owner({}, 4);
    await others.hold('job_partitions', { partition: 0 });
    for (let beat = 0; beat < 4; beat++) {
      clock.advance(10_000);
      await pod.leases.heartbeat();
    }
    expect(pod.leases.readable().map(({ partition }) => partition)).toEqual([1, 2, 3]);
    const keys = Array.from({ length: 20 }, (_, index) => `${index}`);
    await pod.sideEffect.enqueueMany(keys.map((key) => ({ target: T, payload: key, key })));
    const served = await pod.jobs.countDocuments({ partition: { $ne: 0 } });
    await waitFor('the other partitions', async () => (await pod.lane.runOnce(), sent.payloads.length === served));
  });

  it('keeps its leases while an admin who asks the pod to be quiet does not come to an end', async () => {
    const { pod, sent, clock } = await owner();
    await others.hold('job_workers', {});
    for (let beat = 0; beat < 4; beat++) {
      clock.advance(10_000);
      await pod.leases.heartbeat();
    }
    await enqueue(pod, 'a1');
    await pod.lane.runOnce();
    expect(sent.payloads).toEqual(['a1']);
  });

  it('marks the batches of other partitions while one is held', async () => {
    const { pod, sent, clock } = await owner({ concurrency: 4 }, 4);
    const keys = Array.from({ length: 20 }, (_, index) => `${index}`);
    await pod.sideEffect.enqueueMany(keys.map((key) => ({ target: T, payload: key, key })));
    const served = await pod.jobs.countDocuments({ partition: { $ne: 0 } });
    await others.hold('job_partitions', { partition: 0 });
    pod.lane.start();
    // A mark that waits for the lock is sent again by the clock. Its lease outlives ten seconds.
    await waitFor('the other partitions', () => (clock.advance(10), sent.payloads.length === served), 10_000);
  });

  it('takes free partitions beside one that is held', async () => {
    const clock = new FakeClock();
    const { pod } = await owner({}, 4, clock);
    await pod.die();
    clock.advance(30_001);
    await others.hold('job_partitions', { partition: 2 });
    const { pod: next } = await owner({}, 4, clock);
    expect(new Set(next.leases.readable().map(({ partition }) => partition))).toEqual(new Set([0, 1, 3]));
  });

  /** A pod has died while it sent these, its lease is over, and one of them is held. */
  async function leftInFlight(delivery_mode: 'at_most_once' | 'at_least_once', payloads: string[], held: string) {
    const clock = new FakeClock();
    let stand: () => void;
    const stands = new Promise<void>((resolve) => (stand = resolve));
    const handler = (): Promise<void> => (stand(), new Promise(() => undefined));
    const { pod } = await owner({ handler, delivery_mode, max_in_flight: payloads.length }, 1, clock);
    await enqueue(pod, ...payloads);
    pod.lane.start();
    await stands;
    await others.hold('jobs', { payload: held });
    await pod.die();
    clock.advance(30_001);
    return clock;
  }

  it('judges the marks of a dead pod beside a row that is held, and runs the other keys', async () => {
    const clock = await leftInFlight('at_most_once', ['a1', 'b1'], 'b1');
    const { pod: next, sent } = await owner({ delivery_mode: 'at_most_once' }, 1, clock);
    await enqueue(next, 'c1', 'b2');
    await next.drain();
    expect(sent.payloads).toEqual(['c1']);
    await others.end();
    await waitFor('b2', async () => (await next.lane.runOnce(), sent.payloads.length === 2));
    expect(sent.payloads).toEqual(['c1', 'b2']);
    expect(await next.jobs.countDocuments({ status: 'DEAD' })).toBe(2);
  });

  it('tells each death of a takeover once, also of a row that was written before the lock was met', async () => {
    const clock = await leftInFlight('at_most_once', ['a1', 'b1', 'c1'], 'b1');
    const next = await db.pod({ partitions: 1 }, [new Sent().target()], clock);
    const bulkWrite = next.jobs.bulkWrite.bind(next.jobs);
    next.jobs.bulkWrite = (...sent) => bulkWrite(...sent).finally(() => clock.advance(1));
    await next.leases.heartbeat();
    expect(next.eventsOf('dead')).toHaveLength(2);
    await others.end();
    await next.module.get(LockedRows).again();
    expect(new Set(next.eventsOf('dead').map(({ row }) => row.id)).size).toBe(3);
    expect(next.eventsOf('taken_over')).toMatchObject([{ dead: 1 }, { dead: 1 }, { dead: 1 }]);
  });

  it('does not take the mark of a dead pod for its own after it lost the partition and took it again', async () => {
    const clock = await leftInFlight('at_most_once', ['a1'], 'a1');
    const { pod: next, sent } = await owner({ delivery_mode: 'at_most_once' }, 1, clock);
    await next.drain();
    clock.advance(30_001);
    for (let beat = 0; beat < 2; beat++) await next.leases.heartbeat(); // learns that its lease is over, takes it anew
    const { module, leases } = next;
    await module.get(LockedRows).again();
    await leases.heartbeat();
    await others.end();
    await module.get(LockedRows).again();
    await next.drain();
    expect(sent.payloads).toEqual([]);
    expect(await next.jobs.findOne()).toMatchObject({ status: 'DEAD', death: { class: 'taken_over' } });
  });

  it('judges a row that was held no more once another pod has taken its partition, and run it', async () => {
    const clock = await leftInFlight('at_least_once', ['a1'], 'a1');
    const { pod: stalled } = await owner({ delivery_mode: 'at_least_once' }, 1, clock);
    await others.end();

    clock.advance(30_001);
    const failing = (): Promise<void> => Promise.reject(new Error('no'));
    const { pod: next } = await owner({ handler: failing, delivery_mode: 'at_least_once' }, 1, clock);
    await next.drain();
    const row = await next.jobs.findOne();
    expect(row).toMatchObject({ status: 'PENDING', attempts: 1, crashes: 1 });
    const locked = stalled.module.get(LockedRows);
    expect(locked.rows.size).toBe(1);
    await locked.again();
    expect(locked.rows.size).toBe(0);
    expect(await next.jobs.findOne()).toEqual(row);
  });
});

describe('the long lane', () => {
  async function worker(more: Partial<JobTargetOptions> = {}, clock = new FakeClock()) {
    const sent = new Sent();
    const pod = await db.pod({}, [sent.target({ lane: 'long', ...more })], clock);
    return { pod, sent, clock };
  }

  it('claims the other rows while one is held, and that one later', async () => {
    const { pod, sent, clock } = await worker({ concurrency: 1 });
    await enqueue(pod, 'a1', 'b1', 'c1');
    await others.hold('jobs', { payload: 'a1' });
    await waitFor('b1 and c1', async () => (await pod.longLane.runOnce(), sent.payloads.length === 2));
    expect(sent.payloads).toEqual(['b1', 'c1']);
    await others.end();
    clock.advance(10_000);
    await waitFor('a1', async () => (await pod.longLane.runOnce(), sent.payloads.length === 3));
  });

  /** Writes of the pod that the database has not answered. The second one waits for as long as the test holds the lock. */
  function unanswered(pod: TestPod): () => number {
    let open = 0;
    const jobs = pod.jobs as unknown as Record<string, (...args: unknown[]) => Promise<unknown>>;
    for (const method of ['updateMany', 'findOneAndUpdate']) {
      const real = jobs[method]!.bind(pod.jobs);
      jobs[method] = (...args) => {
        const patience = args.at(-1) as { maxTimeMS?: number };
        if (patience.maxTimeMS === 2_000) args[args.length - 1] = { ...patience, maxTimeMS: 60_000 };
        return (open++, real(...args).finally(() => open--));
      };
    }
    return () => open;
  }

  it.each([
    ['a row', {}],
    ['a row of an exclusive code', { max_running: 1 }],
  ])('does not wait until %s that is held can be claimed, and runs it then', async (_, more) => {
    const { pod, sent, clock } = await worker(more);
    await pod.sideEffect.enqueue(T, 'a1', { code: 'a' });
    await others.hold('jobs', { payload: 'a1' });
    const open = unanswered(pod);
    let ended = false;
    void pod.longLane.startOnce().then(() => (ended = true));
    await waitFor('the end of the round', () => (clock.advance(50), ended));
    expect(open()).toBe(1);

    await others.end();
    await waitFor('the claim', () => open() === 0);
    clock.advance(1_000);
    await pod.longLane.runOnce();
    expect(sent.payloads).toEqual(['a1']);
  });

  it('gives back a row whose lock ends only while the pod stops', async () => {
    const { pod, sent, clock } = await worker();
    await enqueue(pod, 'a1');
    await others.hold('jobs', { payload: 'a1' });
    const open = unanswered(pod);
    let ended = false;
    void pod.longLane.startOnce().then(() => (ended = true));
    await waitFor('the end of the round', () => (clock.advance(50), ended));
    expect(open()).toBe(1);

    const stopped = pod.longLane.stop(60_000);
    await others.end();
    expect(await stopped).toBe(true);
    expect(await pod.jobs.findOne()).toMatchObject({ status: 'PENDING', attempts: 0, crashes: 0 });
    expect(sent.payloads).toEqual([]);
  });

  it('starts a row that is claimed late only where a place is free, and as soon as one is', async () => {
    const running = new Set<unknown>();
    const ends: (() => void)[] = [];
    const handler = ({ payload }: Job): Promise<void> =>
      new Promise((resolve) => {
        running.add(payload);
        ends.push(() => (running.delete(payload), resolve()));
      });
    const { pod, clock } = await worker({ handler, concurrency: 1 });
    await enqueue(pod, 'a1');
    await others.hold('jobs', { payload: 'a1' });
    const open = unanswered(pod);
    let ended = false;
    void pod.longLane.startOnce().then(() => (ended = true));
    await waitFor('the end of the round', () => (clock.advance(50), ended));
    await enqueue(pod, 'b1');
    await pod.longLane.startOnce();
    await others.end();
    await waitFor('the claim', () => open() === 0);
    clock.advance(1_000);
    await pod.longLane.startOnce();
    expect([...running]).toEqual(['b1']);

    ends.pop()!();
    await pod.longLane.idle();
    await pod.longLane.startOnce();
    expect([...running]).toEqual(['a1']);
    ends.pop()!();
    await pod.longLane.idle();
  });

  it('claims the other codes while a row of an exclusive one is held', async () => {
    const { pod, sent } = await worker({ max_running: 1 });
    for (const code of ['a', 'b']) await pod.sideEffect.enqueue(T, code, { code });
    await others.hold('jobs', { payload: 'a' });
    await waitFor('b', async () => (await pod.longLane.runOnce(), sent.payloads.length === 1));
    expect(sent.payloads).toEqual(['b']);
  });

  it('renews and ends the other runs while a running row is held', async () => {
    const finish = new Map<unknown, () => void>();
    const handler = ({ payload }: Job): Promise<void> => new Promise((resolve) => void finish.set(payload, resolve));
    const { pod, clock } = await worker({ handler });
    await enqueue(pod, 'a1', 'b1', 'c1');
    await pod.longLane.startOnce();
    await others.hold('jobs', { payload: 'a1' });
    const before = (await pod.jobs.findOne({ payload: 'b1' }))!.lease_until!;
    clock.advance(60_000);
    await pod.keeper.look();
    expect((await pod.jobs.findOne({ payload: 'b1' }))!.lease_until!.getTime()).toBe(before.getTime() + 60_000);

    for (const end of finish.values()) end();
    await waitFor('the end of b1 and c1', async () => (await pod.jobs.countDocuments()) === 1);
    await others.end();
    clock.advance(1_000);
    await waitFor('the end of a1', async () => (clock.advance(1_000), (await pod.jobs.countDocuments()) === 0));
    await pod.longLane.idle();
  });

  it('sweeps the other rows of a dead pod while one is held', async () => {
    const clock = new FakeClock();
    const { pod } = await worker({ handler: () => new Promise(() => undefined) }, clock);
    await enqueue(pod, 'a1', 'b1', 'c1');
    await pod.longLane.startOnce();
    await pod.die();
    await others.hold('jobs', { payload: 'a1' });
    clock.advance(300_001);
    const { pod: next } = await worker({}, clock);
    expect(await next.sweeper.sweep()).toBe(2);
  });
});

describe('a target that changes its lane', () => {
  const U = 'mail:send';

  /** Rows that wait in this lane, and a pod that has their target in the other one. */
  async function left(lane: JobLane, ...payloads: string[]) {
    const clock = new FakeClock();
    const sent = new Sent();
    const beside: JobTargetOptions = { ...sent.target(), name: U };
    const pod = await db.pod(
      { partitions: 1 },
      [sent.target({ lane: lane === 'fast' ? 'long' : 'fast' }), beside],
      clock,
    );
    await pod.leases.heartbeat();
    const old = await db.pod({ partitions: 1 }, [sent.target({ lane })], clock);
    await enqueue(old, ...payloads);
    await old.close();
    return { pod, sent, clock, change: pod.module.get(LaneChange) };
  }

  it('stops no other target of its partitions while its rows are being moved', async () => {
    const { pod, sent, change } = await left('fast', 'a1');
    const held = holdCommit(pod);
    const following = change.follow();
    await held.written;
    await pod.sideEffect.enqueue(U, 'm1', { key: 'm' });
    await pod.drain().catch(() => undefined);
    expect(sent.payloads).toEqual(['m1']);
    held.commit();
    await following;
    await pod.drain();
    expect(sent.payloads).toEqual(['m1', 'a1']);
  });

  it('goes on without a row that is held; from the long lane, what waits behind it still does', async () => {
    const { pod, sent, change } = await left('long', 'a1', 'b1', 'c1', 'd1', 'e1', 'f1', 'g1', 'h1', 'i1', 'j1');
    await others.hold('jobs', { payload: 'b1' });
    await change.follow();
    await enqueue(pod, 'b2', 'c2');
    await pod.drain();
    expect(new Set(sent.payloads)).toEqual(new Set(['a1', 'c1', 'd1', 'e1', 'f1', 'g1', 'h1', 'i1', 'j1', 'c2']));
    await others.end();
    await waitFor('b1 and b2', async () => (await pod.drain(), sent.payloads.length === 12));
    expect(sent.payloads.slice(10)).toEqual(['b1', 'b2']);
    expect((await pod.collections.partitions.findOne())!.changes).toEqual([]);
  });

  it('goes on without a row that is held in the fast lane, which follows later', async () => {
    const { pod, sent, change } = await left('fast', 'a1', 'b1', 'c1');
    await others.hold('jobs', { payload: 'b1' });
    const follow = async (): Promise<number> => {
      await change.follow();
      await pod.drain();
      return sent.payloads.length;
    };
    // On a busy machine others may look as if they were held, and follow later.
    await waitFor('the others', async () => (await follow()) === 2);
    expect(new Set(sent.payloads)).toEqual(new Set(['a1', 'c1']));
    await others.end();
    await waitFor('it follows', async () => (await follow()) === 3);
    expect(sent.payloads.slice(2)).toEqual(['b1']);
  });
});

describe('schedules', () => {
  it('tick beside one whose row is held, and boot beside it', async () => {
    const clock = new FakeClock();
    const slots = new Slots();
    const declare = (cron: string) => ['a', 'b'].map((code) => slots.declaration(code, cron));
    const { pod, tick } = await schedulePod(db, { clock, declare: declare('* * * * *') });
    await others.hold('schedules', { code: 'a' });
    clock.advance(60_000);
    await expect(tick.tickOnce()).rejects.toThrow(/locked by another transaction/);
    expect(await pod.jobs.find().toArray()).toMatchObject([{ code: 'b' }]);

    const { row } = await schedulePod(db, { clock, declare: declare('0 * * * *') });
    expect((await row('b')).cron).toBe('0 * * * *');
  });
});
