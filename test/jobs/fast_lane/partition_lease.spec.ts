/** Tests partition leases with lost or slow database responses, and the commands that a heartbeat sends. */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { DatabaseClock } from '../../../src/common/ports/clock.js';
import { Heartbeat } from '../../../src/jobs/fast_lane/lease_heartbeat.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { LostCommands } from '../../support/simulate_lost_commands.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { CommandTracker } from '../../support/mongo_command_tracker.js';
import { waitFor } from '../../support/wait_for.js';

const database = new TestDatabase();
afterEach(() => database.reset());
afterAll(() => database.drop());

/** Applies the n-th update of the partitions but loses its response. */
function loseResponse({ collections: { partitions } }: TestPod, n: number): void {
  const send = partitions.updateMany.bind(partitions);
  let left = n;
  partitions.updateMany = async (...sent) => {
    const response = await send(...sent);
    if (--left === 0) throw new Error('the connection is gone');
    return response;
  };
}

/**
 * Starts the pod's shutdown in the middle of the command that acquires leases. The database has applied the command at
 * that point, but the pod has not received the response.
 */
function shutDownDuringAcquire(pod: TestPod): void {
  const { partitions } = pod.collections;
  const updateMany = partitions.updateMany.bind(partitions);
  partitions.updateMany = async (...sent) => {
    partitions.updateMany = updateMany;
    const response = await updateMany(...sent);
    await pod.leases.leave();
    return response;
  };
}

const owned = (pod: TestPod): number[] =>
  pod.leases
    .readable()
    .map(({ partition }) => partition)
    .sort((a, b) => a - b);

describe('a lease acquisition whose response was lost', () => {
  it('is discovered by the next heartbeat and keeps its fencing token', async () => {
    const pod = await database.pod();
    loseResponse(pod, 1);
    await expect(pod.leases.heartbeat()).rejects.toThrow('the connection is gone');
    expect(owned(pod)).toEqual([]);
    const taken = await pod.collections.partitions.find({}).toArray();
    expect(new Set(taken.map(({ owner }) => owner)).size).toBe(1);
    await pod.leases.heartbeat();
    expect(owned(pod)).toEqual([0, 1, 2, 3]);
    const kept = await pod.collections.partitions.find({}).toArray();
    expect(kept.map(({ lease_token }) => lease_token)).toEqual(taken.map(({ lease_token }) => lease_token));
  });

  it('is discovered when the pod already holds other partitions', async () => {
    const first = await database.pod();
    await first.leases.heartbeat();
    const second = await database.pod();
    for (const pod of [second, first, second, first]) await pod.leases.heartbeat();
    expect([...owned(first), ...owned(second)].sort((a, b) => a - b)).toEqual([0, 1, 2, 3]);
    await second.close();
    // The renewal (first update) succeeds. The acquisition (second update) loses its response.
    loseResponse(first, 2);
    await expect(first.leases.heartbeat()).rejects.toThrow('the connection is gone');
    expect(owned(first)).toHaveLength(2);
    await first.leases.heartbeat();
    expect(owned(first)).toEqual([0, 1, 2, 3]);
  });
});

it('releases partitions that are acquired during shutdown', async () => {
  const pod = await database.pod();
  shutDownDuringAcquire(pod);
  await pod.leases.heartbeat();
  expect(await pod.collections.partitions.countDocuments({ owner: null })).toBe(4);
  expect(owned(pod)).toEqual([]);
});

describe('a heartbeat', () => {
  it('queries free partitions only while the pod is below its fair share', async () => {
    const pod = await database.pod();
    const finds = async (): Promise<number> => {
      const names = await pod.commandsOf(() => pod.leases.heartbeat());
      return names.filter((name) => name === 'find').length;
    };
    // The first heartbeat makes three queries: live pods, free partitions, and the partitions that it has acquired. The
    // second heartbeat makes two: the pod's own partitions and live pods.
    expect(await finds()).toBe(3);
    expect(await finds()).toBe(2);
  });

  it('filters on its own partition numbers, so that it does not scan the others', async () => {
    const pod = await database.pod();
    await pod.leases.heartbeat();
    const filters: unknown[] = [];
    const client = pod.connection.getClient();
    client.on('commandStarted', ({ command }) => {
      if (command['find'] === 'job_partitions') filters.push(command['filter']);
      if (command['update'] === 'job_partitions') filters.push(command['updates'][0].q);
    });
    await pod.leases.heartbeat();
    expect(filters).toHaveLength(2);
    for (const filter of filters) expect(filter).toMatchObject({ partition: { $in: [0, 1, 2, 3] } });
  });
});

