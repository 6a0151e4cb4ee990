/** Extends `TestClock` from `sidelane/testing`, so that a test can wait until the engine has set a timer. */
import type { Timer } from '../../src/common/ports/clock.js';
import { TestClock } from '../../src/testing/test_clock.js';

export class FakeClock extends TestClock {
  /** Number of `sync` calls. With the real clock, each call sends a database command. */
  syncs = 0;
  private readonly pendingTimers = new Set<{ readonly ms: number }>();
  private watchers: { ms: number; resolve(): void }[] = [];

  constructor(start = Date.UTC(2030, 0, 1)) {
    super(start);
  }

  override sync(): Promise<void> {
    this.syncs++;
    return super.sync();
  }

  override after(ms: number, callback: () => void): Timer {
    const pending = { ms };
    const timer = super.after(ms, () => {
      this.pendingTimers.delete(pending);
      callback();
    });
    this.pendingTimers.add(pending);
    for (const watcher of this.watchers.filter((each) => each.ms === ms)) watcher.resolve();
    return { cancel: () => void (this.pendingTimers.delete(pending) && timer.cancel()) };
  }

  /** Resolves once a timer of exactly `ms` milliseconds is pending. */
  async waitForTimer(ms: number): Promise<void> {
    if ([...this.pendingTimers].some((pending) => pending.ms === ms)) return;
    await new Promise<void>((resolve) => this.watchers.push({ ms, resolve }));
  }
}
