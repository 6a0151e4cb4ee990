/**
 * One background loop: runs a step, waits as long as the step asked, runs it again. A hint (`wake`) cuts the wait
 * short. It survives every error of its step, because a loop that died of one failed query would strand its rows.
 */
import type { Clock, Timer } from '../ports/clock.js';

/** Runs once and answers after how many milliseconds to run again. */
export type LoopStep = () => Promise<number>;

export interface RunLoopOptions {
  name: string;
  clock: Clock;
  step: LoopStep;
  /** Wait after a failed step, in ms. */
  errorDelayMs: number;
  onError(loop: string, error: unknown): void;
}

/** From one `start` of the loop to the `stop` that ends it. */
interface Term {
  stopping: boolean;
}

export class RunLoop {
  private term: Term | undefined;
  /** Settles when no round runs any more. A new term waits for it, so that two rounds never run side by side. */
  private running: Promise<void> | undefined;
  private timer: Timer | undefined;
  private resume: (() => void) | undefined;
  private hinted = false;
  /** Monotonic time by which the next round starts. */
  private nextAt = Infinity;
  /** Monotonic time at which the last round ended; undefined before the first. */
  lastRoundAt: number | undefined;
  /** Monotonic time by which a round should have succeeded. A failed round does not move it. */
  private dueAt = 0;

  constructor(private readonly options: RunLoopOptions) {}

  get name(): string {
    return this.options.name;
  }

  get started(): boolean {
    return this.term !== undefined && !this.term.stopping;
  }

  /** For how many ms a successful round has been overdue; 0 while the loop is stopped. */
  lateMs(): number {
    return this.started ? Math.max(0, this.options.clock.monotonic() - this.dueAt) : 0;
  }

  /** Does nothing while the loop runs. During an unfinished `stop` the loop goes on after the current round. */
  start(): void {
    if (this.term && !this.term.stopping) return;
    const term: Term = { stopping: false };
    this.term = term;
    this.dueAt = this.options.clock.monotonic();
    const before = this.running;
    const run = (before ? before.then(() => this.loop(term)) : this.loop(term)).finally(() => {
      if (this.running === run) this.running = undefined;
    });
    this.running = run;
  }

  /** Starts the next round now, or right after the one that is running. */
  wake(): void {
    this.hinted = true;
    this.resume?.();
  }

  /** Starts the next round in `ms` at the latest: by then there is something to do. */
  wakeIn(ms: number): void {
    const at = this.options.clock.monotonic() + ms;
    if (at >= this.nextAt) return;
    this.nextAt = at;
    if (this.resume) this.arm(ms, this.resume);
  }

  /** Resolves when the current round has ended. Safe to call at any time. */
  async stop(): Promise<void> {
    if (this.term) this.term.stopping = true;
    this.resume?.();
    await this.running;
  }

  private async loop(term: Term): Promise<void> {
    while (!term.stopping) {
      this.hinted = false;
      this.nextAt = Infinity;
      const delay = await this.round();
      if (!term.stopping && !this.hinted) await this.wait(delay);
    }
  }

  private async round(): Promise<number> {
    try {
      const delay = await this.options.step();
      this.dueAt = this.options.clock.monotonic() + delay;
      return delay;
    } catch (error) {
      this.report(error);
      return this.options.errorDelayMs;
    } finally {
      this.lastRoundAt = this.options.clock.monotonic();
    }
  }

  private report(error: unknown): void {
    try {
      this.options.onError(this.options.name, error);
    } catch {
      // a listener that throws must not end the loop
    }
  }

  private wait(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.resume = () => {
        this.timer?.cancel();
        this.resume = undefined;
        resolve();
      };
      const now = this.options.clock.monotonic();
      this.nextAt = Math.min(this.nextAt, now + ms);
      this.arm(Math.max(0, this.nextAt - now), this.resume);
    });
  }

  private arm(ms: number, resume: () => void): void {
    this.timer?.cancel();
    this.timer = this.options.clock.after(ms, resume);
  }
}