it.each(['taken', 'renewed'])('measures a lease from when the request was sent if it is %s slowly', async (how) => {
  const clock = new FakeClock();
  const pod = await database.pod({}, [], clock);
  if (how === 'renewed') await pod.leases.heartbeat();
  const { partitions } = pod.collections;
  const updateMany = partitions.updateMany.bind(partitions);
  partitions.updateMany = async (...sent) => {
    const response = await updateMany(...sent);
    clock.advance(9_000);
    return response;
  };
  await pod.leases.heartbeat();
  const [partition] = pod.leases.readable();
  // 20 s are usable: the 30 s lease, minus 9 s until the response arrived, minus the 1 s safety margin.
  expect(pod.leases.mayStart(partition!, 20_000)).toBe(true);
  expect(pod.leases.mayStart(partition!, 20_001)).toBe(false);
});

describe('a pod that stalls while syncing its clock', () => {
  it('never trusts a lease that other pods consider expired', async () => {
    const time = new FakeClock();
    let stall_ms = 0;
    const readTime = (): Promise<Date> => {
      const response = time.now();
      time.advance(stall_ms);
      stall_ms = 0;
      return Promise.resolve(response);
    };
    const clock = new DatabaseClock(readTime, { wall: () => time.now().getTime(), monotonic: () => time.monotonic() });
    await clock.sync();
    const stalled = await database.pod({}, [], clock);
    stall_ms = 50_000;
    await stalled.leases.heartbeat();
    expect(owned(stalled)).toEqual([0, 1, 2, 3]);
    time.advance(10_000);
    const other = await database.pod({}, [], time);
    await other.leases.heartbeat();
    const trusted = stalled.leases.readable().filter((partition) => stalled.leases.mayStart(partition, 0));
    expect(trusted).toHaveLength(4);
    expect(owned(other)).toEqual([]);
  });
});

describe('clock sync', () => {
  /**
   * Starts a pod with four partitions. Use the returned `response` to set how long a read of the database clock takes
   * (`ms`) and how far ahead that clock is (`ahead_ms`).
   */
  async function startWithDatabaseClock(): Promise<{
    pod: TestPod;
    time: FakeClock;
    response: { ms: number; ahead_ms: number };
  }> {
    const time = new FakeClock();
    const response = { ms: 0, ahead_ms: 0 };
    const readTime = (): Promise<Date> => {
      time.advance(response.ms);
      return Promise.resolve(new Date(time.now().getTime() + response.ahead_ms));
    };
    const clock = new DatabaseClock(readTime, { wall: () => time.now().getTime(), monotonic: () => time.monotonic() });
    await clock.sync();
    const pod = await database.pod({}, [], clock);
    await pod.leases.heartbeat();
    return { pod, time, response };
  }

  it('keeps the leases but acquires no new ones while round trips are too slow to sync', async () => {
    const { pod, time, response } = await startWithDatabaseClock();
    response.ms = 2_300;
    const beats = async (count: number): Promise<void> => {
      for (let beat = 0; beat < count; beat++) {
        time.advance(10_000);
        await pod.leases.heartbeat().catch((error: Error) => failures.push(error.name));
      }
    };
    const failures: string[] = [];
    await beats(6);
    expect(owned(pod)).toHaveLength(4);
    await pod.collections.partitions.updateOne({ partition: 0 }, { $set: { owner: null } });
    await beats(2);
    expect(failures).toEqual(Array(6).fill('DatabaseTooSlow'));
    expect(owned(pod)).toEqual([1, 2, 3]);
    for (const each of pod.leases.readable()) expect(pod.leases.mayStart(each, 10_000)).toBe(true);
    response.ms = 0;
    await pod.leases.heartbeat();
    expect(owned(pod)).toHaveLength(4);
  });

  it('still applies an admin pause while the sync fails', async () => {
    const { pod, response } = await startWithDatabaseClock();
    response.ms = 2_300;
    for (let beat = 0; beat < 2; beat++) await pod.leases.heartbeat();
    await expect(pod.leases.heartbeat()).rejects.toThrow('cannot sync with the database clock'); // every later heartbeat fails too
    const paused = { state: 'paused', since: pod.now(), reason: 'wrong amounts', by: 'admin' } as const;
    await pod.collections.targets.insertOne({ _id: 'pay:card', ...paused });
    const heartbeat = pod.module.get(Heartbeat);
    heartbeat.start();
    await waitFor('the pause', () => pod.pause.peek('pay:card') === 'blocked');
    await heartbeat.stop(Promise.resolve());
    const failures = pod.eventsOf('loop_failed');
    expect(failures.length).toBeGreaterThan(0);
    for (const { error } of failures) expect(error).toMatchObject({ name: 'DatabaseTooSlow' });
  });

  it('shortens existing leases if the database clock jumps ahead after a failover', async () => {
    const { pod, response, time } = await startWithDatabaseClock();
    const [partition] = pod.leases.readable();
    time.advance(5_000);
    response.ahead_ms = 20_000;
    // The third heartbeat renews the lease and then syncs the clock.
    for (let beat = 0; beat < 3; beat++) await pod.leases.heartbeat();
    expect(pod.leases.mayStart(partition!, 9_000)).toBe(true);
    // Only 9 s are usable: the 30 s lease, minus the database clock's jump of 20 s, minus the 1 s safety margin.
    expect(pod.leases.mayStart(partition!, 9_001)).toBe(false);
    await pod.leases.heartbeat();
    expect(pod.leases.mayStart(partition!, 29_000)).toBe(true);
  });
});

