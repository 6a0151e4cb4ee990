/** The engine decides when a job is due by the database's clock, even if the pod's own clock is wrong. */
import { describe, expect, it } from '@jest/globals';
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { replyTimers, DatabaseClock } from '../../../src/common/ports/clock.js';

const NOON = Date.UTC(2030, 5, 1, 12);
const HOUR = 3_600_000;

/** Simulates the clocks of a pod and a database. `pass` advances time, and `wallError` skews the pod's wall clock. */
class Simulation {
  private elapsed = 0;
  wallError = 0;
  requestMs = 0;
  replyMs = 0;
  queries = 0;
  failure: Error | undefined;
  /** The delays in ms of the database's next replies, in order. When the list is empty, each reply takes `replyMs`. */
  stalls: number[] = [];

  readonly clock = new DatabaseClock(
    async () => {
      this.queries++;
      this.pass(this.requestMs);
      const reply = new Date(this.databaseMs);
      this.pass(this.stalls.shift() ?? this.replyMs);
      if (this.failure) throw this.failure;
      return reply;
    },
    { wall: () => this.databaseMs + this.wallError, monotonic: () => 5_000.25 + this.elapsed },
  );

  get databaseMs(): number {
    return NOON + this.elapsed;
  }

  pass(ms: number): void {
    this.elapsed += ms;
  }

  /** How many ms the `DatabaseClock` under test is ahead of the database's real time. */
  get error(): number {
    return this.clock.now().getTime() - this.databaseMs;
  }
}

describe('DatabaseClock.now', () => {
  it('is exact if the request and the reply take the same time', async () => {
    const simulation = new Simulation();
    simulation.requestMs = simulation.replyMs = 40;
    await simulation.clock.sync();
    expect(simulation.error).toBe(0);
  });

  it.each([
    [80, 0, 40],
    [0, 80, -40],
  ])('is off by at most half the round trip (request %d ms, reply %d ms)', async (requestMs, replyMs, error) => {
    const simulation = new Simulation();
    Object.assign(simulation, { requestMs, replyMs });
    await simulation.clock.sync();
    // The pod can measure only the round trip of 80 ms, so it assumes 40 ms in each direction.
    expect(simulation.error).toBe(error);
  });

  it.each([-5 * HOUR, 7 * HOUR])('is the same on a pod whose wall clock is off by %d ms', async (wallError) => {
    const simulation = new Simulation();
    simulation.wallError = wallError;
    await simulation.clock.sync();
    simulation.pass(90_000);
    expect(simulation.clock.now()).toEqual(new Date(NOON + 90_000));
  });

  it('is not affected by jumps of the wall clock', async () => {
    const simulation = new Simulation();
    await simulation.clock.sync();
    for (const wallError of [HOUR, -HOUR, 0, 24 * HOUR]) {
      simulation.wallError = wallError;
      simulation.pass(1_000);
      expect(simulation.error).toBe(0);
    }
  });

  it('follows a new measurement, and keeps the old one when the measurement fails', async () => {
    const simulation = new Simulation();
    simulation.requestMs = 100;
    await simulation.clock.sync();
    expect(simulation.error).toBe(50);
    simulation.failure = new Error('no database');
    await expect(simulation.clock.sync()).rejects.toThrow('no database');
    expect(simulation.error).toBe(50);
    simulation.failure = undefined;
    simulation.requestMs = 0;
    await simulation.clock.sync();
    expect(simulation.error).toBe(0);
    expect(simulation.queries).toBe(3);
  });

  it.each([[[50_000]], [[50_000, 30_000]]])(
    'discards replies that the pod reads after a stall (%j ms)',
    async (stalls) => {
      const simulation = new Simulation();
      await simulation.clock.sync();
      simulation.stalls = [...stalls];
      await simulation.clock.sync();
      expect(Math.abs(simulation.error)).toBeLessThanOrEqual(1_000);
      expect(simulation.queries).toBe(2 + stalls.length);
    },
  );

  it('keeps its offset if sync() fails because all replies are slow', async () => {
    const simulation = new Simulation();
    await simulation.clock.sync();
    simulation.replyMs = 2_001;
    await expect(simulation.clock.sync()).rejects.toThrow('the fastest of 3 replies took 2001 ms');
    expect(simulation.error).toBe(0);
    simulation.replyMs = 2_000;
    await simulation.clock.sync();
    expect(simulation.error).toBe(-1_000);
  });

  it('uses the wall clock until the first sync', async () => {
    const simulation = new Simulation();
    simulation.wallError = HOUR;
    expect(simulation.error).toBe(HOUR);
    await simulation.clock.sync();
    expect(simulation.error).toBe(0);
  });

  it('returns whole milliseconds', async () => {
    const simulation = new Simulation();
    simulation.requestMs = 1;
    await simulation.clock.sync();
    simulation.pass(0.4);
    expect(Number.isInteger(simulation.clock.now().getTime())).toBe(true);
  });
});

describe('DatabaseClock.monotonic', () => {
  it('is independent of the database clock and the wall clock', async () => {
    const simulation = new Simulation();
    const before = simulation.clock.monotonic();
    simulation.wallError = -HOUR;
    await simulation.clock.sync();
    simulation.pass(250);
    expect(simulation.clock.monotonic() - before).toBe(250);
  });
});

describe('a timer', () => {
  const clock = new DatabaseClock(async () => new Date(NOON));

  it('does not time out a reply that arrived while the process was stalled', async () => {
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
    const [[peer]] = (await Promise.all([once(server, 'connection'), once(socket, 'connect')])) as [[Socket], unknown];
    const events: string[] = [];
    const finished = new Promise<void>((resolve) => {
      const timer = replyTimers.after(20, () => resolve(void events.push('late')));
      socket.once('data', () => {
        events.push('answer');
        timer.cancel();
        clock.after(20, resolve);
      });
    });
    peer.write('here');
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);
    await finished;
    for (const each of [peer, socket]) each.destroy();
    server.close();
    expect(events).toEqual(['answer']);
  });

  it('fires when due, but not after cancel() or early for a delay of 50 days', async () => {
    const fired: string[] = [];
    const far = clock.after(50 * 24 * HOUR, () => fired.push('far'));
    clock.after(1, () => fired.push('cancelled')).cancel();
    // The engine's timers do not keep the Node process alive. This interval keeps it alive while the test waits.
    const alive = setInterval(() => undefined, 1_000);
    await new Promise<void>((resolve) => clock.after(20, resolve));
    clearInterval(alive);
    far.cancel();
    expect(fired).toEqual([]);
  });
});
