/** Tests commands that time out on the client but that the database still applies later (invariants 3 and 5). */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import fc from 'fast-check';
import { Cell } from '../../../src/jobs/fast_lane/partition_state.js';
import type { JobsCollections } from '../../../src/jobs/store/collections.js';
import { markInflight, type MarkerWriteResult } from '../../../src/jobs/store/fast_lane.store.js';
import { JobTargetsRegistry } from '../../../src/jobs/targets/job_targets.registry.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';
import { withoutSession } from '../../support/driver_stubs.js';

const database = new TestDatabase();
afterEach(() => database.reset());
afterAll(() => database.drop());

interface DelayedCommand {
  readonly sent: Promise<void>;
  apply(): Promise<unknown>;
}

/** Makes the next update of the partitions hang. The test can apply it later. */
function delayNextUpdate({ collections: { partitions } }: TestPod): DelayedCommand {
  const updateMany = partitions.updateMany.bind(partitions);
  let late: (() => Promise<unknown>) | undefined;
  const sent = new Promise<void>((resolve) => {
    partitions.updateMany = (...args) => {
      partitions.updateMany = updateMany;
      late = () => updateMany(...args);
      resolve();
      return new Promise(() => undefined);
    };
  });
  return { sent, apply: () => late!() };
}

const leaseExpiries = async (pod: TestPod): Promise<number[]> =>
  (await pod.collections.partitions.find().toArray()).map(({ lease_until }) => lease_until?.getTime() ?? 0);

/** Delays a heartbeat's database update until the heartbeat times out. Returns that update, for the test to apply. */
async function timeOutHeartbeat(pod: TestPod, clock: FakeClock): Promise<DelayedCommand> {
  const command = delayNextUpdate(pod);
  const beat = pod.leases.heartbeat();
  const rejected = expect(beat).rejects.toThrow('lease heartbeat timed out');
  await command.sent;
  clock.advance(10_000);
  await rejected;
  return command;
}

it('does not shorten a lease when an older renewal is applied late', async () => {
  const clock = new FakeClock();
  const pod = await database.pod({}, [], clock);
  await pod.leases.heartbeat();
  const renewal = await timeOutHeartbeat(pod, clock);
  await pod.leases.heartbeat();
  const until = await leaseExpiries(pod);
  await renewal.apply();
  expect(await leaseExpiries(pod)).toEqual(until);
  expect(until).toEqual(Array(4).fill(clock.now().getTime() + 30_000));
});

it('serves a partition from a late acquisition only after renewing its lease', async () => {
  const clock = new FakeClock();
  const pod = await database.pod({}, [], clock);
  const acquisition = await timeOutHeartbeat(pod, clock);
  // Apply the timed-out acquisition after the next heartbeat's renewal, but before that heartbeat reads its leases.
  const { partitions } = pod.collections;
  const renew = partitions.updateMany.bind(partitions);
  partitions.updateMany = async (...args) => {
    partitions.updateMany = renew;
    const renewal = await renew(...args);
    await acquisition.apply();
    return renewal;
  };
  await pod.leases.heartbeat();
  expect(await leaseExpiries(pod)).toEqual(Array(4).fill(clock.now().getTime() + 20_000));
  expect(pod.leases.readable()).toEqual([]);
  await pod.leases.heartbeat();
  expect(pod.leases.readable()).toHaveLength(4);
  expect(await leaseExpiries(pod)).toEqual(Array(4).fill(clock.now().getTime() + 30_000));
});