describe('renewals', () => {
  const T = 'test:send';
  const leaseExpiries = async (pod: TestPod): Promise<(Date | null)[]> =>
    (await pod.collections.partitions.find({}).toArray()).map(({ lease_until }) => lease_until);

  function deferred(): { promise: Promise<void>; end: () => void } {
    let end = (): void => undefined;
    const promise = new Promise<void>((resolve) => void (end = resolve));
    return { promise, end: () => end() };
  }

  it('continue while an on_end hook hangs during takeover, and the partition is served afterwards', async () => {
    const clock = new FakeClock();
    const [inside, hook] = [deferred(), deferred()];
    const handler = (): Promise<never> => {
      inside.end();
      return new Promise(() => undefined);
    };
    const first = await database.pod({ partitions: 2 }, [{ name: T, lane: 'fast', handler }], clock);
    await first.leases.heartbeat();
    await first.sideEffect.enqueue(T, 1);
    void first.lane.runOnce();
    await inside.promise;
    await first.crash();
    clock.advance(30_001);
    const on_end = (): Promise<void> => hook.promise;
    const pod = await database.pod({ partitions: 2 }, [{ name: T, lane: 'fast', handler, on_end }], clock);
    const beat = async (): Promise<void> => {
      const beating = pod.leases.heartbeat();
      await clock.waitForTimer(1_000);
      clock.advance(1_000);
      await beating;
    };
    await beat();
    expect(owned(pod)).toHaveLength(1);
    clock.advance(9_000);
    const sentAt = clock.now().getTime();
    await beat();
    expect(await leaseExpiries(pod)).toEqual([new Date(sentAt + 30_000), new Date(sentAt + 30_000)]);
    hook.end();
    await pod.leases.heartbeat();
    expect(owned(pod)).toEqual([0, 1]);
    expect(await pod.jobs.findOne({})).toMatchObject({ status: 'DEAD' });
    const announced = pod.eventsOf('partitions_taken').flatMap(({ partitions }) => partitions);
    expect(announced.sort((a, b) => a - b)).toEqual([0, 1]);
  });

  it('continue after a heartbeat whose command never returns', async () => {
    const clock = new FakeClock();
    const pod = await database.pod({}, [], clock);
    await pod.leases.heartbeat();
    const inside = deferred();
    const { workers } = pod.collections;
    const { findOneAndUpdate } = workers;
    const hang = (): Promise<never> => {
      Object.assign(workers, { findOneAndUpdate });
      inside.end();
      return new Promise(() => undefined);
    };
    Object.assign(workers, { findOneAndUpdate: hang });
    const hanging = pod.leases.heartbeat();
    await inside.promise;
    clock.advance(10_000);
    await expect(hanging).rejects.toThrow('lease heartbeat timed out after 10000 ms');
    await pod.leases.heartbeat();
    const until = new Date(clock.now().getTime() + 30_000);
    expect(await leaseExpiries(pod)).toEqual([until, until, until, until]);
    expect(owned(pod)).toEqual([0, 1, 2, 3]);
  });

  it('take effect even if every response arrives after the heartbeat timeout', async () => {
    const clock = new FakeClock();
    const pod = await database.pod({}, [], clock);
    await pod.leases.heartbeat();
    const [partition] = pod.leases.readable();
    const { partitions } = pod.collections;
    const updateMany = partitions.updateMany.bind(partitions);
    /**
     * Runs a heartbeat that times out after 10 s, although the database has renewed the leases. Call `respond` to
     * deliver the late response.
     */
    const slowBeat = async (): Promise<{ respond: () => void }> => {
      const [inside, late] = [deferred(), deferred()];
      partitions.updateMany = async (...sent) => {
        const response = await updateMany(...sent);
        inside.end();
        await late.promise;
        return response;
      };
      const beating = pod.leases.heartbeat();
      await inside.promise;
      clock.advance(10_000);
      await expect(beating).rejects.toThrow('lease heartbeat timed out');
      return { respond: late.end };
    };
    const [first, second, third] = [await slowBeat(), await slowBeat(), await slowBeat()];
    expect(pod.leases.mayStart(partition!, 0)).toBe(false); // the last confirmed renewal is 30 s old
    second.respond();
    await waitFor('the second renewal', () => pod.leases.mayStart(partition!, 0));
    // 9 s are usable: the 30 s lease, minus 20 s since the second renewal was sent, minus the 1 s safety margin.
    expect(pod.leases.mayStart(partition!, 9_000)).toBe(true);
    expect(pod.leases.mayStart(partition!, 9_001)).toBe(false);
    for (const { respond } of [first, third]) respond();
    await pod.leases.heartbeat();
    expect(pod.leases.mayStart(partition!, 29_000)).toBe(true);
  });

  it('keep the partitions they discovered when the acquisition response arrives late', async () => {
    const clock = new FakeClock();
    const pod = await database.pod({}, [], clock);
    const [inside, response] = [deferred(), deferred()];
    const { partitions } = pod.collections;
    const updateMany = partitions.updateMany.bind(partitions);
    partitions.updateMany = async (...sent) => {
      partitions.updateMany = updateMany;
      const result = await updateMany(...sent);
      inside.end();
      await response.promise;
      return result;
    };
    const hanging = pod.leases.heartbeat();
    await inside.promise;
    clock.advance(10_000);
    await expect(hanging).rejects.toThrow('lease heartbeat timed out');
    await pod.leases.heartbeat();
    const found = pod.leases.readable();
    expect(found).toHaveLength(4);
    response.end();
    for (let beat = 0; beat < 3; beat++) await pod.leases.heartbeat();
    for (const each of found) expect(pod.leases.get(each.partition)).toBe(each);
  });
});

