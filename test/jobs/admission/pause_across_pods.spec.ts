/**
 * Tests paused targets with several pods: which pod runs the circuit-breaker probe, how the other pods learn of a
 * pause, and how job results that arrive late affect the pause.
 */
import { afterAll, afterEach, describe, expect, it } from '@jest/globals';
import { inTransaction } from '../../../src/common/transactions/transaction.js';
import { ID_SOURCE } from '../../../src/common/ports/id_generator.js';
import { JobsEvents } from '../../../src/jobs/jobs.events.js';
import { JOBS_CONFIG } from '../../../src/jobs/jobs.options.js';
import type { Job } from '../../../src/jobs/jobs.types.js';
import { POD } from '../../../src/jobs/pod/pod_identity.js';
import { TargetPause } from '../../../src/jobs/admission/target_pause.js';
import type { TargetDoc } from '../../../src/jobs/store/jobs.schema.js';
import { pauseByAdmin, resumeByAdmin, type PauseWriteResult } from '../../../src/jobs/store/target_pause.store.js';
import { JobTargetsRegistry } from '../../../src/jobs/targets/job_targets.registry.js';
import type { JobTargetOptions } from '../../../src/jobs/targets/target_options.js';
import { JobRejected, TargetOutcomeUnknown, TargetUnreachable } from '../../../src/jobs/targets/target_errors.js';
import { FakeClock } from '../../support/fake_clock.js';
import { TestDatabase, type TestPod } from '../../support/test_pod.js';

const T = 'test:send';
const BEAT = 10_000;

/** A fake downstream service that all pods of a test send to. */
class Destination {
  starts: string[] = [];
  respond: (job: Job) => unknown = () => undefined;

  readonly down = (): Error => new TargetUnreachable('connection refused');

  target(options: Partial<JobTargetOptions> = {}): JobTargetOptions {
    const handler = async (job: Job): Promise<void> => {
      this.starts.push(job.id);
      const error = await this.respond(job);
      if (error) throw error;
    };
    return { name: T, lane: 'fast', delivery_mode: 'at_least_once', max_in_flight: 1, handler, ...options };
  }

  long(concurrency = 5): JobTargetOptions {
    const { max_in_flight: _, ...target } = this.target({ lane: 'long', concurrency });
    return target;
  }
}

/** Creates a `respond` function for the fake service. The function blocks until the test calls `end`. */
function blockedSend(): { inside: Promise<void>; respond: () => Promise<unknown>; end(value?: unknown): void } {
  let enter = (): void => undefined;
  let end = (_value?: unknown): void => undefined;
  const inside = new Promise<void>((resolve) => void (enter = resolve));
  const ended = new Promise<unknown>((resolve) => void (end = resolve));
  return {
    inside,
    respond: () => {
      enter();
      return ended;
    },
    end: (value) => end(value),
  };
}

/** Returns the names of the commands that `work` sent to `job_targets`. */
async function targetCommandsOf(pod: TestPod, work: () => Promise<unknown>): Promise<string[]> {
  const names: string[] = [];
  const onCommand = ({ commandName, command }: { commandName: string; command: Record<string, unknown> }): void => {
    if (command[commandName] === 'job_targets') names.push(commandName);
  };
  const client = pod.connection.getClient();
  client.on('commandStarted', onCommand);
  await work();
  client.off('commandStarted', onCommand);
  return names;
}

