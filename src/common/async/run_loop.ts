/**
 * A background loop. In each round it calls the `step` function, then waits for the delay that `step` returns. `wake`
 * ends the wait early. An error from `step` never ends the loop, because one failed query would otherwise stop job
 * processing.
 */
import type { Clock, Timer } from '../ports/clock.js';

/** Does the work of one round (iteration) of the loop. Returns the delay before the next round, in ms. */
export type LoopStep = () => Promise<number>;

export interface RunLoopOptions {
  name: string;
  clock: Clock;
  step: LoopStep;
  /** Delay after a failed step, in ms. */
  errorDelayMs: number;
  onError(loop: string, error: unknown): void;
}

/** The state of the loop between one `start` call and the matching `stop` call. */
interface Activation {
  stopping: boolean;
}

export class RunLoop {
  private activation: Activation | undefined;
  /** Settles when the loop has exited. A restart waits for this promise, so two calls of `step` never overlap. */
  private running: Promise<void> | undefined;
  private timer: Timer | undefined;
  private resume: (() => void) | undefined;
  private wakeRequested = false;
  /** The next round of the loop must start no later than this monotonic time. */
  private nextAt = Infinity;
  /**
   * The monotonic time at which the last round (one iteration of the loop) ended. Undefined until a round has ended.
   */
  lastRoundAt: number | undefined;
  /**
   * The monotonic time at which the next call of `step` is due. Only a successful call moves this time forward, so
   * `lateMs()` reports a loop that keeps failing as late.
   */
  private dueAt = 0;

  constructor(private readonly options: RunLoopOptions) {}

  get name(): string {
    return this.options.name;
  }

  get started(): boolean {
    return this.activation !== undefined && !this.activation.stopping;
  }

  /**
   * Returns how far the loop is behind schedule, in ms. The value keeps growing while the `step` function hangs or
   * keeps failing. Returns 0 while the loop is stopped.
   */
  lateMs(): number {
    return this.started ? Math.max(0, this.options.clock.monotonic() - this.dueAt) : 0;
  }

  /** Starts the loop unless it is running. If a `stop` is in progress, the loop restarts after the current round. */
  start(): void {
    if (this.activation && !this.activation.stopping) return;
    const activation: Activation = { stopping: false };
    this.activation = activation;
    this.dueAt = this.options.clock.monotonic();
    const previous = this.running;
    const run = (previous ? previous.then(() => this.loop(activation)) : this.loop(activation)).finally(() => {
      if (this.running === run) this.running = undefined;
    });
    this.running = run;
  }

  /** Starts the loop's next iteration now. If an iteration is in progress, the next one starts right after it. */
  wake(): void {
    this.wakeRequested = true;
    this.resume?.();
  }

  /** Makes the loop's next iteration start within `ms` milliseconds. */
  wakeIn(ms: number): void {
    const at = this.options.clock.monotonic() + ms;
    if (at >= this.nextAt) return;
    this.nextAt = at;
    if (this.resume) this.setTimer(ms, this.resume);
  }

  /** Stops the loop. Resolves when the current iteration has ended. Safe to call at any time. */
  async stop(): Promise<void> {
    if (this.activation) this.activation.stopping = true;
    this.resume?.();
    await this.running;
  }

  private async loop(activation: Activation): Promise<void> {
    while (!activation.stopping) {
      this.wakeRequested = false;
      this.nextAt = Infinity;
      const delay = await this.runRound();
      if (!activation.stopping && !this.wakeRequested) await this.wait(delay);
    }
  }

  private async runRound(): Promise<number> {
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
      // A failing error listener must not end the loop.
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
      this.setTimer(Math.max(0, this.nextAt - now), this.resume);
    });
  }

  private setTimer(ms: number, resume: () => void): void {
    this.timer?.cancel();
    this.timer = this.options.clock.after(ms, resume);
  }
}