it('still sends jobs when every command takes 2.3 s', async () => {
  const commands = new LostCommands();
  const clock = new FakeClock();
  const sent: unknown[] = [];
  const handler: JobTargetOptions['handler'] = async ({ payload }) => void sent.push(payload);
  const pod = await database.pod({ workers: 'on' }, [{ name: 'pay:card', lane: 'fast', handler }], clock);
  const traffic = new CommandTracker(pod);
  await traffic.advance(clock, 10_000);
  await pod.sideEffect.enqueue('pay:card', 'order 1', { delay_ms: 60_000 });
  commands.holdEach((send) => {
    traffic.held++;
    clock.after(2_300, () => {
      traffic.held--;
      send();
    });
  });
  for (let second = 0; second < 120 && sent.length === 0; second++) await traffic.advance(clock, 1_000, 100);
  const sentSlowly = [...sent];
  commands.stop();
  await traffic.advance(clock, 2_300); // flush the delayed commands, so that the pod can close
  expect(sentSlowly).toEqual(['order 1']);
  expect(pod.eventsOf('partitions_lost')).toEqual([]);
});

describe('in-flight markers of a dead owner', () => {
  const target: JobTargetOptions = { name: 'test:send', lane: 'fast', handler: () => Promise.resolve() };

  /** Creates a pod and two unowned partitions. Each partition still has an `inflight` entry from its previous owner. */
  async function startWithOldMarkers(): Promise<TestPod> {
    const pod = await database.pod({ partitions: 2 }, [target]);
    const marker = { target: 'test:send', mode: 'at_most_once' as const, ids: [], at: pod.now() };
    for (const partition of [0, 1]) {
      const inflight = [{ ...marker, token: `mark ${partition}` }];
      await pod.collections.partitions.updateOne({ partition }, { $set: { inflight } });
    }
    return pod;
  }

  /** Runs `hook` once, just before the pod removes the previous owner's `inflight` entries from a partition. */
  function beforeMarkerRemoval(
    { collections: { partitions } }: TestPod,
    hook: (partition: number) => Promise<void>,
  ): void {
    const updateOne = partitions.updateOne.bind(partitions);
    partitions.updateOne = async (...sent) => {
      if (!('$pull' in sent[1])) return updateOne(...sent);
      partitions.updateOne = updateOne;
      await hook(sent[0]['partition'] as number);
      return updateOne(...sent);
    };
  }

  it('block only their own partition if recovery fails, and are retried on the next heartbeat', async () => {
    const pod = await startWithOldMarkers();
    beforeMarkerRemoval(pod, () => Promise.reject(new Error('the connection is gone')));
    await expect(pod.leases.heartbeat()).rejects.toThrow('the connection is gone');
    expect(owned(pod)).toHaveLength(1);
    expect(pod.eventsOf('partitions_taken')).toHaveLength(1);
    await pod.leases.heartbeat();
    expect(owned(pod)).toEqual([0, 1]);
    expect(await pod.collections.partitions.countDocuments({ inflight: [] })).toBe(2);
  });

  it('are recovered during shutdown before their partitions are released', async () => {
    const pod = await startWithOldMarkers();
    beforeMarkerRemoval(pod, () => Promise.reject(new Error('the connection is gone')));
    await expect(pod.leases.heartbeat()).rejects.toThrow('the connection is gone');
    await pod.leases.leave();
    expect(await pod.collections.partitions.countDocuments({ owner: null, inflight: [] })).toBe(2);
  });

  it('are recovered if their partitions are acquired during shutdown', async () => {
    const pod = await startWithOldMarkers();
    shutDownDuringAcquire(pod);
    await pod.leases.heartbeat();
    expect(await pod.collections.partitions.countDocuments({ owner: null, inflight: [] })).toBe(2);
  });

  it('stay for the next owner if recovery fails during shutdown', async () => {
    const pod = await startWithOldMarkers();
    for (const step of [() => pod.leases.heartbeat(), () => pod.leases.leave()]) {
      beforeMarkerRemoval(pod, () => Promise.reject(new Error('the connection is gone')));
      await expect(step()).rejects.toThrow('the connection is gone');
    }
    expect(await pod.collections.partitions.countDocuments({ owner: null })).toBe(2);
    expect(await pod.collections.partitions.countDocuments({ inflight: [] })).toBe(1);
  });

  it('stay, and the partition is lost, if another pod takes it during recovery', async () => {
    const pod = await startWithOldMarkers();
    let taken: number | undefined;
    beforeMarkerRemoval(pod, async (partition) => {
      taken = partition;
      await pod.collections.partitions.updateMany({ partition }, { $set: { lease_token: 'of another term' } });
    });
    await pod.leases.heartbeat();
    expect(owned(pod)).toEqual([0, 1].filter((partition) => partition !== taken));
    expect(pod.eventsOf('partitions_lost')).toEqual([{ type: 'partitions_lost', partitions: [taken] }]);
    expect(await pod.collections.partitions.countDocuments({ partition: taken, inflight: [] })).toBe(0);
  });
});

describe('a shutdown with grace time left', () => {
  it('waits for a slow database to release the partitions', async () => {
    const clock = new FakeClock();
    const pod = await database.pod({}, [], clock);
    await pod.leases.heartbeat();
    const { partitions } = pod.collections;
    const updateOne = partitions.updateOne.bind(partitions);
    let respond = (): void => undefined;
    const slow = new Promise<void>((resolve) => (respond = resolve));
    partitions.updateOne = (...sent) => slow.then(() => updateOne(...sent));
    const stopping = pod.module.get(Heartbeat).stop(Promise.resolve());
    await clock.waitForTimer(3_500);
    clock.advance(3_000);
    respond();
    await stopping;
    expect(await partitions.countDocuments({ owner: { $ne: null } })).toBe(0);
  });
});
