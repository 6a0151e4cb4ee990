/** Measures how long the event loop was blocked, such as by a CPU-bound handler, a suspended process or the GC. */
import { monitorEventLoopDelay, type IntervalHistogram } from 'node:perf_hooks';

const RESOLUTION_MS = 20;

export class EventLoopWatch {
  private histogram: IntervalHistogram | undefined;
  private previousMaxMs = 0;

  start(): void {
    this.histogram ??= monitorEventLoopDelay({ resolution: RESOLUTION_MS });
    this.histogram.enable();
  }

  stop(): void {
    this.histogram?.disable();
    this.histogram = undefined;
  }

  /**
   * Returns the longest time that the event loop was blocked, in ms. Each `startWindow` call starts a new measurement.
   * The result also covers the previous measurement, so that a recent delay is not lost.
   */
  longestMs(): number {
    return Math.max(this.previousMaxMs, this.currentMaxMs());
  }

  startWindow(): void {
    this.previousMaxMs = this.currentMaxMs();
    this.histogram?.reset();
  }

  private currentMaxMs(): number {
    // Each sample includes the sampling interval, so subtract it. `Math.max` is needed because `histogram.max` is 0
    // before the first sample.
    return this.histogram ? Math.max(0, this.histogram.max / 1e6 - RESOLUTION_MS) : 0;
  }
}
