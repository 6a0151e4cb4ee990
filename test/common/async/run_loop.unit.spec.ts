/** Tests that a background loop continues after any error of the function that it repeats, and ends only on `stop`. */
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import fc from 'fast-check';
import { RunLoop } from '../../../src/common/async/run_loop.js';
import { FakeClock } from '../../support/fake_clock.js';

/** One iteration of the loop. It stays pending until the test calls `end` or `fail`. */
class Round {
  end!: (waitMs: number) => void;
  fail!: (error: unknown) => void;
  readonly result = new Promise<number>((resolve, reject) => {
    this.end = resolve;
    this.fail = reject;
  });
}

/** A fake for the function that the loop repeats. The test can wait for each call and decide when it finishes. */
class Steps {
  started = 0;
  private readonly rounds: Round[] = [];
  private readonly waiting: ((round: Round) => void)[] = [];

  readonly step = (): Promise<number> => {
    this.started++;
    const round = new Round();
    const waiter = this.waiting.shift();
    if (waiter) waiter(round);
    else this.rounds.push(round);
    return round.result;
  };

  next(): Promise<Round> {
    const round = this.rounds.shift();
    return round ? Promise.resolve(round) : new Promise((resolve) => this.waiting.push(resolve));
  }
}

/** Flushes all pending promise callbacks. */
const settle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

describe('RunLoop', () => {
  let clock: FakeClock;
  let steps: Steps;
  let errors: unknown[];
  let loop: RunLoop;

  beforeEach(() => {
    clock = new FakeClock();
    steps = new Steps();
    errors = [];
    loop = new RunLoop({
      name: 'test',
      clock,
      step: steps.step,
      errorDelayMs: 500,
      onError: (name, error) => void errors.push([name, error]),
    });
  });
  // Each test leaves the loop idle or stopped, so `stop` must resolve here.
  afterEach(() => loop.stop());

  it('runs the first round immediately and the next after the delay that the step returned', async () => {
    loop.start();
    (await steps.next()).end(1_000);
    await settle();
    clock.advance(999);
    await settle();
    expect(steps.started).toBe(1);
    clock.advance(1);
    (await steps.next()).end(1_000);
    await settle();
    expect(steps.started).toBe(2);
  });

  it('reports a failed step and continues after the error delay', async () => {
    const failure = new Error('no database');
    loop.start();
    for (let times = 1; times <= 3; times++) {
      (await steps.next()).fail(failure);
      await settle();
      expect(errors).toHaveLength(times);
      clock.advance(499);
      await settle();
      expect(steps.started).toBe(times);
      clock.advance(1);
    }
    (await steps.next()).end(1_000);
    await settle();
    expect(errors[0]).toEqual(['test', failure]);
  });

  it('survives a step that throws synchronously or throws a non-Error value', async () => {
    const thrown: unknown[] = [new Error('at once'), undefined];
    const throwing = new RunLoop({
      name: 'throwing',
      clock,
      step: () => {
        if (thrown.length > 0) throw thrown.shift();
        return steps.step();
      },
      errorDelayMs: 500,
      onError: (_name, error) => void errors.push(error),
    });
    throwing.start();
    await settle();
    clock.advance(500);
    await settle();
    clock.advance(500);
    (await steps.next()).end(1_000);
    await settle();
    expect(errors).toEqual([new Error('at once'), undefined]);
    await throwing.stop();
  });

  it('ends the wait on wake() and cancels its timer', async () => {
    loop.start();
    (await steps.next()).end(10_000);
    await settle();
    loop.wake();
    (await steps.next()).end(60_000);
    await settle();
    clock.advance(10_000);
    await settle();
    expect(steps.started).toBe(2);
  });

  it('uses the earliest of several wakeIn() times, including calls made during a round', async () => {
    loop.start();
    const first = await steps.next();
    loop.wakeIn(3_000);
    first.end(10_000);
    await settle();
    loop.wakeIn(2_000);
    loop.wakeIn(5_000);
    clock.advance(1_999);
    await settle();
    expect(steps.started).toBe(1);
    clock.advance(1);
    (await steps.next()).end(10_000);
    await settle();
    // The second iteration cleared the earlier `wakeIn()` requests, so they do not start a third iteration.
    clock.advance(9_999);
    await settle();
    expect(steps.started).toBe(2);
  });

  it('runs exactly one extra round after wake() calls during a round', async () => {
    loop.start();
    const first = await steps.next();
    loop.wake();
    loop.wake();
    first.end(10_000);
    (await steps.next()).end(10_000);
    await settle();
    expect(steps.started).toBe(2);
  });

  it('honours a wake() call during a round that fails', async () => {
    loop.start();
    const first = await steps.next();
    loop.wake();
    first.fail(new Error('no database'));
    (await steps.next()).end(10_000);
    await settle();
    expect(errors).toHaveLength(1);
  });

  it('waits for the current round on stop() and ignores wake()', async () => {
    loop.start();
    const round = await steps.next();
    loop.wake();
    let stopped = false;
    const stopping = loop.stop().then(() => (stopped = true));
    loop.wake();
    await settle();
    expect(stopped).toBe(false);
    round.end(0);
    await stopping;
    clock.advance(60_000);
    await settle();
    expect(steps.started).toBe(1);
  });

  it('runs no further round if stopped while waiting', async () => {
    loop.start();
    (await steps.next()).end(10_000);
    await settle();
    await loop.stop();
    clock.advance(10_000);
    await settle();
    expect(steps.started).toBe(1);
  });

  it('reports a round that fails during stop()', async () => {
    loop.start();
    const round = await steps.next();
    const stopping = loop.stop();
    round.fail(new Error('late'));
    await stopping;
    expect(errors).toHaveLength(1);
  });

  it('ignores stop() and wake() before start()', async () => {
    await loop.stop();
    loop.wake();
    await settle();
    expect(steps.started).toBe(0);
    loop.start();
    (await steps.next()).end(10_000);
    await settle();
    expect(steps.started).toBe(1);
  });

  it('ignores a second start()', async () => {
    loop.start();
    loop.start();
    await settle();
    expect(steps.started).toBe(1);
    (await steps.next()).end(10_000);
    await settle();
  });

  it('starts again after it was stopped', async () => {
    loop.start();
    (await steps.next()).end(10_000);
    await settle();
    await Promise.all([loop.stop(), loop.stop()]);
    loop.start();
    (await steps.next()).end(10_000);
    await settle();
    expect(steps.started).toBe(2);
  });

  it('restarts after the current round if start() is called during stop()', async () => {
    loop.start();
    const first = await steps.next();
    let stopped = false;
    const stopping = loop.stop().then(() => (stopped = true));
    loop.start();
    await settle();
    expect(steps.started).toBe(1);
    expect(stopped).toBe(false);
    first.end(10_000);
    const second = await steps.next();
    await stopping;
    second.end(10_000);
    await settle();
    clock.advance(10_000);
    (await steps.next()).end(10_000);
    await settle();
    expect(steps.started).toBe(3);
  });

  it('cancels a pending restart on a second stop(), and resolves both stop() calls', async () => {
    loop.start();
    const first = await steps.next();
    const stops = [loop.stop()];
    loop.start();
    stops.push(loop.stop());
    first.end(0);
    await Promise.all(stops);
    await settle();
    expect(steps.started).toBe(1);
  });

  it('records the end time of the last round, even if it failed', async () => {
    expect(loop.lastRoundAt).toBeUndefined();
    loop.start();
    const first = await steps.next();
    clock.advance(70);
    first.fail(new Error('slow and failed'));
    await settle();
    expect(loop.lastRoundAt).toBe(70);
    clock.advance(500);
    (await steps.next()).end(1_000);
    await settle();
    expect(loop.lastRoundAt).toBe(570);
  });
});