describe('an in-flight marker', () => {
  const T = 'test:send';
  const handled: unknown[] = [];
  const target = (options: Partial<JobTargetOptions> = {}): JobTargetOptions =>
    ({
      name: T,
      lane: 'fast',
      handler: async ({ payload }) => void handled.push(payload),
      ...options,
    }) as JobTargetOptions;

  afterEach(() => void handled.splice(0));

  async function startOwner(options: Partial<JobTargetOptions> = {}, clock = new FakeClock()): Promise<TestPod> {
    const pod = await database.pod({ partitions: 1, hints: 'off' }, [target(options)], clock);
    await pod.leases.heartbeat();
    return pod;
  }

  const markerTokensOf = async (pod: TestPod): Promise<string[]> =>
    (await pod.collections.partitions.findOne({}))!.inflight.map(({ token }) => token);

  /**
   * Starts a pod. The returned `prepare` function builds the command that records jobs as in flight, as the worker
   * does. `prepare` returns a function that sends this command.
   */
  async function startMarkerWriter(): Promise<{
    pod: TestPod;
    prepare(token: string): () => Promise<MarkerWriteResult>;
    cell: Cell;
  }> {
    const pod = await startOwner();
    const [owned] = pod.leases.readable();
    const cell = new Cell(pod.module.get(JobTargetsRegistry).require(T), owned!, 100);
    const prepare = (token: string) => {
      const marker = { target: T, mode: 'at_most_once' as const, token, ids: [], at: pod.now() };
      const request = { term: owned!.term, rev: owned!.rev, marker, replaces: cell.beginMarker(token) };
      return async () => (await markInflight(pod.collections, [request], pod.now()))[0]!;
    };
    return { pod, prepare, cell };
  }

  it('does not replace a newer marker when it is applied late', async () => {
    const { pod, prepare, cell } = await startMarkerWriter();
    expect(await prepare('first')()).toEqual({ result: 'marked' });
    cell.confirmMarker('first');
    const late = prepare('late');
    expect(await prepare('next')()).toEqual({ result: 'marked' });
    cell.confirmMarker('next');
    expect(await late()).toEqual({ result: 'occupied', by: 'next' });
    expect(await markerTokensOf(pod)).toEqual(['next']);
  });

  it('does not replace a newer marker even if none existed when it was sent', async () => {
    const { pod, prepare } = await startMarkerWriter();
    const late = prepare('late');
    expect(await prepare('next')()).toEqual({ result: 'marked' });
    await late();
    expect(await markerTokensOf(pod)).toEqual(['next']);
  });

  it('replaces earlier markers with lost responses, whether or not they were written', async () => {
    const { pod, prepare, cell } = await startMarkerWriter();
    await prepare('first')();
    cell.confirmMarker('first');
    prepare('never written');
    await prepare('written')();
    expect(await prepare('next')()).toEqual({ result: 'marked' });
    expect(await markerTokensOf(pod)).toEqual(['next']);
  });

  it('may replace only the last confirmed marker and those sent after it', async () => {
    const pod = await startOwner();
    await pod.sideEffect.enqueueMany([1, 2, 3].map((version) => ({ target: T, payload: version, key: 'k', version })));
    const replaceCounts: number[] = [];
    pod.connection.getClient().on('commandStarted', ({ command }) => {
      if (command['update'] !== 'job_partitions') return;
      replaceCounts.push(command['updates'][0].q.inflight.$not.$elemMatch.token.$nin.length);
      if (replaceCounts.length === 1) loseMarkerResponse(pod, 'written');
    });
    await pod.lane.runOnce();
    await pod.drain();
    expect(handled).toEqual([1, 2, 3]);
    expect(replaceCounts).toEqual([0, 1, 2, 1]);
  });

  it('is never overwritten or blocked by delayed or lost writes of earlier markers', async () => {
    const fate = fc.constantFrom('confirmed', 'response lost', 'late', 'never');
    const step = fc.record({ fate, delay: fc.nat({ max: 3 }) });
    const run = async (steps: { fate: string; delay: number }[]): Promise<void> => {
      await database.reset();
      const { pod, prepare, cell } = await startMarkerWriter();
      const late: { left: number; write(): Promise<MarkerWriteResult> }[] = [];
      for (const [index, { fate, delay }] of steps.entries()) {
        const token = `mark ${index}`;
        const write = prepare(token);
        if (fate === 'late') late.push({ left: delay, write });
        if (fate === 'response lost') await write();
        if (fate === 'confirmed') {
          expect(await write()).toEqual({ result: 'marked' });
          cell.confirmMarker(token);
        }
        for (const each of late) if (each.left-- === 0) await each.write();
        if (fate === 'confirmed') expect(await markerTokensOf(pod)).toEqual([token]);
      }
    };
    await fc.assert(fc.asyncProperty(fc.array(step, { minLength: 3, maxLength: 8 }), run), { numRuns: 20 });
  });

  /**
   * Drops the response to the pod's next command that records jobs as in flight. The parameter `fate` says whether the
   * database applies that command at once, late or never.
   */
  function loseMarkerResponse(
    { collections: { partitions } }: TestPod,
    fate: 'written' | 'not written' | 'late',
  ): DelayedCommand {
    const updateOne = partitions.updateOne.bind(partitions);
    let late: (() => Promise<unknown>) | undefined;
    const sent = new Promise<void>((resolve) => {
      partitions.updateOne = async (...args: Parameters<JobsCollections['partitions']['updateOne']>) => {
        partitions.updateOne = updateOne;
        late = () => updateOne(...withoutSession(args));
        if (fate === 'written') await late();
        resolve();
        throw new Error('the connection is gone');
      };
    });
    return { sent, apply: () => late!() };
  }

  it.each(['written', 'not written'] as const)(
    'leads to one send per job if it is %s and the response is lost',
    async (fate) => {
      const pod = await startOwner();
      await pod.sideEffect.enqueueMany([1, 2].map((version) => ({ target: T, payload: version, key: 'k', version })));
      loseMarkerResponse(pod, fate);
      await pod.lane.runOnce();
      expect(pod.eventsOf('round_failed')).toHaveLength(1);
      expect(handled).toEqual([]);
      await pod.drain();
      expect(handled).toEqual([1, 2]);
      expect(await pod.jobs.countDocuments()).toBe(0);
    },
  );

  it('does not hide sent jobs from a takeover when it is applied late', async () => {
    const clock = new FakeClock();
    const run: { late?: DelayedCommand; dead?: Promise<void>; inside?: () => void } = {};
    const inside = new Promise<void>((resolve) => void (run.inside = resolve));
    const handler = async ({ payload }: { payload: unknown }): Promise<void> => {
      handled.push(payload);
      await run.late!.apply();
      run.inside!();
      await new Promise(() => undefined);
    };
    const first = await startOwner({ handler } as Partial<JobTargetOptions>, clock);
    await first.sideEffect.enqueue(T, 'marked late', { key: 'b' });
    run.late = loseMarkerResponse(first, 'late');
    await first.lane.runOnce();
    await first.sideEffect.enqueue(T, 'sent', { key: 'a' });
    void first.lane.runOnce();
    await inside;
    expect(handled).toEqual(['sent']);
    await first.crash();
    clock.advance(30_001);
    const second = await startOwner({}, clock);
    await second.drain();
    expect(handled).toEqual(['sent', 'marked late']);
    expect(await second.jobs.find({}).toArray()).toMatchObject([{ payload: 'sent', status: 'DEAD' }]);
  });

  it('from an unknown writer ends the lease term and is recovered in the next term', async () => {
    const clock = new FakeClock();
    const pod = await startOwner({}, clock);
    await pod.sideEffect.enqueueMany(['a', 'b'].map((key) => ({ target: T, payload: key, key })));
    const ids = (await pod.jobs.find({ payload: 'a' }).toArray()).map(({ _id }) => _id);
    const marker = { target: T, mode: 'at_most_once' as const, token: 'other-token', ids, at: pod.now() };
    await pod.collections.partitions.updateOne({}, { $set: { inflight: [marker] } });
    for (let round = 0; round < 3; round++) await pod.lane.runOnce();
    expect(handled).toEqual([]);
    const [failed, ...more] = pod.eventsOf('round_failed');
    expect(String(failed!.error)).toContain('unexpected in-flight marker other-token');
    expect(more).toEqual([]);
    expect(pod.eventsOf('partitions_lost')).toHaveLength(1);
    clock.advance(30_001);
    await pod.leases.heartbeat();
    await pod.drain();
    expect(handled).toEqual(['b']);
    expect(await pod.jobs.find({}).toArray()).toMatchObject([{ payload: 'a', status: 'DEAD' }]);
  });
});