describe('a pause shared by several pods', () => {
  const db = new TestDatabase();
  afterEach(() => db.reset());
  afterAll(() => db.drop());

  const clock = { current: new FakeClock() };

  async function beat(pods: readonly TestPod[]): Promise<void> {
    for (const pod of pods) {
      await pod.leases.heartbeat();
      await pod.pause.refresh();
    }
  }

  async function start(count: number, target: JobTargetOptions): Promise<TestPod[]> {
    clock.current = new FakeClock();
    const pods: TestPod[] = [];
    for (let index = 0; index < count; index++) pods.push(await newPod(target));
    for (let round = 0; round < 3; round++) await beat(pods);
    return pods;
  }

  const newPod = (target: JobTargetOptions): Promise<TestPod> => db.pod({ partitions: 8 }, [target], clock.current);

  /** Advances the clock with regular heartbeats, so that the pods keep their leases. */
  async function wait(ms: number, pods: readonly TestPod[]): Promise<void> {
    for (let passed = 0; passed < ms; passed += BEAT) {
      clock.current.advance(Math.min(BEAT, ms - passed));
      await beat(pods);
    }
  }

  const enqueue = (pod: TestPod, count: number): Promise<unknown> =>
    pod.sideEffect.enqueueMany(Array.from({ length: count }, (_, index) => ({ target: T, payload: index })));

  const admin = (pod: TestPod, action: typeof pauseByAdmin, reason = 'maintenance'): Promise<PauseWriteResult> =>
    inTransaction(pod.connection, ({ session }) =>
      action(session, pod.host, { target: T, actor: 'ann', reason, now: pod.now() }),
    );

  it.each(['fast', 'long'] as const)(
    '%s lane: does not let undeliverable jobs block the others forever',
    async (lane) => {
      const destination = new Destination();
      destination.respond = ({ payload }) => (payload === 'bad' ? destination.down() : undefined);
      const [pod] = await start(1, lane === 'fast' ? destination.target() : destination.long(1));
      const payloads = ['bad', 'bad', 1, 2, 3, 4];
      await pod!.sideEffect.enqueueMany(payloads.map((payload, index) => ({ target: T, payload, key: `k${index}` })));
      const good = { payload: { $ne: 'bad' } };
      for (let probes = 0; probes < 200 && (await pod!.jobs.countDocuments(good)) > 0; probes++) {
        await pod!.drain();
        await wait(30_000, [pod!]);
      }
      expect(await pod!.jobs.find().toArray()).toMatchObject([{ payload: 'bad' }, { payload: 'bad' }]);
    },
  );

  it.each(['fast', 'long'] as const)(
    '%s lane: delays only the undeliverable job, without using attempts, once other jobs succeed',
    async (lane) => {
      const destination = new Destination();
      destination.respond = ({ payload }) => (payload === 'bad' ? destination.down() : undefined);
      const [pod] = await start(1, lane === 'fast' ? destination.target() : destination.long(1));
      await pod!.sideEffect.enqueue(T, 'bad', { key: 'bad' });
      for (let turn = 0; turn < 10; turn++) {
        await enqueue(pod!, 2);
        await pod!.drain();
        await wait(30_000, [pod!]);
      }
      const [bad, ...rest] = await pod!.jobs.find().toArray();
      expect(rest).toEqual([]);
      expect(bad).toMatchObject({ payload: 'bad', attempts: 0, status: 'PENDING', last_error: 'connection refused' });
      expect(bad!.next_run_at).toEqual(pod!.now());
      const changes = pod!.events.map(({ type }) => type).filter((type) => /^target_(paused|resumed)$/.test(type));
      expect(changes.slice(changes.indexOf('target_resumed'))).toEqual(['target_resumed']);
    },
  );

  it.each(['fast', 'long'] as const)(
    '%s lane: pauses after two consecutive undeliverable jobs, despite an earlier success',
    async (lane) => {
      const destination = new Destination();
      destination.respond = destination.down;
      const [pod] = await start(1, lane === 'fast' ? destination.target() : destination.long(1));
      await enqueue(pod!, 6);
      for (let probe = 0; new Set(destination.starts).size < 6 && probe < 200; probe++) {
        await pod!.drain();
        await wait(30_000, [pod!]);
      }
      let responses = 1;
      destination.respond = () => (responses-- > 0 ? undefined : destination.down());
      destination.starts = [];
      await pod!.drain();
      expect(destination.starts).toHaveLength(3);
      expect(pod!.pause.peek(T)).toBe('blocked');
    },
  );

  it('stops pausing for one undeliverable job even if only another pod has successes', async () => {
    const destination = new Destination();
    destination.respond = ({ payload }) => (payload === 'bad' ? destination.down() : undefined);
    const [a, b] = (await start(2, destination.target())) as [TestPod, TestPod];
    const partitionOf = new Map((await a.jobs.find().toArray()).map(({ key, partition }) => [key, partition]));
    const keys = Array.from({ length: 30 }, (_, key) => `k${key}`);
    for (const key of keys) await a.sideEffect.enqueue(T, key, { key, delay_ms: 1 });
    for (const { key, partition } of await a.jobs.find().toArray()) partitionOf.set(key, partition);
    const keyOf = (pod: TestPod) =>
      keys.find((key) => pod.leases.readable().some(({ partition }) => partition === partitionOf.get(key)))!;
    await a.jobs.deleteMany({});
    await b.sideEffect.enqueue(T, 'bad', { key: keyOf(b) });
    for (let turn = 0; turn < 10; turn++) {
      await a.sideEffect.enqueue(T, turn, { key: keyOf(a) });
      await a.drain();
      await b.drain();
      await wait(30_000, [a, b]);
    }
    const pauses = [...a.eventsOf('target_paused'), ...b.eventsOf('target_paused')];
    expect(pauses.length).toBeLessThanOrEqual(4);
    expect(await b.jobs.find().toArray()).toMatchObject([{ payload: 'bad', attempts: 0, status: 'PENDING' }]);
  });

  it('pauses an at-most-once target on the first unknown outcome after an outage', async () => {
    const batch_handler = async (jobs: readonly Job[]) => {
      sent.push(...jobs.map(({ id }) => id));
      throw responses-- > 0 ? new JobRejected('read') : failure;
    };
    const sent: string[] = [];
    let responses = 0;
    let failure: Error = new TargetUnreachable('connection refused');
    const { handler: _, ...rules } = new Destination().target({ delivery_mode: 'at_most_once', max_in_flight: 10 });
    const [pod] = await start(1, { ...rules, batch_handler } as JobTargetOptions);
    await pod!.sideEffect.enqueueMany(Array.from({ length: 40 }, (_, n) => ({ target: T, payload: n, key: `k${n}` })));
    for (let probe = 0; new Set(sent).size < 20 && probe < 200; probe++) {
      await pod!.drain();
      await wait(30_000, [pod!]);
    }
    failure = new TargetOutcomeUnknown('no answer');
    responses = 1;
    await pod!.drain();
    await wait(30_000, [pod!]);
    await pod!.drain();
    expect(await pod!.jobs.countDocuments({ 'death.class': 'unknown' })).toBeLessThanOrEqual(2);
  });

  const readPause = async (pod: TestPod): Promise<TargetDoc | null> => pod.collections.targets.findOne({ _id: T });
  const runAll = (pods: readonly TestPod[]): Promise<number[]> => Promise.all(pods.map((pod) => pod.lane.runOnce()));

  it('probes once per interval across three pods, and uses no attempts', async () => {
    const send = new Destination();
    send.respond = send.down;
    const pods = await start(3, send.target());
    await enqueue(pods[0]!, 60);
    await runAll(pods);
    await beat(pods);
    const found = send.starts.length;
    expect(found).toBeLessThanOrEqual(3); // each pod may fail once before its heartbeat reads the pause
    for (let interval = 1; interval <= 4; interval++) {
      for (let step = 0; step < 3; step++) {
        await wait(BEAT, pods);
        await runAll(pods);
        await runAll(pods);
      }
      expect(send.starts).toHaveLength(found + interval);
    }
    expect(await pods[0]!.jobs.countDocuments({ status: 'PENDING', attempts: 0 })).toBe(60);
  });

  it('stops the other pods on their next heartbeat', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    await enqueue(a, 20);
    await a.lane.runOnce();
    expect(send.starts).toHaveLength(1);
    await b.pause.refresh();
    await b.lane.runOnce();
    expect(send.starts).toHaveLength(1);
    expect(b.eventsOf('target_paused')).toMatchObject([{ by: 'engine', reason: 'connection refused', ms: 30_000 }]);
  });

  it('stops a page in progress when the pod learns of the pause', async () => {
    const send = new Destination();
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    const first = blockedSend();
    send.respond = first.respond;
    await enqueue(a, 40);
    const round = a.lane.runOnce();
    await first.inside;
    await admin(b, pauseByAdmin);
    await a.pause.refresh();
    first.end();
    await round;
    expect(send.starts).toHaveLength(1);
  });

  it('lets another pod probe only after the permit of a dead pod expires', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    await enqueue(a, 20);
    await a.lane.runOnce();
    await wait(30_000, [a, b]);
    expect(await a.pause.pass(T)).toBe('probe');
    await a.crash();
    expect(await b.pause.pass(T)).toBe('blocked');
    await wait(20_000, [b]);
    expect(await b.pause.pass(T)).toBe('blocked');
    await wait(10_000, [b]);
    send.respond = () => undefined;
    await b.lane.runOnce();
    expect(await readPause(b)).toMatchObject({ state: 'open', by: 'engine' });
  });

  it('passes an unused probe permit to another pod', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    await enqueue(a, 20);
    await a.lane.runOnce();
    await wait(30_000, [a, b]);
    expect(await a.pause.pass(T)).toBe('probe');
    a.pause.releaseProbe(T);
    await a.pause.flush();
    expect(await b.pause.pass(T)).toBe('probe');
    expect(await a.pause.pass(T)).toBe('blocked');
  });

  it('resumes the other pods within one heartbeat after a successful probe', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    await enqueue(a, 20);
    await a.lane.runOnce();
    await wait(30_000, [a, b]);
    expect(b.pause.peek(T)).toBe('probe');
    send.respond = () => undefined;
    await a.lane.runOnce();
    await b.pause.refresh();
    expect(b.pause.peek(T)).toBe('allowed');
    expect(b.eventsOf('target_resumed')).toHaveLength(1);
    for (let round = 0; round < 20; round++) await runAll([a, b]);
    expect(await a.jobs.countDocuments()).toBe(0);
  });

  it('applies an admin pause to all pods, never probes it, and keeps it across restarts', async () => {
    const send = new Destination();
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    expect(await admin(a, pauseByAdmin)).toBe('changed');
    await beat([a, b]);
    await enqueue(a, 20);
    await wait(120_000, [a, b]);
    await runAll([a, b]);
    expect([a.pause.peek(T), b.pause.peek(T), a.pause.nextProbeMs()]).toEqual(['blocked', 'blocked', undefined]);
    await a.close();
    await b.close();
    const c = await newPod(send.target());
    await c.leases.heartbeat();
    await c.lane.runOnce(); // So far, the new pod knows of the pause only from the read that it made at startup.
    await wait(120_000, [c]);
    await c.lane.runOnce();
    expect(send.starts).toEqual([]);
    expect(await admin(c, resumeByAdmin, 'done')).toBe('changed');
    await beat([c]);
    await c.drain();
    expect(send.starts).toHaveLength(20);
  });

  it('lets an admin end an automatic pause without a probe', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    await enqueue(a, 20);
    await a.lane.runOnce();
    await beat([a, b]);
    send.respond = () => undefined;
    await admin(b, resumeByAdmin, 'it is back');
    await beat([a, b]);
    for (let round = 0; round < 20; round++) await runAll([a, b]);
    expect(await a.jobs.countDocuments()).toBe(0);
  });

  it('keeps an admin pause when a pod that has not seen it yet finds the target down', async () => {
    const send = new Destination();
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    const send1 = blockedSend();
    send.respond = send1.respond;
    await enqueue(a, 1);
    const rounds = runAll([a, b]);
    await send1.inside;
    await admin(b, pauseByAdmin);
    const before = await readPause(a);
    send1.end(send.down());
    await rounds;
    expect(await readPause(a)).toEqual(before);
    await wait(60_000, [a, b]);
    expect([a.pause.peek(T), b.pause.peek(T)]).toEqual(['blocked', 'blocked']);
  });

  it('keeps an admin pause that began during a successful probe', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    await enqueue(a, 20);
    await a.lane.runOnce();
    await wait(30_000, [a, b]);
    const probe = blockedSend();
    send.respond = probe.respond;
    const round = a.lane.runOnce();
    await probe.inside;
    await admin(b, pauseByAdmin);
    probe.end();
    await round;
    expect(await readPause(a)).toMatchObject({ state: 'paused', by: 'admin' });
    expect(a.pause.peek(T)).toBe('blocked');
  });

  it('ignores the success of a run that began before the pause', async () => {
    const send = new Destination();
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    const late = blockedSend();
    send.respond = late.respond;
    await enqueue(a, 40);
    const round = a.lane.runOnce();
    await late.inside;
    send.respond = send.down;
    await b.lane.runOnce();
    await a.pause.refresh();
    late.end();
    await round;
    expect(await readPause(a)).toMatchObject({ state: 'paused', by: 'engine' });
    expect([a.pause.peek(T), a.eventsOf('target_resumed')]).toEqual(['blocked', []]);
  });

  it('ignores the probe success of a stalled pod if a newer probe has failed', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    await enqueue(a, 20);
    await a.lane.runOnce();
    await wait(30_000, [a, b]);
    expect(await a.pause.pass(T)).toBe('probe');
    const permit = a.pause.heldProbe(T)!;
    await wait(600_000, [b]); // pod `a` is stalled
    await b.lane.runOnce(); // pod `b` runs a circuit-breaker probe, which fails
    const before = await readPause(b);
    a.pause.reportUp(T, permit);
    await a.pause.flush();
    expect(await readPause(b)).toEqual(before);
    expect(a.pause.peek(T)).toBe('blocked');
  });

  it('ignores every result of an old probe after the pod has read a newer failure', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    await enqueue(a, 20);
    await a.lane.runOnce();
    await wait(30_000, [a, b]);
    expect(await a.pause.pass(T)).toBe('probe');
    const permit = a.pause.heldProbe(T)!;
    await wait(60_000, [a, b]);
    await b.lane.runOnce();
    await beat([a]);
    const before = await readPause(b);
    expect(a.pause.heldProbe(T)).toBeUndefined();
    const eventCount = a.events.length;
    a.pause.reportUp(T, permit);
    a.pause.reportDown(T, 'old', send.down(), permit);
    a.pause.releaseProbe(T, permit);
    await a.pause.flush();
    expect(await readPause(b)).toEqual(before);
    expect(a.events.slice(eventCount)).toEqual([]);
  });

  it('does not delay the probe when a run that began before the pause fails', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.target())) as [TestPod];
    const began = a.now();
    a.pause.reportDown(T, 'first', send.down(), began);
    await wait(BEAT, [a]);
    await a.pause.flush();
    const before = await readPause(a);
    a.pause.reportDown(T, 'late', send.down(), began);
    await a.pause.flush();
    expect(await readPause(a)).toEqual(before);
    expect(a.eventsOf('target_paused')).toHaveLength(1);
  });

  it('does not pause again when a run that began before the last pause fails', async () => {
    const send = new Destination();
    const [a, b] = (await start(2, send.long())) as [TestPod, TestPod];
    const runs = [blockedSend(), blockedSend()] as const;
    for (const [index, pod] of [a, b].entries()) {
      send.respond = runs[index]!.respond;
      await enqueue(pod, 1);
      await pod.longLane.startOnce();
      await runs[index]!.inside;
    }
    send.respond = send.down;
    await enqueue(a, 1);
    await a.longLane.runOnce();
    await wait(30_000, [a]);
    send.respond = () => undefined;
    await a.longLane.runOnce();
    const before = await readPause(a);
    expect(before).toMatchObject({ state: 'open' });
    for (const run of runs) run.end(send.down()); // pod `b` never saw the pause
    await Promise.all([a.longLane.idle(), b.longLane.idle()]);
    await Promise.all([a.pause.flush(), b.pause.flush()]);
    expect(await readPause(a)).toEqual(before);
    expect([a.pause.peek(T), b.pause.peek(T)]).toEqual(['allowed', 'allowed']);
    expect(a.eventsOf('target_paused')).toHaveLength(1);
    expect(await a.jobs.countDocuments({ status: 'PENDING', attempts: 0 })).toBe(2);
  });

  it('ignores the result of a probe after an admin has resumed the target', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.target())) as [TestPod];
    a.pause.reportDown(T, 'job-id', send.down());
    await a.pause.flush();
    await wait(30_000, [a]);
    expect(await a.pause.pass(T)).toBe('probe');
    const permit = a.pause.heldProbe(T)!;
    await admin(a, resumeByAdmin);
    await beat([a]);
    a.pause.reportUp(T, permit);
    expect(a.pause.allowance(T)).toBe(1);
    a.pause.reportDown(T, 'job-id', send.down(), permit);
    await a.pause.flush();
    expect([a.pause.peek(T), (await readPause(a))?.state]).toEqual(['allowed', 'open']);
  });

  it('does not count runs from before the pause against the ramp-up', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.long(5))) as [TestPod];
    const old = blockedSend();
    send.respond = old.respond;
    await enqueue(a, 3);
    await a.longLane.startOnce();
    await old.inside;
    await admin(a, pauseByAdmin);
    await wait(BEAT, [a]);
    await admin(a, resumeByAdmin);
    await beat([a]);
    const fresh = blockedSend();
    send.respond = fresh.respond;
    await enqueue(a, 5);
    expect(await a.longLane.startOnce()).toBe(1);
    expect(await a.longLane.startOnce()).toBe(0); // the first job after the pause is still running
    clock.current.advance(60_000);
    expect(await a.longLane.startOnce()).toBe(1); // five jobs are now running, which is the concurrency limit
    old.end();
    fresh.end();
    await a.longLane.idle();
  });

  it('does not let a stale refresh undo a pause that this pod just recorded', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.target())) as [TestPod];
    const { targets } = a.collections;
    const find = targets.find.bind(targets) as (...args: unknown[]) => ReturnType<typeof targets.find>;
    targets.find = ((...args: unknown[]) => {
      const cursor = find(...args);
      const toArray = cursor.toArray.bind(cursor);
      cursor.toArray = async () => {
        const docs = await toArray();
        a.pause.reportDown(T, 'job-id', send.down(), a.now());
        await a.pause.flush();
        return docs;
      };
      return cursor;
    }) as typeof targets.find;
    await a.pause.refresh();
    targets.find = find as typeof targets.find;
    expect([a.pause.peek(T), a.eventsOf('target_resumed')]).toEqual(['blocked', []]);
  });

  it('records a failure right after a successful probe, even if an admin had already resumed', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.target())) as [TestPod];
    a.pause.reportDown(T, 'job-id', send.down(), a.now());
    await a.pause.flush();
    await wait(30_000, [a]);
    expect(await a.pause.pass(T)).toBe('probe');
    await admin(a, resumeByAdmin);
    a.pause.reportUp(T);
    a.pause.reportDown(T, 'job-id', send.down(), a.now());
    await a.pause.flush();
    expect([a.pause.peek(T), (await readPause(a))?.state]).toEqual(['blocked', 'paused']);
  });

  it('needs one command for concurrent permit requests, and two per probe', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a] = (await start(1, send.target())) as [TestPod];
    await enqueue(a, 20);
    await a.lane.runOnce();
    await wait(30_000, [a]);
    const commands = targetCommandsOf(a, () => Promise.all([1, 2, 3].map(() => a.pause.pass(T))));
    expect(await commands).toEqual(['findAndModify']);
    a.pause.releaseProbe(T);
    await a.pause.flush();
    expect(await targetCommandsOf(a, () => a.lane.runOnce())).toEqual(['findAndModify', 'update']);
    await wait(30_000, [a]);
    send.respond = () => undefined;
    expect(await targetCommandsOf(a, () => a.lane.runOnce())).toEqual(['findAndModify', 'update']);
  });

  it('runs nothing after boot until the pauses can be read', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.target())) as [TestPod];
    await admin(a, pauseByAdmin);
    const get = a.module.get.bind(a.module);
    const fresh = new TargetPause(
      get(JOBS_CONFIG),
      a.collections,
      clock.current,
      get(ID_SOURCE),
      get(POD),
      get(JobsEvents),
      get(JobTargetsRegistry),
    );
    const { targets } = a.collections;
    const find = targets.find.bind(targets);
    targets.find = () => {
      throw new Error('the database is gone');
    };
    await fresh.onModuleInit();
    expect(await fresh.pass('another')).toBe('blocked');
    targets.find = find;
    expect(await fresh.pass(T)).toBe('blocked');
    expect(await fresh.pass('another')).toBe('allowed');
  });

  it('resumes the background workers on the heartbeat after an admin resume', async () => {
    const send = new Destination();
    let started = (): void => undefined;
    send.respond = () => started();
    const [a] = (await start(1, send.target())) as [TestPod];
    await admin(a, pauseByAdmin);
    const b = await db.pod({ partitions: 8, workers: 'on' }, [send.target()], clock.current);
    const resumed = new Promise<void>((resolve) => {
      b.module.get(JobsEvents).on(({ type }) => type === 'target_resumed' && resolve());
    });
    expect(b.pause.peek(T)).toBe('blocked');
    await a.close();
    await admin(b, resumeByAdmin);
    const run = new Promise<void>((resolve) => void (started = resolve));
    await enqueue(b, 1);
    // The background loops wait on the fake clock, so keep advancing it until the job has run.
    const moved = setInterval(() => clock.current.advance(1_000), 5);
    await Promise.all([resumed, run]);
    clearInterval(moved);
  });

  it('writes a pending pause before a graceful shutdown ends', async () => {
    const send = new Destination();
    const [a, b] = (await start(2, send.target())) as [TestPod, TestPod];
    const { targets } = a.collections;
    const updateOne = targets.updateOne.bind(targets) as (...args: unknown[]) => Promise<never>;
    targets.updateOne = (async (...args: unknown[]) => {
      for (let ping = 0; ping < 100; ping++) await readPause(b);
      return updateOne(...args);
    }) as typeof targets.updateOne;
    a.pause.reportDown(T, 'job-id', send.down(), a.now());
    await a.close();
    expect(await readPause(b)).toMatchObject({ state: 'paused', by: 'engine' });
  });

  it('stores one pause and grants one probe when two pods fail concurrently', async () => {
    const send = new Destination();
    send.respond = send.down;
    const pods = (await start(2, send.target())) as [TestPod, TestPod];
    await enqueue(pods[0], 20);
    await runAll(pods);
    const { token } = (await readPause(pods[0]))!;
    await wait(30_000, pods);
    const gates = await Promise.all(pods.map((pod) => pod.pause.pass(T)));
    expect([...gates].sort()).toEqual(['blocked', 'probe']);
    expect((await readPause(pods[0]))!.token).toBe(token);
  });

  it('honours retry_after_ms on every pod', async () => {
    const send = new Destination();
    send.respond = () => new TargetUnreachable('maintenance', { retry_after_ms: 90_000 });
    const pods = await start(2, send.target());
    await enqueue(pods[0]!, 20);
    await pods[0]!.lane.runOnce();
    for (let passed = 0; passed < 80_000; passed += BEAT) {
      await wait(BEAT, pods);
      await runAll(pods);
    }
    expect(send.starts).toHaveLength(1);
    await wait(BEAT, pods);
    await runAll(pods);
    expect(send.starts).toHaveLength(2);
  });

  it('retries a failed pause write without failing the run, and probes only afterwards', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a] = (await start(1, send.target())) as [TestPod];
    await enqueue(a, 5);
    const { targets } = a.collections;
    const updateOne = targets.updateOne.bind(targets);
    targets.updateOne = () => Promise.reject(new Error('the database is gone'));
    await a.lane.runOnce();
    expect([a.pause.peek(T), await readPause(a)]).toEqual(['blocked', null]);
    // The pod could not store the pause, so its periodic reads find no pause. It must still keep the target paused.
    await wait(30_000, [a]);
    expect(await a.pause.pass(T)).toBe('blocked');
    targets.updateOne = updateOne;
    await a.pause.refresh();
    await a.pause.flush();
    expect(await readPause(a)).toMatchObject({ state: 'paused', by: 'engine' });
    expect(await a.pause.pass(T)).toBe('probe');
    expect(a.eventsOf('outcome_kept')).toEqual([]);
  });

  it('only skips the probe if the database is unavailable for the permit request', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a] = (await start(1, send.target())) as [TestPod];
    await enqueue(a, 5);
    await a.lane.runOnce();
    await wait(30_000, [a]);
    const { targets } = a.collections;
    const findOneAndUpdate = targets.findOneAndUpdate.bind(targets);
    targets.findOneAndUpdate = (() =>
      Promise.reject(new Error('the database is gone'))) as unknown as typeof targets.findOneAndUpdate;
    await a.lane.runOnce();
    expect(send.starts).toHaveLength(1);
    expect(a.eventsOf('round_failed')).toEqual([]);
    targets.findOneAndUpdate = findOneAndUpdate;
    await a.lane.runOnce();
    expect(send.starts).toHaveLength(2);
  });

  it('ramps up gradually when a target resumes with 50 due jobs', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.target({ max_in_flight: 100 }))) as [TestPod];
    await admin(a, pauseByAdmin);
    await beat([a]);
    await enqueue(a, 50);
    let responses = 0;
    let running = 0;
    const excess: number[] = [];
    let maxRunning = 0;
    let finish = (): void => undefined;
    const finished = new Promise<void>((resolve) => void (finish = resolve));
    send.respond = async () => {
      running++;
      maxRunning = Math.max(maxRunning, running);
      if (running > responses + 1) excess.push(running);
      await new Promise((resolve) => setImmediate(resolve));
      running--;
      if (++responses === 50) finish();
    };
    a.lane.start();
    await admin(a, resumeByAdmin);
    await beat([a]);
    await finished;
    expect(excess).toEqual([]);
    expect(maxRunning).toBeGreaterThan(1);
    expect(maxRunning).toBeLessThanOrEqual(32);
  });

  it('runs one job after a resume, then two concurrently', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.target({ max_in_flight: 1 }))) as [TestPod];
    await admin(a, pauseByAdmin);
    await beat([a]);
    await enqueue(a, 50);
    const sends = [blockedSend(), blockedSend(), blockedSend()] as const;
    let next = 0;
    send.respond = () => sends[next++]?.respond();
    a.lane.start();
    await admin(a, resumeByAdmin);
    await beat([a]);
    await sends[0].inside;
    // Let some time pass, so that a second job would start if the engine wrongly allowed it.
    for (let ping = 0; ping < 50; ping++) await readPause(a);
    expect(send.starts).toHaveLength(1);
    sends[0].end();
    await Promise.all([sends[1].inside, sends[2].inside]);
    for (const each of sends) each.end();
  });

  it('allows one long-lane job during a pause, then doubles with responses or time up to the limit', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.long())) as [TestPod];
    expect(a.pause.allowance(T)).toBe(Infinity);
    a.pause.reportDown(T, 'job-id', send.down());
    expect(a.pause.allowance(T)).toBe(1);
    await a.pause.flush();
    await wait(30_000, [a]);
    expect(await a.pause.pass(T)).toBe('probe');
    a.pause.reportUp(T);
    expect([a.pause.peek(T), a.pause.allowance(T)]).toEqual(['allowed', 1]);
    a.pause.reportUp(T);
    expect(a.pause.allowance(T)).toBe(2);
    clock.current.advance(30_000);
    expect(a.pause.allowance(T)).toBe(4);
    for (let count = 0; count < 4; count++) a.pause.reportUp(T);
    expect(a.pause.allowance(T)).toBe(Infinity);
    expect(a.eventsOf('target_ramping').map(({ places }) => places)).toEqual([2, Infinity]);
  });

  it('restarts the ramp-up at one after another pause', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.target())) as [TestPod];
    await admin(a, pauseByAdmin);
    await beat([a]);
    await admin(a, resumeByAdmin);
    await beat([a]);
    for (let count = 0; count < 3; count++) a.pause.reportUp(T, a.now());
    expect(a.pause.allowance(T)).toBe(4);
    a.pause.reportDown(T, 'job-id', send.down(), a.now());
    await a.pause.flush();
    await admin(a, resumeByAdmin);
    await beat([a]);
    expect(a.pause.allowance(T)).toBe(1);
  });

  it('needs one query per heartbeat, and none per job of an unpaused target', async () => {
    const send = new Destination();
    const [a] = (await start(1, send.target({ max_in_flight: 100 }))) as [TestPod];
    expect(await a.commandsOf(() => a.pause.refresh())).toEqual(['find']);
    await enqueue(a, 8);
    expect(await targetCommandsOf(a, () => a.drain())).toEqual([]);
    expect(send.starts).toHaveLength(8);
  });

  it('neither requests permits nor busy-loops if a probe is due but no job is waiting', async () => {
    const send = new Destination();
    send.respond = send.down;
    const [a] = (await start(1, send.target({ delivery_mode: 'at_most_once' }))) as [TestPod];
    await enqueue(a, 1);
    await a.lane.runOnce();
    await a.jobs.deleteMany({});
    await wait(30_000, [a]);
    // The pod may now try one job to test the paused target. It finds no job, so it gives up that permission.
    await a.lane.runOnce();
    expect(a.pause.peek(T)).toBe('probe');
    expect(await a.commandsOf(() => a.lane.runOnce())).toEqual(['find']);
    expect(a.pause.nextProbeMs()).toBeUndefined();
  });
});