describe('RunLoop with an error listener that throws', () => {
  it('continues with the next round', async () => {
    const clock = new FakeClock();
    const steps = new Steps();
    const onError = (): never => {
      throw new Error('the listener is broken');
    };
    const loop = new RunLoop({ name: 'test', clock, step: steps.step, errorDelayMs: 500, onError });
    loop.start();
    (await steps.next()).fail(new Error('the database is gone'));
    await settle();
    clock.advance(500);
    (await steps.next()).end(1_000);
    await settle();
    await loop.stop();
    expect(steps.started).toBe(2);
  });
});

/**
 * A fake for the function that the loop repeats. Each call stays pending until the test calls `end`. Records the
 * highest number of concurrent calls.
 */
class HeldStep {
  rounds = 0;
  running = 0;
  maxRunning = 0;
  end: () => void = () => undefined;

  readonly step = (): Promise<number> => {
    this.rounds++;
    this.maxRunning = Math.max(this.maxRunning, ++this.running);
    return new Promise((resolve) => {
      this.end = () => {
        this.end = () => undefined;
        this.running--;
        resolve(100);
      };
    });
  };
}

describe('RunLoop under random start, stop and wake calls', () => {
  const calls = fc.array(fc.constantFrom('start', 'stop', 'wake', 'end the round', 'let time pass'), { maxLength: 60 });

  it('never overlaps rounds, and obeys the last start() or stop() call', async () => {
    await fc.assert(
      fc.asyncProperty(calls, fc.constantFrom('start', 'stop'), async (script, lastCall) => {
        const clock = new FakeClock();
        const held = new HeldStep();
        const loop = new RunLoop({ name: 'test', clock, step: held.step, errorDelayMs: 500, onError: () => undefined });
        const stops: Promise<void>[] = [];
        const letTimePass = async (): Promise<void> => {
          clock.advance(100);
          await settle();
        };
        for (const call of [...script, lastCall]) {
          if (call === 'start') loop.start();
          if (call === 'stop') stops.push(loop.stop());
          if (call === 'wake') loop.wake();
          if (call === 'end the round') held.end();
          if (call === 'let time pass') await letTimePass();
        }
        held.end();
        await settle();
        const { rounds } = held;
        for (let passes = 0; passes < 3; passes++) {
          held.end();
          await letTimePass();
        }
        if (lastCall === 'start') expect(held.rounds).toBeGreaterThan(rounds);
        else expect(held.rounds).toBe(rounds);
        stops.push(loop.stop());
        held.end();
        await Promise.all(stops);
        expect(held.running).toBe(0);
        expect(held.maxRunning).toBeLessThanOrEqual(1);
      }),
      { numRuns: 300 },
    );
  });
});
