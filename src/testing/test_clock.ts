/** A fake clock that moves only when `advance` is called. Several pods in a test can share it. */
import type { TestingModuleBuilder } from '@nestjs/testing';
import { CLOCK, machineTimers, type Clock, type Timer } from '../common/ports/clock.js';
import { RANDOM } from '../common/ports/random.js';

/** Replaces the engine's clock, and fixes retry jitter at its minimum so that retry times are deterministic. */
export const overrideClock = (builder: TestingModuleBuilder, clock: Clock): TestingModuleBuilder =>
  builder
    .overrideProvider(CLOCK)
    .useValue(clock)
    .overrideProvider(RANDOM)
    .useValue(() => 0);

interface PendingTimer {
  /** When the timer fires, in `monotonic()` time. */
  readonly at: number;
  callback(): void;
}

export class TestClock implements Clock {
  private ms = 0;
  private timers: PendingTimer[] = [];
  private released = false;

  constructor(private readonly start: number) {}

  now(): Date {
    return new Date(this.start + this.ms);
  }

  monotonic(): number {
    return this.ms;
  }

  sync(): Promise<void> {
    return Promise.resolve();
  }

  /** Makes all pending and future timers fire in real time. */
  release(): void {
    this.released = true;
    for (const timer of this.timers) this.fireInRealTime(timer);
  }

  after(ms: number, callback: () => void): Timer {
    const timer = { at: this.ms + ms, callback };
    this.timers.push(timer);
    if (this.released) this.fireInRealTime(timer);
    return { cancel: () => void this.remove(timer) };
  }

  /** Returns the time when the next timer fires. */
  nextTimer(): Date | undefined {
    const next = this.firstTimer();
    return next && new Date(this.start + next.at);
  }

  /** Advances the clock and fires the timers that become due, in order. */
  advance(ms: number): void {
    const until = this.ms + ms;
    for (let due = this.firstTimer(); due && due.at <= until; due = this.firstTimer()) {
      this.remove(due);
      this.ms = Math.max(this.ms, due.at);
      due.callback();
    }
    this.ms = until;
  }

  private fireInRealTime(timer: PendingTimer): void {
    machineTimers.after(timer.at - this.ms, () => void (this.remove(timer) && timer.callback()));
  }

  /** Returns false if the timer has already fired or was cancelled. */
  private remove(timer: PendingTimer): boolean {
    const wasPending = this.timers.includes(timer);
    this.timers = this.timers.filter((other) => other !== timer);
    return wasPending;
  }

  private firstTimer(): PendingTimer | undefined {
    return [...this.timers].sort((a, b) => a.at - b.at)[0];
  }
}
